//! The tables of an upstream server, as a source finds them.

use std::sync::Arc;

use catalog::source::tracking::PostgresPartition;
use host::Clock;
use repr::SqlType;

use super::definitions::{all_tables, note_lost_names, partition_tree};
use super::revision::Revision;
use super::source::{Column, Source, Table};
use super::upstream::Upstream;
use super::wire::{Connection, Purpose, TextRow};
use crate::Error;
use crate::error::{KeyProblem, quote_name};

/// `server_version_num` of the first release with lists of columns and filters of rows in
/// publications.
const VERSION_MIN: u32 = 150_000;

/// A publication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The identifier of the server and its standbys.
    pub system: u64,
    /// Which history of that system.
    pub timeline: u32,
    pub tables: Vec<FoundTable>,
}

/// A published table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundTable {
    pub oid: u32,
    /// The OID of what puts it into the publication. If that is another one than before, the table
    /// was left out for a while, or has another filter.
    pub published_by: u32,
    pub schema: String,
    pub name: String,
    /// The published columns.
    pub columns: Vec<FoundColumn>,
    /// Names of the columns by which PostgreSQL identifies a changed row. Not all need to be
    /// published.
    pub key: Vec<String>,
    /// REPLICA IDENTITY FULL: the key is the primary one then.
    pub is_identity_full: bool,
    pub is_partitioned: bool,
    /// Partitions whose replica identity lacks a column of `key`, by name. Their changes come under
    /// this table's name, but with their own identity.
    pub partitions_without_key: Vec<FoundPartition>,
    /// The condition that published rows fulfil.
    pub filter: Option<String>,
    /// The table's `relfilenode`.
    pub file: u32,
    /// See [`catalog::source::tracking::PostgresTracking::column_count`].
    pub column_count: i16,
    /// The transaction that has set the options of the publication.
    pub publication_altered_by: u32,
    /// By OID, each with whether it is known to have had no rows when it became a partition.
    pub partitions: Vec<(PostgresPartition, bool)>,
    /// Another table has the name under which the source knows this one.
    pub has_lost_name: bool,
}

/// A partition of a published table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundPartition {
    pub name: String,
    /// Without one, PostgreSQL refuses UPDATE and DELETE.
    pub has_identity: bool,
}

/// A published column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundColumn {
    pub name: String,
    /// The column's type in this database; `None` if there is no such type.
    pub ty: Option<SqlType>,
    /// The type as PostgreSQL writes it.
    pub type_name: String,
    /// The column's `attnum`.
    pub number: i16,
    /// OID and modifier of its type upstream.
    pub upstream_type: (u32, i32),
    pub revision: Revision,
    /// The transaction that has last written its row of `pg_attribute`.
    pub altered_by: u32,
    /// The column's value in rows that were stored before it was added.
    pub missing_value: Option<String>,
    /// The column's collation, unless that orders by bytes.
    pub collation: Option<String>,
    /// A built-in type that columns have from feature level 4 on.
    pub newer_type: Option<SqlType>,
    /// These describe the type, or the elements of an array, where `ty` is `None`.
    pub enumeration: Option<Arc<FoundEnum>>,
    pub is_citext: bool,
    pub is_array: bool,
}

impl FoundColumn {
    /// The type that the column has here from feature level 4 on, unless that is an enum or unknown.
    pub fn own_type(&self) -> Option<SqlType> {
        let citext = || self.is_citext.then(|| self.with_element(SqlType::Citext));
        self.ty.clone().or(self.newer_type.clone()).or_else(citext)
    }

    /// The type, or an array of it if the column is an array.
    pub fn with_element(&self, ty: SqlType) -> SqlType {
        if self.is_array {
            SqlType::Array(ty.into())
        } else {
            ty
        }
    }
}

/// An upstream enum type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundEnum {
    pub oid: u32,
    pub schema: String,
    pub name: String,
    /// The OIDs and names of the labels, in order.
    pub labels: Vec<(u32, String)>,
}

/// Looks at a publication, before a source is made for it.
///
/// # Errors
/// If the server cannot be reached, or is not set up for a source.
pub async fn inspect(
    upstream: &Upstream,
    publication: &str,
    clock: &Arc<dyn Clock>,
) -> Result<Found, Error> {
    let mut connection = Connection::open(upstream, Purpose::Replication, clock).await?;
    let server = check_server(&mut connection).await?;
    find(&mut connection, server, publication).await
}

impl FoundTable {
    /// How a query names it. Tables that inherit from others are published on their own, partitions
    /// are not.
    pub(super) fn in_query(&self) -> String {
        let only = if self.is_partitioned { "" } else { "only " };
        format!(
            "{only}{}.{}",
            quote_name(&self.schema),
            quote_name(&self.name)
        )
    }

    /// A query for the OIDs of the table and its partitions.
    pub(super) fn with_partitions(&self) -> String {
        partition_tree(&self.oid.to_string())
    }

