//! COPY (PostgreSQL 15, COPY, "File Formats").
//!
//! An attempt at the statement moves no data: it returns a [`CopyIn`] or a [`CopyOut`], and may be repeated. Then the connection exchanges the data with the client, or
//! `transfer.rs` with files or S3.

mod binary;
mod csv;
mod decode;
mod detect;
mod encode;
mod files;
mod header;
mod hints;
mod json;
mod json_array;
mod keys;
mod line_end;
#[cfg(feature = "objects")]
mod objects;
#[cfg(not(feature = "objects"))]
#[path = "copy/no_objects.rs"]
mod objects;
mod origins;
mod store;
mod text;
mod transfer;

use crate::adapter::prepare::compile::Compiled;
use crate::adapter::prepare::params::Params;
use crate::adapter::run::new_rows::NewRows;
use crate::adapter::run::output::{Output, RowSet};
use crate::adapter::run::subscribe::Subscription;
use crate::adapter::session::Session;
use crate::adapter::transaction::Block;
use crate::adapter::transaction::failure::Failure;
use crate::adapter::transaction::read_point::ReadPoint;
use catalog::{Item, ItemKind};
use decode::DecodedRow;
use origins::Origins;
use plan::scalar::catalog_fns::has_names;
use planner::plans::{CopyFormat, CopyFromPlan, CopyOptions, CopyToPlan, CopyToSource, QueryPlan};
use planner::statement::SequenceCalls;
use repr::error::Result;
use repr::{Encoding, GlobalId, Row, SqlError, SqlState};
use std::sync::Arc;
use transfer::Remote;

pub use decode::LineDecoder;
pub use encode::RowEncoder;
pub use keys::CopiedKeys;

/// A COPY FROM that waits for data.
pub struct CopyIn {
    pub columns: usize,
    /// The format code of all columns in the protocol.
    pub format_code: i16,
    pub decoder: LineDecoder,
    point: ReadPoint,
    item: Arc<Item>,
    /// What rows pass when they arrive.
    new_rows: NewRows,
    /// Calls that give columns their values when all rows have arrived, and what rows pass then.
    sequences: Option<(SequenceCalls, NewRows)>,
    /// `None`: the data comes from the client.
    remote: Option<Remote>,
}

/// A COPY TO that is ready to send.
pub struct CopyOut {
    pub columns: usize,
    pub encoder: RowEncoder,
    pub source: CopyRows,
    /// `None`: the data goes to the client.
    remote: Option<Remote>,
}

pub enum CopyRows {
    Rows(RowSet),
    Subscribe(Box<Subscription>),
}

