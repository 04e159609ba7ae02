//! Statements about the session itself: transactions, settings, prepared statements, cursors.

use crate::adapter::prepare::compile::evaluate_constant;
use crate::adapter::prepare::params::Params;
use crate::adapter::prepare::statements::{Made, Prepared, Source};
use crate::adapter::run::output::{Output, RowSet};
use crate::adapter::session::Session;
use crate::adapter::session::rights::is_identity;
use crate::adapter::session::settings::{self, is_transaction_mode, setting_text};
use crate::adapter::transaction::Block;
use crate::adapter::transaction::failure::Failure;
use crate::adapter::transaction::notifications::Listening;
use plan::ScalarExpr;
use plan::scalar::EvalCtx;
use plan::scalar::catalog_fns::has_names;
use planner::Plan;
use planner::plans::ControlPlan;
use repr::error::Result;
use repr::{Datum, Notice, Row, SqlError, SqlState, SqlType, Timestamp};
use std::sync::Arc;
use syntax::ast::{Discard, SetValue, Statement};

impl Session {
    pub(crate) async fn run_control(
        &mut self,
        prepared: &Arc<Prepared>,
        params: &Params,
    ) -> Result<Output, Failure> {
        let plan = match prepared.compiled.plan() {
            Some(Plan::Control(plan)) => plan,
            Some(Plan::NoOp { tag, .. }) if tag.is_empty() => return Ok(Output::Empty),
            Some(Plan::NoOp { tag, notices }) => return Ok(self.skip(tag, notices)),
            Some(Plan::Query(_) | Plan::Write(_) | Plan::Ddl(_) | Plan::Admin(_)) | None => {
                return Err(
                    SqlError::internal("a statement was taken for a control statement").into(),
                );
            }
        };
        if let ControlPlan::SetVariable { name, .. } = plan
            && is_identity(name)
            && !self.context.settings.relaxed_reads()
        {
            // The role may have been made, or changed, on another node.
            self.adapter.read_points.join().await?;
        }
        let done = match plan {
            ControlPlan::Begin { modes, tag } => {
                let begun = self.begin(modes);
                begun.map(|()| Output::Complete((*tag).to_owned()))
            }
            ControlPlan::Commit { chain } => self.commit_block(*chain).await,
            ControlPlan::Rollback { chain } => self.rollback_block(*chain),
            ControlPlan::SetTransaction { modes, scope } => self.set_transaction(modes, *scope),
            ControlPlan::SetVariable { name, value, local } => {
                self.set_variable(name, value, *local)
            }
            ControlPlan::ResetVariable { name } => self.reset_variable(name.as_deref()),
            ControlPlan::ShowVariable { name } => self.show_variable(name, prepared),
            ControlPlan::ShowAll => Ok(self.show_all(prepared)),
            ControlPlan::Prepare(prepare) => {
                self.statements.check_new(&prepare.name)?;
                let declared = prepare.declared.clone();
                let source = Source::new(prepare.statement.clone(), &prepare.text, declared);
                let statement = self.prepare_statement(source, true).await?;
                let made = Made {
                    at: self.adapter.now(),
                    by: Some(Arc::clone(&prepared.source.text)),
                };
                let name = prepare.name.clone();
                self.statements.add(name, statement, made, &self.kept)?;
                Ok(Output::Complete("PREPARE".to_owned()))
            }
            ControlPlan::Execute { name, args } => {
                return self.execute_named(name, args, params).await;
            }
            ControlPlan::Deallocate { name } => self.deallocate_named(name.as_deref()),
            ControlPlan::Discard(what) => return Box::pin(self.discard(*what)).await,
            ControlPlan::Fetch(fetch) => self.fetch(fetch).await,
            ControlPlan::Close { name } => self.cursors.close(name.as_deref()),
            ControlPlan::Savepoint { name } => self.set_savepoint(name),
            ControlPlan::ReleaseSavepoint { name } => self.release_savepoint(name),
            ControlPlan::RollbackTo { name } => self.roll_back_to(name),
            ControlPlan::PrepareTransaction => self.prepare_transaction(),
            ControlPlan::Listen { channel } => {
                Box::pin(self.listen(Listening::To(channel.clone()))).await
            }
            ControlPlan::Unlisten { channel } => {
                Box::pin(self.listen(Listening::NoMore(channel.clone()))).await
            }
            ControlPlan::Notify { channel, payload } => {
                return Box::pin(self.run_notify(channel, payload)).await;
            }
        };
        Ok(done?)
    }

