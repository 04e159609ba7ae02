//! Computes the rows of a cursor or a suspended portal when the client asks for them.
//!
//! The query runs with a small LIMIT, which indexes can serve. When the client has fetched that
//! *page*, it runs again over the same snapshots with a larger one, and at last without any. Pages
//! grow geometrically, so together they cost little more than the last.
//!
//! A page leaves out the rows that the client already has. These are recognized by their values and
//! not by their number, because runs may break ties differently, or have no order at all.
//!
//! ```text
//! ORDER BY k     page 1: a1 b1 b2     page 2: a1 b2 b3 b1 c1 d1     sent: a1 b1 b2, b3 c1 d1
//! ```
//!
//! A page that takes much more work than it has rows is given up, and all rows are computed instead.

use super::arranged::ArrangedInputs;
use super::relations::{GatewayRelations, ReadingSession};
use super::run::{INLINE_ROWS, QueryRun};
use super::view::TableView;
use super::{ANY_ANSWER, Budget, SpillScope};
use batch_executor::{Answer, OutputSpec, PathChoice, RowStream, Spill};
use fault_injection::Bug;
use optimizer::optimize::{Execution, QueryInputs};
use plan::memory::{Pool, Reservation};
use plan::scalar::EvalCtx;
use plan::{Finishing, Mir, ScalarExpr};
use repr::error::Result;
use repr::{Datum, Diff, Row, SqlType};
use session::Attempt;
use session::adapter::Adapter;
use session::registry::CancelHandle;
use std::collections::HashMap;
use std::sync::Arc;

const FIRST_PAGE_ROWS_MIN: u64 = 128;
const FIRST_PAGE_ROWS_MAX: u64 = 1 << 16;
const PAGE_GROWTH: u64 = 8;
/// The rows that a page may read for each one that it returns.
const WORK_PER_ROW: u64 = 32;
/// A page and its sent rows stay in memory. If a page is larger than this, or than the session's
/// memory divided by [`PAGE_MEMORY_PART`], all rows are computed instead, which can go to disk.
const PAGE_BYTES_MAX: usize = 16 << 20;
const PAGE_MEMORY_PART: usize = 16;

/// The answer of a query whose client fetches some rows at a time. `None` if all rows have to be
/// computed now. That run then reports any error that the first page has met.
pub(super) fn open(
    run: &QueryRun<'_>,
    attempt: &Attempt<'_>,
    arranged: &mut ArrangedInputs,
    is_inline: &mut bool,
) -> Option<Answer> {
    let rows = run.budget.fetch_rows?.max(FIRST_PAGE_ROWS_MIN);
    let finishing = run.demand.finishing?;
    let snapshot_bytes = arranged.snapshot_bytes()?;
    if finishing.limit.is_some()
        || finishing.offset > 0
        || rows > FIRST_PAGE_ROWS_MAX
        // Idle cursors must leave room for the queries that run.
        || !attempt.memory.can_spare(snapshot_bytes)
        || attempt.context.execution() == Execution::Interpreter
        || !(run.mir.depends_on().iter()).all(|id| run.inputs.contains_key(id))
    {
        return None;
    }
    let page = Page::new(run.mir, finishing, rows);
    let first = QueryRun {
        mir: &page.mir,
        demand: page.demand,
        work_rows_max: page.work_rows_max,
        budget: &Budget {
            bytes_max: page_bytes_max(attempt.memory),
            spill_scope: SpillScope::Nothing,
            ..ANY_ANSWER
        },
        ..*run
    };
    let first = first
        .attempt(attempt, arranged, is_inline)
        .ok()?
        .in_memory()
        .ok()?;
    if count(&first) < rows {
        return Some(Answer::Memory(first));
    }
    let mut snapshot_memory = None;
    if !Bug::IdleCursorUncounted.is_active() {
        attempt
            .memory
            .hold(&mut snapshot_memory, snapshot_bytes)
            .ok()?;
    }
    let page = PageRows::new(Answer::Memory(first), finishing, attempt.memory).ok();
    let page = page.filter(|page| page.bytes <= page_bytes_max(attempt.memory))?;
    if !Bug::OnlyFirstPageChecked.is_active() {
        run.visits.inspect(|visits| visits.note_unfinished());
    }
    let query = SuspendedQuery {
        mir: run.mir.clone(),
        finishing: finishing.clone(),
        inputs: run.inputs.clone(),
        view: run.view.clone(),
        arranged: std::mem::take(arranged),
        adapter: Arc::clone(attempt.adapter),
        cancel: Arc::clone(attempt.cancel),
        memory: Arc::clone(attempt.memory),
        ctx: attempt.context.eval.clone(),
        spill: run.budget.spill(attempt),
        paths: attempt.context.settings.path_choice(),
        page_rows: rows,
        snapshot_memory,
    };
    let (query, sent) = (Some(query), SentRows::default());
    Some(Answer::Streamed(RowStream::new(
        CursorRows { query, page, sent },
        rows,
    )))
}

