//! Functions of locks in conditions and below LIMIT.
//!
//! `SELECT id FROM jobs WHERE pg_try_advisory_lock(id) LIMIT 1` has to take one lock and no other.
//! So the plan ends below the first operator that calls such a function. The session does what is
//! above it, for one row after another in their order, until it has as many rows as are wanted.
//!
//! Only operators that look at one row at a time can be done so. A WITH query that is read once is
//! done in place, as PostgreSQL reads it row by row.

use super::volatile_calls::{asks, refused, take_subqueries};
use crate::hir::{ColumnRef, Hir, HirScalar};
use crate::lower::lower_scalar;
use crate::query::with::lower_with_ctes;
use crate::query::{QueryContext, QueryParts};
use plan::mir::ColumnOrder;
use plan::{Finishing, KnownFunc, Mir, ScalarExpr};
use repr::{ColumnType, Datum, SqlError, SqlType};

/// The steps that the session applies to the rows of a query.
#[derive(Clone, Debug, PartialEq)]
pub struct RowSteps {
    /// The number of input columns of the steps. Any further columns are only for sorting.
    pub width: usize,
    pub steps: Vec<RowStep>,
    /// How many columns the answer has. They come first.
    pub arity: usize,
    /// The order of the answer, if it is not the one in which the rows come.
    pub order_by: Vec<ColumnOrder>,
    /// The range of result rows that the client gets.
    pub range: RowRange,
}

#[derive(Clone, Debug, PartialEq)]
pub enum RowStep {
    /// Appends values, which do not depend on one another.
    Map(Vec<ScalarExpr>),
    /// Keeps rows for which all conditions hold. Evaluation stops at the first condition that does
    /// not hold.
    Filter(Vec<ScalarExpr>),
    Project(Vec<usize>),
    /// Keeps some of the rows that come so far.
    Cut(Box<RowRange>),
}

/// OFFSET and LIMIT: int8, over no columns.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RowRange {
    pub offset: Option<ScalarExpr>,
    pub limit: Option<ScalarExpr>,
}

impl RowRange {
    fn exprs_mut(&mut self) -> impl Iterator<Item = &mut ScalarExpr> {
        self.offset.iter_mut().chain(&mut self.limit)
    }
}

impl RowSteps {
    pub fn exprs_mut(&mut self) -> impl Iterator<Item = &mut ScalarExpr> {
        let steps = self.steps.iter_mut().flat_map(|step| match step {
            RowStep::Map(exprs) | RowStep::Filter(exprs) => exprs.iter_mut().collect(),
            RowStep::Project(_) => vec![],
            RowStep::Cut(range) => range.exprs_mut().collect(),
        });
        steps.chain(self.range.exprs_mut())
    }

    /// The expressions that are evaluated for each row.
    pub fn exprs(&self) -> impl Iterator<Item = &ScalarExpr> {
        self.steps.iter().flat_map(|step| match step {
            RowStep::Map(exprs) | RowStep::Filter(exprs) => exprs.as_slice(),
            RowStep::Project(_) | RowStep::Cut(_) => &[],
        })
    }
}

/// The upper part of a query, over the rows of `base`.
struct Draft {
    base: Hir,
    width: usize,
    steps: Vec<DraftStep>,
    /// The columns after the steps so far, over those of `base`; `None`: it depends on a call.
    known: Vec<Option<HirScalar>>,
    /// The order in which the rows come.
    order: Vec<(HirScalar, ColumnOrder)>,
}

#[allow(clippy::large_enum_variant)]
enum DraftStep {
    Map(Vec<HirScalar>),
    Filter(Vec<HirScalar>),
    Project(Vec<usize>),
    Cut {
        limit: Option<HirScalar>,
        offset: Option<HirScalar>,
    },
}

/// Divides a query that answers a client, or another part of its statement.
pub(crate) fn lower_in_steps(
    planner: &QueryContext<'_>,
    parts: &mut QueryParts,
) -> Result<(Mir, RowSteps), SqlError> {
    let hir = std::mem::replace(&mut parts.hir, Hir::unit());
    let mut draft = Draft::of(hir)?;
    let Finishing {
        order_by,
        limit,
        offset,
        project,
    } = std::mem::replace(&mut parts.finishing, Finishing::trivial(0));
    let comes_in_order = draft.comes_in(&order_by);
    let constant = |count: u64| {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        ScalarExpr::literal(Datum::Int64(count), SqlType::Int64)
    };
    let range = RowRange {
        offset: parts
            .offset
            .take()
            .or_else(|| (offset > 0).then(|| constant(offset))),
        limit: parts.limit.take().or_else(|| limit.map(constant)),
    };
    let arity = project.len();
    if !project.iter().copied().eq(0..arity) {
        return Err(refused());
    }
    let base_arity = draft.base.arity();
    let (keys, order): (Vec<HirScalar>, Vec<ColumnOrder>) = draft.order.into_iter().unzip();
    let sorted = (0..).zip(order).map(|(i, order)| ColumnOrder {
        column: base_arity + i,
        ..order
    });
    let sorted: Vec<ColumnOrder> = sorted.collect();
    let mir = lower_with_ctes(planner, draft.base.map(keys))?;
    let mut types = mir.types();
    parts.finishing = Finishing {
        order_by: sorted,
        ..Finishing::trivial(types.len())
    };
    types.truncate(draft.width);
    let mut steps = vec![];
    for step in draft.steps {
        steps.push(step.lower(&mut types)?);
    }
    let steps = RowSteps {
        width: draft.width,
        steps,
        arity,
        order_by: if comes_in_order { vec![] } else { order_by },
        range,
    };
    Ok((mir, steps))
}

