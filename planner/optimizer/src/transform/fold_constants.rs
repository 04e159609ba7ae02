//! Constant folding: evaluates operators whose inputs are constants, and propagates empty inputs
//! upwards.
//!
//! ```text
//! Filter x > 1 (Constant (1), (2))     ->     Constant (2)
//! Join (t, Filter false (u))           ->     Constant, no rows
//! ```
//!
//! The reference interpreter computes the rows, so they are right by definition. An evaluation
//! error is stored in the constant, not raised here. An empty input makes a Reduce empty too:
//! decorrelation adds the row of an aggregate without GROUP BY separately.
//!
//! An operator is not evaluated if it depends on parameters, the session or the catalog, if it is a
//! recursion, or if its result is too large.

use plan::eval::{Collections, Env, Limits};
use plan::mir::RecursionKind;
use plan::scalar::EvalCtx;
use plan::{Mir, ScalarExpr};
use planner::mir::empty;
use repr::{Diff, GlobalId, Row, SqlError, SqlState};
use std::sync::Arc;

/// A constant of more rows is left to execution: plans stay small.
const ROWS_MAX: usize = 1000;
const BYTES_MAX: usize = 256 * 1024;

pub fn fold_constants(mir: Mir) -> Mir {
    let mut mir = mir;
    for child in mir.children_mut() {
        *child = fold_constants(child.take());
    }
    if is_empty_result(&mir) {
        return empty(mir.types());
    }
    if let Some(only) = single_union(&mut mir) {
        return only;
    }
    if is_foldable(&mir)
        && let Some(rows) = evaluate(&mir)
    {
        return Mir::Constant {
            rows,
            types: mir.types(),
        };
    }
    mir
}

pub fn is_empty(mir: &Mir) -> bool {
    matches!(mir, Mir::Constant { rows: Ok(rows), .. } if rows.is_empty())
}

fn is_empty_result(mir: &Mir) -> bool {
    match mir {
        Mir::Constant { .. } | Mir::Get { .. } | Mir::Let { .. } => false,
        Mir::Filter { input, predicates } => {
            is_empty(input) || predicates.iter().any(planner::mir::expr::is_never_true)
        }
        Mir::Project { input, .. }
        | Mir::Map { input, .. }
        | Mir::FlatMap { input, .. }
        | Mir::Reduce { input, .. }
        | Mir::Negate { input }
        | Mir::Threshold { input }
        | Mir::ArrangeBy { input, .. }
        | Mir::Barrier { input }
        | Mir::Window { input, .. } => is_empty(input),
        Mir::TopK { input, limit, .. } => {
            is_empty(input)
                || limit
                    .as_ref()
                    .is_some_and(|l| l.as_literal() == Some(repr::Datum::Int64(0)))
        }
        Mir::Join { inputs, .. } => inputs.iter().any(is_empty),
        Mir::Recursive {
            id,
            base,
            step,
            kind,
            ..
        } => match kind {
            RecursionKind::UnionAll | RecursionKind::Union => {
                is_empty(base) && step.is_empty_without(*id)
            }
            // A fixpoint's step also runs on an empty input.
            RecursionKind::Fixpoint(_) => false,
        },
        Mir::Union { inputs } => inputs.iter().all(is_empty),
    }
}

/// Drops empty inputs of a union; a union of one is that one.
fn single_union(mir: &mut Mir) -> Option<Mir> {
    let Mir::Union { inputs } = mir else {
        return None;
    };
    inputs.retain(|input| !is_empty(input));
    if inputs.len() == 1 {
        inputs.pop()
    } else {
        None
    }
}

/// Whether the node's inputs are small constants and its expressions depend on nothing but rows.
fn is_foldable(mir: &Mir) -> bool {
    let constants = mir.children().iter().all(|c| matches!(c, Mir::Constant { rows, .. } if rows.as_ref().is_ok_and(|r| r.len() <= ROWS_MAX)));
    let operator = match mir {
        Mir::Constant { .. }
        | Mir::Get { .. }
        | Mir::Let { .. }
        | Mir::ArrangeBy { .. }
        | Mir::Barrier { .. } => false,
        // A recursion may not terminate.
        Mir::Recursive { .. } => false,
        Mir::FlatMap { func, .. } => !func.reads_catalog(),
        Mir::Project { .. }
        | Mir::Map { .. }
        | Mir::Filter { .. }
        | Mir::Join { .. }
        | Mir::Reduce { .. }
        | Mir::TopK { .. }
        | Mir::Negate { .. }
        | Mir::Threshold { .. }
        | Mir::Union { .. }
        | Mir::Window { .. } => true,
    };
    constants && operator && !depends_on_execution(mir)
}

fn depends_on_execution(mir: &Mir) -> bool {
    let mut found = false;
    planner::mir::visit_scalars(mir, &mut |e| {
        e.visit(&mut |e| {
            found |= match e {
                ScalarExpr::Param(..) | ScalarExpr::Unmaterializable(_) => true,
                ScalarExpr::Call { func, .. } => func.session_dependent(),
                ScalarExpr::Column(_) | ScalarExpr::Literal(..) | ScalarExpr::If { .. } => false,
            };
        });
    });
    found
}

type Rows = Result<Vec<(Row, Diff)>, SqlError>;

/// A constant plan reads no collection.
struct NoCollections;

impl Collections for NoCollections {
    fn rows(&self, id: GlobalId) -> Result<Arc<Vec<(Row, Diff)>>, SqlError> {
        Err(SqlError::new(
            SqlState::INTERNAL_ERROR,
            format!("a constant plan reads {id}"),
        ))
    }
}

/// The operator's rows, unless they are too many.
fn evaluate(mir: &Mir) -> Option<Rows> {
    let limits = Limits {
        rows_max: ROWS_MAX,
        bytes_max: BYTES_MAX,
        ..Limits::NONE
    };
    let env = Env {
        collections: &NoCollections,
        ctx: &EvalCtx::default(),
        limits,
        time: None,
    };
    let rows = plan::eval::eval_in_order(mir, &env);
    let over_limit = rows
        .as_ref()
        .is_err_and(|error| error.sqlstate == SqlState::OUT_OF_MEMORY);
    (!over_limit).then_some(rows)
}
