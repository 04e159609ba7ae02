//! Gives a table the rows of a snapshot.
//!
//! An empty table gets them by COPY. Otherwise they go into a temporary table, and only the
//! differences are written: TRUNCATE would block readers and show old snapshots an empty table, and
//! deleting all rows would set off foreign keys.

use std::fmt::{self, Write};

use repr::format::write_text;
use repr::{FormatCtx, Row, Timestamp};

use super::SinkError;
use super::table::TargetTable;
use crate::Error;
use crate::postgres::inspect::{number, one};
use crate::postgres::wire::Connection;

const STAGING_TABLE: &str = "pg_temp.clusterd_snapshot";
const MESSAGE_BYTES: usize = 64 << 10;

/// A COPY in progress.
pub(super) struct SnapshotCopy {
    is_staged: bool,
    /// The time of the first row.
    time: Option<Timestamp>,
    rows: usize,
    lines: String,
    format: FormatCtx,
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
        connection
            .copy_in(&format!("copy {into} ({names}) from stdin"))
            .await?;
        Ok(SnapshotCopy {
            is_staged,
            time: None,
            rows: 0,
            lines: String::new(),
            format: FormatCtx::default(),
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
        for (datum, column) in row.iter().zip(table.columns()) {
            if datum.is_null() {
                self.lines.push_str("\\N");
            } else {
                write_text(
                    &column.ty,
                    datum,
                    &self.format,
                    &mut Escaped(&mut self.lines),
                )
                .expect("a string takes everything");
            }
            self.lines.push('\t');
        }
        self.rows += 1;
        self.lines.pop();
        self.lines.push('\n');
        if self.lines.len() >= MESSAGE_BYTES {
            connection.send_data(self.lines.as_bytes()).await?;
            self.lines.clear();
        }
        Ok(())
    }

    pub async fn finish(
        self,
        table: &TargetTable<'_>,
        connection: &mut Connection,
    ) -> Result<(), SinkError> {
        connection.send_data(self.lines.as_bytes()).await?;
        let mut stored = connection.end_copy_in().await?;
        if self.is_staged {
            stored = number(
                &one(connection.query_unlimited(&merge_sql(table)).await?)?,
                0,
            )?;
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

/// Rows with NULL in their keys match none, so they are deleted and inserted.
fn merge_sql(table: &TargetTable<'_>) -> String {
    let (name, all) = (table.name(), table.all_columns());
    let (names, key) = (table.names(&all), table.names(table.key()));
    let same_key = table.list(table.key(), " and ", |_, name| {
        format!("t.{name} = s.{name}")
    });
    // Some types have no equality, and that of others hides differences.
    let [old, new] = ["t", "s"].map(|of| {
        format!(
            "row({})",
            table.list(&all, ", ", |_, name| format!("{of}.{name}"))
        )
    });
    let stays = if table.reinserts() {
        format!("{same_key} and {old}::text = {new}::text")
    } else {
        same_key.clone()
    };
    format!(
        "create unique index key_of_the_sink on {STAGING_TABLE} ({key}) nulls not distinct;
         analyze {STAGING_TABLE};
         delete from {name} t where not exists (select from {STAGING_TABLE} s where {stays});
         update {name} t set ({names}) = {new} from {STAGING_TABLE} s where {same_key} and {old}::text <> {new}::text;
         insert into {name} ({names}) select * from {STAGING_TABLE} s where not exists (select from {name} t where {same_key});
         select count(*) from {name}"
    )
}

/// Writes a value in the text format of COPY.
struct Escaped<'a>(&'a mut String);

impl Write for Escaped<'_> {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        while let Some(at) = text
            .bytes()
            .position(|byte| matches!(byte, b'\\' | b'\t' | b'\n' | b'\r'))
        {
            write!(
                self.0,
                "{}{}",
                &text[..at],
                text.as_bytes()[at].escape_ascii()
            )?;
            text = &text[at + 1..];
        }
        self.0.write_str(text)
    }
}
