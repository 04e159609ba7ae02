//! Reads the relation of a sink, in a session of the sink's owner.

use super::{BATCH_BYTES, SinkFeed, Updates};
use catalog::{Catalog, Column, Item};
use connect::sink::Batch;
use executor::prepare;
use frontend::script::run_simple;
use repr::error::Result;
use repr::{ColumnType, Datum, DatumIter, Diff, GlobalId, Row, SqlError, SqlState, Timestamp};
use session::Session;
use session::adapter::SessionStart;
use session::login::Proof;
use session::statement::output::Output;
use session::statement::subscription::Subscription;
use std::sync::Arc;
use syntax::name::quote;

/// The columns of a subscription before those of its relation: timestamp, whether it is progress,
/// count.
const OWN_COLUMNS: usize = 3;

/// The time range of one subscription.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub as_of: Timestamp,
    /// Without the rows at `as_of` it has only the changes after that time.
    pub has_snapshot: bool,
    pub up_to: Option<Timestamp>,
}

impl Span {
    /// A span without later changes.
    pub fn at(as_of: Timestamp, has_snapshot: bool) -> Span {
        Span {
            as_of,
            has_snapshot,
            up_to: Some(as_of + 1),
        }
    }

    /// The first time that can have updates.
    pub fn first(self) -> Timestamp {
        self.as_of + u64::from(!self.has_snapshot)
    }
}

