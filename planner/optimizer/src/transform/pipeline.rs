//! The order in which the rewrites run.
//!
//! Bindings get unique ids, and guards and dependent joins are simplified. Then the rewrites of [`LOGICAL`]
//! repeat until the plan stops changing, because one often enables another. Each preserves the
//! result, so it is safe to stop after [`ROUNDS_MAX`] rounds. The rewrites of [`FINAL`] run once: a
//! subplan that is shared too early can no longer be optimized for each reader.
//!
//! A maintained plan goes through those of [`MAINTAINED`] before the final ones. They spend state
//! to make updates cheap, which a query that runs once has no use for. Each runs once, and if it
//! changes the plan, the logical rewrites follow again.
//!
//! A plan whose rows never change is only fused and folded.

use crate::transform::Maintenance;
use crate::transform::array_joins::array_joins;
use crate::transform::asof_joins::asof_joins;
use crate::transform::band_joins::band_joins;
use crate::transform::barriers::barriers;
use crate::transform::column_demand::column_demand;
use crate::transform::constant_joins::constant_joins;
use crate::transform::cse::common_subplans;
use crate::transform::dependent_joins::dependent_joins;
use crate::transform::eager_aggregation::eager_aggregation;
use crate::transform::equivalences::equivalences;
use crate::transform::fold_constants::fold_constants;
use crate::transform::fuse::fuse;
use crate::transform::grouping_sets::grouping_sets;
use crate::transform::inline_lets::{inline_lets, unique_locals};
use crate::transform::join_fusion::join_fusion;
use crate::transform::late_columns::late_columns;
use crate::transform::late_dimensions::late_dimensions;
use crate::transform::left_join_chains::left_join_chains;
use crate::transform::needless_guards::needless_guards;
use crate::transform::null_safe_joins::null_safe_joins;
use crate::transform::or_joins::or_joins;
use crate::transform::panes::panes;
use crate::transform::partition_summaries::partition_summaries;
use crate::transform::predicate_pushdown::predicate_pushdown;
use crate::transform::range_bounds::range_bounds;
use crate::transform::rank_demand::rank_demand;
use crate::transform::reduce_elision::reduce_elision;
use crate::transform::share_aggregates::share_aggregates;
use crate::transform::subquery_keys::{Joins, subquery_keys};
use crate::transform::sum_scale::sum_scale;
use crate::transform::time_pullup::time_pullup;
use crate::transform::topk_elision::topk_elision;
use crate::transform::union_cancel::union_cancel;
use plan::Mir;
use planner::mir::level::at_level;
use planner::mir::time::reads_time;
use repr::Feature;
use std::convert::Infallible;

/// A plan that still changes after this number of rounds is taken as it is.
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

