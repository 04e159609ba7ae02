//! The executor of queries that run once. It computes what [`plan::eval`] defines, but fast.
//!
//! What this is: a push-based executor of relational plans. Rows flow one by one through
//! *pipelines*. Only what must be is buffered: groups, the build sides of joins, rows to be sorted.
//! Join order and access methods are chosen at run time, when parameters and table sizes are known.
//!
//! What this is not: nothing here is maintained incrementally (that is [`plan::lir`] and crate
//! `compute`), and nothing is stored. The caller provides rows and indexes through [`Relations`],
//! threads through [`Threads`], and room for buffers that outgrow the memory through [`TempFiles`].
//!
//! The life of one query: [`run`] builds a pipeline from the plan, and fills the buffers that it
//! needs on the way. It then pushes the source's rows through the steps until they end or enough
//! have been collected.
//!
//! Two kinds of knowledge move down the plan while it is built, so that a query reads little more
//! than it returns. A *restriction* says which rows a join or a page can use (`restriction`,
//! `sideways`). A demand for *first rows* says how many a LIMIT, an EXISTS or a `max` needs (`first`).
//! At a stored relation both choose an index and its spans (`access`, `spans`, `ordered`).
//!
//! An evaluation error ends the query. If several rows have one, it is undefined which is reported,
//! and a row that the result does not need may raise none, as in SQL.

#![forbid(unsafe_code)]

mod access;
mod answer;
mod anti;
mod build;
mod consolidate;
mod constants;
mod estimate;
mod evaluator;
mod expressions;
mod first;
mod group;
mod in_list;
mod indexable;
mod join;
mod join_order;
mod kept_rows;
mod key_lookup;
mod keyed;
mod lookup;
mod marks;
mod memory;
mod nested_loop;
mod ordered;
mod origin;
mod paging;
mod parallel;
mod pipeline;
mod prefilter;
mod probe;
mod profile;
mod read_set;
mod recursive;
mod relations;
mod remote;
mod restriction;
mod running;
mod scope;
mod search;
mod sharing;
mod side;
mod sideways;
mod spans;
mod spill;
mod subquery_values;
mod time_window;
mod top;
mod wanted_index;
mod window;
mod work;

pub use answer::{Answer, OutputSpec, RowStream};
pub use estimate::estimate;
use kept_rows::KeptRows;
use memory::QueryMemory;
use pipeline::RowBuffer;
use plan::memory::Pool;
use plan::mfp::Mfp;
use plan::mir::Mir;
use plan::scalar::eval::EvalCtx;
use profile::Profile;
pub use profile::{Clock, OperatorStats, ProfiledRows, ReadPath, ReadStats, analyze};
pub use read_set::{KeyRange, ReadRecorder, ReadSet, filtered_ranges};
pub use relations::{
    Index, IndexKind, Next, OpenIndex, OpenedIndex, Parts, Relations, RemoteQuery, RowSink, Search,
    feed,
};
use repr::{SqlError, Timestamp};
use restriction::Restriction;
use scope::Scope;
pub use spans::{KeyBounds, Span};
pub use spill::consolidator::{ConsolidatedRows, Consolidator};
pub use spill::{Spill, TempFile, TempFiles};
use std::sync::Arc;
use subquery_values::Subqueries;
pub use time_window::TimeWindow;
pub use wanted_index::wanted_index;
use work::{Runner, Work};
pub use work::{is_out_of_work, out_of_work};

/// Threads that may help with a query.
pub trait Threads {
    /// Runs `work` on this thread, and on up to so many others that are free. Returns when all have
    /// ended.
    fn share(&self, others: usize, work: &(dyn Fn() + Sync));
}

/// No help.
pub struct Alone;

impl Threads for Alone {
    fn share(&self, _others: usize, work: &(dyn Fn() + Sync)) {
        work();
    }
}

/// How a query chooses between indexes and scans. All choices give the same rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PathChoice {
    #[default]
    Cheapest,
    /// An index wherever one applies, however small the relation is.
    Indexes,
    /// An index rather than a scan, and the cheapest one. A subscription watches the ranges that it has
    /// read, so a scan of a small table would make every later write concern it.
    Narrowest,
    Scans,
}

impl PathChoice {
    fn avoids_scans(self) -> bool {
        matches!(self, PathChoice::Indexes | PathChoice::Narrowest)
    }
}

