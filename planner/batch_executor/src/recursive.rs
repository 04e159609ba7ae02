//! A plan that reads its own rows: they go on as they are found, so that whoever has enough of them
//! ends the recursion.

pub(super) mod partition;

use super::keyed::KeyTable;
use super::memory::Reservation;
use super::pipeline::{Pipeline, RowBuffer, Source};
use super::restriction::Restriction;
use super::scope::Scope;
use super::spill::spool::Materialized;
use super::{Next, Query, RowSink};
use plan::mfp::Mfp;
use plan::mir::{Id, Mir, RecursionLimit};
use repr::{ColumnType, Diff, Row, RowArena, RowPacker, RowRef, SqlError, SqlType};
use std::sync::Arc;

pub(super) struct Recursion<'q> {
    id: u64,
    base: Pipeline<'q>,
    step: &'q Mir,
    /// What was bound around it.
    scope: Scope<'q>,
    /// The types by which rows are equal to earlier ones and left out.
    distinct: Option<Vec<SqlType>>,
}

/// Rows that were found before, in the form that is identical for equal ones.
struct DistinctRows<'r> {
    types: &'r [SqlType],
    rows: KeyTable,
    form: RowPacker,
    held: Reservation,
}

impl DistinctRows<'_> {
    fn is_new(&mut self, row: RowRef<'_>) -> Result<bool, SqlError> {
        let arena = RowArena::new();
        self.form.clear();
        for (value, ty) in row.iter().zip(self.types) {
            self.form.push(value.key_canonical(ty, &arena));
        }
        let form = self.form.as_row_ref();
        let (_, is_new) = self.rows.number(form);
        if is_new {
            self.held.add(form.byte_len() + KeyTable::ROW_BYTES)?;
        }
        Ok(is_new)
    }
}

impl<'q> Query<'q> {
    pub(super) fn recursive(
        &mut self,
        id: u64,
        base: &'q Mir,
        step: &'q Mir,
        distinct: Option<&[ColumnType]>,
        only: &Restriction,
    ) -> Result<Pipeline<'q>, SqlError> {
        let base = self.build(base, only)?;
        let base = self.ensure_consolidated(base)?;
        let types = |types: &[ColumnType]| types.iter().map(|t| t.ty.without_typmod()).collect();
        Ok(Pipeline::new(Source::Recursive(Box::new(Recursion {
            id,
            base,
            step,
            scope: self.scope.clone(),
            distinct: distinct.map(types),
        }))))
    }

    /// Shows the rows of the base, then those of each step.
    pub(super) fn repeat(
        &self,
        recursion: &Recursion<'_>,
        sink: RowSink<'_>,
    ) -> Result<Next, SqlError> {
        let types = recursion.distinct.as_deref();
        let mut seen = types.map(|types| DistinctRows {
            types,
            rows: KeyTable::default(),
            form: RowPacker::new(),
            held: self.memory.held(),
        });
        let mut take = |row: RowRef<'_>, diff: Diff, last: &mut RowBuffer| {
            let diff = match &mut seen {
                None => diff,
                Some(seen) => {
                    if seen.is_new(row)? {
                        1
                    } else {
                        return Ok(Next::More);
                    }
                }
            };
            last.push(row, diff)?;
            sink(row, diff)
        };
        let mut last = RowBuffer::new(&self.memory);
        let base = &recursion.base;
        if self.run(base, &mut |row, diff| take(row, diff, &mut last))? == Next::Enough {
            return Ok(Next::Enough);
        }
        // The step runs at least once, unless it is known to make no rows of no rows.
        if last.rows.is_empty() && recursion.step.is_empty_without(recursion.id) {
            return Ok(Next::More);
        }
        let step = StepPlan::new(recursion.id, recursion.step.clone(), &recursion.scope);
        let mut steps = self.steps(&step, &recursion.scope);
        loop {
            self.runner.spend(0)?;
            let step = steps.next(Arc::new(last))?;
            last = RowBuffer::new(&self.memory);
            let mut take = |row: RowRef<'_>, diff: Diff| take(row, diff, &mut last);
            if steps.query.run(&step, &mut take)? == Next::Enough {
                return Ok(Next::Enough);
            }
            if last.rows.is_empty() {
                return Ok(Next::More);
            }
            steps.give_back(step);
        }
    }

    /// Replaces the rows by `base` and `step` until they stay the same. Each round computes all
    /// rows again.
    pub(super) fn fixpoint(
        &self,
        id: u64,
        base: &Mir,
        step: &Mir,
        limit: RecursionLimit,
    ) -> Result<Pipeline<'q>, SqlError> {
        let inputs = vec![base.clone(), step.clone()];
        let step = StepPlan::new(id, Mir::Union { inputs }, &self.scope);
        let mut steps = self.steps(&step, &self.scope);
        let mut rows: Vec<(Row, Diff)> = vec![];
        let mut rounds = 0;
        loop {
            let last = RowBuffer::of(&rows, &self.memory)?;
            if rounds == limit.rounds() {
                return (limit.too_many_rounds()).map_or(Ok(Pipeline::of_rows(last)), Err);
            }
            rounds += 1;
            let step = steps.next(Arc::new(last))?;
            let (mut next, mut held) = (vec![], self.memory.held());
            steps.query.run(&step, &mut |row, diff| {
                let row = row.to_row();
                held.add(size_of::<(Row, Diff)>() + row.heap_bytes())?;
                next.push((row, diff));
                Ok(Next::More)
            })?;
            plan::eval::consolidate(&mut next)?;
            if next == rows {
                return Ok(Pipeline::of_rows(RowBuffer::of(&rows, &self.memory)?));
            }
            rows = next;
        }
    }

    /// `scope` has what is bound around the recursion.
    fn steps<'s>(&'s self, plan: &'s StepPlan, scope: &Scope<'s>) -> Steps<'s> {
        let kept = plan.kept.iter();
        let scope = kept.fold(scope.clone(), |scope, (id, of)| scope.with_value(*id, of));
        let query = Query {
            plan: self.plan,
            env: self.env,
            planner: self.planner,
            runner: self.runner,
            memory: self.memory.clone(),
            scope,
            working: None,
            in_order: self.in_order,
            page_nesting: self.page_nesting,
            page_rows: vec![],
            filtered_rows: vec![],
            subqueries: Default::default(),
            // The steps count as the recursion itself.
            profile: None,
        };
        Steps {
            plan,
            query,
            built: None,
        }
    }
}

