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
//! An evaluation error ends the query. If several rows have one, it is undefined which is reported,
//! as in SQL.

#![forbid(unsafe_code)]

mod answer;
mod anti;
mod consolidate;
mod group;
mod in_list;
mod join;
mod join_order;
mod keyed;
mod lookup;
mod memory;
mod ordered;
mod parallel;
mod pipeline;
mod profile;
mod recursive;
mod running;
mod search;
mod side;
mod spill;
mod top;
mod window;

pub use answer::{Answer, OutputSpec, SpilledRows};
use hashbrown::HashMap;
use memory::QueryMemory;
use pipeline::{Pipeline, RowBuffer, Runner, Source, Step};
use plan::memory::Pool;
use plan::mfp::{Mfp, MfpPlan};
use plan::mir::{Id, Mir, RecursionKind};
use plan::scalar::ScalarExpr;
use plan::scalar::eval::EvalCtx;
use profile::Profile;
pub use profile::{Clock, OperatorStats, ProfiledRows, analyze};
use repr::{Diff, GlobalId, Row, RowArena, RowRef, SqlError, SqlState, Timestamp};
use spill::spool::Materialized;
pub use spill::{Spill, TempFile, TempFiles};
use std::ops::{Bound, Range};
use std::sync::Arc;

/// Whether whoever is shown rows wants more of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    More,
    Enough,
}

/// Whoever takes rows: each with the number of its copies.
pub type RowSink<'a> = &'a mut dyn FnMut(RowRef<'_>, Diff) -> Result<Next, SqlError>;

/// The relations that a query reads. Its threads may wait for them.
pub trait Relations {
    /// How many rows there are, about.
    ///
    /// # Errors
    /// Whatever makes the relation unreadable; it becomes the query's error, here as below.
    fn size(&self, id: GlobalId) -> Result<u64, SqlError>;

    /// Shows all rows, in the same order each time. No row is shown twice.
    ///
    /// # Errors
    /// Also those of `sink`, here as below.
    fn scan(&self, id: GlobalId, sink: RowSink<'_>) -> Result<Next, SqlError>;

    /// The same rows in any order, to be read by several threads; `None`: one after another only.
    ///
    /// # Errors
    /// As above.
    fn parts<'a>(&'a self, _id: GlobalId) -> Result<Option<Box<dyn Parts + 'a>>, SqlError> {
        Ok(None)
    }

    /// Shows about so many rows that stand for all.
    ///
    /// # Errors
    /// As above.
    fn sample(&self, id: GlobalId, rows: usize, sink: RowSink<'_>) -> Result<(), SqlError> {
        let mut left = rows;
        self.scan(id, &mut |row, diff| {
            sink(row, diff)?;
            left = left.saturating_sub(1);
            Ok(if left == 0 { Next::Enough } else { Next::More })
        })?;
        Ok(())
    }

    /// What rows can be found by, and read in order of.
    fn indexes(&self, _id: GlobalId) -> Vec<Index> {
        vec![]
    }

    /// How many times as much a random read costs as it would in memory, relative to a scan.
    fn random_cost(&self, _id: GlobalId) -> u64 {
        1
    }

    /// Opens an index.
    ///
    /// # Errors
    /// As above.
    fn open<'a>(
        &'a self,
        id: GlobalId,
        index: &Index,
    ) -> Result<Box<dyn OpenIndex + 'a>, SqlError> {
        let message = format!("{id} has no index {index:?}");
        Err(SqlError::new(SqlState::INTERNAL_ERROR, message))
    }
}

/// A relation whose rows have numbers.
pub trait Parts: Sync {
    /// How many numbers there are. Some may have no row.
    fn count(&self) -> usize;

    /// Shows the rows with these numbers.
    ///
    /// # Errors
    /// As for [`Relations`].
    fn scan(&self, numbers: Range<usize>, sink: RowSink<'_>) -> Result<Next, SqlError>;
}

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

/// Rows in SQL's order of some columns, NULLs last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Index {
    pub columns: Vec<usize>,
    /// No two rows have the same values in all of them, unless one is NULL.
    pub is_unique: bool,
}

/// Between two values of the first columns of an index.
#[derive(Clone, Debug)]
pub struct KeyRange {
    pub from: Bound<Row>,
    pub to: Bound<Row>,
}

impl KeyRange {
    /// The rows with these values.
    pub fn equal(key: &Row) -> KeyRange {
        KeyRange {
            from: Bound::Included(key.clone()),
            to: Bound::Included(key.clone()),
        }
    }
}

/// An index to be read.
pub trait OpenIndex: Sync {
    /// Shows the rows that have these values in the first columns; there is no NULL among them.
    ///
    /// # Errors
    /// As for [`Relations`], here as below.
    fn find(&self, key: RowRef<'_>, sink: RowSink<'_>) -> Result<Next, SqlError>;

    /// About how many rows there are.
    ///
    /// # Errors
    /// As above.
    fn count(&self, between: &KeyRange) -> Result<u64, SqlError>;

    /// Whether the rows are stored in this order, so that a range takes no random reads.
    fn is_clustered(&self) -> bool {
        false
    }

