//! Load generators: sources that produce their own rows. They write through ENV like any client.
//!
//! A generator runs where the leader of its CLUSTER orders it. Below feature level 1 there are no
//! orders, and ENV's leader runs all. A node that is cut off from the CLUSTER's leader goes on
//! beside its successor, which does no harm: a tick commits only if nobody else has written since
//! its number was read.

use catalog::session::Session;
use catalog::{ItemKind, Origin, Source};
use host::Instant;
use node::named;
use repr::error::{ErrorKind, Result};
use repr::{Datum, Diff, Feature, GlobalId, Row, ShardId, Timestamp};
use session::adapter::Adapter;
use state::command::{Check, Token, Write};
use state::{Outcome, State, Txn};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The shortest tick interval.
const STEP: Duration = Duration::from_millis(10);
/// How often a node that runs no generator checks whether it has got one.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// Session number of the generators' transactions; client sessions start at 1.
const SESSION: u64 = 0;

/// The generator of one source.
struct Counter {
    /// `None`: unknown, so the shard has to be read.
    count: Option<Count>,
    /// Monotonic time, because setting back the wall clock must not stop a source.
    due: Instant,
}

/// Progress of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Count {
    next: i64,
    /// As far as this generator knows, no commit after this time has written to the shard.
    since: Timestamp,
}

/// Runs the generators of this node, one tick after another.
pub async fn run(adapter: Arc<Adapter>) {
    let mut counters: BTreeMap<GlobalId, Counter> = BTreeMap::new();
    let mut seq = 0;
    let mut stopping = adapter.stopping().clone();
    let (_, mut catalog) = adapter
        .env()
        .storage()
        .listen_for(|changes| changes.catalog_changed);
    // Sources may exist from before this start.
    let mut idle = false;
    loop {
        let pause = if counters.is_empty() {
            LOOK_AGAIN
        } else {
            STEP
        };
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => return,
            () = adapter.host().clock.sleep(pause), if !idle => {}
            // Without sources there is nothing to do until the catalog changes.
            () = catalog.wait(), if idle => {}
        }
        drop(catalog.drain());
        let state = adapter.env().storage().view();
        idle = state.catalog().items.sources().next().is_none();
        let is_here = |id: GlobalId| runs_here(&adapter, &state, id);
        counters.retain(|id, _| is_here(*id));
        let sources = state
            .catalog()
            .items
            .sources()
            .filter_map(|item| match &item.kind {
                ItemKind::Source(source) => Some((item.id, item.version, source)),
                ItemKind::Table(_)
                | ItemKind::View(_)
                | ItemKind::MaterializedView(_)
                | ItemKind::Index(_)
                | ItemKind::Sink(_)
                | ItemKind::Sequence(_) => None,
            });
        for (id, version, source) in sources {
            // Other sources have runners: see `connector`.
            let Origin::Counter {
                tick_interval_us, ..
            } = &source.origin
            else {
                continue;
            };
            if !is_here(id) {
                continue;
            }
            let now = adapter.host().clock.now();
            let counter = counters.entry(id).or_insert(Counter {
                count: None,
                due: now,
            });
            if counter.due > now {
                continue;
            }
            seq += 1;
            let token = Token {
                session: Session {
                    gateway: adapter.gateway(),
                    number: SESSION,
                },
                seq,
                base: state.applied(),
            };
            // A late tick does not shorten the next interval.
            counter.due = now + Duration::from_micros(*tick_interval_us);
            let read = || {
                Count::read(&state, source.shard)
                    .inspect_err(
                        |error| tracing::warn!(%error, "cannot read the rows of a counter"),
                    )
                    .ok()
            };
            let Some(count) = counter.count.or_else(read) else {
                continue;
            };
            let txn = count.tick(token, (id, version), source);
            let outcome = adapter.committer().commit(Some(source.cluster), txn).await;
            match &outcome {
                Ok(Outcome::Committed { .. }) => {}
                Ok(outcome) => {
                    tracing::debug!(%id, ?outcome, "load generator: a tick was rejected")
                }
                Err(error) if error.kind() == ErrorKind::ShuttingDown => return,
                Err(error) => {
                    let source = named::item(state.catalog(), id);
                    tracing::warn!(source, %error, "load generator: a tick failed");
                }
            }
            counter.count = count.after(outcome);
        }
    }
}

