//! Creates the table of a sink, or checks that an existing one can hold the relation's rows.

use repr::{Row, SqlType};

use super::values::ColumnEncoder;
use super::{SinkColumn, SinkError, SinkTable};
use crate::Error;
use crate::error::{quote_name, quote_text};
use crate::postgres::inspect::{number, one, text};
use crate::postgres::wire::{Connection, TextRow};

/// For each column: name, type and modifier below a domain, the type's name without and with its
/// modifier, whether the server computes it, whether an INSERT has to give it, and its number.
const COLUMNS: &str = "
    select attname, coalesce(nullif(typbasetype, 0), atttypid), greatest(atttypmod, typtypmod),
        format_type(coalesce(nullif(typbasetype, 0), atttypid), -1), format_type(atttypid, atttypmod),
        attgenerated <> '' or attidentity = 'a', attnotnull and not atthasdef and attidentity = '', attnum
    from pg_attribute join pg_type t on t.oid = atttypid where attnum > 0 and not attisdropped and attrelid =";
/// The OIDs of types that users and extensions make begin here.
const FIRST_USER_OID: u32 = 16384;
const COLUMNS_HINT: &str = "Alter the table there, or change the columns in a materialized view.";

/// The table as the server has it.
pub(super) struct TargetTable<'a> {
    definition: &'a SinkTable,
    name: String,
    oid: u32,
    /// The server's type for each column of the sink. A cast with its modifier would cut long values.
    types: Vec<String>,
    encoders: Vec<ColumnEncoder>,
    /// See [`fingerprint_sql`].
    fingerprint: String,
    reinserts: bool,
    refers_to_itself: bool,
}

impl<'a> TargetTable<'a> {
    /// Must be called in a transaction.
    pub async fn open(
        definition: &'a SinkTable,
        connection: &mut Connection,
    ) -> Result<Self, SinkError> {
        let name = format!(
            "{}.{}",
            quote_name(&definition.schema),
            quote_name(&definition.name)
        );
        if !exists(connection, &name).await? {
            connection.query(&create_sql(definition, &name)).await?;
        }
        let sql = format!(
            "lock table {name} in row exclusive mode;
             select oid, {}, relkind in ('r', 'p') and relpersistence = 'p' and not relispartition,
                 (select bool_and(has_table_privilege(oid, p)) from unnest('{{select,insert,update,delete}}'::text[]) p)
             from pg_class where oid = {}::regclass",
            fingerprint_sql(&name), quote_text(&name)
        );
        let found = one(connection.query(&sql).await?)?;
        if !is_true(&found, 2)? {
            return Err(SinkError::unfit(
                "is of a kind that a sink cannot write",
                "Name a logged table, which is not a view, a foreign table or a partition.",
            ));
        }
        if !is_true(&found, 3)? {
            return Err(SinkError::unfit(
                "cannot be written by the connection's user",
                "Grant it SELECT, INSERT, UPDATE and DELETE there.",
            ));
        }
        let mut table = TargetTable {
            definition,
            name,
            oid: number(&found, 0)?,
            fingerprint: text(&found, 1)?,
            types: vec![],
            encoders: vec![],
            reinserts: false,
            refers_to_itself: false,
        };
        let numbers = table.read_columns(connection).await?;
        table.read_keys(connection, &numbers).await?;
        table.check_not_followed(connection).await?;
        Ok(table)
    }

    /// Returns the server's numbers of the sink's columns.
    async fn read_columns(
        &mut self,
        connection: &mut Connection,
    ) -> Result<Vec<String>, SinkError> {
        let (mut found, mut numbers) = (
            connection.query(&format!("{COLUMNS} {}", self.oid)).await?,
            vec![],
        );
        let unfit = |problem| Err(SinkError::unfit(problem, COLUMNS_HINT));
        for SinkColumn { name, ty, .. } in &self.definition.columns {
            let Some(at) = found
                .iter()
                .position(|row| text(row, 0).is_ok_and(|found| found == *name))
            else {
                return unfit(format!("has no column {name:?}"));
            };
            let row = found.swap_remove(at);
            if !holds(number(&row, 1)?, number(&row, 2)?, ty) {
                return unfit(format!(
                    "has type {} for column {name:?}, whose values have type {}",
                    text(&row, 4)?,
                    ty.pg_name()
                ));
            }
            if is_true(&row, 5)? {
                return unfit(format!("generates column {name:?} itself"));
            }
            self.types.push(text(&row, 3)?);
            self.encoders.push(ColumnEncoder::new(ty, number(&row, 1)?));
            numbers.push(text(&row, 7)?);
        }
        for row in &found {
            if is_true(row, 6)? {
                return unfit(format!(
                    "needs a value for column {:?}, which the sink does not have",
                    text(row, 0)?
                ));
            }
        }
        Ok(numbers)
    }

