//! From the text of a statement to a plan.
//!
//! `Preparer::plan` makes every plan: for a simple query (`frontend::script`,
//! `frontend::run::cached`), for Parse or PREPARE ([`named`]), and again after the catalog has
//! changed ([`current_plan`], `frontend::run::replay`). Before a plan runs, it passes
//! `Preparer::check_transaction` ([`authorize`]).

pub mod authorize;
pub mod compile;
mod matching;
pub mod named;
pub mod params;
pub mod settings;

use crate::blocking::block_in_place_if;
use crate::transaction::snapshot::{barrier_point, known_point, planning_point};
use authorize::{AuthorizationPhase, check_cluster};
use catalog::Catalog;
use compile::{CompileOptions, Skipped, compile};
use optimizer::optimize::{Execution, SelectPath};
use plan::memory::Reservation;
use planner::plans::{ControlPlan, QueryPlan, SelectPlan};
use planner::statement::plan_with_needs;
use planner::statement::rights::Needs;
use planner::{ParamTypes, Plan, SessionView};
use repr::error::Result;
use repr::format::FormatCtx;
use repr::{GlobalId, RelationDesc, ShardId, SqlError, SqlState, SqlType};
use session::Attempt;
use session::adapter::plan_cache::Key;
use session::adapter::read_point::ReadPoint;
use session::limits::statement_timeout;
use session::registry::CancelHandle;
use session::secrecy;
use session::statement::access::needs_read_point;
use session::statement::calls::RoutineCalls;
use session::statement::compiled::Compiled;
use session::statement::cursor::Cursors;
use session::statement::prepared::{PlanScope, Prepared, Source, Statements};
use session::statement::values::{StatementValues, statement_time, with_values};
use session::transaction::history::remember_refusal;
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::parse::Parsed;
use syntax::parse::literal_rows::parse_for_planning;

/// Longer statements are parsed and planned in `block_in_place`: they could delay the other tasks
/// of the thread.
const INLINE_TEXT_BYTES: usize = 32 * 1024;

/// Maximum number of result columns, as in PostgreSQL.
const RESULT_COLUMNS_MAX: usize = 1664;

/// The collections that a plan may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sources {
    /// The fastest source: this node's tables, or the views and indexes of CLUSTERs.
    Any,
    /// As [`Sources::Any`], but no view or index over a table that the transaction has written.
    AfterWrites,
    /// Only the tables of this node. They include the transaction's own writes, and need no
    /// CLUSTER.
    Tables,
}

/// Plans the statements of a session. It reads parts of the session, and changes nothing.
#[derive(Clone, Copy)]
pub struct Preparer<'a> {
    attempt: &'a Attempt<'a>,
    /// Whether expressions over settings and `now()` become parameters.
    lifts_values: bool,
    /// Arrangements that hold errors. [`Sources::AfterWrites`] leaves them out.
    failed: Option<&'a BTreeSet<GlobalId>>,
}