    /// Shows them in order, or backwards.
    ///
    /// # Errors
    /// As above.
    fn scan(
        &self,
        between: &KeyRange,
        backwards: bool,
        sink: RowSink<'_>,
    ) -> Result<Next, SqlError>;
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
}

/// The rows of a plan, or, if only so many are wanted, any that are at least as many. Those of
/// VALUES lists and series come in their order; rows may repeat.
///
/// # Errors
/// One of evaluation; a limit; what [`Limits::check`] says.
pub fn run(plan: &Mir, demand: OutputSpec<'_>, env: &Env<'_>) -> Result<Answer, SqlError> {
    collect(plan, demand, env, None)
}

/// Like [`run`], for the rows of a relation after a block. They are read in the relation's order.
///
/// # Errors
/// As for `run`.
pub fn scan(
    id: GlobalId,
    block: Mfp,
    demand: OutputSpec<'_>,
    env: &Env<'_>,
) -> Result<Answer, SqlError> {
    plan::guarded(|| {
        let query = Query::new(env, true);
        let rows = query.then(Pipeline::new(Source::Relation(id)), block);
        query.answer(rows, demand)
    })
}

fn collect<'q>(
    plan: &Mir,
    demand: OutputSpec<'_>,
    env: &'q Env<'q>,
    profile: Option<&'q Profile<'q>>,
) -> Result<Answer, SqlError> {
    if demand.rows == Some(0) {
        return Ok(Answer::Memory(vec![]));
    }
    plan::guarded(|| {
        let mut query = Query::new(env, demand.rows.is_some());
        query.profile = profile;
        let pipeline = query.build(plan)?;
        let pipeline = query.ensure_consolidated(pipeline)?;
        query.answer(pipeline, demand)
    })
}

/// A query that runs.
struct Query<'q> {
    env: &'q Env<'q>,
    runner: Runner<'q>,
    memory: QueryMemory,
    locals: HashMap<u64, Materialized>,
    /// Somebody wants any rows, but the same ones when they ask again: relations are read in their
    /// order.
    in_order: bool,
    /// Only for EXPLAIN ANALYZE.
    profile: Option<&'q Profile<'q>>,
}

