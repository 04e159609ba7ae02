use super::*;
use catalog::session::Gateway;
use repr::{NodeId, ShardId};
use state::lock::LockMode::{
    self, AccessExclusive, AccessShare, Exclusive, RowExclusive, RowShare, Share, StatementUpdate,
};

fn session(number: u64) -> Session {
    let gateway = Gateway {
        node: NodeId(1),
        incarnation: 1,
    };
    Session { gateway, number }
}

fn row(key: u64, mode: LockMode) -> Lock {
    let object = LockObject::Row {
        shard: ShardId(1),
        space: 0,
        key,
    };
    Lock { object, mode }
}

fn wait(table: &mut LockTable, number: u64, locks: &[Lock]) -> Option<LockAnswer> {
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
    for (number, mode) in [(2, StatementUpdate), (3, StatementUpdate), (4, Exclusive)] {
        assert_eq!(wait(table, number, &[row(1, mode)]), None);
    }
    table.release_all(session(1));
    assert_eq!(answered(table), [2, 3]);
    assert!(!table.try_all(session(5), &[row(1, StatementUpdate)]));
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
    table.finish_commit(session(1), 5, &[], true);
    table.finish_commit(session(1), 6, &[], false);
    assert!(answered(table).is_empty());
    table.finish_commit(session(1), 7, &[], true);
    assert_eq!(answered(table), [2]);
}

#[test]
fn a_late_release_leaves_the_locks_of_a_commit_in_flight() {
    let table = &mut LockTable::default();
    let locks = [row(1, StatementUpdate)];
    assert!(table.begin_commit(session(1), &locks));
    assert_eq!(wait(table, 2, &[row(1, Exclusive)]), None);
    table.release(session(1), &locks);
    table.release_all(session(1));
    assert!(answered(table).is_empty());
    table.finish_commit(session(1), 6, &locks, true);
    assert_eq!(answered(table), [2]);
    table.release_all(session(2));
    assert!(table.queues.is_empty());
}

#[test]
fn a_key_share_holder_updates_before_a_session_that_waits_for_it() {
    let table = &mut LockTable::default();
    wait(table, 1, &[row(1, AccessShare)]);
    assert_eq!(wait(table, 2, &[row(1, AccessExclusive)]), None);
    assert_eq!(
        wait(table, 1, &[row(1, Exclusive)]),
        Some(LockAnswer::Granted)
    );
    table.release_all(session(1));
    assert_eq!(answered(table), [2]);
}

#[test]
fn an_upgrade_does_not_pass_a_waiter_that_does_not_wait_for_it() {
    let (table, of) = (&mut LockTable::default(), |mode| {
        [Lock::table(ShardId(1), mode)]
    });
    wait(table, 1, &of(RowExclusive));
    assert_eq!(wait(table, 2, &of(Share)), None);
    assert_eq!(wait(table, 3, &of(RowShare)), Some(LockAnswer::Granted));
    assert_eq!(wait(table, 3, &of(RowExclusive)), None);
    table.release_all(session(1));
    assert_eq!(answered(table), [2]);
}

#[test]
fn a_cycle_through_the_order_of_a_queue_is_no_deadlock() {
    let table = &mut LockTable::default();
    wait(table, 1, &[row(1, Share)]);
    wait(table, 3, &[row(2, Exclusive)]);
    assert_eq!(wait(table, 2, &[row(1, Exclusive)]), None);
    assert_eq!(wait(table, 3, &[row(1, Share)]), None);
    assert_eq!(wait(table, 1, &[row(2, Exclusive)]), None);
    assert_eq!(table.take_answers(), [(session(3), 1, LockAnswer::Granted)]);
}

#[test]
fn later_requests_pass_a_waiter_that_yields() {
    let table = &mut LockTable::default();
    wait(table, 1, &[row(1, Share)]);
    let wanted = Acquisition::Yield(vec![row(1, Exclusive)]);
    table.acquire(
        session(2),
        AcquireRequest {
            id: 1,
            pid: 2,
            token_seq: 5,
            wanted,
        },
    );
    assert_eq!(wait(table, 3, &[row(1, Share)]), Some(LockAnswer::Granted));
    assert_eq!(table.report().waits[0].blocked_by, [1, 3]);
    table.release_all(session(1));
    assert!(answered(table).is_empty());
    table.release_all(session(3));
    assert_eq!(answered(table), [2]);
}

#[test]
fn a_grant_that_the_log_has_not_confirmed_is_no_part_of_a_deadlock() {
    let update = row(1, Exclusive);
    // A wait in the log for another row does close a deadlock.
    for (key, answer) in [
        (1, LockAnswer::Granted),
        (2, LockAnswer::Deadlock(update.object)),
    ] {
        let table = &mut LockTable::default();
        assert_eq!(wait(table, 2, &[update]), Some(LockAnswer::Granted));
        // The last leader has granted this lock, and it reaches the log first.
        table.set_durable(session(1), Some(1), &[row(key, Share)]);
        assert_eq!(wait(table, 1, &[update]), None);
        let in_log = WaitInLog {
            locks: vec![row(key, Exclusive)],
            holders: [session(1)].into(),
        };
        table.break_cycles(&[(session(2), in_log)].into());
        assert_eq!(table.take_answers(), [(session(1), 1, answer)]);
    }
}

#[test]
fn only_the_log_ends_durable_locks() {
    let table = &mut LockTable::default();
    table.set_durable(session(1), Some(1), &[row(1, Exclusive)]);
    assert_eq!(wait(table, 2, &[row(1, Share)]), None);
    assert_eq!(table.report().waits[0].blocked_by, [1]);
    table.release_all(session(1));
    assert!(answered(table).is_empty());
    table.set_durable(session(1), None, &[]);
    assert_eq!(answered(table), [2]);
}

#[test]
fn random_requests_never_wait_for_ever_and_leave_nothing() {
    for seed in 1..=2_000u64 {
        let mut state = seed;
        let mut below = |bound: u64| {
            state = state.wrapping_mul(6364136223846793005).wrapping_add(1);
            (state >> 33) % bound
        };
        let table = &mut LockTable::default();
        for _ in 0..60 {
            let (number, first) = (below(6), below(4));
            let locks = [0, below(4)]
                .map(|step| row((first + step) % 4, LockMode::ALL[below(10) as usize]));
            match below(6) {
                0 => table.release_all(session(number)),
                1 => table.release(session(number), &locks[..1]),
                _ => drop(wait(table, number, &locks)),
            }
            for (object, queue) in &table.queues {
                for holder in table.sessions() {
                    let mut modes = queue.holding(&holder).granted.iter();
                    assert!(
                        !modes.any(|mode| queue.is_held_against(&holder, mode)),
                        "seed {seed}: {object:?}"
                    );
                }
            }
        }
        while !table.owners.is_empty() {
            let running = table.sessions().find(|s| table.awaited(s).is_none());
            table.release_all(running.unwrap_or_else(|| panic!("seed {seed}: all wait")));
        }
        assert!(table.queues.is_empty(), "seed {seed}");
    }
}