impl<'a> Preparer<'a> {
    pub(crate) fn without(self, failed: &'a BTreeSet<GlobalId>) -> Preparer<'a> {
        Preparer {
            failed: Some(failed),
            ..self
        }
    }

    /// Plans and compiles one statement against the transaction's catalog. Also returns whether the
    /// plan is volatile and must not be reused.
    pub fn plan(
        self,
        point: &ReadPoint,
        source: Source,
        sources: Sources,
    ) -> Result<(Prepared, bool)> {
        let (state, _) = self.attempt.txn.snapshot().view(point);
        let catalog = state.catalog();
        self.attempt.context.check_temporary_schema(state)?;
        if needs_read_point(&source.statement) {
            self.attempt.context.check_role(catalog)?;
        }
        self.attempt.adapter.metrics().plans.inc();
        let long = source.text.len() > INLINE_TEXT_BYTES;
        // Read before planning: if the set of usable indexes changes meanwhile, the statement is
        // planned again.
        let indexes_version = self.attempt.adapter.clusters().indexes_version();
        let plan = |values: &StatementValues<'_>| {
            let (plan, needs, params, reads_clock) = plan_source(&source, values)?;
            let param_types = params.finish()?;
            let desc = plan.desc().map(Arc::new);
            if desc
                .as_ref()
                .is_some_and(|d| d.arity() > RESULT_COLUMNS_MAX)
            {
                return Err(SqlError::new(
                    SqlState::TOO_MANY_COLUMNS,
                    format!("target lists can have at most {RESULT_COLUMNS_MAX} entries"),
                ));
            }
            // A plan for `Sources::Tables` runs only once.
            let adds_params = self.lifts_values && sources != Sources::Tables && !reads_clock;
            let options = CompileOptions {
                client_params: adds_params.then_some(param_types.len()),
                ..self.options(sources)
            };
            let (compiled, volatile) =
                compile(plan, values, options, self.skipped(sources, point))?;
            let volatile = volatile || reads_clock;
            check_cluster(&compiled, values.view)?;
            // Planning does not await, so a cancel or timeout may not have been noticed yet.
            self.attempt.cancel.check()?;
            let is_reusable = compiled.plan().is_none() && !values.is_single_use.get();
            // A session whose role was dropped can still run statements that need nothing.
            let policies = if needs.is_empty() {
                Default::default()
            } else {
                values.view.guard()?.policies(&needs)?
            };
            let prepared = Prepared {
                scope: is_reusable.then(|| PlanScope::new(self.attempt.txn, catalog)),
                advice: source.clauses.has_asof_alias().then_some(
                    "\"asof\" is an alias here; for an ASOF JOIN, give its table another",
                ),
                source,
                param_types,
                desc,
                reads_catalog: compiled.looks_into_catalog(),
                calls: RoutineCalls::of(&compiled),
                compiled,
                needs,
                policies,
                promised: false,
                complete_from: u64::MAX.into(),
                // Plans over a transaction's own DDL are reused only in their scope.
                catalog_version: if self.attempt.txn.catalog_changes().ops().is_empty() && !volatile
                {
                    catalog.version
                } else {
                    u64::MAX
                },
                context: self.attempt.context.hash,
                indexes_version,
                memory: None,
                lookups: values.watched.lookups(),
                after_writes: Default::default(),
            };
            Ok((prepared, volatile))
        };
        let plan = || self.measured(|| with_values(self.attempt, catalog, plan));
        let ((planned, looked_up), memory) = block_in_place_if(long, plan)?;
        let (mut prepared, volatile) = planned?;
        prepared.memory = memory;
        prepared.reads_catalog |= looked_up;
        Ok((prepared, volatile))
    }

