//! Statements that ask an upstream server: CREATE SOURCE FROM POSTGRES, CREATE TABLE FROM SOURCE,
//! ALTER SOURCE REFRESH, VALIDATE CONNECTION, and whatever drops a source.

use crate::adapter::pgwire::writer::Notice;
use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use crate::adapter::transaction::read_point::ReadPoint;
use crate::error::{Result, SqlError};
use crate::upstream;
use connect::postgres::{
    Found, FoundTable, Source, Table, Upstream, check_copy, drop_slot, inspect, try_login,
};
use futures::future::join_all;
use planner::statement::{
    IngestPlan, WantedTable, WantedTables, name_taken, postgres_source, upstream_table,
};
use repr::{GlobalId, SqlType};
use state::catalog::external::External;
use state::catalog::rules::{Attribute, Declared, Rule, UpstreamColumn, UpstreamTable};
use state::catalog::{Catalog, Column};
use state::command::CatalogOp;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a statement that has dropped a source waits for the upstream server.
const DROP_SLOT_WITHIN: Duration = Duration::from_secs(10);

/// The slot of a source, and how to reach its server.
pub(crate) type Slot = (String, Result<Upstream>);

/// Operations on the catalog, and the tables that are to be copied after them.
type Made = (Vec<CatalogOp>, BTreeMap<GlobalId, Table>);

/// An error of the other system, with what to do about it.
fn refused(error: connect::Error) -> SqlError {
    let sqlstate = match &error {
        connect::Error::TooLarge { .. } => "54000",
        connect::Error::UnknownType { .. } => "0A000",
        connect::Error::WalLevel(_) => "55000",
        error if error.is_final() => "55000",
        _ => "08001",
    };
    SqlError {
        hint: error.hint(),
        ..SqlError::new(sqlstate, error.with_causes())
    }
}

impl Session {
    pub(crate) async fn validate_connection(
        &mut self,
        connection: GlobalId,
        point: &ReadPoint,
    ) -> Result<Output> {
        let catalog = Arc::clone(self.txn.view(point).0.catalog());
        let connection = catalog.externals.get(connection);
        let connection = connection.ok_or_else(SqlError::conflict)?;
        self.try_connection(point, connection).await?;
        Ok(Output::Complete("VALIDATE CONNECTION".to_owned()))
    }

    /// Logs in to the server of a connection.
    pub(crate) async fn try_connection(
        &self,
        point: &ReadPoint,
        connection: &External,
    ) -> Result<()> {
        let upstream =
            upstream::upstream(self.adapter.outside(self.txn.view(point).0), connection)?;
        self.ask(try_login(&upstream, &self.adapter.host.clock))
            .await
    }

    pub(crate) async fn ingest(&mut self, plan: &IngestPlan, point: &ReadPoint) -> Result<Output> {
        let catalog = point.state.catalog();
        let source = upstream::source(self.adapter.outside(&point.state), &plan.source)?;
        let clock = &self.adapter.host.clock;
        let found = self
            .ask(inspect(&source.upstream, &source.publication, clock))
            .await?;
        let (ops, tables) = match &plan.tables {
            WantedTables::Again(ids) => copy_again(catalog, &source, ids, &found)?,
            WantedTables::All(_) | WantedTables::Schemas(..) | WantedTables::Named(_) => {
                self.create_tables(plan, catalog, &found)?
            }
        };
        self.ask(check_copy(&Source { tables, ..source }, &found, clock))
            .await?;
        self.txn.writing = true;
        self.txn.reads.catalog = true;
        // Planning it again would not show whether it makes the same tables.
        self.txn.history.complete = false;
        self.add_ops(ops, point, |_| false)?;
        Ok(Output::Complete(plan.tag.to_owned()))
    }

    /// Waits for another system, until the statement is cancelled.
    async fn ask<T>(&self, question: impl Future<Output = Result<T, connect::Error>>) -> Result<T> {
        tokio::select! {
            biased;
            error = self.cancel.ended_early() => Err(error),
            answer = Box::pin(question) => answer.map_err(refused),
        }
    }

