//! The changes that a sink sends: a SUBSCRIBE in a session of the sink's owner.
//!
//! A subscription ends where its relation has an error, and cannot begin with too many changes. The
//! feed then goes on with others.

mod queue;

use catalog::{Catalog, Item, Sink};
use connect::sink::{Batch, BatchEnd, Changes, FeedStart, SinkInput};
use connect::{Failure, FailureKind};
use executor::prepare;
use frontend::script::run_simple;
use host::{BoxFuture, TaskHandle};
use queue::{BatchReceiver, BatchSender};
use repr::error::{ErrorKind, Result};
use repr::{Datum, Diff, GlobalId, Row, SqlError, SqlState, Timestamp};
use session::Session;
use session::adapter::{Adapter, SessionStart};
use session::login::Proof;
use session::statement::output::Output;
use session::statement::subscription::Subscription;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use syntax::name::quote;

/// The columns of a subscription before those of its relation: timestamp, whether it is progress,
/// count.
const OWN_COLUMNS: usize = 3;
/// A batch ends at the next timestamp when it has this size. Only a mirror's snapshot is divided.
const BATCH_BYTES: usize = 1 << 20;
/// The pause between two reads of a relation that depends on no table.
const CONSTANT_PERIOD: Duration = Duration::from_secs(1);

type Updates = Vec<(Timestamp, Row, Diff)>;

pub(super) struct SinkFeed {
    adapter: Arc<Adapter>,
    sink: GlobalId,
    /// The feed ends when SET FROM changes it.
    sink_as_of: Timestamp,
}

impl SinkFeed {
    pub fn new(adapter: &Arc<Adapter>, sink: GlobalId, sink_as_of: Timestamp) -> SinkFeed {
        SinkFeed {
            sink_as_of,
            adapter: Arc::clone(adapter),
            sink,
        }
    }
}

impl SinkInput for SinkFeed {
    fn changes(&self, start: FeedStart) -> BoxFuture<'_, Result<Box<dyn Changes>, Failure>> {
        let (sender, batches) = queue::channel();
        let mut reader = Reader {
            adapter: Arc::clone(&self.adapter),
            sink: self.sink,
            sink_as_of: self.sink_as_of,
            start,
            began: self.adapter.env.storage().view().last_ts(),
            begins_snapshot: false,
            upper: start.from,
            batches: sender,
        };
        let send = async move {
            let Err(error) = reader.run().await;
            // If this fails, the runner has ended.
            let _ = reader.batches.send(Err(failure(error))).await;
        };
        // On the threads of sessions, for the reason given at `Tables::at_env`.
        let task = self.adapter.host.spawn.spawn("sink-feed", Box::pin(send));
        Box::pin(async { Ok(Box::new(Subscribed { batches, task }) as Box<dyn Changes>) })
    }
}

struct Subscribed {
    batches: BatchReceiver,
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
    if error.is_compacted() {
        return Failure::new(FailureKind::Final, "the changes that the sink has not sent are no longer kept")
            .with_hint("Drop the sink, and create it again: it then begins with a snapshot. RETAIN HISTORY keeps changes for longer.");
    }
    Failure {
        message: format!("cannot read the changes: {}", error.message),
        hint: error.hint.clone(),
        kind: FailureKind::Transient,
    }
}

/// The time range of one subscription.
#[derive(Clone, Copy)]
struct Span {
    as_of: Timestamp,
    /// Without the rows at `as_of` it has only the changes after that time.
    has_snapshot: bool,
    up_to: Option<Timestamp>,
}

struct Reader {
    adapter: Arc<Adapter>,
    sink: GlobalId,
    sink_as_of: Timestamp,
    start: FeedStart,
    /// A mirror gets the changes up to this time together, since they may mend a row that it was refused.
    began: Timestamp,
    /// Whether the next batch is the first of a snapshot.
    begins_snapshot: bool,
    /// The sink has all changes before this time.
    upper: Timestamp,
    batches: BatchSender,
}

