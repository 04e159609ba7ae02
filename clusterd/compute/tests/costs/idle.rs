//! Idle views share one grant and one reported upper, and behave as if each had its own.

use super::*;
use protocol::compute::Refusal;
use repr::Timestamp;

const VIEWS: usize = 40;
const FIRST: u64 = 1000;

fn allow(engine: &mut Engine, frontier: Timestamp, exceptions: &[(u64, Timestamp)]) {
    let exceptions = exceptions.iter().map(|(id, ts)| (GlobalId(*id), *ts));
    engine.command(Command::AllowCommonCompaction {
        frontier,
        exceptions: exceptions.collect(),
    });
    // A worker answers the peeks that arrive with a grant before it applies the grant.
    engine.peek(FIRST + VIEWS as u64 - 1, 2, 99);
}

/// The first view reads table 1, and all others table 2. The tables are complete before 100.
fn idle_views(workers: usize) -> Engine {
    let mut engine = Engine::new(ReplicaConfig {
        workers,
        ..ReplicaConfig::default()
    });
    (1..=2).for_each(|table| engine.create_table(table, vec![row(0, 0)]));
    engine.close(2);
    for id in (FIRST..).take(VIEWS) {
        let table = if id == FIRST { 1 } else { 2 };
        engine.create(view(id, &[table], &[], get(table)), 1);
    }
    // The traces then end before the first grant, so that they take grants only when they are used.
    for id in (FIRST..).take(VIEWS) {
        engine.wait_for(id, 1);
    }
    engine.close(100);
    allow(&mut engine, 2, &[]);
    engine.wait(|heard| heard.idle.len() == VIEWS);
    engine
}

fn is_compacted(engine: &mut Engine, id: u64, ts: Timestamp) -> bool {
    engine.peek(id, 2, ts) == PeekResponse::Refused(Refusal::HoldLost)
}

#[test]
fn reports_name_no_idle_view() {
    for workers in [1, 2] {
        let mut engine = idle_views(workers);
        let named = |engine: &Engine| engine.heard.0.lock().unwrap().named;
        let before = named(&engine);
        for upper in [200, 300, 400] {
            engine.close(upper);
            allow(&mut engine, upper - 50, &[]);
            engine.wait(|heard| heard.uppers.values().all(|of| *of == Some(upper)));
        }
        assert_eq!(named(&engine), before);
        let ts = engine.commit(vec![(1, vec![(row(1, 1), 1)])]);
        engine.wait_for(FIRST, ts);
        engine.wait(|heard| heard.idle.len() == VIEWS);
        assert!(named(&engine) < before + VIEWS - 1, "only the written view");
    }
}

#[test]
fn a_common_grant_compacts_all_views_but_its_exceptions() {
    for workers in [1, 2] {
        let mut engine = idle_views(workers);
        let (ordinary, held, awaited) = (FIRST + 1, FIRST + 2, FIRST + 3);
        allow(&mut engine, 30, &[]);
        allow(&mut engine, 50, &[(held, 40)]);
        assert!(is_compacted(&mut engine, ordinary, 49));
        assert!(!is_compacted(&mut engine, ordinary, 50));
        assert!(is_compacted(&mut engine, held, 39));
        assert!(!is_compacted(&mut engine, held, 40));

        // A view that is built at an earlier time keeps its history until the next grant.
        engine.create(view(1, &[1], &[], get(1)), 20);
        assert!(!is_compacted(&mut engine, 1, 20));

        let waiting = engine.peek_with(|_| {}, awaited, 2, 150);
        assert!(
            !is_compacted(&mut engine, awaited, 60),
            "after the other was accepted"
        );
        allow(&mut engine, 180, &[]);
        assert!(is_compacted(&mut engine, held, 99));
        assert!(is_compacted(&mut engine, 1, 99));
        engine.close(200);
        assert!(matches!(waiting.recv(), Ok(PeekResponse::Rows(_))));
    }
}

#[test]
fn a_view_is_not_imported_before_the_common_grant() {
    let mut engine = idle_views(2);
    allow(&mut engine, 50, &[]);
    engine.create(view(1, &[], &[FIRST], get(FIRST)), 49);
    engine.create(view(2, &[], &[FIRST], get(FIRST)), 50);
    assert_eq!(engine.rows(2, 2, 50), [(row(0, 0), 1)]);
    engine.wait(|heard| heard.failed.iter().map(|(id, _)| id.0).eq([1]));
}

#[test]
fn the_list_of_uses_changes_only_for_views_that_have_changed() {
    let mut engine = idle_views(1);
    let (written, dropped) = (GlobalId(FIRST), GlobalId(FIRST + 1));
    let complete = |engine: &Engine| {
        let uses = engine.replica.dataflows();
        uses.iter().filter(|of| of.is_complete).count()
    };
    engine.wait(|_| complete(&engine) == VIEWS);
    let before = engine.replica.dataflows();
    engine.commit(vec![(1, (1..1000).map(|n| (row(n, n), 1)).collect())]);
    engine.command(Command::AllowCompaction {
        id: dropped,
        frontier: None,
    });
    let changed = || -> Vec<GlobalId> {
        let uses = engine.replica.dataflows();
        let changes = uses.changes_since(&before);
        changes.filter_map(|(old, _)| Some(old?.id)).collect()
    };
    engine.wait(|_| changed() == [written, dropped]);
    let total = || {
        engine
            .replica
            .dataflows()
            .iter()
            .map(|of| of.bytes)
            .sum::<u64>()
    };
    engine.wait(|heard| heard.bytes == total());
}
