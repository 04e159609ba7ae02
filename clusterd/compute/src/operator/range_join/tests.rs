//! The operator's logic without a dataflow, on trees of several levels: what it emits, and how many
//! steps that takes.

use super::*;
use crate::operator::keying::Keying;
use crate::random::Random;
use differential_dataflow::consolidation::consolidate;
use plan::lir::Comparison;
use plan::{Mfp, ScalarExpr};
use repr::Datum;

/// Two operands and a payload.
type Values = [i64; 3];

/// Joins the intervals `[start, finish)` of the two sides that overlap, and gives their payloads.
struct Overlaps {
    keyings: [Keying; 2],
    matcher: Matcher,
    sides: Sides,
}

impl Overlaps {
    fn new() -> Overlaps {
        let compare = |columns: [usize; 2], left_is_lesser| Comparison {
            operands: columns.map(ScalarExpr::Column),
            left_is_lesser,
            is_strict: true,
            null_passes: [false; 2],
        };
        let plan = RangeJoin {
            arities: [3; 2],
            keys: [vec![], vec![]],
            first: Some(compare([0, 1], true)),
            second: Some(compare([1, 0], false)),
            closure: Mfp::identity(6).project([2, 5]),
        };
        Overlaps {
            keyings: [0, 1].map(|side| keying(&Mfp::identity(3), &plan, side)),
            matcher: Matcher::new(&plan),
            sides: Sides::default(),
        }
    }

    /// The consolidated output of one time, and the steps that it took in pieces of `piece`.
    fn commit(
        &mut self,
        changes: &[(usize, Values, i64)],
        piece: usize,
    ) -> (Vec<(Row, i64)>, usize) {
        for (side, values, diff) in changes {
            let row = Row::pack(values.map(Datum::Int64));
            self.keyings[*side].add((row.as_ref(), 0, WideDiff::ONE), |_, _| unreachable!());
            self.keyings[*side].flush(|_, keyed| {
                self.matcher
                    .apply_row(&mut self.sides, keyed.get(0).value, (*diff).into())
            });
        }
        let (mut out, mut taken, mut is_done) = (Changes::default(), 0, false);
        while !is_done {
            let mut steps = piece;
            is_done =
                (self.matcher).emit_part(&Row::empty(), &mut self.sides, 0, &mut out, &mut steps);
            taken += piece - steps;
        }
        let rows = out
            .oks
            .iter()
            .map(|update| (update.value.to_row(), update.diff.count().unwrap()));
        let mut rows = rows.collect();
        consolidate(&mut rows);
        (rows, taken)
    }
}

#[test]
fn every_change_meets_the_partners_that_a_loop_finds() {
    for seed in 0..3 {
        let mut random = Random(seed);
        let mut join = Overlaps::new();
        let mut rows: [Vec<Values>; 2] = [vec![], vec![]];
        // The trees grow, and then shrink to nothing.
        for round in 0.. {
            let (mut changes, mut expected) = (vec![], vec![]);
            for _ in 0..1 + random.below(60) {
                let side = usize::from(random.below(4) == 0) ^ (seed % 2) as usize;
                let mut own = vec![];
                let mut payload = random.below(50) as i64;
                if (round >= 60 || random.below(3) == 0) && !rows[side].is_empty() {
                    let at = random.below(rows[side].len());
                    let old = rows[side].swap_remove(at);
                    payload = old[2];
                    own.push((old, -1));
                }
                if round < 60 {
                    // Some are inverted, and a few are long.
                    let start = own.first().map_or(0, |(old, _)| old[0]) + random.below(8) as i64;
                    let start = if own.is_empty() {
                        random.below(900) as i64
                    } else {
                        start
                    };
                    let longest = if random.below(40) == 0 { 400 } else { 9 };
                    let new = [start, start + random.below(longest) as i64 - 2, payload];
                    rows[side].push(new);
                    own.push((new, 1));
                }
                for (a, diff) in own {
                    changes.push((side, a, diff));
                    for b in rows[1 - side].iter().filter(|b| a[0] < b[1] && b[0] < a[1]) {
                        let pair = if side == 0 {
                            [a[2], b[2]]
                        } else {
                            [b[2], a[2]]
                        };
                        expected.push((Row::pack(pair.map(Datum::Int64)), diff));
                    }
                }
            }
            consolidate(&mut expected);
            let (found, _) = join.commit(&changes, 1 + random.below(100));
            assert_eq!(found, expected, "seed {seed}, round {round}");
            if round >= 60 && rows.iter().all(Vec::is_empty) {
                break;
            }
        }
        assert!(Matcher::is_removable(&join.sides));
        assert_eq!(Matcher::heap_bytes(&join.sides), 0);
    }
}

