//! Chooses the operators of a Reduce node. A table that only this node reads is evaluated on entry.

use super::{Context, RenderError, map_rows};
use crate::data::types::Rows;
use crate::operator::reduce::{self, Stages};
use crate::operator::source::{KeyedRowMfp, SourcePort};
use plan::Mfp;
use plan::lir::{Node, ReducePlan};
use repr::ShardId;

/// The rows and the errors.
pub fn render<'s>(
    cx: &mut Context<'s>,
    input: &Node,
    plan: &ReducePlan,
) -> Result<(Rows<'s>, Vec<Rows<'s>>), RenderError> {
    let name = cx.operator_name("reduce");
    if let Some((shard, block)) = cx.own_import(input) {
        return Ok(of_table(cx, shard, &block, plan, &name));
    }
    let (rows, mfp, mut errs) = cx.rows_and_mfp(input, plan.input_arity)?;
    let (rows, reduce_errs) = match Stages::of(plan) {
        Some(stages) => {
            let (rows, row_errs) = map_rows(
                rows,
                &stages.evaluation(&mfp),
                &format!("{name} (arguments)"),
            );
            errs.push(row_errs);
            stages.render(rows, &cx.footprint, &name)
        }
        None => reduce::reduce(rows, &mfp, plan, &cx.footprint, &name),
    };
    errs.extend(reduce_errs);
    Ok((rows, errs))
}

fn of_table<'s>(
    cx: &mut Context<'s>,
    shard: ShardId,
    block: &Mfp,
    plan: &ReducePlan,
    name: &str,
) -> (Rows<'s>, Vec<Rows<'s>>) {
    if let Some(stages) = Stages::of(plan) {
        let (rows, row_errs) = cx.table_input(shard, &stages.evaluation(block));
        let (rows, mut errs) = stages.render(rows, &cx.footprint, name);
        errs.push(row_errs);
        (rows, errs)
    } else if reduce::adds_up(plan) {
        let (oks, summed) = cx.new_input();
        let (errs, row_errs) = cx.new_input();
        let (evaluate, sums) = reduce::local(block, plan);
        cx.sources
            .push(SourcePort::sums(shard, evaluate, sums, oks, errs));
        let (rows, errs) = reduce::total(summed, plan, &cx.footprint, name);
        (rows, vec![row_errs, errs])
    } else {
        let mfp = reduce::key_and_arguments(block, plan);
        let (keyed, row_errs) =
            cx.keyed_input(shard, KeyedRowMfp::new(&mfp, plan.group_key.len(), false));
        let (rows, errs) = reduce::reduce_keyed(keyed, plan, &cx.footprint, name);
        (rows, vec![row_errs, errs])
    }
}
