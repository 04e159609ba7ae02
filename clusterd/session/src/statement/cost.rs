//! Estimates how long a query takes on this node. `block_in_place` costs more than most INSERTs, so
//! only queries that may delay the other tasks of the thread run in it.

use crate::statement::compiled::Compiled;
use optimizer::optimize::SelectPath;
use plan::ScalarExpr;

/// Up to this many constant rows are evaluated without `block_in_place`.
pub const SMALL_ROWS: usize = 100;

/// Whether a plan reads nothing, has few rows and computes little, so that it does not block the
/// thread for long.
pub fn is_small(mir: &plan::Mir) -> bool {
    let (mut rows, mut bounded) = (0, true);
    mir.visit(&mut |node| match node {
        plan::Mir::Constant {
            rows: Ok(constant), ..
        } => rows += constant.len(),
        plan::Mir::Map { scalars, .. } => bounded &= scalars.iter().all(is_cheap),
        plan::Mir::Filter { predicates, .. } => bounded &= predicates.iter().all(is_cheap),
        plan::Mir::Constant { rows: Err(_), .. }
        | plan::Mir::Project { .. }
        | plan::Mir::Union { .. }
        | plan::Mir::Negate { .. }
        | plan::Mir::ArrangeBy { .. }
        | plan::Mir::Barrier { .. } => {}
        // A binding that is used twice doubles its rows, and the next binding can double them
        // again.
        plan::Mir::Let { .. }
        | plan::Mir::Get { .. }
        | plan::Mir::FlatMap { .. }
        | plan::Mir::Join { .. }
        | plan::Mir::Reduce { .. }
        | plan::Mir::TopK { .. }
        | plan::Mir::Threshold { .. }
        | plan::Mir::Recursive { .. }
        | plan::Mir::Window { .. } => bounded = false,
    });
    bounded && rows <= SMALL_ROWS
}

/// Whether a write computes few rows from its parameters, or from those that it finds by their keys.
pub fn is_quick(compiled: &Compiled) -> bool {
    compiled.exec().is_some_and(|exec| match &exec.path {
        SelectPath::Constant { .. } | SelectPath::Lookup { .. } => true,
        SelectPath::Batch { mir, .. } => is_small(mir),
        SelectPath::Peek { .. } | SelectPath::Dataflow { .. } => false,
    })
}

/// Whether the plan has calls with constant arguments that may take long. They are evaluated by the
/// optimizer.
pub fn has_costly_constants(mir: &plan::Mir) -> bool {
    let mut found = false;
    mir.visit(&mut |node| {
        planner::mir::visit_scalars(node, &mut |scalar| {
            scalar.visit(&mut |e| {
                if let ScalarExpr::Call { args, .. } = e {
                    found |= args.iter().all(ScalarExpr::is_constant) && !is_cheap(e);
                }
            });
        });
    });
    found
}

/// Whether an expression takes no more than linear time in the size of its arguments: casts, logic,
/// comparisons and simple arithmetic.
pub fn is_cheap(expr: &ScalarExpr) -> bool {
    const FAMILIES: [&str; 9] = [
        "cast_",
        "apply_typmod",
        "fit_typmod",
        "is_",
        "int2",
        "int4",
        "int8",
        "float4",
        "float8",
    ];
    const OTHERS: [&str; 30] = [
        "random_of",
        "uuid_of_random",
        "with_operands",
        "operand",
        "bpchareq",
        "key_canonical",
        "make_record",
        "lower",
        "upper",
        "jsonb_object_field",
        "jsonb_object_field_text",
        "eq",
        "ne",
        "lt",
        "le",
        "gt",
        "ge",
        "relabel",
        "text_to_value",
        "not",
        "and",
        "or",
        "coalesce",
        "numeric_add",
        "numeric_sub",
        "numeric_mul",
        "numeric_uminus",
        "decimal_add",
        "decimal_sub",
        "decimal_mul",
    ];
    let mut cheap = true;
    expr.visit(&mut |e| {
        if let ScalarExpr::Call { func, .. } = e {
            let name = func.name();
            cheap &= OTHERS.contains(&name) || FAMILIES.iter().any(|f| name.starts_with(f));
        }
    });
    cheap
}

#[cfg(test)]
mod tests {
    use super::*;
    use plan::Mir;
    use plan::scalar::Func;
    use repr::{Row, SqlType};

    fn values(rows: usize, scalar: ScalarExpr) -> Mir {
        let constant = Mir::Constant {
            rows: Ok(vec![(Row::pack_slice(&[]), 1); rows]),
            types: vec![],
        };
        Mir::Map {
            input: Box::new(constant),
            scalars: vec![scalar],
        }
    }

    fn call(name: &str, arg: ScalarExpr) -> ScalarExpr {
        ScalarExpr::Call {
            func: Func::get(name),
            args: vec![arg.clone(), arg],
            ty: SqlType::Text,
        }
    }

    #[test]
    fn what_is_small_has_few_rows_and_nothing_costly() {
        let param = ScalarExpr::Param(0, SqlType::Int32);
        let plain = call("int4pl", call("cast_from_text", param.clone()));
        assert!(is_small(&values(SMALL_ROWS, plain.clone())));
        assert!(!is_small(&values(SMALL_ROWS + 1, plain.clone())));
        assert!(!is_small(&values(1, call("int4pl", call("repeat", param)))));
        let bound = Mir::Let {
            id: 0,
            value: Box::new(values(1, plain.clone())),
            body: Box::new(values(1, plain)),
        };
        assert!(!is_small(&bound));
    }
}
