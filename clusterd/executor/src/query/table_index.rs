//! Reads a table through one of its indexes, and records the keys that the query has visited.

use super::index_reads::IndexReads;
use super::run::INLINE_ROWS;
use batch_executor::{Next, OpenIndex, OpenedIndex, RowSink, Search, Span, feed};
use fault_injection::Bug;
use repr::error::Result;
use repr::{ColumnType, Row, RowRef, SqlError, Timestamp};
use session::registry::CancelHandle;
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::collections::BTreeSet;
use std::sync::OnceLock;
use table_engine::shard::Shard;
use table_engine::table::{self, IndexReader, Table, TableIndex};

/// The state that the readers of a query's tables share.
#[derive(Clone, Copy)]
pub(super) struct TableReads<'a> {
    pub ts: Timestamp,
    pub cancel: &'a CancelHandle,
    pub visits: Option<&'a IndexReads>,
    /// The query runs on a thread that must not block for long.
    pub is_inline: bool,
}

impl TableReads<'_> {
    /// Announces work on so many rows that the executor cannot interrupt.
    pub fn spend(&self, rows: u64) -> Result<()> {
        if self.is_inline && rows > INLINE_ROWS {
            return Err(batch_executor::out_of_work());
        }
        Ok(())
    }
}

pub(super) struct TableIndexReader<'a> {
    shard: &'a Shard,
    index: &'a TableIndex,
    /// See [`TableIndex::leading_columns`].
    columns: Vec<usize>,
    /// The key space of exactly these columns, if there is one.
    space: Option<usize>,
    /// Created on demand, because lookups of whole keys do not need it.
    reader: OnceLock<IndexReader>,
    /// The only columns that the query needs, if that can spare it blocks.
    selected: Option<BTreeSet<usize>>,
    reads: TableReads<'a>,
    /// Whether the commit's checks can compare the keys.
    has_plain_keys: bool,
}

impl<'a> TableIndexReader<'a> {
    /// `types` are those of the table's columns.
    pub fn open(
        shard: &'a Shard,
        index: &'a TableIndex,
        space: Option<usize>,
        reads: TableReads<'a>,
        types: &[ColumnType],
    ) -> Result<OpenedIndex<'a>> {
        let columns = index.leading_columns();
        let is_plain = |column: &usize| !types[*column].ty.needs_key_canonical();
        let opened = TableIndexReader {
            shard,
            index,
            has_plain_keys: !columns.is_empty() && columns.iter().all(is_plain),
            columns,
            space,
            reader: OnceLock::new(),
            selected: None,
            reads,
        };
        // A scan is faster than waiting for a tree that is being built. It also finds the rows for
        // which the index's expressions fail.
        if !opened.table().has_index(index, reads.ts)
            || matches!(index, TableIndex::Computed(_)) && opened.reader()?.has_failed_rows()?
        {
            return Ok(OpenedIndex::Unavailable);
        }
        Ok(OpenedIndex::Local(Box::new(opened)))
    }

    fn table(&self) -> Table<'a> {
        self.shard.read(CoveredBy::QueryPlan)
    }

    /// The recorder for a visit of some keys. Any other visit is noted here.
    fn visits(&self) -> Option<&IndexReads> {
        let visits = self.reads.visits?;
        if !self.has_plain_keys {
            visits.note_coarse(self.shard.id());
            return None;
        }
        Some(visits)
    }

    /// Rows in memory may have to be sorted first.
    fn reader(&self) -> Result<&IndexReader> {
        if let Some(reader) = self.reader.get() {
            return Ok(reader);
        }
        if self.reads.is_inline {
            self.reads
                .spend(self.table().unindexed_rows(self.index) as u64)?;
        }
        let (ts, cancel) = (self.reads.ts, self.reads.cancel);
        match self
            .table()
            .index(self.index, ts, &|| cancel.check().is_ok())?
        {
            Some(mut reader) => {
                self.selected
                    .iter()
                    .for_each(|of| reader.select_columns(of));
                Ok(self.reader.get_or_init(|| reader))
            }
            None => Err(cancel.check().err().unwrap_or_else(SqlError::cancelled)),
        }
    }
}

