//! Reads the definitions of published tables from the upstream catalog.
//!
//! The queries keep no table locked while they wait for another, as `pg_partition_tree` would: the
//! server could end a user's migration as a deadlock.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::source::tracking::PostgresPartition;
use repr::SqlType;

use super::inspect::{FoundColumn, FoundEnum, FoundPartition, FoundTable, number, text};
use super::revision::{self, Revision};
use super::source::{Source, Table};
use super::wire::{Connection, TextRow};
use crate::Error;
use crate::error::quote_text;

/// Reads all tables of a publication.
pub(super) async fn all_tables(
    connection: &mut Connection,
    publication: &str,
) -> Result<Vec<FoundTable>, Error> {
    let tables = read(connection, publication, "true").await?;
    if tables.is_empty() {
        return Err(Error::EmptyPublication(publication.to_owned()));
    }
    Ok(tables)
}

/// Checks that the tables of a source, of which there are some, are as they were.
pub(super) async fn check(connection: &mut Connection, source: &Source) -> Result<(), Error> {
    let tables = source.tables.values();
    let oids = Vec::from_iter(tables.clone().map(|table| table.oid.to_string()));
    let names = Vec::from_iter(
        tables
            .flat_map(Table::names)
            .map(|(_, name)| quote_text(name)),
    );
    let wanted = format!(
        "(c.oid = any ('{{{}}}') or c.relname in ({}))",
        oids.join(","),
        names.join(",")
    );
    let mut found = read(connection, &source.publication, &wanted).await?;
    note_lost_names(connection, source, &mut found).await?;
    source.check(&found)
}

/// Sets [`FoundTable::has_lost_name`].
pub(super) async fn note_lost_names(
    connection: &mut Connection,
    source: &Source,
    found: &mut [FoundTable],
) -> Result<(), Error> {
    for table in source.tables.values() {
        let same = found.iter_mut().find(|found| found.oid == table.oid);
        let Some(same) = same else { continue };
        for (schema, name) in table.names() {
            if same.schema == schema && same.name == name {
                continue;
            }
            let sql = format!(
                "select from pg_class c join pg_namespace n on n.oid = c.relnamespace
                 where n.nspname = {} and c.relname = {} and c.relkind in ('r', 'p') and c.oid <> '{}'",
                quote_text(schema),
                quote_text(name),
                table.oid
            );
            same.has_lost_name |= !connection.query(&sql).await?.is_empty();
        }
    }
    Ok(())
}

/// Reads the published tables `c` that meet a condition, from one snapshot. After an error the
/// connection is of no further use.
async fn read(
    connection: &mut Connection,
    publication: &str,
    wanted: &str,
) -> Result<Vec<FoundTable>, Error> {
    check_operations(connection, publication).await?;
    let published = format!(
        "pg_publication_tables p join pg_namespace n on n.nspname = p.schemaname and p.pubname = {}
           join pg_class c on c.relnamespace = n.oid and c.relname = p.tablename and {wanted}",
        quote_text(publication)
    );
    let sql = format!(
        "begin isolation level repeatable read read only; {}",
        tables_query(&published)
    );
    let rows = connection.query(&sql).await?;
    let mut tables: Vec<_> = rows.iter().map(found_table).collect::<Result<_, _>>()?;
    let columns = connection.query(&columns_query(&published)).await?;
    let enums = enums_of(connection, &columns).await?;
    for row in &columns {
        let oid: u32 = number(row, 0)?;
        // The view of published tables does not keep to the snapshot.
        let Some(table) = tables.iter_mut().find(|table| table.oid == oid) else {
            continue;
        };
        if text(row, 2)? == "t" {
            table.columns.push(found_column(row, &enums)?);
        }
        if row.get(3).is_some_and(Option::is_some) {
            table.key.push(text(row, 1)?);
        }
    }
    for table in tables.iter_mut().filter(|table| table.is_partitioned) {
        read_partitions(connection, table).await?;
    }
    connection.query("commit").await?;
    Ok(tables)
}

async fn check_operations(connection: &mut Connection, publication: &str) -> Result<(), Error> {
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
    Ok(())
}

/// A query for the OIDs of a table and of its partitions.
pub(super) fn partition_tree(root: &str) -> String {
    format!(
        "with recursive tree (oid) as (select {root}::oid union all
           select h.inhrelid from tree join pg_inherits h on h.inhparent = tree.oid join pg_class k on k.oid = h.inhrelid
           where k.relispartition and not h.inhdetachpending)
         select oid from tree"
    )
}

