//! Records the key ranges that a query reads. While no row in them changes, the query has the same
//! result: a run over the new state could make the same choices, and would see the same rows.
//!
//! A read of an index is recorded as its span, also if that is empty, and only up to the row at which
//! it stops. A scan has no span, so the filters on its relation stand in for one:
//!
//! ```text
//! team = 7 ORDER BY at LIMIT 2, by an index on (team, at)     (7) <= (team, at) <= (7, second at)
//! owner = 'ann' AND done, without an index                    (owner, done) = ('ann', true)
//! ```
//!
//! A range without a leading value would have the new rows of all users. So it is narrowed to the rows that
//! have the values which the filters ask for. The key of a partial index begins with its conditions.
//!
//! A text search reads the rows that have certain [`lexemes`].
//!
//! Counts and samples are not recorded, because they decide only how the result is computed.

mod lexemes;

use crate::access::Stored;
use crate::constants::with_constants_folded;
use crate::expressions::conditions;
use crate::spans::{Edge, OuterRow, SpanFinder};
use crate::{
    Index, Next, OpenIndex, OpenedIndex, Parts, Relations, RemoteQuery, RowSink, Search, Span,
    TimeWindow,
};
use fault_injection::Bug;
use plan::scalar::EvalCtx;
use plan::{Mfp, Mir, ScalarExpr};
use repr::{ColumnType, Datum, Diff, GlobalId, Row, RowArena, RowRef, SqlError};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

/// With more ranges, a relation counts as scanned.
const RANGES_MAX: usize = 1_000;
/// The most columns in the key of a range that comes from a filter.
const FILTER_COLUMNS_MAX: usize = 3;
/// The most values of filters by which a range is narrowed.
const NARROWING_VALUES_MAX: usize = 8;

/// The ranges of each relation that was read.
pub type ReadSet = BTreeMap<GlobalId, Vec<KeyRange>>;

/// The rows of a relation whose key lies in a span.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// Only the parts for which an end of the span has a value.
    key: Arc<[ScalarExpr]>,
    span: Span,
    /// The first part is a vector, and its value in the span one of the vector's [`lexemes`].
    is_of_lexeme: bool,
}

impl KeyRange {
    /// All rows.
    pub fn all() -> KeyRange {
        KeyRange::new(&[], Span::all())
    }

    fn new(key: &[ScalarExpr], span: Span) -> KeyRange {
        let parts = span.start.prefix.arity().max(span.end.prefix.arity());
        KeyRange {
            key: key[..parts].into(),
            span,
            is_of_lexeme: false,
        }
    }

    fn satisfying(conditions: &[ScalarExpr]) -> KeyRange {
        let values = Row::pack(conditions.iter().map(|_| Datum::Bool(true)));
        KeyRange::new(conditions, Span::equal(values))
    }

    /// The rows of this range that have the [equal values](KeyRange::equal_values) of another.
    fn within(&self, other: &KeyRange) -> KeyRange {
        let edge = |own: &Edge| Edge {
            prefix: Row::pack(other.equal_values().chain(own.prefix.iter())),
            is_after: own.is_after,
        };
        let span = Span {
            start: edge(&self.span.start),
            end: edge(&self.span.end),
        };
        KeyRange {
            is_of_lexeme: other.is_of_lexeme,
            ..KeyRange::new(&[other.equal_parts(), &self.key].concat(), span)
        }
    }

    /// The parts of the key that an ordered index could serve.
    pub(super) fn ordered_parts(&self) -> &[ScalarExpr] {
        &self.key[usize::from(self.is_of_lexeme)..]
    }

    /// Drops its own copy of the key, if that equals this one.
    pub fn share_key(&mut self, key: &Arc<[ScalarExpr]>) {
        if self.key == *key {
            self.key = Arc::clone(key);
        }
    }

    /// The leading parts of the key that have one value in the whole range.
    pub fn equal_parts(&self) -> &[ScalarExpr] {
        &self.key[..self.span.fixed()]
    }

