//! A dataflow with hours of work, or more rows than fit in memory, does not
//! block the others, and ends when it is dropped.

#[path = "support/engine.rs"]
mod engine;
#[path = "support/lir.rs"]
mod lir;

use compute::ReplicaConfig;
use engine::Engine;
use lir::*;
use plan::lir::{DeltaPath, JoinPlan, Node};
use plan::{Dataflow, Mfp, TableFunc};
use protocol::compute::Command;
use repr::{Datum, GlobalId, SqlState, SqlType};
use std::time::{Duration, Instant};

/// Rows of table 2: a cross join with itself takes minutes.
const ROWS: i64 = 20_000;

fn every_pair() -> Node {
    Node::Join {
        inputs: vec![arranged(get(2), 2, &[]), arranged(get(2), 2, &[])],
        plan: JoinPlan::Linear {
            start: 0,
            initial: Mfp::identity(2),
            stages: vec![stage((1, 2, &[]), (2, &[]), Mfp::identity(4))],
        },
    }
}

/// A join whose output is empty: its size is visible only in the work done.
fn no_pair() -> Node {
    let never = call("gt", vec![col(1), col(2)], SqlType::Bool);
    Node::Join {
        inputs: vec![arranged(get(2), 2, &[]), arranged(get(2), 2, &[])],
        plan: JoinPlan::Linear {
            start: 0,
            initial: Mfp::identity(2),
            stages: vec![stage(
                (1, 2, &[]),
                (2, &[]),
                mfp(4, vec![], vec![never], &[0]),
            )],
        },
    }
}

fn every_pair_by_delta() -> Node {
    let path = |source: usize| DeltaPath {
        source,
        source_key: cols(&[]),
        initial: Mfp::identity(2),
        stages: vec![stage((1 - source, 2, &[]), (2, &[]), Mfp::identity(4))],
    };
    Node::Join {
        inputs: vec![arranged(get(2), 2, &[]), arranged(get(2), 2, &[])],
        plan: JoinPlan::Delta {
            paths: vec![path(0), path(1)],
        },
    }
}

fn long_series() -> Node {
    let int = |n: i64| lit(Datum::Int64(n), SqlType::Int64);
    Node::FlatMap {
        input: Box::new(get(2)),
        func: TableFunc::GenerateSeriesInt64,
        args: vec![int(1), int(9_000_000)],
        mfp: Mfp::identity(3),
    }
}

fn counted(node: Node, arity: usize) -> Dataflow {
    dataflow(
        101,
        vec![(2, source(2, Mfp::identity(2)))],
        reduce(node, arity, &[], vec![count_all()]),
        1,
        &[],
    )
}

fn started(workers: usize, memory_bytes_max: Option<u64>) -> Engine {
    let mut engine = Engine::new(ReplicaConfig {
        workers,
        memory_bytes_max,
        ..ReplicaConfig::default()
    });
    engine.create_table(1, vec![]);
    engine.create_table(2, (0..ROWS).map(|i| row(i, -i)).collect());
    let copy = dataflow(100, vec![(1, source(1, Mfp::identity(2)))], get(1), 2, &[0]);
    engine.create(copy, 1);
    engine
}

fn resident_bytes() -> u64 {
    host::Memory::of_this_machine().resident_bytes().unwrap()
}

#[test]
fn a_runaway_dataflow_leaves_others_their_turn_and_ends_when_dropped() {
    let runaways = [
        ("every pair", counted(every_pair(), 4)),
        ("no pair", counted(no_pair(), 1)),
        ("every pair by delta", counted(every_pair_by_delta(), 4)),
        ("long series", counted(long_series(), 3)),
    ];
    for (what, runaway) in runaways {
        for workers in [1, 2] {
            let mut engine = started(workers, None);
            let before = resident_bytes();
            engine.create(runaway.clone(), 1);
            // Reads of another view are answered while it runs.
            for n in 1..=10 {
                let asked = Instant::now();
                let ts = engine.commit(vec![(1, vec![(row(n, n), 1)])]);
                assert_eq!(engine.rows(100, 2, ts).len(), n as usize, "{what}");
                assert!(asked.elapsed() < Duration::from_secs(10), "{what}: {n}");
            }
            let done = engine
                .heard
                .0
                .lock()
                .unwrap()
                .uppers
                .get(&GlobalId(101))
                .copied();
            assert!(
                done.is_none_or(|upper| upper.is_some_and(|upper| upper <= 1)),
                "{what} is no runaway: {done:?}"
            );
            let grown = resident_bytes().saturating_sub(before);
            assert!(grown < 512 << 20, "{what} took {grown} bytes");
            engine.command(Command::AllowCompaction {
                id: GlobalId(101),
                frontier: None,
            });
            // Workers end only when all their dataflows have: one that continued would take
            // minutes.
            let asked = Instant::now();
            engine.replica.shutdown();
            assert!(asked.elapsed() < Duration::from_secs(10), "{what}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_runaway_view_reaches_the_memory_limit_before_its_first_batch() {
    for (what, node) in [
        ("every pair", every_pair()),
        ("every pair by delta", every_pair_by_delta()),
    ] {
        let mut engine = started(1, Some(16 << 20));
        engine.create(
            dataflow(
                101,
                vec![(2, source(2, Mfp::identity(2)))],
                node,
                4,
                &[0, 2],
            ),
            1,
        );
        let ts = engine.commit(vec![(1, vec![(row(1, 1), 1)])]);
        engine.wait(|heard| !heard.failed.is_empty());
        let (id, error) = engine.heard.0.lock().unwrap().failed[0].clone();
        assert_eq!(
            (id, error.sqlstate),
            (GlobalId(101), SqlState::OUT_OF_MEMORY),
            "{what}"
        );
        assert_eq!(engine.rows(100, 2, ts), vec![(row(1, 1), 1)], "{what}");
        engine.replica.shutdown();
    }
}
