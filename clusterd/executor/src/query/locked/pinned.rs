//! The reads of a queue read whose conditions look at other rows of the same table.
//!
//! In `.. from job j where not exists (select from job where lane = j.lane and running) limit 1`, a new
//! job is harmless as a candidate, but a running one in the same lane is not. The reads of the query
//! do not tell these two uses of the table apart. So the query runs once more, *pinned* to the keys
//! that it has returned: the reads of that run are all that makes these rows match.
//!
//! Where it can be found, the locked use of the table is replaced by the returned rows. The other uses then
//! have constants in their conditions, and record the narrowest reads.

use super::Table;
use crate::prepare::compile_part;
use crate::query::read_rows;
use optimizer::optimize::bind_mir;
use plan::mir::Id;
use plan::{Finishing, Mir, ScalarExpr};
use planner::Plan;
use planner::mir::expr;
use planner::plans::{QueryPlan, SelectPlan};
use repr::{RelationDesc, Row, SqlError};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::Compiled;
use session::statement::params::Params;
use session::transaction::failure::Failure;
use session::transaction::reads::Reads;
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A query with more rows keeps its own reads.
const ROWS_MAX: usize = 1_000;

/// `None` if the pinned query cannot be run. It may fail on rows that LIMIT has spared the query.
pub(super) async fn reads(
    attempt: &mut Attempt<'_>,
    (plan, params): (&SelectPlan, &Params),
    tables: &[Table<'_>],
    rows: &[Row],
    point: &ReadPoint,
) -> Option<Reads> {
    if rows.is_empty() || rows.len() > ROWS_MAX {
        return rows.is_empty().then(Reads::default);
    }
    let scope = attempt.txn.reads_mut().open_scope();
    let mut pinned = pin(plan, params, tables, rows);
    for table in tables {
        put_rows(
            attempt,
            &mut pinned.mir,
            &plan.finishing,
            table,
            rows,
            point,
        );
    }
    let ran = run(attempt, pinned, point).await;
    let reads = attempt.txn.reads_mut().close_scope(scope);
    ran.ok().map(|()| reads)
}

async fn run(
    attempt: &mut Attempt<'_>,
    plan: SelectPlan,
    point: &ReadPoint,
) -> Result<(), Failure> {
    let plan = Plan::Query(QueryPlan::Select(plan));
    let Compiled::Select(select) = compile_part(attempt, plan, point)? else {
        return Err(SqlError::internal("a query was not compiled").into());
    };
    read_rows(attempt, &select.exec, &Params::default(), point, None)
        .await
        .map(drop)
}

/// The query without its LIMIT and its locks, for the rows whose key columns have the returned values.
fn pin(plan: &SelectPlan, params: &Params, tables: &[Table<'_>], rows: &[Row]) -> SelectPlan {
    let mir = Arc::unwrap_or_clone(bind_mir(&Arc::new(plan.mir.clone()), params));
    let types = mir.types();
    let keys = tables.iter().filter_map(|table| table.key.as_ref());
    let conditions = keys.flat_map(|(key, _)| &key.places).map(|place| {
        let column = plan.finishing.project[*place];
        let ty = &types[column].ty;
        let equals = |row: &Row| {
            let value = ScalarExpr::literal(row.column(*place), ty.clone());
            expr::eq(ScalarExpr::Column(column), value, ty)
        };
        expr::or(rows.iter().map(equals).collect())
    });
    SelectPlan {
        finishing: Finishing::trivial(types.len()),
        mir: expr::filtered(mir, conditions.collect()),
        limit: None,
        offset: None,
        desc: RelationDesc::default(),
        as_of: None,
        effects: vec![],
    }
}

/// Replaces the locked use of a table by the rows that have the returned keys.
fn put_rows(
    attempt: &Attempt<'_>,
    query: &mut Mir,
    finishing: &Finishing,
    table: &Table<'_>,
    rows: &[Row],
    point: &ReadPoint,
) -> Option<()> {
    let (key, _) = table.key.as_ref()?;
    let locked = source_of(query, finishing.project[*key.places.first()?], &[])?;
    if !matches!(locked, Mir::Get { id, .. } if *id == Id::Global(table.of.table)) {
        return None;
    }
    let (types, locked) = (locked.types(), std::ptr::from_ref(locked));
    let (state, ts) = attempt.txn.snapshot().view(point);
    let (stored, mut found) = (state.shard(table.shard)?.read(CoveredBy::Nothing), vec![]);
    for value in BTreeSet::from_iter(rows.iter().filter_map(|row| table.key_of(&row.unpack()))) {
        let before = found.len();
        stored
            .lookup(key.space as usize, value.as_ref(), ts, |row, count| {
                found.push((row.to_row(), count))
            })
            .ok()?;
        // The transaction's own rows may not be there yet.
        (found.len() > before).then_some(())?;
    }
    let mut constant = Some(Mir::Constant {
        rows: Ok(found),
        types,
    });
    query.visit_mut_post(&mut |node| {
        if let Some(constant) = constant.take_if(|_| std::ptr::eq(node, locked)) {
            *node = constant;
        }
    });
    Some(())
}

/// The only `Get` from which a column has its values. `None` also if other rows of that may decide
/// whether one of them is returned, as below LIMIT.
fn source_of<'a>(node: &'a Mir, column: usize, bindings: &[(u64, &'a Mir)]) -> Option<&'a Mir> {
    match node {
        Mir::Get {
            id: Id::Global(_), ..
        } => Some(node),
        Mir::Get {
            id: Id::Local(read),
            ..
        } => {
            let (_, value) = bindings.iter().rfind(|(id, _)| id == read)?;
            source_of(value, column, bindings)
        }
        Mir::Let { id, value, body } => {
            source_of(body, column, &[bindings, &[(*id, &**value)]].concat())
        }
        Mir::Project { input, outputs } => source_of(input, outputs[column], bindings),
        Mir::Map { input, .. }
        | Mir::FlatMap { input, .. }
        | Mir::Filter { input, .. }
        | Mir::Negate { input }
        | Mir::Barrier { input } => source_of(
            input,
            Some(column).filter(|at| *at < input.arity())?,
            bindings,
        ),
        Mir::Join { inputs, .. } => {
            let mut columns = inputs
                .iter()
                .flat_map(|input| (0..input.arity()).map(move |at| (input, at)));
            columns
                .nth(column)
                .and_then(|(input, at)| source_of(input, at, bindings))
        }
        Mir::Union { inputs } => {
            let mut sources = inputs
                .iter()
                .map(|input| source_of(input, column, bindings));
            let first = sources.next()??;
            sources
                .all(|other| other.is_some_and(|other| std::ptr::eq(first, other)))
                .then_some(first)
        }
        Mir::Constant { .. }
        | Mir::Reduce { .. }
        | Mir::TopK { .. }
        | Mir::Threshold { .. }
        | Mir::ArrangeBy { .. }
        | Mir::Recursive { .. }
        | Mir::Window { .. } => None,
    }
}
