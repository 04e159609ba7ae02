//! The memory use of dataflows, and the choice of the one to give up when memory is short.

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use repr::GlobalId;

/// A dataflow of a replica and its memory use, as last measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataflowUse {
    pub id: GlobalId,
    pub hash: u64,
    /// Order of creation within the process.
    pub number: u64,
    /// Arrangements and operator state on all workers.
    pub bytes: u64,
    pub disk_bytes: u64,
    /// Whether it has started from a checkpoint.
    pub is_resumed: bool,
    /// Whether it serves a single statement.
    pub is_temporary: bool,
    /// Whether it has processed the initial snapshot of all its inputs.
    pub is_complete: bool,
    /// How much it has read of the tables that it imports itself.
    pub read_percent: u8,
    /// Whether it was built after all others: see [`crate::BuildPolicy::Last`].
    pub is_last: bool,
}

/// The dataflows of a process at one moment. Clones share what they have in common.
#[derive(Clone, Debug, Default)]
pub struct DataflowUses(OrdMap<GlobalId, DataflowUse>);

impl DataflowUses {
    pub fn get(&self, id: GlobalId) -> Option<DataflowUse> {
        self.0.get(&id).copied()
    }

    /// In id order.
    pub fn iter(&self) -> impl Iterator<Item = DataflowUse> {
        self.0.values().copied()
    }

    /// The old and the new use of each dataflow that differs from `before`. The parts that both share
    /// are not visited.
    pub fn changes_since<'a>(
        &'a self,
        before: &'a DataflowUses,
    ) -> impl Iterator<Item = (Option<DataflowUse>, Option<DataflowUse>)> + 'a {
        before.0.diff(&self.0).map(|change| match change {
            DiffItem::Add(_, new) => (None, Some(*new)),
            DiffItem::Update { old, new } => (Some(*old.1), Some(*new.1)),
            DiffItem::Remove(_, old) => (Some(*old), None),
        })
    }

    pub(crate) fn insert(&mut self, of: DataflowUse) {
        self.0.insert(of.id, of);
    }

    pub(crate) fn remove(&mut self, id: GlobalId) {
        self.0.remove(&id);
    }
}

/// A dataflow that uses less than this fraction of all bytes is not given up: that would free too
/// little, and another would have to follow.
const SUBSTANTIAL_PART: u64 = 16;

/// The dataflow to give up first.
///
/// Complete dataflows have proved that they fit, and are being read. So dataflows that are still
/// being built or that serve one statement go first; among them those that failed before, then the
/// youngest.
pub fn to_give_up<'a>(
    uses: impl IntoIterator<Item = &'a DataflowUse> + Clone,
) -> Option<&'a DataflowUse> {
    let all: u64 = uses.clone().into_iter().map(|of| of.bytes).sum();
    uses.into_iter().max_by_key(|of| {
        let is_substantial = of.bytes >= all / SUBSTANTIAL_PART;
        let is_building = of.is_temporary || !of.is_complete;
        (is_substantial, is_building, of.is_last, of.number)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complete(number: u64, bytes: u64) -> DataflowUse {
        DataflowUse {
            id: GlobalId(number),
            hash: 0,
            number,
            bytes,
            disk_bytes: 0,
            is_resumed: false,
            is_temporary: false,
            is_complete: true,
            read_percent: 100,
            is_last: false,
        }
    }

    fn first(uses: &[DataflowUse]) -> Option<u64> {
        to_give_up(uses).map(|of| of.number)
    }

    #[test]
    fn the_youngest_is_given_up_unless_it_is_small() {
        assert_eq!(first(&[]), None);
        assert_eq!(first(&[complete(1, 0), complete(2, 0)]), Some(2));
        assert_eq!(first(&[complete(1, 50), complete(2, 50)]), Some(2));
        assert_eq!(first(&[complete(1, 500), complete(2, 1)]), Some(1));
    }

    #[test]
    fn dataflows_under_construction_are_given_up_first() {
        let building = |number| DataflowUse {
            is_complete: false,
            ..complete(number, 100)
        };
        let query = DataflowUse {
            is_temporary: true,
            ..complete(2, 100)
        };
        assert_eq!(first(&[building(1), complete(3, 100)]), Some(1));
        assert_eq!(first(&[query, complete(3, 100)]), Some(2));
        let failed = DataflowUse {
            is_last: true,
            ..building(1)
        };
        assert_eq!(first(&[failed, building(2), building(3)]), Some(1));
    }
}
