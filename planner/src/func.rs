//! The functions and operators of SQL: their signatures, and which one a call means.
//!
//! A signature is a line of a table: name, argument types, result type, and the name of the
//! [`plan::Func`] behind it. Choosing among overloads follows PostgreSQL's rules (its manual's
//! chapter 10).

mod aggregate;
pub(crate) mod citext;
pub(crate) mod configuration;
pub mod json;
mod operator;
pub(crate) mod range;
mod reference;
mod resolve;
#[cfg(test)]
mod robust;
pub(crate) mod table;
pub(crate) mod text_search;
mod window;

pub use aggregate::{AggregateCall, is_aggregate, is_min_by, is_regression, plan_aggregate};
pub use operator::{OperatorTypes, binary, comparison_type, operator_types, unary};
pub use reference::reference;
pub use resolve::{Candidate, Choice, select};
pub use window::{is_window_function, plan_window_function};

use crate::hir::HirScalar;
use crate::types::cast::{self, CastContext};
use crate::types::coerce::{Coercer, Typed};
use crate::types::collation::Collations;
use crate::types::equality::check_equality;
use crate::types::missing::unsupported_function;
use plan::scalar::Unmaterializable;
use repr::error::Cause;
use repr::{Datum, RangeKind, SqlError, SqlState, SqlType, TimeZone};
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::sync::OnceLock;

/// One overload of a function or operator.
#[derive(Clone, Debug)]
pub struct Signature {
    pub name: &'static str,
    pub args: Vec<SqlType>,
    /// The last argument type may repeat.
    pub variadic: bool,
    pub ret: SqlType,
    /// Name of the [`plan::Func`].
    pub func: &'static str,
}

type Index = HashMap<&'static str, Vec<Signature>, BuildHasherDefault<DefaultHasher>>;

fn parse_table(text: &'static str) -> Index {
    let mut index = Index::default();
    for signature in parse_signatures(text) {
        index.entry(signature.name).or_default().push(signature);
    }
    index
}

/// The signatures of a table, in its order.
pub(crate) fn parse_signatures(text: &'static str) -> Vec<Signature> {
    text.lines()
        .map(str::trim)
        .filter(|l| !l.is_empty() && !l.starts_with("# ") && !l.starts_with(": "))
        .flat_map(|line| {
            let kinds = if range::is_generic(line) {
                &RangeKind::ALL[..]
            } else {
                &RangeKind::ALL[..1]
            };
            kinds.iter().map(move |kind| parse_line(line, *kind))
        })
        .collect()
}

/// `name(type, type) result implementation`; `variadic type` as the last argument. A line about any range
/// becomes one about ranges of this kind.
fn parse_line(line: &'static str, kind: RangeKind) -> Signature {
    let fail = || -> ! { panic!("bad line in a table of functions: {line}") };
    let Some((name, rest)) = line.split_once('(') else {
        fail()
    };
    let Some((args, rest)) = rest.split_once(')') else {
        fail()
    };
    let mut words = rest.split_whitespace();
    let (Some(ret), Some(func)) = (words.next(), words.next()) else {
        fail()
    };
    let type_named = |name| {
        range::concrete_type(line, name, kind)
            .or_else(|| SqlType::from_typname(name))
            .unwrap_or_else(|| fail())
    };
    let mut variadic = false;
    let args = args
        .split(',')
        .map(str::trim)
        .filter(|a| !a.is_empty())
        .map(|arg| {
            let arg = arg
                .strip_prefix("variadic ")
                .inspect(|_| variadic = true)
                .unwrap_or(arg);
            type_named(arg)
        })
        .collect();
    Signature {
        name,
        args,
        variadic,
        ret: type_named(ret),
        func,
    }
}

/// Whether a user's function of this name is preferred to the built-in ones. Releases without text search and
/// ranges let users define these, and their calls keep their meaning.
pub(crate) fn yields_to_users(name: &str) -> bool {
    text_search::has_function(name) || range::has_function(name)
}

fn functions() -> &'static Index {
    static INDEX: OnceLock<Index> = OnceLock::new();
    INDEX.get_or_init(|| parse_table(table::FUNCTIONS))
}

/// All overloads of a function.
pub fn overloads(name: &str) -> &'static [Signature] {
    functions().get(name).map_or(&[], Vec::as_slice)
}

/// All functions by name, in alphabetical order.
pub fn all_functions() -> Vec<&'static Signature> {
    let mut all: Vec<&Signature> = functions().values().flatten().collect();
    all.sort_by(|a, b| a.name.cmp(b.name));
    all
}

