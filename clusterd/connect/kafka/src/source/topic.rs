//! Makes sure that the topic is the one that the tables have read, and that it has what they need
//! next.

use catalog::topic::Start;
use connect::{Failure, FailureKind, TableId};
use host::Clock;

use super::{Position, Source};
use crate::brokers::missing;
use crate::native::{Client, Config, OffsetSpec, Topic};
use crate::worker::Worker;
use crate::{ids_differ, permanent, transient};

pub(super) const REFRESH: &str =
    "ALTER SOURCE ... REFRESH empties the tables and reads what the topic has now.";
const REFRESH_TABLE: &str =
    "ALTER SOURCE ... REFRESH TABLE empties the table and reads what the topic has now.";

/// An offset that a fetch has not found. See [`crate::native::Item::OutOfRange`].
#[derive(Clone, Copy)]
pub(super) struct Gap {
    pub partition: usize,
    pub offset: i64,
}

/// Where the partitions ended.
#[derive(Clone)]
pub(super) struct Ends {
    pub offsets: Vec<i64>,
    /// All later messages were written after this time.
    pub asked_ms: u64,
}

/// Asks the brokers about the topic. It has a client of its own, whose questions do not wait behind
/// fetches.
pub(super) struct Inspector<'a> {
    client: Worker<Client>,
    name: &'a str,
    clock: &'a dyn Clock,
}

