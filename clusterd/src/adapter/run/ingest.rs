//! Statements that ask another system: CREATE SOURCE, CREATE TABLE FROM SOURCE, ALTER SOURCE
//! REFRESH, CREATE SINK, VALIDATE CONNECTION, and whatever drops a source.

mod draft;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "mysql")]
mod mysql;
mod postgres;

use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use crate::adapter::transaction::read_point::ReadPoint;
use crate::upstream::{self, Options, refused};
use catalog::external::External;
use catalog::source::{Generator, TableOrigin};
use catalog::{Column, Item, Origin};
use draft::Draft;
use planner::statement::{IngestPlan, NewTable};
use repr::error::Result;
use repr::{GlobalId, SqlError, SqlState};
use state::command::CatalogOp;
use std::sync::Arc;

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
        let options = Options::of(self.adapter.outside(self.txn.view(point).0), connection)?;
        self.ask(options.try_login(&self.adapter.host.clock)).await
    }

    pub(crate) async fn ingest(&mut self, plan: &IngestPlan, point: &ReadPoint) -> Result<Output> {
        let catalog = point.state.catalog();
        let owner = catalog.role_by_name(self.context.role());
        let mut draft = Draft::new(
            plan,
            catalog,
            owner.ok_or_else(SqlError::conflict)?.id,
            self.adapter.now(),
        );
        let (outside, clock) = (self.adapter.outside(&point.state), &self.adapter.host.clock);
        match plan.source.origin() {
            Some(Origin::Postgres(_)) => {
                self.ask(postgres::add_tables(&mut draft, outside, clock))
                    .await?
            }
            Some(Origin::Generator(generator)) => add_generated(&mut draft, generator)?,
            #[cfg(feature = "mysql")]
            Some(Origin::MySql { connection }) => {
                self.ask(mysql::add_tables(&mut draft, outside, *connection, clock))
                    .await?
            }
            #[cfg(not(feature = "mysql"))]
            Some(Origin::MySql { .. }) => return Err(upstream::not_built("MySQL")),
            #[cfg(feature = "kafka")]
            Some(Origin::Kafka(origin)) => {
                self.ask(kafka::add_tables(&mut draft, outside, origin))
                    .await?;
                if let Some(notice) = kafka::notice(plan) {
                    self.messages.notice(notice);
                }
            }
            #[cfg(not(feature = "kafka"))]
            Some(Origin::Kafka(_)) => return Err(upstream::not_built("Kafka")),
            Some(Origin::Counter { .. } | Origin::Webhook(_)) | None => {
                return Err(SqlError::conflict());
            }
        }
        self.commit_asked(draft.ops, point, plan.tag)
    }

    pub(crate) async fn create_sink(&mut self, item: &Item, point: &ReadPoint) -> Result<Output> {
        #[cfg(feature = "kafka")]
        let checked = self
            .ask(kafka::check_sink(self.adapter.outside(&point.state), item))
            .await;
        #[cfg(not(feature = "kafka"))]
        let checked: Result<()> = Err(upstream::not_built("Kafka"));
        checked?;
        self.commit_asked(
            vec![CatalogOp::CreateItem(Arc::new(item.clone()))],
            point,
            "CREATE SINK",
        )
    }

    /// Adds operations that depend on the answers of another system to the transaction.
    fn commit_asked(
        &mut self,
        ops: Vec<CatalogOp>,
        point: &ReadPoint,
        tag: &str,
    ) -> Result<Output> {
        self.txn.writing = true;
        self.txn.reads.catalog = true;
        // Planning it again would not show whether it makes the same tables.
        self.txn.history.complete = false;
        self.add_ops(ops, point, |_| false)?;
        Ok(Output::Complete(tag.to_owned()))
    }

    /// Waits for another system, until the statement is cancelled.
    async fn ask<T>(&self, question: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            error = self.cancel.ended_early() => Err(error),
            answer = Box::pin(question) => answer,
        }
    }
}

fn add_generated(draft: &mut Draft<'_>, generator: &Generator) -> Result<()> {
    let kind = upstream::generator::kind(generator);
    generators::check_size(kind).map_err(refused)?;
    draft.copy_all_again();
    let tables = generators::tables(kind);
    for wanted in draft.wanted(tables.iter().map(|table| ("public", table.name)))? {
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
    }
    Ok(())
}