/// One rewrite of a whole maintained plan.
pub type MaintainedRewrite = fn(&mut Mir, &Maintenance<'_>);

/// The rewrites for maintained plans only.
pub const MAINTAINED: &[(&str, MaintainedRewrite)] = &[
    // Normal forms come first. They leave joins and aggregates for the other rewrites.
    ("time_pullup", time_pullup),
    ("partition_summaries", |mir, _| partition_summaries(mir)),
    ("rank_demand", |mir, _| rank_demand(mir)),
    ("subquery_keys", |mir, _| {
        subquery_keys(mir, Joins::ManyToMany);
    }),
    ("grouping_sets", |mir, _| grouping_sets(mir)),
    ("panes", |mir, _| panes(mir)),
    // Early, because the others would find keys in the conditions on a constant.
    ("constant_joins", |mir, _| constant_joins(mir)),
    // The branches that this rewrite makes may need the next four rewrites.
    ("or_joins", |mir, _| or_joins(mir)),
    ("null_safe_joins", |mir, _| null_safe_joins(mir)),
    ("array_joins", |mir, _| array_joins(mir)),
    ("asof_joins", |mir, of| asof_joins(mir, of.zone)),
    ("band_joins", band_joins),
    ("late_dimensions", late_dimensions),
    // The second time for a source that is itself an outer join.
    ("eager_aggregation", |mir, _| eager_aggregation(mir)),
    ("eager_aggregation", |mir, _| eager_aggregation(mir)),
    // The last two, because eager aggregation needs outer joins as they were lowered, and a TopK with
    // all its columns.
    ("left_join_chains", |mir, _| left_join_chains(mir)),
    ("late_columns", |mir, _| late_columns(mir)),
];

/// The rewrites that end the logical phase.
pub const FINAL: &[(&str, Rewrite)] = &[
    ("common_subplans", common_subplans),
    ("column_demand", column_demand),
    ("inline_lets", in_place!(inline_lets)),
    ("barriers", in_place!(barriers)),
    ("fuse", fuse),
    ("sum_scale", in_place!(sum_scale)),
];

/// Applies all logical rewrites.
pub fn optimize(mir: Mir) -> Mir {
    let Ok(mir) = optimize_while(mir, || Ok::<(), Infallible>(()));
    mir
}

/// As [`optimize`]; `check` is asked before each rewrite, and its error ends the work.
pub fn optimize_while<E>(mir: Mir, check: impl Fn() -> Result<(), E>) -> Result<Mir, E> {
    Ok(optimize_with(mir, None, &check)?.mir)
}

/// A plan after all rewrites.
pub struct Optimized {
    pub mir: Mir,
    /// The plan without the rewrites of [`MAINTAINED`], if they changed it.
    plain: Option<Mir>,
}

impl Optimized {
    /// The unique keys of the result. The rewrites of [`MAINTAINED`] keep the rows, but their
    /// unions and table functions hide the keys.
    pub fn keys(&self) -> Vec<Vec<usize>> {
        self.plain.as_ref().unwrap_or(&self.mir).keys()
    }
}

/// As [`optimize_while`], for a maintained plan.
pub fn optimize_maintained<E>(
    mir: Mir,
    maintenance: &Maintenance<'_>,
    check: impl Fn() -> Result<(), E>,
) -> Result<Optimized, E> {
    optimize_with(
        mir,
        maintenance
            .level
            .has(Feature::MaintainedRewrites)
            .then_some(maintenance),
        &check,
    )
}

fn optimize_with<E>(
    mut mir: Mir,
    maintained: Option<&Maintenance<'_>>,
    check: &impl Fn() -> Result<(), E>,
) -> Result<Optimized, E> {
    let mut plain = None;
    unique_locals(&mut mir, &mut 0);
    needless_guards(&mut mir);
    mir = dependent_joins(mir);
    if mir.depends_on().is_empty() && !(maintained.is_some() && reads_time(&mir)) {
        let mir = optimize_constant(mir);
        return Ok(Optimized { mir, plain });
    }
    mir = logical(mir, check)?;
    if subquery_keys(&mut mir, Joins::CrossProducts) | range_bounds(&mut mir) {
        mir = logical(mir, check)?;
    }
    if let Some(maintenance) = maintained {
        for (_, rewrite) in MAINTAINED {
            check()?;
            if let Some(changed) = changed_by(*rewrite, &mir, maintenance) {
                plain.get_or_insert(mir);
                mir = logical(changed, check)?;
            }
        }
    }
    Ok(Optimized {
        mir: finished(mir, check)?,
        plain: plain.map(|plain| finished(plain, check)).transpose()?,
    })
}

/// Applies the rewrites of [`FINAL`].
fn finished<E>(mut mir: Mir, check: &impl Fn() -> Result<(), E>) -> Result<Mir, E> {
    for (_, rewrite) in FINAL {
        check()?;
        mir = rewrite(mir);
    }
    Ok(mir)
}

/// The plan after a rewrite of [`MAINTAINED`], if that applies. These rewrites expect a fused plan,
/// in which a Filter lies directly on its join or relation.
pub(crate) fn changed_by(
    rewrite: MaintainedRewrite,
    mir: &Mir,
    maintenance: &Maintenance<'_>,
) -> Option<Mir> {
    let before = fuse(mir.clone());
    let mut after = before.clone();
    rewrite(&mut after, maintenance);
    // The rewrite is left out if it needs a function that some nodes lack.
    (after != before && at_level(&mut after, maintenance.level).is_ok()).then_some(after)
}

/// Repeats the rewrites of [`LOGICAL`] until nothing changes.
pub(crate) fn logical<E>(mut mir: Mir, check: &impl Fn() -> Result<(), E>) -> Result<Mir, E> {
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
    Ok(mir)
}

/// A plan that reads nothing is only evaluated: an INSERT of many rows should not be rewritten over
/// and over.
fn optimize_constant(mut mir: Mir) -> Mir {
    inline_lets(&mut mir);
    fold_constants(fuse(mir))
}
