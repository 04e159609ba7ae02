//! Compiles a parsed statement into an optimized plan with parameters, which can be executed
//! repeatedly.

use super::matching::{ViewPlanner, has_views};
use catalog::Catalog;
use catalog::triggers::Event;
use fault_injection::Bug;
use optimizer::optimize::{
    CatalogOracle, Definitions, Execution, SelectExec, SelectOptions, SelectPath, optimize_select,
    select_size,
};
use plan::scalar::{SECOND_DRAW, Unmaterializable};
use plan::{Finishing, Mir, ScalarExpr};
use planner::Plan;
use planner::mir::time::reads_time;
use planner::plans::MergeKind;
use planner::plans::PolicyCheck;
use planner::plans::{
    ConflictPlan, Effect, QueryPlan, RecursionPlan, Returning, SelectPlan, WritePlan, WrittenPlan,
};
use planner::routine::trigger::TableTriggers;
use planner::statement::rights::Authorizer;
use planner::statement::stages::{self, Stage};
use planner::statement::{RowRules, SequenceCalls, is_session_relation};
use repr::RoleId;
use repr::error::Result;
use repr::{Datum, GlobalId, Row, ShardId, SqlError, SqlType, Timestamp};
use session::registry::CancelHandle;
use session::statement::compiled::CompiledCheck;
use session::statement::compiled::{
    Compiled, CompiledConflict, CompiledDml, CompiledPart, CompiledRecursion, CompiledSelect,
    CompiledWith, DmlKind, UpdatedRows,
};
use session::statement::cost::has_costly_constants;
use session::statement::session_params::{Lifted, NOW, SessionParams};
use session::statement::values::StatementValues;
use session::statement::values_row::ValuesRow;
use session::statement::view_plans::{ViewMatching, ViewPlans};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Queries with more operators are optimized in `block_in_place`. Optimizing them takes about a
/// millisecond or more, compared to which its overhead is small.
const INLINE_NODES: usize = 50;

/// Distinguishes a plan to be shared from a plan for a transaction that must see its own writes.
#[derive(Clone, Copy, Debug)]
pub struct CompileOptions {
    pub execution: Execution,
    pub inline_materialized: bool,
    pub transient: GlobalId,
    /// The number of the client's parameters, if the plan may have further ones: the random numbers of
    /// a write, and expressions over settings and `now()`. `None`: these values are constants in the plan.
    pub client_params: Option<usize>,
    /// `None`: the statement gets no view plans.
    pub view_matching: Option<ViewMatching>,
}

/// The arrangements that a plan must not read as they are.
#[derive(Clone, Default)]
pub struct Skipped {
    pub exports: BTreeSet<GlobalId>,
    /// The tables whose uncommitted writes these lack, if that is the reason.
    pub written: BTreeSet<ShardId>,
    /// Those of `exports` that hold errors, if that is the reason.
    pub failed: BTreeSet<GlobalId>,
}

/// The queries of views and the keys of indexes, planned from the SQL in the catalog.
#[derive(Default)]
pub struct ViewDefinitions<'a> {
    /// The values of the statement that reads the views. Dataflows that are maintained need none.
    values: Option<&'a StatementValues<'a>>,
    session_params: Option<&'a RefCell<SessionParams>>,
    /// The role for which policies apply to the inputs of views.
    current_user: Option<&'a str>,
    /// Whether one of the values is valid only for this statement.
    volatile: Cell<bool>,
    /// Whether the views are read at times at which the catalog's constraints may not hold.
    any_time: bool,
}

impl<'a> ViewDefinitions<'a> {
    pub fn of(values: &'a StatementValues<'a>, any_time: bool) -> Self {
        ViewDefinitions {
            values: Some(values),
            current_user: Some(values.view.current_user),
            session_params: None,
            any_time,
            volatile: Cell::new(false),
        }
    }

    /// Applies the role's policies, and leaves functions such as `now()` in place of their values.
    pub fn for_role(current_user: &'a str, any_time: bool) -> Self {
        ViewDefinitions {
            any_time,
            current_user: Some(current_user),
            ..ViewDefinitions::default()
        }
    }

    /// For views that need no values of a statement. No policies apply to their inputs.
    pub fn maintained(any_time: bool) -> Self {
        ViewDefinitions {
            any_time,
            ..ViewDefinitions::default()
        }
    }