/// Plans a call of an ordinary function.
pub fn call(
    coercer: &Coercer<'_>,
    name: &str,
    args: Vec<Typed>,
    position: usize,
) -> Result<Typed, SqlError> {
    if let Some(call) = citext::call(coercer, name, &args, position)? {
        return Ok(call);
    }
    let candidates = overloads(name);
    let types: Vec<SqlType> = args.iter().map(|a| a.ty.clone()).collect();
    match select(candidates, &types) {
        Choice::One(candidate) if !coercer.stored && lacks_element(candidate.signature, &types) => {
            let message = "could not determine polymorphic type because input has type unknown";
            Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
        }
        Choice::One(candidate) => build(coercer, candidate, args),
        Choice::None => Err(no_function(name, &types, position)),
        Choice::Ambiguous => Err(ambiguous(name, &types, position)),
    }
}

/// The types that a call's arguments are converted to, if the call resolves to one overload.
pub fn argument_types(name: &str, types: &[SqlType]) -> Option<Vec<SqlType>> {
    match select(overloads(name), types) {
        Choice::One(candidate) => Some(candidate.args),
        Choice::None | Choice::Ambiguous => None,
    }
}

/// Whether nothing tells the element type of an array. Functions that take elements too make do
/// with text, and so does `array_cat`.
fn lacks_element(signature: &Signature, types: &[SqlType]) -> bool {
    let arrays = || (signature.args.iter().zip(types)).filter(|(a, _)| **a == SqlType::AnyArray);
    let makes_do = signature.args.contains(&SqlType::AnyElement) || signature.name == "array_cat";
    !makes_do && arrays().next().is_some() && arrays().all(|(_, ty)| *ty == SqlType::Unknown)
}

/// Plans `(a, b) OVERLAPS (c, d)`. An interval counts from the start before it.
pub fn overlaps(
    coercer: &Coercer<'_>,
    args: Vec<Typed>,
    position: usize,
) -> Result<Typed, SqlError> {
    const NAME: &str = "overlaps";
    let types: Vec<SqlType> = args.iter().map(|a| a.ty.clone()).collect();
    let candidate = match select(overloads(NAME), &types) {
        Choice::One(candidate) => candidate,
        Choice::None => return Err(no_function(&format!("pg_catalog.{NAME}"), &types, position)),
        Choice::Ambiguous => {
            return Err(ambiguous(&format!("pg_catalog.{NAME}"), &types, position));
        }
    };
    let mut ends: Vec<Typed> = vec![];
    for (arg, ty) in args.into_iter().zip(&candidate.args) {
        let arg = Typed::new(coercer.coerce(arg, ty, CastContext::Implicit)?, ty.clone());
        ends.push(match (ty, ends.last()) {
            (SqlType::Interval, Some(start)) => binary(coercer, "+", start.clone(), arg, position)?,
            (_, _) => arg,
        });
    }
    let ends = ends.into_iter().map(|e| e.expr).collect();
    exact(NAME, ends, SqlType::Bool)
}

/// Coerces the arguments and makes the call.
pub fn build(
    coercer: &Coercer<'_>,
    candidate: Candidate<'_>,
    args: Vec<Typed>,
) -> Result<Typed, SqlError> {
    if let Some(call) = json::build(coercer, &candidate, &args)? {
        return Ok(call);
    }
    let Candidate {
        signature,
        args: types,
        ret,
    } = candidate;
    let order = match signature.func {
        "width_bucket_array" => coercer.session.collations().order(&args, &types[0])?,
        _ => None,
    };
    let mut coerced = vec![];
    for (arg, ty) in args.into_iter().zip(&types) {
        // The modifiers of arguments are kept where the type does not change.
        let arg = coercer.coerce(arg, ty, CastContext::Implicit)?;
        if signature.func.starts_with("array_to_text") && cast::element_kind(ty).is_some() {
            coerced.push(cast::apply(arg, ty, &SqlType::Text.array_of())?);
            continue;
        }
        if compares_elements(signature.func)
            || matches!(
                signature.func,
                "array_remove" | "array_replace" | "width_bucket_array"
            )
        {
            let element = ty.element();
            check_equality(element.as_ref().unwrap_or(ty), 0)?;
        }
        coerced.push(if let Some(order) = &order {
            order.key(Typed::new(arg, ty.clone())).expr
        } else if compares_elements(signature.func) {
            unpadded(arg, ty)?
        } else {
            arg
        });
    }
    if signature.func == "timetz_zone" && !is_fixed_zone(&coerced[0]) {
        coerced.push(HirScalar::Unmaterializable(Unmaterializable::Now));
    }
    if let Some(condition) = range::containing_now(signature.func, &coerced, &types) {
        return Ok(Typed::bool(condition));
    }
    text_search::complete(coercer.session, signature, &mut coerced);
    let expr = cast::call(signature.func, coerced, ret.clone())?;
    Ok(Typed::new(
        configuration::with_mapping(coercer.session, expr),
        ret,
    ))
}