impl Draft {
    fn of(hir: Hir) -> Result<Draft, SqlError> {
        if !calls(&hir) {
            let width = hir.arity();
            return Ok(Draft {
                base: hir,
                width,
                steps: vec![],
                known: (0..width).map(|c| Some(HirScalar::column(c))).collect(),
                order: vec![],
            });
        }
        match hir {
            Hir::Let { id, value, body } if calls(&value) => {
                let mut body = *body;
                let places = reads_of(&body, id);
                if places == 1 && put_in_place(&mut body, id, &value) {
                    Draft::of(body)
                } else {
                    Err(refused())
                }
            }
            Hir::Let { id, value, body } => {
                let mut draft = Draft::of(*body)?;
                let body = Box::new(draft.base);
                draft.base = Hir::Let { id, value, body };
                Ok(draft)
            }
            Hir::Project { input, outputs } => {
                let mut draft = Draft::of(*input)?;
                draft.project(outputs);
                Ok(draft)
            }
            Hir::Map { input, scalars } => {
                let mut draft = Draft::of(*input)?;
                draft.map(scalars)?;
                Ok(draft)
            }
            Hir::Filter { input, predicates } => {
                let mut draft = Draft::of(*input)?;
                draft.filter(predicates)?;
                Ok(draft)
            }
            Hir::TopK {
                input,
                group_key,
                order_key,
                limit,
                offset,
            } if group_key.is_empty() => {
                let mut draft = Draft::of(*input)?;
                if !draft.comes_in(&order_key) {
                    return Err(refused());
                }
                let offset = offset.map(|offset| *offset);
                draft.steps.push(DraftStep::Cut { limit, offset });
                Ok(draft)
            }
            _ => Err(refused()),
        }
    }

    fn project(&mut self, outputs: Vec<usize>) {
        self.known = outputs.iter().map(|c| self.known[*c].clone()).collect();
        self.steps.push(DraftStep::Project(outputs));
    }

    fn map(&mut self, mut scalars: Vec<HirScalar>) -> Result<(), SqlError> {
        check_functions(&scalars)?;
        let (arity, count) = (self.known.len(), scalars.len());
        let further = self.take_subqueries(&mut scalars)?;
        let values = scalars.iter().map(|scalar| self.value_of(scalar));
        let values: Vec<_> = values.collect();
        self.known.extend(values);
        self.steps.push(DraftStep::Map(scalars));
        if further > 0 {
            let first = arity + further;
            self.project((0..arity).chain(first..first + count).collect());
        }
        Ok(())
    }

    fn filter(&mut self, predicates: Vec<HirScalar>) -> Result<(), SqlError> {
        // PostgreSQL begins with the conditions that an index can check.
        let (mut calling, others): (Vec<_>, Vec<_>) = predicates.into_iter().partition(asks);
        if self.steps.is_empty() {
            let base = std::mem::replace(&mut self.base, Hir::unit());
            self.base = base.filter(others);
        } else {
            calling.splice(0..0, others);
        }
        check_functions(&calling)?;
        let arity = self.known.len();
        let further = self.take_subqueries(&mut calling)?;
        self.steps.push(DraftStep::Filter(calling));
        if further > 0 {
            self.project((0..arity).collect());
        }
        Ok(())
    }

    /// Subqueries become columns of the base. Returns how many there are.
    fn take_subqueries(&mut self, scalars: &mut [HirScalar]) -> Result<usize, SqlError> {
        let mut taken = vec![];
        for scalar in scalars {
            take_subqueries(scalar, self.known.len(), &mut taken)?;
        }
        if taken.is_empty() {
            return Ok(0);
        }
        if !self.steps.is_empty() {
            return Err(refused());
        }
        let (first, count) = (self.known.len(), taken.len());
        let base = std::mem::replace(&mut self.base, Hir::unit());
        self.base = base.map(taken);
        self.width += count;
        let columns = first..first + count;
        self.known
            .extend(columns.map(|c| Some(HirScalar::column(c))));
        Ok(count)
    }

    /// A value over the current columns as one over those of the base.
    fn value_of(&self, scalar: &HirScalar) -> Option<HirScalar> {
        let mut value = scalar.clone();
        let is_known = !asks(scalar) && put_known(&mut value, &self.known);
        is_known.then_some(value)
    }

