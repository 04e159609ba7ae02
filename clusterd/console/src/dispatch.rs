//! Starts and stops a job for each request of a socket.

use crate::client::Client;
use crate::editor::{self, Script};
use crate::job::Job;
use crate::protocol::{Reply, Request, RequestId};
use crate::subscribe;
use crate::watch::{self, Watches};
use repr::error::Result;
use repr::{SqlError, SqlState};
use session::Session;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use web::websocket::violation;

const WATCHES_MAX: usize = 32;
/// Subscriptions and single statements, each of which holds a session.
const STATEMENTS_MAX: usize = 4;

/// All that runs for one socket.
pub struct Jobs {
    client: Arc<Client>,
    outbox: mpsc::Sender<String>,
    shared: Arc<Watches>,
    watches: BTreeMap<RequestId, Job>,
    statements: BTreeMap<RequestId, Job>,
    pub editor: Job,
    scripts: mpsc::Sender<Script>,
}

impl Jobs {
    /// The receiver learns when the editor's session has ended.
    pub fn new(
        client: Arc<Client>,
        session: Session,
        outbox: mpsc::Sender<String>,
        shared: Arc<Watches>,
    ) -> (Jobs, oneshot::Receiver<Result<()>>) {
        let ((scripts, queued), (end, ended)) = (mpsc::channel(1), oneshot::channel());
        let editor = Job::spawn(&client, &outbox, |job| async move {
            drop(end.send(editor::serve(&job, session, queued).await))
        });
        (
            Jobs {
                client,
                outbox,
                shared,
                watches: BTreeMap::new(),
                statements: BTreeMap::new(),
                editor,
                scripts,
            },
            ended,
        )
    }

    /// Returns the reply if it refuses the request.
    pub fn handle(&mut self, request: Request) -> Result<Option<String>> {
        let (client, outbox) = (&self.client, &self.outbox);
        self.statements.retain(|_, job| job.is_running());
        let refuse = |id, limit| {
            let message = format!("a page can have at most {limit} such requests at a time");
            Ok(Some(
                Reply::error(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)).to(id),
            ))
        };
        match request {
            Request::Watch { id, .. } if self.watches.len() >= WATCHES_MAX => {
                return refuse(id, WATCHES_MAX);
            }
            Request::Subscribe { id, .. } | Request::Query { id, .. }
                if self.statements.len() >= STATEMENTS_MAX =>
            {
                return refuse(id, STATEMENTS_MAX);
            }
            Request::Watch {
                id,
                query,
                every_ms,
                database,
            } => {
                let elsewhere = database.map(|name| Arc::new(client.in_database(name)));
                let client = elsewhere.as_ref().unwrap_or(client);
                let (shared, interval) =
                    (Arc::clone(&self.shared), Duration::from_millis(every_ms));
                self.watches.insert(
                    id,
                    Job::spawn(client, outbox, |job| {
                        watch::serve(job, shared, id, query, interval)
                    }),
                );
            }
            Request::Subscribe { id, sql } => {
                self.statements.insert(
                    id,
                    Job::spawn(client, outbox, |job| subscribe::statement(job, id, sql)),
                );
            }
            Request::Query { id, query } => {
                self.statements.insert(
                    id,
                    Job::spawn(client, outbox, |job| editor::run_autonomous(job, id, query)),
                );
            }
            Request::Stop { id } => {
                self.watches.remove(&id);
                self.statements.remove(&id);
            }
            Request::Run { id, sql } => {
                self.editor.resume();
                self.scripts
                    .try_send(Script { id, sql })
                    .map_err(|_| violation("the editor cannot run statements now"))?;
            }
            Request::Cancel => self.editor.cancel(),
        }
        Ok(None)
    }
}