    fn create_tables(&self, plan: &IngestPlan, catalog: &Catalog, found: &Found) -> Result<Made> {
        let source = &plan.source;
        let owner = catalog.role_by_name(self.context.role());
        let owner = owner.ok_or_else(SqlError::conflict)?.id;
        let (mut ops, mut tables) = (vec![], BTreeMap::<GlobalId, Table>::new());
        let others = upstream::tables(catalog, source.id);
        let mut id = GlobalId(catalog.next_id);
        // The catalog with the tables so far, whose names are taken.
        let mut after = Catalog::clone(catalog);
        let mut create =
            |after: &mut Catalog, item: Arc<state::catalog::Item>, rules: Vec<Rule>| {
                after
                    .names
                    .insert((item.schema, item.name.clone()), item.id);
                after.items.put(Arc::clone(&item));
                let table = item.id;
                ops.push(CatalogOp::CreateItem(item));
                if !rules.is_empty() {
                    ops.push(CatalogOp::SetRules { table, rules });
                }
            };
        if plan.is_new {
            create(&mut after, Arc::new(source.clone()), vec![]);
            id.0 += 1;
        }
        for wanted in wanted(plan, found)? {
            let (schema, name) = &wanted.into;
            let mut keys = after.items.with_key(name);
            if after.item_by_name(*schema, name).is_some() || keys.any(|t| t.schema == *schema) {
                return Err(name_taken(name).into());
            }
            drop(keys);
            let table = selected(plan, &wanted, found).map_err(refused)?;
            check_once(&table, others.values().chain(tables.values()))?;
            let columns = table.columns.iter().enumerate().map(|(at, column)| Column {
                name: column.name.clone(),
                ty: column.ty.clone(),
                // NOT NULL can be dropped upstream without a message.
                nullable: !table.key.contains(&at),
            });
            let columns = (columns.collect(), table.key.clone());
            let upstream = stored(&table, source.id, 1);
            let made = upstream_table(&after, id, wanted.into, owner, columns, upstream);
            create(&mut after, Arc::new(made.item), made.rules);
            tables.insert(id, table);
            id.0 += 2;
        }
        Ok((ops, tables))
    }

    /// The slots of the sources that these operations drop. Asked before the commit, which may also
    /// drop their connections.
    pub(crate) fn slots_of_dropped(&self, ops: &[CatalogOp]) -> Vec<Slot> {
        let mut slots = vec![];
        for op in ops {
            let CatalogOp::DropItems(ids) = op else {
                continue;
            };
            let state = self.adapter.env.storage().view();
            let items = ids.iter().filter_map(|id| state.catalog().item(*id));
            for item in items.filter(|item| postgres_source(item).is_some()) {
                let source = upstream::source(self.adapter.outside(&state), item);
                let upstream = source.map(|source| source.upstream);
                slots.push((upstream::slot(&state, item.id), upstream));
            }
        }
        slots
    }

    /// Drops slots upstream. The sources are gone already, so a failure is only a warning.
    pub(crate) async fn drop_slots(&mut self, slots: Vec<Slot>) {
        let clock = &self.adapter.host.clock;
        let drop_one = async |(slot, upstream): Slot| {
            let why = match upstream {
                Err(error) => error.message,
                Ok(upstream) => tokio::select! {
                    biased;
                    dropped = drop_slot(&upstream, &slot, clock) => dropped.err()?.with_causes(),
                    () = clock.sleep(DROP_SLOT_WITHIN) => "the upstream server does not answer".to_owned(),
                },
            };
            Some(format!(
                "could not drop the replication slot: {why}. The upstream server keeps its log until you run there: SELECT pg_drop_replication_slot('{slot}')"
            ))
        };
        let warnings = join_all(slots.into_iter().map(drop_one)).await;
        for warning in warnings.into_iter().flatten() {
            tracing::warn!("{warning}");
            self.messages.notice(Notice::warning("01000", warning));
        }
    }
}

/// Gives tables another copy, of what is published under their OIDs or else their names.
fn copy_again(catalog: &Catalog, source: &Source, ids: &[GlobalId], found: &Found) -> Result<Made> {
    let (mut ops, mut tables) = (vec![], BTreeMap::new());
    for id in ids {
        let old = source.tables.get(id).ok_or_else(SqlError::conflict)?;
        let same = found.tables.iter().find(|table| table.oid == old.oid);
        let now = same.map_or_else(|| found.table(&old.schema, &old.name), Ok);
        let new = with_same_columns(old, now.map_err(refused)?)?;
        let others = source.tables.iter().filter(|(other, _)| *other != id);
        check_once(&new, others.map(|(_, table)| table))?;
        let mut rules = catalog.rules.of(*id).to_vec();
        for rule in &mut rules {
            if let Rule::Declared(Declared {
                with: Attribute::Upstream(upstream),
                ..
            }) = rule
            {
                *upstream = stored(&new, upstream.source, upstream.copy + 1);
            }
        }
        ops.push(CatalogOp::SetRules { table: *id, rules });
        tables.insert(*id, new);
    }
    Ok((ops, tables))
}

/// The changes of an upstream table go to one table of a source.
fn check_once<'a>(table: &Table, mut others: impl Iterator<Item = &'a Table>) -> Result<()> {
    if !others.any(|other| other.oid == table.oid) {
        return Ok(());
    }
    let message = format!(
        "the source already has a table for {}.{}",
        table.schema, table.name
    );
    Err(SqlError::new("42710", message).hint("Drop that table first, or make a view of it."))
}

