//! Clients that speak SQL: everything of a session but the wire.

use crate::nodes::{Life, Result, Shared};
use frontend::script::run_request;
use frontend::script::run_script;
use repr::SqlError;
use repr::format::{FormatCtx, to_text};
use session::Session;
use session::adapter::SessionStart;
use session::statement::output::Output;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Mutex;

/// A session that is open. A second statement waits for the first.
#[derive(Clone)]
pub struct Client {
    life: Arc<Life>,
    session: Arc<Mutex<Session>>,
}

fn start() -> SessionStart {
    SessionStart {
        user: "clusterd".to_owned(),
        ..SessionStart::default()
    }
}

impl Client {
    pub async fn open(life: Arc<Life>) -> Result<Client> {
        let session = Session::start(life.adapter.clone(), start()).await;
        let session = session.map_err(|error| failed(&error))?;
        Ok(Client {
            life,
            session: Arc::new(Mutex::new(session)),
        })
    }

    /// Runs statements; answers with their rows, as psql would without a frame.
    pub async fn run(self, shared: Shared, text: String) -> String {
        let Client { life, session } = self;
        let run = async { run_script(&mut *session.lock().await, &text).await };
        let answer = answer(&shared, &life, run).await;
        shared.trace.note(&format!("{text}: {answer}"));
        answer
    }
}

/// Runs statements in a session of their own.
pub async fn run(shared: Shared, life: Arc<Life>, text: String) -> String {
    let running = async {
        let login = life.adapter.admit(&start()).await?;
        run_request(&life.adapter, login, start(), &text).await
    };
    let answer = answer(&shared, &life, running).await;
    shared.trace.note(&format!("{text}: {answer}"));
    answer
}

/// Dataflows that replicas were told to build, all nodes together, since this was last called.
pub fn built_since() -> u64 {
    static BEFORE: AtomicU64 = AtomicU64::new(0);
    let name = "clusterd_controller_dataflows_created_total ";
    let metrics = host::metrics::render();
    let line = metrics.lines().find_map(|line| line.strip_prefix(name));
    let now = line.and_then(|count| count.parse().ok()).unwrap_or(0);
    now - BEFORE.swap(now, Ordering::Relaxed)
}

async fn answer(
    shared: &Shared,
    life: &Life,
    run: impl Future<Output = std::result::Result<Vec<Output>, SqlError>>,
) -> String {
    tokio::select! {
        biased;
        () = life.ended() => "connection lost".to_owned(),
        done = run => match done {
            Ok(outputs) => outputs.iter().map(shown).collect::<Vec<_>>().join("\n"),
            Err(error) => {
                shared.trace.note(&error.message);
                failed(&error)
            }
        },
    }
}

/// What differs from seed to seed, such as names of nodes, is in the message.
fn failed(error: &SqlError) -> String {
    format!("error {}", error.sqlstate)
}

fn shown(output: &Output) -> String {
    let rows = match output {
        Output::Complete(tag) => return tag.clone(),
        Output::Empty => return String::new(),
        Output::Rows(rows) => rows,
        Output::CopyIn(_) | Output::CopyOut(_) | Output::Backup(_) | Output::Subscribe(_) => {
            return "a stream".to_owned();
        }
    };
    let types = &rows.desc.types;
    let lines = rows.remaining().iter().map(|row| {
        let fields = row.iter().zip(types).map(|(datum, ty)| match datum {
            datum if datum.is_null() => String::new(),
            datum => to_text(&ty.ty, datum, &FormatCtx::default()),
        });
        fields.collect::<Vec<_>>().join("|")
    });
    let mut lines: Vec<String> = lines.collect();
    if lines.is_empty() {
        lines.push("no rows".to_owned());
    }
    lines.join("\n")
}
