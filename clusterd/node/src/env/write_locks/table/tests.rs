use super::*;
use catalog::session::Gateway;
use repr::{NodeId, ShardId};
use state::lock::WriteMode::{Autocommit, Exclusive, Share};

fn session(number: u64) -> Session {
    let gateway = Gateway {
        node: NodeId(1),
        incarnation: 1,
    };
    Session { gateway, number }
}

fn row(key: u64, mode: WriteMode) -> WriteLock {
    let object = LockObject::Row {
        shard: ShardId(1),
        space: 0,
        key,
    };
    WriteLock { object, mode }
}

fn wait(table: &mut LockTable, number: u64, locks: &[WriteLock]) -> Option<LockAnswer> {
    let request = AcquireRequest {
        id: 1,
        pid: number as i32,
        token_seq: 5,
        wanted: Acquisition::Wait(locks.to_vec()),
    };
    table.acquire(session(number), request);
    let own = table
        .answers
        .iter()
        .position(|(to, ..)| to.number == number)?;
    Some(table.answers.remove(own).2)
}

fn answered(table: &mut LockTable) -> Vec<u64> {
    table.answers.drain(..).map(|(to, ..)| to.number).collect()
}

#[test]
fn locks_are_granted_in_order_and_together_to_single_statements() {
    let table = &mut LockTable::default();
    assert_eq!(
        wait(table, 1, &[row(1, Exclusive)]),
        Some(LockAnswer::Granted)
    );
    for (number, mode) in [(2, Autocommit), (3, Autocommit), (4, Exclusive)] {
        assert_eq!(wait(table, number, &[row(1, mode)]), None);
    }
    table.release_all(session(1));
    assert_eq!(answered(table), [2, 3]);
    assert!(!table.try_all(session(5), &[row(1, Autocommit)]));
    table.release_all(session(2));
    table.release_all(session(3));
    assert_eq!(answered(table), [4]);
}

#[test]
fn two_upgrades_are_a_deadlock() {
    let table = &mut LockTable::default();
    wait(table, 1, &[row(1, Share)]);
    wait(table, 2, &[row(1, Share)]);
    let lock = row(1, Exclusive);
    assert_eq!(wait(table, 3, &[lock]), None);
    assert_eq!(wait(table, 1, &[lock]), None);
    assert_eq!(
        wait(table, 2, &[lock]),
        Some(LockAnswer::Deadlock(lock.object))
    );
    table.release_all(session(2));
    assert_eq!(answered(table), [1]);
}

#[test]
fn only_a_later_commit_that_succeeds_ends_requested_locks() {
    let table = &mut LockTable::default();
    wait(table, 1, &[row(1, Exclusive)]);
    wait(table, 2, &[row(1, Exclusive)]);
    table.finish_commit(session(1), 5, true);
    table.finish_commit(session(1), 6, false);
    assert!(answered(table).is_empty());
    table.finish_commit(session(1), 7, true);
    assert_eq!(answered(table), [2]);
}

#[test]
fn random_requests_never_wait_for_ever_and_leave_nothing() {
    for seed in 1..=500u64 {
        let mut state = seed;
        let mut below = |bound: u64| {
            state = state.wrapping_mul(6364136223846793005).wrapping_add(1);
            (state >> 33) % bound
        };
        let table = &mut LockTable::default();
        for _ in 0..60 {
            let number = below(6);
            let first = below(5);
            let locks = [0, 1 + below(4)].map(|step| {
                row(
                    (first + step) % 5,
                    [Share, Autocommit, Exclusive][below(3) as usize],
                )
            });
            match below(6) {
                0 => table.release_all(session(number)),
                1 => table.release(session(number), &[locks[0].object]),
                _ => drop(wait(table, number, &locks)),
            }
            let is_valid = |lock: &Lock| lock.mode != Exclusive || lock.holders.len() == 1;
            assert!(table.locks.values().all(is_valid), "seed {seed}");
        }
        while !table.owners.is_empty() {
            let running = table.sessions().find(|s| table.awaited(s).is_none());
            table.release_all(running.unwrap_or_else(|| panic!("seed {seed}: all wait")));
        }
        assert!(table.locks.is_empty(), "seed {seed}");
    }
}
