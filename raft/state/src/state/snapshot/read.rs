//! Reading a snapshot. Everything in it is checked before it is used.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use catalog::session::Session;
use catalog::{Catalog, Item};
use imbl::OrdMap;
use repr::{GlobalId, ShardId, Timestamp};
use table_engine::shard::ROW_OVERHEAD_BYTES;
use table_engine::shard::{BatchBuilder, KeySpace, Layout, Shard, row_hash};
use table_engine::shard::{StoreHandle, Tree};
use xxhash_rust::xxh3::Xxh3;

use super::stored_catalog::restore_clusters;
use super::{
    FRAME_BYTES_MAX, Frame, Header, RowUpdates, SNAPSHOT_VERSION, ShardHeader, SnapshotError,
};
use crate::audit::Audit;
use crate::command::{Outcome, Write};
use crate::state::apply::TIMESTAMP_MAX;
use crate::state::key_uses::KeyUses;
use crate::state::manifest::{ListedPart, Manifest};
use crate::state::members::Members;
use crate::state::sessions::{Ended, Sessions};
use crate::state::stage::{Staged, StagedShard, Stages};
use crate::state::{Holds, InputHold, Locks, SequenceValue, State, THRESHOLDS};

/// A batch is closed when its rows reach this many bytes.
const BATCH_BYTES: usize = 1 << 30;