    /// The qualified name, for messages.
    pub fn full_name(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    /// The table with its columns except those in `excluded`. Columns in `as_text` become text,
    /// whatever their type.
    ///
    /// # Errors
    /// If a column has a type that only works as text, if there is no column of a given name, or if
    /// the table has no replica identity.
    pub fn select(&self, as_text: &[&str], excluded: &[&str]) -> Result<Table, Error> {
        self.check_names(as_text.iter().chain(excluded).copied())?;
        let wanted = self.columns.iter();
        let wanted = wanted.filter(|column| !excluded.contains(&column.name.as_str()));
        let select = |column: &FoundColumn| {
            let ty = if as_text.contains(&column.name.as_str()) {
                Some(SqlType::Text)
            } else {
                column.ty.clone()
            };
            Ok(Column {
                name: column.name.clone(),
                ty: ty.ok_or_else(|| Error::UnknownType {
                    table: self.full_name(),
                    column: column.name.clone(),
                    type_name: column.type_name.clone(),
                })?,
                number: column.number,
                upstream_type: column.upstream_type,
                revision: Some(column.revision.clone()),
            })
        };
        let table = self.table_of(wanted.map(select).collect::<Result<_, Error>>()?)?;
        self.check_partitions()?;
        Ok(table)
    }

    pub fn column(&self, name: &str) -> Option<&FoundColumn> {
        self.columns.iter().find(|column| column.name == name)
    }

    pub(super) fn check_names<'a>(
        &self,
        mut names: impl Iterator<Item = &'a str>,
    ) -> Result<(), Error> {
        match names.find(|name| self.column(name).is_none()) {
            None => Ok(()),
            Some(name) => Err(Error::NoColumn {
                table: self.full_name(),
                column: name.to_owned(),
            }),
        }
    }

    pub(super) fn check_partitions(&self) -> Result<(), Error> {
        match self.partitions_without_key.first() {
            None => Ok(()),
            Some(partition) => Err(Error::PartitionIdentity {
                table: self.full_name(),
                partition: partition.name.clone(),
            }),
        }
    }

    /// The table with these of its columns.
    pub(super) fn table_of(&self, columns: Vec<Column>) -> Result<Table, Error> {
        let table = self.full_name();
        let place = |name: &String| columns.iter().position(|column| column.name == *name);
        let key: Option<Vec<usize>> = self.key.iter().map(place).collect();
        let problem = match (&key, self.is_identity_full) {
            (None, _) => Some(KeyProblem::Hidden),
            (Some(key), false) if key.is_empty() => Some(KeyProblem::Missing),
            (Some(_), _) => None,
        };
        if let Some(problem) = problem {
            return Err(Error::NoKey { table, problem });
        }
        Ok(Table {
            oid: self.oid,
            published_by: self.published_by,
            schema: self.schema.clone(),
            name: self.name.clone(),
            columns,
            key: key.unwrap_or_default(),
            tracking: None,
        })
    }
}

impl Found {
    /// The published table that one of a source was made for. The source has been checked.
    pub(super) fn of(&self, table: &Table) -> &FoundTable {
        let found = self.tables.iter().find(|found| found.oid == table.oid);
        found.expect("the tables were checked")
    }

    /// The published table with this name.
    ///
    /// # Errors
    /// If there is none.
    pub fn table(&self, schema: &str, name: &str) -> Result<&FoundTable, Error> {
        let mut tables = self.tables.iter();
        let found = tables.find(|table| table.schema == schema && table.name == name);
        found.ok_or_else(|| Error::NoTable {
            table: format!("{schema}.{name}"),
        })
    }
}

impl Source {
    /// As [`inspect`], for a source that may have tables.
    ///
    /// # Errors
    /// The same.
    pub async fn inspect(&self, clock: &Arc<dyn Clock>) -> Result<Found, Error> {
        let mut connection = Connection::open(&self.upstream, Purpose::Replication, clock).await?;
        self.find(&mut connection, clock).await
    }

    /// A connection that is going to stream must not look at tables. The server would keep their
    /// present definitions in its caches, and decode rows from before an ALTER TABLE with them.
    pub(super) async fn find(
        &self,
        replication: &mut Connection,
        clock: &Arc<dyn Clock>,
    ) -> Result<Found, Error> {
        let server = check_server(replication).await?;
        let mut connection = Connection::open(&self.upstream, Purpose::Queries, clock).await?;
        let mut found = find(&mut connection, server, &self.publication).await?;
        note_lost_names(&mut connection, self, &mut found.tables).await?;
        Ok(found)
    }
}

/// The identifier of the server, and its timeline.
pub(super) async fn identify(connection: &mut Connection) -> Result<(u64, u32), Error> {
    let server = one(connection.query("IDENTIFY_SYSTEM").await?)?;
    Ok((number(&server, 0)?, number(&server, 1)?))
}

/// As [`identify`], for a server that is set up for sources.
async fn check_server(connection: &mut Connection) -> Result<(u64, u32), Error> {
    let server = identify(connection).await?;
    let sql = "select current_setting('server_version_num'), current_setting('server_version'), current_setting('wal_level')";
    let settings = one(connection.query(sql).await?)?;
    if number::<u32>(&settings, 0)? < VERSION_MIN {
        return Err(Error::Version(text(&settings, 1)?));
    }
    if text(&settings, 2)? != "logical" {
        return Err(Error::WalLevel(text(&settings, 2)?));
    }
    Ok(server)
}

async fn find(
    connection: &mut Connection,
    (system, timeline): (u64, u32),
    publication: &str,
) -> Result<Found, Error> {
    Ok(Found {
        system,
        timeline,
        tables: all_tables(connection, publication).await?,
    })
}

/// The only row of an answer.
pub(super) fn one(rows: Vec<TextRow>) -> Result<TextRow, Error> {
    let row = rows.into_iter().next();
    row.ok_or_else(|| Error::Protocol("an answer has no rows".to_owned()))
}

/// A value that is never null.
pub(super) fn text(row: &TextRow, column: usize) -> Result<String, Error> {
    let value = row.get(column).cloned().flatten();
    value.ok_or_else(|| Error::Protocol("an answer lacks a value".to_owned()))
}

/// A value that is a number, a position or the like.
pub(super) fn number<T: std::str::FromStr>(row: &TextRow, column: usize) -> Result<T, Error> {
    let value = text(row, column)?;
    let parsed = value.parse();
    parsed.map_err(|_| Error::Protocol(format!("unexpected value {value:?} in an answer")))
}
