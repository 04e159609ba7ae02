//! Runs that are killed, replaced, delayed or given other tables.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use connect::model::{Hook, Step};
use connect::{Connector, Ended, FailureKind, Run, State, Target, TargetError};
use generators::{Kind, Source};
use host::Clock;
use repr::GlobalId;
use tokio::sync::Notify;

use crate::clock::FastClock;
use crate::{KINDS, SECOND, START_US, TINY, World, soon};

/// Stops a run for good at its step with this number, and tells so.
fn stop_at(number: u64) -> (Hook, Arc<Notify>) {
    let (steps, stopped) = (AtomicU64::new(0), Arc::new(Notify::new()));
    let tell = stopped.clone();
    let hook: Hook = Arc::new(move |_| {
        if steps.fetch_add(1, Relaxed) == number {
            tell.notify_one();
            Box::pin(std::future::pending())
        } else {
            Box::pin(async { Ok(()) })
        }
    });
    (hook, stopped)
}

#[tokio::test]
async fn a_run_killed_at_any_step_loses_and_repeats_nothing() {
    for kind in KINDS {
        let expected = World::after(kind, 3).await.all();
        // The claim, a piece of each table, and two steps for each of four commits.
        for step in 0..1 + expected.len() as u64 + 8 {
            let world = World::new(kind);
            let (hook, stopped) = stop_at(step);
            let first = world.start_with(world.source(3), world.database.access_with(hook));
            soon(stopped.notified()).await;
            drop(first);
            let _second = world.start(world.source(3));
            world.reach(3).await;
            assert!(world.all() == expected, "{kind:?}, step {step}");
        }
    }
}

#[tokio::test]
async fn a_failed_step_is_repeated() {
    let expected = World::after(TINY, 3).await.all();
    for failing in 0..13 {
        let world = World::new(TINY);
        let steps = AtomicU64::new(0);
        let hook: Hook = Arc::new(move |step| {
            let fails = step != Step::Committed && steps.fetch_add(1, Relaxed) == failing;
            let error = || TargetError::Unavailable("no majority".into());
            Box::pin(std::future::ready(if fails {
                Err(error())
            } else {
                Ok(())
            }))
        });
        let running = world.start_with(world.source(3), world.database.access_with(hook));
        world.reach(3).await;
        assert!(world.all() == expected, "step {failing}");
        let status = running.status.borrow().clone();
        assert_eq!(
            (status.state, status.errors, status.error),
            (State::Streaming, 1, None)
        );
    }
}

#[tokio::test]
async fn a_replaced_run_ends() {
    let expected = World::after(Kind::Nexmark, 5).await.all();
    let world = World::new(Kind::Nexmark);
    let mut first = world.start(world.source(5));
    world.reach(2).await;
    let _second = world.start(world.source(5));
    assert!(matches!(soon(&mut first.task).await, Ok(Ended::Deposed)));
    world.reach(5).await;
    assert!(world.all() == expected);
}

#[tokio::test]
async fn tables_that_come_later_get_the_same_rows() {
    // Beyond 150 ticks, orders are replaced a second time.
    for (kind, early) in [
        (Kind::Auction, "auctions"),
        (TINY, "orders"),
        (Kind::Nexmark, "person"),
    ] {
        let expected = World::after(kind, 170).await.all();
        let world = World::new(kind);
        let mut source = world.source(170);
        source.tables.retain(|_, name| name == early);
        let first = world.start(source);
        world.reach(160).await;
        drop(first);
        assert_eq!(
            world.all().values().filter(|rows| !rows.is_empty()).count(),
            1
        );
        let _second = world.start(world.source(170));
        world.reach(170).await;
        assert!(world.all() == expected, "{kind:?}");
    }
}

#[tokio::test]
async fn a_refreshed_table_is_emptied_first() {
    let world = World::after(Kind::Nexmark, 4).await;
    let expected = world.all();
    let target = world.database.access();
    let mut claim = target.claim().await.unwrap();
    claim.copied.remove(&world.id("bid"));
    let (status, mut seen) = tokio::sync::watch::channel(connect::Status::default());
    let clock: Arc<dyn Clock> = world.clock.clone();
    let run = Run {
        target: &*target,
        status: &status,
        clock: &clock,
    };
    let source = world.source(4);
    tokio::select! {
        biased;
        ended = source.follow(run, &mut claim) => panic!("{ended:?}"),
        status = soon(seen.wait_for(|status| status.state == State::Streaming)) => assert_eq!(status.unwrap().rows, 4 * 46),
    }
    assert!(claim.copied.contains(&world.id("bid")));
    assert!(world.all() == expected);
}

