//! Snapshots: the whole state as a stream of bytes.
//!
//! A stream is a sequence of frames. Each frame is a length (4 bytes, little-endian) and an encoded
//! [`Frame`]: the header, catalog items, nodes, sessions, the rows of each shard in order, split
//! into frames of about a megabyte, and staged chunks. The last frame contains a checksum of all
//! frames before it. Times before the shard's since are written as since, so that nodes with equal
//! states write equal bytes.

mod read;
mod rows;
mod stored_catalog;

use super::key_uses::{KeyUse, TableUse};
use super::locks::{Owner, Waiting};
use super::manifest::ManifestRules;
use super::members::{LeavingReplicas, Locations, Members, Pool};
use super::{SequenceValue, State};
use crate::audit::AuditEvent;
use crate::command::{Outcome, Write as RowWrite};
use crate::keys::Keys;
use crate::node::{Authority, ProcessNodes};
use catalog::access::RoleGraph;
use catalog::external::External;
use catalog::functions::UserFunction;
use catalog::grants::Grants;
use catalog::logins::Logins;
use catalog::replacement::Replacements;
use catalog::replan::Replans;
use catalog::rules::Rule;
use catalog::security::RelationSecurity;
use catalog::session::{Gateway, Session};
use catalog::settings::SessionSettings;
use catalog::size::ClusterSize;
use catalog::temporary::Temporary;
use catalog::types::UserType;
use catalog::{Item, ItemProperties, Retention, Subject};
use fault_injection::Bug;
use repr::{ClusterId, Diff, Feature, GlobalId, Level, NodeId, Row, ShardId, Timestamp};
use rows::RowsFrame;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::sync::Arc;
use stored_catalog::CatalogHeader;
use table_engine::shard::{Cursor, StoredHeader, TreeKey};
use table_engine::shard::{Layout, Shard};
use thiserror::Error;
use xxhash_rust::xxh3::Xxh3;

/// Version of the encoding of frames; enums in it are append-only.
const SNAPSHOT_VERSION: u8 = 1;
/// Frames of items and rows are closed when they reach about this size.
const FRAME_BYTES: usize = 1 << 20;
/// Maximum size of a frame: one row, item or staged chunk fits.
const FRAME_BYTES_MAX: usize = 64 << 20;
/// Sessions per frame.
const FRAME_SESSIONS: usize = 4096;
/// Keys per frame of uses.
const FRAME_KEYS: usize = 1 << 16;
/// Sessions with locks per frame.
const FRAME_OWNERS: usize = 64;
/// Updates of one row per frame. With retained history a row can have millions.
const FRAME_UPDATES: usize = if cfg!(test) { 64 } else { 1 << 16 };
/// Parts per frame.
const FRAME_PARTS: usize = 4096;
/// The approximate size of a part's record in a snapshot.
const PART_BYTES: u64 = 160;
/// Tables per frame of rules.
const FRAME_TABLES: usize = 64;

