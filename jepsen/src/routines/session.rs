//! The session of one job on one server.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use futures::SinkExt;
use harness::Target;
use harness::sql::error_text;
use tokio_postgres::SimpleQueryMessage;

use super::coverage::PROBE;
use super::program::COPY_DATA;
use super::schema;
use crate::notice_client::NoticeClient;

/// A step that takes longer has hung.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(120);

/// With these settings, both servers find rows through an index, in the order of their keys. The
/// order of a scan depends on earlier writes.
const SETTINGS: &str = "set enable_seqscan = off; set enable_bitmapscan = off; \
                        set enable_hashjoin = off; set enable_mergejoin = off; set jit = off";

/// A server's answer to one step.
pub struct Outcome {
    /// The notices, then the rows and counts or the SQLSTATE. Both servers must have equal lines.
    pub lines: Vec<String>,
    pub error: Option<StepError>,
    /// The messages of the probes that have run, without their prefix.
    pub probes: Vec<String>,
}

pub struct StepError {
    pub state: String,
    pub message: String,
}

impl Outcome {
    pub fn state(&self) -> Option<&str> {
        self.error.as_ref().map(|error| error.state.as_str())
    }
}

pub struct Session {
    connection: NoticeClient,
    /// The schema of the current program's definitions.
    schema: String,
}

impl Session {
    pub async fn connect(target: &Target, job: u8) -> Result<Session> {
        let session = Session {
            connection: NoticeClient::connect(target).await?,
            schema: format!("routines_{job}"),
        };
        let (name, tables) = (&session.schema, schema::TABLES);
        let setup = format!(
            "drop schema if exists {name}, {name}_tables cascade; create schema {name}_tables; \
             set search_path = {name}, {name}_tables; {tables} create schema {name}"
        );
        session.must(&setup).await?;
        session.must(SETTINGS).await?;
        Ok(session)
    }

    /// Removes the definitions and rows of the last program, which may have ended in a transaction.
    pub async fn reset(&self) -> Result<()> {
        let name = &self.schema;
        self.must("rollback").await?;
        let recreate = format!("drop schema {name} cascade; create schema {name}");
        self.must(&recreate).await?;
        self.must(schema::DELETE_ROWS).await
    }

    /// Fails only if the connection breaks or the step hangs.
    pub async fn send(&self, step: &str) -> Result<Outcome> {
        let answer = tokio::time::timeout(ANSWER_TIME_MAX, self.answer(step)).await;
        let answer = answer.with_context(|| format!("no answer in {ANSWER_TIME_MAX:?}: {step}"))?;
        let (mut lines, mut probes) = (Vec::new(), Vec::new());
        for notice in self.connection.take_notices() {
            match notice.strip_prefix(PROBE) {
                Some(probe) => probes.push(probe.to_owned()),
                None => lines.push(format!("NOTICE {notice}")),
            }
        }
        let error = match answer {
            Ok(rows) => {
                lines.extend(rows);
                None
            }
            Err(error) => {
                let message = error_text(&error);
                let code = error.code().with_context(|| format!("{step}: {message}"))?;
                let state = code.code().to_owned();
                lines.push(format!("ERROR {state}"));
                Some(StepError { state, message })
            }
        };
        Ok(Outcome {
            lines,
            error,
            probes,
        })
    }

    async fn must(&self, text: &str) -> Result<()> {
        match self.send(text).await?.error {
            Some(error) => bail!("{text}: {}", error.message),
            None => Ok(()),
        }
    }

    async fn answer(&self, step: &str) -> Result<Vec<String>, tokio_postgres::Error> {
        let client = self.connection.client();
        if let Some((head, data)) = step.split_once(COPY_DATA) {
            let sink = client.copy_in(&format!("{head}{COPY_DATA}")).await?;
            let mut sink = std::pin::pin!(sink);
            sink.send(Bytes::from(data.to_owned())).await?;
            let rows = sink.finish().await?;
            // The driver returns at the command tag, but notices may follow that.
            client.check_connection().await?;
            return Ok(vec![format!("ok {rows}")]);
        }
        let line = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => {
                let values = (0..row.len()).map(|column| row.get(column).unwrap_or("NULL"));
                Some(Vec::from_iter(values).join(" | "))
            }
            SimpleQueryMessage::CommandComplete(rows) => Some(format!("ok {rows}")),
            _ => None,
        };
        let messages = client.simple_query(step).await?;
        Ok(messages.iter().filter_map(line).collect())
    }
}