impl Reader {
    async fn run(&mut self) -> Result<Infallible> {
        // The changes up to this time fail when they are read at once. A batch fails as a whole, so
        // they are halved until they fit, or until the time of an error is found.
        let mut failing: Option<Timestamp> = None;
        // A subscription may lack the history of its own inputs, as at the replacement of a view,
        // while a new one reads what is kept for the sink. So each position is tried once more.
        let mut compacted_at: Option<Timestamp> = None;
        loop {
            let state = self.adapter.read_points.join().await?.state;
            let sink = state.catalog().item(self.sink).and_then(|item| item.sink());
            let sink = sink.ok_or_else(SqlError::conflict)?;
            let now = self.repeated_end().unwrap_or(state.last_ts());
            let has_snapshot = sink.has_snapshot && self.upper <= sink.as_of;
            let as_of = if has_snapshot && self.start.is_mirror {
                now
            } else {
                self.upper.saturating_sub(1).max(sink.as_of)
            };
            self.begins_snapshot |= has_snapshot;
            // A subscription to a relation without inputs would end at once, with all future
            // changes of its temporal filters.
            let is_constant = (state.catalog().item(sink.from))
                .is_some_and(|from| from.shard().is_none() && from.input_shards().next().is_none());
            drop(state);
            let last = failing.and_then(|end| {
                if has_snapshot {
                    Some(as_of)
                } else {
                    (end > as_of).then(|| as_of + (end - as_of).div_ceil(2))
                }
            });
            let is_search = last.is_some();
            let last = last.or(is_constant.then_some(now)).or(self.repeated_end());
            let span = Span {
                as_of,
                has_snapshot,
                up_to: last.map(|last| last + 1),
            };
            let before = self.upper;
            let Err(error) = self.stream(span, is_search).await else {
                if !is_search {
                    self.adapter.host.clock.sleep(CONSTANT_PERIOD).await;
                }
                continue;
            };
            if error.is_compacted() && compacted_at.replace(self.upper) != Some(self.upper) {
                continue;
            }
            let last = last.unwrap_or(now);
            let may_copy = self.start.is_mirror && self.upper > 0;
            if may_copy && error.is_compacted() {
                (self.upper, failing) = (0, None);
            } else if error.kind() != ErrorKind::LimitExceeded && !error.may_be_of_a_row() {
                return Err(error);
            } else if self.upper > before {
                // The next subscription shows whether it fails from here on, too.
            } else if last > as_of + u64::from(!has_snapshot) {
                failing = Some(last);
            } else if error.may_be_of_a_row() {
                self.skip_error(span).await?;
            } else if may_copy {
                (self.upper, failing) = (0, None);
            } else {
                return Err(error);
            }
        }
    }

    /// The last time of the write that is being repeated.
    fn repeated_end(&self) -> Option<Timestamp> {
        self.start
            .repeat_until
            .filter(|upper| self.upper < *upper)
            .map(|upper| upper - 1)
    }

    /// Sends the changes of a span.
    async fn stream(&mut self, span: Span, is_search: bool) -> Result<()> {
        let mut reading = Reading::open(self, span).await?;
        while let Some(batch) = reading.next().await? {
            let is_needed =
                span.has_snapshot && self.start.is_mirror || self.repeated_end().is_some();
            if is_search && batch.updates.is_empty() && !is_needed {
                // The sink would take this step towards an error for the end of its trouble.
                self.upper = batch.upper
            } else {
                self.send(batch).await?
            }
        }
        Ok(())
    }

