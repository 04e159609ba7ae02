//! The relations that a query reads on this node: system relations, made from the catalog, tables in
//! storage, and the arrangements of views.

use super::Budget;
use super::arranged::{ArrangedInputs, Location};
use super::index_reads::IndexReads;
use super::indexes::{IndexSource, RelationIndexes};
use super::paths::{ReadMethod, ReadPath};
use super::table_index::{TableIndexReader, TableReads};
use super::view::TableView;
use batch_executor::{
    Check, Index, Next, OpenedIndex, Parts, Relations, RemoteQuery, RowSink, feed,
};
use catalog::Catalog;
use node::lead::SnapshotRelation;
use optimizer::optimize::QueryInputs;
use plan::eval::Collections;
use repr::error::Result;
use repr::{Diff, Feature, GlobalId, Row, RowRef, ShardId, SqlError, SqlState};
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::system_relations;
use session::adapter::system_relations::{SystemIndex, SystemRelation};
use session::registry::CancelHandle;
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use table_engine::shard::Shard;
use table_engine::table::Pieces;

type Rows = Vec<(Row, Diff)>;

/// A lookup in parts searches several blocks. If they are not cached, it also decompresses one.
const CACHED_RANDOM_COST: u64 = 2;
const COLD_RANDOM_COST: u64 = 16;
/// The size that a view on another node is taken to have. To ask would take a round trip.
const REMOTE_ROWS: u64 = 1 << 20;

pub(crate) struct GatewayRelations<'a> {
    session: ReadingSession<'a>,
    view: &'a TableView,
    catalog: &'a Arc<Catalog>,
    budget: &'a Budget,
    inputs: &'a QueryInputs,
    indexes: BTreeMap<GlobalId, RelationIndexes<'a>>,
    arranged: &'a ArrangedInputs,
    check: Check<'a>,
    /// System relations that the query has read. Their rows are computed once per query.
    made: RefCell<BTreeMap<GlobalId, Arc<SystemRelation>>>,
    reads: TableReads<'a>,
}

/// The session for which relations are read.
#[derive(Clone, Copy)]
pub(super) struct ReadingSession<'a> {
    pub adapter: &'a Adapter,
    pub cancel: &'a CancelHandle,
    /// Only system relations need it. A cursor has none after its DECLARE.
    pub attempt: Option<&'a Attempt<'a>>,
}

impl<'a> ReadingSession<'a> {
    pub fn of(attempt: &'a Attempt<'_>) -> ReadingSession<'a> {
        ReadingSession {
            adapter: attempt.adapter,
            cancel: attempt.cancel,
            attempt: Some(attempt),
        }
    }
}

/// Where all rows of a relation are.
enum Storage<'a> {
    System,
    Table,
    Snapshot(SnapshotRelation<'a>),
    Remote,
}

impl<'a> GatewayRelations<'a> {
    pub(super) fn new(
        session: ReadingSession<'a>,
        view: &'a TableView,
        inputs: &'a QueryInputs,
        arranged: &'a ArrangedInputs,
        budget: &'a Budget,
        check: Check<'a>,
    ) -> Self {
        let catalog = view.state.catalog();
        let indexes = inputs.iter();
        let indexes = indexes.map(|(id, input)| (*id, RelationIndexes::new(*id, input, catalog)));
        GatewayRelations {
            session,
            view,
            catalog,
            budget,
            inputs,
            indexes: indexes.collect(),
            arranged,
            check,
            made: RefCell::default(),
            reads: TableReads {
                ts: view.ts,
                cancel: session.cancel,
                visits: None,
                is_inline: false,
            },
        }
    }

    /// Reports the reads of tables to `visits`. With `is_inline`, long reads fail.
    pub(super) fn watched(mut self, visits: Option<&'a IndexReads>, is_inline: bool) -> Self {
        (self.reads.visits, self.reads.is_inline) = (visits, is_inline);
        self
    }

