//! Tables that follow a topic.

mod batch_collector;
mod compaction;
mod position;
mod progress;
mod reader;
mod topic;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use catalog::Column;
use catalog::topic::{Decoding, Envelope, Start};
use connect::recency::{RecencyRound, beside};
use connect::{
    Claim, Connector, Failure, FailureKind, FollowOutcome, Run, TableChanges, TableId, Target,
};
use host::BoxFuture;
use repr::{Level, Row, SqlType};
use tokio::sync::watch::Sender;

use self::batch_collector::{Batch, BatchCollector, Changes, Stop};
use self::compaction::Compaction;
use self::position::Position;
use self::progress::Progress;
use self::reader::Reader;
use self::topic::Inspector;
use crate::native::Config;
use crate::{Brokers, Registry};

/// How often the source asks where the topic ends.
const SURVEY_PERIOD: Duration = Duration::from_secs(1);
/// How often it asks whether the topic is compacted.
const CONFIG_PERIOD: Duration = Duration::from_secs(30);

/// A topic and the tables that it fills.
pub struct Source {
    pub brokers: Brokers,
    pub topic: String,
    pub start: Start,
    /// Without the tables for errors.
    pub tables: BTreeMap<TableId, Table>,
    /// The feature level, which decides the fields that the position may have.
    pub level: Level,
}

/// How one table reads the topic.
pub struct Table {
    pub decoding: Decoding,
    /// If both registries are given, they have the same URL: a decoder knows schemas by their ids
    /// alone.
    pub key_registry: Option<Registry>,
    pub value_registry: Option<Registry>,
    /// A table with [`error_columns`] for messages that do not decode. Without it such a message
    /// fails the table.
    pub errors_into: Option<TableId>,
}

impl Table {
    /// Whether a tombstone deletes a row.
    fn has_key(&self) -> bool {
        self.decoding.envelope != Envelope::None
    }
}

/// The columns of a table for errors. It has no key.
pub fn error_columns() -> Vec<Column> {
    let column = |(name, ty, nullable): (&str, SqlType, bool)| Column {
        name: name.to_owned(),
        ty,
        nullable,
    };
    let columns = [
        ("partition", SqlType::Int32, false),
        ("offset", SqlType::Int64, false),
        ("timestamp", SqlType::Timestamp(None), true),
        ("key", SqlType::Bytea, true),
        ("value", SqlType::Bytea, true),
        ("error", SqlType::Text, false),
    ];
    columns.into_iter().map(column).collect()
}

impl Connector for Source {
    fn follow<'a>(
        &'a self,
        run: Run<'a>,
        claim: &'a mut Claim,
    ) -> BoxFuture<'a, Result<FollowOutcome, Failure>> {
        Box::pin(async move {
            let committed = Sender::new(None);
            beside(
                self.stream(run, claim, &committed),
                self.serve_recency(run, &committed),
            )
            .await
        })
    }
}

impl Source {
    /// Answers [requests for recency](connect::recency).
    async fn serve_recency(
        &self,
        run: Run<'_>,
        committed: &Sender<Option<Position>>,
    ) -> Infallible {
        let mut kept = None;
        loop {
            let round = RecencyRound::next(run.status).await;
            let catch_up = async {
                let inspector = match kept.take() {
                    Some(inspector) => inspector,
                    None => Inspector::start(self, &**run.clock).await?,
                };
                let mut positions = committed.subscribe();
                let position = positions
                    .wait_for(Option::is_some)
                    .await
                    .expect("the sender is borrowed")
                    .clone();
                let ends = inspector
                    .verify(&position.unwrap_or_default(), true)
                    .await?
                    .expect("the ends were wanted")
                    .offsets;
                kept = Some(inspector);
                let has_ends = |position: &Option<Position>| {
                    position
                        .as_ref()
                        .is_some_and(|position| progress::behind(position, &ends) == 0)
                };
                drop(
                    positions
                        .wait_for(has_ends)
                        .await
                        .expect("the sender is borrowed"),
                );
                Ok::<_, Failure>(())
            };
            round.finish(catch_up.await, &**run.clock).await;
        }
    }

