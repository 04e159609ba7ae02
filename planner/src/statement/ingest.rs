//! CREATE SOURCE FROM POSTGRES, CREATE TABLE FROM SOURCE and ALTER SOURCE REFRESH.
//!
//! Only the upstream server knows the columns of its tables. So a plan says which tables are wanted,
//! and the session makes them with [`upstream_table`] when it has asked.

mod progress;

pub use progress::{Progress, SourceProgress, TableProgress};

use super::{CreateItemPlan, Plan, StatementPlanner};
use crate::ast::sql::{Ident, ObjectName};
use crate::ast::{ColumnWishes, IngestStatement, ObjectKind, UpstreamTables};
use crate::error::PlanError;
use crate::names::{Name, Relation, quote};
use crate::parse::fold;
use crate::statement::temporary::{TemporaryPlan, check_lasting};
use repr::{GlobalId, Level, RoleId, SchemaId, ShardId};
use state::Catalog;
use state::catalog::rules::{Attribute, Declared, Part, Rule, UpstreamTable};
use state::catalog::{
    Column, Item, ItemKind, KeyConstraint, KeyConstraintKind, Origin, PostgresSource, Source, Table,
};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq)]
pub struct IngestPlan {
    pub tag: &'static str,
    pub source: Item,
    pub is_new: bool,
    pub tables: WantedTables,
    /// Columns that are to be text here, and those that are left out: schema, table and column.
    pub text: Vec<[String; 3]>,
    pub excluded: Vec<[String; 3]>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum WantedTables {
    /// All that are published, in this schema.
    All(SchemaId),
    /// Those of these schemas upstream, in this one.
    Schemas(Vec<String>, SchemaId),
    Named(Vec<WantedTable>),
    /// Tables of the source that are to be copied anew.
    Again(Vec<GlobalId>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct WantedTable {
    /// Upstream.
    pub schema: String,
    pub name: String,
    /// Here.
    pub into: (SchemaId, String),
}

impl<'a> StatementPlanner<'a> {
    pub(super) fn ingest_statement(&self, statement: &IngestStatement) -> Result<Plan, PlanError> {
        match statement {
            IngestStatement::Source {
                name,
                if_not_exists,
                cluster,
                connection,
                publication,
                columns,
                tables,
            } => {
                const TAG: &str = "CREATE SOURCE";
                if self.session.catalog.level < Level(1) {
                    let message = "this source cannot be used until all nodes run this release";
                    return Err(PlanError::new("0A000", message)
                        .with_hint("SHOW NODES lists the version that each node runs."));
                }
                let name = Name::new(name)?;
                let schema = self.session.schema_for(&name)?;
                check_lasting(schema)?;
                if let Some(plan) = self.check_free(schema.id, &name, *if_not_exists, TAG)? {
                    return Ok(plan);
                }
                let connection = Name::new(connection)?;
                let connection = self.external_named(ObjectKind::Connection, &connection)?;
                let cluster = cluster.as_ref().map(fold);
                let id = GlobalId(self.session.catalog.next_id);
                let origin = PostgresSource {
                    connection: connection.id,
                    publication: publication.clone(),
                };
                let source = Source {
                    shard: ShardId(id.0),
                    columns: progress::columns(),
                    cluster: self.session.cluster(cluster.as_deref())?.id,
                    origin: Origin::Postgres(origin),
                };
                let mut source = Item {
                    id,
                    schema: schema.id,
                    name: name.name,
                    owner: self.session.role()?.id,
                    create_sql: String::new(),
                    depends_on: BTreeSet::from([connection.id]),
                    version: 1,
                    kind: ItemKind::Source(source),
                };
                source.create_sql = super::create_sql(self.session.catalog, &source);
                Ok(Plan::Ingest(Box::new(IngestPlan {
                    tag: TAG,
                    tables: self.wanted_tables(tables, schema.id)?,
                    text: columns_named(&columns.text, None)?,
                    excluded: columns_named(&columns.excluded, None)?,
                    source,
                    is_new: true,
                })))
            }
            IngestStatement::Table {
                name,
                if_not_exists,
                source,
                reference,
                columns,
            } => self.table_from_source(name, *if_not_exists, source, reference, columns),
            IngestStatement::Refresh {
                source,
                if_exists,
                tables,
            } => self.refresh_source(source, *if_exists, tables),
        }
    }

    fn source_with_tables(&self, name: &Name) -> Result<Item, PlanError> {
        match self.session.resolve(name)? {
            Relation::Item(item) if postgres_source(item).is_some() => Ok(Item::clone(item)),
            Relation::Item(_) | Relation::Builtin(_) => {
                let message = format!("\"{}\" is not a source that has tables", name.name);
                Err(PlanError::new("42809", message).at(name.position))
            }
        }
    }

    fn refresh_source(
        &self,
        source: &ObjectName,
        if_exists: bool,
        tables: &[ObjectName],
    ) -> Result<Plan, PlanError> {
        const TAG: &str = "ALTER SOURCE";
        let catalog = self.session.catalog;
        let name = Name::new(source)?;
        let source = match self.source_with_tables(&name) {
            Err(error) if if_exists && error.is_missing_object() => {
                return Ok(Plan::NoOp {
                    tag: TAG.to_owned(),
                    notices: vec![super::drop::skipping(ObjectKind::Source, &name.name)],
                });
            }
            source => source?,
        };
        let is_its = |id: &GlobalId| {
            catalog
                .rules
                .upstream_of(*id)
                .is_some_and(|t| t.source == source.id)
        };
        let mut ids = BTreeSet::new();
        for table in tables {
            let table = Name::new(table)?;
            match self.session.resolve(&table)? {
                Relation::Item(item) if is_its(&item.id) => ids.insert(item.id),
                Relation::Item(_) | Relation::Builtin(_) => {
                    let message = format!(
                        "\"{}\" is not a table of source {}",
                        table.name, source.name
                    );
                    return Err(PlanError::new("42809", message).at(table.position));
                }
            };
        }
        if tables.is_empty() {
            ids.extend(
                catalog
                    .dependents_of(source.id)
                    .map(|item| item.id)
                    .filter(is_its),
            );
        }
        Ok(Plan::Ingest(Box::new(IngestPlan {
            tag: TAG,
            source,
            is_new: false,
            tables: WantedTables::Again(ids.into_iter().collect()),
            text: vec![],
            excluded: vec![],
        })))
    }

    fn table_from_source(
        &self,
        name: &ObjectName,
        if_not_exists: bool,
        source: &ObjectName,
        reference: &ObjectName,
        columns: &ColumnWishes,
    ) -> Result<Plan, PlanError> {
        const TAG: &str = "CREATE TABLE";
        let name = Name::new(name)?;
        let schema = self.session.schema_for(&name)?;
        check_lasting(schema)?;
        if let Some(plan) = self.check_free(schema.id, &name, if_not_exists, TAG)? {
            return Ok(plan);
        }
        let source = self.source_with_tables(&Name::new(source)?)?;
        let [upstream_schema, upstream_name] = upstream_name(reference)?;
        let table = [upstream_schema.clone(), upstream_name.clone()];
        Ok(Plan::Ingest(Box::new(IngestPlan {
            tag: TAG,
            source,
            is_new: false,
            tables: WantedTables::Named(vec![WantedTable {
                schema: upstream_schema,
                name: upstream_name,
                into: (schema.id, name.name),
            }]),
            text: columns_named(&columns.text, Some(&table))?,
            excluded: columns_named(&columns.excluded, Some(&table))?,
        })))
    }

    fn wanted_tables(
        &self,
        tables: &UpstreamTables,
        schema: SchemaId,
    ) -> Result<WantedTables, PlanError> {
        Ok(match tables {
            UpstreamTables::None => WantedTables::Named(vec![]),
            UpstreamTables::All => WantedTables::All(schema),
            UpstreamTables::Schemas(schemas) => {
                WantedTables::Schemas(schemas.iter().map(fold).collect(), schema)
            }
            UpstreamTables::Named(tables) => {
                let mut wanted = vec![];
                for (reference, name) in tables {
                    let [upstream_schema, upstream_name] = upstream_name(reference)?;
                    let into = match name {
                        None => (schema, upstream_name.clone()),
                        Some(name) => {
                            let name = Name::new(name)?;
                            match &name.schema {
                                Some(_) => {
                                    let schema = self.session.schema_for(&name)?;
                                    check_lasting(schema)?;
                                    (schema.id, name.name)
                                }
                                None => (schema, name.name),
                            }
                        }
                    };
                    wanted.push(WantedTable {
                        schema: upstream_schema,
                        name: upstream_name,
                        into,
                    });
                }
                WantedTables::Named(wanted)
            }
        })
    }
}

/// What a source follows, if it follows a publication.
pub fn postgres_source(item: &Item) -> Option<&PostgresSource> {
    match &item.kind {
        ItemKind::Source(source) => match &source.origin {
            Origin::Postgres(origin) => Some(origin),
            Origin::Counter { .. } => None,
        },
        _ => None,
    }
}

/// As SHOW SOURCES calls it.
pub fn source_type(item: &Item) -> &'static str {
    match postgres_source(item) {
        Some(_) => "postgres",
        None => "load-generator",
    }
}

/// 42809 if only a source writes the table.
pub(super) fn check_not_upstream(catalog: &Catalog, table: &Item) -> Result<(), PlanError> {
    let Some(upstream) = catalog.rules.upstream_of(table.id) else {
        return Ok(());
    };
    let source = catalog.item(upstream.source);
    let message = format!("cannot change table \"{}\"", table.name);
    Err(PlanError::new("42809", message).with_detail(format!(
        "It has the rows of another system. Only source {} writes it.",
        source.map_or("?", |source| &source.name)
    )))
}

/// A table for the rows of an upstream one. `key` has the columns that tell them apart. Takes two
/// ids, `id` and the next one.
pub fn upstream_table(
    catalog: &Catalog,
    id: GlobalId,
    (schema, name): (SchemaId, String),
    owner: RoleId,
    (columns, key): (Vec<Column>, Vec<usize>),
    upstream: UpstreamTable,
) -> CreateItemPlan {
    let is_taken = |name: &str| catalog.item_by_name(schema, name).is_some();
    let constraint = KeyConstraint {
        name: super::taken::free_name(&name, None, "pkey", is_taken),
        id: GlobalId(id.0 + 1),
        kind: KeyConstraintKind::Primary,
        columns: key,
    };
    let mut item = Item {
        id,
        schema,
        name,
        owner,
        create_sql: String::new(),
        depends_on: BTreeSet::from([upstream.source]),
        version: 1,
        kind: ItemKind::Table(Table {
            shard: ShardId(id.0),
            columns,
            defaults: vec![],
            keys: vec![constraint],
        }),
    };
    item.create_sql = super::create_sql(catalog, &item);
    CreateItemPlan {
        item,
        rules: vec![Rule::Declared(Declared {
            part: Part::Table,
            with: Attribute::Upstream(upstream),
        })],
        replaces: None,
        notices: vec![],
        with: vec![],
        temporary: TemporaryPlan::default(),
    }
}

/// `FROM POSTGRES CONNECTION ...`, as SHOW CREATE SOURCE has it.
pub(super) fn origin_sql(catalog: &Catalog, origin: &PostgresSource) -> String {
    let connection = catalog
        .externals
        .get(origin.connection)
        .and_then(|connection| {
            let schema = catalog.schemas.get(&connection.schema)?;
            Some(format!(
                "{}.{}",
                quote(&schema.name),
                quote(&connection.name)
            ))
        });
    format!(
        "POSTGRES CONNECTION {} (PUBLICATION '{}')",
        connection.unwrap_or_default(),
        origin.publication.replace('\'', "''")
    )
}

/// Schema and name of an upstream table. Without a schema it is in `public`.
fn upstream_name(reference: &ObjectName) -> Result<[String; 2], PlanError> {
    let parts = parts_of(reference)?;
    match parts.as_slice() {
        [name] => Ok(["public".to_owned(), name.clone()]),
        [schema, name] => Ok([schema.clone(), name.clone()]),
        _ => Err(wrong_name("table")),
    }
}

fn columns_named(
    names: &[ObjectName],
    table: Option<&[String; 2]>,
) -> Result<Vec<[String; 3]>, PlanError> {
    let column = |name: &ObjectName| {
        let parts = parts_of(name)?;
        match (parts.as_slice(), table) {
            ([column], Some([schema, table])) => {
                Ok([schema.clone(), table.clone(), column.clone()])
            }
            ([table, column], _) => Ok(["public".to_owned(), table.clone(), column.clone()]),
            ([schema, table, column], _) => Ok([schema.clone(), table.clone(), column.clone()]),
            _ => Err(wrong_name("column")),
        }
    };
    names.iter().map(column).collect()
}

fn parts_of(name: &ObjectName) -> Result<Vec<String>, PlanError> {
    let parts = name.0.iter();
    let parts: Option<Vec<&Ident>> = parts.map(|part| part.as_ident()).collect();
    let parts = parts.ok_or_else(|| PlanError::syntax(None))?;
    Ok(parts.into_iter().map(fold).collect())
}

fn wrong_name(kind: &str) -> PlanError {
    let message = format!("improper name of an upstream {kind}");
    PlanError::new("42601", message).with_hint("Write table, schema.table or schema.table.column.")
}

/// What CREATE SOURCE says if a table here has the name of an upstream one.
pub fn name_taken(name: &str) -> PlanError {
    PlanError::new("42P07", format!("relation \"{name}\" already exists")).with_hint(
        "Name the tables and what they are to be called: FOR TABLES (schema.table AS name, ...).",
    )
}