    /// Compiles a part of a planned statement for this transaction, including its own writes. Also
    /// returns whether the result depends on the catalog version.
    pub fn compile(self, plan: Plan, point: &ReadPoint) -> Result<(Compiled, bool)> {
        let catalog = self.attempt.txn.snapshot().view(point).0.catalog();
        let compile = |values: &StatementValues<'_>| -> Result<Compiled> {
            let from = |sources| {
                let skipped = self.skipped(sources, point);
                Ok(compile(plan.clone(), values, self.options(sources), skipped)?.0)
            };
            self.seeing_own_writes(from, |compiled| compiled, point)
        };
        let (compiled, looked_up) = self.limited(|| with_values(self.attempt, catalog, compile))?;
        let compiled = compiled?;
        let looked_up = looked_up || compiled.looks_into_catalog();
        Ok((compiled, looked_up))
    }

    /// Compiles a query that must not read some indexes.
    pub fn compile_without(
        self,
        plan: &SelectPlan,
        skipped: &BTreeSet<GlobalId>,
        point: &ReadPoint,
    ) -> Result<Compiled> {
        let (catalog, options) = (
            self.attempt.txn.snapshot().view(point).0.catalog(),
            self.options(Sources::Any),
        );
        let compile = |values: &StatementValues<'_>| -> Result<Compiled> {
            let plan = Plan::Query(QueryPlan::Select(plan.clone()));
            let skipped = Skipped {
                exports: skipped.clone(),
                ..Skipped::default()
            };
            let (compiled, _) = compile(plan, values, options, skipped)?;
            check_cluster(&compiled, values.view)?;
            Ok(compiled)
        };
        self.limited(|| with_values(self.attempt, catalog, compile))?
            .0
    }

    /// Parses or plans within the statement's limits of time, memory and stack. `work` may be ended
    /// at any point, so it must change nothing: see [`plan::budget`].
    pub fn limited<T>(self, work: impl FnOnce() -> T) -> Result<T> {
        Ok(self.measured(work)?.0)
    }

    /// As [`Preparer::limited`], with the reservation of the session's memory that the result takes.
    fn measured<T>(self, work: impl FnOnce() -> T) -> Result<(T, Option<Reservation>)> {
        let interrupt: Arc<CancelHandle> = Arc::clone(self.attempt.cancel);
        plan::budget::within(interrupt, work)
            .map_err(|error| self.attempt.cancel.check_stopped().err().unwrap_or(error))
    }

    fn options(self, sources: Sources) -> CompileOptions {
        let (execution, inline_materialized) = match sources {
            Sources::Any | Sources::AfterWrites => (self.attempt.context.execution(), false),
            Sources::Tables => (Execution::Interpreter, true),
        };
        // Descriptions of views are shared, and must not see a transaction's own DDL.
        let has_ddl = !self.attempt.txn.catalog_changes().ops().is_empty();
        CompileOptions {
            view_matching: (!has_ddl && self.failed.is_none())
                .then(|| self.attempt.context.view_matching()),
            execution,
            inline_materialized,
            transient: self.attempt.adapter.transient_id(),
            client_params: None,
        }
    }

    /// The arrangements that a plan must not read.
    fn skipped(self, sources: Sources, point: &ReadPoint) -> Skipped {
        if sources != Sources::AfterWrites {
            return Skipped::default();
        }
        let catalog = self.attempt.txn.snapshot().view(point).0.catalog();
        let outdated =
            (catalog.items.maintained()).filter(|of| self.lacks_own_writes(of.id, point));
        let outdated = Vec::from_iter(outdated);
        let shards = outdated
            .iter()
            .filter_map(|of| of.plan())
            .flat_map(|plan| &plan.shards);
        Skipped {
            written: shards
                .copied()
                .filter(|of| self.is_written(*of, point))
                .collect(),
            exports: (outdated.iter().map(|item| item.id))
                .chain(self.failed.into_iter().flatten().copied())
                .collect(),
            failed: self.failed.cloned().unwrap_or_default(),
        }
    }

    fn is_written(self, shard: ShardId, point: &ReadPoint) -> bool {
        self.attempt.txn.has_own(&[shard].into(), point)
    }

    /// Dataflows do not see uncommitted writes.
    fn lacks_own_writes(self, export: GlobalId, point: &ReadPoint) -> bool {
        let txn = &self.attempt.txn;
        let item = txn.snapshot().view(point).0.catalog().item(export);
        (item.and_then(|item| item.plan())).is_none_or(|plan| txn.has_own(&plan.shards, point))
    }

    /// Whether the plan reads, through a CLUSTER, tables that this transaction has written.
    fn misses_own_writes(self, compiled: &Compiled, point: &ReadPoint) -> bool {
        compiled.any_query(&mut |exec| {
            let lacks = |(export, _): &(GlobalId, _)| self.lacks_own_writes(*export, point);
            self.attempt.txn.has_own(&exec.shards, point)
                && (matches!(exec.path, SelectPath::Dataflow { .. })
                    || exec.arrangements().iter().any(lacks))
        })
    }

    /// The plan with the fastest sources that sees the transaction's own writes.
    fn seeing_own_writes<P>(
        self,
        plan: impl Fn(Sources) -> Result<P>,
        compiled: impl Fn(&P) -> &Compiled,
        point: &ReadPoint,
    ) -> Result<P> {
        for sources in [Sources::Any, Sources::AfterWrites] {
            let planned = plan(sources)?;
            // The view plans of a query can be made to see the writes, too.
            let has_outdated_views = sources == Sources::Any
                && matches!(compiled(&planned), Compiled::Select(select)
                    if select.view_plans.plans.iter().any(|of| self.attempt.txn.has_own(&of.shards, point)));
            if !has_outdated_views && !self.misses_own_writes(compiled(&planned), point) {
                return Ok(planned);
            }
        }
        plan(Sources::Tables)
    }

    /// The plan from [`Sources::AfterWrites`] for a statement whose usual plan is current.
    fn after_writes(self, usual: &Prepared, point: &ReadPoint) -> Result<Arc<Prepared>> {
        let mut written = BTreeSet::new();
        usual.compiled.any_query(&mut |exec| {
            let is_own = |shard: &&ShardId| self.is_written(**shard, point);
            written.extend(exec.shards.iter().filter(is_own));
            false
        });
        let known = usual.after_writes.get(&written);
        if let Some(known) = known.filter(|known| self.is_current(known, point)) {
            return Ok(known);
        }
        let plan = Arc::new(
            self.plan(point, usual.source.clone(), Sources::AfterWrites)?
                .0,
        );
        usual.after_writes.offer(written, &plan);
        Ok(plan)
    }

    /// Whether planning the statement again would give the same plan.
    fn is_current(self, prepared: &Prepared, point: &ReadPoint) -> bool {
        let txn = &self.attempt.txn;
        let in_scope =
            |scope: &PlanScope| scope.is_current(txn, txn.snapshot().view(point).0.catalog());
        let has_version = txn.catalog_changes().ops().is_empty()
            && prepared.catalog_version == point.state.catalog().version;
        (has_version || prepared.scope.as_ref().is_some_and(in_scope))
            && prepared.context == self.attempt.context.hash
            && self.has_same_indexes(prepared)
    }

    /// Whether the usable indexes are the same as when the plan was made.
    pub fn has_same_indexes(self, prepared: &Prepared) -> bool {
        prepared.indexes_version == self.attempt.adapter.clusters().indexes_version()
    }

    /// Error 42P02 with the position of the first parameter: the simple protocol has no parameter
    /// values.
    pub fn refused_parameters(self, catalog: &Arc<Catalog>, source: &Source) -> SqlError {
        let planned = self.attempt.context.with_view(catalog, |view| {
            let mut none = ParamTypes::forbidden();
            planner::plan_statement(view, &source.statement, &source.clauses, &mut none).map(drop)
        });
        match planned {
            Err(error) => error,
            Ok(()) => SqlError::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"),
        }
    }

    /// The settings by which text becomes a value, with the time that `'now'` and `'today'` mean.
    pub fn input_format(self) -> FormatCtx {
        FormatCtx {
            now: Some(statement_time(self.attempt)),
            ..self.attempt.context.eval.format
        }
    }
}

