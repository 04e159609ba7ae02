//! Lists the tables of an upstream server, and checks that they still match a source's definition.

use std::sync::Arc;

use host::Clock;
use repr::SqlType;

use super::revision::{self, Revision};
use super::source::{Column, Source, Table};
use super::upstream::Upstream;
use super::wire::{Connection, Purpose, TextRow};
use crate::Error;
use crate::error::{KeyProblem, quote_name, quote_text};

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
    find(&mut connection, publication).await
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
        format!(
            "select {0}::oid union select relid::oid from pg_partition_tree({0})",
            self.oid
        )
    }

    /// The qualified name, for messages.
    fn full_name(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    /// The table with its columns except those in `excluded`. Columns in `as_text` become text,
    /// whatever their type.
    ///
    /// # Errors
    /// If a column has a type that only works as text, if there is no column of a given name, or if
    /// the table has no replica identity.
    pub fn select(&self, as_text: &[&str], excluded: &[&str]) -> Result<Table, Error> {
        let table = self.full_name();
        let is_column = |name: &str| self.columns.iter().any(|column| column.name == name);
        if let Some(name) = as_text.iter().chain(excluded).find(|name| !is_column(name)) {
            return Err(Error::NoColumn {
                table,
                column: (*name).to_owned(),
            });
        }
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
        let columns: Vec<Column> = wanted.map(select).collect::<Result<_, Error>>()?;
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
        if let Some(partition) = self.partitions_without_key.first() {
            let partition = partition.name.clone();
            return Err(Error::PartitionIdentity { table, partition });
        }
        Ok(Table {
            oid: self.oid,
            published_by: self.published_by,
            schema: self.schema.clone(),
            name: self.name.clone(),
            columns,
            key: key.unwrap_or_default(),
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

/// Maximum number of changed tables that an error describes.
const CHANGES_NAMED_MAX: usize = 10;

impl Source {
    /// Whether the tables are still published as they were. New columns do not matter.
    ///
    /// # Errors
    /// One for all tables that differ: a run that begins after it may take their state for the
    /// right one.
    pub fn check(&self, tables: &[FoundTable]) -> Result<(), Error> {
        let mut changed = self.tables.iter().filter_map(|(id, table)| {
            let change = match tables.iter().find(|found| found.oid == table.oid) {
                None => "it was dropped or is not published any more".to_owned(),
                Some(found) => difference(table, found)?,
            };
            Some((*id, table.full_name(), change))
        });
        let Some((id, table, mut change)) = changed.next() else {
            return Ok(());
        };
        let mut ids = vec![id];
        for (id, other, its_change) in changed {
            if ids.len() < CHANGES_NAMED_MAX {
                change += &format!("; so has {other}: {its_change}");
            }
            ids.push(id);
        }
        Err(Error::Changed { ids, table, change })
    }

    /// Gives the columns without a revision the one that they have now. The source has been
    /// checked.
    pub(super) fn assume_revisions(&mut self, found: &Found) {
        for table in self.tables.values_mut() {
            let found = &found.of(table).columns;
            for column in table.columns.iter_mut().filter(|c| c.revision.is_none()) {
                let now = found.iter().find(|now| now.name == column.name);
                column.revision = now.map(|now| now.revision.clone());
            }
        }
    }
}

/// Describes an incompatible change of the upstream table, if there is one.
fn difference(table: &Table, found: &FoundTable) -> Option<String> {
    for column in &table.columns {
        let name = &column.name;
        let now = found.columns.iter().find(|found| found.name == *name);
        match now {
            None => return Some(format!("column {name:?} was dropped or renamed")),
            Some(now) if now.upstream_type != column.upstream_type => {
                let type_name = &now.type_name;
                return Some(format!("column {name:?} now has type {type_name}"));
            }
            Some(now) if now.number != column.number => {
                return Some(format!("column {name:?} was replaced by another one"));
            }
            Some(now) => {
                let before = column.revision.as_ref();
                if let Some(change) = before.and_then(|before| before.change(&now.revision)) {
                    return Some(format!("column {name:?} {change}"));
                }
            }
        }
    }
    if found.published_by != table.published_by {
        return Some("it was published anew".to_owned());
    }
    let mut key: Vec<&String> = table
        .key
        .iter()
        .map(|at| &table.columns[*at].name)
        .collect();
    let mut now: Vec<&String> = found.key.iter().collect();
    key.sort();
    now.sort();
    if key != now {
        return Some("its key has other columns".to_owned());
    }
    // A new partition has no identity until a second statement gives it one.
    let mut partitions = found.partitions_without_key.iter();
    let FoundPartition { name, .. } = partitions.find(|partition| partition.has_identity)?;
    Some(format!("partition {name} has another replica identity"))
}

/// The identifier of the server, and its timeline.
pub(super) async fn identify(connection: &mut Connection) -> Result<(u64, u32), Error> {
    let server = one(connection.query("IDENTIFY_SYSTEM").await?)?;
    Ok((number(&server, 0)?, number(&server, 1)?))
}

/// Reads the state of the server and the publication.
pub(super) async fn find(connection: &mut Connection, publication: &str) -> Result<Found, Error> {
    let (system, timeline) = identify(connection).await?;
    let sql = "select current_setting('server_version_num'), current_setting('server_version'), current_setting('wal_level')";
    let settings = one(connection.query(sql).await?)?;
    if number::<u32>(&settings, 0)? < VERSION_MIN {
        return Err(Error::Version(text(&settings, 1)?));
    }
    if text(&settings, 2)? != "logical" {
        return Err(Error::WalLevel(text(&settings, 2)?));
    }
    Ok(Found {
        system,
        timeline,
        tables: find_tables(connection, publication).await?,
    })
}

/// Reads what is published.
pub(super) async fn find_tables(
    connection: &mut Connection,
    publication: &str,
) -> Result<Vec<FoundTable>, Error> {
    let name = quote_text(publication);
    let sql = format!(
        "select pubinsert, pubupdate, pubdelete, pubtruncate from pg_publication where pubname = {name}"
    );
    let operations = connection.query(&sql).await?;
    let Some(operations) = operations.first() else {
        return Err(Error::NoPublication(publication.to_owned()));
    };
    for (at, operation) in ["INSERT", "UPDATE", "DELETE", "TRUNCATE"]
        .into_iter()
        .enumerate()
    {
        if text(operations, at)? != "t" {
            return Err(Error::Unpublished {
                publication: publication.to_owned(),
                operation,
            });
        }
    }
    let rows = connection.query(&TABLES.replace("$1", &name)).await?;
    if rows.is_empty() {
        return Err(Error::EmptyPublication(publication.to_owned()));
    }
    let mut tables = rows
        .iter()
        .map(found_table)
        .collect::<Result<Vec<_>, _>>()?;
    for row in connection.query(&columns_query(&name)).await? {
        let oid: u32 = number(&row, 0)?;
        // A table that was published between the two queries is not in the first answer.
        let Some(table) = tables.iter_mut().find(|table| table.oid == oid) else {
            continue;
        };
        if text(&row, 2)? == "t" {
            table.columns.push(found_column(&row)?);
        }
        if row.get(3).is_some_and(Option::is_some) {
            table.key.push(text(&row, 1)?);
        }
    }
    for table in tables.iter_mut().filter(|table| table.is_partitioned) {
        table.partitions_without_key = partitions_without_key(connection, table).await?;
    }
    Ok(tables)
}

async fn partitions_without_key(
    connection: &mut Connection,
    table: &FoundTable,
) -> Result<Vec<FoundPartition>, Error> {
    let key: Vec<String> = table.key.iter().map(|name| quote_text(name)).collect();
    let sql = format!(
        "select c.oid::regclass::text, i.indexrelid is not null
         from pg_partition_tree({}) t join pg_class c on c.oid = t.relid left join pg_index i on {IDENTITY_INDEX}
         where t.isleaf and c.relreplident <> 'f' and ({} or not array[{}]::name[] <@ array(
           select attname from pg_attribute where attrelid = c.oid and attnum = any ((i.indkey::int2[])[:i.indnkeyatts - 1])))
         order by 1",
        table.oid, key.is_empty(),
        key.join(",")
    );
    let partition = |row: &TextRow| {
        Ok(FoundPartition {
            name: text(row, 0)?,
            has_identity: text(row, 1)? == "t",
        })
    };
    connection
        .query(&sql)
        .await?
        .iter()
        .map(partition)
        .collect()
}

const TABLES: &str = "select c.oid, n.nspname, c.relname, c.relreplident = 'f', c.relkind = 'p', p.rowfilter,
  coalesce(
    (select min(r.oid) from pg_publication_rel r where r.prpubid = u.oid and (r.prrelid = c.oid or r.prrelid in (select relid from pg_partition_ancestors(c.oid)))),
    (select s.oid from pg_publication_namespace s where s.pnpubid = u.oid and s.pnnspid = n.oid),
    u.oid)
from pg_publication_tables p join pg_publication u on u.pubname = p.pubname
  join pg_namespace n on n.nspname = p.schemaname join pg_class c on c.relnamespace = n.oid and c.relname = p.tablename
where p.pubname = $1 order by 2, 3";

/// Index `i` has the key of table `c`. A deferrable key does not identify rows, nor does one that
/// holds for some rows only.
const IDENTITY_INDEX: &str = "i.indrelid = c.oid and i.indisvalid and i.indimmediate and i.indpred is null
  and case c.relreplident when 'i' then i.indisreplident when 'n' then false else i.indisprimary end";

/// The type and modifier of column `a` without domains: it steps from a domain to the type below
/// it, and from an array of domains to its element. An array of arrays has no OID.
const BASE_TYPE: &str = "with recursive below (oid, typmod, arrays, depth) as (
    select a.atttypid, a.atttypmod, 0, 0
    union all
    select coalesce(e.oid, t.typbasetype), case when e.oid is null then t.typtypmod else b.typmod end, b.arrays + (e.oid is not null)::int, b.depth + 1
    from below b join pg_type t on t.oid = b.oid left join pg_type e on e.oid = t.typelem and e.typarray = t.oid and e.typtype = 'd'
    where t.typtype = 'd' or e.oid is not null)
  select case b.arrays when 0 then t.oid when 1 then t.typarray else 0 end as oid, b.typmod
  from below b join pg_type t on t.oid = b.oid order by b.depth desc limit 1";

/// The published columns, and those of the key. Generated columns were listed, but never sent,
/// before version 18.
fn columns_query(quoted_publication: &str) -> String {
    format!(
        "select c.oid, a.attname,
           a.attname = any (p.attnames) and (a.attgenerated = '' or current_setting('server_version_num')::int >= 180000),
           array_position((i.indkey::int2[])[:i.indnkeyatts - 1], a.attnum), a.atttypid, a.atttypmod,
           base.oid, base.typmod, format_type(a.atttypid, a.atttypmod), a.attnum, {}
         from pg_publication_tables p join pg_namespace n on n.nspname = p.schemaname join pg_class c on c.relnamespace = n.oid and c.relname = p.tablename
           join pg_attribute a on a.attrelid = c.oid and a.attnum > 0 and not a.attisdropped cross join lateral ({BASE_TYPE}) base
           left join pg_index i on {IDENTITY_INDEX}
         where p.pubname = {quoted_publication} order by c.oid, a.attnum",
        revision::SELECT_LIST
    )
}

fn found_table(row: &TextRow) -> Result<FoundTable, Error> {
    Ok(FoundTable {
        oid: number(row, 0)?,
        schema: text(row, 1)?,
        name: text(row, 2)?,
        columns: vec![],
        key: vec![],
        is_identity_full: text(row, 3)? == "t",
        is_partitioned: text(row, 4)? == "t",
        partitions_without_key: vec![],
        filter: row.get(5).cloned().flatten(),
        published_by: number(row, 6)?,
    })
}

fn found_column(row: &TextRow) -> Result<FoundColumn, Error> {
    let ty = SqlType::from_oid(number(row, 6)?, number(row, 7)?);
    let rewrites = text(row, 11)?;
    let rewrites = rewrites.split(' ').filter_map(|id| id.parse().ok());
    Ok(FoundColumn {
        revision: Revision {
            expression: number(row, 10).ok(),
            rewrites: rewrites.collect(),
        },
        name: text(row, 1)?,
        ty: ty.filter(has_same_text),
        type_name: text(row, 8)?,
        number: number(row, 9)?,
        upstream_type: (number(row, 4)?, number(row, 5)?),
    })
}

/// Whether a value's text means the same here as upstream. Names of objects do not.
fn has_same_text(ty: &SqlType) -> bool {
    match ty {
        SqlType::Bool
        | SqlType::Int16
        | SqlType::Int32
        | SqlType::Int64
        | SqlType::Float32
        | SqlType::Float64
        | SqlType::Numeric(_)
        | SqlType::Text
        | SqlType::Varchar(_)
        | SqlType::Char(_)
        | SqlType::PgChar
        | SqlType::Name
        | SqlType::Bytea
        | SqlType::Date
        | SqlType::Time
        | SqlType::TimeDigits(_)
        | SqlType::Timestamp(_)
        | SqlType::TimestampTz(_)
        | SqlType::Interval
        | SqlType::IntervalOf(_)
        | SqlType::Uuid
        | SqlType::Inet
        | SqlType::Cidr
        | SqlType::Oid
        | SqlType::Json
        | SqlType::Jsonb
        | SqlType::JsonPath => true,
        SqlType::Array(element) => has_same_text(element),
        // Existing sources have these as text, whatever the feature level is.
        SqlType::Bit(_) | SqlType::VarBit(_) | SqlType::TimeTz(_) | SqlType::Citext => false,
        SqlType::RegClass
        | SqlType::RegType
        | SqlType::RegProc
        | SqlType::RegNamespace
        | SqlType::RegRole
        | SqlType::RegProcedure
        | SqlType::RegOper
        | SqlType::RegOperator
        | SqlType::RegCollation
        | SqlType::Int2Vector
        | SqlType::OidVector
        | SqlType::Xid
        | SqlType::Cid
        | SqlType::MzTimestamp
        | SqlType::Unknown
        | SqlType::Record(_)
        | SqlType::Void
        | SqlType::AnyArray
        | SqlType::AnyElement
        | SqlType::Any
        | SqlType::Enum(_)
        | SqlType::Composite(_) => false,
    }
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