    /// Sends the difference between the beginning of a span and now, as the changes of one
    /// timestamp. Fails while the relation has an error.
    async fn skip_error(&mut self, span: Span) -> Result<()> {
        let now = self.adapter.read_points.join().await?.ts;
        let now = self.repeated_end().unwrap_or(now);
        let mut updates = self.rows_at(now).await.map_err(|error| {
            if error.may_be_of_a_row() {
                error.with_hint("The sink goes on when its relation can be read again.")
            } else {
                error
            }
        })?;
        if !span.has_snapshot {
            match self.rows_at(span.as_of).await {
                Ok(old) => {
                    updates.extend(old.into_iter().map(|(_, row, count)| (now, row, -count)))
                }
                // A sink without a snapshot was created during the error. It begins now.
                Err(error)
                    if error.may_be_of_a_row()
                        && span.as_of == self.sink_as_of
                        && !self.start.is_mirror =>
                {
                    updates.clear()
                }
                Err(error) => return Err(error),
            }
        }
        self.begins_snapshot |= span.has_snapshot;
        // The write ends here, so that its repetition finds this time again.
        self.send(Batch {
            updates,
            upper: now + 1,
            begins_snapshot: false,
            end: BatchEnd::Closed,
        })
        .await
    }

    async fn rows_at(&self, as_of: Timestamp) -> Result<Updates> {
        let span = Span {
            as_of,
            has_snapshot: true,
            up_to: Some(as_of + 1),
        };
        let mut reading = Reading::open(self, span).await?;
        let mut rows = vec![];
        while let Some(batch) = reading.next().await? {
            rows.extend(batch.updates);
        }
        Ok(rows)
    }

    async fn send(&mut self, mut batch: Batch) -> Result<()> {
        batch.begins_snapshot = std::mem::take(&mut self.begins_snapshot);
        batch.end = match self.repeated_end() {
            Some(last) if batch.upper <= last => BatchEnd::Incomplete,
            Some(_) => BatchEnd::Closed,
            None if self.start.is_mirror && batch.upper <= self.began => BatchEnd::MoreFollows,
            None => batch.end,
        };
        self.upper = batch.upper;
        self.batches.send(Ok(batch)).await
    }
}

/// A subscription, in whole timestamps.
struct Reading {
    subscription: Box<Subscription>,
    session: Session,
    /// Further columns were added later, and are left out.
    arity: usize,
    up_to: Option<Timestamp>,
    /// The time of a snapshot that may come in pieces.
    divided: Option<Timestamp>,
    has_ended: bool,
    updates: Updates,
}

impl Reading {
    async fn open(reader: &Reader, span: Span) -> Result<Reading> {
        let (adapter, id) = (&reader.adapter, reader.sink);
        let mut login = adapter.login().await?;
        login.proof = Proof::Node;
        let catalog = Arc::clone(&login.catalog);
        let item = catalog.item(id).ok_or_else(SqlError::conflict)?;
        let sink = item
            .sink()
            .filter(|sink| sink.as_of == reader.sink_as_of)
            .ok_or_else(SqlError::conflict)?;
        check_no_policy(&catalog, item, sink)?;
        let (start, text) = statement(&catalog, item, sink, span).ok_or_else(SqlError::conflict)?;
        let mut session = Session::enter(Arc::clone(adapter), login, start)?;
        session.set_active(&text);
        let parsed = prepare::parse(&session.attempt(), &text)?
            .pop()
            .ok_or_else(SqlError::conflict)?;
        let output = run_simple(&mut session, parsed).await.map_err(|error| {
            // An error about a name that has just changed must not count as one of a row.
            if adapter.env.storage().view().catalog().version == catalog.version {
                error
            } else {
                SqlError::conflict()
            }
        })?;
        let Output::Subscribe(subscription) = output else {
            return Err(SqlError::internal("SUBSCRIBE without a subscription"));
        };
        check_same(adapter, &catalog, sink, &subscription)?;
        // A policy may have come meanwhile.
        check_no_policy(adapter.env.storage().view().catalog(), item, sink)?;
        Ok(Reading {
            subscription,
            session,
            arity: sink.sent.len(),
            up_to: span.up_to,
            divided: (span.has_snapshot && reader.start.is_mirror).then_some(span.as_of),
            has_ended: false,
            updates: vec![],
        })
    }

    /// `None` at the end of the span.
    async fn next(&mut self) -> Result<Option<Batch>> {
        let cancel = Arc::clone(self.session.cancel());
        let _running = cancel.running(None);
        tokio::select! {
            biased;
            interrupt = cancel.interrupted() => Err(interrupt.into()),
            batch = self.gather() => batch,
        }
    }