impl State {
    /// Reads what [`State::write_snapshot`] wrote, up to and including its last frame.
    ///
    /// # Errors
    /// If `input` fails, or if the snapshot has an unknown version, is damaged or is incomplete.
    pub fn read_snapshot(input: &mut dyn Read) -> Result<State, SnapshotError> {
        let mut frames = Frames {
            input,
            hasher: Xxh3::new(),
        };
        let (Frame::Header(header), _) = frames.next()? else {
            return Err(SnapshotError::Damaged("it does not begin with the header"));
        };
        let mut loader = Loader::new(*header);
        let mut early = vec![];
        loop {
            let (part, checksum_before) = frames.next()?;
            match part {
                Frame::Header(_) => return Err(SnapshotError::Damaged("it has two headers")),
                Frame::Items(items) => loader.items(items),
                Frame::Sessions(sessions) => loader.sessions(sessions),
                Frame::Staged {
                    session,
                    seq,
                    writes,
                } => loader.old_staged(session, seq, &writes),
                Frame::StagedAttempt {
                    session,
                    seq,
                    chunks,
                    bytes,
                } => {
                    let staged = Staged {
                        seq,
                        chunks,
                        bytes,
                        ..Staged::default()
                    };
                    loader.attempt(session, staged)?;
                }
                Frame::StagedAllowance { bytes } => loader.staged_allowance(bytes)?,
                Frame::StagedShard {
                    shard,
                    known,
                    truncate,
                } => loader.staged_shard(shard, known, truncate)?,
                Frame::Members(members) => loader.members = *members,
                Frame::Leaving(leaving) => loader.members.restore_leaving(leaving),
                Frame::ServerAuthority(authority) => {
                    loader.members.restore_server_authority(authority);
                }
                Frame::Keys(keys) => loader.members.restore_keys(*keys),
                Frame::AllowedNodes(allowed) => {
                    restore_clusters(&mut loader.catalog, allowed, |of, nodes| {
                        of.allowed_nodes = nodes
                    })?;
                }
                Frame::Processes(processes) => {
                    restore_clusters(&mut loader.catalog, processes, |of, count| {
                        of.processes = count
                    })?;
                }
                Frame::Sizes(sizes) => {
                    restore_clusters(&mut loader.catalog, sizes, |of, size| of.size = Some(size))?;
                }
                Frame::Locations(locations) => loader.members.restore_locations(locations),
                Frame::Pool(pool) => loader.members.restore_pool(pool),
                Frame::ProcessNodes(nodes) => loader.members.restore_processes(nodes),
                Frame::Level(level) => loader.catalog.level = level,
                Frame::Replans(replans) => loader.catalog.replans = replans,
                Frame::Replacements(replacements) => loader.catalog.replacements = replacements,
                Frame::Comments(comments) => {
                    Arc::make_mut(&mut loader.catalog.comments).extend(comments);
                }
                Frame::Security(relation, security) => {
                    loader.catalog.set_security(relation, &security)
                }
                Frame::Retentions(some) => {
                    for (item, retention) in some {
                        loader
                            .catalog
                            .properties
                            .change(item, |of| of.retention = Some(retention));
                    }
                }
                Frame::NarrowIndexes(narrow) => loader.catalog.properties.mark_narrow(narrow),
                Frame::Properties(item, stored) => {
                    loader.catalog.properties.change(item, |of| *of = stored)
                }
                Frame::Temporary(temporary) => loader.catalog.temporary = temporary,
                Frame::Access(access) => loader.catalog.access = access,
                Frame::Settings(settings) => loader.catalog.settings = settings,
                Frame::External(secret) => Arc::make_mut(&mut loader.catalog.externals).put(secret),
                Frame::TextObject(object) => {
                    Arc::make_mut(&mut loader.catalog.text_objects).put(object)
                }
                Frame::Function(function) => loader.catalog.functions.put(function),
                Frame::Logins(logins) => loader.catalog.logins = logins,
                Frame::Templates(ids) => Arc::make_mut(&mut loader.catalog.logins).templates = ids,
                Frame::Grants(grants) => loader.catalog.grants = grants,
                Frame::Audit(events) => loader.audit.restore(events),
                Frame::Layouts(layouts) => loader.layouts = layouts,
                Frame::Sequences(sequences) => loader.sequences = sequences,
                Frame::LockOwners(owners) => {
                    let owners = owners.into_iter();
                    owners.for_each(|(session, owner)| loader.locks.restore_owner(session, owner));
                }
                Frame::LockRequests(requests) => {
                    let requests = requests.iter();
                    requests.for_each(|request| loader.locks.restore_request(request));
                }
                Frame::Rules(tables) => {
                    let rules = Arc::make_mut(&mut loader.catalog.rules);
                    tables.into_iter().for_each(|(id, own)| rules.set(id, own));
                }
                Frame::TableUses(tables) => loader.key_uses.restore_tables(tables),
                Frame::KeyUses(keys) => loader.key_uses.restore_keys(keys),
                Frame::Types(types) => {
                    let known = Arc::make_mut(&mut loader.catalog.types);
                    types.into_iter().for_each(|ty| known.put(ty));
                }
                Frame::Manifest(rules) => loader.manifest.rules = rules,
                Frame::Stored { header, ended } => {
                    let loading = loader.loading_shard()?;
                    loading.shard.stored_mut(&StoreHandle::default()).header = header;
                    loading.ended = ended;
                }
                Frame::Tree(key) => loader
                    .loading_shard()?
                    .trees
                    .push(Tree { key, runs: vec![] }),
                Frame::Run { parts, ends } => loader.run(parts, ends)?,
                Frame::Sealed => {
                    let loading = loader.loading_shard()?;
                    loading.close_batch();
                    loading.shard.mark_batches_sealed();
                }
                Frame::Shard(header) => loader.shard(header)?,
                Frame::EarlyUpdates(updates) => early.extend(updates),
                Frame::Rows(mut rows) => {
                    if let Some((_, updates)) = rows.first_mut() {
                        updates.splice(..0, std::mem::take(&mut early));
                    }
                    loader.rows(rows)?;
                }
                Frame::End { checksum } if checksum == checksum_before => return loader.finish(),
                Frame::End { .. } => return Err(SnapshotError::Damaged("its checksum is wrong")),
            }
        }
    }
}

struct Frames<'a> {
    input: &'a mut dyn Read,
    hasher: Xxh3,
}

impl Frames<'_> {
    /// The next frame, and the checksum over everything before it.
    fn next(&mut self) -> Result<(Frame, u64), SnapshotError> {
        let before = self.hasher.digest();
        let mut length = [0; 4];
        self.input.read_exact(&mut length)?;
        let bytes = u32::from_le_bytes(length) as usize;
        if bytes > FRAME_BYTES_MAX {
            return Err(SnapshotError::Damaged("a frame is too long"));
        }
        let mut buffer = vec![];
        (&mut *self.input)
            .take(bytes as u64)
            .read_to_end(&mut buffer)?;
        if buffer.len() < bytes {
            return Err(SnapshotError::Damaged("it ends inside a frame"));
        }
        self.hasher.update(&length);
        self.hasher.update(&buffer);
        let part = repr::codec::decode(1..=SNAPSHOT_VERSION, FRAME_BYTES_MAX, &buffer)?;
        Ok((part, before))
    }
}