    pub(crate) fn set_and_report(&mut self, name: &str, value: &str, local: bool) -> Result<()> {
        if is_transaction_mode(name) {
            return self.set_mode(name, value);
        }
        let before = self.context.settings.reported();
        if is_identity(name) {
            self.check_becomes(name, value)?;
        }
        // Its transaction ends with the statement.
        if local && self.txn.block == Block::Auto {
            return self.context.settings.check(name, value).map(drop);
        }
        self.context.settings.set(name, value, local)?;
        if is_identity(name) {
            self.follow_identity(name, local)?;
        }
        self.report_changes(&before);
        Ok(())
    }

    /// What follows from another `role` or `session_authorization`.
    fn follow_identity(&mut self, name: &str, local: bool) -> Result<()> {
        if !name.eq_ignore_ascii_case("role") {
            self.context.settings.set("role", "none", local)?;
        }
        let state = self.adapter.env.storage().view();
        let role = state.catalog().role_by_name(self.context.role());
        let is_superuser = role.is_some_and(|role| role.superuser);
        self.context.note_role(state.catalog());
        self.context.settings.set_superuser(is_superuser, local);
        Ok(())
    }

    fn set_variable(&mut self, name: &str, value: &SetValue, local: bool) -> Result<Output> {
        if local && self.txn.block == Block::Auto {
            self.messages.notice(Notice::warning(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "SET LOCAL can only be used in transaction blocks",
            ));
            return Ok(Output::Complete("SET".to_owned()));
        }
        match value {
            SetValue::Default if local && self.context.settings.default_of_mode(name).is_none() => {
                let before = self.context.settings.reported();
                self.context.settings.reset_local(name)?;
                if is_identity(name) {
                    self.follow_identity(name, true)?;
                }
                self.report_changes(&before);
                return Ok(Output::Complete("SET".to_owned()));
            }
            SetValue::Default => {
                return self
                    .reset_variable(Some(name))
                    .map(|_| Output::Complete("SET".to_owned()));
            }
            SetValue::Values(values) => {
                let text = setting_text(name, values);
                self.set_and_report(name, &text, local)?;
            }
        }
        if name.eq_ignore_ascii_case("cluster") {
            self.warn_unknown_cluster();
        }
        Ok(Output::Complete("SET".to_owned()))
    }

    fn warn_unknown_cluster(&mut self) {
        let name = self.context.settings.known("cluster").to_owned();
        if self
            .adapter
            .env
            .storage()
            .view()
            .catalog()
            .cluster_by_name(&name)
            .is_none()
        {
            self.messages
                .notice(Notice::plain(format!("cluster \"{name}\" does not exist")));
        }
    }

    fn reset_variable(&mut self, name: Option<&str>) -> Result<Output> {
        let before = self.context.settings.reported();
        match name {
            // Checked like SET, because modes cannot be changed after the first query of a
            // transaction.
            Some(name) if let Some(default) = self.context.settings.default_of_mode(name) => {
                self.set_mode(name, &default)?;
            }
            Some(name) => {
                self.context.settings.reset(name)?;
                if is_identity(name) {
                    self.follow_identity(name, false)?;
                }
            }
            None => {
                // As in PostgreSQL, the role stays.
                let roles = ["session_authorization", "role"];
                let roles = roles.map(|name| (name, self.context.settings.known(name).to_owned()));
                self.context.settings.reset_all();
                for (name, value) in roles {
                    self.context.settings.set(name, &value, false)?;
                }
                self.follow_identity("role", false)?;
            }
        }
        self.report_changes(&before);
        Ok(Output::Complete("RESET".to_owned()))
    }

    fn show_variable(&self, name: &str, prepared: &Prepared) -> Result<Output> {
        let Some(value) = self.context.settings.get(name) else {
            return Err(settings::unknown(name));
        };
        let desc = prepared
            .desc
            .clone()
            .ok_or_else(|| SqlError::internal("SHOW without columns"))?;
        Ok(Output::Rows(
            RowSet::new(desc, vec![Row::pack_slice(&[Datum::String(value)])], "SHOW")
                .without_count(),
        ))
    }

    fn show_all(&self, prepared: &Prepared) -> Output {
        let rows = self
            .context
            .settings
            .all()
            .iter()
            .map(|(name, value, help)| {
                Row::pack_slice(&[
                    Datum::String(name),
                    Datum::String(value),
                    Datum::String(help),
                ])
            })
            .collect();
        let desc = prepared.desc.clone().unwrap_or_default();
        Output::Rows(RowSet::new(desc, rows, "SHOW").without_count())
    }

    // Prepared statements by name.

    async fn execute_named(
        &mut self,
        name: &str,
        args: &[ScalarExpr],
        params: &Params,
    ) -> Result<Output, Failure> {
        let (prepared, values) = self.execute_arguments(name, args, params).await?;
        // Not through `run`, because the EXECUTE statement already runs under a guard.
        if self.txn.reads.catalog {
            // The values are valid only at this read point. If the attempt fails, the EXECUTE
            // statement is retried, which evaluates them again.
            let done = Box::pin(self.attempt(&prepared, &values, false)).await;
            return done.inspect_err(|failure| self.remember_failure(&prepared, failure));
        }
        Ok(Box::pin(self.run_inner(prepared, &values)).await?)
    }

