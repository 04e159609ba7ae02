//! The grants of all dataflows of a CLUSTER, without an entry for each.
//!
//! Most dataflows have the same grant, the start of the read window. It is stored once, as the *common
//! grant*. Only a dataflow whose grant is earlier or later has an entry:
//!
//! ```text
//! table                  update                 result
//! common 10, {a: 7}      common 20, {b: 12}     common 20, {b: 12}     a has caught up
//! common 10, {a: 30}     common 20, {}          common 20, {a: 30}     no grant goes back
//! ```
//!
//! Below feature level 4 the common grant stays 0, and every dataflow with a grant has an entry.

use std::collections::BTreeMap;

use repr::{GlobalId, Timestamp};
use serde::{Deserialize, Serialize};

/// The committed grants, or an update of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    individual: BTreeMap<GlobalId, Timestamp>,
    /// Encoded separately, because earlier releases do not know it.
    #[serde(skip)]
    common: Timestamp,
}

impl Grants {
    /// Grants `common` to all dataflows but the `individual` ones.
    pub fn new(common: Timestamp, individual: BTreeMap<GlobalId, Timestamp>) -> Grants {
        Grants { individual, common }
    }

    /// 0 if there is none.
    pub fn common(&self) -> Timestamp {
        self.common
    }

    /// The grants that differ from the common one.
    pub fn individual(&self) -> &BTreeMap<GlobalId, Timestamp> {
        &self.individual
    }

    /// The grant of a dataflow; 0 if it has none.
    pub fn of(&self, id: GlobalId) -> Timestamp {
        self.individual.get(&id).copied().unwrap_or(self.common)
    }

    /// Raises each dataflow's grant to the one in `update`. Returns whether any has risen.
    pub fn raise(&mut self, update: &Grants) -> bool {
        let common = self.common.max(update.common);
        let mut has_risen = common > self.common;
        for id in update.individual.keys() {
            self.individual.entry(*id).or_insert(self.common);
        }
        self.individual.retain(|id, grant| {
            has_risen |= update.of(*id) > *grant;
            *grant = update.of(*id).max(*grant);
            *grant != common
        });
        self.common = common;
        has_risen
    }

    /// Removes the entry of a dropped dataflow; returns whether it had one.
    pub fn forget(&mut self, id: GlobalId) -> bool {
        self.individual.remove(&id).is_some()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const IDS: u64 = 4;

    fn update() -> impl Strategy<Value = Grants> {
        let individual = prop::collection::btree_map((0..IDS).prop_map(GlobalId), 0..8u64, 0..3);
        (0..8u64, individual).prop_map(|(common, individual)| Grants::new(common, individual))
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn each_grant_is_the_highest_of_all_updates(updates in prop::collection::vec(update(), 1..8)) {
            let mut grants = Grants::default();
            // No update names the last id.
            let mut expected = [0; IDS as usize + 1];
            for update in updates {
                let before = expected;
                for (id, grant) in (0..).map(GlobalId).zip(&mut expected) {
                    *grant = update.of(id).max(*grant);
                }
                assert_eq!(grants.raise(&update), expected != before);
                assert!((0..=IDS).map(|id| grants.of(GlobalId(id))).eq(expected));
                assert!(grants.individual().values().all(|grant| *grant != grants.common()));
            }
        }
    }
}
