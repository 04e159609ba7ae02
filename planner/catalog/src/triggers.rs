//! The triggers of tables and views. From feature level 4 on.

use crate::Catalog;
use crate::rules::Deferral;
use repr::GlobalId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trigger {
    pub id: GlobalId,
    pub name: String,
    pub function: GlobalId,
    pub arguments: Vec<String>,
    pub timing: Timing,
    /// FOR EACH ROW, rather than for each statement.
    pub is_for_rows: bool,
    /// Sorted.
    pub events: Vec<Event>,
    /// The positions of the columns of UPDATE OF. Empty: any UPDATE.
    pub columns: Vec<usize>,
    /// WHEN, as SQL that means the same in every session.
    pub condition: Option<String>,
    /// The names of the transition tables.
    pub old_table: Option<String>,
    pub new_table: Option<String>,
    /// `None` unless this is a constraint trigger.
    pub deferral: Option<Deferral>,
    pub enabled: Enabled,
}

/// A trigger function of pg_catalog. Its id is PostgreSQL's OID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BuiltinTrigger {
    /// Computes a `tsvector` column from text columns, by the configuration that an argument names.
    UpdateVector = 3752,
    /// The same by the configuration in a column.
    UpdateVectorByColumn = 3753,
}

impl BuiltinTrigger {
    pub const ALL: [BuiltinTrigger; 2] = [
        BuiltinTrigger::UpdateVector,
        BuiltinTrigger::UpdateVectorByColumn,
    ];

    pub fn id(self) -> GlobalId {
        GlobalId(self as u64)
    }

    pub fn name(self) -> &'static str {
        match self {
            BuiltinTrigger::UpdateVector => "tsvector_update_trigger",
            BuiltinTrigger::UpdateVectorByColumn => "tsvector_update_trigger_column",
        }
    }
}

/// Append only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Timing {
    Before,
    After,
    InsteadOf,
}

/// In the order in which PostgreSQL lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Event {
    Insert,
    Delete,
    Update,
    Truncate,
}

/// The values of `session_replication_role` under which a trigger fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Enabled {
    OnOrigin,
    Never,
    OnReplica,
    Always,
}

impl Timing {
    pub fn name(self) -> &'static str {
        match self {
            Timing::Before => "BEFORE",
            Timing::After => "AFTER",
            Timing::InsteadOf => "INSTEAD OF",
        }
    }
}

impl Event {
    pub const ALL: [Event; 4] = [Event::Insert, Event::Delete, Event::Update, Event::Truncate];

    pub fn name(self) -> &'static str {
        match self {
            Event::Insert => "INSERT",
            Event::Delete => "DELETE",
            Event::Update => "UPDATE",
            Event::Truncate => "TRUNCATE",
        }
    }

    pub fn has_old(self) -> bool {
        matches!(self, Event::Delete | Event::Update)
    }

    pub fn has_new(self) -> bool {
        matches!(self, Event::Insert | Event::Update)
    }
}

impl Trigger {
    pub fn builtin(&self) -> Option<BuiltinTrigger> {
        BuiltinTrigger::ALL
            .into_iter()
            .find(|of| of.id() == self.function)
    }

    pub fn level(&self) -> &'static str {
        if self.is_for_rows { "ROW" } else { "STATEMENT" }
    }

    pub fn is_enabled(&self, is_replica: bool) -> bool {
        match self.enabled {
            Enabled::OnOrigin => !is_replica,
            Enabled::Never => false,
            Enabled::OnReplica => is_replica,
            Enabled::Always => true,
        }
    }

    pub fn has_transition_tables(&self) -> bool {
        self.old_table.is_some() || self.new_table.is_some()
    }
}

impl Catalog {
    /// Sorted by name, which is the order in which they fire.
    pub fn triggers_of(&self, relation: GlobalId) -> &[Arc<Trigger>] {
        &self.properties.of(relation).triggers
    }

    /// Whether triggers write in place of this statement on a view. As in PostgreSQL, disabled ones count.
    pub fn has_instead_of(&self, view: GlobalId, event: Event) -> bool {
        let mut triggers = self.triggers_of(view).iter();
        triggers
            .any(|trigger| trigger.timing == Timing::InsteadOf && trigger.events.contains(&event))
    }

    pub fn set_triggers(&mut self, relation: GlobalId, triggers: &[Arc<Trigger>]) {
        self.properties
            .change(relation, |of| of.triggers = triggers.to_vec());
    }

    /// All triggers, each with its relation.
    pub fn triggers(&self) -> impl Iterator<Item = (GlobalId, &Arc<Trigger>)> {
        let all = self.properties.iter();
        all.flat_map(|(relation, of)| of.triggers.iter().map(move |trigger| (relation, trigger)))
    }

    pub fn trigger(&self, id: GlobalId) -> Option<(GlobalId, &Arc<Trigger>)> {
        self.triggers().find(|(_, trigger)| trigger.id == id)
    }
}