fn page_bytes_max(pool: &Pool) -> usize {
    PAGE_BYTES_MAX.min(pool.bytes_max() / PAGE_MEMORY_PART)
}

fn count(rows: &[(Row, Diff)]) -> u64 {
    let copies = rows.iter().map(|(_, copies)| copies.unsigned_abs());
    copies.fold(0, u64::saturating_add)
}

/// The run for the first rows of a plan.
struct Page {
    mir: Mir,
    demand: OutputSpec<'static>,
    work_rows_max: u64,
}

impl Page {
    fn new(mir: &Mir, finishing: &Finishing, rows: u64) -> Page {
        let (mut mir, mut demand) = (mir.clone(), OutputSpec::default());
        if finishing.order_by.is_empty() {
            demand.rows = Some(rows);
        } else {
            let limit = Datum::Int64(i64::try_from(rows).unwrap_or(i64::MAX));
            mir = Mir::TopK {
                input: Box::new(mir),
                group_key: vec![],
                order_key: finishing.order_by.clone(),
                limit: Some(ScalarExpr::literal(limit, SqlType::Int64)),
                offset: 0,
            };
        }
        Page {
            mir,
            demand,
            work_rows_max: rows.saturating_mul(WORK_PER_ROW).max(INLINE_ROWS),
        }
    }
}

/// The finished rows of one run.
struct PageRows {
    rows: RowStream,
    /// The size of the rows in memory.
    bytes: usize,
    _memory: Option<Reservation>,
}

impl PageRows {
    fn new(answer: Answer, finishing: &Finishing, pool: &Arc<Pool>) -> Result<PageRows> {
        let (mut bytes, mut memory) = (0, None);
        let rows = match answer {
            Answer::Streamed(rows) => rows,
            Answer::Memory(rows) => {
                bytes = rows
                    .iter()
                    .map(|of| size_of_val(of) + of.0.heap_bytes())
                    .sum();
                pool.hold(&mut memory, bytes)?;
                let plan_rows = count(&rows);
                RowStream::new(finishing.finish_in_order(rows)?.map(Ok), plan_rows)
            }
        };
        Ok(PageRows {
            rows,
            bytes,
            _memory: memory,
        })
    }
}

/// A bound plan with its snapshots and the settings of its statement.
struct SuspendedQuery {
    mir: Mir,
    finishing: Finishing,
    inputs: QueryInputs,
    view: TableView,
    arranged: ArrangedInputs,
    adapter: Arc<Adapter>,
    cancel: Arc<CancelHandle>,
    memory: Arc<Pool>,
    ctx: EvalCtx,
    spill: Option<Spill>,
    paths: PathChoice,
    /// The limit of the last page.
    page_rows: u64,
    snapshot_memory: Option<Reservation>,
}

impl SuspendedQuery {
    /// The next page, and the query unless that page has all rows.
    fn next_page(mut self, last: &PageRows) -> Result<(PageRows, Option<SuspendedQuery>)> {
        if Bug::PageSeesLaterWrites.is_active() {
            self.view.state = self.adapter.env().storage().view();
            self.view.ts = self.view.state.last_ts();
        }
        self.page_rows = self.page_rows.saturating_mul(PAGE_GROWTH);
        let page = Page::new(&self.mir, &self.finishing, self.page_rows);
        let bytes_max = page_bytes_max(&self.memory);
        if last.bytes <= bytes_max / PAGE_GROWTH as usize
            && let Ok(page) = self.run(Some(&page))
            && page.bytes <= bytes_max
        {
            let has_more = page.rows.plan_rows() >= self.page_rows;
            return Ok((page, has_more.then_some(self)));
        }
        // As with any statement, snapshots do not count while it runs for the last time.
        drop(self.snapshot_memory.take());
        Ok((self.run(None)?, None))
    }

