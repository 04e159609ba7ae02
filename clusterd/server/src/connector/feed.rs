//! The changes that a sink sends.
//!
//! Usually they come from a subscription (`feed/reading.rs`). But a sink must not publish a time at
//! which its relation is incomplete, it cannot read one at which the relation has an error, and SET
//! FROM gives it another relation. `feed/reader.rs` passes all three in the same way: it sends the
//! difference (`feed/difference.rs`) between the last rows that the sink has got and the next good ones,
//! as one timestamp. A snapshot is the difference from no rows.
//!
//! ```text
//! time   1    2    3 (incomplete)   4 (incomplete)   5
//! rows   a    a b  -                a                a c
//! sent   +a   +b                                     -b +c
//! ```

mod difference;
mod queue;
mod reader;
mod reading;
mod restored;

use catalog::{Catalog, Item, Sink};
use connect::sink::{Batch, Changes, FeedStart, SinkInput};
use connect::{Failure, FailureKind};
use host::{BoxFuture, TaskHandle};
use queue::BatchReceiver;
use reader::Reader;
use repr::error::Result;
use repr::{Diff, GlobalId, Level, Row, SqlError, Timestamp};
use session::adapter::Adapter;
use state::State;
use state::completeness::{Gap, first_gap, gaps_below};
use std::sync::Arc;
use std::time::Duration;

/// A batch ends at the next timestamp when it has this size, and a piece at the next key.
const BATCH_BYTES: usize = 1 << 20;

const DEADLINE_HINT: &str =
    "The sink can wait for 6 hours. For longer, set RETAIN HISTORY on its relation before then.";

type Updates = Vec<(Timestamp, Row, Diff)>;

#[derive(Clone)]
pub(super) struct SinkFeed {
    adapter: Arc<Adapter>,
    id: GlobalId,
    /// The feed ends when the sink or the level changes.
    sink: Sink,
    level: Level,
}

impl SinkFeed {
    pub fn new(adapter: &Arc<Adapter>, id: GlobalId, sink: &Sink, level: Level) -> SinkFeed {
        SinkFeed {
            adapter: Arc::clone(adapter),
            id,
            sink: sink.clone(),
            level,
        }
    }

    /// The sink's item. Fails if another runner is about to start.
    fn check_current<'a>(&self, catalog: &'a Catalog) -> Result<&'a Item> {
        match catalog.item(self.id) {
            Some(item) if item.sink() == Some(&self.sink) && catalog.level == self.level => {
                Ok(item)
            }
            Some(_) | None => Err(SqlError::conflict()),
        }
    }

    /// The time of a SET FROM after `time`.
    fn switch_after(&self, time: Timestamp) -> Option<Timestamp> {
        (time < self.sink.as_of).then_some(self.sink.as_of)
    }

    /// The relation that the sink has at a time, and the number of its columns that it sends.
    fn relation_at(&self, time: Timestamp) -> (GlobalId, usize) {
        match self.sink.options.previous {
            Some(previous) if time < self.sink.as_of => (previous.id, previous.arity),
            Some(_) | None => (self.sink.from, self.sink.sent.len()),
        }
    }

    /// The earliest gap that ends after `time`, of the relation that the sink has at that time.
    fn first_gap(&self, state: &State, time: Timestamp) -> Option<Gap> {
        let (catalog, (relation, _)) = (state.catalog(), self.relation_at(time));
        let switches = std::iter::successors(Some(time), |at| {
            catalog.replacements.switch_after(relation, *at)
        });
        let switch_before = |end| {
            switches
                .clone()
                .skip(1)
                .take_while(|at| *at < end)
                .last()
                .unwrap_or(0)
        };
        let defined_at = switch_before(Timestamp::MAX);
        let current = first_gap(state, relation, time.max(defined_at));
        let mut gaps = Vec::from_iter(current.map(|gap| Gap {
            from: gap.from.max(defined_at),
            ..gap
        }));
        // A definition that was replaced may have read other tables.
        for old in catalog
            .replans
            .earlier
            .values()
            .filter(|old| old.item == relation)
        {
            let tables = old
                .plan
                .shards
                .iter()
                .filter_map(|shard| catalog.items.owner_of(*shard));
            for gap in gaps_below(state, tables.collect()) {
                let until = gap.until.map_or(old.until, |until| until.min(old.until));
                let from = gap.from.max(switch_before(old.until));
                if until > time.max(from) {
                    gaps.push(Gap {
                        from,
                        until: Some(until),
                        ..gap
                    });
                }
            }
        }
        gaps.into_iter().min_by_key(|gap| gap.from)
    }

    fn stall_at(&self, gap: &Gap, catalog: &Catalog) -> Failure {
        let deadline = (!self.sink.is_mirror()).then(|| DEADLINE_HINT.to_owned());
        Failure {
            message: gap.message(catalog),
            hint: gap
                .hint()
                .into_iter()
                .chain(deadline)
                .reduce(|first, second| format!("{first} {second}")),
            kind: FailureKind::Transient,
        }
    }

    /// The first time from `time` on at which the sink's relation is complete, or the gap that lasts.
    fn first_complete(&self, state: &State, mut time: Timestamp) -> Result<Timestamp, Gap> {
        while let Some(gap) = self.first_gap(state, time).filter(|gap| gap.from <= time) {
            let ends = [gap.until, self.switch_after(time)];
            time = ends.into_iter().flatten().min().ok_or(gap)?;
        }
        Ok(time)
    }
}

impl SinkInput for SinkFeed {
    fn takeover_obstacle(&self) -> Option<Failure> {
        let state = self.adapter.env().storage().view();
        let stale = restored::stale_source(&state, &self.sink)?;
        let gap = self.first_complete(&state, state.last_ts()).err();
        Some(gap.map_or(stale, |gap| self.stall_at(&gap, state.catalog())))
    }

    fn commit_interval(&self) -> Duration {
        Duration::from_micros(self.sink.options.commit_interval_us.unwrap_or(0))
    }

    fn changes(&self, start: FeedStart) -> BoxFuture<'_, Result<Box<dyn Changes>, Failure>> {
        let (sender, batches) = queue::channel();
        let feed = self.clone();
        let send = async move {
            let Err(error) = Reader::new(&feed, start, &sender).run().await;
            // If this fails, the runner has ended.
            let _ = sender.send(Err(failure(error))).await;
        };
        // On the threads of sessions, for the reason given at `Tables::at_env`.
        let task = self.adapter.host().spawn.spawn("sink-feed", Box::pin(send));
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
    let hint = error
        .may_be_of_a_row()
        .then(|| "The sink goes on when its relation can be read again.".to_owned());
    Failure {
        message: format!("cannot read the changes: {}", error.message),
        hint: hint.or_else(|| error.hint.clone()),
        kind: FailureKind::Transient,
    }
}