/// Plans a statement. Also returns whether it has a constant such as `'now'` or `'today'`. Such a
/// constant needs the current time, which only a second attempt supplies.
fn plan_source(
    source: &Source,
    values: &StatementValues<'_>,
) -> Result<(Plan, Needs, ParamTypes, bool)> {
    let attempt = |view: &SessionView<'_>, reads_clock| {
        let params = ParamTypes::new(source.declared.clone());
        let mut params = params.in_scope(source.scope.clone());
        let plan = plan_with_needs(view, &source.statement, &source.clauses, &mut params);
        plan.map(|(plan, needs)| (plan, needs, params, reads_clock))
    };
    match attempt(values.view, false) {
        Err(error) if error.sqlstate == SqlState::INVALID_DATETIME_FORMAT => {
            let mut eval = values.view.eval.clone();
            eval.format.now = Some(values.now);
            let view = SessionView {
                eval: &eval,
                ..*values.view
            };
            Ok(attempt(&view, true)?)
        }
        planned => Ok(planned?),
    }
}

pub fn preparer<'a>(attempt: &'a Attempt<'_>) -> Preparer<'a> {
    Preparer {
        attempt,
        lifts_values: true,
        failed: None,
    }
}

pub fn parse(attempt: &Attempt<'_>, sql: &str) -> Result<Vec<Parsed>> {
    Ok(parse_held(attempt, sql)?.0)
}

/// As [`parse()`]. The trees count towards the session's memory until the reservation is dropped.
pub fn parse_held(attempt: &Attempt<'_>, sql: &str) -> Result<(Vec<Parsed>, Option<Reservation>)> {
    let long = sql.len() > INLINE_TEXT_BYTES;
    let _running = attempt.cancel.running(statement_timeout(attempt));
    let parse = || preparer(attempt).measured(|| parse_for_planning(sql));
    let (parsed, memory) = block_in_place_if(long, parse)?;
    let parsed = parsed.map_err(|error| secrecy::without_secrets(error, sql))?;
    Ok((parsed, memory))
}

