//! What a snapshot contains, and which snapshots are refused.

use std::time::{Duration, Instant};

use repr::{GlobalId, ShardId};

use super::build::{batch, gateway, index, row, session, token, txn, with_tables, write};
use crate::command::{CatalogOp, Command, Outcome};
use crate::state::State;
use catalog::DEFAULT_CLUSTER;

const KEYED: ShardId = ShardId(16384);

/// A state with at least one of everything.
fn full() -> State {
    let mut state = with_tables();
    let mut create = txn(token(1, 2, 2));
    create.catalog_ops = vec![CatalogOp::CreateItem(index(
        16500,
        "i",
        16384,
        DEFAULT_CLUSTER,
    ))];
    create.writes = vec![write(KEYED, (0..40).map(|i| (row(i, None), 1)).collect())];
    let update = write(KEYED, vec![(row(5, None), -1), (row(5, Some(1)), 1)]);
    let mut change = txn(token(2, 1, 3));
    change.writes = vec![
        update,
        write(KEYED, (5000..5030).map(|i| (row(i, None), 1)).collect()),
    ];
    let commands = [
        batch(3000, vec![create]),
        batch(9_000_000, vec![change]),
        Command::Lease {
            gateway: gateway(2, 1),
            oldest: Some(8_000_000),
        },
        Command::GatewayStarted {
            gateway: gateway(3, 4),
        },
        Command::EndSession {
            session: session(9),
        },
        Command::Stage {
            token: token(3, 1, 5),
            number: 0,
            writes: vec![write(KEYED, vec![(row(-1, None), 1)])],
        },
    ];
    for (command, index) in commands.iter().zip(3..) {
        for outcome in state.apply(index, command).outcomes {
            assert!(matches!(outcome, Outcome::Committed { .. }), "{outcome:?}");
        }
    }
    state
}

fn bytes(state: &State) -> Vec<u8> {
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    bytes
}

/// Commits wait while a snapshot is being taken. So taking it copies only pointers, and the next
/// commit copies little as well.
#[test]
#[ignore = "slow"]
#[allow(
    clippy::disallowed_methods,
    reason = "how long it takes is what this is about"
)]
fn a_snapshot_of_many_rows_holds_up_commits_for_no_time() {
    let mut state = with_tables();
    for run in 0..20 {
        let mut many = txn(token(1, 2 + run, 2));
        let rows = run as i32 * 5000..(run as i32 + 1) * 5000;
        many.writes = vec![write(KEYED, rows.map(|i| (row(i, None), 1)).collect())];
        state.apply(3 + run, &batch(3000 + run, vec![many]));
    }
    // The operating system may interrupt the thread in between, but not every time.
    let pause = (0..10).map(|run| {
        let mut one = txn(token(2, 1 + run, 2));
        one.writes = vec![write(KEYED, vec![(row(-1 - run as i32, None), 1)])];
        let one = batch(4000 + run, vec![one]);
        let begun = Instant::now();
        let snapshot = state.clone();
        let applied = state.apply(100 + run, &one);
        let pause = begun.elapsed();
        assert!(matches!(applied.outcomes[..], [Outcome::Committed { .. }]));
        assert_ne!(snapshot.hash(), state.hash());
        pause
    });
    let shortest = pause.min().expect("ten");
    assert!(shortest < Duration::from_millis(5), "{shortest:?}");
}

#[test]
fn what_is_staged_for_a_dropped_table_does_not_spoil_a_snapshot() {
    let mut original = full();
    let mut drop = txn(token(2, 2, 8));
    drop.catalog_ops = vec![CatalogOp::DropItems(vec![GlobalId(16500), GlobalId(16384)])];
    let dropped = original.apply(20, &batch(9_500_000, vec![drop]));
    assert!(
        matches!(dropped.outcomes[..], [Outcome::Committed { .. }]),
        "{:?}",
        dropped.outcomes
    );
    let mut restored = State::read_snapshot(&mut &bytes(&original)[..]).unwrap();
    assert_eq!(restored.hash(), original.hash());
    let mut linked = txn(token(3, 1, 5));
    linked.staged = 2;
    let commands = [
        Command::Stage {
            token: token(3, 1, 5),
            number: 1,
            writes: vec![write(KEYED, vec![(row(-2, None), 1)])],
        },
        batch(9_600_000, vec![linked]),
    ];
    for (command, index) in commands.iter().zip(21..) {
        let (a, b) = (
            restored.apply(index, command),
            original.apply(index, command),
        );
        assert_eq!(a.outcomes, b.outcomes);
        assert!(
            !matches!(a.outcomes[..], [Outcome::Committed { .. }]),
            "{:?}",
            a.outcomes
        );
        assert_eq!(restored.hash(), original.hash());
    }
}

