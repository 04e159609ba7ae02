//! Runs a SUBSCRIBE statement for a client over HTTP, and turns its rows into events.

use super::values::{self, MessageMemory};
use executor::prepare;
use frontend::pgwire::errors::count_error;
use frontend::script::run_simple;
use futures::FutureExt;
use introspection::latest_names;
use planner::plans::ResumeToken;
use repr::error::Result;
use repr::format::FormatCtx;
use repr::{Datum, Row, SqlError, SqlState};
use serde::Serialize;
use session::Session;
use session::registry::CancelHandle;
use session::statement::output::Output;
use session::statement::subscription::Subscription;
use std::collections::VecDeque;
use std::sync::Arc;
use syntax::ast::SubscribeEnvelope;
use syntax::ast::{OptionValue, Statement, WithOption};
use syntax::parse::Parsed;
use tokio::sync::mpsc;

pub use plan::mir::ColumnOrder;

/// An event with changes is sent when it has this size, or when no more are at hand.
const EVENT_BYTES: usize = 64 * 1024;
/// The columns of a subscription before those of its query: timestamp, whether it is progress,
/// count.
const OWN_COLUMNS: usize = 3;

/// A resumed subscription reads this much ahead for an error in the time that the client has
/// missed.
const READ_AHEAD_BYTES: usize = 1 << 20;

pub enum Event {
    Start {
        columns: Vec<serde_json::Value>,
        order: Vec<ColumnOrder>,
        resumed: bool,
    },
    /// The receiver keeps the memory until it has sent the changes.
    Changes(Vec<Change>, MessageMemory),
    /// All changes through this time were sent.
    Progress(ResumeToken),
    End,
    Failure(SqlError),
}

#[derive(Serialize)]
pub struct Change {
    /// As text, because JavaScript's numbers are too short.
    pub timestamp: String,
    pub diff: i64,
    pub row: Vec<Option<String>>,
}

/// A subscription, and the session that it runs in.
pub struct EventFeed {
    session: Session,
    subscription: Subscription,
    text: String,
    /// Whether the feed resumes where the client stopped.
    resumed: bool,
    /// Rows that were read before the `Start` event.
    ahead: VecDeque<Row>,
}

impl EventFeed {
    /// Plans the subscription, without waiting for its rows. `after`: what the client has already.
    pub async fn open(
        mut session: Session,
        text: &str,
        mut after: Option<ResumeToken>,
    ) -> Result<EventFeed> {
        session.set_active(text);
        let subscription = match begin(&mut session, text, after).await {
            Err(error) if error.is_compacted() && after.take().is_some() => {
                begin(&mut session, text, None).await?
            }
            begun => begun?,
        };
        Ok(EventFeed {
            session,
            subscription,
            text: text.to_owned(),
            resumed: after.is_some(),
            ahead: VecDeque::new(),
        })
    }

    /// Until the subscription or its session ends, or the client leaves.
    pub async fn run(mut self, events: mpsc::Sender<Event>) {
        let ended = tokio::select! {
            biased;
            () = events.closed() => return,
            ended = self.start_and_send(&events) => ended,
        };
        drop(self);
        let last = match ended {
            Ok(()) => Event::End,
            Err(error) => {
                count_error(&error);
                Event::Failure(error)
            }
        };
        let _ = events.send(last).await;
    }

    async fn start_and_send(&mut self, events: &mpsc::Sender<Event>) -> Result<()> {
        let cancel = Arc::clone(self.session.cancel());
        while let Err(error) = interruptible(&cancel, self.read_ahead()).await {
            if !self.resumed || error.kind().is_intervention() {
                return Err(error);
            }
            // The history is gone, or it has an error that may have been mended since.
            self.subscription = begin(&mut self.session, &self.text, None).await?;
            (self.resumed, self.ahead) = (false, VecDeque::new());
        }
        interruptible(&cancel, self.send_all(events)).await
    }

    /// Waits for the first row, which shows that the subscription has begun. A resumed one reads on
    /// to the present, or at least so far that the client's next attempt would begin later.
    async fn read_ahead(&mut self) -> Result<()> {
        let (now, mut bytes) = (self.session.adapter().env().storage().view().last_ts(), 0);
        while let Some(row) = self.subscription.next().await? {
            let is_present = row.column(0) > Datum::MzTimestamp(now);
            bytes += row.byte_len();
            self.ahead.push_back(row);
            if !self.resumed || is_present || bytes > READ_AHEAD_BYTES {
                break;
            }
        }
        Ok(())
    }