impl OpenIndex for TableIndexReader<'_> {
    fn select_columns(&mut self, columns: &dyn Fn() -> BTreeSet<usize>) {
        if self.shard.has_parts() {
            let selected = self.selected.insert(columns());
            selected.extend(&self.columns);
            if let Some(reader) = self.reader.get_mut() {
                reader.select_columns(selected);
            }
        }
    }

    fn count(&self, span: &Span) -> Result<u64> {
        span.with_bounds(|bounds| self.reader()?.estimate(bounds))
    }

    fn scan(&self, span: &Span, backwards: bool, sink: RowSink<'_>) -> Result<Next> {
        let (reader, cancel) = (self.reader()?, self.reads.cancel);
        let (visits, mut stopped_at) = (self.visits(), None);
        let mut noting = |row: RowRef<'_>, diff| {
            let next = sink(row, diff);
            if visits.is_some() && next != Ok(Next::More) {
                stopped_at = Some(Row::pack(self.columns.iter().map(|at| row.column(*at))));
            }
            next
        };
        let go_on = || cancel.check().is_ok();
        let next = span.with_bounds(|bounds| {
            feed(&mut noting, |see| {
                reader.scan(bounds, backwards, &go_on, see)
            })
        });
        if let Some(visits) = visits {
            let stopped_at = stopped_at.as_ref().map(|key| key.unpack());
            let stopped_at = stopped_at.as_deref().map(|key| (key, backwards));
            span.with_bounds(|of| visits.note_span(self.shard.id(), &self.columns, of, stopped_at));
        }
        cancel.check()?;
        next
    }

    fn find(&self, key: RowRef<'_>, sink: RowSink<'_>) -> Result<Next> {
        let is_empty = || self.count(&Span::equal(key.to_row())) == Ok(0);
        if let Some(visits) = self.visits()
            && !(Bug::EmptyLookupUnchecked.is_active() && is_empty())
        {
            visits.note_key(self.shard.id(), &self.columns, key);
        }
        feed(sink, |see| match self.space {
            Some(space) if key.arity() == self.columns.len() => {
                let mut wants_more = true;
                self.table().lookup(space, key, self.reads.ts, |row, diff| {
                    wants_more = wants_more && see(row, diff);
                })
            }
            Some(_) | None => self.reader()?.find(&key.unpack(), see),
        })
    }

    fn is_clustered(&self) -> bool {
        let stored_by = self.shard.forest().row_key().columns();
        matches!(self.index, TableIndex::Ordered { columns } if stored_by.starts_with(columns))
    }

    fn count_search(&self, search: Search<'_>) -> Result<Option<u64>> {
        self.reader()?.estimate_search(&of_engine(search))
    }

    fn search(&self, search: Search<'_>, sink: RowSink<'_>) -> Result<Next> {
        if let Some(visits) = self.reads.visits {
            visits.note_coarse(self.shard.id());
        }
        let (reader, cancel) = (self.reader()?, self.reads.cancel);
        let go_on = || cancel.check().is_ok();
        let next = feed(sink, |see| reader.search(&of_engine(search), &go_on, see));
        cancel.check()?;
        next
    }
}

fn of_engine(search: Search<'_>) -> table::Search<'_> {
    match search {
        Search::Contains(value) => table::Search::Contains(value),
        Search::Overlaps(value) => table::Search::Overlaps(value),
        Search::HasKey(key) => table::Search::HasKey(key),
        Search::Matches(query) => table::Search::Matches(query),
        Search::Like(pattern) => table::Search::Like(pattern),
        Search::Similar(text, share) => table::Search::Similar(text, share),
    }
}