impl Session {
    pub(crate) fn copy_from(&mut self, plan: &CopyFromPlan, point: &ReadPoint) -> Result<CopyIn> {
        let catalog = Arc::clone(self.txn.view(point).0.catalog());
        let item = catalog.item(plan.table).ok_or_else(SqlError::conflict)?;
        if !matches!(item.kind, ItemKind::Table(_)) {
            let message = format!("cannot copy to \"{}\": it is not a table", item.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        if plan.options.freeze && !self.is_fresh(item, point) {
            return Err(SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "cannot perform COPY FREEZE because the table was not created or truncated in the current subtransaction",
            ));
        }
        // Values of types such as `regclass` are names, which are looked up in the catalog.
        let named = |c: &repr::ColumnType| has_names(&c.ty);
        self.txn.reads.catalog |= plan.desc.types.iter().any(named);
        // Errors in the data depend on the table's columns, and a savepoint may survive them.
        self.txn.rely_on(point, item.id);
        let mut plan = plan.clone();
        self.complete_options(&mut plan.options);
        let (_, looked_up) = self.planner().with_values(&catalog, |values| {
            let called = plan.sequences.iter_mut();
            let called = called.flat_map(SequenceCalls::exprs_mut);
            for expr in plan.row.iter_mut().chain(&mut plan.selection).chain(called) {
                values.put_into_scalar(expr);
                expr.fix_time(point.ts);
            }
            for expr in plan.rules.exprs_mut() {
                values.put_into_scalar(expr);
            }
        });
        self.txn.reads.catalog |= looked_up;
        let calls = plan.sequences.take();
        let rules = std::mem::take(&mut plan.rules);
        // Other rules may look at numbers that the rows do not have yet.
        let at_once = match &calls {
            None => rules.clone(),
            Some(calls) => rules.not_null_except(|column| is_called(calls, column)),
        };
        let sequences = calls.map(|calls| (calls, self.new_rows(&Arc::new(rules), item, &catalog)));
        let memory = &self.memory;
        let decoder = LineDecoder::new(
            &plan,
            &item.name,
            self.context.eval_context(&catalog),
            memory,
        );
        Ok(CopyIn {
            columns: plan.desc.types.len(),
            format_code: (plan.options.format == CopyFormat::Binary).into(),
            decoder,
            point: point.clone(),
            item: Arc::clone(item),
            new_rows: self.new_rows(&Arc::new(at_once), item, &catalog),
            sequences,
            remote: self.remote(plan.place.as_deref(), &plan.options, point)?,
        })
    }

    /// Whether the transaction has created or truncated the table.
    fn is_fresh(&self, item: &Item, point: &ReadPoint) -> bool {
        item.shard().is_some_and(|shard| {
            let writes = self.txn.writes.get(&shard);
            point.state.shard(shard).is_none() || writes.is_some_and(|writes| writes.truncate)
        })
    }

    /// Completes and checks the rows that have arrived since the last call.
    pub(crate) fn check_copied(&mut self, copy: &mut CopyIn) -> Result<()> {
        for notice in copy.decoder.take_notices() {
            self.messages.notice(notice);
        }
        let (rows, origins) = copy.decoder.new_rows();
        pass_all(rows, &copy.new_rows, origins)
    }

    /// Writes all rows of a COPY FROM and returns their number.
    pub(crate) async fn finish_copy(&mut self, mut copy: CopyIn) -> Result<u64> {
        let ended = copy.decoder.end();
        self.check_copied(&mut copy)?;
        ended?;
        let (mut rows, origins) = copy.decoder.into_rows();
        let ItemKind::Table(table) = &copy.item.kind else {
            return Err(SqlError::internal(
                "COPY into something that is not a table",
            ));
        };
        if let Some((calls, new_rows)) = &copy.sequences {
            self.copied_numbers(calls, &mut rows, copy.item.id, &copy.point)
                .await?;
            pass_all(&mut rows, new_rows, &origins)?;
        }
        let count = rows.len() as u64;
        self.txn.copied = CopiedKeys::of(&rows, origins, table);
        let updates = rows.into_iter().map(|row| (row.row, 1)).collect();
        self.write(&copy.point, &copy.item, table.shard, updates, false)?;
        self.settle_references(&copy.point)?;
        if self.txn.block == Block::Auto {
            self.commit_or_error().await?;
        }
        self.txn.copied = None;
        Ok(count)
    }

    async fn copied_numbers(
        &mut self,
        calls: &SequenceCalls,
        rows: &mut [DecodedRow],
        table: GlobalId,
        point: &ReadPoint,
    ) -> Result<()> {
        self.numbers.begin_statement();
        let take = |row: &mut DecodedRow| std::mem::replace(&mut row.row, Row::empty());
        let given = rows.iter_mut().map(take).collect();
        let params = Params::default();
        let completed = Box::pin(self.copied_rows(calls, given, table, &params, point)).await;
        let completed = completed.map_err(Failure::into_error)?;
        for (row, completed) in rows.iter_mut().zip(completed) {
            row.row = completed;
        }
        Ok(())
    }

    pub(crate) async fn copy_to(
        &mut self,
        plan: &CopyToPlan,
        params: &Params,
        point: &ReadPoint,
    ) -> Result<Output, Failure> {
        let remote = self.remote(plan.place.as_deref(), &plan.options, point)?;
        let (desc, source) = match &plan.source {
            CopyToSource::Subscribe(subscribe) => {
                let subscription = self.subscribe(subscribe, params, point, None).await?;
                (
                    Arc::clone(&subscription.desc),
                    CopyRows::Subscribe(Box::new(subscription)),
                )
            }
            CopyToSource::Select(select) => {
                let select = planner::Plan::Query(QueryPlan::Select((**select).clone()));
                let rows = self.run_here(select, params, point).await?;
                (Arc::clone(&rows.desc), CopyRows::Rows(rows))
            }
            CopyToSource::Statement(plan) => {
                let plan = (**plan).clone();
                let rows = self.run_here(plan, params, point).await?;
                (Arc::clone(&rows.desc), CopyRows::Rows(rows))
            }
        };
        let columns = desc.arity();
        let names = self
            .context
            .names_for(&desc, self.txn.view(point).0.catalog());
        self.txn.reads.catalog |= names.is_some();
        let mut options = plan.options.clone();
        self.complete_options(&mut options);
        let mut encoder = RowEncoder::new(desc, options, self.format_context());
        encoder.names = names;
        Ok(Output::CopyOut(Box::new(CopyOut {
            columns,
            encoder,
            source,
            remote,
        })))
    }

    fn complete_options(&self, options: &mut CopyOptions) {
        let of_client = self.settings().client_encoding();
        match options.format {
            // Values are sent as in other messages. PostgreSQL ignores the option here, too.
            CopyFormat::Binary => options.encoding = Some(of_client),
            CopyFormat::Text | CopyFormat::Csv => {
                options.encoding.get_or_insert(of_client);
            }
            CopyFormat::Json | CopyFormat::Parquet => options.encoding = Some(Encoding::default()),
        }
    }

    /// Compiles and runs the query inside a COPY, and returns its rows.
    async fn run_here(
        &mut self,
        plan: planner::Plan,
        params: &Params,
        point: &ReadPoint,
    ) -> Result<RowSet, Failure> {
        let compiled = self.compile_part(plan, point)?;
        match compiled {
            Compiled::Select(select) => self.select_set(&select, params, point, "COPY").await,
            Compiled::Dml(dml) => match self.dml(&dml, params, point).await? {
                Output::Rows(rows) => Ok(rows),
                _ => Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "COPY query must have a RETURNING clause",
                )
                .into()),
            },
            Compiled::With(with) => {
                match Box::pin(self.run_in_parts(&with, params, point)).await? {
                    Output::Rows(rows) => Ok(rows),
                    _ => Err(SqlError::new(
                        SqlState::FEATURE_NOT_SUPPORTED,
                        "COPY query must have a RETURNING clause",
                    )
                    .into()),
                }
            }
            Compiled::Plan(_) => {
                Err(SqlError::internal("COPY of something that is not a query").into())
            }
        }
    }
}

fn pass_all<'r>(
    rows: impl IntoIterator<Item = &'r mut DecodedRow>,
    new_rows: &NewRows,
    origins: &Origins,
) -> Result<()> {
    for row in rows {
        let given = std::mem::replace(&mut row.row, Row::empty());
        row.row = new_rows.pass(given).map_err(|e| row.locate(e, origins))?;
    }
    Ok(())
}

fn is_called(calls: &SequenceCalls, column: usize) -> bool {
    calls.columns.iter().any(|called| called.column == column)
}
