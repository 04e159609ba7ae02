//! CREATE OR REPLACE MATERIALIZED VIEW. From feature level 2 on.
//!
//! The view and the maintained objects that read it get second dataflows, as in a
//! [replan](crate::replan). These compute other rows, so they read each other instead of the
//! dataflows that serve, and one log entry makes all of them take over: the *switch*. Before its
//! timestamp the objects have the rows of the old definition, from then on those of the new one.

use crate::replan::NextPlan;
use crate::session::Session;
use crate::{Catalog, Plan};
use repr::{GlobalId, Timestamp};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Replacements of materialized views. Empty in most catalogs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Replacements {
    /// The replacements that are being built, by the session that waits for them. They end with the
    /// session.
    pub pending: BTreeMap<Session, Replacement>,
    /// By materialized view or index.
    pub switches: BTreeMap<GlobalId, Switches>,
}

/// The dataflows that one statement has built.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Replacement {
    /// Distinguishes the statement from others of its session.
    pub statement: u64,
    /// By object.
    pub plans: BTreeMap<GlobalId, NextPlan>,
    /// These objects and all that the plans read. The replacement is dropped as soon as one of them
    /// has another version.
    pub versions: BTreeMap<GlobalId, u64>,
}

/// The timestamps at which an object has switched to another definition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Switches {
    /// Ascending, and never empty.
    pub times: Vec<Timestamp>,
    /// The latest one that was removed from `times`, because the dataflow before it had ended.
    pub forgotten: Timestamp,
}

impl Replacements {
    /// The object's first known switch after `ts`. `None`: it has had the same definition since.
    pub fn switch_after(&self, item: GlobalId, ts: Timestamp) -> Option<Timestamp> {
        let times = &self.switches.get(&item)?.times;
        times.iter().copied().find(|at| *at > ts)
    }

    /// Whether [`Replacements::switch_after`] misses an earlier switch after `ts`.
    pub fn has_forgotten(&self, item: GlobalId, ts: Timestamp) -> bool {
        self.switches.get(&item).is_some_and(|of| of.forgotten > ts)
    }

    /// The dataflows that are being built, each with its object.
    pub fn plans(&self) -> impl Iterator<Item = (&GlobalId, &NextPlan)> {
        self.pending.values().flat_map(|pending| &pending.plans)
    }
}

impl Catalog {
    /// The dataflow of `item` that the dataflow `reader`, which has this plan, imports.
    pub fn import_of(&self, reader: GlobalId, plan: &Plan, item: GlobalId) -> GlobalId {
        let mut pending = self.replacements.pending.values();
        let own = pending.find(|of| of.plans.values().any(|next| next.dataflow == reader));
        let next = own.and_then(|own| own.plans.get(&item));
        next.map_or_else(|| self.dataflow_at(item, plan.as_of), |next| next.dataflow)
    }

    /// The dataflow that has an object's rows from `ts` up to its next switch, if it still runs.
    pub fn dataflow_from(&self, item: GlobalId, ts: Timestamp) -> Option<(GlobalId, &Plan)> {
        let found = match self.replacements.switch_after(item, ts) {
            None => (self.dataflow_of(item), self.item(item)?.plan()?),
            Some(at) => {
                let mut earlier = self.replans.earlier.iter();
                let (id, of) = earlier.find(|(_, of)| of.item == item && of.until == at)?;
                (*id, &of.plan)
            }
        };
        (found.1.as_of <= ts).then_some(found)
    }
}