impl<'a> Inspector<'a> {
    pub(super) async fn start(
        source: &'a Source,
        clock: &'a dyn Clock,
    ) -> Result<Inspector<'a>, Failure> {
        Ok(Inspector {
            client: source.brokers.inspector().await?,
            name: &source.topic,
            clock,
        })
    }

    /// Where all tables go on or begin, and where the partitions end.
    pub(super) async fn begin(
        &self,
        mut position: Position,
        new: &[TableId],
        start: &Start,
    ) -> Result<(Position, Ends), Failure> {
        let asked_ms = self.clock.wall_us() / 1000;
        let topic = self.topic().await?;
        let cluster = self.client.call(|client| Ok(client.cluster_id())).await?;
        if ids_differ(&position.cluster, &cluster) {
            let message =
                "the brokers belong to another cluster than the one that the source has read";
            return Err(
                permanent(message).with_hint(format!("Correct the connection. Or: {REFRESH}"))
            );
        }
        self.check_identity(&position, &topic)?;
        let oldest = self.offsets(&topic, OffsetSpec::Oldest).await?;
        let ends = self.offsets(&topic, OffsetSpec::End).await?;
        for next in position.tables.values_mut() {
            // All messages of a partition that was added are new.
            next.resize(topic.partitions, 0);
        }
        self.check_ends(&position, &ends)?;
        for (partition, oldest) in oldest.iter().enumerate() {
            self.check_oldest(&position, partition, *oldest)?;
        }
        if !new.is_empty() {
            let first = self.first(start, &topic, oldest, &ends).await?;
            let tables = new.iter().map(|id| (*id, first.clone()));
            position.tables.extend(tables);
        }
        position.cluster = cluster.or(position.cluster);
        position.topic = topic.id.or(position.topic);
        Ok((
            position,
            Ends {
                offsets: ends,
                asked_ms,
            },
        ))
    }

    /// Fails if the topic is another one by now. Returns where its partitions end, if that is
    /// wanted.
    pub(super) async fn verify(
        &self,
        position: &Position,
        wants_ends: bool,
    ) -> Result<Option<Ends>, Failure> {
        let asked_ms = self.clock.wall_us() / 1000;
        let topic = self.topic().await?;
        self.check_identity(position, &topic)?;
        if !wants_ends {
            return Ok(None);
        }
        let ends = self.offsets(&topic, OffsetSpec::End).await?;
        self.check_ends(position, &ends)?;
        Ok(Some(Ends {
            offsets: ends,
            asked_ms,
        }))
    }

    pub(super) async fn config(&self) -> Result<Config, Failure> {
        let name = self.name.to_owned();
        self.client.call(move |client| client.config(&name)).await
    }

    /// Fails the tables that a gap concerns.
    pub(super) async fn explain(&self, position: &Position, gap: Gap) -> Failure {
        let (name, Gap { partition, offset }) = (self.name, gap);
        let place = format!("partition {partition} of topic \"{name}\"");
        if offset < 0 {
            let message = format!("{place} has lost messages that the source has read");
            return all_spoiled(position, message);
        }
        let message = format!("{place} no longer has offset {offset}, which the source needs next");
        let oldest = async {
            let topic = self.topic().await?;
            self.check_identity(position, &topic)?;
            Ok::<_, Failure>(self.offsets(&topic, OffsetSpec::Oldest).await?[partition])
        };
        match oldest.await {
            Ok(oldest) if offset < oldest => {
                let expired = self.check_oldest(position, partition, oldest);
                expired.err().unwrap_or_else(|| transient(message))
            }
            // The offset is beyond the end, and no table is before it.
            Ok(_) => all_spoiled(position, message),
            Err(failure) if matches!(failure.kind, FailureKind::Tables(_)) => failure,
            // The next start looks at the tables that are further.
            Err(failure) => match position.tables_before(partition, offset.saturating_add(1)) {
                tables if tables.is_empty() => failure,
                tables => spoiled(tables, message),
            },
        }
    }

    /// Fails the tables that need messages which have expired.
    fn check_oldest(
        &self,
        position: &Position,
        partition: usize,
        oldest: i64,
    ) -> Result<(), Failure> {
        let tables = position.tables_before(partition, oldest);
        let Some(first) = tables.iter().map(|id| position.tables[id][partition]).min() else {
            return Ok(());
        };
        let message = format!(
            "offsets {first} to {} of partition {partition} of topic \"{}\" were deleted before the source has read them",
            oldest - 1,
            self.name
        );
        Err(spoiled(tables, message))
    }

    /// The start offsets of a new table. Messages that are already deleted are skipped; otherwise
    /// REFRESH could not help.
    async fn first(
        &self,
        start: &Start,
        topic: &Topic,
        mut first: Vec<i64>,
        ends: &[i64],
    ) -> Result<Vec<i64>, Failure> {
        let wanted = match start {
            Start::Earliest => vec![],
            Start::Offsets(offsets) => {
                self.check_start(offsets, ends)?;
                offsets.clone()
            }
            Start::Timestamp(ms) => {
                let found = self.offsets(topic, OffsetSpec::Time(*ms)).await?;
                // A message that has arrived since `ends` is read in any case.
                let or_end =
                    |(found, end): (i64, &i64)| if found < 0 { *end } else { found.min(*end) };
                found.into_iter().zip(ends).map(or_end).collect()
            }
        };
        for (first, wanted) in first.iter_mut().zip(wanted) {
            *first = wanted.max(*first);
        }
        Ok(first)
    }

    fn check_start(&self, offsets: &[i64], ends: &[i64]) -> Result<(), Failure> {
        let name = self.name;
        let beyond = offsets.iter().zip(ends).position(|(at, end)| at > end);
        let message = match beyond {
            Some(at) => format!(
                "START OFFSET {} is beyond the end of partition {at} of topic \"{name}\", which is {}",
                offsets[at], ends[at]
            ),
            None if offsets.len() > ends.len() => format!(
                "START OFFSET has {} offsets, but topic \"{name}\" has {} partitions",
                offsets.len(),
                ends.len()
            ),
            None => return Ok(()),
        };
        Err(permanent(message).with_hint("Create the source again with other offsets."))
    }

    fn check_identity(&self, position: &Position, topic: &Topic) -> Result<(), Failure> {
        let name = self.name;
        let has_shrunk = topic.partitions < position.partitions();
        let is_same = position.topic.is_some() && position.topic == topic.id;
        if has_shrunk && is_same {
            // Brokers learn of a new partition one after another.
            return Err(transient(format!(
                "a broker does not know all partitions of topic \"{name}\""
            )));
        }
        if has_shrunk || ids_differ(&position.topic, &topic.id) {
            let message = format!("topic \"{name}\" was deleted and created again");
            return Err(all_spoiled(position, message));
        }
        Ok(())
    }

    /// Stands in for the id of a topic. With one, only a fetch decides that an offset is gone: some
    /// brokers report ends that are too low.
    fn check_ends(&self, position: &Position, ends: &[i64]) -> Result<(), Failure> {
        if position.topic.is_some() {
            return Ok(());
        }
        for next in position.tables.values() {
            if let Some(at) = next.iter().zip(ends).position(|(next, end)| next > end) {
                let message = format!(
                    "partition {at} of topic \"{}\" ends at offset {}, but the source has read up to {}: the topic has lost messages, or was created again",
                    self.name, ends[at], next[at]
                );
                return Err(all_spoiled(position, message));
            }
        }
        Ok(())
    }

    async fn topic(&self) -> Result<Topic, Failure> {
        let name = self.name.to_owned();
        let found = self.client.call(move |client| client.topic(&name)).await?;
        found.ok_or_else(|| missing(self.name))
    }

    async fn offsets(&self, topic: &Topic, place: OffsetSpec) -> Result<Vec<i64>, Failure> {
        let (name, partitions) = (self.name.to_owned(), topic.partitions);
        let ask = move |client: &mut Client| client.offsets(&name, partitions, place);
        self.client.call(ask).await
    }
}

fn spoiled(tables: Vec<TableId>, message: String) -> Failure {
    Failure::new(FailureKind::Tables(tables), message).with_hint(REFRESH_TABLE)
}

/// The failure of tables is stored. That of a source is not, and its next runner would see nothing
/// wrong once the topic has grown.
fn all_spoiled(position: &Position, message: String) -> Failure {
    spoiled(position.tables.keys().copied().collect(), message).with_hint(REFRESH)
}
