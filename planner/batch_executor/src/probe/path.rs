//! The indexes through which a probe finds the rows for one outer row.
//!
//! ```text
//! q.symbol = t.symbol AND q.at < t.at     spans of the index on (symbol, at)
//! q.labels @> ARRAY[t.label]              a search in an inverted index
//! q.sender = t.id OR q.recipient = t.id   a union of the paths of both arms
//! ```

use super::pairing::{EQUAL, Pairing, UNEQUAL};
use crate::access::{UNION_ARMS_MAX, count_rows, is_usable, read_spans};
use crate::expressions::{as_call, permuted};
use crate::first::FirstRows;
use crate::ordered::{Fit, Take};
use crate::relations::{Index, IndexKind, Next, OpenIndex, OpenedIndex};
use crate::search::SearchCondition;
use crate::spans::{OuterRow, Span, SpanFinder};
use crate::work::Runner;
use crate::{AccessPlanner, PathChoice};
use plan::scalar::{EvalCtx, ScalarExpr};
use repr::{ColumnType, Datum, Row, RowArena, SqlError};
use std::collections::BTreeSet;

/// A smaller relation is not probed: an index in memory would first have to be sorted.
const SMALL_ROWS: u64 = 256;
/// Spans are derived for each outer row, so a larger list of values only filters the rows.
const LIST_BYTES_MAX: usize = 512;

