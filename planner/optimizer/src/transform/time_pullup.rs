//! Moves columns that change with the time up to the comparisons that read them.
//!
//! ```text
//! Filter ts > cutoff                             Filter ts > now() - '1 day'
//!   Join                                   ->      Join
//!     events                                         events
//!     Map cutoff = now() - '1 day' (row)             row
//! ```
//!
//! A dataflow cannot hold such a column, but it can maintain a comparison of it (`temporal`). The
//! column is replaced by NULL, and computed above the next operator from the columns that it reads.
//! Join, Negate and Union treat each row by itself, so any expression passes them. One that reads
//! no column is the same in all rows, so it also passes the operators that group or sort.

use crate::mir_mfp::{MirMfp, select};
use crate::transform::Maintenance;
use crate::transform::inline_lets::{get_local, is_local};
use crate::transform::scalars::{case, int8, place, shifted};
use crate::transform::temporal::is_continuous;
use plan::{Mir, ScalarExpr, WindowExpr};
use planner::mir::{expr, visit_scalars_mut};
use repr::{Feature, SqlType};

pub fn time_pullup(mir: &mut Mir, maintenance: &Maintenance<'_>) {
    if maintenance.level.has(Feature::TemporalExpressions) {
        rewrite(mir);
    }
}

fn rewrite(mir: &mut Mir) {
    if let Mir::Let { id, value, body } = mir {
        rewrite(value);
        if let Some((rows, columns)) = without_time(value) {
            let read = select(get_local(*id, &rows), columns);
            body.visit_mut_post(&mut |node| {
                if is_local(node, *id) {
                    node.clone_from(&read);
                }
            });
            **value = rows;
        }
        rewrite(body);
    } else {
        mir.children_mut().into_iter().for_each(rewrite);
    }
    if let Some(columns) = pull_through(mir) {
        *mir = select(mir.take(), columns);
    }
}

/// Takes the time out of the node's inputs. Returns its old columns in terms of the new ones.
fn pull_through(node: &mut Mir) -> Option<Vec<ScalarExpr>> {
    match node {
        Mir::Let { body: input, .. } | Mir::Negate { input } => {
            let columns;
            (**input, columns) = without_time(input)?;
            Some(columns)
        }
        Mir::Union { inputs } => pull_through_union(inputs),
        Mir::Join { .. } => pull_through_join(node),
        Mir::Reduce {
            input,
            group_key,
            aggregates,
        } => {
            if let Some((rows, columns)) = without_time(input) {
                **input = rows;
                let all = group_key
                    .iter_mut()
                    .chain(aggregates.iter_mut().map(|a| &mut a.expr));
                all.for_each(|e| expr::substitute(e, &|c| columns[c].clone()));
            }
            let mut columns = identity(group_key.len() + aggregates.len());
            for (key, column) in group_key.iter_mut().zip(&mut columns) {
                if is_continuous(key) && key.support().is_empty() {
                    *column = std::mem::replace(key, ScalarExpr::null(key.typ(&[]).ty));
                }
            }
            Some(columns)
        }
        Mir::FlatMap { input, .. }
        | Mir::TopK { input, .. }
        | Mir::Threshold { input }
        | Mir::Window { input, .. } => {
            let (rows, mut columns) =
                without_time(input).filter(|(rows, columns)| rows.arity() == columns.len())?;
            if let Mir::Window { functions, .. } = node
                && functions
                    .iter()
                    .flat_map(WindowExpr::columns)
                    .any(|c| is_continuous(&columns[c]))
            {
                return None;
            }
            *node.children_mut()[0] = rows;
            visit_scalars_mut(node, &mut |e| expr::substitute(e, &|c| columns[c].clone()));
            columns.extend((columns.len()..node.arity()).map(ScalarExpr::Column));
            Some(columns)
        }
        Mir::Constant { .. }
        | Mir::Get { .. }
        | Mir::Project { .. }
        | Mir::Map { .. }
        | Mir::Filter { .. }
        | Mir::ArrangeBy { .. }
        | Mir::Barrier { .. }
        | Mir::Recursive { .. } => None,
    }
}

