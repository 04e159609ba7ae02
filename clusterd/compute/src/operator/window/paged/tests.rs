//! Paged partitions without a dataflow: what they emit, and how many rows they read.

use super::*;
use crate::operator::groups::{RowCursor, Version};
use crate::operator::window::tests::*;
use crate::random::Random;
use crate::trace::footprint::NegativeCounter;
use plan::WindowFunc;
use plan::agg::AggregateFunc;
use plan::window::{Bound, FrameUnits, Operand};
use repr::{Diff, SqlError};
use std::cell::Cell;
use std::rc::Rc;

/// Stands for the trace, which keeps deleted rows for some time.
#[derive(Default)]
struct Trace {
    old: Rc<Counts>,
    new: Rc<Counts>,
    rows_read: Rc<Cell<usize>>,
}

struct Cursor {
    rows: Rc<Counts>,
    from: std::ops::Bound<Row>,
    rows_read: Rc<Cell<usize>>,
    has_stalled: bool,
}

impl StoredRows for Trace {
    fn open(&self, version: Version, start: Row) -> Box<dyn RowCursor> {
        Box::new(Cursor {
            rows: Rc::clone(match version {
                Version::Old => &self.old,
                Version::New => &self.new,
            }),
            from: std::ops::Bound::Included(start),
            rows_read: Rc::clone(&self.rows_read),
            has_stalled: false,
        })
    }
}

impl RowCursor for Cursor {
    fn read_while(
        &mut self,
        steps: &mut usize,
        see: &mut dyn FnMut(RowRef<'_>, WideDiff) -> bool,
    ) -> Result<bool, Stall> {
        for (row, count) in (self.rows).range((self.from.clone(), std::ops::Bound::Unbounded)) {
            if *steps == 0 {
                return Ok(false);
            }
            self.has_stalled = !self.has_stalled && self.rows_read.get().is_multiple_of(7);
            if self.has_stalled {
                return Err(Stall::Disk);
            }
            *steps -= 1;
            self.rows_read.update(|rows| rows + 1);
            self.from = std::ops::Bound::Excluded(row.clone());
            if !see(row.as_ref(), (*count).into()) {
                break;
            }
        }
        Ok(true)
    }
}

/// One partition, and the sum of what has been emitted for it.
struct Driver {
    logic: PagedWindows,
    state: State,
    trace: Trace,
    limit: Option<i64>,
    output: Counts,
    errors: Counts,
}

impl Driver {
    fn new(plan: &WindowPlan, limit: Option<i64>, page_rows: usize) -> Driver {
        let above = limit.map(|n| at_most(plan, n));
        let mut windows = Windows::new(plan, above.as_ref(), NegativeCounter::default());
        windows.is_presorted = true;
        let mut logic = PagedWindows::new(windows, || 0);
        logic.paged_shape.page_rows = page_rows;
        Driver {
            logic,
            state: State::default(),
            trace: Trace::default(),
            limit,
            output: Counts::new(),
            errors: Counts::new(),
        }
    }

    /// Applies the changes of one time and emits in pieces; returns the number of rows read.
    fn commit(&mut self, changes: Vec<(Row, Diff)>, piece: usize) -> usize {
        self.trace.old = Rc::clone(&self.trace.new);
        for (row, diff) in changes {
            let row = stored_row(&self.logic.windows.shape.ordered(row));
            (self.logic).apply_row(&mut self.state, row.as_ref(), diff.into());
            *Rc::make_mut(&mut self.trace.new).entry(row).or_default() += diff;
        }
        let (logic, state, key) = (&mut self.logic, &mut self.state, Row::empty());
        let mut is_over = false;
        while !is_over {
            let (mut out, mut steps) = (Changes::default(), piece);
            is_over = logic.emit_stored(state, &self.trace, 0, &mut out, &mut steps) == Ok(true)
                && logic.emit_part(&key, state, 0, &mut out, &mut steps);
            assert!(piece < 100 || out.oks.len() <= 3 * piece, "not paced");
            for (updates, sum) in [(out.oks, &mut self.output), (out.errs, &mut self.errors)] {
                for update in updates.iter() {
                    add(sum, update.value.to_row(), update.diff.count().unwrap());
                }
            }
        }
        self.trace.rows_read.take()
    }

