//! Replaces inputs of a block by a view that joins and filters them.
//!
//! Each input of the view is paired with an equal input of the query. The view has all rows that the
//! query needs if the query implies its conjuncts. The query's other conjuncts and its outputs must
//! then be computed from the view's columns, and from the inputs that are left, which are joined to
//! the view.

use super::block::{Block, Hoisted, Input};
use super::description::Description;
use super::groups::Groups;
use super::unify::{Constants, Unifier, is_value, may_be_same};
use super::{Guard, Mismatch, periods};
use crate::mir_mfp::select;
use crate::transform::facts::equal_is_identical;
use fault_injection::Bug;
use plan::mir::{Id, JoinImplementation};
use plan::{KnownFunc, Mir, ScalarExpr};
use planner::mir::{boxed, expr};
use repr::ColumnType;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

/// The ways in which the inputs of one view are paired with those of one block.
const PAIRINGS_PER_VIEW: usize = 24;

/// The comparison of one view with the blocks of a query.
#[derive(Clone, Copy)]
pub(super) struct Attempt<'a> {
    pub view: &'a Description,
    pub query: &'a Hoisted,
    /// The guards that the query's plan has so far.
    pub guards: &'a [Guard],
    pub pairings_left: &'a Cell<usize>,
}

/// A plan with the rows of a block.
pub(super) struct Replacement {
    pub plan: Mir,
    pub guards: Vec<Guard>,
    pub rank: Rank,
}

/// The least is the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    /// No condition reads the first column of one of the view's indexes.
    pub is_scanned: bool,
    pub is_rolled_up: bool,
    pub inputs_left: usize,
    pub group_keys: usize,
}

impl Attempt<'_> {
    pub fn replace(
        self,
        block: &Block,
        groups: &[(usize, Groups)],
    ) -> Result<Replacement, Mismatch> {
        let (view, rows) = (self.view.block(), self.view.rows());
        let whole = self.with_pairings(view, block, |pairing, unifier| {
            let columns = view.outputs.iter().cloned().zip(0..);
            let cover = Cover::new(view, block, pairing, columns.collect(), rows, unifier)?;
            cover.into_replacement(self.view, block)
        });
        whole.or_else(|mismatch| {
            self.replace_groups(block, groups)
                .map_err(|of| of.max(mismatch))
        })
    }

    /// The first success of `replace` with a pairing, which gives the query's input for each input of
    /// the view.
    pub fn with_pairings<T>(
        self,
        view: &Block,
        query: &Block,
        mut replace: impl FnMut(&[usize], Unifier) -> Result<T, Mismatch>,
    ) -> Result<T, Mismatch> {
        let mut mismatch = Mismatch::Inputs;
        if view.inputs.len() > query.inputs.len() {
            return Err(mismatch);
        }
        if lacks_a_condition(view, query) {
            return Err(Mismatch::Condition);
        }
        let (mut pairings, mut steps) = (0, 0);
        let mut open = vec![(vec![], Unifier::new(self.guards))];
        while let Some((pairing, unifier)) = open.pop() {
            let Some(next) = view.inputs.get(pairing.len()) else {
                let left = self.pairings_left.get().checked_sub(1);
                self.pairings_left.set(left.ok_or(Mismatch::TooLarge)?);
                match replace(&pairing, unifier) {
                    Ok(found) => return Ok(found),
                    Err(further) => mismatch = mismatch.max(further),
                }
                pairings += 1;
                continue;
            };
            steps += 1;
            if pairings >= PAIRINGS_PER_VIEW || steps > PAIRINGS_PER_VIEW * view.inputs.len() {
                break;
            }
            // The inputs in their own order are tried first.
            for (at, input) in query.inputs.iter().enumerate().rev() {
                let mut unifier = unifier.clone();
                if !pairing.contains(&at)
                    && unifier.same_rows((&next.plan, self.view.plan()), (&input.plan, self.query))
                {
                    open.push(([&pairing[..], &[at]].concat(), unifier));
                }
            }
        }
        Err(mismatch)
    }
}

