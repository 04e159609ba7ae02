//! The encoding of a function. The fields of feature level 4 are in a variant of the body's form, so
//! that a function of level 2 keeps its bytes.

use super::{
    Body, BodyForm, Language, Options, Parallel, Parameter, RoutineKind, TypeRef, UserFunction,
    Volatility,
};
use repr::{GlobalId, RoleId, SchemaId};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(super) struct Function {
    id: GlobalId,
    schema: SchemaId,
    name: String,
    owner: RoleId,
    parameters: Vec<Parameter>,
    returns: TypeRef,
    returns_set: bool,
    form: Form,
    sql: String,
    is_strict: bool,
    search_path: Option<Vec<String>>,
    volatility: Volatility,
    parallel: Parallel,
    is_leakproof: bool,
    cost: Option<f32>,
    rows: Option<f32>,
}

/// Append only.
#[derive(Serialize, Deserialize)]
enum Form {
    String,
    Return,
    Atomic,
    Routine(BodyForm, Routine),
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Routine {
    kind: RoutineKind,
    language: Language,
    is_definer: bool,
    settings: Vec<(String, String)>,
}

impl From<UserFunction> for Function {
    fn from(function: UserFunction) -> Function {
        let UserFunction {
            id,
            schema,
            name,
            owner,
            parameters,
            returns,
            returns_set,
            body: Body { form, sql },
            options,
            kind,
            language,
        } = function;
        let Options {
            is_strict,
            search_path,
            volatility,
            parallel,
            is_leakproof,
            cost,
            rows,
            is_definer,
            settings,
        } = options;
        let routine = Routine {
            kind,
            language,
            is_definer,
            settings,
        };
        let form = match form {
            form if routine != Routine::default() => Form::Routine(form, routine),
            BodyForm::String => Form::String,
            BodyForm::Return => Form::Return,
            BodyForm::Atomic => Form::Atomic,
        };
        Function {
            id,
            schema,
            name,
            owner,
            parameters,
            returns,
            returns_set,
            form,
            sql,
            is_strict,
            search_path,
            volatility,
            parallel,
            is_leakproof,
            cost,
            rows,
        }
    }
}

impl From<Function> for UserFunction {
    fn from(stored: Function) -> UserFunction {
        let (form, routine) = match stored.form {
            Form::String => (BodyForm::String, Routine::default()),
            Form::Return => (BodyForm::Return, Routine::default()),
            Form::Atomic => (BodyForm::Atomic, Routine::default()),
            Form::Routine(form, routine) => (form, routine),
        };
        UserFunction {
            id: stored.id,
            schema: stored.schema,
            name: stored.name,
            owner: stored.owner,
            parameters: stored.parameters,
            returns: stored.returns,
            returns_set: stored.returns_set,
            body: Body {
                form,
                sql: stored.sql,
            },
            options: Options {
                is_strict: stored.is_strict,
                search_path: stored.search_path,
                volatility: stored.volatility,
                parallel: stored.parallel,
                is_leakproof: stored.is_leakproof,
                cost: stored.cost,
                rows: stored.rows,
                is_definer: routine.is_definer,
                settings: routine.settings,
            },
            kind: routine.kind,
            language: routine.language,
        }
    }
}
