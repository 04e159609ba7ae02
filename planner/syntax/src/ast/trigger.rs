//! CREATE, ALTER and DROP TRIGGER.

use catalog::rules::Deferral;
use catalog::triggers::{Event, Timing};
use sqlparser::ast::{Ident, ObjectName};

#[derive(Clone, Debug, PartialEq)]
pub struct TriggerStatement {
    pub name: Ident,
    pub relation: ObjectName,
    pub action: TriggerAction,
}

#[derive(Clone, Debug, PartialEq)]
pub enum TriggerAction {
    Create(Box<CreateTrigger>),
    Rename(Ident),
    Drop { if_exists: bool },
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateTrigger {
    pub or_replace: bool,
    pub timing: Timing,
    pub events: Vec<Event>,
    /// UPDATE OF.
    pub columns: Vec<Ident>,
    /// `None` unless this is a constraint trigger.
    pub deferral: Option<Deferral>,
    pub old_table: Option<Ident>,
    pub new_table: Option<Ident>,
    pub is_for_rows: bool,
    /// The text of WHEN, without its parentheses.
    pub condition: Option<String>,
    pub function: ObjectName,
    pub arguments: Vec<String>,
}

/// The triggers that ENABLE or DISABLE TRIGGER names.
#[derive(Clone, Debug, PartialEq)]
pub enum NamedTriggers {
    /// Also those by which PostgreSQL checks foreign keys.
    All,
    User,
    One(Ident),
}
