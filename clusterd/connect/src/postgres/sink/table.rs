//! Creates the table of a sink, or checks that an existing one can hold the relation's rows.

use repr::Row;

use super::exchange::UniqueIndexes;
use super::types::{TypeFit, portable};
use super::values::ColumnEncoder;
use super::{SinkColumn, SinkError, SinkTable};
use crate::Error;
use crate::error::{quote_name, quote_text};
use crate::postgres::inspect::{number, one, text};
use crate::postgres::wire::{Connection, TextRow};

/// For each column: name, type and modifier below a domain, the type's name without and with its
/// modifier, whether the server computes it, whether an INSERT has to give it, its number, and
/// whether it has a generation expression.
const COLUMNS: &str = "
    select attname, coalesce(nullif(typbasetype, 0), atttypid), greatest(atttypmod, typtypmod),
        format_type(coalesce(nullif(typbasetype, 0), atttypid), -1), format_type(atttypid, atttypmod),
        attgenerated <> '' or attidentity = 'a', attnotnull and not atthasdef and attidentity = '', attnum, attgenerated <> ''
    from pg_attribute join pg_type t on t.oid = atttypid where attnum > 0 and not attisdropped and attrelid =";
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
    /// The places of the columns whose type there cannot hold all values.
    narrow_columns: Vec<usize>,
    /// The quoted names of the columns that the sink does not write, except generated ones.
    other_columns: Vec<String>,
    unique_indexes: UniqueIndexes,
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
            narrow_columns: vec![],
            other_columns: vec![],
            unique_indexes: UniqueIndexes::default(),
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
        for (place, SinkColumn { name, ty, .. }) in self.definition.columns.iter().enumerate() {
            let Some(at) = found
                .iter()
                .position(|row| text(row, 0).is_ok_and(|found| found == *name))
            else {
                return unfit(format!("has no column {name:?}"));
            };
            let row = found.swap_remove(at);
            match TypeFit::of(number(&row, 1)?, number(&row, 2)?, ty) {
                TypeFit::Wide => {}
                TypeFit::Narrow => self.narrow_columns.push(place),
                TypeFit::Lossy => {
                    let problem = format!(
                        "has type {} for column {name:?}, whose values have type {}",
                        text(&row, 4)?,
                        ty.pg_name()
                    );
                    return Err(SinkError::unfit(problem, self.retyping_hint(&[place])));
                }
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
            if !is_true(row, 8)? {
                self.other_columns.push(quote_name(&text(row, 0)?));
            }
        }
        Ok(numbers)
    }

    /// Advice for a value that is too large, if a column is narrower than the sink's.
    pub fn widening_hint(&self) -> Option<String> {
        (!self.narrow_columns.is_empty()).then(|| self.retyping_hint(&self.narrow_columns))
    }

    fn retyping_hint(&self, columns: &[usize]) -> String {
        let actions = self.list(columns, ", ", |at, name| {
            format!(
                "ALTER {name} TYPE {}",
                portable(&self.columns()[at].ty).pg_name()
            )
        });
        format!(
            "Cast the values in a materialized view, or run there: ALTER TABLE {} {actions}",
            self.name
        )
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
                 exists (select from pg_constraint where conrelid = {oid} and confrelid = {oid} and confdeltype in ('c', 'n', 'd')),
                 exists (select from pg_constraint where conrelid = {oid} and confrelid = {oid}
                     and not (condeferrable and confdeltype = 'a' and confupdtype = 'a'))
             from pg_index, lateral (select (indkey::int2[])[0:indnkeyatts - 1] as columns, '{{{key}}}'::int2[] as key) c
             where indrelid = {oid}"
        );
        let found = one(connection.query(&sql).await?)?;
        if !is_true(&found, 0)? {
            return Err(SinkError::unfit(
                "has no unique index on the columns of the sink's key",
                "Add a primary key or a UNIQUE constraint there.",
            ));
        }
        if is_true(&found, 1)? {
            return Err(SinkError::unfit(
                "has a foreign key to itself that changes rows",
                "Make it NO ACTION and DEFERRABLE.",
            ));
        }
        self.refers_to_itself = is_true(&found, 2)?;
        self.unique_indexes = UniqueIndexes::read(self.definition, oid, connection).await?;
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

    pub fn other_columns(&self) -> &[String] {
        &self.other_columns
    }

    pub fn unique_indexes(&self) -> &UniqueIndexes {
        &self.unique_indexes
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
    // The server refuses to update a published table that has no replica identity.
    let (constraint, identity) = if key.clone().any(|column| column.nullable) {
        ("unique nulls not distinct", "full")
    } else {
        ("primary key", "default")
    };
    let key = Vec::from_iter(key.map(|column| quote_name(&column.name)));
    format!(
        "create table {name} ({}, {constraint} ({})); alter table {name} replica identity {identity}",
        columns.join(", "),
        key.join(", ")
    )
}
