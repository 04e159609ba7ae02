//! The relations that a query reads on this node: system relations, made from the catalog, and
//! tables in storage.

use crate::introspection;
use crate::query::Budget;
use crate::query::index_reads::IndexReads;
use crate::query::inline::InlineBudget;
use crate::query::view::TableView;
use batch_executor::{Index, KeyRange, Next, OpenIndex, RowSink};
use catalog::Catalog;
use catalog::ItemKind;
use plan::eval::Collections;
use repr::error::Result;
use repr::{Datum, Diff, GlobalId, Row, RowRef, ShardId, SqlError, SqlState, Timestamp};
use session::Attempt;
use session::adapter::system_relations;
use session::adapter::system_relations::{SystemIndex, SystemRelation};
use session::registry::CancelHandle;
use session::transaction::row_access::{CoveredBy, RowAccess};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::{Arc, OnceLock};
use table_engine::shard::Shard;
use table_engine::table::{IndexReader, Pieces};

type Rows = Vec<(Row, Diff)>;

/// A lookup in parts searches several blocks. If they are not cached, it also decompresses one.
const CACHED_RANDOM_COST: u64 = 2;
const COLD_RANDOM_COST: u64 = 16;

pub(crate) struct GatewayRelations<'a> {
    attempt: &'a Attempt<'a>,
    view: &'a TableView,
    catalog: &'a Arc<Catalog>,
    budget: &'a Budget,
    /// System relations that the query has read. Their rows are computed once per query.
    made: RefCell<BTreeMap<GlobalId, Arc<SystemRelation>>>,
    visits: Option<&'a IndexReads>,
    inline: Option<&'a InlineBudget>,
}

impl<'a> GatewayRelations<'a> {
    pub fn new(
        attempt: &'a Attempt<'_>,
        view: &'a TableView,
        catalog: &'a Arc<Catalog>,
        budget: &'a Budget,
    ) -> Self {
        GatewayRelations {
            attempt,
            view,
            catalog,
            budget,
            made: RefCell::default(),
            visits: None,
            inline: None,
        }
    }

    /// Reports the reads of tables to these.
    pub(super) fn watched(
        self,
        visits: Option<&'a IndexReads>,
        inline: Option<&'a InlineBudget>,
    ) -> Self {
        GatewayRelations {
            visits,
            inline,
            ..self
        }
    }

    /// A table of which all rows are about to be read.
    fn whole_shard(&self, id: GlobalId) -> Result<&Arc<Shard>> {
        let shard = self.shard(id)?;
        if let Some(inline) = self.inline {
            inline.spend(shard.rows())?;
        }
        if let Some(visits) = self.visits {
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
        let relation = match self.attempt.txn.computed_rows(id) {
            Some(given) => Arc::new(SystemRelation::new(Arc::clone(given))),
            None => introspection::system_relation(self.attempt, id, self.catalog, self.view)?,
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
        self.attempt.cancel.check()?;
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

impl batch_executor::Relations for GatewayRelations<'_> {
    fn size(&self, id: GlobalId) -> std::result::Result<u64, SqlError> {
        if id.is_system() {
            self.system_rows(id).map(|rows| rows.len() as u64)
        } else {
            self.shard(id).map(|shard| shard.rows())
        }
    }

    fn scan(&self, id: GlobalId, sink: RowSink<'_>) -> std::result::Result<Next, SqlError> {
        if id.is_system() {
            for (row, diff) in self.system_rows(id)?.iter() {
                if sink(row.as_ref(), *diff)? == Next::Enough {
                    return Ok(Next::Enough);
                }
            }
            return Ok(Next::More);
        }
        let mut cursor = self
            .whole_shard(id)?
            .read(CoveredBy::QueryPlan)
            .cursor(self.view.ts)?;
        while let Some((row, diff)) = cursor.next_row()? {
            if sink(row, diff)? == Next::Enough {
                return Ok(Next::Enough);
            }
        }
        Ok(Next::More)
    }

    fn parts<'a>(
        &'a self,
        id: GlobalId,
    ) -> std::result::Result<Option<Box<dyn batch_executor::Parts + 'a>>, SqlError> {
        if id.is_system() {
            return Ok(None);
        }
        let parts = self
            .whole_shard(id)?
            .read(CoveredBy::QueryPlan)
            .pieces(self.view.ts)?;
        Ok(parts.map(|parts| Box::new(TableParts(parts)) as Box<dyn batch_executor::Parts>))
    }

    fn sample(
        &self,
        id: GlobalId,
        rows: usize,
        sink: RowSink<'_>,
    ) -> std::result::Result<(), SqlError> {
        let mut result = Ok(());
        let mut take = |row: RowRef<'_>, diff: Diff| {
            if result.is_ok() {
                result = sink(row, diff).map(drop);
            }
        };
        if id.is_system() {
            let all = self.system_rows(id)?;
            let every = all.len().div_ceil(rows.max(1)).max(1);
            let taken = all.iter().step_by(every);
            taken.for_each(|(row, diff)| take(row.as_ref(), *diff));
        } else {
            let shard = self.shard(id)?;
            shard
                .read(CoveredBy::QueryPlan)
                .sample(self.view.ts, rows, take)?;
        }
        result
    }