#[test]
fn a_change_reads_little_more_than_the_rows_that_it_changes() {
    const ROWS: i64 = 10_000;
    let mut join = Overlaps::new();
    let mut rows: Vec<_> = (0..ROWS).map(|n| (0, [n, n + 1, n], 1)).collect();
    // Neither a long interval nor many equal ones slow down a search.
    rows.push((0, [-5, ROWS, -1], 1));
    rows.extend((0..ROWS / 10).map(|n| (0, [7000, 7000, n], 1)));
    rows.push((1, [2000, 8000, 0], 1));
    join.commit(&rows, usize::MAX);
    let changes: [(&[_], usize); 4] = [
        (&[(1, [7000, 7002, 1], 1)], 3),
        (&[(1, [2000, 8000, 0], -1), (1, [2003, 8000, 0], 1)], 3),
        (&[(1, [2003, 8000, 0], -1), (1, [2002, 8001, 0], 1)], 2),
        (&[(1, [7000, 7002, 1], -1), (1, [10, 12, 1], 1)], 4),
    ];
    for (change, rows) in changes {
        let (found, steps) = join.commit(change, usize::MAX);
        assert_eq!(found.len(), rows, "{change:?}");
        assert!(steps < 200, "{steps} steps for {change:?}");
    }
}

#[test]
fn rows_of_a_single_partner_are_found_before_and_after_they_are_sorted() {
    // The sizes are on both sides of the limits of `lists` and of `pending`.
    for (seed, size) in [3, 40, 700, 1100, 3000].into_iter().enumerate() {
        let (mut random, mut join) = (Random(seed as u64), Overlaps::new());
        let (mut points, mut interval): (Vec<Values>, Option<Values>) = (vec![], None);
        let output = |points: &[Values], interval: Option<Values>, diff: i64| {
            let is_inside = |p: &&Values| interval.is_some_and(|i| i[0] < p[1] && p[0] < i[1]);
            let pair = |p: &Values| (Row::pack([p[2], 0].map(Datum::Int64)), diff);
            Vec::from_iter(points.iter().filter(is_inside).map(pair))
        };
        for round in 0..=16 {
            let (mut changes, mut expected) = (vec![], output(&points, interval, -1));
            let (inserted, deleted) = match round {
                0 => (size, 1),
                16 => (0, points.len()),
                _ => (1 + random.below(3), random.below(2)),
            };
            for _ in 0..inserted {
                // Some are equal.
                let at = random.below(size) as i64;
                points.push([at, at + 1, at % 7]);
                changes.push((0, [at, at + 1, at % 7], 1));
            }
            for _ in 0..deleted {
                changes.push((0, points.swap_remove(random.below(points.len())), -1));
            }
            if round % 4 == 0 {
                changes.extend(interval.map(|old| (1, old, -1)));
                let start = random.below(size) as i64;
                interval = (round < 16).then_some([start - 2, start + size as i64 / 3, 0]);
                changes.extend(interval.map(|new| (1, new, 1)));
            }
            expected.extend(output(&points, interval, 1));
            consolidate(&mut expected);
            let (found, _) = join.commit(&changes, 1 + random.below(100));
            assert_eq!(found, expected, "size {size}, round {round}");
        }
        assert!(Matcher::is_removable(&join.sides));
        assert_eq!(Matcher::heap_bytes(&join.sides), 0);
    }
}

#[test]
fn repeated_searches_stop_scanning_the_rows_of_a_single_partner() {
    let mut join = Overlaps::new();
    let points = Vec::from_iter((0..1000).map(|n| (0, [n, n + 1, n], 1)));
    join.commit(&points, usize::MAX);
    join.commit(&[(1, [0, 10, 0], 1)], usize::MAX);
    for end in 10..20 {
        let moved = [(1, [0, end, 0], -1), (1, [0, end + 1, 0], 1)];
        let (found, steps) = join.commit(&moved, usize::MAX);
        assert_eq!(found.len(), 1);
        assert!(end < 15 || steps < 200, "{steps} steps");
    }
}

#[test]
fn a_tree_that_was_built_in_bulk_has_each_row_once() {
    // The sizes are around those of a leaf, of an inner node, and of a run.
    for size in [2, 24, 25, 288, 289, 512, 513, 3457] {
        for side in [0, 1] {
            let mut join = Overlaps::new();
            // Each point comes twice, in different runs if there are several.
            let points = (0..2 * size).map(|n| n * 7919 % size);
            let mut rows = Vec::from_iter(points.map(|at| (side, [at, at + 1, at], 1)));
            rows.extend([[0, size / 2, -1], [size / 2, size, -1]].map(|half| (1 - side, half, 1)));
            for sign in [1, -1] {
                let pairs = (0..size).map(|at| [[at, -1], [-1, at]][side].map(Datum::Int64));
                let mut expected = Vec::from_iter(pairs.map(|pair| (Row::pack(pair), 2 * sign)));
                expected.sort();
                rows.iter_mut().for_each(|(_, _, diff)| *diff = sign);
                assert_eq!(join.commit(&rows, 7).0, expected, "{size} points");
            }
            assert!(Matcher::is_removable(&join.sides));
            assert_eq!(Matcher::heap_bytes(&join.sides), 0);
        }
    }
}