pub async fn prepare_text(
    attempt: &mut Attempt<'_>,
    sql: &str,
    declared: Vec<Option<SqlType>>,
) -> Result<Arc<Prepared>> {
    if declared.is_empty()
        && let Some(prepared) = attempt.controls().get(sql)
    {
        return Ok(prepared);
    }
    if let Some(prepared) = shared_plan(attempt, sql, &declared).await? {
        return Ok(prepared);
    }
    let (mut parsed, _memory) = parse_held(attempt, sql)?;
    if parsed.len() > 1 {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "cannot insert multiple commands into a prepared statement",
        ));
    }
    match parsed.pop() {
        None => Ok(Arc::new(Prepared::empty())),
        Some(parsed) => {
            let source = Source::new(parsed.statement, parsed.clauses, sql, declared);
            let prepared = prepare_statement(attempt, source, true).await?;
            attempt.controls_mut().keep(&parsed.text, &prepared);
            share_plan(attempt, &prepared);
            Ok(prepared)
        }
    }
}

/// The plan that a session has made for the same Parse message, if it is current.
async fn shared_plan(
    attempt: &mut Attempt<'_>,
    sql: &str,
    declared: &[Option<SqlType>],
) -> Result<Option<Arc<Prepared>>> {
    let known = known_point(attempt.adapter, attempt.txn);
    let (catalog, has_failed) = (known.state.catalog(), attempt.txn.status().has_failed());
    let key = Key::of_parse(sql, declared, attempt.context.plan_key(catalog));
    let prepared = key.and_then(|key| attempt.adapter.plans().get(&key));
    let Some(prepared) = prepared.filter(|of| of.catalog_version == catalog.version && !has_failed)
    else {
        return Ok(None);
    };
    drop(known);
    let point = planning_point(attempt, &prepared.source.statement).await?;
    attempt.context.check_temporary_schema(&point.state)?;
    Ok(preparer(attempt)
        .is_current(&prepared, &point)
        .then_some(prepared))
}

fn share_plan(attempt: &Attempt<'_>, prepared: &Arc<Prepared>) {
    let known = known_point(attempt.adapter, attempt.txn);
    let (catalog, source) = (known.state.catalog(), &prepared.source);
    // A large plan counts towards the memory of its session.
    if prepared.compiled.plan().is_none()
        && prepared.memory.is_none()
        && !prepared.reads_catalog
        && prepared.catalog_version == catalog.version
        && let Some(key) = Key::of_parse(
            &source.text,
            &source.declared,
            attempt.context.plan_key(catalog),
        )
    {
        attempt.adapter.plans().put(key, Arc::clone(prepared));
    }
}

/// Plans a new statement. `promised`: the client may be sent its result columns before it runs.
pub async fn prepare_statement(
    attempt: &mut Attempt<'_>,
    source: Source,
    promised: bool,
) -> Result<Arc<Prepared>> {
    let point = planning_point(attempt, &source.statement).await?;
    let mut planned = preparer(attempt).plan(&point, source.clone(), Sources::Any);
    // The local catalog may be outdated. If planning has failed or depends on the catalog, plan
    // again at a read point. An example is EXECUTE with a value that names an object.
    let behind = !needs_read_point(&source.statement) && !attempt.txn.status().has_failed();
    if behind && planned.as_ref().map_or(true, |(p, _)| p.reads_catalog) {
        let point = barrier_point(attempt).await?;
        planned = preparer(attempt).plan(&point, source.clone(), Sources::Any);
    }
    let planned = planned.map_err(|error| secrecy::without_secrets(error, &source.text));
    let (mut prepared, _) =
        planned.inspect_err(|error| remember_refusal(attempt, &source, error))?;
    prepared.desc =
        session_desc(attempt.statements(), attempt.cursors(), &prepared)?.or(prepared.desc);
    prepared.promised = promised;
    Ok(Arc::new(prepared))
}