/// Whether the query reads the view's relations, but no pairing of them can pass [`Cover::check_implied`]. This
/// rejects most of many similar views, and allocates nothing.
fn lacks_a_condition(view: &Block, query: &Block) -> bool {
    let is_read = |input: &Input| {
        let is_same = |other: &Input| matches!((&input.plan, &other.plan), (Mir::Get { id: own @ Id::Global(_), .. }, Mir::Get { id, .. }) if own == id);
        query.inputs.iter().any(is_same)
    };
    let may_be_implied = |wanted: &ScalarExpr| {
        expr::as_call(wanted, KnownFunc::IsNotNull).is_some()
            || query.all_conjuncts().any(|own| may_be_same(wanted, own))
    };
    view.inputs.iter().all(is_read)
        && !view.all_conjuncts().all(may_be_implied)
        && !Bug::MatchIgnoresCondition.is_active()
}

/// The sets of columns that conjuncts make identical, each by its first column.
struct Classes(BTreeMap<usize, usize>);

impl Classes {
    fn of<'e>(conjuncts: impl Iterator<Item = &'e ScalarExpr>, types: &[ColumnType]) -> Classes {
        let mut first = BTreeMap::new();
        for (a, b) in conjuncts.filter_map(|e| identical_columns(e, types)) {
            let [a, b] = [a, b].map(|c| *first.entry(c).or_insert(c));
            let merged = first.values_mut().filter(|of| **of == a.max(b));
            merged.for_each(|of| *of = a.min(b));
        }
        Classes(first)
    }

    fn normalized(&self, e: &ScalarExpr) -> ScalarExpr {
        let mut e = e.clone();
        e.permute(&|c| self.0.get(&c).copied().unwrap_or(c));
        e
    }

    fn imply(&self, conjunct: &ScalarExpr, types: &[ColumnType]) -> bool {
        let class = |c: usize| self.0.get(&c);
        identical_columns(conjunct, types)
            .is_some_and(|(a, b)| class(a).is_some() && class(a) == class(b))
    }
}

/// The two columns of an equality that holds only for identical values.
pub(super) fn identical_columns(e: &ScalarExpr, types: &[ColumnType]) -> Option<(usize, usize)> {
    let [ScalarExpr::Column(a), ScalarExpr::Column(b)] = *expr::as_call(e, KnownFunc::Eq)? else {
        return None;
    };
    (types[a].ty == types[b].ty && equal_is_identical(&types[a].ty)).then_some((a, b))
}

/// The rows of a block, as a view joined with the inputs that are left. Its columns are the view's,
/// followed by those of these inputs.
pub(super) struct Cover {
    pub unifier: Unifier,
    /// The block's column for each column of the view's inputs.
    columns_of_view: Vec<usize>,
    /// The classes of the view.
    classes: Classes,
    /// The expressions over the block's columns that the view has, each with its column.
    known: Vec<(ScalarExpr, usize)>,
    used: BTreeSet<usize>,
    /// The new place of each column of the inputs that are left.
    kept: BTreeMap<usize, usize>,
    /// The view, and the inputs that are left.
    inputs: Vec<Mir>,
    conjuncts: Vec<ScalarExpr>,
}

impl Cover {
    /// `known` are expressions over the columns of the block `view`, each with the column of `rows`
    /// that has its value.
    pub fn new(
        view: &Block,
        query: &Block,
        pairing: &[usize],
        known: Vec<(ScalarExpr, usize)>,
        rows: &Mir,
        unifier: Unifier,
    ) -> Result<Cover, Mismatch> {
        let paired = pairing.iter().map(|at| query.inputs[*at].columns.clone());
        let mut cover = Cover {
            unifier,
            columns_of_view: paired.flatten().collect(),
            classes: Classes(BTreeMap::new()),
            known: vec![],
            used: BTreeSet::new(),
            kept: BTreeMap::new(),
            inputs: vec![],
            conjuncts: vec![],
        };
        let enforced = Vec::from_iter(view.all_conjuncts().map(|e| cover.of_view(e)));
        cover.check_implied(&enforced, query)?;
        cover.classes = Classes::of(enforced.iter(), &query.types);
        let enforced = Vec::from_iter(enforced.iter().map(|e| cover.classes.normalized(e)));
        cover.known = Vec::from_iter(known.iter().map(|(e, at)| (cover.of_view(e), *at)));

        let barriers = pairing.iter().flat_map(|at| &query.inputs[*at].barrier);
        let mut rows = rows.clone();
        if barriers.clone().next().is_some() && !Bug::MatchDropsBarrier.is_active() {
            let policies = cover.residual(barriers.flatten(), &enforced, &query.types);
            let input = boxed(expr::filtered(rows, policies.ok_or(Mismatch::Policy)?));
            rows = Mir::Barrier { input };
        }
        cover.keep_inputs(rows, query, pairing);
        let residual = cover.residual(query.conjuncts.iter(), &enforced, &query.types);
        cover.conjuncts = residual.ok_or(Mismatch::Column)?;
        Ok(cover)
    }

