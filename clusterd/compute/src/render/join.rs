//! Joins: a stream of changes is joined with one arrangement after another.
//!
//! The optimizer chooses the kind of join and the order of its stages. Both kinds are inner joins
//! on equal keys; further conditions are in the MFP of a stage. Keys are compared as bytes, so
//! values that are equal in SQL must have equal bytes in a key. A row with NULL in its key matches
//! nothing. Joins that also search by inequalities are in `range_join`.
//!
//! # Linear joins
//!
//! A linear join is a chain of binary joins. Each stage arranges the result so far by its key, and
//! joins that with the arrangement of one more input. A change on either side is matched with the
//! contents of the other side. The match has the later of the two times and the product of the two
//! diffs, so the changes up to any time add up to the join of the inputs at that time. The price is
//! memory: every intermediate result is arranged.
//!
//! ```text
//! A -> arrange -> join B -> arrange -> join C -> output
//! ```
//!
//! # Delta joins
//!
//! A delta join has one path per input. A path looks up each change of its input in the
//! arrangements of all other inputs (see `half_join`), and keeps no intermediate result. The output
//! is the union of the paths.
//!
//! If several inputs change at one time, exactly one path must produce each combination of changes.
//! So a path sees the inputs before its own with their changes at that time, and the inputs after
//! its own without them. The terms then add up to the change of the whole join:
//!
//! ```text
//! A' = A + dA, and so on
//!
//! path of A:  dA x B  x C
//! path of B:  A' x dB x C
//! path of C:  A' x B' x dC
//! sum:        A' x B' x C'  -  A x B x C
//! ```
//!
//! For example, if `a` is inserted into A and a matching `b` into B at time 5, the path of A does
//! not see `b`, the path of B sees `a`, and the pair is produced once.
//!
//! A delta join needs an arrangement of each input for every key that a path looks it up by; the
//! optimizer chooses it only where these exist already. Both kinds rely on the total order of time,
//! and must not be used in a scope with partially ordered times.

use crate::data::types::*;
use crate::operator::arrange::{Arrangement, arrange_keyed, flatten, split_rows};
use crate::operator::half_join::{Ties, half_join};
use crate::operator::join::{compile_stage, join_stage};
use crate::operator::range_join::{self, range_join};
use crate::operator::stateless::union;
use crate::render::{Bundle, Context, RenderError};
use plan::Mfp;
use plan::lir::{DeltaPath, JoinPlan, JoinStage, KeyValPermutation, Node, RangeJoin};
use std::rc::Rc;

pub fn render<'s>(
    cx: &mut Context<'s>,
    inputs: &[Node],
    plan: &JoinPlan,
) -> Result<Bundle<'s>, RenderError> {
    let mut errs = vec![];
    let rows = match plan {
        JoinPlan::Linear {
            start,
            initial,
            stages,
        } => {
            let inputs = render_inputs(cx, inputs, plan, &mut errs)?;
            linear(cx, &inputs, *start, initial, stages, &mut errs)?
        }
        JoinPlan::Range(join) => range(cx, inputs, join, &mut errs)?,
        JoinPlan::Delta { paths } => {
            let (inputs, mut parts) = (render_inputs(cx, inputs, plan, &mut errs)?, vec![]);
            for path in paths {
                parts.push(delta_path(cx, &inputs, path, &mut errs)?);
            }
            union(cx.scope, parts)
        }
    };
    Ok(Bundle::from_rows(rows, errs))
}

fn render_inputs<'s>(
    cx: &mut Context<'s>,
    inputs: &[Node],
    plan: &JoinPlan,
    errs: &mut Vec<Rows<'s>>,
) -> Result<Vec<Bundle<'s>>, RenderError> {
    let own_start = own_start(cx, inputs, plan);
    let mut bundles = vec![];
    for (i, input) in inputs.iter().enumerate() {
        bundles.push(match &own_start {
            Some((start, bundle)) if *start == i => bundle.clone(),
            Some(_) | None => cx.render(input)?,
        });
    }
    errs.extend(bundles.iter().flat_map(|bundle| bundle.errs.clone()));
    Ok(bundles)
}

fn range<'s>(
    cx: &mut Context<'s>,
    inputs: &[Node],
    join: &RangeJoin,
    errs: &mut Vec<Rows<'s>>,
) -> Result<Rows<'s>, RenderError> {
    let (name, mut sides) = (cx.operator_name("range join"), vec![]);
    for (side, input) in inputs.iter().enumerate() {
        let (keyed, key_errs) = cx.keyed(input, join.arities[side], &name, &|mfp| {
            range_join::keying(mfp, join, side)
        })?;
        sides.extend(keyed.into_iter().flatten());
        errs.extend(key_errs);
    }
    let (rows, join_errs) = range_join(sides, join, &cx.footprint, &name);
    errs.push(join_errs);
    Ok(cx.delayed(rows, &join.closure))
}

