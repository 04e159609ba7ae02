//! Retained history in snapshots, backups and memory.

use repr::{GlobalId, Level, NodeId, ShardId, Timestamp};
use xxhash_rust::xxh3::xxh3_64;

use super::build::{admit, batch, row, token, txn, with_tables, write};
use crate::command::{CatalogOp, Command, NodeOp, Outcome};
use crate::state::State;

const BAG: ShardId = ShardId(16400);
const SECOND: u64 = 1_000_000;
const CHANGES: u64 = 200;

fn retain(seq: u64, for_us: Option<u64>) -> Command {
    let mut retain = txn(token(2, seq, 2));
    let item = GlobalId(BAG.0);
    retain.catalog_ops = vec![CatalogOp::Retain { item, for_us }];
    batch(3000, vec![retain])
}

fn apply(state: &mut State, command: &Command) {
    let outcomes = state.apply(state.applied() + 1, command).outcomes;
    let committed = |outcome: &Outcome| matches!(outcome, Outcome::Committed { .. });
    assert!(outcomes.iter().all(committed), "{outcomes:?}");
}

/// Row 1 is there in odd seconds. It has more updates than fit into a frame of a snapshot.
fn with_history() -> State {
    let mut state = with_tables();
    apply(&mut state, &admit(NodeId(1), "a", None, 2000));
    let started = NodeOp::Started {
        node: NodeId(1),
        incarnation: 1,
        mesh_addr: "m".into(),
        sql_addr: "s".into(),
        http_addr: "h".into(),
        version: "0.2.0".into(),
    };
    apply(&mut state, &Command::Node(started));
    apply(&mut state, &Command::Level(Level(1)));
    apply(&mut state, &retain(1, Some(3600 * SECOND)));
    for second in 1..=CHANGES {
        let mut updates = vec![(row(1, None), if second % 2 == 1 { 1 } else { -1 })];
        if second == 1 {
            updates.extend([(row(0, None), 1), (row(2, None), 1)]);
        }
        let mut change = txn(token(3, second, 2));
        change.writes = vec![write(BAG, updates)];
        apply(&mut state, &batch(second * SECOND, vec![change]));
    }
    state
}

fn merge(state: &mut State) {
    while let Some(job) = state.merge_jobs().pop() {
        assert!(state.install_merge(&job.run()));
    }
}

fn count(state: &State, ts: Timestamp) -> u64 {
    let mut rows = 0;
    let shard = state.readable(BAG, ts).unwrap();
    shard.for_each(ts, |_, _| rows += 1);
    rows
}

fn snapshot(state: &State) -> Vec<u8> {
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    bytes
}

#[test]
fn history_survives_merges_and_snapshots_and_keeps_its_bytes() {
    let command = retain(1, Some(3600 * SECOND));
    let sent = command.encode();
    assert_eq!(Command::decode(&sent).unwrap(), command);
    let mut state = with_history();
    merge(&mut state);
    let stored = snapshot(&state);
    let restored = State::read_snapshot(&mut &stored[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
    for second in 1..=CHANGES {
        assert_eq!(count(&restored, second * SECOND), 2 + second % 2);
    }
    assert_eq!(
        [&sent, &stored].map(|bytes| (bytes.len(), xxh3_64(bytes))),
        [(26, 7136130932234118656), (1631, 18359208995205458579)]
    );
}

#[test]
fn reset_frees_the_memory() {
    let mut state = with_history();
    let wall_us = 1000 * SECOND;
    apply(&mut state, &Command::Close { wall_us });
    merge(&mut state);
    let updates = |state: &State| -> usize {
        let batches = state.shard(BAG).unwrap().batches().iter();
        batches.map(|batch| batch.updates()).sum()
    };
    assert_eq!(updates(&state), 202);
    apply(&mut state, &retain(2, None));
    merge(&mut state);
    // Small batches wait for the next write.
    assert!(updates(&state) < 32, "{}", updates(&state));
}

#[test]
fn a_backup_has_the_setting_and_not_the_history() {
    let backup = with_history().for_backup();
    assert_eq!(backup.since(BAG), Some(CHANGES * SECOND));
    let mut restored = backup.for_new_environment(2, 1, 300 * SECOND);
    let wall_us = 400 * SECOND;
    apply(&mut restored, &Command::Close { wall_us });
    assert_eq!(restored.since(BAG), Some(300 * SECOND));
}
