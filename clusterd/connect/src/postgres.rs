//! PostgreSQL, 15 or later, as an upstream server and as the target of a sink.

mod copy;
mod copy_guard;
mod definitions;
mod inspect;
mod layout;
pub mod login;
mod migration;
pub(crate) mod pgoutput;
mod position;
mod received;
mod recency;
mod retained_log;
mod revision;
mod rows;
mod runner_lock;
mod sink;
mod size;
mod slot;
mod source;
mod standby;
mod stream;
mod upstream;
mod watch;
mod wire;

use std::sync::Arc;

use host::{BoxFuture, Clock};

pub use inspect::{Found, FoundColumn, FoundEnum, FoundPartition, FoundTable, inspect};
pub use migration::{Successor, Wishes};
pub use position::{InvalidPosition, Lsn, Position};
pub use retained_log::show_retained_log;
pub use revision::Revision;
pub use sink::{FollowedPublication, Sink, SinkColumn, SinkTable};
pub use slot::drop_slot;
pub use source::{Column, Limits, Source, Table};
pub use standby::{StandbyRole, StandbyStatus};
pub use upstream::Upstream;

use crate::recency::beside;
use crate::{
    Claim, Connector, Error, Failure, FailureKind, FollowOutcome, Run, State, StatusSender, Target,
    TargetError,
};
use copy::Readers;
use copy_guard::CopyGuard;
use stream::StreamExtent;
use watch::UpstreamWatcher;
use wire::{Connection, Purpose};

/// The context shared by the parts of a run.
#[derive(Clone, Copy)]
pub(crate) struct RunContext<'a> {
    pub source: &'a Source,
    pub target: &'a dyn Target,
    pub status: &'a StatusSender,
    pub clock: &'a Arc<dyn Clock>,
}

impl RunContext<'_> {
    /// Shows a stage of a copy, during which the tables fall behind.
    fn enter(self, state: State) {
        self.status.send_modify(|status| {
            status.enter(state);
            status.behind_since_us.get_or_insert(self.clock.wall_us());
        });
    }
}

impl Connector for Source {
    fn follow<'a>(
        &'a self,
        run: Run<'a>,
        claim: &'a mut Claim,
    ) -> BoxFuture<'a, Result<FollowOutcome, Failure>> {
        let surroundings = RunContext {
            source: self,
            target: run.target,
            status: run.status,
            clock: run.clock,
        };
        Box::pin(async move {
            let mut position = claim.position.as_ref().and_then(|text| text.parse().ok());
            let followed = follow(surroundings, claim, &mut position).await;
            claim.position = position.as_ref().map(Position::to_string);
            followed.map_err(|error| failure(self, claim, error))
        })
    }
}

/// Maps an error to a failure of the source or of some of its tables.
fn failure(source: &Source, claim: &Claim, error: Error) -> Failure {
    let awaits_copy = source.tables.len() > claim.copied.len() + claim.failed.len();
    let spoiled = match &error {
        Error::Diverged { id, .. } | Error::Value { id, .. } => vec![*id],
        Error::Changed { ids: tables, .. } | Error::NotCopied { tables, .. } => tables.clone(),
        // Changes are not sent meanwhile, so they are missing also when the publication is mended.
        Error::NoPublication(_) | Error::EmptyPublication(_) | Error::Unpublished { .. } => {
            claim.copied.iter().copied().collect()
        }
        // A copy needs a new slot then, from which the other tables cannot go on.
        Error::SlotGone { .. } | Error::SlotLost { .. } | Error::SlotAhead { .. }
            if awaits_copy =>
        {
            claim.copied.iter().copied().collect()
        }
        _ => vec![],
    };
    let is_migration = match &error {
        Error::Changed { .. } => true,
        // A partition may have come or gone, or a table without a key may have got one.
        Error::Diverged { id, .. } => {
            let table = &source.tables[id];
            table
                .tracking
                .as_ref()
                .is_some_and(|of| table.key.is_empty() || !of.partitions.is_empty())
        }
        // The stream does not announce new labels.
        Error::Value {
            id,
            column,
            source: cause,
            ..
        } if cause.message.contains("for enum") => {
            let mut columns = source.tables[id].columns.iter();
            columns.any(|of| of.name == *column && !of.ty.enums().is_empty())
        }
        _ => false,
    };
    let mut failure = Failure::from(error);
    if is_migration {
        failure.kind = FailureKind::Migration(spoiled);
    } else if !spoiled.is_empty() {
        failure.kind = FailureKind::Tables(spoiled);
    }
    failure
}