/// Returns the prepared statement, planned again if the catalog, the settings or the usable
/// indexes have changed.
pub(crate) async fn revalidated(attempt: &mut Attempt<'_>, name: &str) -> Result<Arc<Prepared>> {
    let prepared = attempt.statements().get(name)?;
    if prepared.is_empty() {
        return Ok(prepared);
    }
    let point = planning_point(attempt, &prepared.source.statement).await?;
    if preparer(attempt).is_current(&prepared, &point) {
        return Ok(prepared);
    }
    let again = replan(attempt, &prepared, &point);
    let again = again.inspect_err(|e| remember_refusal(attempt, &prepared.source, e))?;
    attempt
        .statements_mut()
        .set(name.to_owned(), Arc::clone(&again));
    Ok(again)
}

/// Returns a plan that is valid at this read point and sees this transaction's own writes.
pub fn current_plan(
    attempt: &mut Attempt<'_>,
    prepared: &Arc<Prepared>,
    point: &ReadPoint,
) -> Result<Arc<Prepared>> {
    attempt.context.check_temporary_schema(&point.state)?;
    let current = if preparer(attempt).is_current(prepared, point) {
        Arc::clone(prepared)
    } else {
        let again = replan(attempt, prepared, point)?;
        attempt.statements_mut().renew(prepared, &again);
        again
    };
    let planner = preparer(attempt);
    let from = |sources| match sources {
        Sources::Any => Ok(Arc::clone(&current)),
        Sources::AfterWrites => planner.after_writes(&current, point),
        Sources::Tables => Ok(Arc::new(
            planner.plan(point, current.source.clone(), sources)?.0,
        )),
    };
    planner.seeing_own_writes(from, |prepared| &prepared.compiled, point)
}

/// A new plan for a statement of a routine, if the old one is outdated and a new one can be reused.
pub(crate) fn renewed(attempt: &Attempt<'_>, prepared: &Prepared) -> Result<Option<Arc<Prepared>>> {
    let point = attempt.txn.snapshot().read_point();
    let point =
        point.filter(|at| prepared.scope.is_some() && !preparer(attempt).is_current(prepared, at));
    point
        .map(|point| replan(attempt, prepared, point))
        .transpose()
}

/// Plans a statement again, which must keep the parameters and columns that the client knows.
fn replan(attempt: &Attempt<'_>, prepared: &Prepared, point: &ReadPoint) -> Result<Arc<Prepared>> {
    let plan = |source| preparer(attempt).plan(point, source, Sources::Any);
    let (mut again, _) = plan(prepared.source.clone())?;
    if prepared.promised && again.param_types != prepared.param_types {
        // As in PostgreSQL, the parameters keep their types, and are cast to those of the altered
        // columns.
        let declared = prepared.param_types.iter().cloned().map(Some).collect();
        if let Ok((cast, _)) = plan(Source {
            declared,
            ..prepared.source.clone()
        }) {
            again = cast;
        }
    }
    again.desc = session_desc(attempt.statements(), attempt.cursors(), &again)?.or(again.desc);
    again.promised = prepared.promised;
    prepared.check_promise(&again)?;
    Ok(Arc::new(again))
}

/// Compiles and authorizes the query of a cursor or a COPY.
pub fn compile_part(attempt: &mut Attempt<'_>, plan: Plan, point: &ReadPoint) -> Result<Compiled> {
    let (compiled, looked_up) = preparer(attempt).compile(plan, point)?;
    attempt.txn.read_catalog_if(looked_up);
    let catalog = attempt.txn.snapshot().view(point).0.catalog();
    (attempt.context).with_view(catalog, |view| check_cluster(&compiled, view))?;
    preparer(attempt).check_transaction(&compiled, &[], point, AuthorizationPhase::Run)?;
    Ok(compiled)
}

/// Result columns of FETCH and EXECUTE, which depend on the session's cursors and prepared
/// statements.
fn session_desc(
    statements: &Statements,
    cursors: &Cursors,
    prepared: &Prepared,
) -> Result<Option<Arc<RelationDesc>>> {
    let Compiled::Plan(plan) = &prepared.compiled else {
        return Ok(None);
    };
    match &**plan {
        Plan::Control(ControlPlan::Execute { name, .. }) => Ok(statements.get(name)?.desc.clone()),
        Plan::Control(ControlPlan::Fetch(fetch)) if !fetch.is_move => {
            Ok(cursors.get(&fetch.name).map(|c| c.desc()))
        }
        _ => Ok(None),
    }
}
