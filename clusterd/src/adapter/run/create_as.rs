//! CREATE TABLE AS and SELECT INTO: the table and its rows are committed together.

use crate::adapter::prepare::Sources;
use crate::adapter::prepare::compile::Compiled;
use crate::adapter::prepare::params::Params;
use crate::adapter::prepare::statements::Source;
use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use crate::adapter::transaction::failure::Failure;
use crate::adapter::transaction::read_point::ReadPoint;
use plan::ScalarExpr;
use planner::Plan;
use planner::plans::{CreateTableAsPlan, DdlPlan, QueryPlan};
use repr::{Diff, SqlError, SqlState};
use syntax::ast::{CreateTableAs, Statement, TableSource};

impl Session {
    /// `plan` is the plan that has `create`.
    pub(crate) async fn create_table_as(
        &mut self,
        plan: &DdlPlan,
        create: &CreateTableAsPlan,
        params: &Params,
        point: &ReadPoint,
    ) -> Result<Output, Failure> {
        let item = &create.create.item;
        let shard = item
            .shard()
            .ok_or_else(|| SqlError::internal("a table without rows"))?;
        let mut rows = None;
        if create.with_data {
            // The commit must check what the query reads.
            self.txn.writing = true;
            let select = Plan::Query(QueryPlan::Select(create.clone().into_select()));
            let Compiled::Select(select) = self.compile_part(select, point)? else {
                return Err(SqlError::internal("a query was not compiled").into());
            };
            rows = Some(self.rows(&select.exec, params, point, None).await?);
        }
        let created = self.change_catalog(plan, point).await?;
        let Some(rows) = rows else {
            return Ok(created);
        };
        let counts = rows.iter().map(|(_, count)| *count);
        let count = counts.fold(0, Diff::saturating_add);
        if !self.is_dropped_at_once(plan) {
            self.write(point, item, shard, rows, false)?;
        }
        Ok(Output::Complete(format!("SELECT {count}")))
    }

    /// CREATE TABLE AS EXECUTE.
    pub(crate) async fn create_table_from_prepared(
        &mut self,
        create: &CreateTableAs,
        name: &str,
        args: &[ScalarExpr],
        params: &Params,
        point: &ReadPoint,
    ) -> Result<Output, Failure> {
        let (prepared, values) = self.execute_arguments(name, args, params).await?;
        let Statement::Query(query) = &*prepared.source.statement else {
            return Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                "prepared statement is not a SELECT",
            )
            .into());
        };
        let statement = Statement::CreateTableAs(Box::new(CreateTableAs {
            source: TableSource::Query(query.query.clone()),
            ..create.clone()
        }));
        let types = prepared.param_types.iter().cloned().map(Some).collect();
        let source = Source::new(statement, &prepared.source.text, types);
        let (planned, _) = self.planner().plan(point, source, Sources::Any)?;
        self.check_still_allowed(&planned.needs, point)?;
        self.txn.reads.catalog |= planned.reads_catalog;
        let values = &*self.named_params(&values, point)?;
        match planned.compiled.plan() {
            Some(Plan::Ddl(plan @ DdlPlan::CreateTableAs(new))) => {
                let output = self.create_table_as(plan, new, values, point).await?;
                Ok(match create.with_data {
                    true => output,
                    false => Output::Complete("SELECT 0".to_owned()),
                })
            }
            Some(Plan::NoOp { tag, notices }) => Ok(self.skip(tag, notices)),
            _ => Err(SqlError::internal("CREATE TABLE AS was planned as something else").into()),
        }
    }
}