/// Why a snapshot could not be written or read.
#[derive(Debug, Error)]
pub enum SnapshotError {
    #[error("snapshot: {0}")]
    Io(#[from] io::Error),
    #[error("snapshot: {0}")]
    Codec(#[from] repr::codec::CodecError),
    #[error("snapshot is damaged: {0}")]
    Damaged(&'static str),
}

/// One frame.
#[derive(Serialize, Deserialize)]
enum Frame {
    Header(Box<Header>),
    Items(Vec<Arc<Item>>),
    Sessions(Vec<(Session, u64, Outcome)>),
    /// Written by older releases, before the shards.
    Staged {
        session: Session,
        seq: u64,
        writes: Vec<RowWrite>,
    },
    /// Followed by the rows of the shard.
    Shard(ShardHeader),
    /// Written by [`RowsFrame`].
    Rows(Vec<RowUpdates>),
    End {
        checksum: u64,
    },
    /// Followed by what the attempt has staged for each shard. Comes after the shards.
    StagedAttempt {
        session: Session,
        seq: u64,
        chunks: u32,
        bytes: u64,
    },
    /// Followed by its rows, all at time 0.
    StagedShard {
        shard: ShardId,
        known: bool,
        truncate: bool,
    },
    /// Left out if empty.
    Members(Box<Members>),
    /// The leaving replicas, if there are any. Comes after the members.
    Leaving(LeavingReplicas),
    /// The PLACEMENT of each CLUSTER that has one, if there are any.
    AllowedNodes(BTreeMap<ClusterId, BTreeSet<NodeId>>),
    /// `Catalog::level`, if above 0.
    Level(Level),
    /// `Catalog::replans`, if not empty.
    Replans(Arc<Replans>),
    /// How much more than the limit the attempt may stage, if anything. Comes after its
    /// [`Frame::StagedAttempt`].
    StagedAllowance {
        bytes: u64,
    },
    /// The layouts of tables that got more columns, if there are any. Comes before the shards.
    Layouts(BTreeMap<ShardId, Layout>),
    /// How far the sequences have come, if there are any.
    Sequences(Arc<BTreeMap<GlobalId, SequenceValue>>),
    /// Some of `Catalog::rules`, if there are any.
    Rules(Vec<(GlobalId, Vec<Rule>)>),
    /// The indexes with [`ItemProperties::is_narrow`], if there are any.
    NarrowIndexes(BTreeSet<GlobalId>),
    /// `Catalog::comments`, in several frames if there are many.
    Comments(Vec<(Subject, String)>),
    /// When keys that foreign keys refer to were last used, if any were.
    TableUses(BTreeMap<ShardId, TableUse>),
    KeyUses(Vec<KeyUse>),
    /// Some of the sessions that have locks, if there are any.
    LockOwners(Vec<(Session, Arc<Owner>)>),
    /// Some of the requests for locks that wait, in their order.
    LockRequests(Vec<Arc<Waiting>>),
    /// Some of `Catalog::types`, if there are any.
    Types(Vec<Arc<UserType>>),
    /// `Catalog::temporary`, if there are any.
    Temporary(Arc<Temporary>),
    /// `Catalog::access`, if not empty.
    Access(Arc<RoleGraph>),
    /// [`Members::server_authority`], if there is one. Comes after [`Frame::Members`].
    ServerAuthority(Authority),
    /// `Catalog::grants`, if not empty.
    Grants(Arc<Grants>),
    /// Some of [`State::audit`], with their numbers and times.
    Audit(Vec<(u64, Timestamp, AuditEvent)>),
    /// [`Members::keys`], if there are any. Comes after [`Frame::Members`].
    Keys(Box<Keys>),
    /// `Catalog::settings`, if there are any.
    Settings(Arc<SessionSettings>),
    /// One of `Catalog::externals`.
    External(Arc<External>),
    /// `Catalog::logins`, if not empty.
    Logins(Arc<Logins>),
    /// [`ItemProperties::retention`] of some items.
    Retentions(Vec<(GlobalId, Retention)>),
    /// Updates of the first row of the next [`Frame::Rows`], which has too many for one frame. From
    /// feature level 1 on.
    EarlyUpdates(Vec<(Timestamp, Diff)>),
    /// `Catalog::replacements`, if not empty. From feature level 2 on.
    Replacements(Arc<Replacements>),
    /// One of `Catalog::functions`. From feature level 2 on.
    Function(Arc<UserFunction>),
    /// The PROCESSES of each CLUSTER that has several. From feature level 2 on.
    Processes(BTreeMap<ClusterId, u32>),
    /// [`Members::process_nodes`], if there are any. Comes after [`Frame::Members`].
    ProcessNodes(ProcessNodes),
    /// If not the default. This frame and those below are written from feature level 2 on.
    Manifest(Arc<ManifestRules>),
    /// Comes after the header of a shard that has left memory. `ended`: it is an earlier generation
    /// of the next shard.
    Stored {
        header: StoredHeader,
        ended: Option<Timestamp>,
    },
    /// Starts a tree of that shard.
    Tree(TreeKey),
    /// Some parts of that tree with their holders; `ends`: the last ones of their run.
    Run {
        parts: Vec<(parts::PartRef, BTreeSet<NodeId>)>,
        ends: bool,
    },
    /// The shard's rows so far are sealed. The others follow.
    Sealed,
    /// The SIZE of each CLUSTER that has one, if there are any.
    Sizes(BTreeMap<ClusterId, ClusterSize>),
    /// If there ever was a service. Comes after [`Frame::Members`].
    Pool(Pool),
    /// [`ItemProperties::security`] of one relation.
    Security(GlobalId, Arc<RelationSecurity>),
    /// If a node has a zone or is a preferred leader. Comes after [`Frame::Members`].
    Locations(Locations),
    /// From [`Feature::ItemProperties`] on, instead of the frames of single properties.
    Properties(GlobalId, ItemProperties),
    /// [`Logins::templates`], if there are any. Comes after [`Frame::Logins`].
    Templates(BTreeSet<repr::DatabaseId>),
    /// One of `Catalog::text_objects`. From feature level 4 on.
    TextObject(Arc<catalog::text_objects::TextObject>),
}

/// How many events one frame has.
const EVENTS_AT_ONCE: usize = 500;

/// One row and its updates, sorted by time.
type RowUpdates = (Row, Vec<(Timestamp, Diff)>);

#[derive(Serialize, Deserialize)]
struct Header {
    environment: u128,
    generation: u64,
    applied: u64,
    last_ts: Timestamp,
    read_floor: Timestamp,
    chain: u64,
    stored_bytes: u64,
    catalog: CatalogHeader,
    holds: BTreeMap<ClusterId, (u64, BTreeMap<ShardId, Timestamp>)>,
    leases: BTreeMap<Gateway, Timestamp>,
    gateways: BTreeMap<NodeId, u64>,
    ended: Vec<(u64, Session)>,
    dedup_horizon: u64,
}

#[derive(Serialize, Deserialize)]
struct ShardHeader {
    id: ShardId,
    created: Timestamp,
    last_write: Timestamp,
    rows: u64,
    bytes: u64,
    content: u64,
}

impl State {
    /// Writes the whole state. Later entries can be applied to another clone in the meantime.
    ///
    /// # Errors
    /// If `out` fails.
    pub fn write_snapshot(&self, out: &mut dyn Write) -> Result<(), SnapshotError> {
        let mut frames = Frames {
            out,
            hasher: Xxh3::new(),
            buffer: vec![],
            splits_rows: self.catalog.level.has(Feature::LargeCommands),
        };
        frames.put(&Frame::Header(Box::new(self.header())))?;
        self.write_items(&mut frames)?;
        frames.of_clusters(&self.catalog, Frame::AllowedNodes, |cluster| {
            Some(cluster.allowed_nodes.clone()).filter(|nodes| !nodes.is_empty())
        })?;
        if self.catalog.level > Level::default() {
            frames.put(&Frame::Level(self.catalog.level))?;
        }
        if *self.catalog.replans != Replans::default() {
            frames.put(&Frame::Replans(self.catalog.replans.clone()))?;
        }
        if *self.catalog.replacements != Replacements::default() {
            frames.put(&Frame::Replacements(self.catalog.replacements.clone()))?;
        }
        if !self.sequences.is_empty() {
            frames.put(&Frame::Sequences(self.sequences.clone()))?;
        }
        self.write_rules(&mut frames)?;
        frames.narrow_indexes(&self.catalog)?;
        self.write_comments(&mut frames)?;
        frames.properties(&self.catalog)?;
        self.write_key_uses(&mut frames)?;
        self.write_types(&mut frames)?;
        for function in self.catalog.functions.iter() {
            frames.put(&Frame::Function(Arc::clone(function)))?;
        }
        if !self.catalog.temporary.is_empty() {
            frames.put(&Frame::Temporary(self.catalog.temporary.clone()))?;
        }
        if !self.catalog.access.is_empty() {
            frames.put(&Frame::Access(self.catalog.access.clone()))?;
        }
        if !self.catalog.grants.is_empty() {
            frames.put(&Frame::Grants(self.catalog.grants.clone()))?;
        }
        let events: Vec<_> = self.audit.events().collect();
        for some in events.chunks(EVENTS_AT_ONCE) {
            let some = some.iter();
            let some = some.map(|(number, at, event)| (*number, *at, AuditEvent::clone(event)));
            frames.put(&Frame::Audit(some.collect()))?;
        }
        if !self.catalog.logins.is_empty() {
            frames.put(&Frame::Logins(self.catalog.logins.clone()))?;
        }
        if !self.catalog.logins.templates.is_empty() {
            frames.put(&Frame::Templates(self.catalog.logins.templates.clone()))?;
        }
        if !self.catalog.settings.is_empty() {
            frames.put(&Frame::Settings(self.catalog.settings.clone()))?;
        }
        for object in self.catalog.text_objects.iter() {
            frames.put(&Frame::TextObject(Arc::clone(object)))?;
        }
        for secret in self.catalog.externals.iter() {
            frames.put(&Frame::External(Arc::clone(secret)))?;
        }
        if *self.members != Members::default() {
            frames.put(&Frame::Members(Box::new(Members::clone(&self.members))))?;
        }
        if !self.members.all_leaving().is_empty() {
            frames.put(&Frame::Leaving(self.members.all_leaving().clone()))?;
        }
        frames.of_clusters(&self.catalog, Frame::Processes, |cluster| {
            (cluster.processes > 1).then_some(cluster.processes)
        })?;
        if !self.members.process_nodes().is_empty() {
            frames.put(&Frame::ProcessNodes(self.members.process_nodes().clone()))?;
        }
        frames.of_clusters(&self.catalog, Frame::Sizes, |cluster| cluster.size.clone())?;
        if *self.members.pool() != Pool::default() {
            frames.put(&Frame::Pool(self.members.pool().clone()))?;
        }
        if *self.members.locations() != Locations::default() {
            frames.put(&Frame::Locations(self.members.locations().clone()))?;
        }
        if let Some(authority) = self.members.server_authority() {
            frames.put(&Frame::ServerAuthority(authority.clone()))?;
        }
        if *self.members.keys() != Keys::default() {
            frames.put(&Frame::Keys(Box::new(self.members.keys().clone())))?;
        }
        let sessions: Vec<_> = self
            .sessions
            .live()
            .filter(|_| !Bug::SnapshotLacksOutcomes.is_active())
            .map(|(session, last)| (*session, last.seq, last.outcome.clone()))
            .collect();
        for part in sessions.chunks(FRAME_SESSIONS) {
            frames.put(&Frame::Sessions(part.to_vec()))?;
        }
        let owners: Vec<_> = self.locks.owners().collect();
        for part in owners.chunks(FRAME_OWNERS) {
            frames.put(&Frame::LockOwners(part.to_vec()))?;
        }
        let requests: Vec<_> = self.locks.requests().collect();
        for part in requests.chunks(FRAME_OWNERS) {
            frames.put(&Frame::LockRequests(part.to_vec()))?;
        }
        let layouts = self.shards.values().map(|shard| (shard.id, shard.layout()));
        let layouts = layouts.filter(|(_, layout)| !layout.is_plain());
        let layouts: BTreeMap<_, _> = layouts.map(|(id, layout)| (id, layout.clone())).collect();
        if !layouts.is_empty() {
            frames.put(&Frame::Layouts(layouts))?;
        }
        if *self.manifest.rules != ManifestRules::default() {
            frames.put(&Frame::Manifest(Arc::clone(&self.manifest.rules)))?;
        }
        for shard in self.shards.values() {
            for (ended, earlier) in shard.earlier() {
                frames.shard(self, earlier, Some(*ended))?;
            }
            frames.shard(self, shard, None)?;
        }
        for (session, staged) in self.stages.sessions() {
            frames.put(&Frame::StagedAttempt {
                session: *session,
                seq: staged.seq,
                chunks: staged.chunks,
                bytes: staged.bytes,
            })?;
            if staged.allowance > 0 {
                frames.put(&Frame::StagedAllowance {
                    bytes: staged.allowance,
                })?;
            }
            for shard in staged.shards.values() {
                frames.put(&Frame::StagedShard {
                    shard: shard.updates.id,
                    known: shard.stays_known(),
                    truncate: shard.truncate,
                })?;
                frames.rows(shard.updates.batches(), 0)?;
            }
        }
        frames.end()
    }

    /// The approximate number of bytes that [`State::write_snapshot`] writes. Rather too high,
    /// because history that is no longer readable counts until its batches are merged.
    pub fn snapshot_bytes(&self) -> u64 {
        let rows = self.shards.values().map(|shard| shard.snapshot_bytes());
        let items = self.catalog.items.values().map(|item| item_bytes(item));
        rows.sum::<u64>()
            + items.sum::<usize>() as u64
            + self.stages.snapshot_bytes()
            + self.parts().len() as u64 * PART_BYTES
    }

    fn header(&self) -> Header {
        Header {
            environment: self.environment,
            generation: self.generation,
            applied: self.applied,
            last_ts: self.last_ts,
            read_floor: self.read_floor,
            chain: self.chain,
            stored_bytes: self.stored_bytes,
            catalog: CatalogHeader::of(&self.catalog),
            holds: self
                .holds
                .inputs()
                .iter()
                .map(|(cluster, hold)| (*cluster, (hold.incarnation, hold.frontiers.clone())))
                .collect(),
            leases: self.holds.leases().clone(),
            gateways: BTreeMap::clone(&self.sessions.gateways),
            ended: self.sessions.ended.order.iter().copied().collect(),
            dedup_horizon: self.sessions.horizon,
        }
    }

    fn write_items(&self, frames: &mut Frames<'_>) -> Result<(), SnapshotError> {
        let (mut items, mut bytes) = (vec![], 0);
        for item in self.catalog.items.values() {
            bytes += item_bytes(item);
            items.push(item.clone());
            if bytes >= FRAME_BYTES {
                frames.put(&Frame::Items(std::mem::take(&mut items)))?;
                bytes = 0;
            }
        }
        frames.put(&Frame::Items(items))
    }

    fn write_key_uses(&self, frames: &mut Frames<'_>) -> Result<(), SnapshotError> {
        let mut tables = self.key_uses.tables().clone();
        tables.retain(|shard, _| self.shards.contains_key(shard));
        if !tables.is_empty() {
            frames.put(&Frame::TableUses(tables))?;
        }
        let keys: Vec<KeyUse> = self.key_uses.keys_after(self.read_floor).collect();
        for part in keys.chunks(FRAME_KEYS) {
            frames.put(&Frame::KeyUses(part.to_vec()))?;
        }
        Ok(())
    }

    fn write_types(&self, frames: &mut Frames<'_>) -> Result<(), SnapshotError> {
        let (mut types, mut bytes) = (vec![], 0);
        for ty in self.catalog.types.iter() {
            bytes += ty.bytes();
            types.push(Arc::clone(ty));
            if bytes >= FRAME_BYTES {
                frames.put(&Frame::Types(std::mem::take(&mut types)))?;
                bytes = 0;
            }
        }
        if types.is_empty() {
            Ok(())
        } else {
            frames.put(&Frame::Types(types))
        }
    }

    fn write_rules(&self, frames: &mut Frames<'_>) -> Result<(), SnapshotError> {
        let tables: Vec<_> = self.catalog.rules.iter().collect();
        for part in tables.chunks(FRAME_TABLES) {
            let part = part.iter().map(|(table, rules)| (*table, rules.to_vec()));
            frames.put(&Frame::Rules(part.collect()))?;
        }
        Ok(())
    }

    fn write_comments(&self, frames: &mut Frames<'_>) -> Result<(), SnapshotError> {
        let (mut comments, mut bytes) = (vec![], 0);
        for (subject, text) in &*self.catalog.comments {
            comments.push((*subject, text.clone()));
            bytes += text.len();
            if bytes >= FRAME_BYTES {
                frames.put(&Frame::Comments(std::mem::take(&mut comments)))?;
                bytes = 0;
            }
        }
        if comments.is_empty() {
            Ok(())
        } else {
            frames.put(&Frame::Comments(comments))
        }
    }
}

/// The approximate encoded size of an item.
fn item_bytes(item: &Item) -> usize {
    item.create_sql.len() + item.plan().map_or(0, |plan| plan.bytes.len()) + 1024
}

/// Writes frames and computes their checksum.
struct Frames<'a> {
    out: &'a mut dyn Write,
    hasher: Xxh3,
    buffer: Vec<u8>,
    /// Whether all nodes can read [`Frame::EarlyUpdates`].
    splits_rows: bool,
}

impl Frames<'_> {
    /// `part` is a [`Frame`], or is encoded like one.
    fn put(&mut self, part: &impl Serialize) -> Result<(), SnapshotError> {
        self.buffer.clear();
        repr::codec::encode_into(SNAPSHOT_VERSION, part, &mut self.buffer);
        let length = u32::try_from(self.buffer.len())
            .ok()
            .filter(|length| *length as usize <= FRAME_BYTES_MAX);
        let length = length
            .ok_or(SnapshotError::Damaged("a frame would be too long"))?
            .to_le_bytes();
        self.hasher.update(&length);
        self.hasher.update(&self.buffer);
        self.out.write_all(&length)?;
        self.out.write_all(&self.buffer)?;
        Ok(())
    }

    fn shard(
        &mut self,
        state: &State,
        shard: &Shard,
        ended: Option<Timestamp>,
    ) -> Result<(), SnapshotError> {
        self.put(&Frame::Shard(ShardHeader {
            id: shard.id,
            created: shard.created(),
            last_write: shard.last_write(),
            rows: shard.rows(),
            bytes: shard.bytes,
            content: shard.content(),
        }))?;
        if shard.stored().is_some() {
            self.put(&Frame::Stored {
                header: shard.header(),
                ended,
            })?;
        }
        for tree in &shard.forest().trees {
            self.put(&Frame::Tree(tree.key.clone()))?;
            tree.runs.iter().try_for_each(|run| self.run(state, run))?;
        }
        let since = state.since(shard.id).unwrap_or(0);
        let (sealed, others) = shard.split_at_seal();
        if shard.sealed_at().is_some() {
            self.rows(sealed, since)?;
            self.put(&Frame::Sealed)?;
        }
        self.rows(others, since)
    }

    fn run(&mut self, state: &State, run: &parts::Run) -> Result<(), SnapshotError> {
        let holders = |id| {
            state
                .parts()
                .get(id)
                .map(|listed| listed.holders.clone())
                .unwrap_or_default()
        };
        let mut chunks = run.0.chunks(FRAME_PARTS);
        while let Some(some) = chunks.next() {
            let parts = some
                .iter()
                .map(|listed| (listed.clone(), holders(&listed.part.id)))
                .collect();
            self.put(&Frame::Run {
                parts,
                ends: chunks.len() == 0,
            })?;
        }
        Ok(())
    }

    fn rows(
        &mut self,
        batches: &[Arc<table_engine::shard::Batch>],
        since: Timestamp,
    ) -> Result<(), SnapshotError> {
        let batches = batches.iter().filter(|batch| !batch.has_ended(since));
        let mut frame = RowsFrame::new(Cursor::new(batches.cloned()));
        let mut updates = vec![];
        while frame.cursor.next_updates(since, &mut updates).is_some() {
            let mut rest = &updates[..];
            while self.splits_rows && rest.len() > FRAME_UPDATES {
                self.close(&mut frame)?;
                self.put(&Frame::EarlyUpdates(rest[..FRAME_UPDATES].to_vec()))?;
                rest = &rest[FRAME_UPDATES..];
            }
            frame.push_current(rest);
            if frame.bytes() >= FRAME_BYTES {
                self.close(&mut frame)?;
            }
        }
        self.close(&mut frame)
    }

    /// Writes the rows that a frame has, if any, and empties it.
    fn close(&mut self, frame: &mut RowsFrame) -> Result<(), SnapshotError> {
        if !frame.is_empty() {
            self.put(&*frame)?;
            frame.clear();
        }
        Ok(())
    }

    fn end(mut self) -> Result<(), SnapshotError> {
        let checksum = self.hasher.digest();
        self.put(&Frame::End { checksum })?;
        Ok(self.out.flush()?)
    }
}