/// The step of a recursion, which reads the rows of the step before as local `id`.
struct StepPlan {
    id: u64,
    plan: Mir,
    /// Bindings for the parts that do not depend on those rows, which are computed once.
    kept: Vec<(u64, Mir)>,
    reads_once: bool,
}

impl StepPlan {
    fn new(id: u64, mut plan: Mir, scope: &Scope<'_>) -> StepPlan {
        let mut next_local = scope.id_max().max(id) + 1;
        plan.visit(&mut |node| match node {
            Mir::Get {
                id: Id::Local(id), ..
            }
            | Mir::Let { id, .. }
            | Mir::Recursive { id, .. } => next_local = next_local.max(id + 1),
            _ => {}
        });
        let mut kept = vec![];
        keep_apart(&mut plan, &mut vec![id], &mut next_local, &mut kept);
        let mut reads = 0;
        plan.visit(&mut |node| {
            let read = matches!(node, Mir::Get { id: Id::Local(local), .. } if *local == id);
            reads += usize::from(read);
        });
        StepPlan {
            id,
            plan,
            kept,
            reads_once: reads == 1,
        }
    }
}

/// The steps of a recursion, one after another.
struct Steps<'q> {
    plan: &'q StepPlan,
    query: Query<'q>,
    /// The last step, if the next one can go the same way with other rows.
    built: Option<Pipeline<'q>>,
}

impl<'q> Steps<'q> {
    /// The step that reads these rows.
    fn next(&mut self, rows: Arc<RowBuffer>) -> Result<Pipeline<'q>, SqlError> {
        self.query.working = Some(Arc::clone(&rows));
        if let Some(built) = self.built.take() {
            return Ok(Pipeline {
                source: Source::Rows(rows),
                ..built
            });
        }
        let StepPlan { id, plan, .. } = self.plan;
        let scope = self.query.scope.with_rows(*id, Materialized::Memory(rows));
        let build = |query: &mut Query<'q>| query.build(plan, &Restriction::NONE);
        let step = self.query.in_scope(scope, build)?;
        self.query.ensure_consolidated(step)
    }

    fn give_back(&mut self, step: Pipeline<'q>) {
        // Its only place in the plan is where the rows start from: nothing else was made of them.
        let working = self.query.working.take();
        if let (Source::Rows(read), Some(working)) = (&step.source, &working)
            && self.plan.reads_once
            && Arc::ptr_eq(read, working)
        {
            self.built = Some(step);
        }
    }
}

/// Binds the parts of a plan that read none of these locals, unless they are as quickly read again.
fn keep_apart(
    plan: &mut Mir,
    changing: &mut Vec<u64>,
    next_local: &mut u64,
    kept: &mut Vec<(u64, Mir)>,
) {
    let mut depends = false;
    plan.visit(&mut |node| {
        depends |= matches!(node, Mir::Get { id: Id::Local(id), .. } if changing.contains(id));
    });
    if !depends {
        let base = Mfp::base_of(plan);
        if !matches!(base, Mir::Get { .. } | Mir::Constant { .. }) {
            let id = *next_local;
            *next_local += 1;
            let get = Mir::Get {
                id: Id::Local(id),
                types: plan.types(),
                keys: plan.keys(),
            };
            kept.push((id, std::mem::replace(plan, get)));
        }
        return;
    }
    match plan {
        Mir::Let { id, value, body } => {
            keep_apart(value, changing, next_local, kept);
            changing.push(*id);
            keep_apart(body, changing, next_local, kept);
            changing.pop();
        }
        Mir::Recursive { id, base, step, .. } => {
            keep_apart(base, changing, next_local, kept);
            changing.push(*id);
            keep_apart(step, changing, next_local, kept);
            changing.pop();
        }
        other => {
            let children = other.children_mut().into_iter();
            children.for_each(|child| keep_apart(child, changing, next_local, kept));
        }
    }
}
