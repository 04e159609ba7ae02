//! Decodes messages into the next batch.
//!
//! Each table has offsets of its own, which move together with its changes. So a batch is valid at
//! every moment, even in the middle of a message that only some tables have seen.

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use connect::{Failure, FailureKind, Run, TableId, gathering};
use formats::{Decoded, Decoder, Registered};
use host::{BoxFuture, Clock};
use repr::{Datum, Feature, Level, PgTimestamp, Row};

use super::compaction::{Compaction, OffsetGap};
use super::topic::Gap;
use super::{Position, Reader, Source, Table};
use crate::native::{Item, Message};
use crate::{format_failure, permanent};

/// A batch takes no more messages once it has this size.
const BATCH_BYTES: usize = 1 << 20;
/// Overhead of a row in a batch. It also limits the number of small rows.
const ROW_BYTES: usize = 32;
/// How many schemas that cannot be used are remembered for a table, so that their messages cost no
/// request.
const UNUSABLE_MAX: usize = 1000;
/// A row has to fit into one entry of the database's log, which has 16 MiB, together with some
/// others.
const ROW_BYTES_MAX: usize = 15 << 20;
/// How much of a key or a value, and of the reason, a row of errors keeps. Together they stay below
/// [`ROW_BYTES_MAX`].
const KEPT_BYTES_MAX: usize = 7 << 20;
const WHY_BYTES_MAX: usize = 64 << 10;

/// Why nothing can follow a batch.
#[derive(Clone)]
pub(super) enum Stop {
    Failed(Failure),
    Gap(Gap),
}

/// Changes, and the position behind them.
pub(super) struct Batch {
    pub changes: Vec<Changes>,
    pub position: Position,
}

/// A batch's changes to one table.
pub(super) struct Changes {
    pub table: TableId,
    pub errors_into: Option<TableId>,
    /// Both tables are emptied first.
    pub is_new: bool,
    pub appended: Vec<Row>,
    /// The last row of each key.
    pub keyed: BTreeMap<Row, Option<Row>>,
    pub errors: Vec<Row>,
}

impl Changes {
    fn new(table: TableId, errors_into: Option<TableId>, is_new: bool) -> Changes {
        Changes {
            table,
            errors_into,
            is_new,
            appended: vec![],
            keyed: BTreeMap::new(),
            errors: vec![],
        }
    }
}

pub(super) struct BatchCollector<'a> {
    pub compaction: Compaction,
    topic: &'a str,
    level: Level,
    clock: &'a dyn Clock,
    reader: Reader,
    /// An item leaves only when all tables have it.
    waiting: VecDeque<Item>,
    tables: Vec<Follower<'a>>,
    position: Position,
    bytes: usize,
    bytes_max: usize,
    stop: Option<Stop>,
    has_read: bool,
    messages: u64,
    message_bytes: u64,
}

/// A table that follows the topic.
struct Follower<'a> {
    table: &'a Table,
    decoder: Decoder,
    unusable: BTreeMap<u32, formats::Error>,
    /// The request for a schema with its id. It outlives a step that is dropped, or a slow registry
    /// would never get to answer.
    request: Option<(u32, Request<'a>)>,
    changes: Changes,
}

type Request<'a> = BoxFuture<'a, Result<Option<Registered>, Failure>>;

/// Why a message does not decode.
struct Undecodable {
    why: String,
    hint: Option<String>,
}

impl From<formats::Error> for Undecodable {
    fn from(error: formats::Error) -> Undecodable {
        Undecodable {
            why: error.to_string(),
            hint: error.hint(),
        }
    }
}

