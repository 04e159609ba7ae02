//! Turns a bound on `row_number()` into a TopK below the Window. Predicate pushdown calls this.
//!
//! ```text
//! Filter n <= 3                                 Window by a, order by b: n = row_number()
//!   Window by a, order by b:            ->        TopK by a, order by b, limit 3
//!       n = row_number()                            t
//!     t
//! ```
//!
//! The first rows of a partition have the same numbers and ranks without the later ones. So it
//! applies only if every function of the Window is `row_number`, `rank` or `dense_rank`; others may
//! read later rows. The bound must not depend on the row. A predicate `n = 3` is still applied
//! above the Window.

use plan::scalar::{EvalCtx, Func};
use plan::{Mir, ScalarExpr, WindowExpr, WindowFunc};
use planner::mir::{boxed, expr};
use repr::{Datum, SqlType};

/// The window over the rows that a predicate on their number can keep, and the predicates that are
/// still to be applied.
pub fn first_rows(window: Mir, mut predicates: Vec<ScalarExpr>) -> (Mir, Vec<ScalarExpr>) {
    let Mir::Window {
        input,
        partition_key,
        order_key,
        functions,
    } = &window
    else {
        return (window, predicates);
    };
    // Pushdown runs in every round: do not add a second TopK.
    let is_cut = matches!(
        &**input,
        Mir::TopK { group_key, order_key: order, offset: 0, .. }
            if group_key == partition_key && order == order_key
    );
    if is_cut || !functions.iter().all(ignores_later_rows) {
        return (window, predicates);
    }
    let arity = input.arity();
    let is_number = |c: usize| {
        let function = c.checked_sub(arity).and_then(|i| functions.get(i));
        function.is_some_and(|f| f.func == WindowFunc::RowNumber)
    };
    let mut limits = predicates
        .iter()
        .enumerate()
        .filter_map(|(i, p)| limit(p, &is_number).map(|limit| (i, limit)));
    let Some((i, (limit, is_implied))) = limits.next() else {
        return (window, predicates);
    };
    drop(limits);
    if is_implied {
        predicates.remove(i);
    }
    let first = Mir::TopK {
        input: input.clone(),
        group_key: partition_key.clone(),
        order_key: order_key.clone(),
        limit: Some(limit),
        offset: 0,
    };
    let window = Mir::Window {
        input: boxed(first),
        partition_key: partition_key.clone(),
        order_key: order_key.clone(),
        functions: functions.clone(),
    };
    (window, predicates)
}

/// Whether a Window lies on another one, as the windows of one SELECT do: with no filter between
/// them, with the columns in the same order, and without reading a function of a window below.
pub fn is_stacked(window: &Mir) -> bool {
    let Mir::Window {
        input,
        partition_key,
        order_key,
        functions,
    } = window
    else {
        return false;
    };
    let Some(computed) = window_columns(input) else {
        return false;
    };
    let keys = partition_key
        .iter()
        .copied()
        .chain(order_key.iter().map(|term| term.column));
    !keys
        .chain(functions.iter().flat_map(WindowExpr::columns))
        .any(|c| computed[c])
}

/// For each column, whether it is a function of the stack of windows at the top of the plan.
fn window_columns(mir: &Mir) -> Option<Vec<bool>> {
    match mir {
        Mir::Window {
            input, functions, ..
        } => {
            let mut columns = window_columns(input).unwrap_or_else(|| vec![false; input.arity()]);
            columns.extend(functions.iter().map(|_| true));
            Some(columns)
        }
        Mir::Project { input, outputs } if outputs.is_sorted() => {
            let columns = window_columns(input)?;
            Some(outputs.iter().map(|c| columns[*c]).collect())
        }
        Mir::Map { input, scalars } => {
            let mut columns = window_columns(input)?;
            columns.extend(scalars.iter().map(|_| false));
            let is_read = scalars
                .iter()
                .flat_map(ScalarExpr::support)
                .any(|c| columns[c]);
            (!is_read).then_some(columns)
        }
        _ => None,
    }
}

/// Whether the function's value is the same if all later rows are gone.
fn ignores_later_rows(function: &WindowExpr) -> bool {
    matches!(
        function.func,
        WindowFunc::RowNumber | WindowFunc::Rank | WindowFunc::DenseRank
    )
}

/// The number of rows that the predicate can keep, and whether it keeps all of those.
fn limit(predicate: &ScalarExpr, is_number: &dyn Fn(usize) -> bool) -> Option<(ScalarExpr, bool)> {
    let ScalarExpr::Call { func, args, .. } = predicate else {
        return None;
    };
    let [ScalarExpr::Column(c), n] = args.as_slice() else {
        return None;
    };
    if !is_number(*c) || !expr::is_row_independent(n) {
        return None;
    }
    let int8 = |n| ScalarExpr::literal(Datum::Int64(n), SqlType::Int64);
    let (more_than, count, is_implied) = match func.name() {
        "le" => (0, n.clone(), true),
        "eq" => (0, n.clone(), n.as_literal() == Some(Datum::Int64(1))),
        "lt" => {
            let args = vec![n.clone(), int8(1)];
            (
                1,
                ScalarExpr::call(Func::get("int8mi"), args, SqlType::Int64),
                true,
            )
        }
        _ => return None,
    };
    // No row for NULL, and none for what is not positive.
    let args = vec![n.clone(), int8(more_than)];
    let mut limit = ScalarExpr::If {
        cond: Box::new(ScalarExpr::call(Func::get("gt"), args, SqlType::Bool)),
        then: Box::new(count),
        els: Box::new(int8(0)),
    };
    limit.fold(&EvalCtx::default());
    Some((limit, is_implied))
}