    /// As after a restart.
    fn load(&mut self) {
        let (logic, key) = (&mut self.logic, Row::empty());
        self.state = State::default();
        for (row, count) in self.trace.new.iter().filter(|(_, count)| **count != 0) {
            logic.load_row(&mut self.state, row.as_ref(), (*count).into());
        }
        if !logic.settle(&key, &mut self.state) {
            logic.emit(&key, &mut self.state, 0, &mut Changes::default());
        }
    }

    fn is_paged(&self) -> bool {
        matches!(self.state, State::Paged(_))
    }

    fn agrees_with(&self, expected: Result<Counts, SqlError>) -> bool {
        let kept = |mut rows: Counts| {
            let is_kept = |row: &Row, n| row.column(ARITY).unwrap_int64() <= n;
            rows.retain(|row, _| self.limit.is_none_or(|n| is_kept(row, n)));
            rows
        };
        let (mut errors, mut out) = (Counts::new(), Changes::default());
        if let Err(error) = &expected {
            out.push_err(error, 0, WideDiff::ONE);
            errors.extend(out.errs.iter().map(|update| (update.value.to_row(), 1)));
        }
        self.errors == errors && kept(self.output.clone()) == kept(expected.unwrap_or_default())
    }
}

#[test]
fn changes_give_what_a_query_computes() {
    check_random_windows(0..120);
}

#[ignore = "slow"]
#[test]
fn changes_give_what_a_query_computes_with_more_seeds() {
    check_random_windows(120..1500);
}

/// Pages are tiny, so that frames and groups of peers span several.
fn check_random_windows(seeds: std::ops::Range<u64>) {
    let (mut commits, mut paged_commits) = (0, 0);
    for seed in seeds {
        let random = &mut Random(seed);
        let wanted = random.pick(&[Functions::Any, Functions::IgnoringNulls, Functions::Sliding]);
        let mut windows = std::iter::repeat_with(|| RandomWindow::new(random, wanted));
        let RandomWindow { plan, limit, nulls } = windows.find(|of| applies(&of.plan)).unwrap();
        let mut driver = Driver::new(&plan, limit, 1 + random.below(6));
        let (keys, is_wild) = (random.pick(&[2, 25, 80, 300]), random.below(3) == 0);
        let mut rows: Vec<Row> = vec![];
        for time in 0..25 {
            let mut changes = vec![];
            let count = random.pick(if time == 0 { &[50] } else { &[1, 1, 2, 6, 20] });
            // Of four changes.
            let deletions = if time == 0 { 0 } else { random.below(5) };
            for _ in 0..count {
                if !rows.is_empty() && random.below(4) < deletions {
                    changes.push((rows.swap_remove(random.below(rows.len())), -1));
                    continue;
                }
                let row = match random.below(6) {
                    0 if !rows.is_empty() => random.pick(&rows),
                    _ => random_row(random, keys, nulls, is_wild && time > 0),
                };
                rows.push(row.clone());
                changes.push((row, 1));
            }
            driver.commit(changes, random.pick(&[1, 3, 128]));
            let expected = from_scratch(&plan, &rows);
            assert!(
                driver.agrees_with(expected),
                "seed {seed} at {time}: {plan:?}"
            );
            commits += 1;
            paged_commits += usize::from(driver.is_paged());
            if random.below(if driver.is_paged() { 20 } else { 2 }) == 0 {
                driver.load();
            }
        }
        driver.commit(rows.into_iter().map(|row| (row, -1)).collect(), 3);
        assert!(driver.agrees_with(Ok(Counts::new())), "seed {seed}");
        assert!(PagedWindows::is_removable(&driver.state), "seed {seed}");
    }
    assert!(
        4 * paged_commits > 3 * commits,
        "{paged_commits} of {commits}"
    );
}

fn at(key: i64) -> Row {
    row(Some(key), Some(0), 0.0, 0)
}

#[test]
fn a_bad_count_is_an_error_until_it_is_gone() {
    let plan = plan_of(vec![plain(WindowFunc::Rank, vec![])], false);
    for limit in [None, Some(2)] {
        for diff in [-2, PARTITION_ROWS_MAX as Diff - 10] {
            let mut driver = Driver::new(&plan, limit, 8);
            let rows = Vec::from_iter((0..200).map(at));
            driver.commit(rows.iter().map(|row| (row.clone(), 1)).collect(), 128);
            driver.commit(vec![(at(-1), 1), (at(150), diff)], 128);
            assert_eq!(driver.errors.len(), 1);
            driver.commit(vec![(at(-1), -1), (at(150), -diff)], 128);
            assert!(driver.agrees_with(from_scratch(&plan, &rows)));
            driver.commit(vec![(at(-1), 1)], 128);
            assert!(driver.is_paged());
        }
    }
}

#[test]
fn a_change_reads_a_few_pages_and_the_outline_is_small() {
    const ROWS: i64 = 4_000;
    const PAGE: usize = 50;
    let sum = |units, bounds| {
        over(
            WindowFunc::Aggregate(AggregateFunc::SumInt),
            INT,
            units,
            bounds,
        )
    };
    let value = |func| plain(func, vec![Operand::Column(INT)]);
    let reach = |n: usize| Bound::Reach(Operand::Column(REACHES[n]));
    let moving = [Bound::Preceding(int8(9)), Bound::CurrentRow];
    // The function, a rank limit, and the key of a row that comes and goes.
    let cases = [
        (value(WindowFunc::Lag), None, 2001),
        (value(WindowFunc::Lead), None, -1),
        (sum(FrameUnits::Rows, moving), None, 2001),
        (sum(FrameUnits::Range, [reach(0), reach(2)]), None, 2001),
        (
            sum(FrameUnits::Range, [Bound::Unbounded, Bound::CurrentRow]),
            None,
            2001,
        ),
        (plain(WindowFunc::RowNumber, vec![]), None, 2 * ROWS),
        (plain(WindowFunc::Rank, vec![]), Some(3), -1),
        (plain(WindowFunc::DenseRank, vec![]), Some(3), 2001),
    ];
    for (function, limit, key) in cases {
        let plan = plan_of(vec![function], false);
        let mut driver = Driver::new(&plan, limit, PAGE);
        driver.commit((0..ROWS).map(|key| (at(2 * key), 1)).collect(), 128);
        for diff in [1, -1] {
            let rows_read = driver.commit(vec![(at(key), diff)], 128);
            assert!(rows_read < 8 * PAGE, "{rows_read} rows: {plan:?}");
        }
        let bytes = PagedWindows::heap_bytes(&driver.state);
        assert!(
            driver.is_paged() && bytes < 1000 * ROWS as usize / PAGE,
            "{bytes} bytes"
        );
        let deleted = (0..ROWS).filter(|key| key % 100 != 0);
        driver.commit(deleted.map(|key| (at(2 * key), -1)).collect(), 128);
        assert!(
            PagedWindows::heap_bytes(&driver.state) < bytes / 10,
            "{plan:?}"
        );
    }
}

#[test]
fn copies_count_towards_the_sizes_of_partitions_and_pages() {
    const COPIES: usize = 60;
    let plan = plan_of(vec![plain(WindowFunc::RowNumber, vec![])], false);
    for keys in [2, 40] {
        let mut driver = Driver::new(&plan, None, 50);
        let mut rows = Vec::from_iter((0..keys * COPIES as i64).map(|copy| at(copy % keys)));
        driver.commit(
            (0..keys).map(|key| (at(key), COPIES as Diff)).collect(),
            128,
        );
        assert!(driver.is_paged(), "{keys} keys");
        let rows_read = driver.commit(vec![(at(keys - 1), 1)], 128);
        assert!(rows_read < 20, "{rows_read} rows");
        rows.push(at(keys - 1));
        assert!(driver.agrees_with(from_scratch(&plan, &rows)));
    }
}

#[test]
fn rows_beyond_the_ends_of_the_partition_are_not_read() {
    const PAGE: usize = 20;
    let lag = plain(WindowFunc::Lag, vec![Operand::Column(INT)]);
    let plan = plan_of(vec![lag], false);
    let mut driver = Driver::new(&plan, None, PAGE);
    driver.commit((0..3_000).map(|key| (at(key), 1)).collect(), 128);
    let ends = (0..1_400).chain(1_600..3_000);
    driver.commit(ends.map(|key| (at(key), -1)).collect(), 128);
    for change in [(at(1_400), -1), (at(1_600), 1)] {
        let rows_read = driver.commit(vec![change], 128);
        assert!(rows_read < 8 * PAGE, "{rows_read} rows");
    }
    let rows = Vec::from_iter((1_401..=1_600).map(at));
    assert!(driver.agrees_with(from_scratch(&plan, &rows)));
}