impl<'a> BatchCollector<'a> {
    pub(super) fn new(
        source: &'a Source,
        position: Position,
        new: &[TableId],
        reader: Reader,
        compaction: Compaction,
        clock: &'a dyn Clock,
    ) -> Result<BatchCollector<'a>, Failure> {
        let follower = |id: &TableId| {
            let follower = Follower::new(*id, &source.tables[id], new.contains(id));
            follower.map_err(|failure| Failure {
                kind: FailureKind::Tables(vec![*id]),
                ..failure
            })
        };
        let tables = position.tables.keys().map(follower);
        Ok(BatchCollector {
            compaction,
            topic: &source.topic,
            level: source.level,
            clock,
            reader,
            waiting: VecDeque::new(),
            tables: tables.collect::<Result<_, _>>()?,
            position,
            bytes: 0,
            bytes_max: BATCH_BYTES,
            stop: None,
            has_read: false,
            messages: 0,
            message_bytes: 0,
        })
    }

    /// Whether the batch should be committed now. Offsets that have moved without messages can
    /// wait.
    pub(super) fn is_ready(&self) -> bool {
        let is_new = |follower: &Follower<'_>| follower.changes.is_new;
        self.bytes > 0 || self.stop.is_some() || self.tables.iter().any(is_new)
    }

    pub(super) fn has_room(&self) -> bool {
        self.bytes < self.bytes_max && self.stop.is_none()
    }

    /// Reads on while the database wants the batch to [gather](gathering).
    pub(super) async fn gather(&mut self, run: Run<'_>) {
        let Run {
            target,
            status,
            clock,
        } = run;
        self.bytes_max = gathering::batch_bytes(target, BATCH_BYTES);
        while self.has_room()
            && let until @ Some(_) = gathering::waits_until(target, status, &**clock, self.bytes)
        {
            tokio::select! {
                biased;
                () = gathering::ended(until, status, &**clock) => {}
                () = self.step() => {}
            }
        }
    }

    /// Whether reading and decoding have been seen to work.
    pub(super) fn works(&self) -> bool {
        self.has_read && self.stop.is_none()
    }

    pub(super) fn message_bytes_mean(&self) -> Option<u64> {
        self.message_bytes.checked_div(self.messages)
    }

    pub(super) fn position(&self) -> &Position {
        &self.position
    }

    pub(super) fn gap(&self) -> Option<Gap> {
        match self.stop {
            Some(Stop::Gap(gap)) => Some(gap),
            Some(Stop::Failed(_)) | None => None,
        }
    }

    /// The batch, and what ends the run after it.
    pub(super) fn take(&mut self) -> (Batch, Option<Stop>) {
        let take = |Follower { changes, .. }: &mut Follower<'_>| {
            let empty = Changes::new(changes.table, changes.errors_into, false);
            mem::replace(changes, empty)
        };
        self.bytes = 0;
        let Position {
            tables,
            current_as_of_ms,
            ..
        } = &mut self.position;
        for (follower, (id, next)) in self.tables.iter().zip(&*tables) {
            if follower.table.has_key() {
                let stored_ms = current_as_of_ms.get(id).copied();
                let time = self.compaction.advance(stored_ms, next);
                current_as_of_ms.extend(time.map(|ms| (*id, ms)));
            }
        }
        let mut position = self.position.clone();
        if !self.level.has(Feature::CompactedTopicLag) {
            position.current_as_of_ms.clear();
        }
        let batch = Batch {
            changes: self.tables.iter_mut().map(take).collect(),
            position,
        };
        (batch, self.stop.clone())
    }

    /// Waits for some items, and adds them while there is room. Cancel-safe.
    pub(super) async fn step(&mut self) {
        if let Err(failure) = self.try_step().await {
            self.stop = Some(Stop::Failed(failure));
        }
    }

    async fn try_step(&mut self) -> Result<(), Failure> {
        if self.waiting.is_empty() {
            self.waiting = self.reader.next().await?;
        }
        while let Some(item) = self.waiting.front().filter(|_| self.bytes < self.bytes_max) {
            self.check_skipped(item)?;
            let tables = self.tables.iter_mut();
            let tables = tables.zip(self.position.tables.values_mut());
            match item {
                Item::Message(message) => {
                    for (follower, next) in tables {
                        let next = &mut next[index(message.partition)];
                        if message.offset >= *next {
                            self.bytes += ROW_BYTES + follower.add(self.topic, message).await?;
                            *next = message.offset.saturating_add(1);
                        }
                    }
                    self.messages += 1;
                    self.message_bytes += message.bytes() as u64;
                }
                // Otherwise the deletion of a last mark of a transaction would look like a loss.
                Item::End { partition, offset } => {
                    for (_, next) in tables {
                        let next = &mut next[index(*partition)];
                        *next = (*next).max(*offset);
                    }
                }
                &Item::OutOfRange { partition, offset } => {
                    let partition = index(partition);
                    self.stop = Some(Stop::Gap(Gap { partition, offset }));
                    return Ok(());
                }
            }
            self.waiting.pop_front();
            self.has_read = true;
        }
        Ok(())
    }

    /// Fails if the offsets between a table and an item may have had a tombstone.
    fn check_skipped(&self, item: &Item) -> Result<(), Failure> {
        let (partition, offset, timestamp_ms) = match item {
            Item::Message(message) => (message.partition, message.offset, message.timestamp_ms),
            Item::End { partition, offset } => (*partition, *offset, None),
            Item::OutOfRange { .. } => return Ok(()),
        };
        let partition = index(partition);
        for (follower, (id, next)) in self.tables.iter().zip(&self.position.tables) {
            if next[partition] < offset && follower.table.has_key() {
                let stored_ms = self.position.current_as_of_ms.get(id).copied();
                let skipped = OffsetGap {
                    table: *id,
                    partition,
                    first: next[partition],
                    last: offset - 1,
                    current_as_of_ms: stored_ms.or_else(|| timestamp_ms?.try_into().ok()),
                };
                let now_ms = self.clock.wall_us() / 1000;
                self.compaction.check(self.topic, skipped, now_ms)?;
            }
        }
        Ok(())
    }
}