    /// An expression over the view's inputs, as one over the block's.
    pub fn of_view(&self, e: &ScalarExpr) -> ScalarExpr {
        let mut e = e.clone();
        e.permute(&|c| self.columns_of_view[c]);
        self.classes.normalized(&e)
    }

    /// An expression of the block, as it is compared with those of the view.
    pub fn of_query(&self, e: &ScalarExpr) -> ScalarExpr {
        self.classes.normalized(e)
    }

    fn check_implied(&mut self, enforced: &[ScalarExpr], query: &Block) -> Result<(), Mismatch> {
        let classes = Classes::of(query.all_conjuncts(), &query.types);
        let own = Vec::from_iter(query.all_conjuncts().map(|e| classes.normalized(e)));
        let mut used = BTreeSet::new();
        for conjunct in enforced {
            let wanted = classes.normalized(conjunct);
            let is_same = |unifier: &mut Unifier, at: usize, constants| {
                unifier.same(&wanted, &own[at], constants)
            };
            let is_implied = classes.imply(conjunct, &query.types)
                || excludes_null(&own, &wanted)
                || self.unifier.find(own.len(), &mut used, is_same).is_some();
            if !is_implied && !Bug::MatchIgnoresCondition.is_active() {
                return Err(Mismatch::Condition);
            }
        }
        Ok(())
    }

    fn keep_inputs(&mut self, rows: Mir, query: &Block, pairing: &[usize]) {
        let mut arity = rows.arity();
        self.inputs.push(rows);
        let all = query.inputs.iter().enumerate();
        for (_, input) in all.filter(|(at, _)| !pairing.contains(at)) {
            self.kept.extend(input.columns.clone().zip(arity..));
            arity += input.columns.len();
            let mut plan = input.plan.clone();
            if let Some(mut policies) = input.barrier.clone() {
                (policies.iter_mut()).for_each(|e| e.permute(&|c| c - input.columns.start));
                let input = boxed(expr::filtered(plan, policies));
                plan = Mir::Barrier { input };
            }
            self.inputs.push(plan);
        }
    }

