//! Pages and totals that follow from their earlier rows and a delta of their input.
//!
//! A *summary* is the topmost LIMIT or aggregation of a query. A refresh would read all of its input for
//! each change. So a follower keeps its few rows, and adjusts them:
//!
//! ```text
//! ORDER BY at DESC LIMIT 2     kept 9, 7     inserted 8     ->     9, 8
//!                              kept 9, 7     deleted 3      ->     9, 7
//!                              kept 9, 7     deleted 9      ->     a refresh has to find the second row
//! ```
//!
//! The follower watches the ranges that the summary has read, and those of the deltas. Other changes would
//! have left the kept rows and the deltas as they were, so they do not matter to the adjusted rows either.

use super::small_delta::{DeltaInputs, SharedRows, numbered};
use crate::query::recorded::QueryRunner;
use optimizer::delta::{adjusted_groups, adjusted_page};
use optimizer::optimize::bind_mir;

use plan::scalar::EvalCtx;
use plan::{Mfp, Mir};
use repr::{Datum, Diff, Row, RowArena, SqlType};
use std::sync::Arc;

/// An adjustment runs on the thread of its task, so more rows cause a refresh.
const ROWS_MAX: usize = 1024;

pub(super) struct Summary {
    /// The LIMIT or the aggregation.
    plan: Arc<Mir>,
    input: Arc<Mir>,
    /// The query, which reads the summary as relation 0, and nothing else.
    rest: Arc<Mir>,
    /// Set for an aggregation. It reads the kept, the inserted and the deleted rows as relations 0 to 2.
    adjusted_groups: Option<Arc<Mir>>,
}

impl Summary {
    pub fn of(query: &Mir) -> Option<Summary> {
        let mut rest = query.clone();
        let plan = take_summary(&mut rest)?;
        let input = plan.children().first().copied()?.clone();
        let adjusted_groups = match plan {
            Mir::Reduce { .. } => Some(adjusted_groups(
                &plan,
                [numbered(0, &plan), numbered(1, &input), numbered(2, &input)],
            )?),
            _ => None,
        };
        Some(Summary {
            plan: Arc::new(plan),
            input: Arc::new(input),
            rest: Arc::new(rest),
            adjusted_groups: adjusted_groups.map(Arc::new),
        })
    }

    pub fn plan(&self) -> &Arc<Mir> {
        &self.plan
    }

    pub fn input(&self) -> &Arc<Mir> {
        &self.input
    }

    pub fn rest(&self) -> &Arc<Mir> {
        &self.rest
    }

    /// The summary's rows after consolidated changes of its input. `None` if a refresh is needed.
    pub fn adjusted(
        &self,
        kept: &SharedRows,
        changes: Vec<(Row, Diff)>,
        params: &[(Row, SqlType)],
        (runner, ctx): (&QueryRunner, &EvalCtx),
    ) -> Option<Vec<(Row, Diff)>> {
        if changes.len() > ROWS_MAX {
            return None;
        }
        if let Some(groups) = &self.adjusted_groups {
            let (inserted, mut deleted): (Vec<_>, Vec<_>) =
                changes.into_iter().partition(|(_, count)| *count > 0);
            deleted.iter_mut().for_each(|(_, count)| *count = -*count);
            let inputs = DeltaInputs {
                changes: Arc::clone(kept),
                partners: &[Arc::new(inserted), Arc::new(deleted)],
            };
            return runner
                .interpret(&bind_mir(groups, params), &inputs, ctx, 2 * ROWS_MAX)
                .ok();
        }
        let Mir::TopK {
            order_key,
            limit: Some(limit),
            ..
        } = &*bind_mir(&self.plan, params)
        else {
            return None;
        };
        let Ok(Datum::Int64(limit)) = limit.eval(ctx, &[], &RowArena::new()) else {
            return None;
        };
        adjusted_page(kept, changes, order_key, limit)
    }
}

/// Replaces the summary by relation 0, unless the operators above it read another relation, or could spare
/// it a part of its work.
fn take_summary(mir: &mut Mir) -> Option<Mir> {
    let next = match mir {
        Mir::TopK {
            group_key,
            limit: Some(_),
            offset: 0,
            ..
        } if group_key.is_empty() => None,
        Mir::Reduce { .. } => None,
        // An aggregate without GROUP BY is bound to a name, to add its row for an empty input.
        Mir::Let { value, body, .. } if only_adds_default_row(body) => Some(value),
        Mir::Project { input, .. }
        | Mir::Map { input, .. }
        | Mir::Filter { input, .. }
        | Mir::Barrier { input } => Some(input),
        // The positions of a page's rows are their sort keys.
        Mir::Window { input, .. } if matches!(Mfp::base_of(input), Mir::TopK { .. }) => Some(input),
        _ => return None,
    };
    match next {
        Some(next) => take_summary(next),
        None => Some(std::mem::replace(mir, numbered(0, mir))),
    }
}

fn only_adds_default_row(body: &Mir) -> bool {
    let mut restricts = false;
    body.visit(&mut |node| restricts |= matches!(node, Mir::TopK { .. } | Mir::Join { .. }));
    !restricts && body.depends_on().is_empty()
}