fn runs_here(adapter: &Adapter, state: &State, id: GlobalId) -> bool {
    let catalog = state.catalog();
    let Some(cluster) = catalog.item(id).and_then(|item| item.connector_cluster()) else {
        return false;
    };
    if catalog.level.has(Feature::SourcesOnClusters) {
        adapter.clusters().order(cluster, id).is_some()
    } else {
        adapter.env().group().is_leader()
    }
}

impl Count {
    /// Continues after the largest stored value.
    fn read(state: &State, shard: ShardId) -> repr::error::Result<Self> {
        let mut last = 0;
        if let Some(shard) = state.shard(shard) {
            shard.table().for_each(state.last_ts(), |row, _| {
                last = last.max(row.column(0).unwrap_int64())
            })?;
        }
        Ok(Count {
            next: last + 1,
            since: state.last_ts(),
        })
    }

    /// The progress after an attempt at the next tick; `None` if the shard has to be read again,
    /// because another writer or this attempt may have written to it.
    fn after(self, outcome: Result<Outcome>) -> Option<Self> {
        match outcome {
            Ok(Outcome::Committed { ts }) => Some(Count {
                next: self.next + 1,
                since: ts,
            }),
            Ok(
                Outcome::CatalogMoved
                | Outcome::TooLarge { .. }
                | Outcome::NoSpace
                | Outcome::NameTaken { .. }
                | Outcome::UniqueViolation { .. }
                | Outcome::SequenceMoved { .. }
                | Outcome::NotLocked(_),
            ) => Some(self),
            Ok(
                Outcome::Conflict { .. }
                | Outcome::TokenExpired
                | Outcome::Invalid { .. }
                | Outcome::Reserved(_)
                | Outcome::Stale { .. },
            ) => None,
            // All errors except an unknown outcome mean that nothing was sent.
            Err(error) if error.kind() == ErrorKind::UnknownOutcome => None,
            Err(_) => Some(self),
        }
    }

    fn tick(&self, token: Token, object: (GlobalId, u64), source: &Source) -> Txn {
        let max_cardinality = match &source.origin {
            Origin::Counter {
                max_cardinality, ..
            } => *max_cardinality,
            Origin::Postgres(_)
            | Origin::MySql { .. }
            | Origin::Kafka(_)
            | Origin::Generator(_)
            | Origin::Webhook(_) => None,
        };
        let row = |n: i64| Row::pack_slice(&[Datum::Int64(n)]);
        let mut updates: Vec<(Row, Diff)> = vec![(row(self.next), 1)];
        if let Some(max) = max_cardinality.and_then(|m| i64::try_from(m).ok())
            && self.next > max
        {
            updates.push((row(self.next - max), -1));
        }
        Txn {
            token,
            schema: vec![object],
            catalog_ops: vec![],
            checks: vec![Check::ShardUnchanged {
                shard: source.shard,
                since: self.since,
            }],
            writes: vec![Write {
                shard: source.shard,
                updates,
                truncate: false,
            }],
            staged: 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::outcome::unknown_outcome;
    use repr::{SqlError, SqlState};

    #[test]
    fn the_shard_is_read_again_only_if_its_rows_may_have_changed() {
        let count = Count { next: 7, since: 50 };
        let committed = count.after(Ok(Outcome::Committed { ts: 60 }));
        assert_eq!(committed, Some(Count { next: 8, since: 60 }));
        let nothing_was_written = [
            Ok(Outcome::CatalogMoved),
            Ok(Outcome::TooLarge { limit_bytes: 1 }),
            Err(SqlError::new(SqlState::DISK_FULL, "the disk is full")),
            Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, "no leader")),
        ];
        for outcome in nothing_was_written {
            assert_eq!(count.after(outcome), Some(count));
        }
        let unclear = [
            Ok(Outcome::Conflict { shard: None }),
            Ok(Outcome::TokenExpired),
            Err(unknown_outcome()),
        ];
        for outcome in unclear {
            assert_eq!(count.after(outcome), None);
        }
    }
}