/// ATTACH PARTITION writes the rows of a table's own columns in `pg_attribute`, but not those of its
/// system columns. So if one command has written both, the table was created as a partition.
const BEGAN_EMPTY: &str = "c.relfilenode in (0, c.oid) and case
  when exists (select from pg_attribute own join pg_attribute sys on (sys.attrelid, sys.attnum) = (c.oid, -1)
    where own.attrelid = c.oid and own.attinhcount > 0 and own.xmin = sys.xmin and own.cmin = sys.cmin) then true
  else c.relkind = 'r' and c.relpages = 0 and pg_relation_size(c.oid) is not distinct from 0 end";

async fn read_partitions(connection: &mut Connection, table: &mut FoundTable) -> Result<(), Error> {
    let key: Vec<String> = table.key.iter().map(|name| quote_text(name)).collect();
    let sql = format!(
        "select c.oid, c.relfilenode, h.xmin, {BEGAN_EMPTY}, c.oid::regclass::text, i.indexrelid is not null,
           c.relkind <> 'p' and c.relreplident <> 'f' and ({is_keyless} or not array[{key}]::name[] <@ array(
             select attname from pg_attribute where attrelid = c.oid and attnum = any ((i.indkey::int2[])[:i.indnkeyatts - 1])))
         from ({tree}) t join pg_class c on c.oid = t.oid join pg_inherits h on h.inhrelid = c.oid left join pg_index i on {IDENTITY_INDEX}
         where c.oid <> '{root}' order by 1",
        is_keyless = key.is_empty(),
        key = key.join(","),
        tree = table.with_partitions(),
        root = table.oid,
    );
    for row in &connection.query(&sql).await? {
        let partition = PostgresPartition {
            oid: number(row, 0)?,
            file: number(row, 1)?,
            attached_by: number(row, 2)?,
        };
        table.partitions.push((partition, text(row, 3)? == "t"));
        if text(row, 6)? == "t" {
            table.partitions_without_key.push(FoundPartition {
                name: text(row, 4)?,
                has_identity: text(row, 5)? == "t",
            });
        }
    }
    Ok(())
}

fn tables_query(published: &str) -> String {
    format!(
        "select c.oid, n.nspname, c.relname, c.relreplident = 'f', c.relkind = 'p', p.rowfilter,
           coalesce(
             (select min(r.oid) from pg_publication_rel r where r.prpubid = u.oid and (r.prrelid = c.oid or r.prrelid in (select relid from pg_partition_ancestors(c.oid)))),
             (select s.oid from pg_publication_namespace s where s.pnpubid = u.oid and s.pnnspid = n.oid),
             u.oid),
           c.relfilenode, u.xmin, c.relnatts
         from {published} join pg_publication u on u.pubname = p.pubname order by 2, 3"
    )
}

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
    from below b cross join lateral (select * from pg_type where oid = b.oid offset 0) t
      left join lateral (select * from pg_type where oid = t.typelem offset 0) e on e.typarray = t.oid and e.typtype = 'd'
    where t.typtype = 'd' or e.oid is not null)
  select case b.arrays when 0 then t.oid when 1 then t.typarray else 0 end as oid, b.typmod
  from (select * from below order by depth desc limit 1) b join pg_type t on t.oid = b.oid offset 0";

/// The name that the collation of column `a` would have here, unless it compares bytes or code points. The columns
/// with ICU's locale differ between versions.
const COLLATION: &str = "select case provider when 'i' then icu || '-x-icu' else libc end
    || case when o.collisdeterministic then '' else ' (nondeterministic)' end
  from pg_collation o, pg_database d,
    lateral (select case o.collprovider when 'd' then d.datlocprovider else o.collprovider end,
      case o.collprovider when 'd' then d.datcollate else o.collcollate end,
      case o.collprovider when 'd' then coalesce(to_jsonb(d) ->> 'daticulocale', to_jsonb(d) ->> 'datlocale')
        else coalesce(to_jsonb(o) ->> 'colliculocale', to_jsonb(o) ->> 'colllocale') end) l (provider, libc, icu)
  where o.oid = a.attcollation and d.datname = current_database() and (provider = 'i' or provider = 'c' and libc !~ '^(C|POSIX)($|[.])')";

