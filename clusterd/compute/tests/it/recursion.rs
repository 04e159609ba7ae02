//! Loops over random graphs have, at every time, the content that a naive evaluation gives. Their
//! limits do not depend on history, and their state and work follow the data.

use crate::counting_clock::{self, CountingClock};
use crate::engine::Engine;
use crate::lir::*;
use compute::ReplicaConfig;
use plan::agg::AggregateFunc;
use plan::lir::{JoinPlan, Node, TopKPlan, WindowPlan};
use plan::mir::{ColumnOrder, Id, RecursionLimit};
use plan::window::Frame;
use plan::{Dataflow, Mfp, ScalarExpr, TableFunc, WindowExpr, WindowFunc};
use protocol::compute::{Command, PeekResponse};
use repr::{Datum, Diff, GlobalId, Row, SqlError, SqlState, SqlType};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The tables: (node, value) and (from, to).
const STARTS: u64 = 1;
const EDGES: u64 = 2;
/// The binding of the recursion's own rows: (node, value).
const OWN: u64 = 3;
const VIEW: u64 = 100;

type Rows = Vec<(Row, Diff)>;

fn int(value: i64) -> ScalarExpr {
    lit(Datum::Int64(value), SqlType::Int64)
}

fn arithmetic(name: &str, a: ScalarExpr, b: ScalarExpr) -> ScalarExpr {
    call(name, vec![a, b], SqlType::Int64)
}

fn local(id: u64) -> Node {
    Node::Get { id: Id::Local(id) }
}

fn union(inputs: Vec<Node>) -> Node {
    Node::Union { inputs }
}

fn distinct(input: Node) -> Node {
    reduce(input, 2, &[0, 1], vec![])
}

/// Joins column 1 or 0 of the own rows with the first column of a binding. The output is the second
/// column of that, and `value` over the columns of both.
fn follow(other: u64, key: usize, value: ScalarExpr) -> Node {
    let closure = mfp(4, vec![value], vec![], &[3, 4]);
    Node::Join {
        inputs: vec![local(OWN), local(other)],
        plan: JoinPlan::Linear {
            start: 0,
            initial: Mfp::identity(2),
            stages: vec![stage((1, 2, &[0]), (2, &[key]), closure)],
        },
    }
}

/// The starts, and the neighbours of the own rows with this value.
fn walk(value: ScalarExpr) -> Node {
    union(vec![local(STARTS), follow(EDGES, 0, value)])
}

fn depth() -> ScalarExpr {
    arithmetic("int8pl", col(1), int(1))
}

/// Replaces each row's value by its rank among the rows with the same `partition_key`.
fn ranked(input: Node, partition_key: &[usize], column: usize) -> Node {
    let plan = WindowPlan {
        arity: 2,
        partition_key: partition_key.to_vec(),
        order_key: vec![ColumnOrder {
            column,
            desc: false,
            nulls_last: true,
        }],
        functions: vec![WindowExpr {
            func: WindowFunc::Rank,
            args: vec![],
            frame: Frame::default(),
        }],
    };
    let input = Box::new(input);
    let input = Box::new(Node::Window { input, plan });
    let mfp = project(3, &[0, 2]);
    Node::Mfp { input, mfp }
}

fn view(step: Node, limit: RecursionLimit) -> Dataflow {
    let (id, step) = (OWN, Box::new(step));
    let bind = |body, id| Node::Let {
        id,
        value: Box::new(get(id)),
        body: Box::new(body),
    };
    let node = [STARTS, EDGES]
        .into_iter()
        .fold(Node::Recursive { id, step, limit }, bind);
    let sources = [STARTS, EDGES].map(|table| (table, source(table, Mfp::identity(2))));
    dataflow(VIEW, sources.into(), node, 2, &[0])
}