    fn plan(
        &self,
        catalog: &Catalog,
        id: GlobalId,
        sql: &str,
        current_user: Option<RoleId>,
    ) -> Result<Arc<Mir>, SqlError> {
        let mut mir =
            planner::statement::plan_ordered_query(catalog, id, sql, self.any_time, current_user)?;
        if let Some(params) = self.session_params {
            params.borrow_mut().lift(&mut mir, Lifted::Settings);
        }
        if let Some(values) = self.values {
            self.volatile
                .set(values.put_into_view(&mut mir) | self.volatile.get());
        }
        Ok(Arc::new(mir))
    }
}

impl Definitions for ViewDefinitions<'_> {
    fn query(&self, catalog: &Catalog, id: GlobalId, sql: &str) -> Result<Arc<Mir>, SqlError> {
        let role = self
            .current_user
            .map(|name| Authorizer::of(catalog, name))
            .transpose()?;
        let role = role.filter(|_| !Bug::InlinedViewLosesPolicies.is_active());
        self.plan(catalog, id, sql, role.map(|guard| guard.role_id()))
    }

    fn maintained_query(
        &self,
        catalog: &Catalog,
        id: GlobalId,
        sql: &str,
    ) -> Result<Arc<Mir>, SqlError> {
        self.plan(catalog, id, sql, None)
    }

    fn is_restricted(&self, catalog: &Catalog, view: GlobalId) -> bool {
        let role = self
            .current_user
            .filter(|_| catalog.properties.has_security());
        role.is_some_and(|name| {
            Authorizer::of(catalog, name).map_or(true, |guard| guard.is_restricted([view]))
        })
    }

    fn now(&self) -> Option<ScalarExpr> {
        if let Some(params) = self.session_params {
            return Some(params.borrow_mut().param_for(&NOW));
        }
        let now = self.values?.literal(&Unmaterializable::Now);
        self.volatile.set(true);
        Some(now)
    }

    fn index_key(
        &self,
        catalog: &Catalog,
        on: GlobalId,
        sql: &str,
    ) -> Result<ScalarExpr, SqlError> {
        planner::statement::plan_stored_expr(catalog, on, sql)
    }
}

/// Compiles a plan. The flag tells whether it contains values that are valid only for this
/// statement: then it must not be cached. The plan reads none of the `skipped` arrangements.
pub fn compile(
    mut plan: Plan,
    values: &StatementValues<'_>,
    options: CompileOptions,
    skipped: Skipped,
) -> Result<(Compiled, bool)> {
    let mut compiler = Compiler {
        skipped,
        ..Compiler::new(values, options)
    };
    let random_params = (options.client_params).filter(|index| lift_draws(&mut plan, *index));
    let mut compiled = compiler.compile(plan)?;
    if let Compiled::Dml(dml) = &mut compiled {
        Arc::get_mut(dml).expect("it is new").random_params = random_params;
    }
    let mut params = compiler.session_params.map(RefCell::into_inner);
    if let Some(params) = params.as_mut().filter(|_| compiler.volatile) {
        params.fix_now(values.now);
    }
    let params = params.filter(|params| !params.is_empty()).map(Arc::new);
    match &mut compiled {
        Compiled::Select(select) => {
            Arc::get_mut(select).expect("it is new").session_params = params
        }
        Compiled::Dml(dml) => Arc::get_mut(dml).expect("it is new").session_params = params,
        Compiled::With(with) => Arc::get_mut(with).expect("it is new").session_params = params,
        Compiled::Plan(_) => {}
    }
    Ok((compiled, compiler.volatile))
}

/// Replaces the random numbers of an INSERT or UPDATE by parameters from `index` on. Returns whether it
/// has any.
fn lift_draws(plan: &mut Plan, index: usize) -> bool {
    let rows = match plan {
        Plan::Write(WritePlan::Insert(insert)) => &mut insert.rows,
        Plan::Write(WritePlan::Update(update)) => &mut update.rows,
        _ => return false,
    };
    let mut draws = false;
    let mut lift = |e: &mut ScalarExpr| {
        if let ScalarExpr::Call { args, .. } = e
            && let Some(&ScalarExpr::Unmaterializable(Unmaterializable::Random { call })) =
                args.first()
        {
            let param = index + usize::from(call & SECOND_DRAW != 0);
            args[0] = ScalarExpr::Param(param, SqlType::Int64);
            // The number of the call joins the values from which `random_of` computes.
            args.push(ScalarExpr::literal(
                Datum::Int64(call.into()),
                SqlType::Int64,
            ));
            draws = true;
        }
    };
    rows.visit_mut_post(&mut |node| {
        planner::mir::visit_scalars_mut(node, &mut |root| root.visit_mut_post(&mut lift));
    });
    draws
}

