//! Calls of users' aggregates. The rows of a group are collected in an array, and a
//! [routine](crate::routine) computes the value from that.

use super::overload::{self, Call};
use super::routine::value_of;
use crate::builtin::functions::by_name;
use crate::hir::HirScalar;
use crate::query::expr::record;
use crate::query::function::{self, AggregateClauses, null_treatment, ordered_aggregate, window};
use crate::query::{Ctx, QueryContext};
use crate::routine::{Signature, ValueType};
use crate::types::coerce::Typed;
use repr::error::Result;
use syntax::ast::sql::{Function, FunctionArgumentList};
use syntax::error::unsupported_feature;

/// `None` unless the call is one of a user's aggregate.
pub(super) fn call(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    written: &Function,
    list: &FunctionArgumentList,
) -> Result<Option<Typed>> {
    let Some(call) = resolve(qcx, ctx, written, list)? else {
        return Ok(None);
    };
    let (catalog, function, at) = (qcx.session.catalog, &*call.function, call.at);
    let Some(aggregate) = function.as_aggregate() else {
        return Ok(None);
    };
    null_treatment::check(qcx, written, &function.name).map_err(|error| error.at(at))?;
    if !written.within_group.is_empty() {
        return Err(unsupported_feature(format!(
            "WITHIN GROUP for the aggregate {}",
            function.name
        ))
        .at(at));
    }
    let row = record(call.args.clone())?;
    let names = row.names.clone();
    let inputs = match &written.over {
        Some(over) => {
            window::check_list(list, at)?;
            let filter = window::filter(qcx, ctx, written)?;
            let rows = ordered_aggregate(qcx, "array_agg", vec![row], false, vec![], filter, at)?;
            window::over(qcx, ctx, written, over, rows)?
        }
        None => {
            function::check_allows_aggregates(ctx, at)?;
            let clauses = AggregateClauses::of(written, at)?;
            let (keys, filter) = clauses.plan(qcx, ctx, &call.args, true)?;
            ordered_aggregate(
                qcx,
                "array_agg",
                vec![row],
                clauses.distinct,
                keys,
                filter,
                at,
            )?
        }
    };
    let state = ValueType::of_signature(catalog, &aggregate.state, &call.element);
    let args = vec![inputs.expr, HirScalar::null(state.ty.clone())];
    let arguments = vec![ValueType::from(inputs.ty).named(names), state];
    let mut signature = Signature::new(catalog, function, arguments, call.element.clone(), None);
    signature.collation = call.collation_in_body();
    let value = value_of(qcx, ctx, function, &signature, args).map_err(|error| error.at(at))?;
    Ok(Some(call.with_names(value).at(at)))
}

/// Plans the arguments as those of an aggregate, if the name may mean one.
fn resolve(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    written: &Function,
    list: &FunctionArgumentList,
) -> Result<Option<Call>> {
    let Some((name, functions)) = overload::candidates(qcx, &written.name)? else {
        return Ok(None);
    };
    let aggregates = functions
        .iter()
        .filter(|of| of.as_aggregate().is_some())
        .count();
    if aggregates == 0 {
        return Ok(None);
    }
    let resolve = |inner: &Ctx<'_>| overload::resolve(qcx, inner, &written.name, &list.args, false);
    let call = match written.over {
        Some(_) => window::in_arguments(ctx, resolve),
        None => function::in_arguments(ctx, name.position, resolve),
    };
    // The arguments may be valid for another function of this name.
    let has_others = aggregates < functions.len() || by_name(&name.name).next().is_some();
    if has_others {
        Ok(call.unwrap_or(None))
    } else {
        call
    }
}
