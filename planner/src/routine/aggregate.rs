//! An aggregate of a user runs as a function in PL/pgSQL, over an array with the rows of its group.
//!
//! That function has two arguments: the array, whose records have the fields `f1`, `f2` and so on, and a NULL
//! of the state's type.

use crate::signature::full_name;
use catalog::Catalog;
use catalog::functions::{
    Aggregate, Body, BodyForm, Mode, Parameter, RoutineKind, SupportFunction, TypeRef, UserFunction,
};
use plan::scalar::func::quote_literal;
use repr::SqlType;
use syntax::name::quote;

pub(super) fn as_function(
    catalog: &Catalog,
    function: &UserFunction,
    aggregate: &Aggregate,
) -> UserFunction {
    let parameter = |name: &str| Parameter {
        name: name.to_owned(),
        mode: Mode::In,
        ty: TypeRef::Builtin(SqlType::AnyElement),
        default: None,
    };
    UserFunction {
        parameters: vec![parameter("inputs"), parameter("state")],
        kind: RoutineKind::Function,
        body: Body {
            form: BodyForm::String,
            sql: body(catalog, aggregate, function.inputs().count()),
        },
        ..function.clone()
    }
}

/// A strict transition function skips the rows that have a NULL. Without an initial state, it takes the first
/// value for that.
fn body(catalog: &Catalog, aggregate: &Aggregate, arity: usize) -> String {
    let fields =
        |row: &str| Vec::from_iter((1..=arity).map(|number| format!("{row}.f{number}"))).join(", ");
    let (values, (transition, is_strict)) =
        (fields("input"), resolve(catalog, &aggregate.transition));
    let initial = aggregate
        .initial
        .as_deref()
        .map_or("NULL".to_owned(), quote_literal);
    let mut step = format!("state := {transition}(state, {values});");
    if is_strict && aggregate.initial.is_none() {
        step =
            format!("IF is_first THEN state := input.f1; is_first := false; ELSE {step} END IF;");
    }
    if is_strict {
        step = format!("IF pg_catalog.num_nulls({values}) = 0 THEN {step} END IF;");
    }
    let result = match aggregate
        .finish
        .as_ref()
        .map(|finish| resolve(catalog, finish).0)
    {
        Some(finish) if aggregate.passes_extra => {
            format!("{finish}(state, {})", fields("(inputs[0])"))
        }
        Some(finish) => format!("{finish}(state)"),
        None => "state".to_owned(),
    };
    format!(
        "DECLARE input record; is_first boolean := true; BEGIN state := {initial}; \
         IF inputs IS NOT NULL THEN FOREACH input IN ARRAY inputs LOOP {step} END LOOP; END IF; \
         RETURN {result}; END"
    )
}

/// The function's name, and whether it is strict.
fn resolve(catalog: &Catalog, function: &SupportFunction) -> (String, bool) {
    match function {
        SupportFunction::Builtin { name, is_strict } => {
            (format!("pg_catalog.{}", quote(name)), *is_strict)
        }
        SupportFunction::User(id) => {
            let function = catalog.functions.get(*id);
            function.map_or_else(Default::default, |of| {
                (full_name(catalog, of), of.options.is_strict)
            })
        }
    }
}
