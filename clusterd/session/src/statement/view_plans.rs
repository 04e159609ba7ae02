//! The plans of a query that read views which it does not name, or views with the transaction's own
//! writes.
//!
//! The query's own plan, its *table plan*, defines its behaviour: privileges, locks, dependencies
//! and the reads that a commit checks. A view plan is a shortcut to the same rows.

use crate::adapter::matched_views::ViewUsage;
use optimizer::matching::{MatchedPlan, Mismatch};
use repr::{GlobalId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The values of `clusterd.view_matching`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ViewMatching {
    #[default]
    Off,
    IfCheaper,
    Always,
}

#[derive(Debug, Default)]
pub struct ViewPlans {
    pub matching: ViewMatching,
    /// The best plan first.
    pub plans: Vec<ViewPlan>,
    /// The reasons against the views over the query's tables, if there is no plan.
    pub mismatches: BTreeMap<GlobalId, Mismatch>,
}

#[derive(Debug)]
pub struct ViewPlan {
    pub matched: MatchedPlan,
    /// The tables below the plan's views, except those whose changes it reads.
    pub shards: BTreeSet<ShardId>,
    /// One for each matched view.
    pub usage: Vec<Arc<ViewUsage>>,
}

impl ViewPlans {
    /// See [`optimizer::optimize::SelectExec::bytes`].
    pub fn bytes(&self) -> usize {
        self.plans.iter().map(|of| of.matched.exec.bytes()).sum()
    }
}