/// Copies the tables that need it. If there are none, keeps the tables up to date for as long as
/// the connection holds. `position` moves with every commit.
async fn follow(
    surroundings: RunContext<'_>,
    claim: &mut Claim,
    position: &mut Option<Position>,
) -> Result<FollowOutcome, Error> {
    let RunContext {
        source,
        target,
        status,
        clock,
    } = surroundings;
    let mut connection = Connection::open(&source.upstream, Purpose::Replication, clock).await?;
    slot::take(&mut connection, &source.slot, Some(target)).await?;
    slot::end_temporary(&mut connection, &source.slot).await?;
    let mut old = source.only(|id| claim.copied.contains(id));
    let new = source.only(|id| !claim.copied.contains(id) && !claim.failed.contains(id));
    if old.tables.is_empty() {
        // The server would keep its log for nobody.
        slot::drop_existing(&mut connection, &source.slot).await?;
        if new.tables.is_empty() {
            return Ok(FollowOutcome::Nothing);
        }
    }
    // Tables and publications of another server say nothing about these.
    let (system, _) = inspect::identify(&mut connection).await?;
    if let Some(Position {
        system: expected, ..
    }) = *position
        && expected != system
        && !old.tables.is_empty()
    {
        return Err(Error::OtherSystem {
            expected,
            found: system,
        });
    }
    let found = source.find(&mut connection, clock).await?;
    old.check(&found.tables)?;
    new.check(&found.tables)?;
    old.assume_revisions(&found);
    let of = |source| RunContext {
        source,
        ..surroundings
    };
    match position.as_mut().filter(|_| !old.tables.is_empty()) {
        None => *position = Some(first_copy(of(&new), &mut connection, &found).await?),
        Some(position) => {
            slot::check(&mut connection, &source.slot, &found, *position).await?;
            slot::enable_failover(&mut connection, &source.slot).await?;
            // Later changes belong to the server's current timeline.
            position.timeline = found.timeline;
            if new.tables.is_empty() {
                let watcher = UpstreamWatcher::new(&old, clock);
                let watch = Box::pin(beside(
                    watcher.watch(status),
                    recency::serve(&source.upstream, status, clock),
                ));
                stream::stream(
                    of(&old),
                    connection,
                    position,
                    StreamExtent::Endless(&watcher),
                    watch,
                )
                .await?;
            } else {
                later_copy(of(&old), of(&new), connection, &found, position).await?;
            }
        }
    }
    claim.copied.extend(new.tables.keys());
    Ok(FollowOutcome::Again)
}

/// Creates the slot and copies the tables as they were at its position.
async fn first_copy(
    surroundings: RunContext<'_>,
    connection: &mut Connection,
    found: &Found,
) -> Result<Position, Error> {
    let RunContext { source, clock, .. } = surroundings;
    check_copy(source, found, clock).await?;
    surroundings.enter(State::CreatingSlot);
    let (lsn, snapshot) = slot::create(connection, &source.slot).await?;
    let position = Position {
        system: found.system,
        timeline: found.timeline,
        lsn,
    };
    let copied = async {
        let readers = Readers::join(source, found, &snapshot, clock).await?;
        let guard = CopyGuard::new(source, &[source], found, clock).await?;
        commit_copy(surroundings, readers, guard, position).await
    };
    let copied = copied.await;
    // The server would keep its log for nobody. But the commit of a deposed run may have happened,
    // and needs the slot then.
    if copied.as_ref().is_err_and(is_permanent)
        && let Err(error) = slot::drop_existing(connection, &source.slot).await
    {
        tracing::warn!(
            slot = source.slot,
            error = error.with_causes(),
            "cannot drop the replication slot"
        );
    }
    copied.map(|()| position)
}

/// Adds the tables of `new` to those of `old`: takes a snapshot, brings the old tables to its
/// position, and copies the new ones.
async fn later_copy(
    old: RunContext<'_>,
    new: RunContext<'_>,
    connection: Connection,
    found: &Found,
    position: &mut Position,
) -> Result<(), Error> {
    let RunContext { source, clock, .. } = new;
    let of_new_tables = |error: Error| match error {
        // The error already names one of the new tables.
        Error::Value { .. } => error,
        error if is_permanent(&error) => Error::NotCopied {
            tables: source.tables.keys().copied().collect(),
            source: Box::new(error),
        },
        error => error,
    };
    let checked = check_copy(source, found, clock).await;
    checked.map_err(of_new_tables)?;
    new.enter(State::CreatingSlot);
    let mut maker = Connection::open(&source.upstream, Purpose::Replication, clock).await?;
    let (lsn, snapshot) = slot::create_temporary(&mut maker, &source.slot).await?;
    if lsn < position.lsn {
        let text = "a new snapshot is older than what it has sent";
        return Err(Error::Protocol(text.to_owned()));
    }
    let readers = Readers::join(source, found, &snapshot, clock).await?;
    drop(maker);
    new.enter(State::Copying);
    let guard = CopyGuard::new(source, &[source, old.source], found, clock).await?;
    stream::stream(
        old,
        connection,
        position,
        StreamExtent::UpTo(lsn),
        Box::pin(guard.interruption()),
    )
    .await?;
    if position.lsn != lsn {
        let text = "a snapshot lies within a commit record";
        return Err(Error::Protocol(text.to_owned()));
    }
    let copied = commit_copy(new, readers, guard, *position).await;
    copied.map_err(of_new_tables)
}

async fn commit_copy(
    surroundings: RunContext<'_>,
    readers: Readers<'_>,
    guard: CopyGuard<'_>,
    position: Position,
) -> Result<(), Error> {
    surroundings.enter(State::Copying);
    tokio::select! {
        biased;
        error = guard.interruption() => return Err(error),
        copied = readers.copy(surroundings) => copied?,
    }
    let tables = surroundings.source.tables.keys().copied().collect();
    Ok(surroundings
        .target
        .commit(vec![], position.to_string(), tables)
        .await?)
}

/// Whether another run would meet the error, too.
fn is_permanent(error: &Error) -> bool {
    error.is_final() && !matches!(error, Error::Target(TargetError::Deposed))
}

/// Checks that the tables of `source`, which were selected from `found`, can be copied together.
///
/// # Errors
/// If they are too large, or the role may not read them.
pub async fn check_copy(
    source: &Source,
    found: &Found,
    clock: &Arc<dyn Clock>,
) -> Result<(), Error> {
    let mut connection = Connection::open(&source.upstream, Purpose::Queries, clock).await?;
    size::check(&mut connection, source, found).await
}

/// Logs in to a server, and does nothing there.
///
/// # Errors
/// If it cannot be reached, or refuses the login.
pub async fn try_login(upstream: &Upstream, clock: &Arc<dyn Clock>) -> Result<(), Error> {
    let connection = Connection::open(upstream, Purpose::Transactions, clock).await;
    connection.map(drop)
}
