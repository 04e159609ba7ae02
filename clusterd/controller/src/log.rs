//! The replicated state of the CLUSTER's Raft group: soft control state. If the group is lost, it
//! is rebuilt from ENV and the replicas.

use std::collections::BTreeMap;

use catalog::session::Gateway;
use repr::codec::{self, CodecError};
use repr::{GlobalId, ReplicaId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::Grants;

/// Version of the encoding of entries and snapshots; enums are append-only.
pub const LOG_VERSION: u8 = 2;
/// A state with checkpoints, which follow its other fields. Feature level 3.
const CHECKPOINTS_VERSION: u8 = 3;
/// A state with a common grant, which follows its checkpoints. Feature level 4.
const COMMON_GRANT_VERSION: u8 = 4;
/// The oldest version that a release has written.
const LOG_VERSION_MIN: u8 = 2;
/// Maximum size of an encoded entry.
pub const ENTRY_BYTES_MAX: usize = 4 << 20;
/// Maximum size of an encoded state.
pub const STATE_BYTES_MAX: usize = 64 << 20;

/// One entry of the group's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// History of these dataflows before the frontiers may be compacted. Frontiers only rise.
    Grants(BTreeMap<GlobalId, Timestamp>),
    /// These dataflows have been dropped.
    Forget(Vec<GlobalId>),
    /// The oldest timestamp that the gateway's transactions may still read here. It only rises;
    /// `None` ends the lease.
    Lease {
        gateway: Gateway,
        oldest: Option<Timestamp>,
    },
    /// The gateway was silent for too long, so its lease ends.
    ExpireLease { gateway: Gateway },
    /// From here on, replicas are sent the dataflows of this catalog version. A leader with an
    /// older catalog must not send any commands: it would drop dataflows created since.
    Acts { catalog_version: u64 },
    /// See [`protocol::Response::Checkpoints`]. Feature level 3.
    Checkpoints {
        replica: ReplicaId,
        times: Vec<(GlobalId, Timestamp)>,
    },
    /// As [`Entry::Grants`], for all dataflows: those that are not in `individual` get `common`. Feature
    /// level 4.
    CommonGrant {
        common: Timestamp,
        individual: BTreeMap<GlobalId, Timestamp>,
    },
}

/// The state after applying a prefix of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogState {
    pub grants: Grants,
    pub leases: BTreeMap<Gateway, Timestamp>,
    /// The newest catalog version whose dataflows may have been sent to replicas.
    pub acted: u64,
    /// No list is empty.
    #[serde(skip)]
    pub checkpoints: BTreeMap<ReplicaId, Vec<(GlobalId, Timestamp)>>,
}

impl Entry {
    /// The entry that commits these grants.
    pub fn granting(grants: &Grants) -> Entry {
        let individual = grants.individual().clone();
        match grants.common() {
            0 => Entry::Grants(individual),
            common => Entry::CommonGrant { common, individual },
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        codec::encode(LOG_VERSION, self)
    }

    /// # Errors
    /// If the bytes are not an entry.
    pub fn decode(bytes: &[u8]) -> Result<Entry, CodecError> {
        codec::decode(LOG_VERSION_MIN..=LOG_VERSION, ENTRY_BYTES_MAX, bytes)
    }
}

impl LogState {
    pub fn encode(&self) -> Vec<u8> {
        let common = self.grants.common();
        if common > 0 {
            return codec::encode(COMMON_GRANT_VERSION, &(self, &self.checkpoints, common));
        }
        if !self.checkpoints.is_empty() {
            return codec::encode(CHECKPOINTS_VERSION, &(self, &self.checkpoints));
        }
        codec::encode(LOG_VERSION, self)
    }

    /// # Errors
    /// If the bytes are not a state.
    pub fn decode(bytes: &[u8]) -> Result<LogState, CodecError> {
        if codec::version(bytes)? == COMMON_GRANT_VERSION {
            let (state, checkpoints, common): (LogState, _, _) = codec::decode(
                COMMON_GRANT_VERSION..=COMMON_GRANT_VERSION,
                STATE_BYTES_MAX,
                bytes,
            )?;
            return Ok(LogState {
                grants: Grants::new(common, state.grants.individual().clone()),
                checkpoints,
                ..state
            });
        }
        if codec::version(bytes)? == CHECKPOINTS_VERSION {
            let (state, checkpoints) = codec::decode(
                CHECKPOINTS_VERSION..=CHECKPOINTS_VERSION,
                STATE_BYTES_MAX,
                bytes,
            )?;
            return Ok(LogState {
                checkpoints,
                ..state
            });
        }
        codec::decode(LOG_VERSION_MIN..=LOG_VERSION, STATE_BYTES_MAX, bytes)
    }