/// Steps that together use every operator of a loop.
fn plans() -> Vec<(&'static str, Dataflow)> {
    use RecursionLimit::{ErrorAt, ReturnAt, Unlimited};
    let least = vec![agg(AggregateFunc::Min(SqlType::Int64), col(1))];
    let first_two = Node::TopK {
        input: Box::new(walk(depth())),
        plan: TopKPlan {
            arity: 2,
            group_key: vec![0],
            order_key: vec![ColumnOrder {
                column: 1,
                desc: false,
                nulls_last: true,
            }],
            limit: Some(int(2)),
            offset: 0,
        },
    };
    let input = Box::new(follow(EDGES, 0, col(1)));
    let input = Box::new(union(vec![local(STARTS), Node::Negate { input }]));
    let unbeaten = Node::Threshold { input, arity: 2 };
    let series = Node::FlatMap {
        input: Box::new(walk(col(1))),
        func: TableFunc::GenerateSeriesInt64,
        args: vec![int(0), col(1)],
        mfp: project(3, &[0, 2]),
    };
    let squared = distinct(union(vec![local(EDGES), follow(OWN, 1, col(0))]));
    // Fails in the rounds in which a node has the value 3.
    let quotient = arithmetic("int8div", int(6), arithmetic("int8mi", col(1), int(3)));
    let failing = reduce(walk(quotient), 2, &[0], least.clone());
    let shortest = reduce(walk(depth()), 2, &[0], least);
    let counts = reduce(walk(col(1)), 2, &[0], vec![count_all()]);
    vec![
        ("reachability", view(distinct(walk(col(1))), Unlimited)),
        ("depths", view(walk(depth()), ErrorAt(7))),
        ("paths", view(walk(col(1)), ReturnAt(5))),
        ("shortest", view(shortest, ErrorAt(20))),
        ("counts", view(counts, ErrorAt(20))),
        ("top-k", view(first_two, ErrorAt(20))),
        ("negation", view(unbeaten, ReturnAt(6))),
        ("series", view(distinct(series), Unlimited)),
        ("self-join", view(squared, Unlimited)),
        ("errors", view(failing, ReturnAt(6))),
        ("window", view(ranked(walk(depth()), &[0], 1), ReturnAt(4))),
    ]
}

/// Two tables that change at random.
struct Graph {
    seed: u64,
    nodes: u64,
    tables: BTreeMap<u64, Rows>,
}

impl Graph {
    fn new(seed: u64, nodes: u64) -> Graph {
        let tables = BTreeMap::from([(STARTS, vec![]), (EDGES, vec![])]);
        Graph {
            seed,
            nodes,
            tables,
        }
    }

    fn below(&mut self, n: u64) -> u64 {
        self.seed = (self.seed.wrapping_mul(6364136223846793005)).wrapping_add(1442695040888963407);
        (self.seed >> 33) % n
    }

    /// Keeps about as many edges as nodes, so that cycles come and go.
    fn change(&mut self) -> Vec<(u64, Rows)> {
        let nodes = self.nodes;
        let tables = [(STARTS, 2, 4), (EDGES, nodes, nodes)];
        let writes = tables.map(|(table, size, values)| {
            let mut rows = self.tables[&table].clone();
            let mut updates = vec![];
            for _ in 0..self.below(2 + size / 3) {
                if self.below(2 * size) < rows.len() as u64 {
                    let (row, _) = rows.swap_remove(self.below(rows.len() as u64) as usize);
                    updates.push((row, -1));
                } else {
                    let row = row(self.below(nodes) as i64, self.below(values) as i64);
                    rows.push((row.clone(), 1));
                    updates.push((row, 1));
                }
            }
            self.tables.insert(table, rows);
            (table, updates)
        });
        writes.into()
    }
}

fn counted(workers: usize, nanos_per_read: u64) -> (Engine, Arc<CountingClock>) {
    let (engine, clock) = counting_clock::counted(workers, nanos_per_read);
    engine.create_table(STARTS, vec![]);
    engine.create_table(EDGES, vec![]);
    (engine, clock)
}

/// Its operators often run out of time.
fn replica(workers: usize) -> Engine {
    counted(workers, 100_000).0
}

fn peeked(engine: &mut Engine, id: u64, ts: u64) -> Result<Rows, SqlError> {
    match engine.peek(id, 2, ts) {
        PeekResponse::Rows(rows) => Ok(lir_interpreter::consolidated(rows.rows)),
        PeekResponse::Error(error) => Err(error),
        PeekResponse::Refused(refusal) => panic!("refused at {ts}: {refusal:?}"),
    }
}

