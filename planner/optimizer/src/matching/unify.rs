//! Compares expressions and operators of a view with those of a query.
//!
//! They are the same if they differ only where a [`Guard`] can make up for it: a constant of the view
//! may be a parameter in the query, and the view's functions are bound to the default settings.

use super::Guard;
use super::block::{Hoisted, local_id};
use plan::mir::Id;
use plan::scalar::widening::Widening;
use plan::{Func, Mir, ScalarExpr};
use planner::mir::{visit_scalars, visit_scalars_mut};
use repr::FormatCtx;
use std::collections::BTreeSet;

/// Functions that read no setting but the time zone.
const READ_ONLY_THE_ZONE: [&str; 12] = [
    "cast_date_to_timestamptz",
    "cast_timestamp_to_timestamptz",
    "cast_timestamptz_to_date",
    "cast_timestamptz_to_time",
    "cast_timestamptz_to_timestamp",
    "date_among_instants",
    "extract_timestamptz",
    "timestamptz_mi_interval",
    "timestamptz_part",
    "timestamptz_pl_interval",
    "timestamptz_to_char",
    "timestamptz_trunc",
];

/// Whether the parameters and settings of an execution decide the expression.
pub(super) fn is_value(e: &ScalarExpr) -> bool {
    match e {
        ScalarExpr::Column(_) | ScalarExpr::Unmaterializable(_) => false,
        ScalarExpr::Call { func, .. } if !func.folds() || func.def().reads_catalog => false,
        _ => e.children().into_iter().all(is_value),
    }
}

/// A quick test that [`Unifier::same`] may hold: if the view calls a function, the query calls the same.
pub(super) fn may_be_same(view: &ScalarExpr, query: &ScalarExpr) -> bool {
    match (view, query) {
        (ScalarExpr::Call { func, .. }, ScalarExpr::Call { func: other, .. }) => {
            func.name() == other.name() || func.commuted() == Some(*other)
        }
        (ScalarExpr::Call { .. }, _) => false,
        _ => true,
    }
}

/// Collects the guards of successful comparisons.
#[derive(Clone)]
pub(super) struct Unifier {
    guards: Vec<Guard>,
}

/// Whether a constant of the view may stand for a parameter of the query.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Constants {
    Equal,
    Guarded,
}

impl Unifier {
    pub fn new(guards: &[Guard]) -> Unifier {
        Unifier {
            guards: guards.to_vec(),
        }
    }

    pub fn into_guards(self) -> Vec<Guard> {
        self.guards
    }

    /// Adds a guard, unless it contradicts another.
    pub fn require(&mut self, guard: Guard) -> bool {
        if self.guards.contains(&guard) {
            return true;
        }
        let contradicts = |known: &Guard| matches!((known, &guard), (Guard::SameValue { query: a, .. }, Guard::SameValue { query: b, .. }) if a == b);
        let is_possible = !self.guards.iter().any(contradicts);
        self.guards.extend(is_possible.then_some(guard));
        is_possible
    }

    fn require_value(&mut self, guard: Guard, constants: Constants) -> bool {
        (constants == Constants::Guarded || self.guards.contains(&guard)) && self.require(guard)
    }

    /// Keeps the guards of `attempt` only if it succeeds.
    pub fn attempt<T>(&mut self, attempt: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let known = self.guards.len();
        let outcome = attempt(self);
        if outcome.is_none() {
            self.guards.truncate(known);
        }
        outcome
    }

    /// Whether two expressions over the same columns have the same value.
    pub fn same(&mut self, view: &ScalarExpr, query: &ScalarExpr, constants: Constants) -> bool {
        let compare = |this: &mut Self| this.compare(view, query, constants).then_some(());
        self.attempt(compare).is_some()
    }

    /// The first of the `candidates` for which `is_same` holds. Equal constants are preferred, and then
    /// candidates that are not `used`: expressions that differ only in parameters are likely to be in
    /// the view's order.
    pub fn find(
        &mut self,
        candidates: usize,
        used: &mut BTreeSet<usize>,
        mut is_same: impl FnMut(&mut Self, usize, Constants) -> bool,
    ) -> Option<usize> {
        let (known, new): (Vec<usize>, Vec<usize>) =
            (0..candidates).partition(|at| used.contains(at));
        let equal = (0..candidates).map(|at| (at, Constants::Equal));
        let guarded = new.into_iter().chain(known);
        let mut all = equal.chain(guarded.map(|at| (at, Constants::Guarded)));
        let (found, _) = all.find(|(at, constants)| is_same(self, *at, *constants))?;
        used.insert(found);
        Some(found)
    }

