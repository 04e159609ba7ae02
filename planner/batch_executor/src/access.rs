//! Chooses how the rows of a stored relation are read, and reads them.
//!
//! Each index gives spans for the query's conditions. The rows in them are counted, which takes a
//! few binary searches, and the cheapest path wins. A scan costs one unit for each row.
//!
//! ```text
//! customer = 7 AND at > $1        spans of the index on (customer, at)
//! doc @> '{"tag": "a"}'           a search in an inverted index
//! id = 7 OR customer = 7          a union of the paths of both arms
//! ```
//!
//! The choice is made for each execution, when the parameters are known. The spans of an index on
//! another node are not counted, because that would take a round trip; their rows are guessed from
//! their shape.

use super::expressions::{as_call, conditions, reads_only};
use super::pipeline::{Pipeline, Source};
use super::relations::{Index, IndexKind, Next, OpenIndex, OpenedIndex, RowSink};
use super::search::{OwnedSearch, SearchCondition};
use super::spans::{OuterRow, Span, SpanFinder, Spans, implies};
use super::{AccessPlanner, PathChoice, Query};
use plan::mfp::{Mfp, MfpPlan, MfpScratch};
use plan::mir::{Id, Mir};
use plan::scalar::ScalarExpr;
use repr::{ColumnType, GlobalId, Row, RowPacker, SqlError};
use std::collections::BTreeMap;

/// The cost of a row that is read where an index says: it is seldom in a cache.
pub(super) const JUMP_COST: u64 = 6;
/// The cost of a row in an index that has the rows themselves.
const CLUSTERED_COST: u64 = 2;
/// The cost of starting a further span.
const SEEK_COST: u64 = 6;
/// Of a long list of spans, so many are counted.
const COUNTED_SPANS: usize = 4;
/// After a path with so few rows, no further index is opened.
const FEW_ROWS: u64 = 16;
/// Lists on several parts of a key are first combined into at most so many spans.
const FEW_COMBINATIONS: usize = 256;
/// If these have more rows, all combinations are tried.
const COARSE_ROWS_MAX: u64 = 256;
/// An OR with more arms is not read as a union: each row is tested against all of them.
pub(super) const UNION_ARMS_MAX: usize = 16;

/// A table, a view or a system relation, as a plan names it.
#[derive(Clone, Copy)]
pub(super) struct Stored<'q> {
    pub id: GlobalId,
    pub types: &'q [ColumnType],
    pub get: &'q Mir,
}

impl<'q> Stored<'q> {
    pub fn of(plan: &'q Mir) -> Option<Stored<'q>> {
        match super::anti::unarranged(plan) {
            get @ Mir::Get {
                id: Id::Global(id),
                types,
                ..
            } => Some(Stored {
                id: *id,
                types,
                get,
            }),
            _ => None,
        }
    }
}

/// A way to read at least the rows of a relation that satisfy some conditions.
pub(super) struct Access<'q> {
    pub path: Path<'q>,
    /// About how many rows it reads.
    pub rows: u64,
    /// At most about so many of them satisfy the conditions. A scan knows this from the indexes that it has beaten.
    pub matching: u64,
    pub cost: u64,
}

pub(super) enum Path<'q> {
    Scan,
    Local(LocalPath<'q>),
    /// The nodes that have this index choose the spans again, and read them.
    Remote(usize),
}