    async fn gather(&mut self) -> Result<Option<Batch>> {
        let mut bytes = 0;
        while let Some(row) = self.subscription.next().await? {
            let mut datums = row.iter();
            let (upper, update) = match (datums.next(), datums.next(), datums.next()) {
                (Some(Datum::MzTimestamp(upper)), Some(Datum::Bool(true)), _) => (
                    self.subscription
                        .token(upper)
                        .map(|token| token.time)
                        .map(|time| time + 1),
                    None,
                ),
                (Some(Datum::MzTimestamp(time)), _, Some(Datum::Int64(diff))) => {
                    let is_next = self.updates.last().is_some_and(|(last, ..)| *last < time);
                    let update = (time, datums.take_packed(self.arity).to_row(), diff);
                    let upper = if self.divided == Some(time) {
                        Some(0)
                    } else {
                        is_next.then_some(time)
                    };
                    (upper.filter(|_| bytes >= BATCH_BYTES), Some(update))
                }
                _ => return Err(SqlError::internal("a change without its timestamp")),
            };
            let batch = upper.map(|upper| Batch {
                updates: std::mem::take(&mut self.updates),
                upper,
                ..Batch::default()
            });
            bytes += row.byte_len();
            self.updates.extend(update);
            if batch.is_some() {
                return Ok(batch);
            }
        }
        // Without UP TO it ends only when the relation is gone.
        let upper = self.up_to.ok_or_else(SqlError::conflict)?;
        let updates = std::mem::take(&mut self.updates);
        Ok(
            (!std::mem::replace(&mut self.has_ended, true)).then_some(Batch {
                updates,
                upper,
                ..Batch::default()
            }),
        )
    }
}

/// The session and the text of the SUBSCRIBE.
fn statement(
    catalog: &Catalog,
    item: &Item,
    sink: &Sink,
    span: Span,
) -> Option<(SessionStart, String)> {
    let relation = catalog.item(sink.from)?;
    let schema = catalog.schemas.get(&relation.schema)?;
    let settings = [
        ("cluster", catalog.clusters.get(&sink.cluster)?.name.clone()),
        ("application_name", format!("sink {}", item.name)),
        // The work of a sink belongs into its CLUSTER.
        ("clusterd.execution", "dataflow".to_owned()),
    ];
    let start = SessionStart {
        user: catalog.role(item.owner)?.name.clone(),
        database: Some(catalog.databases.get(&schema.database)?.name.clone()),
        settings: settings
            .map(|(name, value)| (name.to_owned(), value))
            .into(),
        ..SessionStart::default()
    };
    let Span {
        as_of,
        has_snapshot,
        up_to,
    } = span;
    let (schema, name) = (quote(&schema.name), quote(&relation.name));
    let up_to = up_to.map_or_else(String::new, |end| format!(" UP TO {end}"));
    let text = format!(
        "SUBSCRIBE {schema}.{name} WITH (PROGRESS, SNAPSHOT = {has_snapshot}) AS OF {as_of}{up_to}"
    );
    Some((start, text))
}

/// Whether the subscription reads what the sink was made for. Its name may have gone to another
/// relation meanwhile.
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
    if types.len() >= sink.sent.len() && pairs.all(|(sent, now)| sent.ty.same_base(&now.ty)) {
        Ok(())
    } else {
        Err(SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "the relation has other columns than the sink",
        )
        .with_hint("Drop the sink and create it again."))
    }
}

/// Policies would hide the deletion of rows that the sink has sent.
fn check_no_policy(catalog: &Catalog, item: &Item, sink: &Sink) -> Result<()> {
    if !catalog.restricts(item.owner, sink.from) {
        return Ok(());
    }
    Err(SqlError::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        "row-level security applies to the owner of the sink",
    )
    .with_hint(
        "Give the sink an owner that bypasses the policies. It then goes on where it has stopped.",
    ))
}
