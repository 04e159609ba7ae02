//! Deltas that read no relation.
//!
//! Under a membership policy, changed rows are joined with a few rows that belong to the subscriber
//! and seldom change. Finding those again, and planning the join, would be most of the work. So the
//! plan is divided, and the subscriber keeps the rows of these *partners* until their inputs are hit:
//!
//! ```text
//! Join(cards, Filter(members, usr = $1))   =   Join(changes, partner 1),
//!                                              where partner 1 is Filter(members, usr = $1)
//! ```

use super::shared_plan::is_get;
use optimizer::optimize::bind_mir;
use plan::Mir;
use plan::eval::Collections;
use plan::mir::Id;
use planner::mir::visit_scalars;
use repr::error::Result;
use repr::{Diff, GlobalId, Row, SqlType};
use std::sync::Arc;

/// The most rows of the changes, of a partner's inputs, and of the result.
pub(super) const ROWS_MAX: usize = 64;
/// The size of a partner's rows that a subscriber keeps.
pub(super) const PARTNER_BYTES_MAX: usize = 512;

pub(super) type SharedRows = Arc<Vec<(Row, Diff)>>;

pub(super) struct SmallDelta {
    /// It reads the changes as relation 0, and the partners from 1 on.
    rest: Arc<Mir>,
    rest_has_params: bool,
    partners: Vec<Arc<Mir>>,
}

impl SmallDelta {
    /// The plan must be linear in `input`. `None` unless each partner depends on a parameter:
    /// otherwise every subscriber would keep and watch a whole relation.
    pub fn new(mir: &Mir, input: GlobalId) -> Option<SmallDelta> {
        let (mut rest, mut partners) = (mir.clone(), vec![]);
        extract_partners(&mut rest, input, &mut partners)?;
        Some(SmallDelta {
            rest_has_params: has_params(&rest),
            rest: Arc::new(rest),
            partners,
        })
    }

    pub fn partners(&self) -> &[Arc<Mir>] {
        &self.partners
    }

    /// The plan over [`DeltaInputs`].
    pub fn bind(&self, params: &[(Row, SqlType)]) -> Arc<Mir> {
        bind_mir(&self.rest, if self.rest_has_params { params } else { &[] })
    }
}

pub(super) struct DeltaInputs<'a> {
    pub changes: SharedRows,
    pub partners: &'a [SharedRows],
}

impl Collections for DeltaInputs<'_> {
    fn rows(&self, GlobalId(number): GlobalId) -> Result<SharedRows> {
        let partner = (number as usize).checked_sub(1);
        Ok(Arc::clone(
            partner.map_or(&self.changes, |at| &self.partners[at]),
        ))
    }
}

fn extract_partners(mir: &mut Mir, input: GlobalId, partners: &mut Vec<Arc<Mir>>) -> Option<()> {
    let number = if is_get(mir, input) {
        0
    } else if !mir.depends_on().contains(&input) {
        partners.push(has_params(mir).then(|| Arc::new(mir.clone()))?);
        partners.len() as u64
    } else if matches!(mir, Mir::Let { .. }) {
        // A partner could read its binding.
        return None;
    } else {
        return mir
            .children_mut()
            .into_iter()
            .try_for_each(|child| extract_partners(child, input, partners));
    };
    *mir = numbered(number, mir);
    Some(())
}

/// The relation of [`DeltaInputs`] with this number, which stands for the rows of a plan.
pub(super) fn numbered(number: u64, plan: &Mir) -> Mir {
    Mir::Get {
        id: Id::Global(GlobalId(number)),
        types: plan.types(),
        keys: vec![],
    }
}

fn has_params(mir: &Mir) -> bool {
    let mut found = false;
    mir.visit(&mut |node| visit_scalars(node, &mut |scalar| found |= scalar.contains_param()));
    found
}