/// If the branches compute their columns in different ways, a further column has the number of the way.
/// Rows that cancel each other, as in an outer join, have the same.
fn pull_through_union(inputs: &mut Vec<Mir>) -> Option<Vec<ScalarExpr>> {
    let arity = inputs.iter().find(|input| maps_time(input))?.arity();
    let mut ways = vec![];
    let branches = Vec::from_iter(inputs.drain(..).map(|input| {
        let (rows, columns) = without_time(&input).unwrap_or((input, identity(arity)));
        let operands = Vec::from_iter(rows.types().drain(arity..).map(|operand| operand.ty));
        (rows, place(&mut ways, (columns, operands)))
    }));
    if ways.len() == 1 {
        inputs.extend(branches.into_iter().map(|(rows, _)| rows));
        return Some(ways.remove(0).0);
    }
    for (rows, own) in branches {
        let mut outputs = identity(arity);
        outputs.push(int8(own as i64));
        for (way, (_, operands)) in ways.iter().enumerate() {
            outputs.extend((arity..).zip(operands).map(|(c, ty)| {
                if way == own {
                    ScalarExpr::Column(c)
                } else {
                    ScalarExpr::null(ty.clone())
                }
            }));
        }
        inputs.push(select(rows, outputs));
    }
    let (mut chosen, mut shift) = (identity(arity), 1);
    for (way, (columns, operands)) in (0..).zip(ways) {
        let is_chosen = expr::eq(ScalarExpr::Column(arity), int8(way), &SqlType::Int64);
        for (mut e, other) in columns
            .into_iter()
            .zip(&mut chosen)
            .filter(|(e, _)| is_continuous(e))
        {
            e.permute(&|c| c + shift);
            *other = case(is_chosen.clone(), e, other.clone());
        }
        shift += operands.len();
    }
    Some(chosen)
}

/// An equality with the time is no key, so it becomes a filter.
fn pull_through_join(node: &mut Mir) -> Option<Vec<ScalarExpr>> {
    let Mir::Join {
        inputs,
        equivalences,
        ..
    } = node
    else {
        return None;
    };
    let (mut columns, mut types) = (vec![], vec![]);
    for input in inputs {
        let own;
        (*input, own) = without_time(input).unwrap_or_else(|| {
            let own = identity(input.arity());
            (input.take(), own)
        });
        columns.extend(own.iter().map(|e| shifted(e, types.len())));
        types.extend(input.types());
    }
    let mut predicates = vec![];
    for class in equivalences.iter_mut() {
        class
            .iter_mut()
            .for_each(|e| expr::substitute(e, &|c| columns[c].clone()));
        let timed = Vec::from_iter(class.extract_if(.., |e| is_continuous(e)));
        for member in &timed {
            let other = class.first().unwrap_or(&timed[0]).clone();
            let ty = member.typ(&types);
            if other != *member || ty.nullable {
                predicates.push(expr::eq(other, member.clone(), &ty.ty));
            }
        }
        if class.len() == 1 && !timed.is_empty() {
            class.clear();
        }
    }
    equivalences.retain(|class| !class.is_empty());
    *node = expr::filtered(node.take(), predicates);
    Some(columns)
}

/// If columns of the plan change with the time: a plan that has NULL in their place, followed by
/// the values that they read, and the old columns in terms of that plan.
fn without_time(mir: &Mir) -> Option<(Mir, Vec<ScalarExpr>)> {
    if !maps_time(mir) {
        return None;
    }
    let types = mir.types();
    let (mut block, inner) = MirMfp::extract(mir.clone());
    let (mut columns, mut read) = (identity(types.len()), vec![]);
    for (c, ty) in types.iter().enumerate() {
        if let Some(mut e) = block.output(c).filter(is_continuous) {
            e.visit_mut_post(&mut |e| {
                if let ScalarExpr::Column(c) = e {
                    *c = types.len() + place(&mut read, *c);
                }
            });
            columns[c] = e;
            block.projection[c] = block.input_arity + block.scalars.len();
            block.scalars.push(ScalarExpr::null(ty.ty.clone()));
        }
    }
    block.projection.extend(read);
    block.normalize();
    columns
        .iter()
        .any(is_continuous)
        .then(|| (block.into_mir(inner), columns))
}

fn maps_time(mir: &Mir) -> bool {
    match mir {
        Mir::Map { scalars, .. } if scalars.iter().any(is_continuous) => true,
        Mir::Map { input, .. } | Mir::Filter { input, .. } | Mir::Project { input, .. } => {
            maps_time(input)
        }
        _ => false,
    }
}

fn identity(arity: usize) -> Vec<ScalarExpr> {
    (0..arity).map(ScalarExpr::Column).collect()
}
