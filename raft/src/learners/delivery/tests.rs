use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures::FutureExt;
use host::sim::SimDisk;
use host::{BoxFuture, Host};

use super::*;
use crate::types::{Vote, log_id};
use crate::wal::{EntryKind, LogEntry, LogPos, WalConfig};
use crate::{ENV_GROUP, FatalHook, GroupClass, GroupConfig, GroupId, GroupStatus, Member};

const LEADER: u64 = 1;
const LEARNER: u64 = 4;

/// Keeps the bodies of all calls.
#[derive(Default)]
struct Recorder(Mutex<Vec<Bytes>>);

impl Peers for Recorder {
    fn call(
        &self,
        _: u64,
        _: &Member,
        _: GroupId,
        _: RpcKind,
        body: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        self.0.lock().unwrap().push(body);
        Box::pin(std::future::ready(Ok(Bytes::new())))
    }

    fn send(&self, _: u64, _: GroupId, _: RpcKind, _: Bytes) {}
}

fn entry(term: u64, index: u64) -> LogEntry {
    LogEntry {
        pos: LogPos { term, index },
        kind: EntryKind::Normal,
        payload: Bytes::from(format!("{term}-{index}")),
    }
}

/// An append of the leader of term 3 with the entries 1 and 2.
fn append(terms: [u64; 2]) -> AppendEntriesRequest<Types> {
    let entries = [entry(terms[0], 1), entry(terms[1], 2)];
    AppendEntriesRequest {
        vote: Vote::new_committed(3, LEADER),
        prev_log_id: Some(log_id(LogPos { term: 1, index: 0 })),
        entries: entries.into_iter().filter_map(raft_entry).collect(),
        leader_commit: None,
    }
}

/// The request that a node gets from a parent whose entries have these terms.
fn delivered(terms: &[u64], to: u64, append: AppendEntriesRequest<Types>) -> Option<Bytes> {
    let host = Host {
        disk: Arc::new(SimDisk::new(1)),
        ..Host::real()
    };
    let fatal: FatalHook = Arc::new(|error| panic!("{error}"));
    let wal = Wal::open(&host, WalConfig::new("/wal"), fatal.clone()).unwrap();
    let entries = terms
        .iter()
        .zip(0..)
        .map(|(term, index)| entry(*term, index));
    wal.append(ENV_GROUP, entries.collect(), Box::new(drop))
        .unwrap();
    wal.vote_granted(ENV_GROUP, stored_vote(&Vote::new_committed(3, LEADER)))
        .unwrap();
    let config = GroupConfig::new(ENV_GROUP, 2, GroupClass::Env, "/snapshots");
    let shared = Shared::new(config, host, Arc::default(), fatal).unwrap();
    shared.set_role(&GroupStatus {
        members: BTreeMap::from([LEADER, 2, LEARNER].map(|node| (node, Member::default()))),
        ..GroupStatus::default()
    });
    let delivery = rpc::decode_delivery(&request(to, false, append)).unwrap();
    let peers = Recorder::default();
    let answer = deliver(&shared, &wal, &peers, &delivery)
        .now_or_never()
        .unwrap();
    let sent = peers.0.lock().unwrap().pop();
    assert_eq!(answer.is_ok(), sent.is_some());
    wal.close();
    sent
}

#[tokio::test]
async fn a_learner_gets_the_bytes_of_the_leader_or_nothing() {
    let own = rpc::encode_append(append([2, 3]));
    assert_eq!(delivered(&[1, 2, 3, 3], LEARNER, append([2, 3])), Some(own));
    // The parent has yet to replace the entries of an earlier leader.
    assert_eq!(delivered(&[1, 2, 2], LEARNER, append([2, 3])), None);
    assert_eq!(delivered(&[1, 2], LEARNER, append([2, 3])), None);
    let of_other_leader = AppendEntriesRequest {
        vote: Vote::new_committed(3, 5),
        ..append([2, 3])
    };
    assert_eq!(delivered(&[1, 2, 3], LEARNER, of_other_leader), None);
}

#[tokio::test]
async fn a_removed_node_gets_nothing() {
    assert_eq!(delivered(&[1, 2, 3], 9, append([2, 3])), None);
}

#[tokio::test]
async fn a_voter_takes_nothing_from_a_parent() {
    let voter = crate::group::tests::alone(&SimDisk::new(1), crate::group::tests::config(1)).await;
    let (responder, term) = (voter.group.responder(), voter.group.term());
    let body = rpc::encode_append(AppendEntriesRequest {
        vote: Vote::new_committed(term + 5, 2),
        prev_log_id: None,
        entries: vec![],
        leader_commit: None,
    });
    voter.group.propose(Bytes::new()).await.unwrap();
    for kind in [RpcKind::DeliveredEntries, RpcKind::DeliveredNext] {
        let answer = responder.respond(kind, body.clone()).await;
        assert!(matches!(answer, Err(PeerError::Refused(_))), "{answer:?}");
    }
    assert!(voter.group.is_leader());
    voter.stop().await;
}

#[cfg(debug_assertions)]
#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[test]
fn planted_bugs_of_parents_are_noticed() {
    let planted = fault_injection::switch();
    let tests: [(&str, fn()); 3] = [
        ("h171", a_learner_gets_the_bytes_of_the_leader_or_nothing),
        ("h172", a_voter_takes_nothing_from_a_parent),
        ("h174", a_removed_node_gets_nothing),
    ];
    for (bug, test) in tests {
        planted.choose(Some(bug));
        assert!(std::panic::catch_unwind(test).is_err(), "{bug}");
    }
}