    /// The PRIMARY KEY and UNIQUE constraints of a table, and the columns of its indexes. It does
    /// not matter which CLUSTER maintains an index, because only the table is read.
    fn indexes(&self, id: GlobalId) -> Vec<Index> {
        if id.is_system() {
            return system_relations::indexes(id);
        }
        let Some(ItemKind::Table(table)) = self.catalog.item(id).map(|item| &item.kind) else {
            return vec![];
        };
        let keys = table.keys.iter().map(|key| Index {
            columns: key.columns.clone(),
            is_unique: !key.kind.is_deferrable(),
        });
        let indexes = self.catalog.indexes_on(id).map(|(_, index)| Index {
            columns: index.keys.iter().map_while(|key| key.column).collect(),
            is_unique: false,
        });
        let indexes = indexes.filter(|index| !index.columns.is_empty());
        // A scan is faster than waiting for a tree that is being built.
        let shard = self.view.state.shard(table.shard);
        let is_built = |index: &Index| {
            shard.is_none_or(|shard| {
                shard
                    .read(CoveredBy::QueryPlan)
                    .has_order(&index.columns, self.view.ts)
            })
        };
        keys.chain(indexes).filter(is_built).collect()
    }

    fn random_cost(&self, id: GlobalId) -> u64 {
        let cache_bytes = self.attempt.adapter.env.files().config().cache_bytes;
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

    fn open<'a>(
        &'a self,
        id: GlobalId,
        index: &Index,
    ) -> std::result::Result<Box<dyn OpenIndex + 'a>, SqlError> {
        if id.is_system() {
            let relation = self.system_relation(id)?;
            let column = index.columns[0];
            return Ok(Box::new(SystemIndex { relation, column }));
        }
        let shard = self.shard(id)?;
        let spaces = match self.catalog.item(id).map(|item| &item.kind) {
            Some(ItemKind::Table(table)) => table.keys.as_slice(),
            _ => &[],
        };
        let is_whole = |key: &catalog::KeyConstraint| key.columns == index.columns;
        // Keys of such types are looked up in another form than rows have them.
        let columns = self
            .catalog
            .item(id)
            .and_then(|item| item.columns())
            .unwrap_or_default();
        if let Some(visits) = self.visits
            && index
                .columns
                .iter()
                .any(|c| columns[*c].ty.needs_key_canonical())
        {
            visits.note_scan(shard.id());
        }
        Ok(Box::new(TableIndex {
            visits: self.visits,
            inline: self.inline,
            shard,
            ts: self.view.ts,
            columns: index.columns.clone(),
            space: spaces.iter().position(is_whole),
            ordered: OnceLock::new(),
            cancel: self.attempt.cancel,
        }))
    }
}

struct TableParts(Pieces);

impl batch_executor::Parts for TableParts {
    fn count(&self) -> usize {
        self.0.count()
    }

    fn scan(
        &self,
        numbers: Range<usize>,
        sink: RowSink<'_>,
    ) -> std::result::Result<Next, SqlError> {
        let mut result = Ok(Next::More);
        self.0.scan(numbers, |row, diff| {
            result = sink(row, diff);
            matches!(result, Ok(Next::More))
        })?;
        result
    }
}