/// If no other operator reads the start of the join, its rows are split into the first stage's key
/// and rest on import.
fn own_start<'s>(
    cx: &mut Context<'s>,
    inputs: &[Node],
    plan: &JoinPlan,
) -> Option<(usize, Bundle<'s>)> {
    let JoinPlan::Linear {
        start,
        initial,
        stages,
    } = plan
    else {
        return None;
    };
    let first = stages.first().filter(|_| initial.is_identity())?;
    let (shard, block) = cx.own_import(&inputs[*start])?;
    let split = KeyValPermutation::new(&first.stream_key, first.stream_arity);
    let name = cx.operator_name("join start");
    let (keyed, errs) = cx.keyed_source(shard, &block, &split, true);
    let arrangement = Arrangement {
        split: Rc::new(split),
        arranged: arrange_keyed(keyed, &cx.footprint, &name),
        advance: 0,
    };
    Some((
        *start,
        Bundle {
            rows: None,
            arrangements: vec![arrangement],
            errs,
        },
    ))
}

/// The stream between two stages.
enum Stream<'s> {
    Rows(Rows<'s>),
    /// An input that is already arranged by the key of the next stage and has not been read yet.
    Arranged(Arrangement<'s>),
}

fn linear<'s>(
    cx: &mut Context<'s>,
    inputs: &[Bundle<'s>],
    start: usize,
    initial: &Mfp,
    stages: &[JoinStage],
    errs: &mut Vec<Rows<'s>>,
) -> Result<Rows<'s>, RenderError> {
    let ready = stages
        .first()
        .filter(|_| initial.is_identity())
        .and_then(|stage| inputs[start].arrangement(&stage.stream_key));
    let mut stream = match ready {
        Some(arrangement) => Stream::Arranged(arrangement.clone()),
        None => Stream::Rows(cx.rows_through(&inputs[start], initial, "join start", errs)?),
    };
    for (n, stage) in stages.iter().enumerate() {
        let name = cx.operator_name(&format!("join stage {n}"));
        let lookup = inputs[stage.lookup]
            .arrangement(&stage.lookup_key)
            .ok_or(RenderError::MissingArrangement)?;
        let shared = matches!(stream, Stream::Arranged(_));
        let streamed = match stream {
            Stream::Arranged(arrangement) => arrangement,
            Stream::Rows(rows) => {
                let split = KeyValPermutation::new(&stage.stream_key, stage.stream_arity);
                let (keyed, key_errs) = split_rows(rows, &split, true, &name);
                errs.extend(key_errs);
                Arrangement {
                    split: Rc::new(split),
                    arranged: arrange_keyed(keyed, &cx.footprint, &name),
                    advance: 0,
                }
            }
        };
        let (rows, stage_errs) = join_stage(&streamed, lookup, stage, &name, shared);
        errs.extend(stage_errs);
        stream = Stream::Rows(cx.delayed(rows, &stage.closure));
    }
    match stream {
        Stream::Rows(rows) => Ok(rows),
        Stream::Arranged(_) => unreachable!("an arranged stream has a first stage, which reads it"),
    }
}

/// One path of a delta join: changes of one input are joined with the arrangements of all others.
///
/// When inputs change at the same time, exactly one path must produce each combination: a path sees
/// changes of earlier inputs at its own time, but not those of later inputs.
fn delta_path<'s>(
    cx: &mut Context<'s>,
    inputs: &[Bundle<'s>],
    path: &DeltaPath,
    errs: &mut Vec<Rows<'s>>,
) -> Result<Rows<'s>, RenderError> {
    let source = inputs[path.source]
        .arrangement(&path.source_key)
        .ok_or(RenderError::MissingArrangement)?;
    let name = cx.operator_name(&format!("delta path {}", path.source));
    let (rows, source_errs) = flatten(source, &path.initial, None, &name);
    errs.extend(source_errs);
    let mut rows = cx.delayed(rows, &path.initial);
    for stage in &path.stages {
        let name = cx.operator_name(&format!("delta path {} to {}", path.source, stage.lookup));
        let lookup = inputs[stage.lookup]
            .arrangement(&stage.lookup_key)
            .ok_or(RenderError::MissingArrangement)?;
        let split = KeyValPermutation::new(&stage.stream_key, stage.stream_arity);
        let (keyed, key_errs) = split_rows(rows, &split, true, &name);
        errs.extend(key_errs);
        let ties = if stage.lookup < path.source {
            Ties::Included
        } else {
            Ties::Excluded
        };
        let closure = compile_stage(&split, &lookup.split, stage);
        let (joined, stage_errs) =
            half_join(keyed, lookup, ties, closure, cx.as_of, &cx.footprint, &name);
        errs.extend(stage_errs);
        rows = cx.delayed(joined, &stage.closure);
    }
    Ok(rows)
}