    async fn read_keys(
        &mut self,
        connection: &mut Connection,
        numbers: &[String],
    ) -> Result<(), SinkError> {
        let (oid, key) = (
            self.oid,
            self.key()
                .iter()
                .map(|at| &*numbers[*at])
                .collect::<Vec<_>>()
                .join(","),
        );
        let sql = format!(
            "select count(*) filter (where columns @> key and columns <@ key and indisunique and indisvalid and indpred is null) > 0,
                 (count(*) filter (where not columns @> key and columns && '{{0,{}}}' and indimmediate) > 0
                     or exists (select from pg_partition_tree({oid}) join pg_index on indrelid = relid
                         where level > 0 and indisunique and pg_partition_root(indexrelid) is null))
                     and not exists (select from pg_constraint where confrelid = {oid}),
                 exists (select from pg_constraint where conrelid = {oid} and confrelid = {oid} and confdeltype in ('c', 'n', 'd')),
                 exists (select from pg_constraint where conrelid = {oid} and confrelid = {oid}
                     and not (condeferrable and confdeltype = 'a' and confupdtype = 'a'))
             from pg_index, lateral (select (indkey::int2[])[0:indnkeyatts - 1] as columns, '{{{key}}}'::int2[] as key) c
             where indrelid = {oid} and (indisunique or indisexclusion)",
            numbers.join(",")
        );
        let found = one(connection.query(&sql).await?)?;
        if !is_true(&found, 0)? {
            return Err(SinkError::unfit(
                "has no unique index on the columns of the sink's key",
                "Add a primary key or a UNIQUE constraint there.",
            ));
        }
        if is_true(&found, 2)? {
            return Err(SinkError::unfit(
                "has a foreign key to itself that changes rows",
                "Make it NO ACTION and DEFERRABLE.",
            ));
        }
        self.refers_to_itself = is_true(&found, 3)?;
        self.reinserts = is_true(&found, 1)?;
        Ok(())
    }

    /// Refuses a loop through a source.
    pub async fn check_not_followed(&self, connection: &mut Connection) -> Result<(), SinkError> {
        for publication in &self.definition.publications {
            let sql = format!(
                "select from pg_publication p, pg_get_publication_tables(p.pubname::text) t where p.pubname = {}
                 and coalesce(pg_partition_root(t.relid), t.relid) = coalesce(pg_partition_root({oid}), {oid})
                 and ({} or exists (select from pg_replication_slots where slot_name = {} and database = current_database()))",
                quote_text(&publication.name), publication.has_same_address, quote_text(&publication.slot), oid = self.oid
            );
            if !connection.query(&sql).await?.is_empty() {
                let problem = format!(
                    "is in publication {:?}, which source {:?} follows",
                    publication.name, publication.source
                );
                return Err(SinkError::unfit(
                    problem,
                    "Its changes could come back without end. Publish only other tables, or write to another database.",
                ));
            }
        }
        Ok(())
    }

    pub async fn check_may_replace(&self, connection: &mut Connection) -> Result<(), SinkError> {
        if self.definition.replaces_rows || self.is_empty(connection).await? {
            return Ok(());
        }
        Err(SinkError::unfit(
            "is not empty",
            "Delete its rows, or create the sink with the option REPLACE ROWS.",
        ))
    }

    pub async fn is_empty(&self, connection: &mut Connection) -> Result<bool, Error> {
        Ok(connection
            .query(&format!("select from {} limit 1", self.name))
            .await?
            .is_empty())
    }

    /// Changes build only on rows that were written with the same version.
    pub fn version(&self) -> String {
        format!("{}/{}", self.definition.as_of, self.fingerprint)
    }

    /// A condition: the name means the same table with the same columns. Another type could round
    /// values without an error.
    pub fn is_unchanged_sql(&self) -> String {
        format!(
            "{} = {}",
            fingerprint_sql(&self.name),
            quote_text(&self.fingerprint)
        )
    }

    /// Quoted, with its schema.
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn oid(&self) -> u32 {
        self.oid
    }

    pub fn columns(&self) -> &[SinkColumn] {
        &self.definition.columns
    }

    pub fn encoders(&self) -> &[ColumnEncoder] {
        &self.encoders
    }

    pub fn key(&self) -> &[usize] {
        &self.definition.key
    }

    pub fn type_name(&self, column: usize) -> &str {
        &self.types[column]
    }

    /// Whether a changed row is deleted and inserted. An UPDATE in which rows exchange the values
    /// of a further unique index would fail.
    pub fn reinserts(&self) -> bool {
        self.reinserts
    }