    fn compare(&mut self, view: &ScalarExpr, query: &ScalarExpr, constants: Constants) -> bool {
        use ScalarExpr::{Call, Column, If, Literal};
        match (view, query) {
            (Column(a), Column(b)) => a == b,
            (Literal(a, a_type), Literal(b, b_type)) => a == b && a_type.ty.same_base(&b_type.ty),
            (Literal(Ok(_), ty), _) if is_value(query) => {
                let guard = Guard::SameValue {
                    query: query.clone(),
                    view: view.clone(),
                };
                ty.ty.same_base(&query.typ(&[]).ty) && self.require_value(guard, constants)
            }
            (If { .. }, If { .. }) => {
                self.compare_all(view.children(), query.children(), constants)
            }
            (
                Call { func, args, ty },
                Call {
                    func: other,
                    args: others,
                    ty: other_type,
                },
            ) if ty == other_type && args.len() == others.len() => {
                let straight = |this: &mut Self| {
                    let is_same = this.compare_functions(*func, *other)
                        && (this.compare_widened(args, others, constants))
                            .unwrap_or_else(|| this.compare_all(args, others, constants));
                    is_same.then_some(())
                };
                // Only comparisons are commuted, so the work does not double at each level of a sum.
                self.attempt(straight).is_some()
                    || *ty == repr::SqlType::Bool
                        && func.commuted() == Some(*other)
                        && self.compare_all(args.iter().rev(), others, constants)
            }
            _ => false,
        }
    }

    fn compare_all<'e>(
        &mut self,
        view: impl IntoIterator<Item = &'e ScalarExpr>,
        query: impl IntoIterator<Item = &'e ScalarExpr>,
        constants: Constants,
    ) -> bool {
        let mut pairs = view.into_iter().zip(query);
        pairs.all(|(view, query)| self.compare(view, query, constants))
    }

    /// `x < 5` has lost the cast that `x::int8 < $1` still has. `None` for arguments of another form.
    fn compare_widened(
        &mut self,
        view: &[ScalarExpr],
        query: &[ScalarExpr],
        constants: Constants,
    ) -> Option<bool> {
        let ([operand, constant], [ScalarExpr::Call { func, ty, .. }, value]) = (view, query)
        else {
            return None;
        };
        let ScalarExpr::Literal(_, own) = constant else {
            return None;
        };
        let widening = Widening::of(*func).filter(|of| of.from == own.ty)?;
        let widened = |e: &ScalarExpr| ScalarExpr::call(*func, vec![e.clone()], ty.clone());
        let guard = Guard::SameValue {
            query: value.clone(),
            view: widened(constant),
        };
        (is_value(value) && widening.from != value.typ(&[]).ty).then(|| {
            self.compare(&widened(operand), &query[0], constants)
                && self.require_value(guard, constants)
        })
    }

    fn compare_functions(&mut self, view: Func, query: Func) -> bool {
        view == query
            || view == query.bound_to(&FormatCtx::default())
                && self.require(match READ_ONLY_THE_ZONE.contains(&view.name()) {
                    true => Guard::DefaultZone,
                    false => Guard::DefaultSettings,
                })
    }

    /// Whether two operators, each with its plan, have the same rows.
    pub fn same_rows(&mut self, view: (&Mir, &Hoisted), query: (&Mir, &Hoisted)) -> bool {
        let compare = |unifier: &mut Self| {
            let mut trees = Trees {
                unifier,
                view: view.1,
                query: query.1,
                equal_bindings: BTreeSet::new(),
            };
            trees.compare(view.0, query.0).then_some(())
        };
        self.attempt(compare).is_some()
    }
}

/// The comparison of two subplans.
struct Trees<'a> {
    unifier: &'a mut Unifier,
    view: &'a Hoisted,
    query: &'a Hoisted,
    /// Any difference ends the comparison, so bindings count as equal once they have been paired.
    equal_bindings: BTreeSet<(u64, u64)>,
}

impl Trees<'_> {
    fn compare(&mut self, view: &Mir, query: &Mir) -> bool {
        if let Some(pair) = local_id(view).zip(local_id(query))
            && !self.equal_bindings.insert(pair)
        {
            return true;
        }
        let (view, query) = (self.view.resolve(view), self.query.resolve(query));
        match (view, query) {
            (Mir::Get { id, .. }, Mir::Get { id: other, .. }) => {
                return id == other && matches!(id, Id::Global(_)) && view.arity() == query.arity();
            }
            (Mir::Let { id, .. }, Mir::Let { id: other, .. })
            | (Mir::Recursive { id, .. }, Mir::Recursive { id: other, .. }) => {
                self.equal_bindings.insert((*id, *other));
            }
            _ if std::mem::discriminant(view) != std::mem::discriminant(query) => return false,
            _ => {}
        }
        let mut children = view.children().into_iter().zip(query.children());
        // `bare` copies the plans, so it comes last.
        children.all(|(view, query)| self.compare(view, query))
            && (self.unifier).compare_all(scalars(view), scalars(query), Constants::Guarded)
            && bare(view) == bare(query)
    }
}

fn scalars(node: &Mir) -> Vec<&ScalarExpr> {
    let mut all = vec![];
    visit_scalars(node, &mut |e| all.push(e));
    all
}

/// An operator without its inputs, its expressions and the id of its binding.
fn bare(node: &Mir) -> Mir {
    let mut node = node.clone();
    (node.children_mut().into_iter()).for_each(|child| drop(child.take()));
    visit_scalars_mut(&mut node, &mut |e| *e = ScalarExpr::Column(0));
    if let Mir::Let { id, .. } | Mir::Recursive { id, .. } = &mut node {
        *id = 0;
    }
    node
}