/// Compiles a query into a temporary dataflow.
pub fn compile_dataflow(
    mir: Mir,
    values: &StatementValues<'_>,
    transient: GlobalId,
) -> Result<SelectExec> {
    let options = CompileOptions {
        execution: Execution::Dataflow,
        inline_materialized: false,
        transient,
        client_params: None,
        view_matching: None,
    };
    let mut compiler = Compiler::new(values, options);
    let finishing = Finishing::trivial(mir.arity());
    let exec = compiler.select(mir, finishing, None)?;
    Ok(exec)
}

struct Compiler<'a> {
    values: &'a StatementValues<'a>,
    options: CompileOptions,
    skipped: Skipped,
    /// The statement has AS OF.
    any_time: bool,
    volatile: bool,
    session_params: Option<RefCell<SessionParams>>,
}

impl<'a> Compiler<'a> {
    fn new(values: &'a StatementValues<'a>, options: CompileOptions) -> Self {
        Compiler {
            values,
            options,
            skipped: Skipped::default(),
            any_time: false,
            volatile: false,
            session_params: options
                .client_params
                .map(|count| RefCell::new(SessionParams::after(count))),
        }
    }

    fn compile(&mut self, plan: Plan) -> Result<Compiled> {
        Ok(match plan {
            Plan::Query(QueryPlan::Select(mut select)) => {
                self.resolve_exprs(select.limit.iter_mut().chain(select.offset.iter_mut()));
                self.resolve_exprs(select.as_of.iter_mut().map(|a| &mut a.time));
                for effect in &mut select.effects {
                    match effect {
                        Effect::Sleep(e) => self.resolve(e),
                        Effect::SetConfig { .. }
                        | Effect::ExportSnapshot
                        | Effect::Lock(_)
                        | Effect::Call { .. } => {}
                        Effect::Sequences(calls) => self.resolve_exprs(calls.exprs_mut()),
                        Effect::Steps(steps) => self.resolve_exprs(steps.exprs_mut()),
                    }
                }
                let rows_max = select.rows_max();
                self.any_time |= select.as_of.is_some();
                let locked = select.effects.iter().find_map(Effect::locked_rows);
                let has_other_inputs = locked.is_some_and(|locked| {
                    locked.tables.iter().any(|table| !table.is_alone)
                        || select.mir.depends_on().len() > locked.tables.len()
                });
                let unoptimized =
                    (has_other_inputs || select.as_of.is_some()).then(|| Box::new(select.clone()));
                let for_views = (self.may_match(&select)).then(|| {
                    (
                        select.mir.clone(),
                        select.finishing.clone(),
                        rows_max.clone(),
                    )
                });
                let exec = self.select(select.mir, select.finishing, rows_max)?;
                let view_plans = match for_views {
                    Some((mir, finishing, rows_max)) => {
                        self.view_plans(&exec, mir, &finishing, rows_max)?
                    }
                    None => ViewPlans::default(),
                };
                Compiled::Select(Arc::new(CompiledSelect {
                    exec,
                    view_plans,
                    limit: select.limit,
                    offset: select.offset,
                    as_of: select.as_of,
                    unoptimized,
                    effects: select.effects,
                    desc: Arc::new(select.desc),
                    session_params: None,
                }))
            }
            Plan::Write(WritePlan::Insert(mut p)) => {
                self.resolve_exprs(p.drawn.iter_mut().map(|d| &mut d.value));
                let sequences = self.called(p.sequences);
                let mut dml = self.dml(DmlKind::Insert, p.table, p.rows, p.rules, p.returning)?;
                self.policy_checks(&mut dml, p.checks)?;
                let drawn = p.drawn.iter().map(|d| &d.value);
                let called = sequences.iter().flat_map(SequenceCalls::exprs);
                dml.reads_time |= drawn.chain(called).any(ScalarExpr::contains_mz_now);
                dml.order_by = p.order_by;
                dml.drawn = p.drawn;
                dml.links |= self.has_foreign_keys(p.table);
                dml.sequences = sequences;
                dml.exec.depends_on.extend(p.views);
                let update = p.on_conflict.as_ref().and_then(|on| on.update.as_ref());
                match update {
                    Some(update) => {
                        self.triggers(&mut dml, &[Event::Insert, Event::Update], &update.assigned)?
                    }
                    None => self.triggers(&mut dml, &[Event::Insert], &[])?,
                }
                if let Some(conflict) = p.on_conflict {
                    dml.links |= self.is_referenced(p.table);
                    self.on_conflict(&mut dml, conflict)?;
                }
                if dml.reads_no_relation() {
                    dml.values_row = ValuesRow::of(&dml.exec);
                }
                Compiled::Dml(Arc::new(dml))
            }
            Plan::Write(WritePlan::Update(p)) => {
                let sequences = self.called(p.sequences);
                let rules = &self.values.view.catalog.rules;
                let links = rules.link_columns(p.table, |column| {
                    p.assigned.contains(&column) || p.rules.generated().any(|c| c == column)
                });
                let mut dml = self.dml(DmlKind::Update, p.table, p.rows, p.rules, p.returning)?;
                self.policy_checks(&mut dml, p.checks)?;
                dml.exec.depends_on.extend(p.views);
                dml.links |= links;
                (dml.sequences, dml.finds_locked) = (sequences, p.finds_locked);
                self.triggers(&mut dml, &[Event::Update], &p.assigned)?;
                Compiled::Dml(Arc::new(dml))
            }
            Plan::Write(WritePlan::Delete(p)) => {
                let links = self.is_referenced(p.table);
                let none = RowRules::default();
                let mut dml = self.dml(DmlKind::Delete, p.table, p.rows, none, p.returning)?;
                dml.exec.depends_on.extend(p.views);
                (dml.links, dml.finds_locked) = (links, p.finds_locked);
                self.triggers(&mut dml, &[Event::Delete], &[])?;
                Compiled::Dml(Arc::new(dml))
            }
            Plan::Write(WritePlan::Merge(mut p)) => {
                let drawn = p.clauses.iter_mut().flat_map(|clause| &mut clause.drawn);
                self.resolve_exprs(drawn.map(|d| &mut d.value));
                let sequences = self.called(p.sequences);
                let mut dml = self.dml(DmlKind::Merge, p.table, p.rows, p.rules, None)?;
                self.policy_checks(&mut dml, p.checks)?;
                let called = sequences.iter();
                dml.reads_time |= called
                    .flat_map(SequenceCalls::exprs)
                    .any(ScalarExpr::contains_mz_now);
                dml.sequences = sequences;
                let kinds = [
                    (MergeKind::Insert, Event::Insert),
                    (MergeKind::Update, Event::Update),
                    (MergeKind::Delete, Event::Delete),
                ];
                let named = kinds
                    .into_iter()
                    .filter(|(kind, _)| p.clauses.iter().any(|of| of.kind == *kind));
                let assigned =
                    Vec::from_iter(p.clauses.iter().flat_map(|of| &of.assigned).copied());
                self.triggers(
                    &mut dml,
                    &Vec::from_iter(named.map(|(_, event)| event)),
                    &assigned,
                )?;
                dml.clauses = p.clauses;
                dml.links |= self.has_foreign_keys(p.table) || self.is_referenced(p.table);
                Compiled::Dml(Arc::new(dml))
            }
            Plan::Write(WritePlan::With(plan)) => {
                self.options.view_matching = None;
                let before = self.parts(plan.before)?;
                let main = self.compile(*plan.main)?;
                let after = self.parts(plan.after)?;
                Compiled::With(Arc::new(CompiledWith::new(before, main, after)))
            }
            other => Compiled::Plan(Arc::new(other)),
        })
    }