    async fn stream(
        &self,
        run: Run<'_>,
        claim: &mut Claim,
        committed: &Sender<Option<Position>>,
    ) -> Result<FollowOutcome, Failure> {
        let followed = self.tables.keys().filter(|id| !claim.failed.contains(id));
        let (old, new): (Vec<TableId>, Vec<TableId>) =
            followed.partition(|id| claim.copied.contains(id));
        if old.is_empty() && new.is_empty() {
            return Ok(FollowOutcome::Nothing);
        }
        let stored = Position::stored(claim, &old)?;
        let inspector = Inspector::start(self, &**run.clock).await?;
        let (mut position, ends) = inspector.begin(stored, &new, &self.start).await?;
        let keyed = new.iter().filter(|id| self.tables[*id].has_key());
        (position.current_as_of_ms).extend(keyed.map(|id| (*id, ends.asked_ms)));
        let has_keys = position.tables.keys().any(|id| self.tables[id].has_key());
        let config = if has_keys {
            inspector.config().await?
        } else {
            Config::Absent
        };
        let reader = Reader::start(self, position.least()).await?;
        let mut progress = Progress::new(run, &position, ends.offsets.clone());
        let mut backlog = Some(ends.offsets.clone());
        let compaction = Compaction::new(config, ends);
        let mut gather =
            BatchCollector::new(self, position, &new, reader, compaction, &**run.clock)?;
        let mut config_at = run.clock.now() + CONFIG_PERIOD;
        let mut survey_at = run.clock.now() + SURVEY_PERIOD;
        loop {
            let mut due = run.clock.sleep_until(survey_at);
            while !gather.is_ready() {
                tokio::select! {
                    biased;
                    () = &mut due => break,
                    () = gather.step() => progress.note_reading(&gather),
                }
            }
            gather.gather(run).await;
            let is_due = run.clock.now() >= survey_at;
            let (batch, stop) = gather.take();
            // The messages were read before this question, so they are those of the right topic.
            let finish = async {
                let ends = inspector.verify(&batch.position, is_due).await?;
                let position = batch.position.clone();
                let counts = commit(run.target, claim, batch).await?;
                if backlog
                    .take_if(|ends| progress::behind(&position, ends) == 0)
                    .is_some()
                {
                    run.target.caught_up().await?;
                }
                Ok::<_, Failure>((position, ends, counts))
            };
            let finished = {
                let mut finish = pin!(finish);
                loop {
                    tokio::select! {
                        biased;
                        finished = &mut finish => break finished,
                        () = gather.step(), if stop.is_none() && gather.has_room() => {}
                    }
                }
            };
            let (position, ends, counts) = match (finished, gather.gap()) {
                // The next attempt might not see the gap again.
                (
                    Err(Failure {
                        kind: FailureKind::Transient | FailureKind::Full,
                        ..
                    }),
                    Some(gap),
                ) => {
                    return Err(inspector.explain(gather.position(), gap).await);
                }
                (finished, _) => finished?,
            };
            let ends = ends.map(|ends| {
                gather.compaction.note(ends.clone());
                ends.offsets
            });
            let has_grown = ends
                .as_ref()
                .is_some_and(|ends| ends.len() > position.partitions());
            committed.send_replace(Some(position.clone()));
            progress.note_commit(&position, ends, counts, gather.message_bytes_mean());
            match stop {
                Some(Stop::Failed(failure)) => return Err(failure),
                Some(Stop::Gap(gap)) => return Err(inspector.explain(&position, gap).await),
                None if has_grown && gather.gap().is_none() => return Ok(FollowOutcome::Again),
                None => progress.note_reading(&gather),
            }
            if is_due {
                survey_at = run.clock.now() + SURVEY_PERIOD;
            }
            // An error here must not hide a gap that has been found.
            if has_keys && run.clock.now() >= config_at && gather.gap().is_none() {
                gather.compaction.set_config(inspector.config().await?);
                config_at = run.clock.now() + CONFIG_PERIOD;
            }
        }
    }
}

/// Commits a batch, unless it changes nothing. Returns the number of rows and their bytes.
async fn commit(
    target: &dyn Target,
    claim: &mut Claim,
    batch: Batch,
) -> Result<(u64, u64), Failure> {
    let (mut all, mut copied) = (vec![], vec![]);
    for changes in batch.changes {
        if changes.is_new {
            copied.push(changes.table);
        }
        all.extend(difference(target, changes).await?);
    }
    let position = batch.position.to_string();
    if all.is_empty() && claim.position.as_ref() == Some(&position) {
        return Ok((0, 0));
    }
    let rows = all.iter().flat_map(|changes| &changes.rows);
    let counts = rows.fold((0, 0), |(rows, bytes), (row, _)| {
        (rows + 1, bytes + row.byte_len() as u64)
    });
    target.commit(all, position.clone(), copied.clone()).await?;
    claim.position = Some(position);
    claim.copied.extend(copied);
    Ok(counts)
}

/// The changes to a table and to its error table.
async fn difference(target: &dyn Target, changes: Changes) -> Result<Vec<TableChanges>, Failure> {
    let Changes {
        table,
        errors_into,
        is_new,
        appended,
        keyed,
        errors,
    } = changes;
    let added = |rows: Vec<Row>| rows.into_iter().map(|row| (row, 1)).collect::<Vec<_>>();
    let mut rows = added(appended);
    let (keys, new): (Vec<Row>, Vec<Option<Row>>) = keyed.into_iter().unzip();
    let old = if is_new || keys.is_empty() {
        vec![None; keys.len()]
    } else {
        target.lookup_all(table, &keys).await?
    };
    assert_eq!(old.len(), new.len(), "an answer for each key");
    for (old, new) in old.into_iter().zip(new).filter(|(old, new)| old != new) {
        rows.extend(old.map(|row| (row, -1)));
        rows.extend(new.map(|row| (row, 1)));
    }
    let both = [
        Some((table, rows)),
        errors_into.map(|id| (id, added(errors))),
    ];
    let both = both.into_iter().flatten();
    let changed = both.filter(|(_, rows)| is_new || !rows.is_empty());
    let changes = |(table, rows)| TableChanges {
        table,
        truncate: is_new,
        rows,
    };
    Ok(changed.map(changes).collect())
}