/// The published columns, and those of the key. Generated columns were listed, but never sent,
/// before version 18. `e` is the type without domains and arrays.
///
/// `offset 0` fixes the order of the joins. The server would otherwise scan `pg_type` for each column
/// of the database, published or not.
fn columns_query(published: &str) -> String {
    format!(
        "select c.oid, a.attname,
           coalesce(a.attname = any (c.attnames), false) and (a.attgenerated = '' or current_setting('server_version_num')::int >= 180000),
           array_position((i.indkey::int2[])[:i.indnkeyatts - 1], a.attnum), a.atttypid, a.atttypmod,
           base.oid, base.typmod, format_type(a.atttypid, a.atttypmod), a.attnum, {},
           a.xmin, array_to_string(a.attmissingval, ''), ({COLLATION}),
           case e.typtype when 'e' then e.oid end, e.typtype = 'b' and e.typname = 'citext', e.oid <> base.oid
         from (select c.*, p.attnames from {published} offset 0) c
           cross join lateral (select *, xmin from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped offset 0) a
           cross join lateral ({BASE_TYPE}) base
           left join pg_type t on t.oid = base.oid left join pg_type e on e.oid = case t.typcategory when 'A' then t.typelem else t.oid end
           left join pg_index i on {IDENTITY_INDEX}
         order by c.oid, a.attnum",
        revision::select_list()
    )
}

/// The enum types in the answer to [`columns_query`].
async fn enums_of(
    connection: &mut Connection,
    columns: &[TextRow],
) -> Result<BTreeMap<u32, Arc<FoundEnum>>, Error> {
    let oids = Vec::from_iter(columns.iter().filter_map(|row| text(row, 15).ok()));
    let mut enums = BTreeMap::new();
    if oids.is_empty() {
        return Ok(enums);
    }
    let sql = format!(
        "select t.oid, n.nspname, t.typname, e.oid, e.enumlabel
         from pg_type t join pg_namespace n on n.oid = t.typnamespace left join pg_enum e on e.enumtypid = t.oid
         where t.oid = any ({}) order by e.enumsortorder",
        quote_text(&format!("{{{}}}", oids.join(",")))
    );
    for row in &connection.query(&sql).await? {
        let ty = FoundEnum {
            oid: number(row, 0)?,
            schema: text(row, 1)?,
            name: text(row, 2)?,
            labels: vec![],
        };
        let ty = enums.entry(ty.oid).or_insert_with(|| Arc::new(ty));
        Arc::make_mut(ty)
            .labels
            .extend(number::<u32>(row, 3).ok().zip(text(row, 4).ok()));
    }
    Ok(enums)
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
        file: number(row, 7)?,
        publication_altered_by: number(row, 8)?,
        column_count: number(row, 9)?,
        partitions: vec![],
        has_lost_name: false,
    })
}

fn found_column(
    row: &TextRow,
    enums: &BTreeMap<u32, Arc<FoundEnum>>,
) -> Result<FoundColumn, Error> {
    let ty = SqlType::from_oid(number(row, 6)?, number(row, 7)?);
    let rewrites = text(row, 11)?;
    let rewrites = rewrites.split(' ').filter_map(|id| id.parse().ok());
    let is_true = |column| text(row, column).is_ok_and(|value| value == "t");
    Ok(FoundColumn {
        revision: Revision {
            expression: number(row, 10).ok(),
            rewrites: rewrites.collect(),
        },
        name: text(row, 1)?,
        newer_type: ty.clone().filter(is_of_level_4),
        ty: ty.filter(has_same_text),
        type_name: text(row, 8)?,
        number: number(row, 9)?,
        upstream_type: (number(row, 4)?, number(row, 5)?),
        altered_by: number(row, 12)?,
        missing_value: text(row, 13).ok(),
        collation: text(row, 14).ok(),
        enumeration: number::<u32>(row, 15)
            .ok()
            .and_then(|oid| enums.get(&oid).cloned()),
        is_citext: is_true(16),
        is_array: is_true(17),
    })
}

fn is_of_level_4(ty: &SqlType) -> bool {
    ty.contains(&|ty| {
        matches!(ty, SqlType::TsVector | SqlType::TsQuery) || ty.range_kind().is_some()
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
        // Sources from before feature level 4 have these as text.
        SqlType::Bit(_)
        | SqlType::VarBit(_)
        | SqlType::TimeTz(_)
        | SqlType::Citext
        | SqlType::TsVector
        | SqlType::TsQuery
        | SqlType::Range(_)
        | SqlType::Multirange(_) => false,
        SqlType::RegClass
        | SqlType::RegType
        | SqlType::RegProc
        | SqlType::RegNamespace
        | SqlType::RegRole
        | SqlType::RegProcedure
        | SqlType::RegOper
        | SqlType::RegOperator
        | SqlType::RegCollation
        | SqlType::RegConfig
        | SqlType::RegDictionary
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