    fn storage(&self, id: GlobalId) -> Storage<'a> {
        let input = match self.inputs.get(&id) {
            _ if id.is_system() => return Storage::System,
            Some(input) if input.stored.is_none() => input,
            Some(_) | None => return Storage::Table,
        };
        let mut all = input.arrangements.iter();
        let local = all.find_map(|of| match self.arranged.location(of.export)? {
            Location::Local(snapshot) => Some(SnapshotRelation::new(snapshot, self.check)),
            Location::Remote => None,
        });
        local.map_or(Storage::Remote, Storage::Snapshot)
    }

    /// A path in the terms of EXPLAIN; `None` for a system relation.
    pub(super) fn describe(
        &self,
        (relation, index): batch_executor::ReadPath,
        estimate: Option<u64>,
        rows: Option<u64>,
    ) -> Option<ReadPath> {
        let indexes = self.indexes.get(&relation)?;
        let name = |index| {
            indexes
                .name(relation, index, self.catalog)
                .map(str::to_owned)
        };
        let is_remote = |index| matches!(self.open(relation, index), Ok(OpenedIndex::Remote));
        let method = match index {
            None => ReadMethod::Scan,
            Some(index) if is_remote(index) => ReadMethod::RemoteIndex(name(index)),
            Some(index) => ReadMethod::Index(name(index)),
        };
        Some(ReadPath {
            relation,
            estimate: estimate.filter(|_| !matches!(method, ReadMethod::RemoteIndex(_))),
            method,
            rows,
        })
    }

    /// A table of which all rows are about to be read.
    fn whole_shard(&self, id: GlobalId) -> Result<&Arc<Shard>> {
        let shard = self.shard(id)?;
        if let Some(visits) = self.reads.visits {
            visits.note_scan(shard.id());
        }
        Ok(shard)
    }

    fn shard_of(&self, id: GlobalId) -> Option<ShardId> {
        self.catalog.item(id).and_then(|item| item.shard())
    }

    /// The rows of a table, unless there are more than the query may read.
    fn shard(&self, id: GlobalId) -> Result<&Arc<Shard>> {
        let unknown = || SqlError::internal(format!("{id} has no rows of its own"));
        let id = self.shard_of(id).ok_or_else(unknown)?;
        let shard = self.view.check(id)?;
        let rows = shard.rows();
        if rows > self.budget.rows_max as u64 {
            Err(too_large(format!(
                "A table that the query reads has {rows} rows."
            )))
        } else {
            Ok(shard)
        }
    }

    fn system_relation(&self, id: GlobalId) -> Result<Arc<SystemRelation>> {
        if let Some(made) = self.made.borrow().get(&id) {
            return Ok(Arc::clone(made));
        }
        let attempt = self.session.attempt;
        let attempt =
            attempt.ok_or_else(|| SqlError::internal("a cursor reads a system relation"))?;
        let relation = match attempt.txn.current().computed_rows(id) {
            Some(given) => Arc::new(SystemRelation::new(Arc::clone(given))),
            None => introspection::system_relation(attempt, id, self.catalog, &self.view.state)?,
        };
        self.made.borrow_mut().insert(id, Arc::clone(&relation));
        Ok(relation)
    }

    fn system_rows(&self, id: GlobalId) -> Result<Arc<Rows>> {
        self.system_relation(id)
            .map(|relation| Arc::clone(&relation.rows))
    }

    /// All rows of a table.
    fn table(&self, id: GlobalId) -> Result<Rows> {
        let shard = self.whole_shard(id)?.id();
        self.session.cancel.check()?;
        match self.view.all(shard, self.budget.bytes_max as u64)? {
            Some(rows) => Ok(rows),
            None => Err(too_large(format!(
                "A table that the query reads has more than {} bytes.",
                self.budget.bytes_max
            ))),
        }
    }
}

fn too_large(detail: String) -> SqlError {
    SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory").with_detail(detail)
}

impl Collections for GatewayRelations<'_> {
    fn rows(&self, id: GlobalId) -> std::result::Result<Arc<Rows>, SqlError> {
        if id.is_system() {
            self.system_rows(id)
        } else {
            self.table(id).map(Arc::new)
        }
    }
}

