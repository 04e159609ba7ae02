//! CREATE, ALTER and DROP of functions, procedures and aggregates.

use catalog::functions::{Body, Language, Mode, Parallel, RoutineKind, Volatility};
use sqlparser::ast::{DataType, Ident, ObjectName};

#[derive(Clone, Debug, PartialEq)]
pub enum FunctionStatement {
    Create(Box<CreateFunction>),
    CreateAggregate(Box<CreateAggregate>),
    Alter {
        function: FunctionName,
        change: FunctionChange,
    },
    Drop {
        if_exists: bool,
        functions: Vec<FunctionName>,
        cascade: bool,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateFunction {
    pub or_replace: bool,
    pub kind: RoutineKind,
    pub language: Language,
    pub name: ObjectName,
    /// With the columns of RETURNS TABLE.
    pub parameters: Vec<FunctionParameter>,
    pub returns: Option<FunctionType>,
    pub returns_set: bool,
    pub options: Vec<FunctionOption>,
    pub body: Body,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateAggregate {
    pub or_replace: bool,
    pub name: ObjectName,
    pub parameters: Vec<FunctionParameter>,
    pub state: FunctionType,
    pub initial: Option<String>,
    pub transition: ObjectName,
    pub finish: Option<ObjectName>,
    pub passes_extra: bool,
    pub parallel: Parallel,
}

/// A function that exists. Its parameters may be left out if no other one has its name.
#[derive(Clone, Debug, PartialEq)]
pub struct FunctionName {
    pub keyword: RoutineKeyword,
    pub name: ObjectName,
    pub parameters: Option<Vec<FunctionParameter>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct FunctionParameter {
    pub name: Option<Ident>,
    pub mode: Mode,
    pub ty: FunctionType,
    /// As written.
    pub default: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum FunctionType {
    Named(DataType),
    /// `relation.column%TYPE`
    OfColumn(ObjectName, Ident),
}

#[derive(Clone, Debug, PartialEq)]
pub enum FunctionChange {
    Rename(Ident),
    Owner(Ident),
    SetSchema(Ident),
    Options(Vec<FunctionOption>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum FunctionOption {
    Strict(bool),
    Volatility(Volatility),
    Parallel(Parallel),
    Leakproof(bool),
    Cost(f32),
    Rows(f32),
    SecurityDefiner(bool),
    /// SET for another setting than `search_path`. `None`: RESET.
    Set(String, Option<SettingSource>),
    ResetAll,
    /// `None`: RESET.
    SearchPath(Option<Vec<String>>),
    /// `SET search_path FROM CURRENT`
    CurrentSearchPath,
}

/// The value in a SET clause.
#[derive(Clone, Debug, PartialEq)]
pub enum SettingSource {
    Values(Vec<String>),
    /// FROM CURRENT.
    Current,
}

/// The word by which a statement names a routine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoutineKeyword {
    Function,
    Procedure,
    Routine,
    Aggregate,
}

impl RoutineKeyword {
    pub fn name(self) -> &'static str {
        match self {
            RoutineKeyword::Function => "function",
            RoutineKeyword::Procedure => "procedure",
            RoutineKeyword::Routine => "routine",
            RoutineKeyword::Aggregate => "aggregate",
        }
    }

    pub fn names(self, kind: &RoutineKind) -> bool {
        match self {
            RoutineKeyword::Function => *kind != RoutineKind::Procedure,
            RoutineKeyword::Procedure => *kind == RoutineKind::Procedure,
            RoutineKeyword::Routine => true,
            RoutineKeyword::Aggregate => matches!(kind, RoutineKind::Aggregate(_)),
        }
    }
}