/// A state under construction.
struct Loader {
    header: Header,
    catalog: Catalog,
    sessions: Sessions,
    stages: Stages,
    members: Members,
    sequences: Arc<BTreeMap<GlobalId, SequenceValue>>,
    key_uses: KeyUses,
    locks: Locks,
    audit: Audit,
    shards: OrdMap<ShardId, Arc<Shard>>,

    layouts: BTreeMap<ShardId, Layout>,
    attempt: Option<(Session, Staged)>,
    current: Option<Loading>,
    manifest: Manifest,
    /// The earlier generations of the next shard.
    earlier: Vec<(Timestamp, Arc<Shard>)>,
}

/// What the following rows belong to.
enum Loading {
    Shard(Box<LoadingShard>),
    Staged(Box<LoadingStaged>),
}

struct LoadingShard {
    shard: Shard,
    builder: BatchBuilder,
    expected: ShardHeader,
    ended: Option<Timestamp>,
    trees: Vec<Tree>,
    run: Vec<parts::PartRef>,
}

struct LoadingStaged {
    staged: StagedShard,
    builder: BatchBuilder,
}

impl Loader {
    fn new(mut header: Header) -> Loader {
        let catalog = std::mem::take(&mut header.catalog).into_catalog();
        let mut ended = Ended::default();
        header
            .ended
            .iter()
            .for_each(|(index, session)| ended.insert(*index, *session));
        let sessions = Sessions {
            gateways: Arc::new(std::mem::take(&mut header.gateways)),
            ended: Arc::new(ended),
            horizon: header.dedup_horizon,
            ..Sessions::default()
        };
        Loader {
            header,
            catalog,
            sessions,
            stages: Stages::default(),
            members: Members::default(),
            sequences: Arc::default(),
            key_uses: KeyUses::default(),
            locks: Locks::default(),
            audit: Audit::default(),
            shards: OrdMap::new(),
            layouts: BTreeMap::new(),
            attempt: None,
            current: None,
            manifest: Manifest::default(),
            earlier: vec![],
        }
    }

    fn items(&mut self, items: Vec<Arc<Item>>) {
        for item in items {
            self.catalog
                .names
                .insert((item.schema, item.name.clone()), item.id);
            self.catalog.items.put(item);
        }
    }

    fn sessions(&mut self, sessions: Vec<(Session, u64, Outcome)>) {
        sessions
            .into_iter()
            .for_each(|(session, seq, outcome)| self.sessions.record(session, seq, outcome));
    }

    fn shard(&mut self, header: ShardHeader) -> Result<(), SnapshotError> {
        self.close_shard()?;
        let owner = self
            .catalog
            .items
            .values()
            .find(|item| item.shard() == Some(header.id));
        let owner = owner.ok_or(SnapshotError::Damaged("a shard belongs to no item"))?;
        let spaces =
            KeySpace::of_item(owner).ok_or(SnapshotError::Damaged("a key names no column"))?;
        let arity = owner.columns().map_or(0, <[_]>::len);
        let layout = self.layouts.get(&header.id).cloned().unwrap_or_default();
        if !layout.is_of(arity) {
            return Err(SnapshotError::Damaged("a shard has other columns"));
        }
        let mut shard = Shard::new(header.id, arity, [].into(), header.created, THRESHOLDS);
        shard.change(arity, layout, spaces);
        shard.set_last_write(header.last_write);
        self.current = Some(Loading::Shard(Box::new(LoadingShard {
            shard,
            builder: BatchBuilder::default(),
            expected: header,
            ended: None,
            trees: vec![],
            run: vec![],
        })));
        Ok(())
    }

    fn loading_shard(&mut self) -> Result<&mut LoadingShard, SnapshotError> {
        match &mut self.current {
            Some(Loading::Shard(loading)) => Ok(loading),
            Some(Loading::Staged(_)) | None => {
                Err(SnapshotError::Damaged("parts belong to no shard"))
            }
        }
    }