    /// Computes a page, or else all rows.
    fn run(&self, page: Option<&Page>) -> Result<PageRows> {
        let all = OutputSpec {
            finishing: Some(&self.finishing),
            ..OutputSpec::default()
        };
        let (mir, demand) = page.map_or((&self.mir, all), |page| (&page.mir, page.demand));
        let SuspendedQuery {
            view,
            inputs,
            arranged,
            adapter,
            cancel,
            ..
        } = self;
        let (check, attempt) = (|| cancel.check(), None);
        let session = ReadingSession {
            adapter,
            cancel,
            attempt,
        };
        let env = batch_executor::Env {
            relations: &GatewayRelations::new(session, view, inputs, arranged, &ANY_ANSWER, &check),
            ctx: &self.ctx,
            limits: batch_executor::Limits {
                bytes_max: page.map_or(ANY_ANSWER.bytes_max, |_| page_bytes_max(&self.memory)),
                pool: Some(&self.memory),
                spill: self.spill.as_ref().filter(|_| page.is_none()),
                work_rows_max: page.map_or(u64::MAX, |page| page.work_rows_max),
                check: &check,
            },
            threads: adapter.helpers(),
            time: Some(view.ts),
            paths: self.paths,
        };
        let answer = plan::interruptible(cancel.clone(), || batch_executor::run(mir, demand, &env));
        PageRows::new(answer?, &self.finishing, &self.memory)
    }
}

/// The rows that the client has got.
#[derive(Default)]
struct SentRows {
    copies: HashMap<Row, Copies>,
    /// The sum of all [`Copies::unseen`].
    unseen: u64,
    bytes: usize,
    memory: Option<Reservation>,
}

#[derive(Default)]
struct Copies {
    sent: u64,
    /// Copies from earlier pages that the current one has not had yet.
    unseen: u64,
}

impl SentRows {
    fn begin_page(&mut self) {
        self.copies.values_mut().for_each(|of| of.unseen = of.sent);
        self.unseen = self.copies.values().map(|of| of.sent).sum();
    }

    /// Whether this copy of a row was sent with an earlier page.
    fn passes_over(&mut self, row: &Row) -> bool {
        let copies = (self.unseen > 0).then(|| self.copies.get_mut(row));
        let Some(copies) = copies.flatten().filter(|of| of.unseen > 0) else {
            return false;
        };
        if !Bug::PageDropsCopies.is_active() {
            copies.unseen -= 1;
            self.unseen -= 1;
        }
        !Bug::PageRepeatsRows.is_active()
    }

    fn add(&mut self, row: &Row, pool: &Arc<Pool>) -> Result<()> {
        let copies = self.copies.entry(row.clone()).or_insert_with(|| {
            self.bytes += size_of::<(Row, Copies)>() + row.heap_bytes();
            Copies::default()
        });
        copies.sent += 1;
        pool.hold(&mut self.memory, self.bytes)
    }
}

struct CursorRows {
    /// `None` during the last page.
    query: Option<SuspendedQuery>,
    page: PageRows,
    sent: SentRows,
}

impl CursorRows {
    fn next_row(&mut self) -> Result<Option<Row>> {
        let mut row = self.next_of_page()?;
        while row.is_none()
            && let Some(query) = self.query.take()
        {
            row = host::block_in_place(|| {
                (self.page, self.query) = query.next_page(&self.page)?;
                self.sent.begin_page();
                self.next_of_page()
            })?;
        }
        if let (Some(row), Some(query)) = (&row, &self.query) {
            self.sent.add(row, &query.memory)?;
        }
        Ok(row)
    }

    fn next_of_page(&mut self) -> Result<Option<Row>> {
        let is_new = |row: &Result<Row>| !row.as_ref().is_ok_and(|row| self.sent.passes_over(row));
        self.page.rows.find(is_new).transpose()
    }
}

impl Iterator for CursorRows {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Result<Row>> {
        self.next_row().transpose()
    }
}
