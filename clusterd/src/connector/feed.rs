//! The changes that a sink sends: a SUBSCRIBE in a session of the sink's owner.

use crate::adapter::login::Proof;
use crate::adapter::run::output::Output;
use crate::adapter::run::subscribe::Subscription;
use crate::adapter::session::Session;
use crate::adapter::{Adapter, SessionStart};
use crate::error::{Result, SqlError};
use connect::{Failure, FailureKind};
use host::{BoxFuture, TaskHandle};
use kafka::{Batch, Changes, Feed};
use planner::names::quote;
use repr::{Datum, GlobalId, Row, Timestamp};
use state::Catalog;
use state::catalog::{Item, Sink};
use std::sync::Arc;
use tokio::sync::mpsc;

/// The columns of a subscription before those of its relation: timestamp, whether it is progress, count.
const OWN_COLUMNS: usize = 3;
/// A batch ends at the next timestamp when it has this size. One timestamp is never divided.
const BATCH_BYTES: usize = 1 << 20;

pub(super) struct SinkFeed {
    adapter: Arc<Adapter>,
    sink: GlobalId,
}

impl SinkFeed {
    pub fn new(adapter: &Arc<Adapter>, sink: GlobalId) -> SinkFeed {
        SinkFeed {
            adapter: Arc::clone(adapter),
            sink,
        }
    }
}

impl Feed for SinkFeed {
    fn changes(&self, from: Option<Timestamp>) -> BoxFuture<'_, Result<Box<dyn Changes>, Failure>> {
        let (sender, batches) = mpsc::channel(1);
        let (adapter, sink) = (Arc::clone(&self.adapter), self.sink);
        let send = async move {
            if let Err(error) = subscribe(&adapter, sink, from, &sender).await {
                // If this fails, the runner has ended.
                let _ = sender.send(Err(failure(error))).await;
            }
        };
        // On the threads of sessions, for the reason given at `Tables::at_env`.
        let task = self.adapter.host.spawn.spawn("sink-feed", Box::pin(send));
        Box::pin(async { Ok(Box::new(Subscribed { batches, task }) as Box<dyn Changes>) })
    }
}

struct Subscribed {
    batches: mpsc::Receiver<Result<Batch, Failure>>,
    task: TaskHandle,
}

impl Changes for Subscribed {
    fn next(&mut self) -> BoxFuture<'_, Result<Batch, Failure>> {
        Box::pin(async {
            let batch = self.batches.recv().await;
            batch.unwrap_or_else(|| Err(failure(SqlError::shutdown())))
        })
    }
}