    fn run(
        &mut self,
        parts: Vec<(parts::PartRef, std::collections::BTreeSet<repr::NodeId>)>,
        ends: bool,
    ) -> Result<(), SnapshotError> {
        let LoadingShard {
            shard, trees, run, ..
        } = self.loading_shard()?;
        let tree = trees
            .last_mut()
            .ok_or(SnapshotError::Damaged("parts belong to no tree"))?;
        run.extend(parts.iter().map(|(listed, _)| listed.clone()));
        tree.runs.extend(ends.then(|| run.drain(..).collect()));
        let shard = shard.id;
        for (parts::PartRef { part, .. }, holders) in parts {
            self.manifest.parts.insert(
                part.id,
                ListedPart {
                    part,
                    shard,
                    holders,
                },
            );
        }
        Ok(())
    }

    /// Staged chunks as older releases wrote them, before the shards. They are checked when the
    /// transaction commits.
    fn old_staged(&mut self, session: Session, seq: u64, writes: &[Write]) {
        let shards = OrdMap::new();
        self.stages.add(session, seq, writes, &shards, 0);
    }

    fn attempt(&mut self, session: Session, staged: Staged) -> Result<(), SnapshotError> {
        self.close_attempt()?;
        self.attempt = Some((session, staged));
        Ok(())
    }

    fn staged_allowance(&mut self, bytes: u64) -> Result<(), SnapshotError> {
        let missing = SnapshotError::Damaged("staged updates belong to no session");
        let (_, staged) = self.attempt.as_mut().ok_or(missing)?;
        staged.allowance = bytes;
        Ok(())
    }

    fn staged_shard(
        &mut self,
        id: ShardId,
        known: bool,
        truncate: bool,
    ) -> Result<(), SnapshotError> {
        self.close_shard()?;
        let stored = self.shards.get(&id).map(|shard| &**shard);
        self.current = Some(Loading::Staged(Box::new(LoadingStaged {
            staged: StagedShard::restored(id, stored, known, truncate),
            builder: BatchBuilder::default(),
        })));
        Ok(())
    }

    fn close_attempt(&mut self) -> Result<(), SnapshotError> {
        self.close_shard()?;
        if let Some((session, staged)) = self.attempt.take() {
            self.stages.put(session, staged);
        }
        Ok(())
    }

    fn rows(&mut self, rows: Vec<RowUpdates>) -> Result<(), SnapshotError> {
        let current = self
            .current
            .as_mut()
            .ok_or(SnapshotError::Damaged("rows belong to no shard"))?;
        rows.iter().try_for_each(|(row, updates)| match current {
            Loading::Shard(shard) => shard.push(row, updates),
            Loading::Staged(staged) => staged.push(row, updates),
        })
    }

    fn close_shard(&mut self) -> Result<(), SnapshotError> {
        match self.current.take() {
            Some(Loading::Shard(loading)) => {
                let (ended, mut shard) = (loading.ended, loading.finish()?);
                if let Some(ended) = ended {
                    self.earlier.push((ended, Arc::new(shard)));
                    return Ok(());
                }
                if shard.stored().is_some() {
                    shard.stored_mut(&StoreHandle::default()).earlier =
                        std::mem::take(&mut self.earlier);
                }
                self.shards.insert(shard.id, Arc::new(shard));
            }
            Some(Loading::Staged(loading)) => {
                let (_, attempt) = self.attempt.as_mut().ok_or(SnapshotError::Damaged(
                    "staged updates belong to no session",
                ))?;
                let mut staged = loading.finish();
                let id = staged.updates.id();
                staged.check(self.shards.get(&id).map(|shard| &**shard));
                attempt.shards.insert(id, staged);
            }
            None => {}
        }
        Ok(())
    }