#[test]
fn a_restored_state_goes_on_as_the_original() {
    let mut original = full();
    let mut restored = State::read_snapshot(&mut &bytes(&original)[..]).unwrap();
    assert_eq!(restored.hash(), original.hash());
    assert_eq!(restored.catalog(), original.catalog());
    assert_eq!(restored.holds().inputs(), original.holds().inputs());
    assert_eq!(restored.holds().leases(), original.holds().leases());
    assert_eq!(restored.since(KEYED), original.since(KEYED));
    let mut linked = txn(token(3, 1, 5));
    linked.staged = 1;
    let commands = [
        // A retry of a decided transaction, one of an ended session, one of an earlier gateway
        // incarnation, and staged chunks.
        batch(
            9_500_000,
            vec![txn(token(2, 1, 3)), txn(token(9, 1, 3)), linked],
        ),
        batch(
            9_600_000,
            vec![txn(crate::command::Token {
                session: catalog::session::Session {
                    gateway: gateway(3, 3),
                    number: 1,
                },
                seq: 1,
                base: 9,
            })],
        ),
        Command::Close {
            wall_us: 99_000_000,
        },
    ];
    for (command, index) in commands.iter().zip(20..) {
        let outcomes = original.apply(index, command).outcomes;
        assert_eq!(restored.apply(index, command).outcomes, outcomes);
        assert_eq!(restored.hash(), original.hash());
        if index == 20 {
            let committed = |ts| Outcome::Committed { ts };
            assert_eq!(
                outcomes,
                [
                    committed(9_000_000),
                    Outcome::TokenExpired,
                    committed(9_500_000)
                ]
            );
        }
        if index == 21 {
            assert_eq!(outcomes, [Outcome::TokenExpired]);
        }
    }
}

#[test]
fn layout_does_not_show() {
    let mut state = full();
    let before = bytes(&state);
    state.apply(
        30,
        &Command::Close {
            wall_us: 99_000_000,
        },
    );
    let mut merged = state.clone();
    while let Some(job) = merged.merge_jobs().pop() {
        assert!(merged.install_merge(&job.run()));
    }
    assert!(
        merged.shard(KEYED).unwrap().batches().len() < state.shard(KEYED).unwrap().batches().len()
    );
    assert_eq!(bytes(&merged), bytes(&state));
    assert_ne!(bytes(&state), before);
}

#[test]
fn rows_that_were_deleted_leave_nothing_behind() {
    let mut state = with_tables();
    let steps = [(0..40, 1), (0..30, -1), (30..38, -1)];
    for (number, (rows, diff)) in (1..).zip(steps) {
        let mut change = txn(token(10 + number, 1, 2));
        change.writes = vec![write(KEYED, rows.map(|i| (row(i, None), diff)).collect())];
        let outcomes = state
            .apply(2 + number, &batch(number * 1000, vec![change]))
            .outcomes;
        assert!(
            matches!(outcomes[..], [Outcome::Committed { .. }]),
            "{outcomes:?}"
        );
    }
    // After that, the earlier content can no longer be read.
    let wall_us = 99_000_000;
    state.apply(10, &Command::Close { wall_us });
    while let Some(job) = state.merge_jobs().pop() {
        assert!(state.install_merge(&job.run()));
    }
    let batches = state.shard(KEYED).unwrap().batches().iter();
    assert_eq!(
        batches.map(|batch| batch.updates()).collect::<Vec<_>>(),
        [2]
    );
}

#[test]
fn a_growing_table_is_copied_once_for_each_tier() {
    let mut state = with_tables();
    let mut copied = 0;
    for number in 1..=4 {
        let mut change = txn(token(10 + number, 1, 2));
        let rows = (0..16).map(|i| (row(16 * (number as i32 - 1) + i, None), 1));
        change.writes = vec![write(KEYED, rows.collect())];
        state.apply(2 + number, &batch(number * 1000, vec![change]));
        while let Some(job) = state.merge_jobs().pop() {
            copied += job.updates();
            assert!(state.install_merge(&job.run()));
        }
    }
    assert_eq!(copied, 64);
    assert_eq!(state.shard(KEYED).unwrap().batches().len(), 1);
}

#[test]
fn damage_is_an_error() {
    let good = bytes(&full());
    for cut in (0..good.len()).step_by(good.len() / 50) {
        assert!(
            State::read_snapshot(&mut &good[..cut]).is_err(),
            "cut at {cut}"
        );
    }
    for at in (0..good.len()).step_by(good.len() / 300) {
        let mut bad = good.clone();
        bad[at] ^= 0x10;
        assert!(
            State::read_snapshot(&mut &bad[..]).is_err(),
            "flipped at {at}"
        );
    }
}
