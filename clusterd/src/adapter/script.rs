//! Statements that arrive as text: the simple query protocol and HTTP.

use crate::adapter::login::Login;
use crate::adapter::prepare::params::Params;
use crate::adapter::prepare::portal::no_portal;
use crate::adapter::prepare::statements::Source;
use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use crate::adapter::{Adapter, SessionStart};
use bytes::Bytes;
use repr::SqlError;
use repr::error::Result;
use std::pin::pin;
use std::sync::Arc;
use syntax::ast::Statement;
use syntax::parse::Parsed;

impl Adapter {
    /// Runs a script for an HTTP request and returns the output of every statement.
    pub async fn sql(
        self: &Arc<Self>,
        login: Login,
        start: SessionStart,
        text: &str,
    ) -> Result<Vec<Output>, SqlError> {
        let mut session = Session::enter(Arc::clone(self), login, start)?;
        let outputs = session.run_script(text).await;
        session.close().await;
        outputs
    }

    /// Runs one statement with parameters in text format.
    pub async fn sql_with(
        self: &Arc<Self>,
        login: Login,
        start: SessionStart,
        text: &str,
        params: Vec<Option<Bytes>>,
    ) -> Result<Vec<Output>, SqlError> {
        let mut session = Session::enter(Arc::clone(self), login, start)?;
        let output = session.run_with(text, &params).await;
        session.close().await;
        output.map(|output| vec![output])
    }
}

impl Session {
    /// Plans and runs one statement of a simple query.
    pub async fn run_simple(&mut self, parsed: Parsed) -> Result<Output> {
        self.txn.accepts(&parsed.statement)?;
        let guard = self.guard();
        let source = Source::new(parsed.statement, &parsed.text, vec![]);
        let prepared = guard.run(pin!(self.prepare_statement(source, false))).await;
        let prepared = prepared.and_then(|prepared| match prepared.param_types.is_empty() {
            true => Ok(prepared),
            false => {
                let state = self.latest_state().state;
                let planner = self.planner();
                Err(planner.refused_parameters(state.catalog(), &prepared.source))
            }
        });
        match prepared {
            Ok(prepared) => {
                self.controls.keep(&parsed.text, &prepared);
                self.run(prepared, &Params::default()).await
            }
            Err(error) => {
                self.fail_transaction();
                Err(error)
            }
        }
    }

    /// Runs statements one after another up to the first error, as the simple protocol does. If one
    /// of them streams its result, all are refused before anything runs.
    pub async fn run_script(&mut self, text: &str) -> Result<Vec<Output>> {
        let outputs = self.run_statements(text).await;
        self.end_request(outputs)
    }

    /// After an error, ends the implicit transaction of a request. A block stays open, as failed.
    fn end_request<T>(&mut self, done: Result<T>) -> Result<T> {
        let done = done.map_err(|error| self.without_hidden_values(error));
        if done.is_err() {
            self.fail_transaction();
            self.abandon_pipeline();
        }
        done
    }

    async fn run_statements(&mut self, text: &str) -> Result<Vec<Output>> {
        self.set_active(text);
        let (statements, _memory) = self.parse_held(text)?;
        if statements.iter().any(|p| streams_result(&p.statement)) {
            return Err(no_stream());
        }
        if statements.len() > 1 {
            self.begin_pipeline();
        }
        let mut outputs = vec![];
        for statement in statements {
            let mut output = self.run_simple(statement).await?;
            if let Output::Rows(rows) = &mut output {
                rows.gather(&self.cancel, &self.memory)?;
            }
            outputs.push(output);
        }
        self.finish_pipeline().await?;
        Ok(outputs)
    }

    /// Runs one statement with parameters in text format. A statement that streams its result is
    /// refused.
    pub async fn run_with(&mut self, text: &str, params: &[Option<Bytes>]) -> Result<Output> {
        let output = self.run_bound(text, params).await;
        self.end_request(output)
    }

    async fn run_bound(&mut self, text: &str, params: &[Option<Bytes>]) -> Result<Output> {
        self.set_active(text);
        self.prepare(String::new(), text, &[]).await?;
        if streams_result(&self.statements.get("")?.source.statement) {
            return Err(no_stream());
        }
        self.bind(String::new(), "", &[], params, vec![])?;
        let portal = self.portals.remove("").ok_or_else(|| no_portal(""))?;
        let mut output = self.run_portal(&portal).await?;
        if let Output::Rows(rows) = &mut output {
            rows.gather(&self.cancel, &self.memory)?;
        }
        self.finish_pipeline().await?;
        Ok(output)
    }
}

fn streams_result(statement: &Statement) -> bool {
    match statement {
        Statement::Prepare(prepare) => streams_result(&prepare.statement),
        Statement::Copy(copy) => copy.streams(),
        statement => matches!(statement, Statement::Backup | Statement::Subscribe(_)),
    }
}

/// The error for statements that stream their result, where a request has a single response.
pub(crate) fn no_stream() -> SqlError {
    SqlError::unsupported(
        "COPY, BACKUP and SUBSCRIBE over HTTP",
        "Use the Postgres protocol, or GET /subscribe.",
    )
}
