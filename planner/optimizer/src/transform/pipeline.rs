//! The order in which the rewrites run.
//!
//! Bindings get unique ids, and dependent joins are simplified. Then the rewrites of [`LOGICAL`]
//! repeat until the plan stops changing, because one often enables another. Each preserves the
//! result, so it is safe to stop after [`ROUNDS_MAX`] rounds. Those of [`FINAL`] run once: a
//! subplan that is shared too early can no longer be optimized for each reader.
//!
//! A plan that reads no relation is only fused and folded.

use crate::transform::column_demand::column_demand;
use crate::transform::cse::common_subplans;
use crate::transform::dependent_joins::dependent_joins;
use crate::transform::equivalences::equivalences;
use crate::transform::fold_constants::fold_constants;
use crate::transform::fuse::fuse;
use crate::transform::inline_lets::{inline_lets, unique_locals};
use crate::transform::join_fusion::join_fusion;
use crate::transform::predicate_pushdown::predicate_pushdown;
use crate::transform::reduce_elision::reduce_elision;
use crate::transform::share_aggregates::share_aggregates;
use crate::transform::sum_scale::sum_scale;
use crate::transform::topk_elision::topk_elision;
use crate::transform::union_cancel::union_cancel;
use plan::Mir;
use std::convert::Infallible;

/// A plan that still changes after so many rounds is taken as it is.
pub const ROUNDS_MAX: usize = 12;

/// One rewrite of the whole plan.
pub type Rewrite = fn(Mir) -> Mir;

macro_rules! in_place {
    ($f:path) => {
        |mut mir| {
            $f(&mut mir);
            mir
        }
    };
}

/// The rewrites that are repeated until nothing changes, by name.
pub const LOGICAL: &[(&str, Rewrite)] = &[
    ("inline_lets", in_place!(inline_lets)),
    ("fuse", fuse),
    ("fold_constants", fold_constants),
    ("union_cancel", in_place!(union_cancel)),
    ("join_fusion", in_place!(join_fusion)),
    ("predicate_pushdown", predicate_pushdown),
    ("equivalences", in_place!(equivalences)),
    ("reduce_elision", in_place!(reduce_elision)),
    ("topk_elision", in_place!(topk_elision)),
    ("share_aggregates", in_place!(share_aggregates)),
    ("column_demand", column_demand),
];

/// The rewrites that end the logical phase.
pub const FINAL: &[(&str, Rewrite)] = &[
    ("common_subplans", common_subplans),
    ("column_demand", column_demand),
    ("inline_lets", in_place!(inline_lets)),
    ("fuse", fuse),
    ("sum_scale", in_place!(sum_scale)),
];

/// Applies all logical rewrites.
pub fn optimize(mir: Mir) -> Mir {
    let Ok(mir) = optimize_while(mir, || Ok::<(), Infallible>(()));
    mir
}

/// As [`optimize`]; `check` is asked before each rewrite, and its error ends the work.
pub fn optimize_while<E>(mut mir: Mir, check: impl Fn() -> Result<(), E>) -> Result<Mir, E> {
    unique_locals(&mut mir, &mut 0);
    mir = dependent_joins(mir);
    if mir.depends_on().is_empty() {
        return Ok(optimize_constant(mir));
    }
    for _ in 0..ROUNDS_MAX {
        let before = mir.clone();
        for (_, rewrite) in LOGICAL {
            check()?;
            mir = rewrite(mir);
        }
        if mir == before {
            break;
        }
    }
    for (_, rewrite) in FINAL {
        check()?;
        mir = rewrite(mir);
    }
    Ok(mir)
}

/// A plan that reads nothing is only evaluated: an INSERT of many rows should not be rewritten over
/// and over.
fn optimize_constant(mut mir: Mir) -> Mir {
    inline_lets(&mut mir);
    fold_constants(fuse(mir))
}