/// An upstream table with the columns and the key that the table here has.
fn with_same_columns(old: &Table, found: &FoundTable) -> Result<Table> {
    let is_old = |name: &&str| old.columns.iter().any(|column| column.name == *name);
    let names = found.columns.iter().map(|column| column.name.as_str());
    let excluded: Vec<&str> = names.clone().filter(|name| !is_old(name)).collect();
    let is_text = |name: &&str| {
        old.columns
            .iter()
            .any(|c| c.name == *name && c.ty == SqlType::Text)
    };
    let text: Vec<&str> = names.filter(is_text).collect();
    let now = found.select(&text, &excluded).map_err(refused)?;
    let unfit = |what: String| {
        let message = format!(
            "table {}.{} has changed upstream: {what}",
            old.schema, old.name
        );
        SqlError::new("55000", message).hint("Drop the table here and create it again.")
    };
    let mut columns = vec![];
    for column in &old.columns {
        let fits =
            |now: &&connect::postgres::Column| now.name == column.name && now.ty == column.ty;
        let what = || format!("column \"{}\" is gone or has another type", column.name);
        columns.push(
            now.columns
                .iter()
                .find(fits)
                .ok_or_else(|| unfit(what()))?
                .clone(),
        );
    }
    let key_names = |table: &Table| {
        let mut names: Vec<String> = table
            .key
            .iter()
            .map(|at| table.columns[*at].name.clone())
            .collect();
        names.sort();
        names
    };
    if key_names(old) != key_names(&now) {
        return Err(unfit("its key has other columns".to_owned()));
    }
    Ok(Table {
        columns,
        key: old.key.clone(),
        ..now
    })
}

/// The tables that the plan means, by their names.
fn wanted(plan: &IngestPlan, found: &Found) -> Result<Vec<WantedTable>> {
    let published = |schemas: Option<&[String]>, into| {
        let tables = found.tables.iter();
        let tables = tables.filter(|t| schemas.is_none_or(|schemas| schemas.contains(&t.schema)));
        let table = |table: &FoundTable| WantedTable {
            schema: table.schema.clone(),
            name: table.name.clone(),
            into: (into, table.name.clone()),
        };
        tables.map(table).collect()
    };
    let wanted: Vec<WantedTable> = match &plan.tables {
        WantedTables::Again(_) => vec![],
        WantedTables::All(into) => published(None, *into),
        WantedTables::Schemas(schemas, into) => published(Some(schemas), *into),
        WantedTables::Named(tables) => tables.clone(),
    };
    if let WantedTables::Schemas(schemas, _) = &plan.tables
        && let Some(empty) = schemas
            .iter()
            .find(|s| wanted.iter().all(|w| w.schema != **s))
    {
        let message = format!("the publication has no table of schema \"{empty}\"");
        return Err(SqlError::new("55000", message));
    }
    // A column of a table that is not wanted would be ignored without a word.
    for [schema, table, column] in plan.text.iter().chain(&plan.excluded) {
        if !wanted
            .iter()
            .any(|w| (&w.schema, &w.name) == (schema, table))
        {
            let message =
                format!("column {schema}.{table}.{column} belongs to no table of the source");
            return Err(SqlError::new("42703", message));
        }
    }
    Ok(wanted)
}

/// An upstream table with the columns that the plan wants.
fn selected(
    plan: &IngestPlan,
    wanted: &WantedTable,
    found: &Found,
) -> Result<Table, connect::Error> {
    fn of_table<'a>(list: &'a [[String; 3]], wanted: &WantedTable) -> Vec<&'a str> {
        let own = list
            .iter()
            .filter(|[schema, table, _]| (schema, table) == (&wanted.schema, &wanted.name));
        own.map(|[_, _, column]| column.as_str()).collect()
    }
    let table = found.table(&wanted.schema, &wanted.name)?;
    table.select(
        &of_table(&plan.text, wanted),
        &of_table(&plan.excluded, wanted),
    )
}

/// What the catalog keeps of an upstream table.
fn stored(table: &Table, source: GlobalId, copy: u64) -> UpstreamTable {
    let column = |column: &connect::postgres::Column| UpstreamColumn {
        name: column.name.clone(),
        number: column.number,
        ty: column.upstream_type,
    };
    UpstreamTable {
        source,
        oid: table.oid,
        published_by: table.published_by,
        schema: table.schema.clone(),
        name: table.name.clone(),
        columns: table.columns.iter().map(column).collect(),
        copy,
    }
}
