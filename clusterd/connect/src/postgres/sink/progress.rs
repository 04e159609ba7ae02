//! The table `clusterd_sink_progress`, which has a row for each table that sinks write in its
//! schema. Every later release has to read it.

use fault_injection::Bug;
use repr::Timestamp;

use super::SinkTable;
use super::table::{TargetTable, exists};
use crate::Error;
use crate::error::{quote_name, quote_text};
use crate::postgres::inspect::{number, one, text};
use crate::postgres::wire::Connection;

const COLUMNS: &str = "table_name text primary key, table_oid oid not null, sink text not null, \
    version text not null, epoch bigint not null, upper bigint not null";

pub(super) struct ProgressTable<'a> {
    table: &'a SinkTable,
    /// Quoted, with its schema.
    name: String,
    /// The key of the sink's row, as a literal.
    key: String,
}

pub(super) struct ProgressRow {
    pub table_oid: u32,
    pub sink: String,
    /// See [`TargetTable::version`].
    pub version: String,
    /// The table has the rows from just before this time.
    pub upper: Timestamp,
}

impl<'a> ProgressTable<'a> {
    /// Creates it if it is missing.
    pub async fn open(table: &'a SinkTable, connection: &mut Connection) -> Result<Self, Error> {
        let name = format!("{}.clusterd_sink_progress", quote_name(&table.schema));
        // IF NOT EXISTS alone would need the privilege to create it, and fail beside another sink.
        if !exists(connection, &name).await? {
            let lock = format!(
                "select pg_advisory_xact_lock(hashtextextended({}, 0))",
                quote_text(&name)
            );
            connection
                .query(&format!(
                    "{lock}; create table if not exists {name} ({COLUMNS})"
                ))
                .await?;
        }
        Ok(ProgressTable {
            table,
            name,
            key: quote_text(&table.name),
        })
    }

    pub async fn lock_row(
        &self,
        connection: &mut Connection,
    ) -> Result<Option<ProgressRow>, Error> {
        let ProgressTable { name, key, .. } = self;
        let sql = format!(
            "select table_oid, sink, version, upper from {name} where table_name = {key} for update"
        );
        let row = |row| {
            Ok(ProgressRow {
                table_oid: number(row, 0)?,
                sink: text(row, 1)?,
                version: text(row, 2)?,
                upper: number(row, 3)?,
            })
        };
        connection.query(&sql).await?.first().map(row).transpose()
    }

    /// Writes the row with a new epoch, which it returns.
    pub async fn raise_epoch(
        &self,
        connection: &mut Connection,
        target: &TargetTable<'_>,
        version: &str,
        upper: Timestamp,
    ) -> Result<u64, Error> {
        let ProgressTable { table, name, key } = self;
        let values = format!(
            "{}, {}, {}, {upper}",
            target.oid(),
            quote_text(&table.sink),
            quote_text(version)
        );
        let sql = format!(
            "insert into {name} as p (table_name, epoch, table_oid, sink, version, upper) values ({key}, 1, {values})
             on conflict (table_name) do update set (epoch, table_oid, sink, version, upper) = (p.epoch + 1, {values})
             returning epoch"
        );
        number(&one(connection.query(&sql).await?)?, 0)
    }

    /// A statement that moves the progress. It changes no row if the transaction must not commit.
    pub fn advance_sql(&self, target: &TargetTable<'_>, epoch: u64, upper: Timestamp) -> String {
        let ProgressTable { table, name, key } = self;
        let update = format!(
            "update {name} set version = {}, upper = {upper} where table_name = {key}",
            quote_text(&target.version())
        );
        if Bug::DeposedSinkWrites.is_active() {
            return update;
        }
        format!(
            "{update} and sink = {} and epoch = {epoch} and {}",
            quote_text(&table.sink),
            target.is_unchanged_sql()
        )
    }
}