    /// The values of [`KeyRange::equal_parts`].
    pub fn equal_values(&self) -> impl Iterator<Item = Datum<'_>> {
        self.span.start.prefix.iter().take(self.span.fixed())
    }

    /// A row whose key cannot be computed lies in every range.
    pub fn contains(&self, row: &Row) -> bool {
        let lexeme = self.equal_values().next().filter(|_| self.is_of_lexeme);
        let contains = |key: &mut [Datum<'_>]| match (key.first(), lexeme) {
            (Some(Datum::TsVector(vector)), Some(lexeme)) => {
                lexemes::stands_for(*vector, lexeme) && self.contains_candidate(row)
            }
            (_, _) => self.span.contains(key),
        };
        KeyRange::with_key(&self.key, row, contains).unwrap_or(true)
    }

    /// The same for a row that has the range's equal values among [its keys](KeyRange::each_key). This does not
    /// compute a vector again, which may take long.
    pub fn contains_candidate(&self, row: &Row) -> bool {
        let Some(lexeme) = self.equal_values().next().filter(|_| self.is_of_lexeme) else {
            return self.contains(row);
        };
        KeyRange::with_key(&self.key[1..], row, |rest| {
            self.span.contains(&[&[lexeme], &*rest].concat())
        })
        .unwrap_or(true)
    }

    /// Calls `f` with each list of values by which a row can lie in a range with these equal parts. `None`
    /// if a part fails.
    pub fn each_key(
        parts: &[ScalarExpr],
        row: &Row,
        mut f: impl FnMut(&[Datum<'_>]),
    ) -> Option<()> {
        KeyRange::with_key(parts, row, |key| {
            f(key);
            if let [Datum::TsVector(vector), ..] = *key {
                for value in lexemes::values_of(vector) {
                    key[0] = value;
                    f(key);
                }
            }
        })
    }

    fn with_key<T>(
        parts: &[ScalarExpr],
        row: &Row,
        f: impl FnOnce(&mut [Datum<'_>]) -> T,
    ) -> Option<T> {
        let arena = RowArena::new();
        let values = parts.iter().map(|part| match part.as_column() {
            Some(column) => Some(row.column(column)),
            None => plan::guarded(|| part.eval(&EvalCtx::default(), &row.unpack(), &arena)).ok(),
        });
        Some(f(&mut values.collect::<Option<Vec<_>>>()?))
    }
}

/// Ranges that contain all rows of a relation which pass the filters directly above its reads.
pub fn filtered_ranges(plan: &Mir, id: GlobalId, ctx: &EvalCtx) -> Vec<KeyRange> {
    let (mut ranges, mut waiting) = (vec![], vec![plan]);
    while let Some(plan) = waiting.pop() {
        let base = Mfp::base_of(plan);
        match Stored::of(base) {
            Some(stored) if stored.id == id => {
                let block = with_constants_folded(Mfp::extract_from(plan).0, ctx);
                let conditions = conditions(&block);
                let by_columns = ranges_of_filter(&conditions, stored.types);
                match lexemes::ranges_of_conditions(&conditions) {
                    Some(by_lexemes) if by_lexemes.len() * by_columns.len() <= RANGES_MAX => {
                        ranges.extend(each_within(&by_columns, &by_lexemes));
                    }
                    Some(_) | None => ranges.extend(by_columns),
                }
            }
            Some(_) => {}
            None => waiting.extend(base.children()),
        }
    }
    if ranges.len() > RANGES_MAX {
        vec![KeyRange::all()]
    } else {
        ranges
    }
}

/// Each of the ranges, narrowed to the equal values of each of the others.
fn each_within<'a>(
    ranges: &'a [KeyRange],
    others: &'a [KeyRange],
) -> impl Iterator<Item = KeyRange> {
    ranges
        .iter()
        .flat_map(|range| others.iter().map(|other| range.within(other)))
}

/// The spans of an imagined index, whose first columns are those that are compared for equality.
fn ranges_of_filter(conditions: &[ScalarExpr], types: &[ColumnType]) -> Vec<KeyRange> {
    let spans = |key: &[ScalarExpr]| SpanFinder::new(key, types).spans(conditions, OuterRow::NONE);
    let columns: BTreeSet<usize> = conditions.iter().flat_map(ScalarExpr::support).collect();
    let mut narrowed = Vec::from_iter(columns.into_iter().filter_map(|column| {
        let own = spans(&[ScalarExpr::Column(column)]);
        let is_range = own.spans.iter().any(|span| span.fixed() == 0);
        own.narrows.then_some((is_range, own.spans.len(), column))
    }));
    narrowed.sort_unstable();
    narrowed.truncate(FILTER_COLUMNS_MAX);
    let key = Vec::from_iter(
        narrowed
            .into_iter()
            .map(|(.., column)| ScalarExpr::Column(column)),
    );
    if key.is_empty() {
        return vec![KeyRange::all()];
    }
    spans(&key)
        .spans
        .into_iter()
        .map(|span| KeyRange::new(&key, span))
        .collect()
}

/// Relations that record the reads of one run.
pub struct ReadRecorder<'r> {
    relations: &'r dyn Relations,
    ctx: &'r EvalCtx,
    window: Option<&'r TimeWindow<'r>>,
    reads: Reads,
}

#[derive(Default)]
struct Reads {
    /// `None`: the relation was scanned.
    ranges: Mutex<BTreeMap<GlobalId, Option<Vec<KeyRange>>>>,
    rows: AtomicU64,
}

impl Reads {
    fn note(&self, id: GlobalId, range: Option<KeyRange>, rows: u64) {
        self.rows.fetch_add(rows, Ordering::Relaxed);
        let mut all = self.ranges.lock().unwrap_or_else(PoisonError::into_inner);
        match (all.entry(id).or_insert(Some(vec![])), range) {
            (Some(ranges), Some(range)) if ranges.len() < RANGES_MAX => {
                if !ranges.contains(&range) {
                    ranges.push(range);
                }
            }
            (ranges, _) => *ranges = None,
        }
    }
}

impl<'r> ReadRecorder<'r> {
    /// `window` gets to see the rows.
    pub fn new(
        relations: &'r dyn Relations,
        ctx: &'r EvalCtx,
        window: Option<&'r TimeWindow<'r>>,
    ) -> Self {
        ReadRecorder {
            relations,
            ctx,
            window,
            reads: Reads::default(),
        }
    }

    /// About how many rows were read.
    pub fn rows(&self) -> u64 {
        self.reads.rows.load(Ordering::Relaxed)
    }

    /// `plan` is the one that has run.
    pub fn finish(self, plan: &Mir) -> ReadSet {
        let all = self
            .reads
            .ranges
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner);
        let narrowed = |(id, ranges): (GlobalId, Option<Vec<KeyRange>>)| {
            let is_wide = |range: &KeyRange| range.equal_values().all(|value| value.is_true());
            let Some(mut ranges) = ranges else {
                return (id, filtered_ranges(plan, id, self.ctx));
            };
            if ranges.iter().any(is_wide) {
                let filtered = filtered_ranges(plan, id, self.ctx);
                if filtered.len() <= NARROWING_VALUES_MAX && !filtered.iter().any(is_wide) {
                    let wide = Vec::from_iter(ranges.extract_if(.., |range| is_wide(range)));
                    ranges.extend(each_within(&wide, &filtered));
                }
            }
            (id, ranges)
        };
        all.into_iter().map(narrowed).collect()
    }

    fn window_of(&self, id: GlobalId) -> Option<&'r TimeWindow<'r>> {
        self.window.filter(|window| window.compares(id))
    }
}

