//! GROUPING SETS, ROLLUP, CUBE and GROUPING().
//!
//! Each set of keys is a grouping of its own over the same rows. All of them have the columns of
//! all keys, NULL where a set lacks the key, and the number of the set, by which GROUPING() tells
//! them apart.

use crate::hir::{Hir, HirAggregate, HirScalar};
use crate::query::function::function_args;
use crate::query::{Ctx, QueryContext};
use crate::types::cast;
use crate::types::coerce::Typed;
use repr::{ColumnType, Datum, RowPacker, SqlError, SqlState, SqlType};
use syntax::ast::position;
use syntax::ast::sql::GroupByExpr;
use syntax::ast::sql::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectNamePart, Spanned,
};
use syntax::parse::fold;

/// PostgreSQL's limits.
const CUBE_MAX: usize = 12;
const SETS_MAX: usize = 4096;
const GROUPING_ARGUMENTS_MAX: usize = 31;

/// Sets of keys, each key by its number.
pub(super) type Sets = Vec<Vec<usize>>;

pub(super) fn has_sets(group_by: &GroupByExpr) -> bool {
    let is_sets = |item| matches!(elements_of(item), Ok(Some(_)));
    matches!(group_by, GroupByExpr::Expressions(items, _) if items.iter().any(is_sets))
}

/// The grouping sets of one GROUP BY item. `key` gives the number of an expression's key.
pub(super) fn sets_of(
    item: &Expr,
    key: &mut dyn FnMut(&Expr) -> Result<usize, SqlError>,
) -> Result<Sets, SqlError> {
    let Some((kind, elements)) = elements_of(item)? else {
        return Ok(vec![set_of(item, key)?]);
    };
    let mut sets = vec![];
    for element in &elements {
        match kind {
            Kind::Sets => sets.extend(sets_of(element, key)?),
            Kind::Rollup | Kind::Cube => sets.push(set_of(element, key)?),
        }
        check_count(sets.len())?;
    }
    match kind {
        Kind::Sets => Ok(sets),
        Kind::Rollup => rollup(&sets),
        Kind::Cube => cube(&sets, item),
    }
}

#[derive(Clone, Copy)]
enum Kind {
    Sets,
    Rollup,
    Cube,
}

/// The elements of GROUPING SETS, ROLLUP or CUBE. The parser gives the last two as calls.
fn elements_of(item: &Expr) -> Result<Option<(Kind, Vec<&Expr>)>, SqlError> {
    let function = match item {
        Expr::GroupingSets(sets) => return Ok(Some((Kind::Sets, sets.iter().flatten().collect()))),
        Expr::Function(function) => function,
        _ => return Ok(None),
    };
    let ([ObjectNamePart::Identifier(name)], FunctionArguments::List(list)) =
        (function.name.0.as_slice(), &function.args)
    else {
        return Ok(None);
    };
    let kind = match fold(name).as_str() {
        "rollup" => Kind::Rollup,
        "cube" => Kind::Cube,
        _ => return Ok(None),
    };
    let mut elements = vec![];
    for arg in &list.args {
        let FunctionArg::Unnamed(FunctionArgExpr::Expr(element)) = arg else {
            return Err(SqlError::syntax(Some(&arg.to_string())));
        };
        elements.push(element);
    }
    Ok(Some((kind, elements)))
}

/// The keys of an expression, or of `(a, (b, c))`.
fn set_of(
    expr: &Expr,
    key: &mut dyn FnMut(&Expr) -> Result<usize, SqlError>,
) -> Result<Vec<usize>, SqlError> {
    match crate::query::expr::unnested(expr) {
        Expr::Tuple(fields) => {
            let sets = fields.iter().map(|field| set_of(field, key));
            Ok(sets.collect::<Result<Sets, _>>()?.concat())
        }
        _ => match elements_of(expr)? {
            Some((Kind::Sets, elements)) if elements == [&Expr::Tuple(vec![])] => Ok(vec![]),
            Some(_) | None => Ok(vec![key(expr)?]),
        },
    }
}

fn check_count(sets: usize) -> Result<(), SqlError> {
    if sets <= SETS_MAX {
        return Ok(());
    }
    let message = format!("too many grouping sets present (maximum {SETS_MAX})");
    Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message))
}

/// All elements, then one less each time, down to none.
fn rollup(elements: &[Vec<usize>]) -> Result<Sets, SqlError> {
    let lengths = (0..=elements.len()).rev();
    Ok(lengths.map(|n| elements[..n].concat()).collect())
}

/// Every choice of elements.
fn cube(elements: &[Vec<usize>], item: &Expr) -> Result<Sets, SqlError> {
    if elements.len() > CUBE_MAX {
        let message = format!("CUBE is limited to {CUBE_MAX} elements");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message).at(position(item.span())));
    }
    let choices = (0..1usize << elements.len()).rev();
    let chosen = |choice: usize| {
        let own = elements.iter().enumerate();
        let own = own.filter(|(i, _)| choice & (1 << (elements.len() - 1 - i)) != 0);
        own.flat_map(|(_, keys)| keys.iter().copied()).collect()
    };
    Ok(choices.map(chosen).collect())
}

