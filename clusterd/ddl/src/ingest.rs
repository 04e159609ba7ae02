//! Statements that ask another system: CREATE SOURCE, CREATE TABLE FROM SOURCE, ALTER SOURCE
//! REFRESH, CREATE SINK, VALIDATE CONNECTION, and whatever drops a source.

pub(crate) mod automatic;
mod draft;
#[cfg(feature = "kafka")]
mod kafka;
mod migration;
#[cfg(feature = "mysql")]
mod mysql;
mod origin;
pub(crate) mod postgres;

use crate::commit_alone;
use crate::replacement::build::wait_for_sinks;
use catalog::external::External;
use catalog::sink::SinkKind;
use catalog::source::{Generator, TableOrigin};
use catalog::{Catalog, Column, Item, Origin};
use connector_config::{self, Options, to_sql_error};
use draft::Draft;
use executor::transaction::catalog_ops::add_ops;
use migration::Refusals;
use planner::statement::{IngestPlan, NewTable};
use repr::error::Result;
use repr::{GlobalId, SqlError, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::registry::CancelHandle;
use session::statement::output::Output;
use session::transaction::failure::Failure;
use session::transaction::reads::Read;
use state::command::CatalogOp;
use std::sync::Arc;

pub(crate) async fn validate_connection(
    attempt: &mut Attempt<'_>,
    connection: GlobalId,
    point: &ReadPoint,
) -> Result<Output> {
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let connection = catalog.externals.get(connection);
    let connection = connection.ok_or_else(SqlError::conflict)?;
    try_connection(attempt, point, connection).await?;
    Ok(Output::Complete("VALIDATE CONNECTION".to_owned()))
}

/// Logs in to the server of a connection.
pub(crate) async fn try_connection(
    attempt: &Attempt<'_>,
    point: &ReadPoint,
    connection: &External,
) -> Result<()> {
    let options = Options::of(
        attempt
            .adapter
            .upstream_context(attempt.txn.snapshot().view(point).0),
        connection,
    )?;
    await_upstream(
        attempt.cancel,
        options.try_login(&attempt.adapter.host().clock),
    )
    .await
}

/// The upstream's catalog, once an attempt has read it.
#[derive(Default)]
pub(crate) struct UpstreamCatalog {
    postgres: Option<connect::postgres::Found>,
    #[cfg(feature = "mysql")]
    mysql: Option<::mysql::Found>,
}

pub(crate) async fn ingest(
    attempt: &mut Attempt<'_>,
    plan: &IngestPlan,
    point: &ReadPoint,
    upstream: &mut UpstreamCatalog,
) -> Result<Refusals> {
    let draft = match plan.source.origin() {
        Some(Origin::Postgres(_)) => {
            return postgres::ingest(attempt, plan, point, &mut upstream.postgres).await;
        }
        #[cfg(feature = "mysql")]
        Some(Origin::MySql { connection }) => {
            return mysql::ingest(attempt, plan, *connection, point, &mut upstream.mysql).await;
        }
        #[cfg(not(feature = "mysql"))]
        Some(Origin::MySql { .. }) => return Err(connector_config::not_built("MySQL")),
        Some(Origin::Generator(generator)) => {
            let mut draft = Draft::new(attempt, plan, point)?;
            add_generated(&mut draft, generator, point.state.catalog())?;
            draft
        }
        #[cfg(feature = "kafka")]
        Some(Origin::Kafka(origin)) => {
            let mut draft = Draft::new(attempt, plan, point)?;
            let outside = attempt.adapter.upstream_context(&point.state);
            await_upstream(
                attempt.cancel,
                kafka::add_tables(&mut draft, outside, origin),
            )
            .await?;
            if let Some(notice) = kafka::notice(plan) {
                attempt.messages.notice(notice);
            }
            draft
        }
        #[cfg(not(feature = "kafka"))]
        Some(Origin::Kafka(_)) => return Err(connector_config::not_built("Kafka")),
        Some(Origin::Counter { .. } | Origin::Webhook(_)) | None => {
            return Err(SqlError::conflict());
        }
    };
    migration::finish(attempt, draft, point)?;
    Ok(Refusals::new())
}

pub(crate) async fn create_sink(
    attempt: &mut Attempt<'_>,
    item: &Item,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let (outside, sink) = (
        attempt
            .adapter
            .upstream_context(attempt.txn.snapshot().view(point).0),
        item.sink().ok_or_else(SqlError::conflict)?,
    );
    let exists = outside.state.catalog().item(item.id).is_some();
    match sink.kind() {
        SinkKind::Postgres(table) => {
            let mut table = connector_config::postgres::sink_table(outside, item.id, sink, table)?;
            table.replaces_rows |= exists;
            await_upstream(
                attempt.cancel,
                postgres::check_sink(outside, &table, &attempt.adapter.host().clock),
            )
            .await?
        }
        SinkKind::Http => drop(connector_config::http::receiver(Options::by_id(
            outside,
            sink.connection,
        )?)?),
        #[cfg(feature = "kafka")]
        SinkKind::Kafka => await_upstream(attempt.cancel, kafka::check_sink(outside, item)).await?,
        #[cfg(not(feature = "kafka"))]
        SinkKind::Kafka => return Err(connector_config::not_built("Kafka").into()),
    }
    let item = Arc::new(item.clone());
    let (op, tag) = if exists {
        (CatalogOp::UpdateItem(item), "ALTER SINK")
    } else {
        (CatalogOp::CreateItem(item), "CREATE SINK")
    };
    begin_upstream_ops(attempt);
    add_ops(attempt, vec![op], point, |_| false)?;
    if exists && !sink.is_mirror() {
        // Once it has taken effect, the statement must not end with an error.
        let _committing = attempt.cancel.commit();
        if !commit_alone(attempt, vec![]).await? {
            return Err(Failure::CatalogMoved);
        }
        attempt.txn.catalog_changes_mut().history_mut().give_up();
        wait_for_sinks(attempt.adapter, attempt.last_commit()).await;
    }
    Ok(Output::Complete(tag.to_owned()))
}

/// Prepares the transaction for operations that depend on the answers of another system.
fn begin_upstream_ops(attempt: &mut Attempt<'_>) {
    attempt.txn.current_mut().begin_writing();
    attempt.txn.read(Read::Catalog);
    // Planning it again would not show whether it makes the same tables.
    attempt.txn.catalog_changes_mut().history_mut().give_up();
}

/// Waits for another system, until the statement is cancelled.
async fn await_upstream<T>(
    cancel: &Arc<CancelHandle>,
    question: impl Future<Output = Result<T>>,
) -> Result<T> {
    tokio::select! {
        biased;
        error = cancel.ended_early() => Err(error),
        answer = Box::pin(question) => answer,
    }
}

fn add_generated(draft: &mut Draft<'_>, generator: &Generator, catalog: &Catalog) -> Result<()> {
    let kind = connector_config::generator::kind(generator);
    generators::check_size(kind, connector_config::copy_bytes_max(catalog))
        .map_err(to_sql_error)?;
    draft.copy_all_again();
    let tables = generators::tables(kind);
    let names = tables.iter().map(|table| ("public", table.name));
    draft.create_wanted(names, |draft, wanted| {
        let Some(table) = tables.iter().find(|table| table.name == wanted.name) else {
            let names: Vec<&str> = tables.iter().map(|table| table.name).collect();
            let message = format!("the load generator has no table \"{}\"", wanted.name);
            return Err(SqlError::new(SqlState::UNDEFINED_TABLE, message)
                .with_hint(format!("Its tables are {}.", names.join(", "))));
        };
        let origin = TableOrigin::Generated(wanted.name.clone());
        draft.check_once(&wanted, |other| *other == origin)?;
        let columns = table.columns.iter().map(|(name, ty)| Column {
            name: (*name).to_owned(),
            ty: ty.clone(),
            nullable: false,
        });
        draft.create(NewTable {
            into: wanted.into,
            columns: columns.collect(),
            key: table.key.clone(),
            origin,
        })?;
        Ok(())
    })
}