/// Shows a row to the window, if there is one.
fn note_row(window: Option<&TimeWindow<'_>>, id: GlobalId, row: RowRef<'_>) {
    if let Some(window) = window {
        window.note(id, row);
    }
}

impl Relations for ReadRecorder<'_> {
    fn size(&self, id: GlobalId) -> Result<u64, SqlError> {
        self.relations.size(id)
    }

    fn scan(&self, id: GlobalId, sink: RowSink<'_>) -> Result<Next, SqlError> {
        self.reads.note(id, None, self.size(id)?);
        let window = self.window_of(id);
        self.relations.scan(id, &mut |row, diff| {
            note_row(window, id, row);
            sink(row, diff)
        })
    }

    fn parts<'a>(&'a self, id: GlobalId) -> Result<Option<Box<dyn Parts + 'a>>, SqlError> {
        let parts = self
            .relations
            .parts(id)?
            .filter(|_| self.window_of(id).is_none());
        if parts.is_some() {
            self.reads.note(id, None, self.size(id)?);
        }
        Ok(parts)
    }

    fn sample(&self, id: GlobalId, rows: usize, sink: RowSink<'_>) -> Result<(), SqlError> {
        self.relations.sample(id, rows, sink)
    }

    fn indexes(&self, id: GlobalId) -> Cow<'_, [Index]> {
        self.relations.indexes(id)
    }

    fn random_cost(&self, id: GlobalId) -> u64 {
        self.relations.random_cost(id)
    }

    fn open<'a>(&'a self, id: GlobalId, index: usize) -> Result<OpenedIndex<'a>, SqlError> {
        Ok(match self.relations.open(id, index)? {
            OpenedIndex::Local(by) => {
                let Index {
                    key,
                    filter,
                    is_sparse,
                    ..
                } = self.indexes(id)[index].clone();
                OpenedIndex::Local(Box::new(RecordedIndex {
                    by,
                    id,
                    key,
                    covered: is_sparse.then(|| KeyRange::satisfying(&filter)),
                    window: self.window_of(id),
                    reads: &self.reads,
                }))
            }
            other @ (OpenedIndex::Remote | OpenedIndex::Unavailable) => other,
        })
    }

    fn is_remote(&self, id: GlobalId) -> bool {
        self.relations.is_remote(id)
    }

    fn fetch(&self, query: RemoteQuery) -> Result<Arc<Vec<(Row, Diff)>>, SqlError> {
        // The window does not see the rows that another node drops.
        if self.window_of(query.id).is_some() {
            return Err(crate::out_of_work());
        }
        for range in filtered_ranges(&query.plan, query.id, self.ctx) {
            self.reads.note(query.id, Some(range), 1);
        }
        self.relations.fetch(query)
    }

    fn can_fetch_groups(&self) -> bool {
        self.relations.can_fetch_groups()
    }

    fn has_pending_fetch(&self) -> bool {
        self.relations.has_pending_fetch()
    }
}