    fn finish(mut self) -> Result<State, SnapshotError> {
        self.close_attempt()?;
        let header = self.header;
        let stored = self
            .shards
            .values()
            .map(|shard| shard.bytes + shard.rows() * ROW_OVERHEAD_BYTES)
            .sum::<u64>();
        if header.last_ts > TIMESTAMP_MAX {
            return Err(SnapshotError::Damaged("the time is out of range"));
        }
        if stored != header.stored_bytes {
            return Err(SnapshotError::Damaged("shards are missing"));
        }
        let holds = header
            .holds
            .into_iter()
            .map(|(cluster, (incarnation, frontiers))| {
                (
                    cluster,
                    InputHold {
                        incarnation,
                        frontiers,
                    },
                )
            });
        Ok(State {
            environment: header.environment,
            generation: header.generation,
            applied: header.applied,
            last_ts: header.last_ts,
            read_floor: header.read_floor,
            catalog: Arc::new(self.catalog),
            shards: self.shards,
            holds: Holds::restored(holds.collect(), header.leases),
            sessions: self.sessions,
            stages: Arc::new(self.stages),
            members: Arc::new(self.members),
            sequences: self.sequences,
            key_uses: self.key_uses,
            locks: Arc::new(self.locks),
            audit: self.audit,
            stored_bytes: header.stored_bytes,
            chain: header.chain,
            private: Default::default(),
            manifest: self.manifest,
            store: StoreHandle::default(),
        })
    }
}

impl LoadingShard {
    fn push(&mut self, row: &repr::Row, updates: &[(Timestamp, i64)]) -> Result<(), SnapshotError> {
        let ordered = self
            .builder
            .last_row()
            .is_none_or(|last| last < row.as_bytes());
        if !ordered
            || !self.shard.fits(row.as_ref())
            || updates.is_empty()
            || !updates.is_sorted_by(|a, b| a.0 < b.0)
        {
            return Err(SnapshotError::Damaged("rows are out of order"));
        }
        updates
            .iter()
            .for_each(|(time, diff)| self.builder.push(row.as_ref(), *time, *diff));
        let count = updates
            .iter()
            .fold(0i64, |sum, (_, diff)| sum.wrapping_add(*diff));
        // A tail may delete rows that are in parts.
        if count < 0 && self.shard.stored().is_none() {
            return Err(SnapshotError::Damaged("a row has a negative count"));
        }
        let count = count as u64;
        let shard = &mut self.shard;
        let bytes = count.wrapping_mul(row.byte_len() as u64);
        let content = row_hash(shard.id, row.as_ref()).wrapping_mul(count);
        shard.set_totals(
            shard.rows().wrapping_add(count),
            shard.bytes.wrapping_add(bytes),
            shard.content().wrapping_add(content),
        );
        if self.builder.row_bytes() >= BATCH_BYTES {
            self.close_batch();
        }
        Ok(())
    }

    fn close_batch(&mut self) {
        let batch = std::mem::take(&mut self.builder).finish(self.shard.key_spaces());
        self.shard
            .append((batch.updates() > 0).then(|| Arc::new(batch)));
    }

    fn finish(mut self) -> Result<Shard, SnapshotError> {
        self.close_batch();
        let (mut shard, expected) = (self.shard, self.expected);
        if shard.stored().is_some() {
            let stored = shard.stored_mut(&StoreHandle::default());
            stored.forest.trees = self.trees;
            let (sums, content) = (stored.forest.sums(), stored.header.content);
            shard.set_totals(
                shard.rows().wrapping_add_signed(sums.count),
                shard.bytes.wrapping_add_signed(sums.bytes),
                shard.content().wrapping_add(content),
            );
        }
        if (shard.rows(), shard.bytes, shard.content())
            != (expected.rows, expected.bytes, expected.content)
        {
            return Err(SnapshotError::Damaged(
                "the rows of a shard do not match its header",
            ));
        }
        Ok(shard)
    }
}

impl LoadingStaged {
    fn push(&mut self, row: &repr::Row, updates: &[(Timestamp, i64)]) -> Result<(), SnapshotError> {
        let last = self.builder.last_row();
        let ordered = last.is_none_or(|last| last < row.as_bytes());
        let fits = !self.staged.known || self.staged.updates.accepts(row.as_ref());
        match updates {
            [(0, diff)] if ordered && fits => self.builder.push(row.as_ref(), 0, *diff),
            _ => return Err(SnapshotError::Damaged("staged rows are out of order")),
        }
        if self.builder.row_bytes() >= BATCH_BYTES {
            self.close_batch();
        }
        Ok(())
    }

    fn close_batch(&mut self) {
        let spaces = self.staged.updates.key_spaces();
        let batch = std::mem::take(&mut self.builder).finish(spaces);
        self.staged.put(batch);
    }

    fn finish(mut self) -> StagedShard {
        self.close_batch();
        self.staged
    }
}