    /// The conjuncts of the query that the view does not enforce, over the new columns.
    fn residual<'e>(
        &mut self,
        conjuncts: impl Iterator<Item = &'e ScalarExpr>,
        enforced: &[ScalarExpr],
        types: &[ColumnType],
    ) -> Option<Vec<ScalarExpr>> {
        let mut residual = vec![];
        for conjunct in conjuncts {
            let own = self.of_query(conjunct);
            let is_enforced = self.classes.imply(conjunct, types)
                || excludes_null(enforced, &own)
                || (enforced.iter()).any(|of| self.unifier.same(of, &own, Constants::Equal));
            if !is_enforced {
                residual.push(self.condition(&own)?);
            }
        }
        Some(residual)
    }

    fn condition(&mut self, conjunct: &ScalarExpr) -> Option<ScalarExpr> {
        if let Some(computed) = self.compute(conjunct) {
            return Some(computed);
        }
        let mut keys = self.known.iter();
        if let Some((on_key, guard)) =
            keys.find_map(|(key, at)| periods::on_key(conjunct, key, *at))
        {
            return self.unifier.require(guard).then_some(on_key);
        }
        // A key that stands for both 1.0 and 1.00 compares as they do.
        let mut canonical = conjunct.clone();
        canonical.visit_mut_post(&mut |e| {
            let is_canonical_of = |key: &&ScalarExpr| {
                expr::as_call(key, KnownFunc::KeyCanonical) == Some(std::slice::from_ref(e))
            };
            if let Some(key) = self.known.iter().map(|(key, _)| key).find(is_canonical_of) {
                *e = key.clone();
            }
        });
        self.compute(&canonical)
            .filter(|_| expr::respects_equality(conjunct))
    }

    /// An expression of [`Cover::of_query`] over the new columns.
    pub fn compute(&mut self, e: &ScalarExpr) -> Option<ScalarExpr> {
        if e.support().is_empty() {
            return Some(e.clone());
        }
        if let ScalarExpr::Column(column) = e
            && let Some(place) = self.kept.get(column)
        {
            return Some(ScalarExpr::Column(*place));
        }
        let mut known = self.known.iter();
        if let Some((_, at)) = known.find(|(of, _)| self.unifier.same(of, e, Constants::Equal)) {
            return Some(ScalarExpr::Column(*at));
        }
        self.compute_from_parts(e)
            .or_else(|| self.look_up(e))
            .or_else(|| {
                let shorter = periods::shorter_periods(e);
                let mut longer = e.clone();
                *longer.children_mut().pop()? = shorter.iter().find_map(|of| self.look_up(of))?;
                Some(longer)
            })
    }

    fn compute_from_parts(&mut self, e: &ScalarExpr) -> Option<ScalarExpr> {
        if matches!(e, ScalarExpr::Column(_)) {
            return None;
        }
        let (before, mut computed) = (self.unifier.clone(), e.clone());
        for child in computed.children_mut() {
            let Some(part) = self.compute(child) else {
                self.unifier = before;
                return None;
            };
            *child = part;
        }
        Some(computed)
    }

    fn look_up(&mut self, e: &ScalarExpr) -> Option<ScalarExpr> {
        let known = &self.known;
        let is_same =
            |unifier: &mut Unifier, at: usize, constants| unifier.same(&known[at].0, e, constants);
        let at = self.unifier.find(known.len(), &mut self.used, is_same)?;
        Some(ScalarExpr::Column(known[at].1))
    }

    /// The view, and the inputs that are left.
    pub fn inputs(&self) -> &[Mir] {
        &self.inputs
    }

    pub fn conjuncts(&self) -> &[ScalarExpr] {
        &self.conjuncts
    }

    pub fn rows(&self) -> Mir {
        let joined = match &self.inputs[..] {
            [view] => view.clone(),
            inputs => Mir::Join {
                inputs: inputs.to_vec(),
                equivalences: vec![],
                implementation: JoinImplementation::Unimplemented,
            },
        };
        expr::filtered(joined, self.conjuncts.clone())
    }

    pub fn rank(&self, view: &Description) -> Rank {
        let is_search = |conjunct: &ScalarExpr| match conjunct.children()[..] {
            [ScalarExpr::Column(column), value] => {
                view.is_searchable_by(*column) && is_value(value)
            }
            _ => false,
        };
        Rank {
            is_scanned: !self.conjuncts.iter().any(is_search),
            is_rolled_up: false,
            inputs_left: self.inputs.len() - 1,
            group_keys: view.groups().map_or(usize::MAX, |of| of.key_count()),
        }
    }

    pub fn into_replacement(
        mut self,
        view: &Description,
        block: &Block,
    ) -> Result<Replacement, Mismatch> {
        let outputs = (block.outputs.iter()).map(|e| self.compute(&self.of_query(e)));
        let outputs = outputs.collect::<Option<_>>().ok_or(Mismatch::Column)?;
        Ok(Replacement {
            plan: select(self.rows(), outputs),
            rank: self.rank(view),
            guards: self.unifier.into_guards(),
        })
    }
}

/// Whether `wanted` only says that a column is not NULL, and one of the conjuncts needs that, too.
fn excludes_null(conjuncts: &[ScalarExpr], wanted: &ScalarExpr) -> bool {
    let Some([ScalarExpr::Column(column)]) = expr::as_call(wanted, KnownFunc::IsNotNull) else {
        return false;
    };
    let mut not_null = BTreeSet::new();
    (conjuncts.iter()).for_each(|conjunct| expr::not_null_columns(conjunct, &mut not_null));
    not_null.contains(column)
}
