//! Gives a table the rows of a snapshot.
//!
//! An empty table gets them by COPY. Otherwise they go into a temporary table, and only the
//! differences are written: TRUNCATE would block readers and show old snapshots an empty table, and
//! deleting all rows would set off foreign keys.

use bytes::{BufMut, BytesMut};
use repr::{Row, Timestamp};

use super::SinkError;
use super::exchange::{reinsert_sql, try_update};
use super::table::TargetTable;
use super::values::ColumnEncoder;
use crate::Error;
use crate::postgres::inspect::{number, one};
use crate::postgres::wire::Connection;

const STAGING_TABLE: &str = "pg_temp.clusterd_snapshot";
const MESSAGE_BYTES: usize = 64 << 10;
/// The signature, no flags, and no extension.
const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
const BINARY_TRAILER: i16 = -1;

/// A COPY in progress.
pub(super) struct SnapshotCopy {
    is_staged: bool,
    /// The time of the first row.
    time: Option<Timestamp>,
    rows: usize,
    has_null_keys: bool,
    is_binary: bool,
    unsent: BytesMut,
}

impl SnapshotCopy {
    pub async fn begin(
        table: &TargetTable<'_>,
        connection: &mut Connection,
    ) -> Result<SnapshotCopy, Error> {
        let (is_staged, names) = (
            !table.is_empty(connection).await?,
            table.names(&table.all_columns()),
        );
        let mut into = table.name();
        if is_staged {
            connection.query(&format!("create temporary table {STAGING_TABLE} on commit drop as select {names} from {into} with no data")).await?;
            into = STAGING_TABLE;
        }
        let is_binary = table.encoders().iter().all(ColumnEncoder::is_binary);
        let (format, header) = if is_binary {
            ("binary", BINARY_HEADER)
        } else {
            ("text", &[][..])
        };
        connection
            .copy_in(&format!(
                "copy {into} ({names}) from stdin (format {format})"
            ))
            .await?;
        Ok(SnapshotCopy {
            is_staged,
            time: None,
            rows: 0,
            has_null_keys: false,
            is_binary,
            unsent: header.into(),
        })
    }

    /// Whether an update with this time belongs to the snapshot. After an empty one, the first
    /// changes are all rows, too.
    pub fn takes(&mut self, time: Timestamp) -> bool {
        *self.time.get_or_insert(time) == time
    }

    pub async fn add(
        &mut self,
        table: &TargetTable<'_>,
        connection: &mut Connection,
        row: &Row,
    ) -> Result<(), Error> {
        let fields = row.iter().zip(table.encoders());
        if self.is_binary {
            self.unsent.put_i16(table.encoders().len() as i16);
            for (datum, encoder) in fields {
                encoder.write_field(datum, &mut self.unsent);
            }
        } else {
            for (datum, encoder) in fields {
                encoder.write_escaped(datum, &mut self.unsent);
                self.unsent.put_u8(b'\t');
            }
            self.unsent.truncate(self.unsent.len() - 1);
            self.unsent.put_u8(b'\n');
        }
        self.rows += 1;
        self.has_null_keys |=
            self.is_staged && table.key().iter().any(|at| row.column(*at).is_null());
        if self.unsent.len() >= MESSAGE_BYTES {
            connection.send_data(&self.unsent).await?;
            self.unsent.clear();
        }
        Ok(())
    }

    /// Returns the number of rows that the server has stored.
    async fn end_data(&mut self, connection: &mut Connection) -> Result<usize, Error> {
        if self.is_binary {
            self.unsent.put_i16(BINARY_TRAILER);
        }
        connection.send_data(&self.unsent).await?;
        connection.end_copy_in().await
    }

    /// Ends the COPY, so that the transaction can be rolled back.
    pub async fn abandon(mut self, connection: &mut Connection) -> Result<(), Error> {
        self.end_data(connection).await.map(drop)
    }

    pub async fn finish(
        mut self,
        table: &TargetTable<'_>,
        connection: &mut Connection,
    ) -> Result<(), SinkError> {
        let mut stored = self.end_data(connection).await?;
        if self.is_staged {
            stored = merge(table, self.has_null_keys, connection).await?;
        }
        if stored != self.rows {
            return Err(SinkError::unfit(
                format!("would have {stored} rows instead of {}", self.rows),
                "Look for a trigger or a rule there that skips or adds rows.",
            ));
        }
        Ok(())
    }
}

/// Writes the differences between the staged rows and the table. Returns its number of rows.
async fn merge(
    table: &TargetTable<'_>,
    has_null_keys: bool,
    connection: &mut Connection,
) -> Result<usize, Error> {
    let (name, all) = (table.name(), table.all_columns());
    let (names, key) = (table.names(&all), table.names(table.key()));
    let values =
        |of: &str, columns: &[usize]| table.list(columns, ", ", |_, name| format!("{of}.{name}"));
    // Some types have no equality, and that of others hides differences.
    let same_text = |columns: &[usize]| {
        format!(
            "row({})::text = row({})::text",
            values("t", columns),
            values("s", columns)
        )
    };
    // The server could join by IS NOT DISTINCT FROM only in a nested loop.
    let same_key = if has_null_keys {
        same_text(table.key())
    } else {
        table.list(table.key(), " and ", |_, name| {
            format!("t.{name} = s.{name}")
        })
    };
    let differs_in = |columns: &[usize]| format!("{same_key} and not {}", same_text(columns));
    let (from, new) = (format!("{STAGING_TABLE} s"), values("s", &all));
    let delete = format!(
        "create unique index key_of_the_sink on {STAGING_TABLE} ({key}) nulls not distinct;
         analyze {STAGING_TABLE};
         delete from {name} t where not exists (select from {from} where {same_key})"
    );
    connection.query_unlimited(&delete).await?;
    let update = format!(
        "update {name} t set ({names}) = row({new}) from {from} where {}",
        differs_in(&all)
    );
    let unique = table.unique_indexes().columns();
    if unique.is_empty() {
        connection.query_unlimited(&update).await?;
    } else if try_update(connection, &update, &[]).await?.is_none() {
        let reinsert = reinsert_sql(table, &from, &differs_in(&unique), &new);
        connection
            .query_unlimited(&format!("{reinsert}; {update}"))
            .await?;
    }
    let insert = format!(
        "insert into {name} ({names}) select * from {from} where not exists (select from {name} t where {same_key});
         select count(*) from {name}"
    );
    number(&one(connection.query_unlimited(&insert).await?)?, 0)
}