    /// Applies an entry. Returns its grants if any has risen, for [`crate::Event::GrantCommitted`].
    pub fn apply(&mut self, entry: &Entry) -> Option<Grants> {
        match entry {
            Entry::Grants(individual) => return self.raise(Grants::new(0, individual.clone())),
            Entry::CommonGrant { common, individual } => {
                return self.raise(Grants::new(*common, individual.clone()));
            }
            Entry::Forget(ids) => {
                for id in ids {
                    self.grants.forget(*id);
                }
            }
            Entry::Lease {
                gateway,
                oldest: Some(oldest),
            } => {
                let held = self.leases.entry(*gateway).or_insert(*oldest);
                *held = (*held).max(*oldest);
            }
            Entry::Lease {
                gateway,
                oldest: None,
            }
            | Entry::ExpireLease { gateway } => {
                self.leases.remove(gateway);
            }
            Entry::Checkpoints { replica, times } => {
                self.checkpoints.insert(*replica, times.clone());
                self.checkpoints.retain(|_, times| !times.is_empty());
            }
            Entry::Acts { catalog_version } => self.acted = self.acted.max(*catalog_version),
        }
        None
    }

    fn raise(&mut self, update: Grants) -> Option<Grants> {
        self.grants.raise(&update).then_some(update)
    }

    /// The oldest lease, for [`crate::Event::Tick`].
    pub fn oldest_lease(&self) -> Option<Timestamp> {
        self.leases.values().copied().min()
    }
}

#[cfg(test)]
mod tests {
    use repr::NodeId;

    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|b| format!("{b:02x}")).collect()
    }

    /// Existing logs contain these bytes, so they must always decode.
    #[test]
    fn golden_bytes() {
        let gateway = Gateway {
            node: NodeId(1),
            incarnation: 2,
        };
        let entries = [
            (
                Entry::Grants(BTreeMap::from([(GlobalId(3), 4)])),
                "0200010304",
            ),
            (Entry::Forget(vec![GlobalId(3)]), "02010103"),
            (
                Entry::Lease {
                    gateway,
                    oldest: Some(9),
                },
                "020201020109",
            ),
            (Entry::ExpireLease { gateway }, "02030102"),
            (Entry::Acts { catalog_version: 7 }, "020407"),
        ];
        let mut state = LogState::default();
        for (entry, golden) in entries {
            assert_eq!(hex(&entry.encode()), golden);
            assert_eq!(Entry::decode(&entry.encode()).unwrap(), entry);
            state.apply(&entry);
        }
        state.apply(&Entry::Grants(BTreeMap::from([(GlobalId(3), 5)])));
        assert_eq!(hex(&state.encode()), "020103050007");
        assert_eq!(LogState::decode(&state.encode()).unwrap(), state);
    }

    #[test]
    fn only_a_state_with_checkpoints_has_the_newer_version() {
        let entry = |times| Entry::Checkpoints {
            replica: ReplicaId(4),
            times,
        };
        let (mut state, report) = (LogState::default(), entry(vec![(GlobalId(3), 9)]));
        assert_eq!(report.encode(), [2, 5, 4, 1, 3, 9]);
        state.apply(&report);
        assert_eq!(state.encode(), [3, 0, 0, 0, 1, 4, 1, 3, 9]);
        assert_eq!(LogState::decode(&state.encode()).unwrap(), state);
        state.apply(&entry(vec![]));
        assert_eq!(state.encode(), [2, 0, 0, 0]);
    }

    #[test]
    fn only_a_state_with_a_common_grant_has_the_version_for_it() {
        let entry = |common| Entry::granting(&Grants::new(common, [(GlobalId(3), 5)].into()));
        assert_eq!(entry(0).encode(), [2, 0, 1, 3, 5]);
        assert_eq!(entry(9).encode(), [2, 6, 9, 1, 3, 5]);
        let mut state = LogState::default();
        state.apply(&entry(0));
        assert_eq!(state.encode(), [2, 1, 3, 5, 0, 0]);
        state.apply(&entry(9));
        assert_eq!(state.encode(), [4, 1, 3, 5, 0, 0, 0, 9]);
        assert_eq!(LogState::decode(&state.encode()).unwrap(), state);
    }

    #[test]
    fn grants_and_leases_only_rise() {
        let mut state = LogState::default();
        let grant = |ts| Entry::Grants(BTreeMap::from([(GlobalId(1), ts)]));
        let risen = Grants::new(0, BTreeMap::from([(GlobalId(1), 5)]));
        assert_eq!(state.apply(&grant(5)), Some(risen));
        assert_eq!(state.apply(&grant(4)), None);
        assert_eq!(state.grants.of(GlobalId(1)), 5);
        let gateway = Gateway {
            node: NodeId(1),
            incarnation: 1,
        };
        let lease = |oldest| Entry::Lease { gateway, oldest };
        state.apply(&lease(Some(7)));
        state.apply(&lease(Some(6)));
        assert_eq!(state.oldest_lease(), Some(7));
        state.apply(&lease(None));
        assert_eq!(state.oldest_lease(), None);
    }
}