    fn has_foreign_keys(&self, table: GlobalId) -> bool {
        let rules = &self.values.view.catalog.rules;
        rules.foreign_keys(table).next().is_some()
    }

    fn is_referenced(&self, table: GlobalId) -> bool {
        let rules = &self.values.view.catalog.rules;
        rules.references_to(table).next().is_some()
    }

    fn called(&mut self, mut calls: Option<SequenceCalls>) -> Option<SequenceCalls> {
        self.resolve_exprs(calls.iter_mut().flat_map(SequenceCalls::exprs_mut));
        calls
    }

    pub fn parts(&mut self, written: Vec<WrittenPlan>) -> Result<Vec<CompiledPart>> {
        let part = |written: WrittenPlan| {
            let query = self.compile(written.plan)?;
            let recursion = match written.recursion {
                Some(RecursionPlan { step, is_cut }) => Some(CompiledRecursion {
                    step: self.compile(step)?,
                    is_cut,
                }),
                None => None,
            };
            Ok(CompiledPart {
                returned: written.returned,
                query,
                recursion,
            })
        };
        written.into_iter().map(part).collect()
    }

    fn dml(
        &mut self,
        kind: DmlKind,
        table: GlobalId,
        rows: Mir,
        mut rules: RowRules,
        mut returning: Option<Returning>,
    ) -> Result<CompiledDml> {
        self.resolve_exprs(rules.exprs_mut());
        self.resolve_exprs(returning.iter_mut().flat_map(|r| r.exprs.iter_mut()));
        let reads_time = reads_time(&rows);
        let finishing = Finishing::trivial(rows.arity());
        let exec = self.select(rows, finishing, None)?;
        let has_exclusions = kind != DmlKind::Delete
            && self
                .values
                .view
                .catalog
                .exclusions_on(table)
                .next()
                .is_some();
        Ok(CompiledDml {
            kind,
            table,
            exec,
            values_row: None,
            order_by: vec![],
            drawn: vec![],
            sequences: None,
            rules: Arc::new(rules),
            checks: vec![],
            triggers: None,
            conflict: None,
            clauses: vec![],
            returning,
            links: has_exclusions,
            has_exclusions,
            finds_locked: false,
            reads_time,
            random_params: None,
            session_params: None,
        })
    }