/// What a query may cost, and when it has to stop.
#[derive(Clone, Copy)]
pub struct Limits<'a> {
    /// The most bytes that a step may hold. All together may hold twice as many.
    pub bytes_max: usize,
    /// What all queries together may hold.
    pub pool: Option<&'a Arc<Pool>>,
    /// `None`: the query fails at these limits.
    pub spill: Option<&'a Spill>,
    /// After about so many rows have been read or joined, the query fails with [`out_of_work`].
    pub work_rows_max: u64,
    pub check: Check<'a>,
}

/// Asked now and then; an error ends the query.
pub type Check<'a> = &'a (dyn Fn() -> Result<(), SqlError> + Sync);

impl Limits<'_> {
    /// No limit but memory: for tests.
    pub const NONE: Limits<'static> = Limits {
        bytes_max: usize::MAX,
        pool: None,
        spill: None,
        work_rows_max: u64::MAX,
        check: &|| Ok(()),
    };
}

/// What a query runs with.
#[derive(Clone, Copy)]
pub struct Env<'a> {
    pub relations: &'a dyn Relations,
    pub ctx: &'a EvalCtx,
    pub limits: Limits<'a>,
    pub threads: &'a dyn Threads,
    /// What `mz_now()` is.
    pub time: Option<Timestamp>,
    pub paths: PathChoice,
}

/// The rows of a plan, or, if only so many are wanted, any that are at least as many. Those of
/// VALUES lists and series come in their order; rows may repeat.
///
/// # Errors
/// One of evaluation; a limit; what [`Limits::check`] says.
pub fn run(plan: &Mir, demand: OutputSpec<'_>, env: &Env<'_>) -> Result<Answer, SqlError> {
    collect(plan, demand, env, None)
}

fn collect(
    plan: &Mir,
    demand: OutputSpec<'_>,
    env: &Env<'_>,
    profile: Option<&Profile<'_>>,
) -> Result<Answer, SqlError> {
    if demand.rows == Some(0) {
        return Ok(Answer::Memory(vec![]));
    }
    plan::guarded(|| {
        let work = Work::new(env.limits.work_rows_max);
        let mut query = Query::new(plan, env, &work, demand.rows.is_some());
        query.profile = profile;
        let pipeline = match demand.rows {
            None => query.build(plan, &Restriction::NONE)?,
            Some(rows) => query.measured(plan, |query| {
                let (block, base) = Mfp::extract_from(plan);
                let block = query.planner.at_this_time(block);
                query.build_for_any_rows(base, block, &Restriction::NONE, rows)
            })?,
        };
        let pipeline = query.ensure_consolidated(pipeline)?;
        query.answer(pipeline, demand)
    })
}

/// Chooses access paths and join orders, and estimates rows. It has no part in a running query, so
/// EXPLAIN uses it alone.
#[derive(Clone, Copy)]
struct AccessPlanner<'q> {
    env: &'q Env<'q>,
}

/// A query that runs.
struct Query<'q> {
    plan: &'q Mir,
    env: &'q Env<'q>,
    planner: AccessPlanner<'q>,
    runner: Runner<'q>,
    memory: QueryMemory,
    scope: Scope<'q>,
    /// In the step of a recursion: the rows of the step before. The pipeline is used again with
    /// other rows, so it must not depend on their values.
    working: Option<Arc<RowBuffer>>,
    /// Somebody wants any rows, but the same ones when they ask again: relations are read in their
    /// order.
    in_order: bool,
    /// The number of pages that are being computed, one within the other.
    page_nesting: usize,
    /// The rows of their drivers.
    page_rows: Vec<KeptRows>,
    /// The rows of filters that the plan repeats.
    filtered_rows: Vec<KeptRows>,
    subqueries: Subqueries<'q>,
    /// Only for EXPLAIN ANALYZE.
    profile: Option<&'q Profile<'q>>,
}

impl<'q> Query<'q> {
    fn new(plan: &'q Mir, env: &'q Env<'q>, work: &'q Work, in_order: bool) -> Query<'q> {
        Query {
            plan,
            env,
            planner: AccessPlanner { env },
            runner: Runner::new(env.ctx, env.limits.check, work),
            memory: QueryMemory::new(&env.limits),
            scope: Scope::default(),
            working: None,
            in_order,
            page_nesting: 0,
            page_rows: vec![],
            filtered_rows: vec![],
            subqueries: Subqueries::default(),
            profile: None,
        }
    }
}