struct TableIndex<'a> {
    shard: &'a Shard,
    ts: Timestamp,
    columns: Vec<usize>,
    /// The key space of exactly these columns, if there is one.
    space: Option<usize>,
    /// The rows in order. Created on demand, because lookups of whole keys do not need it.
    ordered: OnceLock<IndexReader>,
    cancel: &'a CancelHandle,
    visits: Option<&'a IndexReads>,
    inline: Option<&'a InlineBudget>,
}

impl TableIndex<'_> {
    fn count_row(&self) -> Result<()> {
        self.inline.map_or(Ok(()), |inline| inline.spend(1))
    }

    /// Returns the rows in order. They may have to be sorted first.
    fn ordered(&self) -> std::result::Result<&IndexReader, SqlError> {
        if let Some(ordered) = self.ordered.get() {
            return Ok(ordered);
        }
        if let Some(inline) = self.inline {
            inline.spend(
                self.shard
                    .read(CoveredBy::QueryPlan)
                    .unsorted_rows(&self.columns) as u64,
            )?;
        }
        let go_on = || self.cancel.check().is_ok();
        match self
            .shard
            .read(CoveredBy::QueryPlan)
            .ordered(&self.columns, self.ts, &go_on)?
        {
            Some(ordered) => Ok(self.ordered.get_or_init(|| ordered)),
            None => {
                let ended = self.cancel.check().err();
                Err(ended.unwrap_or_else(SqlError::cancelled))
            }
        }
    }
}

impl OpenIndex for TableIndex<'_> {
    fn find(&self, key: RowRef<'_>, sink: RowSink<'_>) -> std::result::Result<Next, SqlError> {
        if let Some(visits) = self.visits {
            visits.note_key(self.shard.id(), &self.columns, key);
        }
        let mut result = Ok(Next::More);
        let mut take = |row: RowRef<'_>, diff: Diff| {
            if let Ok(Next::More) = result {
                result = self.count_row().and_then(|()| sink(row, diff));
            }
            matches!(result, Ok(Next::More))
        };
        match self.space {
            Some(space) if key.arity() == self.columns.len() => {
                self.shard.read(CoveredBy::QueryPlan).lookup(
                    space,
                    key,
                    self.ts,
                    |row, diff| {
                        take(row, diff);
                    },
                )?;
            }
            _ => self.ordered()?.find(&key.unpack(), take)?,
        }
        result
    }

    fn is_clustered(&self) -> bool {
        self.shard
            .forest()
            .row_key()
            .columns()
            .starts_with(&self.columns)
    }

    fn count(&self, between: &KeyRange) -> std::result::Result<u64, SqlError> {
        let (from, to) = (unpacked(&between.from), unpacked(&between.to));
        self.ordered()?.estimate(&(slice(&from), slice(&to)))
    }

    fn scan(
        &self,
        between: &KeyRange,
        backwards: bool,
        sink: RowSink<'_>,
    ) -> std::result::Result<Next, SqlError> {
        let (from, to) = (unpacked(&between.from), unpacked(&between.to));
        let mut result = Ok(Next::More);
        let range = (slice(&from), slice(&to));
        let go_on = || self.cancel.check().is_ok();
        let mut visited = between.clone();
        self.ordered()?
            .scan(&range, backwards, &go_on, |row, diff| {
                result = self.count_row().and_then(|()| sink(row, diff));
                if matches!(result, Ok(Next::Enough)) {
                    let end = if backwards {
                        &mut visited.from
                    } else {
                        &mut visited.to
                    };
                    *end = Bound::Included(Row::pack_slice(&[row.column(self.columns[0])]));
                }
                matches!(result, Ok(Next::More))
            })?;
        if let Some(visits) = self.visits {
            visits.note_range(self.shard.id(), self.columns[0], &visited);
        }
        self.cancel.check()?;
        result
    }
}

fn unpacked(bound: &Bound<Row>) -> Bound<Vec<Datum<'_>>> {
    bound.as_ref().map(Row::unpack)
}

fn slice<'a>(bound: &'a Bound<Vec<Datum<'a>>>) -> Bound<&'a [Datum<'a>]> {
    bound.as_ref().map(Vec::as_slice)
}