    fn triggers(
        &mut self,
        dml: &mut CompiledDml,
        events: &[Event],
        assigned: &[usize],
    ) -> Result<()> {
        let (view, mode) = (self.values.view, self.values.firing);
        let Some(table) = view.catalog.item(dml.table) else {
            return Ok(());
        };
        dml.triggers = TableTriggers::plan(view, table, events, assigned, mode)?.map(Arc::new);
        // A trigger may give any column another value.
        if dml.kind != DmlKind::Delete && dml.triggers.as_ref().is_some_and(|of| of.change_rows()) {
            let mut rules = RowRules::new(view.catalog, table, &|_| true)?;
            self.resolve_exprs(rules.exprs_mut());
            dml.rules = Arc::new(rules);
            dml.links |= self.has_foreign_keys(dml.table)
                || events.contains(&Event::Update) && self.is_referenced(dml.table);
        }
        Ok(())
    }

    fn policy_checks(&mut self, dml: &mut CompiledDml, checks: Vec<PolicyCheck>) -> Result<()> {
        for PolicyCheck {
            rows,
            violations,
            errors,
        } in checks
        {
            dml.reads_time |= reads_time(&violations);
            let violations = self.select(violations, Finishing::trivial(1), None)?;
            dml.exec.depends_on.extend(&violations.depends_on);
            dml.checks
                .push(CompiledCheck::new(rows, violations, errors));
        }
        Ok(())
    }

    fn on_conflict(&mut self, dml: &mut CompiledDml, plan: ConflictPlan) -> Result<()> {
        let (mut update, mut sequences) = (None, None);
        if let Some(plan) = plan.update {
            dml.reads_time |= reads_time(&plan.rows);
            let finishing = Finishing::trivial(plan.rows.arity());
            let exec = self.select(plan.rows, finishing, None)?;
            sequences = self.called(plan.sequences);
            update = Some(match sequences {
                Some(_) => UpdatedRows::Query(Box::new(exec)),
                None => UpdatedRows::new(exec),
            });
        }
        dml.conflict = Some(CompiledConflict {
            arbiters: plan.arbiters.into_iter().map(|key| key as u32).collect(),
            exclusions: plan.exclusions,
            update,
            sequences,
        });
        Ok(())
    }

    /// Optimizes a query, and its stages.
    fn select(
        &mut self,
        mut mir: Mir,
        finishing: Finishing,
        rows_max: Option<ScalarExpr>,
    ) -> Result<SelectExec> {
        let stages = stages::split(&mut mir)?;
        let mut exec = self.optimize(mir, finishing, rows_max)?;
        for Stage {
            input,
            mut steps,
            relation,
        } in stages
        {
            self.resolve_exprs(steps.exprs_mut());
            let input = self.optimize(input, Finishing::trivial(steps.width), None)?;
            exec.depends_on.extend(&input.depends_on);
            exec.stages.push(Stage {
                input,
                steps,
                relation,
            });
        }
        Ok(exec)
    }

    /// Whether views may answer the query.
    fn may_match(&self, select: &SelectPlan) -> bool {
        let has_writes = !self.skipped.written.is_empty();
        (self.options.view_matching).is_some_and(|of| of != ViewMatching::Off || has_writes)
            && self.options.execution == Execution::Auto
            && select.effects.is_empty()
            && select.as_of.is_none()
            && has_views(&select.mir, self.values.view)
    }