    /// Whether the rows come in this order, or can.
    fn comes_in(&mut self, order: &[ColumnOrder]) -> bool {
        if order.is_empty() {
            return true;
        }
        let keys = order.iter().map(|order| {
            let key = self.known[order.column].clone()?;
            Some((
                key,
                ColumnOrder {
                    column: 0,
                    ..*order
                },
            ))
        });
        let Some(keys) = keys.collect::<Option<Vec<_>>>() else {
            return false;
        };
        if self.order.is_empty() {
            let is_cut = |step: &DraftStep| matches!(step, DraftStep::Cut { .. });
            // Another order would change what was cut off.
            let free = !self.steps.iter().any(is_cut);
            if free {
                self.order = keys;
            }
            return free;
        }
        self.order.starts_with(&keys)
    }
}

impl DraftStep {
    /// `types` are those of the columns before the step, and then of those after it.
    fn lower(self, types: &mut Vec<ColumnType>) -> Result<RowStep, SqlError> {
        let lower = |scalars: Vec<HirScalar>, types: &[ColumnType]| {
            let lowered = scalars.into_iter().map(|s| lower_scalar(s, types));
            lowered.collect::<Result<Vec<_>, _>>()
        };
        Ok(match self {
            DraftStep::Map(scalars) => {
                let values = lower(scalars, types)?;
                let further: Vec<ColumnType> = values.iter().map(|v| v.typ(types)).collect();
                types.extend(further);
                RowStep::Map(values)
            }
            DraftStep::Filter(predicates) => RowStep::Filter(lower(predicates, types)?),
            DraftStep::Project(outputs) => {
                *types = outputs.iter().map(|c| types[*c].clone()).collect();
                RowStep::Project(outputs)
            }
            DraftStep::Cut { limit, offset } => {
                let count = |count: Option<HirScalar>| count.map(|c| lower_scalar(c, &[]));
                RowStep::Cut(Box::new(RowRange {
                    offset: count(offset).transpose()?,
                    limit: count(limit).transpose()?,
                }))
            }
        })
    }
}

/// Whether a function of the session is called anywhere in a relation.
fn calls(hir: &Hir) -> bool {
    let mut scalars = hir.scalars().into_iter();
    scalars.any(calls_anywhere) || hir.children().iter().any(|(child, _)| calls(child))
}

fn calls_anywhere(scalar: &HirScalar) -> bool {
    let (mut own, mut inside) = (asks(scalar), false);
    scalar.visit_children(&mut |s| own |= calls_anywhere(s), &mut |r| {
        inside |= calls(r)
    });
    own || inside
}

/// The numbers of a sequence would depend on how far the session goes.
fn check_functions(scalars: &[HirScalar]) -> Result<(), SqlError> {
    let is_numbered = |scalar: &HirScalar| {
        scalar.any(&mut |s| {
            matches!(s, HirScalar::Call { func, .. } if func.is(KnownFunc::NextvalOid) || func.name().starts_with("setval"))
        })
    };
    if scalars.iter().any(is_numbered) {
        Err(refused())
    } else {
        Ok(())
    }
}

/// Replaces columns by their values. False: one of them has none.
fn put_known(value: &mut HirScalar, known: &[Option<HirScalar>]) -> bool {
    if let HirScalar::Column(ColumnRef { level: 0, index }) = value {
        let found = known[*index].clone();
        return found.map(|found| *value = found).is_some();
    }
    if matches!(value, HirScalar::Exists(_) | HirScalar::Subquery(..)) {
        return false;
    }
    let mut children = value.children_mut().into_iter();
    children.all(|child| put_known(child, known))
}

/// How often a relation reads a WITH query.
fn reads_of(hir: &Hir, id: u64) -> usize {
    let own = matches!(hir, Hir::LocalGet { id: read, .. } if *read == id);
    let scalars = hir.scalars().into_iter();
    let scalars: usize = scalars.map(|scalar| reads_of_scalar(scalar, id)).sum();
    let children = hir.children().into_iter();
    let children: usize = children.map(|(child, _)| reads_of(child, id)).sum();
    usize::from(own) + scalars + children
}

fn reads_of_scalar(scalar: &HirScalar, id: u64) -> usize {
    let (mut scalars, mut relations) = (0, 0);
    scalar.visit_children(&mut |s| scalars += reads_of_scalar(s, id), &mut |r| {
        relations += reads_of(r, id)
    });
    scalars + relations
}

/// Replaces what reads a WITH query by the query. It reads no enclosing row, so it means the same
/// at any depth.
fn put_in_place(hir: &mut Hir, id: u64, value: &Hir) -> bool {
    let mut is_done = false;
    hir.visit_mut(0, &mut |node, _| {
        if matches!(node, Hir::LocalGet { id: read, .. } if *read == id) {
            *node = value.clone();
            is_done = true;
        }
    });
    is_done
}
