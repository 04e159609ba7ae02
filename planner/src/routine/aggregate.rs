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
    let fields = |row: &str| Vec::from_iter((1..=arity).map(|number| format!("{row}.f{number}")));
    let values = fields("input").join(", ");
    let (transition, is_strict) = call(catalog, &aggregate.transition, fields("input"));
    let initial = aggregate
        .initial
        .as_deref()
        .map_or("NULL".to_owned(), quote_literal);
    let mut step = format!("state := {transition};");
    if is_strict && aggregate.initial.is_none() {
        step =
            format!("IF is_first THEN state := input.f1; is_first := false; ELSE {step} END IF;");
    }
    if is_strict {
        step = format!("IF pg_catalog.num_nulls({values}) = 0 THEN {step} END IF;");
    }
    let extra = if aggregate.passes_extra {
        fields("(inputs[0])")
    } else {
        vec![]
    };
    let result = aggregate
        .finish
        .as_ref()
        .map_or("state".to_owned(), |finish| call(catalog, finish, extra).0);
    format!(
        "DECLARE input record; is_first boolean := true; BEGIN state := {initial}; \
         IF inputs IS NOT NULL THEN FOREACH input IN ARRAY inputs LOOP {step} END LOOP; END IF; \
         RETURN {result}; END"
    )
}

/// The call of a support function with the state and further arguments, and whether the function is strict.
fn call(catalog: &Catalog, function: &SupportFunction, mut args: Vec<String>) -> (String, bool) {
    args.insert(0, "state".to_owned());
    let (name, is_strict) = match function {
        SupportFunction::Builtin { name, is_strict } => {
            (format!("pg_catalog.{}", quote(name)), *is_strict)
        }
        SupportFunction::User(id) => {
            catalog
                .functions
                .get(*id)
                .map_or_else(Default::default, |of| {
                    let parameters = args.iter_mut().zip(of.inputs());
                    for (arg, _) in
                        parameters.filter(|(_, parameter)| parameter.mode == Mode::Variadic)
                    {
                        arg.insert_str(0, "VARIADIC ");
                    }
                    (full_name(catalog, of), of.options.is_strict)
                })
        }
    };
    (format!("{name}({})", args.join(", ")), is_strict)
}
