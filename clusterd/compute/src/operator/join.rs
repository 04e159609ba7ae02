//! One stage of a linear join: the changes of two arrangements are matched with each other.

mod driver;
mod pieces;
mod side;
mod unread;

use crate::data::types::*;
use crate::operator::arrange::Arrangement;
use crate::operator::row_mfp::RowMfp;
use pieces::Matching;
use plan::lir::{JoinStage, KeyValPermutation};
use repr::RowRef;
use unread::ReadColumns;

/// Rows with NULL in the key do not join. Keys are compared as bytes, where NULL would equal NULL.
fn has_null(key: RowRef<'_>) -> bool {
    key.iter().any(|d| d.is_null())
}

pub fn join_stage<'s>(
    stream: &Arrangement<'s>,
    lookup: &Arrangement<'s>,
    stage: &JoinStage,
    name: &str,
    shared: bool,
) -> (Rows<'s>, Option<Rows<'s>>) {
    let mut read = stage.closure.demand();
    // An expression that nothing needs may still raise an error.
    for expression in &stage.closure.expressions {
        expression.support_into(&mut read);
    }
    let matching = Matching {
        left_read: ReadColumns::new(&stream.split, |c| read.contains(&c)),
        right_read: ReadColumns::new(&lookup.split, |c| read.contains(&(stage.stream_arity + c))),
        closure: compile_stage(&stream.split, &lookup.split, stage),
        advance: stream.advance.max(lookup.advance),
        // A stream that was split for this join has no NULL keys, but a shared arrangement may.
        skip_null_keys: shared,
    };
    driver::join(
        stream.arranged.clone(),
        lookup.arranged.clone(),
        matching,
        name,
    )
}

/// Compiles the stage's MFP for (key, rest of the stream's row, rest of the row looked up).
pub fn compile_stage(
    stream: &KeyValPermutation,
    lookup: &KeyValPermutation,
    stage: &JoinStage,
) -> RowMfp {
    let keys = stream.key.len();
    let stream_values = stream.value.len();
    let map = |c: usize| {
        if c < stage.stream_arity {
            stream.permutation[c]
        } else {
            let c = lookup.permutation[c - stage.stream_arity];
            if c < keys { c } else { c + stream_values }
        }
    };
    RowMfp::permuted(
        &stage.closure,
        &[keys, stream_values, lookup.value.len()],
        &map,
    )
}