impl Drop for Subscribed {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn failure(error: SqlError) -> Failure {
    if error.forgotten {
        return Failure::new(FailureKind::Final, "the changes that the sink has not sent are no longer kept")
            .with_hint("Drop the sink, and create it again with a new topic. RETAIN HISTORY keeps changes for longer.");
    }
    Failure {
        message: format!("cannot read the changes: {}", error.message),
        hint: error.hint,
        kind: FailureKind::Passing,
    }
}

async fn subscribe(
    adapter: &Arc<Adapter>,
    id: GlobalId,
    from: Option<Timestamp>,
    batches: &mpsc::Sender<Result<Batch, Failure>>,
) -> Result<()> {
    let mut login = adapter.login().await?;
    login.proof = Proof::Node;
    let catalog = Arc::clone(&login.catalog);
    let item = catalog.item(id).ok_or_else(SqlError::conflict)?;
    let sink = item.sink().ok_or_else(SqlError::conflict)?;
    let (start, text) = statement(&catalog, item, sink, from).ok_or_else(SqlError::conflict)?;
    let mut session = Session::enter(Arc::clone(adapter), login, start)?;
    session.set_active(&text);
    let parsed = session.parse(&text)?.pop().ok_or_else(SqlError::conflict)?;
    let Output::Subscribe(mut subscription) = session.run_simple(parsed).await? else {
        return Err(SqlError::internal("SUBSCRIBE without a subscription"));
    };
    check_same(adapter, &catalog, sink, &subscription)?;
    let _running = session.cancel.running(None);
    tokio::select! {
        biased;
        interrupt = session.cancel.interrupted() => Err(interrupt.into()),
        ended = send_all(&mut subscription, sink.sent.len(), batches) => ended,
    }
}

/// The session and the text of the SUBSCRIBE.
fn statement(
    catalog: &Catalog,
    item: &Item,
    sink: &Sink,
    from: Option<Timestamp>,
) -> Option<(SessionStart, String)> {
    let relation = catalog.item(sink.from)?;
    let schema = catalog.schemas.get(&relation.schema)?;
    let settings = [
        ("cluster", catalog.clusters.get(&sink.cluster)?.name.clone()),
        ("application_name", format!("sink {}", item.name)),
    ];
    let start = SessionStart {
        user: catalog.role(item.owner)?.name.clone(),
        database: Some(catalog.databases.get(&schema.database)?.name.clone()),
        settings: settings
            .map(|(name, value)| (name.to_owned(), value))
            .into(),
        ..SessionStart::default()
    };
    // Without a snapshot, a subscription has the changes after its AS OF.
    let sent_through = from
        .and_then(|from| from.checked_sub(1))
        .filter(|time| *time >= sink.as_of);
    let text = format!(
        "SUBSCRIBE {}.{} WITH (PROGRESS, SNAPSHOT = {}) AS OF {}",
        quote(&schema.name),
        quote(&relation.name),
        sent_through.is_none() && sink.has_snapshot,
        sent_through.unwrap_or(sink.as_of),
    );
    Some((start, text))
}

/// Whether the subscription reads what the sink was made for. Its name may have gone to another relation meanwhile.
fn check_same(
    adapter: &Adapter,
    named_in: &Catalog,
    sink: &Sink,
    subscription: &Subscription,
) -> Result<()> {
    let state = adapter.env.storage().view();
    let name = |catalog: &Catalog| {
        let item = catalog.item(sink.from)?;
        Some((
            catalog.schemas.get(&item.schema)?.name.clone(),
            item.name.clone(),
        ))
    };
    if name(named_in) != name(state.catalog()) {
        return Err(SqlError::conflict());
    }
    let types = &subscription.desc.types[OWN_COLUMNS..];
    let mut pairs = sink.sent.iter().zip(types);
    match types.len() >= sink.sent.len() && pairs.all(|(sent, now)| sent.ty.same_base(&now.ty)) {
        true => Ok(()),
        false => Err(
            SqlError::new("55000", "the relation has other columns than the sink")
                .hint("Drop the sink and create it again."),
        ),
    }
}

/// Columns after the first `arity` were added later, and are left out.
async fn send_all(
    subscription: &mut Subscription,
    arity: usize,
    batches: &mpsc::Sender<Result<Batch, Failure>>,
) -> Result<()> {
    let (mut updates, mut bytes) = (Vec::<(Timestamp, Row, _)>::new(), 0);
    while let Some(row) = subscription.next().await? {
        let mut datums = row.iter();
        let (upper, update) = match (datums.next(), datums.next(), datums.next()) {
            (Some(Datum::MzTimestamp(upper)), Some(Datum::Bool(true)), _) => (
                subscription.complete_through(upper).map(|time| time + 1),
                None,
            ),
            (Some(Datum::MzTimestamp(time)), _, Some(Datum::Int64(diff))) => {
                let is_full =
                    bytes >= BATCH_BYTES && updates.last().is_some_and(|(last, ..)| *last < time);
                (
                    is_full.then_some(time),
                    Some((time, Row::pack(datums.take(arity)), diff)),
                )
            }
            _ => return Err(SqlError::internal("a change without its timestamp")),
        };
        if let Some(upper) = upper {
            let batch = Batch {
                updates: std::mem::take(&mut updates),
                upper,
            };
            bytes = 0;
            if batches.send(Ok(batch)).await.is_err() {
                break;
            }
        }
        bytes += row.byte_len();
        updates.extend(update);
    }
    Ok(())
}
