//! Counts the rows that a query reads of each relation, by the index that it uses.

use crate::relations::{
    Index, Next, OpenIndex, OpenedIndex, Parts, Relations, RemoteQuery, RowSink, Search,
};
use crate::spans::Span;
use repr::{Diff, GlobalId, Row, RowRef, SqlError};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

/// A relation, and the position of the index through which it is read; `None` for a scan.
pub type ReadPath = (GlobalId, Option<usize>);

/// The use that a query makes of one path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadStats {
    /// The rows that were expected when the path was chosen. A join that looks rows up has none.
    pub estimate: Option<u64>,
    /// The rows that were read; of a remote index, those that were received.
    pub rows: u64,
}

#[derive(Default)]
pub(crate) struct ReadCounts(Mutex<BTreeMap<ReadPath, ReadStats>>);

impl ReadCounts {
    fn update(&self, path: ReadPath, update: impl FnOnce(&mut ReadStats)) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        update(all.entry(path).or_default());
    }

    pub fn expect(&self, path: ReadPath, rows: u64) {
        self.update(path, |stats| {
            stats.estimate = Some(stats.estimate.unwrap_or(0).saturating_add(rows));
        });
    }

    fn counting(
        &self,
        path: ReadPath,
        sink: RowSink<'_>,
        read: impl FnOnce(RowSink<'_>) -> Result<Next, SqlError>,
    ) -> Result<Next, SqlError> {
        let mut rows = 0;
        let result = read(&mut |row, diff| {
            rows += 1;
            sink(row, diff)
        });
        self.update(path, |stats| stats.rows += rows);
        result
    }

    pub fn take(&self) -> BTreeMap<ReadPath, ReadStats> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Relations whose reads are counted.
pub(crate) struct CountedRelations<'a> {
    inner: &'a dyn Relations,
    counts: &'a ReadCounts,
}

impl<'a> CountedRelations<'a> {
    pub fn new(inner: &'a dyn Relations, counts: &'a ReadCounts) -> Self {
        CountedRelations { inner, counts }
    }

    fn counted<T>(&self, inner: T, path: ReadPath) -> Box<CountedReader<'_, T>> {
        let counts = self.counts;
        Box::new(CountedReader {
            inner,
            path,
            counts,
        })
    }
}

struct CountedReader<'a, T> {
    inner: T,
    path: ReadPath,
    counts: &'a ReadCounts,
}

impl Relations for CountedRelations<'_> {
    fn size(&self, id: GlobalId) -> Result<u64, SqlError> {
        self.inner.size(id)
    }

    fn scan(&self, id: GlobalId, sink: RowSink<'_>) -> Result<Next, SqlError> {
        let scan = |sink: RowSink<'_>| self.inner.scan(id, sink);
        self.counts.counting((id, None), sink, scan)
    }

    fn parts<'a>(&'a self, id: GlobalId) -> Result<Option<Box<dyn Parts + 'a>>, SqlError> {
        let parts = self.inner.parts(id)?;
        Ok(parts.map(|parts| self.counted(parts, (id, None)) as Box<dyn Parts>))
    }

    fn sample(&self, id: GlobalId, rows: usize, sink: RowSink<'_>) -> Result<(), SqlError> {
        self.inner.sample(id, rows, sink)
    }

    fn indexes(&self, id: GlobalId) -> Cow<'_, [Index]> {
        self.inner.indexes(id)
    }

    fn random_cost(&self, id: GlobalId) -> u64 {
        self.inner.random_cost(id)
    }

    fn open<'a>(&'a self, id: GlobalId, index: usize) -> Result<OpenedIndex<'a>, SqlError> {
        Ok(match self.inner.open(id, index)? {
            OpenedIndex::Local(by) => OpenedIndex::Local(self.counted(by, (id, Some(index)))),
            other @ (OpenedIndex::Remote | OpenedIndex::Unavailable) => other,
        })
    }

    fn is_remote(&self, id: GlobalId) -> bool {
        self.inner.is_remote(id)
    }

    fn fetch(&self, query: RemoteQuery) -> Result<Arc<Vec<(Row, Diff)>>, SqlError> {
        let path = (query.id, Some(query.index));
        let rows = self.inner.fetch(query)?;
        self.counts.update(path, |of| of.rows += rows.len() as u64);
        Ok(rows)
    }

    fn can_fetch_groups(&self) -> bool {
        self.inner.can_fetch_groups()
    }

    fn has_pending_fetch(&self) -> bool {
        self.inner.has_pending_fetch()
    }
}

impl Parts for CountedReader<'_, Box<dyn Parts + '_>> {
    fn count(&self) -> usize {
        self.inner.count()
    }

    fn scan(&self, numbers: Range<usize>, sink: RowSink<'_>) -> Result<Next, SqlError> {
        let scan = |sink: RowSink<'_>| self.inner.scan(numbers, sink);
        self.counts.counting(self.path, sink, scan)
    }
}

impl OpenIndex for CountedReader<'_, Box<dyn OpenIndex + '_>> {
    fn select_columns(&mut self, columns: &dyn Fn() -> BTreeSet<usize>) {
        self.inner.select_columns(columns);
    }

    fn count(&self, span: &Span) -> Result<u64, SqlError> {
        self.inner.count(span)
    }

    fn scan(&self, span: &Span, backwards: bool, sink: RowSink<'_>) -> Result<Next, SqlError> {
        let scan = |sink: RowSink<'_>| self.inner.scan(span, backwards, sink);
        self.counts.counting(self.path, sink, scan)
    }

    fn find(&self, key: RowRef<'_>, sink: RowSink<'_>) -> Result<Next, SqlError> {
        let find = |sink: RowSink<'_>| self.inner.find(key, sink);
        self.counts.counting(self.path, sink, find)
    }

    fn is_clustered(&self) -> bool {
        self.inner.is_clustered()
    }

    fn count_search(&self, search: Search<'_>) -> Result<Option<u64>, SqlError> {
        self.inner.count_search(search)
    }

    fn search(&self, search: Search<'_>, sink: RowSink<'_>) -> Result<Next, SqlError> {
        let search = |sink: RowSink<'_>| self.inner.search(search, sink);
        self.counts.counting(self.path, sink, search)
    }
}