fn index(partition: i32) -> usize {
    usize::try_from(partition).expect("a partition that is being read")
}

impl<'a> Follower<'a> {
    fn new(id: TableId, table: &'a Table, is_new: bool) -> Result<Follower<'a>, Failure> {
        if let (Some(key), Some(value)) = (&table.key_registry, &table.value_registry)
            && key.url != value.url
        {
            return Err(permanent(
                "keys and values with different schema registries are not supported",
            ));
        }
        Ok(Follower {
            table,
            decoder: Decoder::new(&table.decoding).map_err(format_failure)?,
            unusable: BTreeMap::new(),
            request: None,
            changes: Changes::new(id, table.errors_into, is_new),
        })
    }

    /// Returns how many bytes the batch has grown. The batch changes only after the last wait.
    async fn add(&mut self, topic: &str, message: &Message) -> Result<usize, Failure> {
        let headers = message.headers.iter();
        let headers: Vec<_> = headers
            .map(|(name, value)| (name.as_str(), value.as_deref()))
            .collect();
        let parts = formats::Message {
            key: message.key.as_deref(),
            value: message.value.as_deref(),
            partition: message.partition,
            offset: message.offset,
            timestamp_ms: message.timestamp_ms,
            headers: &headers,
        };
        let mut learned = vec![];
        let undecodable = loop {
            let changes = &mut self.changes;
            let (key, row) = match self.decoder.decode(&parts) {
                Ok(Decoded::Nothing) => return Ok(0),
                Ok(Decoded::Append(row) | Decoded::Put { row, .. })
                    if row.byte_len() > ROW_BYTES_MAX =>
                {
                    let why = format!(
                        "the row has {} bytes, but at most {} MiB are supported",
                        row.byte_len(),
                        ROW_BYTES_MAX >> 20
                    );
                    break Undecodable { why, hint: None };
                }
                Ok(Decoded::Append(row)) => {
                    let bytes = row.byte_len();
                    changes.appended.push(row);
                    return Ok(bytes);
                }
                Ok(Decoded::Put { key, row }) => (key, Some(row)),
                Ok(Decoded::Delete { key }) => (key, None),
                Ok(Decoded::NeedsSchema(id)) if learned.contains(&id) => {
                    let why = format!("schema {id} does not fit the format of the table");
                    break Undecodable { why, hint: None };
                }
                Ok(Decoded::NeedsSchema(id)) => match self.learn(id).await? {
                    Ok(()) => {
                        learned.push(id);
                        continue;
                    }
                    Err(undecodable) => break undecodable,
                },
                Err(error) => break error.into(),
            };
            let bytes = key.byte_len() + row.as_ref().map_or(0, |row| row.byte_len());
            changes.keyed.insert(key, row);
            return Ok(bytes);
        };
        self.reject(topic, message, undecodable)
    }

    /// The outer error is the registry's fault, the inner one that of the message.
    async fn learn(&mut self, id: u32) -> Result<Result<(), Undecodable>, Failure> {
        if let Some(error) = self.unusable.get(&id) {
            return Ok(Err(error.clone().into()));
        }
        let table = self.table;
        let registry = table.value_registry.as_ref();
        let registry = registry.or(table.key_registry.as_ref());
        let registry = registry.ok_or_else(|| permanent("the table has no schema registry"))?;
        self.request.take_if(|(asked, _)| *asked != id);
        let (_, request) =
            (self.request).get_or_insert_with(|| (id, Box::pin(registry.schema(id))));
        let answer = request.await;
        self.request = None;
        let Some(schema) = answer? else {
            let why = format!("the schema registry has no schema {id}");
            return Ok(Err(Undecodable { why, hint: None }));
        };
        let added = self.decoder.add_schema(id, &schema);
        if let Err(error) = &added
            && self.unusable.len() < UNUSABLE_MAX
        {
            self.unusable.insert(id, error.clone());
        }
        Ok(added.map_err(Undecodable::from))
    }

    fn reject(
        &mut self,
        topic: &str,
        message: &Message,
        Undecodable { mut why, hint }: Undecodable,
    ) -> Result<usize, Failure> {
        let Message {
            partition, offset, ..
        } = message;
        if self.table.errors_into.is_none() {
            let kind = FailureKind::Tables(vec![self.changes.table]);
            let message =
                format!("topic \"{topic}\", partition {partition}, offset {offset}: {why}");
            let general = "To go on after such messages, create the table again with ERRORS INTO.";
            let hint = hint.map_or(general.to_owned(), |hint| format!("{hint} {general}"));
            return Err(Failure::new(kind, message).with_hint(hint));
        }
        let micros = message.timestamp_ms.and_then(|ms| ms.checked_mul(1000));
        let timestamp = micros.and_then(|micros| PgTimestamp::from_unix_micros(micros).ok());
        why.truncate(why.floor_char_boundary(WHY_BYTES_MAX));
        let [key, value] =
            [("key", &message.key), ("value", &message.value)].map(|(part, bytes)| {
                match bytes.as_deref() {
                    None => Datum::Null,
                    Some(bytes) if bytes.len() <= KEPT_BYTES_MAX => Datum::Bytes(bytes),
                    Some(bytes) => {
                        why += &format!(" (the {part} is cut: it has {} bytes)", bytes.len());
                        Datum::Bytes(&bytes[..KEPT_BYTES_MAX])
                    }
                }
            });
        let row = Row::pack_slice(&[
            Datum::Int32(*partition),
            Datum::Int64(*offset),
            timestamp.map_or(Datum::Null, Datum::Timestamp),
            key,
            value,
            Datum::String(&why),
        ]);
        let bytes = row.byte_len();
        self.changes.errors.push(row);
        Ok(bytes)
    }
}
