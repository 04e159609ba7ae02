//! A transaction's changes to sequences.
//!
//! `nextval` and `setval` take effect at once, and a rollback does not undo them. Only what belongs
//! to a change of the catalog waits for the commit: the numbers of sequences that the transaction
//! has created or started again.

use catalog::{Catalog, Sequence, SequencePosition};
use repr::GlobalId;
use state::command::{CatalogOp, Check};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub struct OwnSequences {
    /// Sequences that the transaction has created or started again. Until it commits, nobody else
    /// uses their numbers.
    positions: BTreeMap<GlobalId, SequencePosition>,
    /// Sequences with a new definition that go on where they were. Others use them, too.
    redefined: BTreeSet<GlobalId>,
    /// Sequences whose numbers are in the written rows. These are valid if the sequence was not set
    /// after this log index.
    relied_on: BTreeMap<GlobalId, u64>,
}

impl OwnSequences {
    pub fn start(&mut self, sequence: GlobalId, position: SequencePosition) {
        self.positions.insert(sequence, position);
    }

    pub fn start_all(&mut self, positions: Vec<(GlobalId, SequencePosition)>) {
        self.positions.extend(positions);
    }

    pub fn redefine(&mut self, sequence: GlobalId) {
        if !self.positions.contains_key(&sequence) {
            self.redefined.insert(sequence);
        }
    }

    pub fn position(&self, sequence: GlobalId) -> Option<SequencePosition> {
        self.positions.get(&sequence).copied()
    }

    /// Whether its next number is not known before the transaction commits.
    pub fn is_undecided(&self, sequence: GlobalId) -> bool {
        self.redefined.contains(&sequence) && !self.positions.contains_key(&sequence)
    }

    /// The next number of one of the transaction's own sequences; `None` if it has ended.
    pub fn next(&mut self, id: GlobalId, sequence: &Sequence) -> Option<i64> {
        let position = self.positions.get_mut(&id)?;
        let last_value = sequence.next(*position)?;
        *position = SequencePosition {
            last_value,
            is_called: true,
        };
        Some(last_value)
    }

    pub fn rely_on(&mut self, numbers: impl IntoIterator<Item = (GlobalId, u64)>) {
        for (sequence, set_at) in numbers {
            let since = self.relied_on.entry(sequence).or_insert(set_at);
            *since = set_at.min(*since);
        }
    }

    /// The sequences whose numbers are in the written rows.
    pub fn written(&self) -> impl Iterator<Item = GlobalId> {
        self.relied_on.keys().copied()
    }

    /// Moves the checks of written numbers to the log index that `later` returns, if any.
    pub(crate) fn renew_checks(&mut self, later: impl Fn(GlobalId, u64) -> Option<u64>) {
        for (sequence, set_at) in &mut self.relied_on {
            *set_at = later(*sequence, *set_at).unwrap_or(*set_at);
        }
    }

    /// The sequences that the transaction has created or started again.
    pub(crate) fn started(&self) -> impl Iterator<Item = GlobalId> {
        self.positions.keys().copied()
    }

    /// The check for one sequence. The transaction itself sets it now, and needs no check later.
    pub fn take_check(&mut self, sequence: GlobalId) -> Option<Check> {
        let set_at = self.relied_on.remove(&sequence)?;
        Some(Check::SequenceUnchanged { sequence, set_at })
    }

    pub fn checks(&self) -> impl Iterator<Item = Check> {
        self.relied_on
            .iter()
            .map(|(sequence, set_at)| Check::SequenceUnchanged {
                sequence: *sequence,
                set_at: *set_at,
            })
    }

    /// The operations that store the positions of the transaction's own sequences at commit.
    pub fn ops(&self) -> impl Iterator<Item = CatalogOp> {
        self.positions
            .iter()
            .map(|(sequence, to)| CatalogOp::SetSequence {
                sequence: *sequence,
                to: Some(*to),
            })
    }

    /// Undoes what was done since `then`, except that numbers given out since remain used.
    /// `catalog` is the transaction's own of that time.
    pub fn undo(&mut self, then: OwnSequences, catalog: Option<&Catalog>) {
        let now = std::mem::replace(&mut self.positions, then.positions);
        for (id, position) in &mut self.positions {
            let item = catalog.and_then(|catalog| catalog.item(*id));
            let sequence = item.and_then(|item| item.sequence());
            if let (Some(now), Some(sequence)) = (now.get(id), sequence)
                && sequence.is_beyond(*now, *position)
            {
                *position = *now;
            }
        }
        self.redefined = then.redefined;
    }

    /// Forgets sequences that the transaction has dropped.
    pub fn forget_dropped(&mut self, catalog: &Catalog) {
        self.positions.retain(|id, _| catalog.item(*id).is_some());
    }

    /// Follows sequences whose ids have changed because the transaction was planned again.
    pub fn renumbered(self, ids: &BTreeMap<GlobalId, GlobalId>) -> OwnSequences {
        let now = |id: GlobalId| ids.get(&id).copied().unwrap_or(id);
        let positions = self.positions.into_iter();
        OwnSequences {
            positions: positions.map(|(id, at)| (now(id), at)).collect(),
            redefined: self.redefined.into_iter().map(now).collect(),
            relied_on: self.relied_on,
        }
    }
}