impl<'q> Query<'q> {
    fn new(env: &'q Env<'q>, in_order: bool) -> Query<'q> {
        Query {
            env,
            runner: Runner {
                ctx: env.ctx,
                check: env.limits.check,
            },
            memory: QueryMemory::new(&env.limits),
            locals: HashMap::new(),
            in_order,
            profile: None,
        }
    }

    /// Makes the pipeline of a plan. What it needs gathered is gathered here.
    fn build(&mut self, plan: &Mir) -> Result<Pipeline<'q>, SqlError> {
        self.measured(plan, |query| query.build_operator(plan))
    }

    fn build_operator(&mut self, plan: &Mir) -> Result<Pipeline<'q>, SqlError> {
        plan::stack::check()?;
        (self.env.limits.check)()?;
        match plan {
            Mir::Constant { rows, .. } => {
                let rows = rows.as_ref().map_err(Clone::clone)?;
                Ok(Pipeline {
                    is_signed: rows.iter().any(|(_, diff)| *diff < 1),
                    ..Pipeline::of_rows(RowBuffer::of(rows, &self.memory)?)
                })
            }
            Mir::Get { id, .. } => self.get(*id),
            Mir::Let { id, value, body } => self.bind(*id, value, body),
            Mir::Map { .. } | Mir::Filter { .. } | Mir::Project { .. } => {
                let (mfp, base) = Mfp::extract_from(plan);
                self.build_block(base, self.at_this_time(mfp))
            }
            Mir::FlatMap {
                input, func, args, ..
            } => {
                let input = self.build(input)?;
                let mut input = self.ensure_consolidated(input)?;
                input.steps.push(Step::FlatMap {
                    func: func.clone(),
                    args: args.clone(),
                });
                Ok(input)
            }
            Mir::Join { .. } => self.build_block(plan, Mfp::identity(plan.arity())),
            Mir::Reduce {
                input,
                group_key,
                aggregates,
            } => self.reduce(input, group_key, aggregates),
            Mir::TopK {
                input,
                group_key,
                order_key,
                limit,
                offset,
            } => {
                if group_key.is_empty()
                    && let Some(first) = self.first_of_index(input, order_key, limit, *offset)?
                {
                    return Ok(first);
                }
                let types = input.types();
                let input = self.build(input)?;
                let input = self.ensure_consolidated(input)?;
                self.top(
                    &input,
                    &types,
                    group_key,
                    order_key,
                    limit.as_ref(),
                    *offset,
                )
            }
            Mir::Negate { input } => {
                let mut input = self.build(input)?;
                input.steps.push(Step::Negate);
                input.is_signed = true;
                Ok(input)
            }
            Mir::Threshold { input } => {
                let input = self.build(input)?;
                if !input.is_signed {
                    return Ok(input);
                }
                self.consolidated(input, |sum| sum > 0)
            }
            Mir::Union { inputs } => self.union(inputs),
            Mir::Recursive {
                id,
                base,
                step,
                kind,
                types,
            } => match kind {
                RecursionKind::UnionAll => self.recursive(*id, base, step, None),
                RecursionKind::Union => self.recursive(*id, base, step, Some(types)),
                RecursionKind::Fixpoint(limit) => self.fixpoint(*id, base, step, *limit),
            },
            Mir::ArrangeBy { input, .. } => self.build(input),
            Mir::Window {
                input,
                partition_key,
                order_key,
                functions,
            } => self.window(input, partition_key, order_key, functions),
        }
    }

    /// The pipeline of a plan whose rows go through a block.
    fn build_block(&mut self, base: &Mir, mfp: Mfp) -> Result<Pipeline<'q>, SqlError> {
        if let Mir::Join {
            inputs,
            equivalences,
            ..
        } = base
        {
            return self.measured(base, |query| query.join(inputs, equivalences, mfp));
        }
        if let Mir::Get {
            id: Id::Global(id), ..
        } = base
            && let Some(found) = self.search(*id, &mfp)?
        {
            let found = self.measured(base, |_| Ok(found))?;
            return Ok(self.then(found, mfp));
        }
        let input = self.build(base)?;
        // What comes and goes has no values to fail on.
        let input = if mfp.expressions.is_empty() && mfp.predicates.is_empty() {
            input
        } else {
            self.ensure_consolidated(input)?
        };
        Ok(self.then(input, mfp))
    }

    /// The pipeline with one more block, unless that does nothing.
    fn then(&self, mut input: Pipeline<'q>, mfp: Mfp) -> Pipeline<'q> {
        let block = MfpPlan::with_ctx(mfp, self.env.ctx.clone());
        if !block.is_identity() {
            input.steps.push(Step::Block(block));
        }
        input
    }

    /// The block with `mz_now()` replaced by the time of the read, and what depends on no row
    /// computed.
    fn at_this_time(&self, mut mfp: Mfp) -> Mfp {
        if let Some(time) = self.env.time {
            mfp.fix_time(time);
        }
        mfp.visit_expressions_mut(&mut |e| {
            self.fold(e);
            e.visit_mut_post(&mut |part| {
                if let Some(test) = in_list::in_list(part) {
                    *part = test;
                    self.fold(part);
                }
            });
        });
        mfp
    }

    /// Computes calls whose arguments are known. One that fails is left to the rows that need it.
    fn fold(&self, e: &mut ScalarExpr) {
        e.visit_mut_post(&mut |e| {
            let ty = match e {
                ScalarExpr::Call { args, ty, .. }
                    if args.iter().all(|arg| arg.as_literal().is_some()) =>
                {
                    ty.clone()
                }
                _ => return,
            };
            let arena = RowArena::new();
            let known = e.eval(self.env.ctx, &[], &arena);
            let known = known.map(|value| ScalarExpr::literal(value, ty));
            if let Ok(known) = known {
                *e = known;
            }
        });
    }

    fn get(&mut self, id: Id) -> Result<Pipeline<'q>, SqlError> {
        match id {
            Id::Global(id) => Ok(Pipeline::new(Source::Relation(id))),
            Id::Local(id) => match self.locals.get(&id) {
                Some(rows) => Ok(Pipeline::of_shared(rows.clone())),
                None => Err(SqlError::new(
                    SqlState::INTERNAL_ERROR,
                    format!("plan reads the unbound local collection {id}"),
                )),
            },
        }
    }

    fn bind(&mut self, id: u64, value: &Mir, body: &Mir) -> Result<Pipeline<'q>, SqlError> {
        let mut used = false;
        body.visit(&mut |node| {
            used |= matches!(node, Mir::Get { id: Id::Local(local), .. } if *local == id);
        });
        // What nobody reads cannot fail the query.
        if !used {
            return self.build(body);
        }
        let value = self.build(value)?;
        let value = self.ensure_consolidated(value)?;
        let rows = self.gather(&value)?;
        drop(value);
        let shadowed = self.locals.insert(id, rows);
        let body = self.build(body);
        match shadowed {
            Some(shadowed) => self.locals.insert(id, shadowed),
            None => self.locals.remove(&id),
        };
        body
    }

    fn union(&mut self, inputs: &[Mir]) -> Result<Pipeline<'q>, SqlError> {
        let (unmatched, others) = anti::unmatched(inputs);
        let unmatched = unmatched.into_iter().map(|of| self.anti_join(of));
        let mut built = unmatched.collect::<Result<Vec<_>, _>>()?;
        for input in others {
            built.push(self.build(input)?);
        }
        let inputs = built;
        let is_signed = inputs.iter().any(|input| input.is_signed);
        Ok(Pipeline {
            is_signed,
            ..Pipeline::new(Source::Several(inputs))
        })
    }

    /// The same rows, consolidated if the pipeline is signed.
    fn ensure_consolidated(&mut self, input: Pipeline<'q>) -> Result<Pipeline<'q>, SqlError> {
        if input.is_signed {
            self.consolidated(input, |sum| sum != 0)
        } else {
            Ok(input)
        }
    }
}