#[test]
fn loops_mean_what_their_plans_mean() {
    let mut errors = BTreeMap::new();
    for (n, (name, dataflow)) in (1..).zip(plans()) {
        let several = 2 + n as usize % 2;
        let spread = Engine::spread(several, 1);
        spread.create_table(STARTS, vec![]);
        spread.create_table(EDGES, vec![]);
        for (seed, mut engine) in [
            (n, replica(1)),
            (100 + n, replica(several)),
            (200 + n, spread),
        ] {
            let mut graph = Graph::new(seed, 7);
            let mut expected = vec![];
            for n in 0..20 {
                let ts = engine.commit(graph.change());
                expected.push((ts, lir_interpreter::content(&dataflow, &graph.tables, ts)));
                if n == 8 {
                    engine.create(dataflow.clone(), expected[5].0);
                }
            }
            for (ts, expected) in expected.split_off(5) {
                let found = peeked(&mut engine, VIEW, ts);
                assert_eq!(found, expected, "{name}, seed {seed}, at {ts}");
                *errors
                    .entry(found.err().map(|e| e.message[..8].to_owned()))
                    .or_insert(0) += 1;
            }
            engine.replica.shutdown();
        }
    }
    assert_eq!(errors.len(), 3, "rows, a limit and a division: {errors:?}");
}

/// Compares a view that follows all changes with one that is built at each time.
#[test]
fn the_limit_of_the_size_does_not_depend_on_history() {
    let limit = RecursionLimit::Implicit {
        rounds: 12,
        bytes: 200,
        input_factor: 1,
    };
    let most = vec![agg(AggregateFunc::Max(SqlType::Int64), col(1))];
    let steps = [walk(depth()), reduce(walk(depth()), 2, &[0], most)];
    let too_large = Err(RecursionLimit::too_large());
    let mut recoveries = 0;
    for (step, seed) in steps.iter().cycle().zip(1..=3) {
        let dataflow = view(step.clone(), limit);
        let (mut graph, mut engine) = (Graph::new(seed, 6), replica(seed as usize % 3 + 1));
        engine.create(dataflow.clone(), engine.upper());
        let mut before = Ok(vec![]);
        for id in VIEW + 1..VIEW + 24 {
            let ts = engine.commit(graph.change());
            let mut fresh = dataflow.clone();
            fresh.exports[0].id = GlobalId(id);
            engine.create(fresh, ts);
            let found = peeked(&mut engine, VIEW, ts);
            assert_eq!(found, peeked(&mut engine, id, ts), "seed {seed}, at {ts}");
            let (id, frontier) = (GlobalId(id), None);
            engine.command(Command::AllowCompaction { id, frontier });
            if found != too_large {
                let expected = lir_interpreter::content(&dataflow, &graph.tables, ts);
                assert_eq!(found, expected, "seed {seed}, at {ts}");
                recoveries += usize::from(before == too_large);
            }
            before = found;
        }
        engine.replica.shutdown();
    }
    assert!(recoveries >= 2, "{recoveries} recoveries");
}

/// A start at node 0, which has `children` children.
fn star(engine: &mut Engine, children: i64, step: Node) {
    let edges = (1..=children).map(|node| (row(0, node), 1)).collect();
    let ts = engine.commit(vec![(STARTS, vec![(row(0, 0), 1)]), (EDGES, edges)]);
    engine.create(view(step, RecursionLimit::DEFAULT_LINEAR), ts);
    let rows = engine.rows(VIEW, 2, ts);
    assert_eq!(rows.len(), children as usize + 1);
}

