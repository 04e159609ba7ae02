//! Founds a group with a given state instead of an empty one.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::Path;

use host::Host;

use crate::GroupId;
use crate::error::SnapshotError;
use crate::recover::durable;
use crate::snapshot::SnapshotDir;
use crate::terms::Terms;
use crate::types::{Member, Membership, SnapshotMeta, StoredMembership, log_id};
use crate::wal::{LogPos, StoredVote, Wal};

/// The term in which the given state counts as committed. The group has had no other members, so it
/// is the first one.
const TERM: u64 = 1;

/// Founds a group with `node` as its only member, on a node that has nothing of the group yet.
/// `content` writes the state, which counts as the result of the entries up to `index`. The member
/// elects itself at its first start.
///
/// # Errors
/// If the snapshot or the log cannot be written.
pub async fn found_with_state(
    host: &Host,
    wal: &Wal,
    group: GroupId,
    (node, member): (u64, Member),
    snapshot_dir: &Path,
    index: u64,
    content: &mut (dyn FnMut(&mut dyn Write) -> io::Result<()> + Send),
) -> Result<(), SnapshotError> {
    let pos = LogPos { term: TERM, index };
    let log = |error| SnapshotError::io("write the log that goes with", snapshot_dir, error);
    let alone = Membership::new(
        vec![BTreeSet::from([node])],
        BTreeMap::from([(node, member)]),
    );
    let alone = alone.map_err(|error| log(io::Error::other(error)))?;
    let meta = SnapshotMeta {
        last_log_id: Some(log_id(pos)),
        last_membership: StoredMembership::new(Some(log_id(pos)), alone),
    };
    let snapshots = SnapshotDir::open(host.disk.clone(), snapshot_dir)?;
    snapshots.write(&meta, &Terms::default(), content)?;
    let vote = StoredVote {
        term: TERM,
        node,
        committed: false,
    };
    wal.purge(group, pos).map_err(log)?;
    // Requests become durable in order, so the purge is durable as well.
    durable(|done| wal.vote(group, vote, done))
        .await
        .map_err(log)
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::sync::Arc;

    use bytes::Bytes;

    use super::*;
    use crate::machine::{Committed, SnapshotWriter, StateMachine};
    use crate::{ENV_GROUP, GroupClass, GroupConfig, NoPeers, RaftGroup, WalConfig};

    /// A state machine whose state is all bytes that it was given.
    struct Bytewise(Vec<u8>);

    impl SnapshotWriter for Vec<u8> {
        fn write(&self, out: &mut dyn Write) -> io::Result<()> {
            out.write_all(self)
        }
    }

    impl StateMachine for Bytewise {
        type Response = Vec<u8>;

        fn apply(&mut self, run: &[Committed]) -> Vec<Vec<u8>> {
            let add = |command: &Committed| {
                self.0.extend_from_slice(&command.payload);
                self.0.clone()
            };
            run.iter().map(add).collect()
        }

        fn snapshot(&self) -> Box<dyn SnapshotWriter> {
            Box::new(self.0.clone())
        }

        fn snapshot_bytes(&self) -> u64 {
            0
        }

        fn restore(&mut self, snapshot: &mut dyn Read) -> io::Result<()> {
            self.0.clear();
            snapshot.read_to_end(&mut self.0).map(drop)
        }
    }

    fn never() -> crate::FatalHook {
        Arc::new(|error: &(dyn std::error::Error + 'static)| panic!("{error}"))
    }

    #[tokio::test]
    async fn a_group_goes_on_from_a_state_that_it_was_given() {
        let dir = tempfile::tempdir().unwrap();
        let host = Host::real();
        let snapshots = dir.path().join("snapshots/env");
        let open = || Wal::open(&host, WalConfig::new(dir.path().join("wal")), never()).unwrap();
        let wal = open();
        let member = (3, Member::default());
        let write = &mut |out: &mut dyn Write| out.write_all(b"ab");
        found_with_state(&host, &wal, ENV_GROUP, member, &snapshots, 70, write)
            .await
            .unwrap();
        wal.close();
        for (command, expected) in [("c", "abc"), ("d", "abcd")] {
            let wal = open();
            let config = GroupConfig::new(ENV_GROUP, 3, GroupClass::Env, snapshots.clone());
            let machine = Bytewise(vec![]);
            let peers = Arc::new(NoPeers);
            let group = RaftGroup::start(config, &host, wal.clone(), machine, peers, never());
            let group = group.await.unwrap();
            let proposed = group.propose(Bytes::from(command)).await.unwrap();
            assert!(proposed.pos.index > 70 && proposed.pos.term > TERM);
            assert_eq!(proposed.response, expected.as_bytes());
            group.shutdown().await;
            wal.close();
        }
    }
}