/// Whether this names a time zone whose offset does not depend on the date.
fn is_fixed_zone(name: &HirScalar) -> bool {
    matches!(name.as_literal(), Some(Datum::String(name))
        if TimeZone::parse(name).is_ok_and(|zone| zone.offset_now(None).is_ok()))
}

/// Functions that compare elements of arrays and return none of them.
fn compares_elements(func: &str) -> bool {
    matches!(
        func,
        "arraycontains" | "arraycontained" | "arrayoverlap" | "array_position" | "array_positions"
    )
}

/// Gives a value without a type that of `bpchar[]`.
pub(crate) fn as_padded_array(coercer: &Coercer<'_>, value: Typed) -> Result<Typed, SqlError> {
    if !value.is_unknown() {
        return Ok(value);
    }
    let ty = SqlType::Char(None).array_of();
    Ok(Typed::new(
        coercer.coerce(value, &ty, CastContext::Implicit)?,
        ty,
    ))
}

/// A value in a form that sorts as its type and its collation demand.
pub(crate) fn sort_key(collations: Collations<'_>, value: Typed) -> Result<Typed, SqlError> {
    if let Some(order) = collations.order_of(&value)? {
        return Ok(order.key(value));
    }
    Ok(
        match value
            .ty
            .without_padding()
            .filter(|_| value.ty.has_uneven_padding())
        {
            Some(ty) => Typed::new(
                HirScalar::call("key_canonical", vec![value.expr], ty.clone()),
                ty,
            ),
            None => value,
        },
    )
}

/// A value without the padding of `character(n)`, also in its elements and fields.
pub(crate) fn unpadded(expr: HirScalar, ty: &SqlType) -> Result<HirScalar, SqlError> {
    match ty {
        SqlType::Char(_) => cast::apply(expr, ty, &SqlType::Text),
        SqlType::Array(element) if matches!(**element, SqlType::Char(_)) => {
            cast::apply(expr, ty, &SqlType::Text.array_of())
        }
        _ => Ok(match ty.without_padding() {
            Some(ty) => HirScalar::call("key_canonical", vec![expr], ty),
            None => expr,
        }),
    }
}

fn describe(name: &str, types: &[SqlType]) -> String {
    let types: Vec<String> = types.iter().map(SqlType::base_name).collect();
    format!("{name}({})", types.join(", "))
}

pub(crate) fn ambiguous(name: &str, types: &[SqlType], position: usize) -> SqlError {
    let message = format!("function {} is not unique", describe(name, types));
    SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message)
        .with_cause(Cause::NoUniqueFunction(name.to_owned()))
        .at(position)
        .with_hint(
            "Could not choose a best candidate function. You might need to add explicit \
         type casts.",
        )
}

pub fn no_function(name: &str, types: &[SqlType], position: usize) -> SqlError {
    if let Some(error) = unsupported_function(name).filter(|_| overloads(name).is_empty()) {
        return error.at(position);
    }
    let message = format!("function {} does not exist", describe(name, types));
    let error = SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
        .with_cause(Cause::NoUniqueFunction(name.to_owned()))
        .at(position);
    error.with_hint(match crate::builtin::functions::similar_function(name) {
        Some(similar) => format!("Perhaps you meant to call the function \"{similar}\"."),
        None => "No function matches the given name and argument types. You might need to add explicit type casts.".to_owned(),
    })
}

/// A call with exact argument types, of a function known to exist.
pub fn exact(func: &str, args: Vec<HirScalar>, ty: SqlType) -> Result<Typed, SqlError> {
    Ok(Typed::new(cast::call(func, args, ty.clone())?, ty))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_signature_has_an_implementation() {
        // A function that has a corrected version is kept only for stored plans.
        let current = |name: &str| {
            plan::Func::by_name(name).is_some_and(|func| func.corrected_by().is_none())
        };
        let missing: Vec<&str> = functions()
            .values()
            .chain(operator::all().values())
            .flatten()
            .map(|s| s.func)
            .filter(|f| !current(f))
            .collect();
        assert_eq!(missing, Vec::<&str>::new());
    }
}