#[test]
fn a_write_costs_what_it_changes() {
    let cost = |children, table| {
        let (mut engine, clock) = counted(1, 1_000);
        engine.create_table(9, vec![]);
        star(&mut engine, children, walk(depth()));
        let mut costs = [0, 1, 2, 3, 4].map(|n| {
            let before = clock.reads.load(Ordering::Relaxed);
            let ts = engine.commit(vec![(table, vec![(row(1, -1 - n), 1)])]);
            let answer = engine.peek_with(|peek| peek.limit = Some(1), VIEW, 2, ts);
            assert!(matches!(answer.recv(), Ok(PeekResponse::Rows(_))));
            clock.reads.load(Ordering::Relaxed) - before
        });
        engine.replica.shutdown();
        costs.sort_unstable();
        costs[2]
    };
    let (small, large, unread) = (cost(10, EDGES), cost(10_000, EDGES), cost(10, 9));
    assert!(large < small * 3 / 2, "{small} and {large}");
    assert!(
        unread < small / 4,
        "{unread} for an idle view, {small} else"
    );
}

#[test]
fn a_large_group_is_computed_in_pieces() {
    let [small, large] = [10, 10_000].map(|children| {
        let (mut engine, clock) = counted(1, 1_000);
        star(&mut engine, children, ranked(walk(depth()), &[], 0));
        let before = clock.reads.load(Ordering::Relaxed);
        let ts = engine.commit(vec![(EDGES, vec![(row(0, children + 1), 1)])]);
        engine.wait_for(VIEW, ts);
        let pieces = clock.reads.load(Ordering::Relaxed) - before;
        let expected = (0..children + 2).map(|node| (row(node, node + 1), 1));
        let expected = lir_interpreter::consolidated(expected.collect());
        assert_eq!(peeked(&mut engine, VIEW, ts), Ok(expected));
        engine.replica.shutdown();
        pieces
    });
    // The partition is read, listed, computed and compared, each in pieces of 128 rows.
    assert!(large > small + 200, "{small} and {large}");
}

#[test]
fn the_state_of_a_loop_is_reported_and_freed() {
    let mut engine = replica(1);
    star(&mut engine, 5_000, walk(depth()));
    // Three operators keep each row, with more than 100 bytes.
    engine.wait(|heard| heard.bytes > 1_500_000);
    let edges = (1..=5_000).map(|node| (row(0, node), -1)).collect();
    engine.commit(vec![(EDGES, edges)]);
    // The export keeps its history.
    engine.wait(|heard| heard.bytes < 1_000_000);
    engine.replica.shutdown();
}

#[test]
fn an_endless_loop_leaves_others_their_turn_and_ends_when_dropped() {
    for workers in [1, 2] {
        let mut engine = replica(workers);
        let cycle = vec![(row(0, 0), 1)];
        let ts = engine.commit(vec![(STARTS, cycle.clone()), (EDGES, cycle)]);
        engine.create(view(walk(depth()), RecursionLimit::Unlimited), ts);
        let sources = vec![(STARTS, source(STARTS, Mfp::identity(2)))];
        engine.create(dataflow(VIEW + 1, sources, get(STARTS), 2, &[0]), ts);
        for n in 1..=20 {
            let ts = engine.commit(vec![(STARTS, vec![(row(n, n), 1)])]);
            assert_eq!(engine.rows(VIEW + 1, 2, ts).len(), n as usize + 1);
        }
        let (id, frontier) = (GlobalId(VIEW), None);
        engine.command(Command::AllowCompaction { id, frontier });
        engine.replica.shutdown();
    }
}

#[test]
fn an_explosive_loop_reaches_the_memory_limit() {
    let mut engine = Engine::new(ReplicaConfig {
        memory_bytes_max: Some(2 << 20),
        ..ReplicaConfig::default()
    });
    engine.create_table(STARTS, vec![row(0, 0)]);
    engine.create_table(EDGES, vec![row(0, 0), row(0, 1), row(1, 0), row(1, 1)]);
    let path = arithmetic("int8pl", arithmetic("int8mul", col(1), int(2)), col(3));
    engine.create(view(walk(path), RecursionLimit::DEFAULT_LINEAR), 1);
    engine.close(2);
    engine.wait(|heard| !heard.failed.is_empty());
    let (id, error) = engine.heard.0.lock().unwrap().failed[0].clone();
    assert_eq!((id.0, error.sqlstate), (VIEW, SqlState::OUT_OF_MEMORY));
    engine.replica.shutdown();
}
