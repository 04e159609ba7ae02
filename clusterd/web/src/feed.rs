//! Runs a SUBSCRIBE statement for a client over HTTP, and turns its rows into events.

use super::values;
use executor::introspection::latest_names;
use executor::prepare;
use frontend::pgwire::errors::count_error;
use frontend::script::run_simple;
use repr::error::Result;
use repr::format::FormatCtx;
use repr::{Datum, Row, SqlError, SqlState, Timestamp};
use serde::Serialize;
use session::Session;
use session::statement::output::Output;
use session::statement::subscription::Subscription;
use std::sync::Arc;
use syntax::ast::sql::{Expr, Value};
use syntax::ast::{AsOf, OptionValue, Statement, WithOption};
use syntax::parse::Parsed;
use tokio::sync::mpsc;

pub use plan::mir::ColumnOrder;

/// An event with changes is sent when it has this size, or when no more are at hand.
const EVENT_BYTES: usize = 64 * 1024;
/// The columns of a subscription before those of its query: timestamp, whether it is progress,
/// count.
const OWN_COLUMNS: usize = 3;

pub enum Event {
    Start {
        columns: Vec<serde_json::Value>,
        order: Vec<ColumnOrder>,
        resumed: bool,
    },
    Changes(Vec<Change>),
    /// All changes through this time were sent.
    Progress(Timestamp),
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
    /// Whether it goes on where the client has stopped.
    resumed: bool,
    /// Its first row, which shows that it has begun.
    first: Option<Row>,
}

impl EventFeed {
    /// `after`: the time through which the client has the changes already.
    pub async fn open(
        mut session: Session,
        text: &str,
        after: Option<Timestamp>,
    ) -> Result<EventFeed> {
        session.set_active(text);
        // An id of the future is from another environment. The stream would be silent until then.
        let after = match after {
            Some(time) if time <= session.adapter().read_points.join().await?.ts => Some(time),
            Some(_) | None => None,
        };
        let mut begun = begin(&mut session, text, after).await;
        let is_compacted =
            after.is_some() && begun.as_ref().is_err_and(|error| error.is_compacted());
        if is_compacted {
            begun = begin(&mut session, text, None).await;
        }
        let (subscription, first) = begun?;
        Ok(EventFeed {
            session,
            subscription,
            resumed: after.is_some() && !is_compacted,
            first,
        })
    }

    /// Has it fail when a relation that it reads is dropped.
    #[must_use]
    pub fn ending_on_drop(mut self) -> EventFeed {
        if let Some(changes) = &mut self.subscription.changes {
            changes.ends_on_drop = true;
        }
        self
    }

    /// Until the subscription or its session ends, or the client leaves.
    pub async fn run(mut self, events: mpsc::Sender<Event>) {
        let cancel = Arc::clone(self.session.cancel());
        let _running = cancel.running(None);
        let ended = tokio::select! {
            biased;
            interrupt = cancel.interrupted() => Err(interrupt.into()),
            () = events.closed() => return,
            ended = self.send_all(&events) => ended,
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

    async fn send_all(&mut self, events: &mpsc::Sender<Event>) -> Result<()> {
        // If the client has left, `run` notices it.
        let send = async |event: Event| drop(events.send(event).await);
        let desc = Arc::clone(&self.subscription.desc);
        let columns = values::columns(&desc).split_off(OWN_COLUMNS);
        send(Event::Start {
            columns,
            order: self.subscription.order_by.clone(),
            resumed: self.resumed,
        })
        .await;
        let mut next = self.first.take();
        while next.is_some() {
            let names = latest_names(&self.session.attempt(), &desc);
            let (mut changes, mut bytes, mut complete) = (vec![], 0, None);
            // `Some(None)` after the last row.
            let mut at_hand = Some(next);
            while let Some(Some(row)) = &at_hand {
                let mut own = row.iter();
                match (own.next(), own.next(), own.next()) {
                    (Some(Datum::MzTimestamp(upper)), Some(Datum::Bool(true)), _) => {
                        complete = self.subscription.complete_through(upper);
                    }
                    (Some(Datum::MzTimestamp(time)), _, Some(Datum::Int64(diff))) => {
                        let mut cells =
                            values::cells(row, &desc, names.as_deref(), &FormatCtx::default());
                        changes.push(Change {
                            timestamp: time.to_string(),
                            diff,
                            row: cells.split_off(OWN_COLUMNS),
                        });
                        bytes += row.byte_len();
                    }
                    _ => return Err(SqlError::internal("a change without its timestamp")),
                }
                at_hand = if complete.is_none() && bytes < EVENT_BYTES {
                    self.subscription.next_at_hand().transpose()?
                } else {
                    None
                };
            }
            if !changes.is_empty() {
                send(Event::Changes(changes)).await;
            }
            if let Some(time) = complete {
                send(Event::Progress(time)).await;
            }
            next = self.subscription.next().await?;
        }
        Ok(())
    }
}

/// Starts the SUBSCRIBE in `text` with progress, and waits for its first row. `after`: without a
/// snapshot, from that time on.
async fn begin(
    session: &mut Session,
    text: &str,
    after: Option<Timestamp>,
) -> Result<(Subscription, Option<Row>)> {
    let refused = || {
        SqlError::new(
            SqlState::SYNTAX_ERROR,
            "the query has to be one SUBSCRIBE statement",
        )
        .with_hint("Other statements go to POST /sql.")
    };
    let [mut parsed] = <[Parsed; 1]>::try_from(prepare::parse(&session.attempt(), text)?)
        .map_err(|_| refused())?;
    let Statement::Subscribe(subscribe) = Arc::make_mut(&mut parsed.statement) else {
        return Err(refused());
    };
    // The last of equal options counts.
    let option = |name: &str, value: bool| WithOption {
        name: name.to_owned(),
        value: Some(OptionValue::Word(value.to_string())),
    };
    subscribe.options.push(option("progress", true));
    if let Some(time) = after {
        subscribe.options.push(option("snapshot", false));
        subscribe.as_of = Some(AsOf {
            at_least: false,
            expr: Expr::value(Value::Number(time.to_string(), false)),
        });
    }
    let Output::Subscribe(mut subscription) = run_simple(session, parsed).await? else {
        return Err(refused());
    };
    let _running = session.cancel().running(None);
    let first = tokio::select! {
        biased;
        interrupt = session.cancel().interrupted() => return Err(interrupt.into()),
        first = subscription.next() => first?,
    };
    Ok((*subscription, first))
}