    /// The plans over views of a query whose table plan is `exec`.
    fn view_plans(
        &mut self,
        exec: &SelectExec,
        mir: Mir,
        finishing: &Finishing,
        rows_max: Option<ScalarExpr>,
    ) -> Result<ViewPlans> {
        // No view is faster than the lookup of a key.
        if !matches!(exec.path, SelectPath::Batch { .. }) || exec.calls_routines() {
            return Ok(ViewPlans::default());
        }
        let planner = ViewPlanner {
            values: self.values,
            matching: self.options.view_matching.unwrap_or_default(),
            written: self.skipped.written.clone(),
        };
        self.with_optimizer(mir, rows_max, |mir, oracle, options| {
            planner.plans((mir, finishing), exec, oracle, options)
        })
    }

    fn optimize(
        &mut self,
        mir: Mir,
        finishing: Finishing,
        rows_max: Option<ScalarExpr>,
    ) -> Result<SelectExec> {
        let mut exec = self.with_optimizer(mir, rows_max, |mir, oracle, options| {
            optimize_select(mir, finishing, &oracle, options)
        })?;
        // The session itself has their rows.
        exec.depends_on.retain(|id| !is_session_relation(*id));
        if let SelectPath::Dataflow { .. } = exec.path {
            self.values.view.cluster(None)?;
        }
        Ok(exec)
    }

    /// Puts the statement's values into a plan, and passes that to the optimizer.
    fn with_optimizer<T>(
        &mut self,
        mut mir: Mir,
        rows_max: Option<ScalarExpr>,
        optimize: impl FnOnce(Mir, CatalogOracle<'_>, &SelectOptions) -> Result<T>,
    ) -> Result<T> {
        if let Some(params) = &mut self.session_params {
            params.get_mut().lift(&mut mir, Lifted::SettingsAndNow);
        }
        self.volatile |= self.values.put_into(&mut mir);
        let view = self.values.view;
        let cluster = view.cluster(None).map(|c| c.id);
        let definitions = ViewDefinitions {
            session_params: self.session_params.as_ref(),
            ..ViewDefinitions::of(self.values, self.any_time)
        };
        let mut oracle = CatalogOracle::new(view.catalog, &definitions);
        oracle.hidden.clone_from(self.values.hidden);
        oracle.built = Some(self.values.built);
        oracle.skipped.clone_from(&self.skipped.exports);
        oracle.shielded.clone_from(&self.skipped.failed);
        let check = plan_check(self.values.cancel);
        oracle.check = &check;
        let options = SelectOptions {
            // The session's CLUSTER may have been dropped: only statements that need it fail.
            cluster: cluster.unwrap_or(repr::ClusterId(0)),
            execution: self.options.execution,
            inline_materialized: self.options.inline_materialized,
            reads_past: self.any_time,
            transient: self.options.transient,
            rows_max,
        };
        let long =
            has_costly_constants(&mir) || select_size(&mir, &oracle, &options) > INLINE_NODES;
        let optimized =
            crate::blocking::block_in_place_if(long, || optimize(mir, oracle, &options))?;
        // If the evaluation of a constant was cancelled, the plan has an error in its place.
        self.values.cancel.check()?;
        self.volatile |= definitions.volatile.get();
        Ok(optimized)
    }

    fn resolve_exprs<'e>(&mut self, exprs: impl Iterator<Item = &'e mut ScalarExpr>) {
        exprs.for_each(|e| self.resolve(e));
    }

    fn resolve(&mut self, expr: &mut ScalarExpr) {
        self.volatile |= self.values.put_into_scalar(expr);
    }
}

/// Lets the optimizer check whether the statement was cancelled.
pub fn plan_check(cancel: &CancelHandle) -> impl Fn() -> Result<(), SqlError> {
    || cancel.check()
}

/// Evaluates an expression without columns. `time` is the value of `mz_now()`.
pub fn evaluate_constant<T>(
    expr: &ScalarExpr,
    params: &[(Row, SqlType)],
    time: Timestamp,
    ctx: &plan::scalar::EvalCtx,
    read: impl FnOnce(Datum<'_>) -> Result<T>,
) -> Result<T> {
    let mut bound = expr.clone();
    bound.bind(params);
    bound.fix_time(time);
    let arena = repr::RowArena::new();
    let datum = plan::guarded(|| bound.eval(ctx, &[], &arena))?;
    read(datum)
}
