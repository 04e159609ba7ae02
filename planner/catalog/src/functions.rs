//! The functions and procedures of users.
//!
//! They are not items: several can have one name, and no stored plan refers to one, because the
//! planner puts the body in place of each call. Functions that are one query in SQL exist from
//! feature level 2 on, the others from level 4 on.

mod stored;

use imbl::{OrdMap, OrdSet};
use repr::{GlobalId, RangeKind, RoleId, SchemaId, SqlType};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A function in a schema. Its id is its OID.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "stored::Function", into = "stored::Function")]
pub struct UserFunction {
    pub id: GlobalId,
    pub schema: SchemaId,
    pub name: String,
    pub owner: RoleId,
    pub parameters: Vec<Parameter>,
    pub returns: TypeRef,
    pub returns_set: bool,
    pub body: Body,
    pub options: Options,
    pub kind: RoutineKind,
    pub language: Language,
}

/// Append only.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum RoutineKind {
    #[default]
    Function,
    Procedure,
    /// An aggregate has no body.
    Aggregate(Box<Aggregate>),
}

/// An aggregate gives each row to its transition function, together with the state so far.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Aggregate {
    pub state: TypeRef,
    /// The text of the first state.
    pub initial: Option<String>,
    pub transition: SupportFunction,
    pub finish: Option<SupportFunction>,
    /// FINALFUNC_EXTRA: the final function also gets a NULL for each argument.
    pub passes_extra: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SupportFunction {
    User(GlobalId),
    Builtin { name: String, is_strict: bool },
}

/// Append only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Language {
    #[default]
    Sql,
    Plpgsql,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Parameter {
    /// Empty if it has none.
    pub name: String,
    pub mode: Mode,
    pub ty: TypeRef,
    /// Canonical SQL.
    pub default: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    In,
    Out,
    InOut,
    Variadic,
    /// A column of RETURNS TABLE.
    Table,
}

/// A type in a signature. Types that users can alter are named by id, so signatures never change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TypeRef {
    Builtin(SqlType),
    User {
        id: GlobalId,
        is_array: bool,
    },
    /// The rows of a relation.
    Row(GlobalId),
    /// A row of the output parameters. Without any, of the body's columns.
    Record,
    /// The result of a function that only triggers call.
    Trigger,
    /// `refcursor`. Its values are of type text.
    Cursor,
    /// The range whose bounds have the type of `anyelement`. This variant and the next exist from feature level 4 on.
    AnyRange,
    AnyMultirange,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Body {
    pub form: BodyForm,
    /// As it was written in a string, otherwise canonical.
    pub sql: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BodyForm {
    /// `AS '...'`. Its names are looked up for each call.
    String,
    /// `RETURN expression`. The query is [`RETURN_PREFIX`] and the expression.
    Return,
    /// `BEGIN ATOMIC ... END`
    Atomic,
}

/// Makes a query of the expression of RETURN.
pub const RETURN_PREFIX: &str = "SELECT ";

/// `parallel`, `is_leakproof`, `cost` and `rows` are only kept for dumps.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Options {
    pub is_strict: bool,
    pub search_path: Option<Vec<String>>,
    pub volatility: Volatility,
    pub parallel: Parallel,
    pub is_leakproof: bool,
    pub cost: Option<f32>,
    pub rows: Option<f32>,
    /// SECURITY DEFINER: the body runs as the owner.
    pub is_definer: bool,
    /// The names and values of the SET clauses for other settings than `search_path`.
    pub settings: Vec<(String, String)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Volatility {
    Immutable,
    Stable,
    #[default]
    Volatile,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Parallel {
    Safe,
    Restricted,
    #[default]
    Unsafe,
}

impl Mode {
    pub fn is_input(self) -> bool {
        matches!(self, Mode::In | Mode::InOut | Mode::Variadic)
    }

    pub fn is_output(self) -> bool {
        matches!(self, Mode::Out | Mode::InOut | Mode::Table)
    }
}

impl TypeRef {
    /// The type or relation of a user that it names.
    pub fn object(&self) -> Option<GlobalId> {
        match self {
            TypeRef::User { id, .. } | TypeRef::Row(id) => Some(*id),
            TypeRef::Builtin(_)
            | TypeRef::Record
            | TypeRef::Trigger
            | TypeRef::Cursor
            | TypeRef::AnyRange
            | TypeRef::AnyMultirange => None,
        }
    }

    pub fn is_polymorphic(&self) -> bool {
        self.is_any_range()
            || matches!(
                self,
                TypeRef::Builtin(SqlType::AnyElement | SqlType::AnyArray)
            )
    }

    pub fn is_any_range(&self) -> bool {
        matches!(self, TypeRef::AnyRange | TypeRef::AnyMultirange)
    }

    /// A polymorphic type in a call where `anyelement` is `element`. `None` for other types.
    pub fn instance(&self, element: &SqlType) -> Option<SqlType> {
        // A body that is only checked has no call, and then any range will do.
        let kind = || {
            RangeKind::ALL
                .into_iter()
                .find(|kind| kind.subtype() == *element)
                .unwrap_or(RangeKind::Int32)
        };
        match self {
            TypeRef::Builtin(SqlType::AnyElement) => Some(element.clone()),
            TypeRef::Builtin(SqlType::AnyArray) => Some(element.clone().array_of()),
            TypeRef::AnyRange => Some(SqlType::Range(kind())),
            TypeRef::AnyMultirange => Some(SqlType::Multirange(kind())),
            TypeRef::Builtin(_)
            | TypeRef::User { .. }
            | TypeRef::Row(_)
            | TypeRef::Record
            | TypeRef::Trigger
            | TypeRef::Cursor => None,
        }
    }
}

impl RoutineKind {
    pub fn name(&self) -> &'static str {
        match self {
            RoutineKind::Function => "function",
            RoutineKind::Procedure => "procedure",
            RoutineKind::Aggregate(_) => "aggregate",
        }
    }
}

impl Language {
    pub fn name(self) -> &'static str {
        match self {
            Language::Sql => "sql",
            Language::Plpgsql => "plpgsql",
        }
    }
}