    /// The statement that EXECUTE names, and the values of its parameters.
    pub(crate) async fn execute_arguments(
        &mut self,
        name: &str,
        args: &[ScalarExpr],
        params: &Params,
    ) -> Result<(Arc<Prepared>, Params)> {
        let prepared = self.revalidated(name).await?;
        if args.len() != prepared.param_types.len() {
            return Err(SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("wrong number of parameters for prepared statement \"{name}\""),
            )
            .with_detail(format!(
                "Expected {} parameters but got {}.",
                prepared.param_types.len(),
                args.len()
            )));
        }
        let eval = match &self.txn.read_point {
            Some(point) if self.txn.reads.catalog => {
                self.context.eval_context(self.txn.view(point).0.catalog())
            }
            Some(_) | None => self.context.eval.clone(),
        };
        let point = self.known_point();
        let catalog = Arc::clone(self.txn.view(&point).0.catalog());
        let mut args = args.to_vec();
        self.planner().with_values(&catalog, |values| {
            args.iter_mut().for_each(|arg| {
                values.put_into_scalar(arg);
            });
        });
        let mut values = Params::default();
        for (n, (arg, ty)) in args.iter().zip(&prepared.param_types).enumerate() {
            let row = match convert_argument(&eval, arg, ty, params, point.ts)? {
                Argument::Value(row) => row,
                Argument::Name(name) => {
                    values.names.push((n, name));
                    Row::pack_slice(&[Datum::Null])
                }
            };
            values.values.push((row, ty.clone()));
        }
        Ok((prepared, values))
    }

    fn deallocate_named(&mut self, name: Option<&str>) -> Result<Output> {
        match name {
            Some(name) if !self.statements.remove(name) => Err(SqlError::new(
                SqlState::INVALID_SQL_STATEMENT_NAME,
                format!("prepared statement \"{name}\" does not exist"),
            )),
            Some(_) => Ok(Output::Complete("DEALLOCATE".to_owned())),
            None => {
                self.statements.clear();
                Ok(Output::Complete("DEALLOCATE ALL".to_owned()))
            }
        }
    }

    async fn discard(&mut self, what: Discard) -> Result<Output, Failure> {
        let tag = match what {
            Discard::All => {
                self.statements.clear();
                self.close_portals();
                self.cursors.clear();
                self.numbers.clear();
                self.listen(Listening::NoMore(None)).await?;
                self.unlock_all().await?;
                self.reset_variable(Some("session_authorization"))?;
                self.reset_variable(None)?;
                self.discard_temporary().await?;
                "DISCARD ALL"
            }
            Discard::Plans => "DISCARD PLANS",
            Discard::Sequences => {
                self.numbers.clear();
                "DISCARD SEQUENCES"
            }
            Discard::Temp => "DISCARD TEMP",
        };
        Ok(Output::Complete(tag.to_owned()))
    }

    /// Runs DISCARD TEMP, if the session may have temporary objects.
    async fn discard_temporary(&mut self) -> Result<()> {
        let latest = self.latest_state().state;
        let session = self.context.session();
        if latest.catalog().temporary_schema(session).is_none() {
            return Ok(());
        }
        drop(latest);
        let statement = Statement::Discard(Discard::Temp);
        let source = Source::new(statement, "DISCARD TEMP", vec![]);
        let prepared = self.prepare_statement(source, false).await?;
        Box::pin(self.run_inner(prepared, &Params::default())).await?;
        Ok(())
    }
}

/// An argument of EXECUTE.
enum Argument {
    Value(Row),
    /// The name of an object, to be looked up at the statement's read point.
    Name(String),
}

/// Evaluates an argument of EXECUTE as a value of the parameter's type.
fn convert_argument(
    eval: &EvalCtx,
    arg: &ScalarExpr,
    ty: &SqlType,
    params: &Params,
    ts: Timestamp,
) -> Result<Argument> {
    let from = arg.typ(&[]).ty;
    evaluate_constant(arg, params, ts, eval, |datum| {
        if datum.is_null() || from == *ty {
            return Ok(Argument::Value(Row::pack_slice(&[datum])));
        }
        // Values are converted through text, like a literal of unknown type.
        let text = repr::format::to_text(&from, datum, &eval.format);
        if has_names(ty) {
            return Ok(Argument::Name(text));
        }
        let arena = repr::RowArena::new();
        let value = repr::format::read_datum(ty, &text, &eval.format, &arena)?;
        Ok(Argument::Value(Row::pack_slice(&[value])))
    })
}