pub(super) enum LocalPath<'q> {
    Spans(IndexSpans<'q>),
    Search {
        index: usize,
        by: Box<dyn OpenIndex + 'q>,
        search: OwnedSearch,
    },
    /// The arms of an OR, each with the path that finds its rows. Without arms, there are no rows.
    Union(Vec<(MfpPlan, LocalPath<'q>)>),
}

pub(super) struct IndexSpans<'q> {
    pub index: usize,
    pub by: Box<dyn OpenIndex + 'q>,
    pub spans: Vec<Span>,
}

impl<'q> Access<'q> {
    fn new(path: Path<'q>, rows: u64, cost: u64) -> Access<'q> {
        Access {
            path,
            rows,
            matching: rows,
            cost,
        }
    }

    pub fn is_scan(&self) -> bool {
        matches!(self.path, Path::Scan)
    }

    /// Reads only the columns that a block needs. The path must be for conditions of that block.
    pub fn select_columns(&mut self, block: &Mfp) {
        if let Path::Local(path) = &mut self.path {
            path.select_columns(block);
        }
    }
}

impl LocalPath<'_> {
    fn select_columns(&mut self, block: &Mfp) {
        match self {
            LocalPath::Spans(spans) => spans.by.select_columns(&|| block.demand()),
            LocalPath::Search { .. } => {}
            LocalPath::Union(arms) => arms.iter_mut().for_each(|(_, of)| of.select_columns(block)),
        }
    }

    /// Shows each row once.
    pub fn read(&self, sink: RowSink<'_>) -> Result<Next, SqlError> {
        match self {
            LocalPath::Spans(IndexSpans { by, spans, .. }) => read_spans(&**by, spans, sink),
            LocalPath::Search { by, search, .. } => by.search(search.get(), sink),
            LocalPath::Union(arms) => read_union(arms, sink),
        }
    }

    /// The positions of the indexes that it reads.
    pub fn indexes(&self) -> Vec<usize> {
        match self {
            LocalPath::Spans(IndexSpans { index, .. }) | LocalPath::Search { index, .. } => {
                vec![*index]
            }
            LocalPath::Union(arms) => arms.iter().flat_map(|(_, path)| path.indexes()).collect(),
        }
    }
}

pub(super) fn read_spans(
    by: &dyn OpenIndex,
    spans: &[Span],
    sink: RowSink<'_>,
) -> Result<Next, SqlError> {
    for span in spans {
        let next = match span.as_key() {
            Some(key) => by.find(key.as_ref(), sink)?,
            None => by.scan(span, false, sink)?,
        };
        if next == Next::Enough {
            return Ok(Next::Enough);
        }
    }
    Ok(Next::More)
}

/// A row belongs to the first arm that is true for it, and only that arm's path shows it. A row
/// without such an arm is shown, too: the query's own filter drops it, or raises its error.
fn read_union(arms: &[(MfpPlan, LocalPath<'_>)], sink: RowSink<'_>) -> Result<Next, SqlError> {
    let (mut scratch, mut packer) = (MfpScratch::new(), RowPacker::new());
    for (own, (_, path)) in arms.iter().enumerate() {
        let next = path.read(&mut |row, diff| {
            let is_true = |(arm, _): &(MfpPlan, LocalPath<'_>)| {
                matches!(arm.evaluate_into(row, &mut scratch, &mut packer), Ok(true))
            };
            match arms.iter().position(is_true) {
                Some(first) if first != own => Ok(Next::More),
                Some(_) | None => sink(row, diff),
            }
        })?;
        if next == Next::Enough {
            return Ok(Next::Enough);
        }
    }
    Ok(Next::More)
}

/// Guesses the rows in the spans of an index without reading it.
pub(super) fn guess_rows(index: &Index, spans: &[Span], size: u64) -> u64 {
    let of_span = |span: &Span| {
        let fixed = span.fixed();
        let is_bounded = |prefix: &Row| prefix.iter().nth(fixed).is_some_and(|v| !v.is_null());
        let of_prefix = match fixed {
            0 => size,
            _ if fixed == index.key.len() && index.kind == IndexKind::Unique => 1,
            _ => (size / 10_000) >> (fixed - 1).min(8),
        };
        let of_range = match [&span.start.prefix, &span.end.prefix].map(is_bounded) {
            [true, true] => of_prefix / 100,
            [true, false] | [false, true] => of_prefix / 3,
            [false, false] => of_prefix,
        };
        of_range.max(1)
    };
    let rows = spans.iter().map(of_span).fold(0, u64::saturating_add);
    let rows = rows.min(size);
    if index.filter.is_empty() {
        rows
    } else {
        rows.div_ceil(10)
    }
}

/// Counts the rows in the spans of an index, or in some of them that stand for all.
pub(super) fn count_rows(
    index: &Index,
    by: &dyn OpenIndex,
    spans: &[Span],
) -> Result<u64, SqlError> {
    let (mut counted, mut rows) = (0, 0u64);
    for span in spans
        .iter()
        .step_by(spans.len().div_ceil(COUNTED_SPANS).max(1))
    {
        let is_whole_key = span
            .as_key()
            .is_some_and(|key| key.arity() == index.key.len());
        counted += 1;
        rows += match index.kind {
            IndexKind::Unique if is_whole_key => 1,
            IndexKind::Unique | IndexKind::Ordered | IndexKind::Inverted => by.count(span)?,
        };
    }
    let all = rows.saturating_mul(spans.len() as u64);
    Ok(all.checked_div(counted).unwrap_or(0))
}

/// Whether the index has all rows that satisfy the conditions, and keys that can be computed from
/// the columns of the plan.
pub(super) fn is_usable(index: &Index, conditions: &[ScalarExpr], types: &[ColumnType]) -> bool {
    let mut exprs = index.key.iter().chain(&index.filter);
    let mut filter = index.filter.iter();
    !index.key.is_empty()
        && exprs.all(|e| reads_only(e, &|column| column < types.len()))
        && filter.all(|wanted| implies(conditions, wanted, types))
}

/// Whether the conditions on some column leave it no value, as `state = $1 AND state = $2` may.
fn contradict(conditions: &[ScalarExpr], types: &[ColumnType]) -> bool {
    let mut counts = BTreeMap::<usize, usize>::new();
    for column in conditions.iter().flat_map(ScalarExpr::support) {
        *counts.entry(column).or_default() += 1;
    }
    let has_no_value = |(column, count)| {
        let key = [ScalarExpr::Column(column)];
        count > 1
            && SpanFinder::new(&key, types)
                .spans(conditions, OuterRow::NONE)
                .spans
                .is_empty()
    };
    let is_false = |e: &ScalarExpr| e.as_literal().is_some_and(|value| !value.is_true());
    conditions.iter().any(is_false) || counts.into_iter().any(has_no_value)
}

impl<'q> Query<'q> {
    /// The rows of a stored relation after a block.
    pub fn read(&mut self, stored: Stored<'q>, block: Mfp) -> Result<Pipeline<'q>, SqlError> {
        if let Some(rows) = self.kept_rows(stored, &block) {
            return Ok(rows);
        }
        let access = self.planner.access(stored, &conditions(&block))?;
        self.read_by(stored, access, block)
    }

    pub fn read_by(
        &mut self,
        stored: Stored<'q>,
        access: Access<'q>,
        block: Mfp,
    ) -> Result<Pipeline<'q>, SqlError> {
        if let Path::Remote(index) = access.path {
            let plan = block.into_mir(stored.get.clone());
            return self.fetch(stored.id, index, plan, None, access.rows);
        }
        let rows = self.source(stored, access, &block)?;
        let rows = self.measured(stored.get, |_| Ok(rows))?;
        Ok(self.then(rows, block))
    }

    /// The rows that a path on this node reads for a block.
    pub fn path_rows(&self, id: GlobalId, mut access: Access<'q>, block: &Mfp) -> Pipeline<'q> {
        access.select_columns(block);
        self.note_access(id, &access);
        Pipeline::new(match access.path {
            Path::Local(path) => Source::Index {
                path,
                rows: access.rows,
            },
            Path::Scan | Path::Remote(_) => Source::Relation(id),
        })
    }
}

impl<'q> AccessPlanner<'q> {
    /// The cheapest way to the rows that satisfy the conditions.
    pub fn access(
        &self,
        stored: Stored<'q>,
        conditions: &[ScalarExpr],
    ) -> Result<Access<'q>, SqlError> {
        let relations = self.env.relations;
        let size = relations.size(stored.id)?;
        let indexed = match self.env.paths {
            PathChoice::Scans => None,
            PathChoice::Cheapest | PathChoice::Indexes | PathChoice::Narrowest => {
                self.by_index(stored, conditions, size)?
            }
        };
        let is_forced = self.env.paths.avoids_scans() || relations.is_remote(stored.id);
        let best = match indexed {
            Some(access) if is_forced || access.cost <= size => access,
            beaten => Access {
                matching: beaten.map_or(size, |of| of.rows.min(size)),
                ..Access::new(self.whole(stored.id)?, size, size)
            },
        };
        if best.rows > FEW_ROWS
            && self.env.paths != PathChoice::Scans
            && contradict(conditions, stored.types)
        {
            return Ok(Access::new(Path::Local(LocalPath::Union(vec![])), 0, 0));
        }
        Ok(best)
    }

    /// Replaces a scan by an index that costs more in all, for a reader that may stop early. The scan might
    /// pass most other rows before it finds the first one. Jumps to rows on disk are too dear for that.
    pub fn prefer_early_rows(
        &self,
        stored: Stored<'q>,
        conditions: &[ScalarExpr],
        access: &mut Access<'q>,
    ) -> Result<(), SqlError> {
        if access.is_scan()
            && access.matching < access.rows
            && let Some(indexed) = self.by_index(stored, conditions, access.rows)?
            && indexed.cost <= JUMP_COST * access.cost
        {
            *access = indexed;
        }
        Ok(())
    }

    /// The path that reads all rows.
    fn whole(&self, id: GlobalId) -> Result<Path<'q>, SqlError> {
        let relations = self.env.relations;
        if relations.is_remote(id) {
            for index in 0..relations.indexes(id).len() {
                if matches!(relations.open(id, index)?, OpenedIndex::Remote) {
                    return Ok(Path::Remote(index));
                }
            }
        }
        Ok(Path::Scan)
    }

    /// The cheapest path through indexes, if the conditions narrow any.
    fn by_index(
        &self,
        stored: Stored<'q>,
        conditions: &[ScalarExpr],
        size: u64,
    ) -> Result<Option<Access<'q>>, SqlError> {
        if conditions.is_empty() {
            return Ok(None);
        }
        let indexes = self.env.relations.indexes(stored.id);
        let (mut ordered, mut best) = (vec![], None::<Access<'q>>);
        for (at, index) in indexes.iter().enumerate() {
            if !is_usable(index, conditions, stored.types) {
                continue;
            }
            if index.kind == IndexKind::Inverted {
                best = cheaper(best, self.by_search(stored.id, at, index, conditions)?);
                continue;
            }
            let finder = SpanFinder::new(&index.key, stored.types);
            let found =
                (finder.with_combinations_max(FEW_COMBINATIONS)).spans(conditions, OuterRow::NONE);
            if found.narrows || !index.filter.is_empty() {
                // With the true size, guesses for a small relation would all be equal.
                ordered.push((guess_rows(index, &found.spans, 1 << 30), at, found));
            }
        }
        // The first count of an index in memory sorts its rows, so promising indexes come first.
        ordered.sort_by_key(|(guess, at, _)| (*guess, *at));
        let is_enough =
            |best: &Option<Access<'_>>| best.as_ref().is_some_and(|b| b.rows <= FEW_ROWS);
        for (
            _,
            at,
            Spans {
                spans, is_coarse, ..
            },
        ) in ordered
        {
            if is_enough(&best) {
                break;
            }
            let index = &indexes[at];
            let mut access = self.by_spans(stored.id, at, index, spans, size)?;
            if is_coarse && access.as_ref().is_some_and(|of| of.rows > COARSE_ROWS_MAX) {
                let all =
                    SpanFinder::new(&index.key, stored.types).spans(conditions, OuterRow::NONE);
                access = cheaper(
                    access,
                    self.by_spans(stored.id, at, index, all.spans, size)?,
                );
            }
            best = cheaper(best, access);
        }
        for at in 0..conditions.len() {
            if !is_enough(&best) {
                best = cheaper(best, self.by_union(stored, conditions, at, size)?);
            }
        }
        Ok(best)
    }

    pub fn by_spans(
        &self,
        id: GlobalId,
        at: usize,
        index: &Index,
        spans: Vec<Span>,
        size: u64,
    ) -> Result<Option<Access<'q>>, SqlError> {
        let seeks = (spans.len() as u64).saturating_sub(1) * SEEK_COST;
        let (rows, row_cost, path) = match self.env.relations.open(id, at)? {
            OpenedIndex::Unavailable => return Ok(None),
            OpenedIndex::Remote => {
                let rows = guess_rows(index, &spans, size);
                (rows, CLUSTERED_COST, Path::Remote(at))
            }
            OpenedIndex::Local(by) => {
                let (rows, row_cost) = (count_rows(index, &*by, &spans)?, self.row_cost(id, &*by));
                let index = at;
                let path = LocalPath::Spans(IndexSpans { index, by, spans });
                (rows, row_cost, Path::Local(path))
            }
        };
        // One key of a unique index is looked up however small the relation is.
        let is_one_key = index.kind == IndexKind::Unique && seeks == 0 && rows <= 1;
        let cost = match is_one_key {
            true => 0,
            false => rows.saturating_mul(row_cost).saturating_add(seeks),
        };
        Ok(Some(Access::new(path, rows, cost)))
    }

    /// The cost of a row that is read through the index.
    pub fn row_cost(&self, id: GlobalId, by: &dyn OpenIndex) -> u64 {
        if by.is_clustered() {
            CLUSTERED_COST
        } else {
            JUMP_COST * self.env.relations.random_cost(id)
        }
    }

    fn by_search(
        &self,
        id: GlobalId,
        at: usize,
        index: &Index,
        conditions: &[ScalarExpr],
    ) -> Result<Option<Access<'q>>, SqlError> {
        let mut best = None;
        let searches = conditions.iter();
        for search in searches.filter_map(|of| SearchCondition::of(of, &index.key[0])?.constant()) {
            let OpenedIndex::Local(by) = self.env.relations.open(id, at)? else {
                break;
            };
            let Some(rows) = by.count_search(search.get())? else {
                continue;
            };
            let (index, cost) = (at, rows.saturating_mul(self.row_cost(id, &*by)));
            let path = Path::Local(LocalPath::Search { index, by, search });
            best = cheaper(best, Some(Access::new(path, rows, cost)));
        }
        Ok(best)
    }

    /// If the condition at this position is an OR: the union of the paths of its arms, each taken
    /// together with the other conditions that are no ORs.
    fn by_union(
        &self,
        stored: Stored<'q>,
        conditions: &[ScalarExpr],
        at: usize,
        size: u64,
    ) -> Result<Option<Access<'q>>, SqlError> {
        let is_or = |e: &ScalarExpr| matches!(as_call(e), Some(("or", _)));
        let arms = match as_call(&conditions[at]) {
            Some(("or", arms)) if arms.len() <= UNION_ARMS_MAX => arms,
            _ => return Ok(None),
        };
        let (mut paths, mut rows, mut cost) = (vec![], 0u64, 0u64);
        for arm in arms {
            let mut of_arm = arm.clone().into_conjuncts();
            // Nested ORs would take exponential time, unless they are all that the arm has.
            if of_arm.len() > 1 {
                of_arm.retain(|e| !is_or(e));
            }
            of_arm.extend(conditions.iter().filter(|e| !is_or(e)).cloned());
            let Some(Access {
                path: Path::Local(path),
                rows: own_rows,
                cost: own_cost,
                matching: _,
            }) = self.by_index(stored, &of_arm, size)?
            else {
                return Ok(None);
            };
            rows = rows.saturating_add(own_rows);
            cost = cost
                .saturating_add(own_cost)
                .saturating_add(SEEK_COST + own_rows);
            let arm = Mfp::identity(stored.types.len()).filter([arm.clone()]);
            let arm = MfpPlan::with_ctx(arm.project([]), self.env.ctx.clone());
            paths.push((arm, path));
        }
        let path = Path::Local(LocalPath::Union(paths));
        Ok(Some(Access::new(path, rows, cost)))
    }
}

/// The first of two that cost the same.
fn cheaper<'q>(first: Option<Access<'q>>, second: Option<Access<'q>>) -> Option<Access<'q>> {
    first.into_iter().chain(second).min_by_key(|of| of.cost)
}
