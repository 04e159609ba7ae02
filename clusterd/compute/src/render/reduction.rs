//! Renders a Reduce node. A table that only this node reads is evaluated on entry.

use super::{Context, RenderError};
use crate::data::types::Rows;
use crate::operator::keying::key_rows;
use crate::operator::reduce;
use plan::lir::{Node, ReducePlan};

/// The rows and the errors.
pub fn render<'s>(
    cx: &mut Context<'s>,
    input: &Node,
    plan: &ReducePlan,
) -> Result<(Rows<'s>, Vec<Rows<'s>>), RenderError> {
    let name = cx.operator_name("reduce");
    let (keyed, mut errs) = if let Some((shard, block)) = cx.own_import(input) {
        let (keyed, errs) = cx.keyed_inputs(shard, reduce::keying(&block, plan));
        (keyed, vec![errs])
    } else {
        let (rows, mfp, mut errs) = cx.rows_and_mfp(input, plan.input_arity)?;
        let (keyed, row_errs) = key_rows(rows, reduce::keying(&mfp, plan), &name);
        errs.push(row_errs);
        (keyed, errs)
    };
    let (rows, group_errs) = reduce::reduce(keyed, plan, &cx.footprint, &name);
    errs.extend(group_errs);
    Ok((rows, errs))
}