struct RecordedIndex<'a> {
    by: Box<dyn OpenIndex + 'a>,
    id: GlobalId,
    key: Vec<ScalarExpr>,
    /// The rows of a partial index.
    covered: Option<KeyRange>,
    window: Option<&'a TimeWindow<'a>>,
    reads: &'a Reads,
}

impl RecordedIndex<'_> {
    fn note(&self, span: Span, rows: u64) {
        if rows > 0 || !Bug::EmptySpanUnwatched.is_active() {
            let range = KeyRange::new(&self.key, span);
            let range = match &self.covered {
                Some(covered) => range.within(covered),
                None => range,
            };
            self.reads.note(self.id, Some(range), rows);
        }
    }

    /// The span from the start of a read through the key of its last row. Computed parts are left
    /// out, because the row may lack their columns.
    fn through(&self, last: RowRef<'_>, backwards: bool) -> Span {
        let columns = self.key.iter().map_while(ScalarExpr::as_column);
        let edge = Edge {
            prefix: Row::pack(columns.map(|column| last.column(column))),
            is_after: !backwards,
        };
        if backwards {
            Span {
                start: edge,
                ..Span::all()
            }
        } else {
            Span {
                end: edge,
                ..Span::all()
            }
        }
    }
}

impl OpenIndex for RecordedIndex<'_> {
    fn select_columns(&mut self, columns: &dyn Fn() -> BTreeSet<usize>) {
        let of_key = || self.key.iter().map_while(ScalarExpr::as_column);
        self.by
            .select_columns(&|| columns().into_iter().chain(of_key()).collect());
    }

    fn count(&self, span: &Span) -> Result<u64, SqlError> {
        self.by.count(span)
    }

    fn scan(&self, span: &Span, backwards: bool, sink: RowSink<'_>) -> Result<Next, SqlError> {
        let (mut rows, mut read) = (0, None);
        let next = self.by.scan(span, backwards, &mut |row, diff| {
            rows += 1;
            note_row(self.window, self.id, row);
            let next = sink(row, diff);
            if next != Ok(Next::More) {
                read = span.intersect(&self.through(row, backwards));
            }
            next
        });
        self.note(read.unwrap_or_else(|| span.clone()), rows);
        next
    }

    fn find(&self, key: RowRef<'_>, sink: RowSink<'_>) -> Result<Next, SqlError> {
        let mut rows = 0;
        let next = self.by.find(key, &mut |row, diff| {
            rows += 1;
            note_row(self.window, self.id, row);
            sink(row, diff)
        });
        self.note(Span::equal(key.to_row()), rows);
        next
    }

    fn is_clustered(&self) -> bool {
        self.by.is_clustered()
    }

    fn count_search(&self, search: Search<'_>) -> Result<Option<u64>, SqlError> {
        self.by.count_search(search)
    }

    fn search(&self, search: Search<'_>, sink: RowSink<'_>) -> Result<Next, SqlError> {
        let by_lexemes = match search {
            Search::Matches(query) => lexemes::ranges_of_query(&self.key[0], query),
            _ => None,
        };
        let rows = self.count_search(search)?.unwrap_or(0);
        match by_lexemes {
            Some(ranges) => {
                self.reads.rows.fetch_add(rows, Ordering::Relaxed);
                ranges
                    .into_iter()
                    .for_each(|range| self.reads.note(self.id, Some(range), 0));
            }
            None => self.reads.note(self.id, None, rows),
        }
        self.by.search(search, &mut |row, diff| {
            note_row(self.window, self.id, row);
            sink(row, diff)
        })
    }
}
