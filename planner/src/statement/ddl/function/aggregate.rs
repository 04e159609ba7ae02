//! CREATE AGGREGATE: finds the support functions, and with them the type of the result.

use super::FunctionPlan;
use super::create::{define, with_parameters};
use crate::hir::HirScalar;
use crate::params::ParamTypes;
use crate::query::QueryContext;
use crate::query::function::catalog_fn::call_builtin;
use crate::routine::ValueType;
use crate::session::{PG_CATALOG, SessionView};
use crate::signature::{reference_to, type_list};
use crate::statement::StatementContext;
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use catalog::Subject;
use catalog::functions::{
    Aggregate, Language, Options, RoutineKind, SupportFunction, TypeRef, UserFunction, Volatility,
};
use catalog::grants::Privileges;
use repr::error::Result;
use repr::{Datum, Feature, SqlError, SqlState, SqlType};
use syntax::ast::CreateAggregate;
use syntax::ast::sql::ObjectName;
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::ddl::function::invalid;

/// Stands for `anyelement` while a built-in function is looked for. Few of those return it by themselves.
const ELEMENT: SqlType = SqlType::Uuid;

pub(super) fn create(scx: &StatementContext<'_>, create: &CreateAggregate) -> Result<FunctionPlan> {
    let session = scx.session;
    if !session.catalog.level.has(Feature::Routines) {
        return Err(SqlError::needs_upgrade("CREATE AGGREGATE"));
    }
    let named = with_parameters(session, &create.name, &create.parameters)?;
    let state = session.type_ref(&create.state)?;
    let types = Vec::from_iter([&state].into_iter().chain(named.input_types()).cloned());
    if types.iter().any(|ty| {
        matches!(
            ty,
            TypeRef::Record | TypeRef::Trigger | TypeRef::Builtin(SqlType::Void)
        )
    }) {
        return Err(
            unsupported_feature("an aggregate over this pseudo-type").with_hint("Use anyelement.")
        );
    }
    let (transition, next, is_strict) = support_function(session, &create.transition, &types)?;
    if next != state {
        let state = type_list(session.catalog, [&state].into_iter());
        let message = format!(
            "return type of transition function {} is not {state}",
            create.transition
        );
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    match &create.initial {
        Some(text) if !state.is_polymorphic() => check_initial(session, text, &state)?,
        None if is_strict && types[1] != state => {
            return Err(invalid(
                "must not omit initial value when transition function is strict and transition type is not compatible with input type",
            ));
        }
        Some(_) | None => {}
    }
    let passed = if create.passes_extra {
        &types[..]
    } else {
        &types[..1]
    };
    let finish = create
        .finish
        .as_ref()
        .map(|name| support_function(session, name, passed))
        .transpose()?;
    let function = UserFunction {
        returns: finish
            .as_ref()
            .map_or(&state, |(_, result, _)| result)
            .clone(),
        kind: RoutineKind::Aggregate(Box::new(Aggregate {
            state,
            initial: create.initial.clone(),
            transition,
            finish: finish.map(|(function, ..)| function),
            passes_extra: create.passes_extra,
        })),
        language: Language::Plpgsql,
        options: Options {
            volatility: Volatility::Stable,
            parallel: create.parallel,
            ..Options::default()
        },
        ..named
    };
    define(scx, function, create.or_replace, |_| Ok(()))
}

/// The function that takes these types, its result, and whether it is strict.
fn support_function(
    session: &SessionView<'_>,
    written: &ObjectName,
    types: &[TypeRef],
) -> Result<(SupportFunction, TypeRef, bool)> {
    let name = Name::new(written)?;
    let mut users = session.functions_named(&name)?;
    users.retain(|of| of.kind == RoutineKind::Function && !of.returns_set);
    users.sort_by_key(|of| of.input_types().any(TypeRef::is_polymorphic));
    for function in users {
        if let Some(result) = result_for(function, types) {
            session
                .guard()?
                .check(Subject::Function(function.id), Privileges::EXECUTE)?;
            return Ok((
                SupportFunction::User(function.id),
                result,
                function.options.is_strict,
            ));
        }
    }
    let missing = || {
        let message = format!(
            "function {name}({}) does not exist",
            type_list(session.catalog, types.iter())
        );
        SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
    };
    if name
        .schema
        .as_ref()
        .is_some_and(|schema| schema != PG_CATALOG)
    {
        return Err(missing());
    }
    let concrete = |ty: &TypeRef| ValueType::of_signature(session.catalog, ty, &ELEMENT).ty;
    let args = types
        .iter()
        .enumerate()
        .map(|(at, ty)| Typed::new(HirScalar::column(at), concrete(ty)));
    let value = call_builtin(
        &QueryContext::new(session, ParamTypes::forbidden()),
        &name.name,
        args.collect(),
    );
    let value = value.map_err(|error| {
        if error.sqlstate == SqlState::UNDEFINED_FUNCTION {
            missing()
        } else {
            error
        }
    })?;
    let polymorphic = [SqlType::AnyElement, SqlType::AnyArray].map(TypeRef::Builtin);
    let is_polymorphic = types.iter().any(TypeRef::is_polymorphic);
    let mut known = types
        .iter()
        .chain(polymorphic.iter().filter(|_| is_polymorphic));
    let result = known.find(|ty| concrete(ty) == value.ty).cloned();
    let is_strict = matches!(&value.expr, HirScalar::Call { func, .. } if func.propagates_nulls());
    let function = SupportFunction::Builtin {
        name: name.name,
        is_strict,
    };
    Ok((
        function,
        result.unwrap_or_else(|| reference_to(&value.ty.into())),
        is_strict,
    ))
}

/// The result of a function for arguments of these types; `None` unless it takes them as they are.
fn result_for(function: &UserFunction, types: &[TypeRef]) -> Option<TypeRef> {
    let mut element = None;
    let mut takes = |(declared, given): (&TypeRef, &TypeRef)| {
        let bound = match declared {
            TypeRef::Builtin(SqlType::AnyElement) => Some(given.clone()),
            TypeRef::Builtin(SqlType::AnyArray) => element_of(given),
            _ => return declared == given,
        };
        bound.is_some_and(|bound| *element.get_or_insert_with(|| bound.clone()) == bound)
    };
    if function.inputs().count() != types.len()
        || !function.input_types().zip(types).all(&mut takes)
    {
        return None;
    }
    match &function.returns {
        TypeRef::Builtin(SqlType::AnyElement) => element,
        TypeRef::Builtin(SqlType::AnyArray) => array_of(element?),
        TypeRef::Record | TypeRef::Trigger => None,
        other => Some(other.clone()),
    }
}

fn element_of(array: &TypeRef) -> Option<TypeRef> {
    match array {
        TypeRef::Builtin(SqlType::AnyArray) => Some(TypeRef::Builtin(SqlType::AnyElement)),
        TypeRef::Builtin(SqlType::Array(element)) => {
            Some(TypeRef::Builtin(SqlType::clone(element)))
        }
        &TypeRef::User { id, is_array: true } => Some(TypeRef::User {
            id,
            is_array: false,
        }),
        _ => None,
    }
}

fn array_of(element: TypeRef) -> Option<TypeRef> {
    match element {
        TypeRef::Builtin(SqlType::AnyElement) => Some(TypeRef::Builtin(SqlType::AnyArray)),
        TypeRef::Builtin(SqlType::AnyArray | SqlType::Array(_)) => None,
        TypeRef::Builtin(ty) => Some(TypeRef::Builtin(ty.array_of())),
        TypeRef::User {
            id,
            is_array: false,
        } => Some(TypeRef::User { id, is_array: true }),
        _ => None,
    }
}

fn check_initial(session: &SessionView<'_>, text: &str, state: &TypeRef) -> Result<()> {
    let planner = QueryContext::new(session, ParamTypes::forbidden());
    let value = Typed::new(
        HirScalar::literal(Datum::String(text), SqlType::Unknown),
        SqlType::Unknown,
    );
    let state = ValueType::of_signature(session.catalog, state, &ELEMENT).ty;
    planner
        .coercer()
        .coerce(value, &state, CastContext::Assignment)
        .map(drop)
}