    async fn next_row(&mut self) -> Result<Option<Row>> {
        match self.ahead.pop_front() {
            Some(row) => Ok(Some(row)),
            None => self.subscription.next().await,
        }
    }

    async fn send_all(&mut self, events: &mpsc::Sender<Event>) -> Result<()> {
        // If the client has left, `run` notices it.
        let send = async |event: Event| drop(events.send(event).await);
        let desc = Arc::clone(&self.subscription.desc);
        let columns = of_query(values::columns(&desc));
        send(Event::Start {
            columns,
            order: self.subscription.order_by.clone(),
            resumed: self.resumed,
        })
        .await;
        let mut next = self.next_row().await?;
        while next.is_some() {
            let names = latest_names(&self.session.attempt(), &desc);
            let (mut changes, mut complete) = (vec![], None);
            let mut memory = MessageMemory::new(self.session.adapter());
            // `Some(None)` after the last row.
            let mut at_hand = Some(next);
            while let Some(Some(row)) = &at_hand {
                let mut own = row.iter();
                match (own.next(), own.next(), own.next()) {
                    (Some(Datum::MzTimestamp(upper)), Some(Datum::Bool(true)), _) => {
                        complete = self.subscription.token(upper);
                    }
                    (Some(Datum::MzTimestamp(time)), _, Some(Datum::Int64(diff))) => {
                        let cells =
                            memory.cells(row, &desc, names.as_deref(), &FormatCtx::default())?;
                        changes.push(Change {
                            timestamp: time.to_string(),
                            diff,
                            row: of_query(cells),
                        });
                    }
                    _ => return Err(SqlError::internal("a change without its timestamp")),
                }
                at_hand = if complete.is_none() && memory.json_bytes() < EVENT_BYTES {
                    self.next_row().now_or_never().transpose()?
                } else {
                    None
                };
            }
            if !changes.is_empty() {
                send(Event::Changes(changes, memory)).await;
            }
            if let Some(token) = complete {
                send(Event::Progress(token)).await;
            }
            next = self.next_row().await?;
        }
        Ok(())
    }
}

/// The columns between the subscription's own ones and its token.
fn of_query<T>(mut columns: Vec<T>) -> Vec<T> {
    columns.pop();
    columns.split_off(OWN_COLUMNS)
}

async fn interruptible(
    cancel: &Arc<CancelHandle>,
    work: impl Future<Output = Result<()>>,
) -> Result<()> {
    let _running = cancel.running(None);
    tokio::select! {
        biased;
        interrupt = cancel.interrupted() => Err(interrupt.into()),
        done = work => done,
    }
}

/// Starts the SUBSCRIBE in `text` as a resumable one.
async fn begin(
    session: &mut Session,
    text: &str,
    after: Option<ResumeToken>,
) -> Result<Subscription> {
    let refused = || {
        SqlError::new(
            SqlState::SYNTAX_ERROR,
            "the query has to be one SUBSCRIBE statement",
        )
        .with_hint("Other statements go to POST /sql.")
    };
    let [mut parsed] = <[Parsed; 1]>::try_from(prepare::parse(&session.attempt(), text)?)
        .map_err(|_| refused())?;
    let Statement::Subscribe(subscribe) = &*parsed.statement else {
        return Err(refused());
    };
    if matches!(subscribe.envelope, Some(SubscribeEnvelope::Upsert(_))) {
        return Err(SqlError::unsupported(
            "ENVELOPE UPSERT over HTTP",
            "Use the Postgres protocol, or WITHIN TIMESTAMP ORDER BY.",
        ));
    }
    if subscribe
        .options
        .iter()
        .any(|option| option.name == "resume")
    {
        return Err(SqlError::unsupported(
            "RESUME over HTTP",
            "Send the token as Last-Event-ID.",
        ));
    }
    // The last of equal options counts.
    let option = |name: &str, value| WithOption {
        name: name.to_owned(),
        value: Some(value),
    };
    let mut options = vec![option("resumable", OptionValue::Word("true".to_owned()))];
    options.extend(after.map(|token| option("resume", OptionValue::String(token.to_string()))));
    parsed.statement = subscribe.with_options(options);
    match run_simple(session, parsed).await? {
        Output::Subscribe(subscription) => Ok(*subscription),
        _ => Err(refused()),
    }
}