/// The sets of several items: each of one with each of the others.
pub(super) fn product(items: Vec<Sets>) -> Result<Sets, SqlError> {
    let mut all: Sets = vec![vec![]];
    for sets in items {
        check_count(all.len().saturating_mul(sets.len()))?;
        let with = |set: &Vec<usize>| {
            let more = sets.iter().map(|more| [set.as_slice(), more].concat());
            more.collect::<Vec<_>>()
        };
        all = all.iter().flat_map(with).collect();
    }
    for set in &mut all {
        set.sort_unstable();
        set.dedup();
    }
    Ok(all)
}

/// `GROUPING(a, b)`: which of these keys the row's set lacks, as bits.
pub(crate) fn grouping_call(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    args: &[FunctionArg],
    at: usize,
) -> Result<Typed, SqlError> {
    if !ctx.aggregates {
        let message = format!("grouping operations are not allowed in {}", ctx.clause);
        return Err(SqlError::new(SqlState::GROUPING_ERROR, message).at(at));
    }
    if args.len() > GROUPING_ARGUMENTS_MAX {
        let message = "GROUPING must have fewer than 32 arguments";
        return Err(SqlError::new(SqlState::TOO_MANY_ARGUMENTS, message).at(at));
    }
    let args = function_args(qcx, ctx, args)?;
    if !qcx.stored {
        crate::query::function::refuse_outer_aggregate(&args, None, at)?;
    }
    ctx.aggregated.set(true);
    let mut keys = vec![];
    for arg in args {
        keys.push(qcx.coercer().concrete(arg)?.expr);
    }
    Ok(Typed::new(HirScalar::Grouping(keys), SqlType::Int32).at(at))
}

/// The value of `GROUPING(args)` over the groups, whose first column is the number of the set;
/// `args` are numbers of keys.
pub(super) fn mask(args: &[usize], sets: &Sets) -> Result<HirScalar, SqlError> {
    let lacks = |keys: &Vec<usize>| {
        let bits = args.iter().map(|arg| i32::from(!keys.contains(arg)));
        Datum::Int32(bits.fold(0, |mask, bit| mask << 1 | bit))
    };
    let masks: Vec<Datum<'_>> = sets.iter().map(lacks).collect();
    let mut packer = RowPacker::new();
    packer.push_list(&masks);
    let ty = SqlType::Int32.array_of();
    let masks = HirScalar::Literal(Ok(packer.finish_row()), ColumnType::new(ty, false));
    cast::call(
        "array_get",
        vec![masks, HirScalar::column(0)],
        SqlType::Int32,
    )
}

/// The input of a grouping and its keys, with their types.
pub(super) struct GroupInput {
    pub input: Hir,
    pub types: Vec<ColumnType>,
    pub keys: Vec<HirScalar>,
    pub key_types: Vec<ColumnType>,
    pub aggregates: Vec<HirAggregate>,
}

impl GroupInput {
    /// The groups of all sets: the number of the set from 1 on, the keys, the aggregates. The rows
    /// are bound as `binding` if that can be.
    pub fn by(self, sets: &Sets, binding: u64) -> Hir {
        let GroupInput {
            input,
            types,
            keys,
            key_types,
            aggregates,
        } = self;
        // A binding cannot read enclosing rows.
        let is_bound = !input.is_correlated();
        let rows = || {
            if is_bound {
                Hir::LocalGet {
                    id: binding,
                    types: types.clone(),
                }
            } else {
                input.clone()
            }
        };
        let mut inputs = vec![];
        for (number, set) in (1i32..).zip(sets) {
            let reduced = Hir::Reduce {
                input: Box::new(rows()),
                group_key: set.iter().map(|key| keys[*key].clone()).collect(),
                aggregates: aggregates.clone(),
                global: set.is_empty(),
            };
            let arity = set.len() + aggregates.len();
            let mut added = vec![HirScalar::literal(Datum::Int32(number), SqlType::Int32)];
            let mut outputs = vec![arity];
            for (key, ty) in key_types.iter().enumerate() {
                outputs.push(match set.iter().position(|k| *k == key) {
                    Some(place) => place,
                    None => {
                        added.push(HirScalar::null(ty.ty.clone()));
                        arity + added.len() - 1
                    }
                });
            }
            outputs.extend(set.len()..arity);
            inputs.push(reduced.map(added).project(outputs));
        }
        let all = match inputs.len() {
            1 => inputs.remove(0),
            _ => Hir::Union { inputs },
        };
        if is_bound {
            Hir::Let {
                id: binding,
                value: Box::new(input),
                body: Box::new(all),
            }
        } else {
            all
        }
    }
}