impl Relations for GatewayRelations<'_> {
    fn size(&self, id: GlobalId) -> Result<u64> {
        match self.storage(id) {
            Storage::System => self.system_rows(id).map(|rows| rows.len() as u64),
            Storage::Table => self.shard(id).map(|shard| shard.rows()),
            Storage::Snapshot(snapshot) => snapshot.size(id),
            Storage::Remote => Ok(REMOTE_ROWS),
        }
    }

    fn scan(&self, id: GlobalId, sink: RowSink<'_>) -> Result<Next> {
        match self.storage(id) {
            Storage::System => feed(sink, |see| {
                let rows = self.system_rows(id)?;
                rows.iter().all(|(row, diff)| see(row.as_ref(), *diff));
                Ok(())
            }),
            Storage::Table => {
                let table = self.whole_shard(id)?.read(CoveredBy::QueryPlan);
                let mut cursor = table.cursor(self.view.ts)?;
                while let Some((row, diff)) = cursor.next_row()? {
                    if sink(row, diff)? == Next::Enough {
                        return Ok(Next::Enough);
                    }
                }
                Ok(Next::More)
            }
            Storage::Snapshot(snapshot) => Relations::scan(&snapshot, id, sink),
            Storage::Remote => Err(SqlError::internal(format!("{id} is not on this node"))),
        }
    }

    fn parts<'a>(&'a self, id: GlobalId) -> Result<Option<Box<dyn Parts + 'a>>> {
        match self.storage(id) {
            Storage::System | Storage::Remote => Ok(None),
            Storage::Table => {
                self.reads.spend(self.size(id)?)?;
                let table = self.whole_shard(id)?.read(CoveredBy::QueryPlan);
                let pieces = table.pieces(self.view.ts)?;
                Ok(pieces.map(|pieces| Box::new(TableParts(pieces)) as Box<dyn Parts>))
            }
            Storage::Snapshot(snapshot) => {
                self.reads.spend(snapshot.size(id)?)?;
                Ok(snapshot.pieces())
            }
        }
    }

    fn sample(&self, id: GlobalId, rows: usize, sink: RowSink<'_>) -> Result<()> {
        let mut result = Ok(());
        let mut take = |row: RowRef<'_>, diff: Diff| {
            if result.is_ok() {
                result = sink(row, diff).map(drop);
            }
        };
        match self.storage(id) {
            Storage::System => {
                let all = self.system_rows(id)?;
                let every = all.len().div_ceil(rows.max(1)).max(1);
                let taken = all.iter().step_by(every);
                taken.for_each(|(row, diff)| take(row.as_ref(), *diff));
            }
            Storage::Table => {
                let table = self.shard(id)?.read(CoveredBy::QueryPlan);
                table.sample(self.view.ts, rows, take)?;
            }
            Storage::Snapshot(snapshot) => return snapshot.sample(id, rows, sink),
            Storage::Remote => {}
        }
        result
    }

    fn indexes(&self, id: GlobalId) -> Cow<'_, [Index]> {
        match self.indexes.get(&id) {
            Some(of) => Cow::Borrowed(of.indexes()),
            None => Cow::Owned(system_relations::indexes(id)),
        }
    }

    fn records_visits(&self) -> bool {
        self.reads.visits.is_some()
    }

    fn random_cost(&self, id: GlobalId) -> u64 {
        let cache_bytes = self.session.adapter.env().files().config().cache_bytes;
        match self
            .shard_of(id)
            .and_then(|shard| self.view.state.shard(shard))
            .filter(|shard| shard.has_parts())
        {
            None => 1,
            Some(shard) if shard.bytes() <= cache_bytes => CACHED_RANDOM_COST,
            Some(_) => COLD_RANDOM_COST,
        }
    }

    fn open<'a>(&'a self, id: GlobalId, index: usize) -> Result<OpenedIndex<'a>> {
        let Some(indexes) = self.indexes.get(&id) else {
            let relation = self.system_relation(id)?;
            let column = self.indexes(id)[index].key[0].as_column();
            let column = column.expect("system relations are indexed by columns");
            return Ok(OpenedIndex::Local(Box::new(SystemIndex {
                relation,
                column,
            })));
        };
        Ok(match indexes.source(index) {
            IndexSource::Arrangement(of) => match self.arranged.location(of.export) {
                Some(Location::Local(snapshot)) => {
                    OpenedIndex::Local(Box::new(SnapshotRelation::new(snapshot, self.check)))
                }
                Some(Location::Remote) => OpenedIndex::Remote,
                None => OpenedIndex::Unavailable,
            },
            IndexSource::Table { index, space, .. } => {
                let types = self.inputs[&id]
                    .stored
                    .as_ref()
                    .map_or(&[][..], |of| &of.types);
                TableIndexReader::open(self.shard(id)?, index, *space, self.reads, types)?
            }
        })
    }

    fn is_remote(&self, id: GlobalId) -> bool {
        matches!(self.storage(id), Storage::Remote)
    }

    fn fetch(&self, query: RemoteQuery) -> Result<Arc<Rows>> {
        match self.indexes[&query.id].source(query.index) {
            IndexSource::Arrangement(arrangement) => self.arranged.answer(arrangement, query),
            IndexSource::Table { .. } => Err(SqlError::internal("a table's index is not remote")),
        }
    }

    fn can_fetch_groups(&self) -> bool {
        self.catalog.level.has(Feature::PeekQueries)
    }

    fn has_pending_fetch(&self) -> bool {
        self.arranged.has_pending()
    }
}

struct TableParts(Pieces);

impl Parts for TableParts {
    fn count(&self) -> usize {
        self.0.count()
    }

    fn scan(&self, numbers: Range<usize>, sink: RowSink<'_>) -> Result<Next> {
        let mut result = Ok(Next::More);
        self.0.scan(numbers, |row, diff| {
            result = sink(row, diff);
            matches!(result, Ok(Next::More))
        })?;
        result
    }
}