    /// A sort key that puts rows roughly in the order of the key's index. The server then finds the
    /// pages of that index in its caches.
    pub fn index_order(&self) -> impl FnMut(&Row) -> u128 {
        let mut bytes = vec![];
        move |row| {
            bytes.clear();
            for at in self.key() {
                sort_key::push(row.column(*at), &mut bytes);
            }
            bytes.resize(size_of::<u128>(), 0);
            u128::from_be_bytes(*bytes.first_chunk().expect("it has this size"))
        }
    }

    /// Whether a foreign key needs related rows to be written by one statement.
    pub fn refers_to_itself(&self) -> bool {
        self.refers_to_itself
    }

    pub fn all_columns(&self) -> Vec<usize> {
        (0..self.types.len()).collect()
    }

    /// Joins a piece of SQL for each of these columns, which is made from its place and quoted name.
    pub fn list(
        &self,
        columns: &[usize],
        separator: &str,
        piece: impl Fn(usize, String) -> String,
    ) -> String {
        Vec::from_iter(
            columns
                .iter()
                .map(|at| piece(*at, quote_name(&self.columns()[*at].name))),
        )
        .join(separator)
    }

    pub fn names(&self, columns: &[usize]) -> String {
        self.list(columns, ", ", |_, name| name)
    }
}

pub(super) async fn exists(connection: &mut Connection, name: &str) -> Result<bool, Error> {
    Ok(!connection
        .query(&format!(
            "select where to_regclass({}) is not null",
            quote_text(name)
        ))
        .await?
        .is_empty())
}

fn is_true(row: &TextRow, column: usize) -> Result<bool, Error> {
    Ok(text(row, column)? == "t")
}

/// An expression whose value changes with the table's identity and columns, and when it is truncated
/// or rewritten.
fn fingerprint_sql(name: &str) -> String {
    format!(
        "(select coalesce(sum(hashtext((attrelid, attnum, attname, atttypid, atttypmod)::text)), 0)
             + coalesce(pg_relation_filenode({0})::bigint,
                 (select sum(pg_relation_filenode(relid)::bigint)::bigint from pg_partition_tree({0})), 0)
         from pg_attribute where attrelid = {0}::regclass and attnum > 0)",
        quote_text(name)
    )
}

/// Only the key may be NOT NULL, because a new definition of a view may have NULLs elsewhere.
fn create_sql(table: &SinkTable, name: &str) -> String {
    let columns = Vec::from_iter(table.columns.iter().map(|column| {
        format!(
            "{} {}",
            quote_name(&column.name),
            portable(&column.ty).pg_name()
        )
    }));
    let key = table.key.iter().map(|at| &table.columns[*at]);
    let constraint = if key.clone().any(|column| column.nullable) {
        "unique nulls not distinct"
    } else {
        "primary key"
    };
    let key = Vec::from_iter(key.map(|column| quote_name(&column.name)));
    format!(
        "create table {name} ({}, {constraint} ({}))",
        columns.join(", "),
        key.join(", ")
    )
}

/// A type of every PostgreSQL server that reads the text of these values.
fn portable(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Array(element) => portable(element).array_of(),
        SqlType::MzTimestamp => SqlType::Numeric(None),
        SqlType::Citext | SqlType::Unknown => SqlType::Text,
        SqlType::Char(None) => SqlType::Text,
        SqlType::Bit(None) => SqlType::VarBit(None),
        _ if ty.is_declared() || ty.category() == 'P' => SqlType::Text,
        _ if ty.typname().starts_with("reg") => SqlType::Oid,
        _ => ty.clone(),
    }
}

/// Whether a column of the server's type stores each value unchanged or refuses it. `varchar(n)`
/// passes, although it cuts trailing spaces beyond its length.
fn holds(oid: u32, typmod: i32, ty: &SqlType) -> bool {
    use SqlType::{Int16, Int32, Int64, Numeric, Text, Varchar};
    let is_same = |ty: &SqlType| oid == ty.oid() && [-1, ty.typmod()].contains(&typmod);
    let sent = portable(ty);
    if oid >= FIRST_USER_OID {
        // An enum, for example, reads its own text.
        return sent.element().unwrap_or(sent) == Text;
    }
    match (&sent, SqlType::from_oid(oid, typmod)) {
        _ if is_same(ty) || is_same(&sent) => true,
        (Int16 | Int32 | Int64, Some(Numeric(digits))) => {
            digits.is_none_or(|digits| digits.scale >= 0)
        }
        (Int16 | Int32 | Int64, Some(Int16 | Int32 | Int64))
        | (Text | Varchar(_), Some(Text | Varchar(_))) => true,
        (_, _) => false,
    }
}