impl UserFunction {
    /// Whether a plan that has the body of one is right for the other.
    pub fn means_the_same(&self, other: &UserFunction) -> bool {
        self.body == other.body
            && self.kind == other.kind
            && self.parameters == other.parameters
            && self.options.is_strict == other.options.is_strict
            && self.options.search_path == other.options.search_path
            && self.language == other.language
            && self.options.is_definer == other.options.is_definer
            && self.options.settings == other.options.settings
            && (self.options.volatility == other.options.volatility
                || self.language == Language::Sql)
    }

    pub fn is_procedure(&self) -> bool {
        self.kind == RoutineKind::Procedure
    }

    pub fn as_aggregate(&self) -> Option<&Aggregate> {
        match &self.kind {
            RoutineKind::Aggregate(aggregate) => Some(aggregate),
            RoutineKind::Function | RoutineKind::Procedure => None,
        }
    }

    /// The functions of users of which an aggregate is made.
    pub fn support_functions(&self) -> impl Iterator<Item = GlobalId> {
        let all = (self.as_aggregate().into_iter())
            .flat_map(|of| [&of.transition].into_iter().chain(&of.finish));
        all.filter_map(|function| match function {
            SupportFunction::User(id) => Some(*id),
            SupportFunction::Builtin { .. } => None,
        })
    }

    /// Whether the definition has nothing that only feature level 4 can store.
    pub fn is_of_level_2(&self) -> bool {
        let is_new =
            |ty: &TypeRef| matches!(ty, TypeRef::Trigger | TypeRef::Cursor) || ty.is_any_range();
        (&self.kind, self.language) == (&RoutineKind::Function, Language::Sql)
            && !self.options.is_definer
            && self.options.settings.is_empty()
            && !self.types().any(is_new)
    }

    pub fn inputs(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|p| p.mode.is_input())
    }

    /// The parameters for which a call has arguments. CALL also has some for the outputs.
    pub fn called_with(&self) -> impl Iterator<Item = &Parameter> {
        let all = self.parameters.iter();
        all.filter(|p| p.mode.is_input() || self.is_procedure())
    }

    pub fn outputs(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|p| p.mode.is_output())
    }

    /// The input types, which distinguish overloads.
    pub fn input_types(&self) -> impl Iterator<Item = &TypeRef> {
        self.inputs().map(|p| &p.ty)
    }

    /// The types of all parameters, of the result, and of an aggregate's state.
    pub fn types(&self) -> impl Iterator<Item = &TypeRef> {
        let state = self.as_aggregate().map(|aggregate| &aggregate.state);
        self.parameters
            .iter()
            .map(|p| &p.ty)
            .chain([&self.returns])
            .chain(state)
    }
}

/// All functions by id and by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Functions {
    functions: OrdMap<GlobalId, Arc<UserFunction>>,
    /// Follows from `functions`.
    names: OrdSet<(String, GlobalId)>,
}

impl Functions {
    pub fn is_empty(&self) -> bool {
        self.functions.is_empty()
    }

    pub fn get(&self, id: GlobalId) -> Option<&Arc<UserFunction>> {
        self.functions.get(&id)
    }

    /// In the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<UserFunction>> {
        self.functions.values()
    }

    /// The functions with this name, in all schemas.
    pub fn named<'a>(
        &'a self,
        name: &str,
    ) -> impl Iterator<Item = &'a Arc<UserFunction>> + use<'a> {
        let range = (name.to_owned(), GlobalId(0))..=(name.to_owned(), GlobalId(u64::MAX));
        self.names.range(range).filter_map(|(_, id)| self.get(*id))
    }

    /// The function with the schema, name and input types of this one.
    pub fn with_signature_of(&self, other: &UserFunction) -> Option<&Arc<UserFunction>> {
        let mut named = self.named(&other.name);
        named.find(|f| f.schema == other.schema && f.input_types().eq(other.input_types()))
    }

    /// Adds a function, or replaces the one with its id.
    pub fn put(&mut self, function: Arc<UserFunction>) {
        self.remove(function.id);
        self.names.insert((function.name.clone(), function.id));
        self.functions.insert(function.id, function);
    }

    pub fn remove(&mut self, id: GlobalId) -> Option<Arc<UserFunction>> {
        let old = self.functions.remove(&id)?;
        self.names.remove(&(old.name.clone(), id));
        Some(old)
    }
}