/// Its expressions are over pairs, unless they say otherwise.
pub(crate) enum ProbePath<'q> {
    Spans(Box<ProbeSpans<'q>>),
    Search {
        by: Box<dyn OpenIndex + 'q>,
        search: SearchCondition,
    },
    /// The arms of an OR, each with the path that finds its rows.
    Union(Vec<(ScalarExpr, ProbePath<'q>)>),
}

pub(crate) struct ProbeSpans<'q> {
    by: Box<dyn OpenIndex + 'q>,
    /// This and `first` are over the relation's columns.
    index: Index,
    first: Option<FirstRows>,
    key: Vec<ScalarExpr>,
    types: Vec<ColumnType>,
    conditions: Vec<ScalarExpr>,
}

impl ProbeSpans<'_> {
    fn of(&self, outer: &[Datum<'_>], ctx: &EvalCtx) -> Vec<Span> {
        let finder = SpanFinder::new(&self.key, &self.types);
        (finder.spans(&self.conditions, OuterRow::new(outer, ctx))).spans
    }
}

impl ProbePath<'_> {
    /// Shows `take` each row of the relation once that may match the outer row.
    pub fn read(
        &self,
        outer: &[Datum<'_>],
        runner: Runner<'_>,
        take: Take<'_>,
    ) -> Result<Next, SqlError> {
        match self {
            ProbePath::Spans(path) => {
                let (by, index, spans) = (&*path.by, &path.index, &path.of(outer, runner.ctx));
                match (path.first.as_ref()).and_then(|first| Fit::of(index, spans, first)) {
                    Some(fit) => fit.read(index, by, spans, runner, take),
                    None => read_spans(by, spans, &mut |row, diff| {
                        Ok(take(row, diff)?.unwrap_or(Next::More))
                    }),
                }
            }
            ProbePath::Search { by, search } => match search.for_row(outer, runner.ctx)? {
                None => Ok(Next::More),
                Some(search) => by.search(search.get(), &mut |row, diff| {
                    Ok(take(row, diff)?.unwrap_or(Next::More))
                }),
            },
            ProbePath::Union(arms) => read_union(arms, outer, runner, take),
        }
    }

    /// About how many rows [`ProbePath::read`] shows; `None` if it may show all.
    pub fn count(&self, outer: &[Datum<'_>], ctx: &EvalCtx) -> Result<Option<u64>, SqlError> {
        match self {
            ProbePath::Spans(path) => {
                count_rows(&path.index, &*path.by, &path.of(outer, ctx)).map(Some)
            }
            ProbePath::Search { by, search } => match search.for_row(outer, ctx) {
                Ok(None) => Ok(Some(0)),
                Ok(Some(search)) => by.count_search(search.get()),
                Err(_) => Ok(None),
            },
            ProbePath::Union(arms) => arms.iter().map(|(_, of)| of.count(outer, ctx)).sum(),
        }
    }

    pub(super) fn select_columns(&mut self, columns: &dyn Fn() -> BTreeSet<usize>) {
        match self {
            ProbePath::Spans(path) => path.by.select_columns(columns),
            ProbePath::Search { .. } => {}
            ProbePath::Union(arms) => arms
                .iter_mut()
                .for_each(|(_, of)| of.select_columns(columns)),
        }
    }
}

/// A row belongs to the first arm that is true for it, and only that arm's path shows it. A row without
/// such an arm is shown, too: the join drops it, or raises its error.
fn read_union(
    arms: &[(ScalarExpr, ProbePath<'_>)],
    outer: &[Datum<'_>],
    runner: Runner<'_>,
    take: Take<'_>,
) -> Result<Next, SqlError> {
    for (own, (_, path)) in arms.iter().enumerate() {
        let next = path.read(outer, runner, &mut |row, diff| {
            let pair = Vec::from_iter(outer.iter().copied().chain(row.iter()));
            let arena = RowArena::new();
            let is_true = |(arm, _): &(ScalarExpr, _)| {
                (arm.eval(runner.ctx, &pair, &arena)).is_ok_and(|value| value.is_true())
            };
            match arms.iter().position(is_true) {
                Some(first) if first != own => Ok(None),
                Some(_) | None => take(row, diff),
            }
        })?;
        if next == Next::Enough {
            return Ok(Next::Enough);
        }
    }
    Ok(Next::More)
}

impl<'q> AccessPlanner<'q> {
    /// A path that an outer row narrows. With `first`, it must also have that order.
    pub fn probe_path(
        &self,
        pairing: &Pairing<'q>,
        first: Option<FirstRows>,
    ) -> Result<Option<ProbePath<'q>>, SqlError> {
        let relations = self.env.relations;
        let is_forced = self.env.paths.avoids_scans() || relations.records_visits();
        if self.env.paths == PathChoice::Scans
            || relations.size(pairing.stored.id)? < SMALL_ROWS && !is_forced
        {
            return Ok(None);
        }
        if first.is_some() {
            return self.probe_spans(pairing, &pairing.conditions, first);
        }
        match self.probe_index(pairing, &pairing.conditions)? {
            Some(path) => Ok(Some(path)),
            None => self.probe_union(pairing),
        }
    }

    fn probe_index(
        &self,
        pairing: &Pairing<'q>,
        conditions: &[ScalarExpr],
    ) -> Result<Option<ProbePath<'q>>, SqlError> {
        match self.probe_spans(pairing, conditions, None)? {
            Some(path) => Ok(Some(path)),
            None => self.probe_search(pairing, conditions),
        }
    }

    /// By the index of which most parts are known.
    fn probe_spans(
        &self,
        pairing: &Pairing<'q>,
        all: &[ScalarExpr],
        first: Option<FirstRows>,
    ) -> Result<Option<ProbePath<'q>>, SqlError> {
        let (stored, own) = (pairing.stored, pairing.own_conditions(all));
        let mixed = Vec::from_iter(all.iter().filter(|e| !pairing.is_inner(e)).cloned());
        // No count tells how soon the first rows are found. With an equality that the index does not
        // serve, a hash join reads fewer rows.
        let is_equality = |e: &ScalarExpr| as_call(e).is_some_and(|(f, _)| EQUAL.contains(&f));
        let needs_tie = first.is_some() && mixed.iter().any(is_equality);
        let indexes = self.env.relations.indexes(stored.id);
        let mut candidates = vec![];
        for (at, index) in indexes.iter().enumerate() {
            if index.kind == IndexKind::Inverted || !is_usable(index, &own, stored.types) {
                continue;
            }
            let key = index.key.iter();
            let key = Vec::from_iter(key.map(|e| permuted(e, &|c| c + pairing.width())));
            let equal = key.iter().take_while(|e| pairing.compares(all, e, &EQUAL));
            let equal = equal.count();
            let is_tied = (key[..equal].iter()).any(|e| pairing.compares(&mixed, e, &EQUAL));
            let is_bounded =
                (key.get(equal)).is_some_and(|e| mixed.iter().any(|of| pairing.bounds(of, e)));
            let fits = |first| Fit::after(index, equal, first).is_some();
            if (is_tied || is_bounded && !needs_tie) && first.as_ref().is_none_or(fits) {
                candidates.push(((is_tied, equal, is_bounded), at, key));
            }
        }
        candidates.sort_by_key(|(known, ..)| std::cmp::Reverse(*known));
        for (_, at, key) in candidates {
            if let OpenedIndex::Local(by) = self.env.relations.open(stored.id, at)? {
                return Ok(Some(ProbePath::Spans(Box::new(ProbeSpans {
                    by,
                    index: indexes[at].clone(),
                    first,
                    key,
                    types: pairing.types.clone(),
                    conditions: all.iter().filter(|e| !is_long_list(e)).cloned().collect(),
                }))));
            }
        }
        Ok(None)
    }

    fn probe_search(
        &self,
        pairing: &Pairing<'q>,
        all: &[ScalarExpr],
    ) -> Result<Option<ProbePath<'q>>, SqlError> {
        let (stored, own) = (pairing.stored, pairing.own_conditions(all));
        for (at, index) in self.env.relations.indexes(stored.id).iter().enumerate() {
            if index.kind != IndexKind::Inverted || !is_usable(index, &own, stored.types) {
                continue;
            }
            let part = permuted(&index.key[0], &|c| c + pairing.width());
            let mut searches = all.iter().filter_map(|of| SearchCondition::of(of, &part));
            let is_by_outer_row = |search: &SearchCondition| {
                let mut values = search.values().iter();
                values.clone().any(|of| pairing.is_outer(of))
                    && !values.any(|of| pairing.is_inner(of))
            };
            if let Some(search) = searches.find(is_by_outer_row)
                && let OpenedIndex::Local(by) = self.env.relations.open(stored.id, at)?
            {
                return Ok(Some(ProbePath::Search { by, search }));
            }
        }
        Ok(None)
    }

    /// By the first OR of which each arm has a path, together with the conditions that are no ORs.
    fn probe_union(&self, pairing: &Pairing<'q>) -> Result<Option<ProbePath<'q>>, SqlError> {
        let arms_of = |e| as_call(e).filter(|(name, _)| *name == "or").map(|of| of.1);
        let all = || pairing.conditions.iter();
        for arms in all().filter_map(arms_of) {
            let mut paths = vec![];
            for arm in arms.iter().take(UNION_ARMS_MAX) {
                let mut conditions = arm.clone().into_conjuncts();
                conditions.extend(all().filter(|e| arms_of(e).is_none()).cloned());
                match self.probe_index(pairing, &conditions)? {
                    Some(path) => paths.push((arm.clone(), path)),
                    None => break,
                }
            }
            if paths.len() == arms.len() {
                return Ok(Some(ProbePath::Union(paths)));
            }
        }
        Ok(None)
    }
}

fn is_long_list(condition: &ScalarExpr) -> bool {
    let is_comparison = |(name, _)| EQUAL.contains(&name) || UNEQUAL.contains(&name);
    let mut bytes = 0;
    condition.visit(&mut |e| {
        if let ScalarExpr::Literal(Ok(value), _) = e {
            bytes += size_of::<Row>() + value.as_ref().byte_len();
        }
    });
    bytes > LIST_BYTES_MAX && !as_call(condition).is_some_and(is_comparison)
}
