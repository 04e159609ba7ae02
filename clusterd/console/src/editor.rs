//! The user's own statements. The editor's session lasts as long as the socket. As in `psql -f`, each
//! statement outside of a block commits by itself.

use crate::job::JobContext;
use crate::protocol::{Query, Reply, RequestId};
use crate::results::{ResultReader, shorten};
use executor::prepare::parse_held;
use executor::transaction::durable_locks::settle_locks;
use frontend::pgwire::errors::count_error;
use frontend::script::{end_request, run_simple, run_with, streams_result};
use repr::error::Result;
use repr::{Notice, SqlError, SqlState};
use session::{Session, TransactionStatus};
use syntax::ast::Statement;
use tokio::sync::mpsc;

const ROWS_MAX: usize = 10_000;
/// Maximum number of notices of one statement.
const NOTICES_MAX: usize = 1000;

pub struct Script {
    pub id: RequestId,
    pub sql: String,
}

/// Runs scripts until the session ends, and returns why it has. The socket must then close: the next
/// statement would otherwise run outside of the transaction that the user has begun.
pub async fn serve(
    job: &JobContext,
    session: Session,
    mut scripts: mpsc::Receiver<Script>,
) -> Result<()> {
    let mut session = job.attach(session);
    // A page that only watches is not idle.
    let mut is_used = false;
    loop {
        let next = tokio::select! {
            biased;
            () = session.cancel().stopped() => return job.client.local_login().and(Err(SqlError::shutdown())),
            next = scripts.recv() => next,
            () = host::after(&*session.adapter().host().clock, session.idle_limit()), if is_used => return Err(session.idle_too_long()),
        };
        let Some(script) = next else {
            return Ok(());
        };
        is_used = true;
        job.client.local_login()?;
        job.set_busy(true);
        run(job, &mut session, script).await?;
        job.set_busy(false);
    }
}

/// Runs a statement outside of the editor's transaction.
pub async fn run_autonomous(job: JobContext, id: RequestId, query: Query) {
    let result = async {
        let mut session = job.attach(job.client.session(job.client.login().await?)?);
        let output = run_with(&mut session, &query.sql, &query.params()).await?;
        ResultReader::new(ROWS_MAX).read(&session, output)
    };
    job.send(result.await.map_or_else(Reply::error, Reply::Result).to(id))
        .await;
}

/// Returns only errors that end the session.
async fn run(job: &JobContext, session: &mut Session, script: Script) -> Result<()> {
    let id = script.id;
    job.send(
        Reply::Started {
            pid: session.key().pid,
        }
        .to(id),
    )
    .await;
    let done = run_statements(job, session, script).await;
    if let Err(error) = end_request(session, done) {
        count_error(&error);
        if error.fatal {
            return Err(error);
        }
        job.send(Reply::error(error).to(id)).await;
    }
    settle_locks(&mut session.attempt()).await?;
    session.set_idle();
    let transaction = match session.status() {
        TransactionStatus::Error => "failed",
        TransactionStatus::Transaction => "open",
        TransactionStatus::Idle => "idle",
    };
    job.send(Reply::Done { transaction }.to(id)).await;
    Ok(())
}

async fn run_statements(
    job: &JobContext,
    session: &mut Session,
    Script { id, sql }: Script,
) -> Result<()> {
    let (statements, _memory) = parse_held(&session.attempt(), &sql)?;
    if statements.iter().any(|parsed| {
        streams_result(&parsed.statement) || matches!(*parsed.statement, Statement::Listen { .. })
    }) {
        return Err(SqlError::unsupported(
            "SUBSCRIBE, LISTEN, BACKUP, or COPY with the client in the editor",
            "Watch a query on the page Live, or use psql.",
        ));
    }
    let clock = &job.client.adapter.host().clock;
    let mut reader = ResultReader::new(ROWS_MAX);
    for statement in statements {
        if job.is_cancelled() {
            return Err(SqlError::cancelled());
        }
        session.set_active(&statement.text);
        let began = clock.now();
        let output = run_simple(session, statement).await;
        let result = output.and_then(|output| reader.read(session, output));
        let ms = clock.now().since(began).as_secs_f64() * 1e3;
        for notice in take_notices(session) {
            job.send(notice.to(id)).await;
        }
        let mut result = result?;
        result.ms = Some(ms);
        job.send(Reply::Result(result).to(id)).await;
    }
    Ok(())
}

fn take_notices(session: &mut Session) -> Vec<Reply> {
    session.messages_mut().take_parameter_changes();
    let mut notices = session.take_notices();
    if notices.len() > NOTICES_MAX {
        let more = notices.drain(NOTICES_MAX..).len();
        notices.push(Notice::warning(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("{more} further notices are not shown"),
        ));
    }
    let reply = |Notice {
                     severity,
                     mut message,
                     mut detail,
                     mut hint,
                     ..
                 }| {
        shorten(
            [&mut message]
                .into_iter()
                .chain(&mut detail)
                .chain(&mut hint),
        );
        Reply::Notice {
            severity,
            message,
            detail,
            hint,
        }
    };
    notices.into_iter().map(reply).collect()
}