#[tokio::test]
async fn a_slow_database_gets_larger_batches() {
    // All orders are due more than once. A batch must not remove what it adds.
    let expected = World::after(TINY, 400).await.all();
    let world = World::new(TINY);
    let (clock, commits) = (world.clock.clone(), Arc::new(AtomicU64::new(0)));
    let counted = commits.clone();
    let hook: Hook = Arc::new(move |step| {
        let is_slow = step == Step::Commit && counted.fetch_add(1, Relaxed) > 0;
        let pause = is_slow.then(|| clock.sleep(200 * SECOND));
        Box::pin(async {
            if let Some(pause) = pause {
                pause.await;
            }
            Ok(())
        })
    });
    let running = world.start_with(world.source(400), world.database.access_with(hook));
    world.reach(1).await;
    assert_eq!(
        running.status.borrow().behind_since_us,
        Some(START_US + 2_000_000)
    );
    world.reach(400).await;
    assert!(world.all() == expected);
    assert_eq!(commits.load(Relaxed), 5);
    assert_eq!(running.status.borrow().behind_since_us, None);
}

#[tokio::test]
async fn a_commit_that_hangs_shows_as_lag() {
    let world = World::new(Kind::Nexmark);
    // After the claim, three tables and the two steps of their commit.
    let (hook, _) = stop_at(6);
    let mut running = world.start_with(world.source(1), world.database.access_with(hook));
    let late = running
        .status
        .wait_for(|status| status.behind_since_us.is_some());
    assert_eq!(
        soon(late).await.unwrap().behind_since_us,
        Some(START_US + 1_000_000)
    );
    assert_eq!(world.ticks(), Some(0));
}

#[tokio::test]
async fn ticks_follow_the_clock_up_to_the_last() {
    for (kind, tick_interval, up_to, ticks) in [
        (Kind::Auction, None, None, 10),
        (Kind::Auction, Some(4 * SECOND), None, 2),
        (Kind::Auction, Some(std::time::Duration::ZERO), Some(7), 7),
        (Kind::Nexmark, None, Some(0), 0),
        (TINY, None, Some(5), 0),
    ] {
        let world = World {
            clock: FastClock::until(SECOND * 21 / 2),
            ..World::new(kind)
        };
        let running = world.start(Source {
            tick_interval,
            up_to,
            ..world.source(0)
        });
        world.reach(ticks).await;
        match up_to {
            None => soon(world.clock.ended.notified()).await,
            // A run that went on would have slept by now.
            Some(_) => {
                tokio::task::yield_now().await;
                assert_eq!(world.clock.wall_us() > START_US, tick_interval.is_some());
            }
        }
        assert_eq!(world.ticks(), Some(ticks));
        let rows = world.all().values().map(Vec::len).sum::<usize>() as u64;
        let status = running.status.borrow().clone();
        assert_eq!(
            (status.state, status.rows, status.bytes > 0),
            (State::Streaming, rows, rows > 0)
        );
    }
}

#[tokio::test]
async fn what_cannot_be_made_fails() {
    let world = World::new(Kind::Auction);
    let mut source = world.source(1);
    source.tables.insert(GlobalId(99), "lots".into());
    let _running = world.start(source);
    world.reach(1).await;
    assert!(
        world
            .database
            .failure(GlobalId(99))
            .unwrap()
            .contains("no table \"lots\"")
    );

    world.database.set_position("0/16B3748".into());
    let ended = soon(&mut world.start(world.source(2)).task).await.unwrap();
    assert!(matches!(ended, Ended::Failed(failure) if failure.kind == FailureKind::Final));

    let world = World::new(Kind::Tpch { scale_factor: 10.0 });
    let ended = soon(&mut world.start(world.source(1)).task).await.unwrap();
    assert!(matches!(ended, Ended::Failed(failure) if failure.kind == FailureKind::TooLarge));
    assert_eq!(world.ticks(), None);
}
