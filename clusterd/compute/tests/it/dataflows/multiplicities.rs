//! Multiplicities that exceed a bigint are an error until they are back in range.

use super::*;
use repr::SqlState;

/// The multiplicity of the row in each of the tables.
type Counts = [Diff; 3];

/// A view of the join of the tables, and its expected row when the join has the given number of
/// equal rows.
type View = (&'static str, Dataflow, fn(Diff) -> (Row, Diff));

fn joined() -> Row {
    Row::pack_slice(&[
        Datum::Int64(1),
        Datum::Int64(1),
        Datum::String("a"),
        Datum::String("a"),
        Datum::Int64(2),
    ])
}

fn views() -> Vec<View> {
    let view = |node: Node, arity: usize| {
        let tables = [1, 2, 3].map(|shard| (shard, source(shard, Mfp::identity(ARITY))));
        dataflow(100, tables.to_vec(), node, arity, &[0])
    };
    let rows = |node| view(node, 5);
    let aggregate = |join: Node, func| view(reduce(join, 5, &[], vec![agg(func, col(0))]), 1);
    let first = TopKPlan {
        arity: 5,
        group_key: vec![0],
        order_key: vec![],
        limit: Some(int(1)),
        offset: 0,
    };
    let threshold = Node::Threshold {
        input: Box::new(delta_join()),
        arity: 5,
    };
    let top = Node::TopK {
        input: Box::new(linear_join()),
        plan: first,
    };
    // A union of two joins, so that sums exceed the range, too.
    let twice = Node::Union {
        inputs: vec![
            linear_join(),
            delta_join(),
            Node::Negate {
                input: Box::new(linear_join()),
            },
        ],
    };
    let count: fn(Diff) -> (Row, Diff) = |n| (Row::pack_slice(&[Datum::Int64(n)]), 1);
    let once: fn(Diff) -> (Row, Diff) = |_| (joined(), 1);
    let each: fn(Diff) -> (Row, Diff) = |n| (joined(), n);
    vec![
        (
            "count of a linear join",
            aggregate(linear_join(), AggregateFunc::Count),
            count,
        ),
        (
            "count of a delta join",
            aggregate(delta_join(), AggregateFunc::Count),
            count,
        ),
        (
            "sum",
            aggregate(delta_join(), AggregateFunc::SumInt8),
            |n| (Row::pack_slice(&[Datum::Numeric(n.into())]), 1),
        ),
        (
            "least",
            aggregate(linear_join(), AggregateFunc::Min(SqlType::Int64)),
            |_| (Row::pack_slice(&[Datum::Int64(1)]), 1),
        ),
        ("rows of a linear join", rows(linear_join()), each),
        ("rows of a delta join", rows(delta_join()), each),
        ("sum of joins", rows(twice), each),
        ("rows that are left", rows(threshold), each),
        ("first row", rows(top), once),
        (
            "distinct rows",
            rows(reduce(linear_join(), 5, &[0, 1, 2, 3, 4], vec![])),
            once,
        ),
    ]
}

/// The expected content of the view for these numbers of rows in the tables.
fn expected(holds: fn(Diff) -> (Row, Diff), counts: Counts) -> Result<Vec<(Row, Diff)>, SqlState> {
    // An empty table makes the product zero, even if the others are out of range.
    let product = if counts.contains(&0) {
        Some(0)
    } else {
        counts
            .iter()
            .try_fold(1, |all: Diff, n| all.checked_mul(*n))
    };
    match product {
        Some(0) => Ok(vec![]),
        Some(n) => Ok(vec![holds(n)]),
        None => Err(SqlState::NUMERIC_VALUE_OUT_OF_RANGE),
    }
}

#[test]
fn too_many_rows_are_an_error_until_they_go() {
    // Some products have more than 180 bits; none is just below the limit of a bigint.
    const COUNTS: [Diff; 7] = [0, 3, 1_000, 100_000, 1 << 32, 1 << 60, 1 << 60];
    let row = {
        let money = Numeric::from_parts(100, 2).unwrap();
        let (one, text) = (Datum::Int64(1), Datum::String("a"));
        Row::pack_slice(&[one, one, Datum::Numeric(money), text])
    };
    let mut failed = 0;
    for (name, dataflow, holds) in views() {
        let ExportKind::Index { types, .. } = &dataflow.exports[0].kind else {
            panic!("an index")
        };
        let mut random = Random(name.len() as u64);
        let (mut early, mut late) = (replica(1), replica(2));
        let mut stored = disk::replica_on(&disk::TestDisk::default().storage(), (1, 1));
        stored.create(dataflow.clone(), 1);
        early.create(dataflow.clone(), 1);
        let mut counts: Counts = [0; 3];
        for step in 0..40 {
            let mut writes = vec![];
            for (table, count) in counts.iter_mut().enumerate() {
                if random.below(2) == 0 {
                    let next = COUNTS[random.below(7) as usize];
                    writes.push((table as u64 + 1, vec![(row.clone(), next - *count)]));
                    *count = next;
                }
            }
            let ts = early.commit(writes.clone());
            assert_eq!(stored.commit(writes.clone()), ts);
            assert_eq!(late.commit(writes), ts);
            if step == 20 {
                late.create(dataflow.clone(), ts);
            }
            let expected = expected(holds, counts);
            failed += usize::from(expected.is_err());
            for engine in [&mut stored, &mut early, &mut late]
                .into_iter()
                .take(2 + step / 20)
            {
                let found = peeked(engine, types.len(), ts).map_err(|error| error.sqlstate);
                assert_eq!(found, expected, "{name} over {counts:?} rows, step {step}");
            }
        }
        early.replica.shutdown();
        late.replica.shutdown();
    }
    assert!(failed > 20, "{failed} steps are out of range");
}