/// Passes the rows at one time to `take`, which may block.
pub(super) async fn read_rows(
    feed: &SinkFeed,
    as_of: Timestamp,
    mut take: impl FnMut(Row, Diff) -> Result<()> + Send,
) -> Result<()> {
    let (relation, arity) = feed.relation_at(as_of);
    let is_view = feed
        .adapter
        .env()
        .storage()
        .view()
        .catalog()
        .item(relation)
        .is_some_and(|item| item.plan().is_some());
    // A subscription holds all rows of a view in memory, while a query can spill them. But only a
    // subscription can read a definition that was replaced, so its error is the one that counts.
    let query = |name: &str| format!("SELECT * FROM {name} AS OF {as_of}");
    if is_view
        && let Ok((_session, Output::Rows(mut rows))) = run(feed, relation, "auto", query).await
    {
        check_types(&feed.sink.sent[..arity], &rows.desc.types)?;
        let mut read_some = || -> Result<bool> {
            let mut bytes = 0;
            while bytes < BATCH_BYTES
                && let Some(row) = rows.next_row()?
            {
                bytes += size_of::<Row>() + row.byte_len();
                take(as_sent(feed, row.iter(), arity), 1)?;
            }
            Ok(bytes >= BATCH_BYTES)
        };
        while host::block_in_place(&mut read_some)? {
            tokio::task::yield_now().await;
        }
        return Ok(());
    }
    let mut reading = SpanReader::open(feed, Span::at(as_of, true)).await?;
    while let Some(batch) = reading.next().await? {
        let mut updates = batch.updates.into_iter();
        host::block_in_place(|| updates.try_for_each(|(_, row, count)| take(row, count)))?;
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// A subscription, in whole timestamps and pieces of its snapshot.
pub(super) struct SpanReader<'a> {
    feed: &'a SinkFeed,
    subscription: Box<Subscription>,
    session: Session,
    /// Further columns were added later, and are left out.
    arity: usize,
    up_to: Option<Timestamp>,
    /// The time of the snapshot.
    divided: Option<Timestamp>,
    has_ended: bool,
    updates: Updates,
}

impl<'a> SpanReader<'a> {
    pub async fn open(feed: &'a SinkFeed, span: Span) -> Result<SpanReader<'a>> {
        let Span {
            as_of,
            has_snapshot,
            up_to,
        } = span;
        let (relation, arity) = feed.relation_at(as_of);
        let end = up_to.map_or_else(String::new, |end| format!(" UP TO {end}"));
        let text = |name: &str| {
            format!(
                "SUBSCRIBE {name} WITH (PROGRESS, SNAPSHOT = {has_snapshot}) AS OF {as_of}{end}"
            )
        };
        // The work of a sink belongs into its CLUSTER.
        let (session, Output::Subscribe(subscription)) =
            run(feed, relation, "dataflow", text).await?
        else {
            return Err(SqlError::internal("SUBSCRIBE without a subscription"));
        };
        check_types(
            &feed.sink.sent[..arity],
            &subscription.desc.types[OWN_COLUMNS..],
        )?;
        Ok(SpanReader {
            feed,
            subscription,
            session,
            arity,
            up_to,
            divided: has_snapshot.then_some(as_of),
            has_ended: false,
            updates: vec![],
        })
    }

    /// `None` at the end of the span.
    pub async fn next(&mut self) -> Result<Option<Batch>> {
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
                    let update = (time, as_sent(self.feed, datums, self.arity), diff);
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

/// The first `arity` columns of a row, and NULL for those that SET FROM has added since.
fn as_sent(feed: &SinkFeed, mut datums: DatumIter<'_>, arity: usize) -> Row {
    let row = datums.take_packed(arity);
    match feed.sink.sent.len() - arity {
        0 => row.to_row(),
        added => Row::pack(row.iter().chain(std::iter::repeat_n(Datum::Null, added))),
    }
}

/// Runs the statement that `text` makes from the name of a relation, with this `clusterd.execution`.
async fn run(
    feed: &SinkFeed,
    relation: GlobalId,
    execution: &str,
    text: impl FnOnce(&str) -> String,
) -> Result<(Session, Output)> {
    let adapter = &feed.adapter;
    let mut login = adapter.login().await?;
    login.proof = Proof::Node;
    let catalog = Arc::clone(&login.catalog);
    let item = feed.check_current(&catalog)?;
    check_no_policy(&catalog, item, relation)?;
    let name = name_of(&catalog, relation).ok_or_else(SqlError::conflict)?;
    let start = session_start(&catalog, item, execution).ok_or_else(SqlError::conflict)?;
    let text = text(&name);
    let mut session = Session::enter(Arc::clone(adapter), login, start)?;
    session.set_active(&text);
    let parsed = prepare::parse(&session.attempt(), &text)?
        .pop()
        .ok_or_else(SqlError::conflict)?;
    let output = run_simple(&mut session, parsed).await.map_err(|error| {
        // An error about a name that has just changed must not count as one of a row.
        if adapter.env().storage().view().catalog().version == catalog.version {
            error
        } else {
            SqlError::conflict()
        }
    })?;
    // Meanwhile the name may have gone to another relation, or a policy may have come.
    let state = adapter.env().storage().view();
    if name_of(state.catalog(), relation) != Some(name) {
        return Err(SqlError::conflict());
    }
    check_no_policy(state.catalog(), item, relation)?;
    Ok((session, output))
}

fn name_of(catalog: &Catalog, relation: GlobalId) -> Option<String> {
    let item = catalog.item(relation)?;
    let schema = catalog.schemas.get(&item.schema)?;
    Some(format!("{}.{}", quote(&schema.name), quote(&item.name)))
}

fn session_start(catalog: &Catalog, item: &Item, execution: &str) -> Option<SessionStart> {
    let sink = item.sink()?;
    let schema = catalog.schemas.get(&catalog.item(sink.from)?.schema)?;
    let settings = [
        ("cluster", catalog.clusters.get(&sink.cluster)?.name.clone()),
        ("application_name", format!("sink {}", item.name)),
        ("clusterd.execution", execution.to_owned()),
    ];
    Some(SessionStart {
        user: catalog.role(item.owner)?.name.clone(),
        database: Some(catalog.databases.get(&schema.database)?.name.clone()),
        settings: settings
            .map(|(name, value)| (name.to_owned(), value))
            .into(),
        ..SessionStart::default()
    })
}

fn check_types(sent: &[Column], types: &[ColumnType]) -> Result<()> {
    let mut pairs = sent.iter().zip(types);
    let fits = |(sent, now): (&Column, &ColumnType)| {
        sent.ty.same_base(&now.ty) || sent.ty.widens_to(&now.ty)
    };
    if types.len() >= sent.len() && pairs.all(fits) {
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
fn check_no_policy(catalog: &Catalog, item: &Item, relation: GlobalId) -> Result<()> {
    if !catalog.restricts(item.owner, relation) {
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
