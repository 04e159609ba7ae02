//! The memory limit of this node's replicas, and the record of dataflows that did not fit.

mod observed;

use super::view_space::ViewSpace;
use compute::{BuildPolicy, DataflowUse, DataflowUses, is_temporary};
use controller::builds::{Build, BuildMemorySizes, BuildOrder, BuildStatus, Builds};
use host::{Host, Memory, OpenMode};
use observed::ObservedDataflows;
use parking_lot::Mutex;
use plan::Dataflow;
use protocol::instance::ProcessOrder;
use protocol::{Command, Numbered};
use repr::{ClusterId, GlobalId, ReplicaId, ShardId, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use storage::Storage;

/// File in the data directory that records which dataflows failed on this node.
const FILE: &str = "builds.json";
/// The default limit of a process, in tenths of the available memory. The rest is for the system,
/// for its page cache, and for allocations made while a dataflow is being given up.
const LIMIT_TENTHS: u64 = 8;
/// The part of that, in quarters, which one CLUSTER may use for arrangements: table rows, answers
/// and operator state need memory, too.
const CLUSTER_QUARTERS: u64 = 3;

/// The memory of this node and the builds that failed for lack of it.
pub struct NodeMemory {
    pub machine: Memory,
    pub limit_bytes: u64,
    views: ViewSpace,
    host: Host,
    path: PathBuf,
    kept: Mutex<BuildRecords>,
}

struct BuildRecords {
    builds: Builds,
    /// The content of the file.
    written: Builds,
    /// By replica and its number of processes.
    observed: BTreeMap<(ClusterId, ReplicaId, usize), ObservedDataflows>,
    /// The sizes when a leader last ordered the dataflow to be built, by the number of processes: a
    /// node may run a replica beside its successor.
    rooms: BTreeMap<(ClusterId, GlobalId, usize), BuildMemorySizes>,
    /// Dataflows that did not fit into some process of their replica, and have not been complete since.
    failed_in_replica: BTreeSet<(ClusterId, GlobalId)>,
    /// Whether the process is stopping.
    is_over: bool,
    /// CLUSTERs whose dataflows have all been complete since the process started, so that their
    /// memory use is known.
    settled: BTreeSet<ClusterId>,
}

/// The default memory limit of a process.
pub fn default_limit(machine: &Memory) -> Option<u64> {
    Some(machine.total_bytes()? / 10 * LIMIT_TENTHS)
}

impl NodeMemory {
    /// Reads the record that earlier processes left in the data directory.
    pub fn open(
        host: &Host,
        dir: &std::path::Path,
        limit_bytes: Option<u64>,
        views: ViewSpace,
    ) -> Arc<NodeMemory> {
        let machine = Memory::of_this_machine();
        let path = dir.join(FILE);
        let written = read(host, &path).unwrap_or_else(|error| {
            tracing::warn!(path = %path.display(), %error, "cannot read the record of failed dataflows");
            Builds::default()
        });
        let limit_bytes = limit_bytes
            .or_else(|| default_limit(&machine))
            .unwrap_or(u64::MAX);
        tracing::info!(limit_mb = limit_bytes >> 20, "memory limit of this process");
        views.set_budget(limit_bytes, limit_bytes);
        Arc::new(NodeMemory {
            views,
            machine,
            limit_bytes,
            host: host.clone(),
            path,
            kept: Mutex::new(BuildRecords {
                builds: written.clone().after_start(),
                written,
                observed: BTreeMap::new(),
                rooms: BTreeMap::new(),
                failed_in_replica: BTreeSet::new(),
                is_over: false,
                settled: BTreeSet::new(),
            }),
        })
    }

    pub fn views(&self) -> &ViewSpace {
        &self.views
    }

    /// The limit of a CLUSTER without a MEMORY LIMIT.
    pub fn cluster_limit(&self) -> u64 {
        self.limit_bytes / 4 * CLUSTER_QUARTERS
    }

    /// Whether and when a dataflow is built. `table_bytes`: size of the tables that it reads;
    /// `others`: the CLUSTER's other dataflows.
    pub fn build_policy(
        &self,
        build: Build,
        cluster_limit: Option<u64>,
        processes: usize,
        table_bytes: u64,
        mut others: impl Iterator<Item = GlobalId>,
        name: &str,
    ) -> BuildPolicy {
        let mut kept = self.kept.lock();
        let replicas = kept.observed.iter().filter(|(of, _)| of.0 == build.cluster);
        let others_bytes = replicas.map(|(_, observed)| observed.bytes_beside(build.dataflow));
        let others_bytes = others_bytes.max().unwrap_or(0);
        let is_off = |id| kept.builds.is_off(build.cluster, id);
        let is_known = kept.settled.contains(&build.cluster) || others.all(is_off);
        let room = BuildMemorySizes {
            memory_bytes: cluster_limit
                .unwrap_or(u64::MAX)
                .min(self.limit_bytes)
                .saturating_mul(processes as u64),
            others_bytes: if is_known {
                others_bytes
            } else {
                others_bytes.max(kept.builds.others_at_failure(build))
            },
            table_bytes,
        };
        kept.rooms
            .insert((build.cluster, build.dataflow, processes), room);
        match kept.builds.turn(build, room, name) {
            BuildOrder::Any => BuildPolicy::Free,
            BuildOrder::Last => BuildPolicy::Last,
            BuildOrder::Never(reason) => BuildPolicy::Refused(reason),
        }
    }

    /// Whether a dataflow is disabled because it did not fit in memory.
    pub fn is_off(&self, cluster: ClusterId, dataflow: GlobalId) -> bool {
        let kept = self.kept.lock();
        kept.builds.is_off(cluster, dataflow)
            || kept.failed_in_replica.contains(&(cluster, dataflow))
    }

    /// Updates the record from the running dataflows and those given up since the last call.
    pub fn look(&self, replicas: &[Running], is_short: bool, is_known: impl Fn(&Build) -> bool) {
        let now = self.host.clock.now();
        let BuildRecords {
            builds,
            observed,
            rooms,
            failed_in_replica,
            settled,
            is_over,
            ..
        } = &mut *self.kept.lock();
        if *is_over {
            return;
        }
        let mut before = std::mem::take(observed);
        let mut seen = vec![];
        for replica in replicas {
            let cluster = replica.cluster;
            let key = (cluster, replica.replica, replica.processes);
            let mut dataflows = before.remove(&key).unwrap_or_default();
            let status = |dataflows: &ObservedDataflows, of: &DataflowUse| BuildStatus {
                build: Build {
                    cluster,
                    dataflow: of.id,
                    hash: of.hash,
                },
                is_complete: of.is_complete,
                lasting: dataflows.lasting(of, now),
                room: rooms
                    .get(&(cluster, of.id, replica.processes))
                    .copied()
                    .unwrap_or_default(),
            };
            let given_up = replica.given_up.iter();
            for (dataflow, reason) in given_up.filter(|(of, _)| !of.is_temporary) {
                builds.failed(status(&dataflows, dataflow), reason);
            }
            dataflows.observe(&replica.uses, now);
            // A complete dataflow without a record cannot change the records.
            let relevant = dataflows.building().chain(builds.suspects(cluster));
            let relevant = BTreeSet::from_iter(relevant).into_iter();
            seen.extend(relevant.filter_map(|id| Some(status(&dataflows, &dataflows.get(id)?))));
            if dataflows.is_settled() {
                settled.insert(cluster);
            }
            let is_complete = |id| dataflows.get(id).is_some_and(|of| of.is_complete);
            failed_in_replica.retain(|(of, id)| *of != cluster || !is_complete(*id));
            observed.insert(key, dataflows);
        }
        builds.look(&seen, is_short, is_known);
    }

    /// Called at a clean shutdown. Later observations are ignored.
    pub fn stop(&self) {
        {
            let mut kept = self.kept.lock();
            kept.builds.stop();
            kept.is_over = true;
        }
        self.write();
    }

    /// Whether the file is out of date.
    pub fn has_news(&self) -> bool {
        let kept = self.kept.lock();
        kept.builds != kept.written
    }

    /// Writes the file. It is not synced, because it only has to survive the process, not the
    /// machine.
    pub fn write(&self) {
        let builds = {
            let mut kept = self.kept.lock();
            if kept.builds == kept.written {
                return;
            }
            // If writing fails, the next change is written with the rest.
            kept.written = kept.builds.clone();
            kept.written.clone()
        };
        if let Err(error) = write(&self.host, &self.path, &builds) {
            let path = self.path.display();
            tracing::warn!(%path, %error, "cannot write the record of failed dataflows");
        }
    }
}

/// A replica and its dataflows.
pub struct Running {
    pub cluster: ClusterId,
    pub replica: ReplicaId,
    pub processes: usize,
    pub limit_bytes: Option<u64>,
    pub uses: DataflowUses,
    /// With the reason.
    pub given_up: Vec<(DataflowUse, String)>,
}

fn read(host: &Host, path: &std::path::Path) -> io::Result<Builds> {
    if !host.disk.exists(path)? {
        return Ok(Builds::default());
    }
    Ok(serde_json::from_slice(&host.disk.read(path)?)?)
}

fn write(host: &Host, path: &std::path::Path, builds: &Builds) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let bytes = serde_json::to_vec_pretty(builds)?;
    let file = host.disk.open(&temporary, OpenMode::Truncate)?;
    file.write_at(0, &bytes)?;
    host.disk.rename(&temporary, path)
}

/// Decides whether and when each dataflow of one replica is built.
#[derive(Clone)]
pub struct BuildAdmission {
    /// None: there is no limit, so all dataflows are built at once.
    memory: Option<Arc<NodeMemory>>,
    storage: Storage,
    cluster: ClusterId,
    processes: usize,
    limit_bytes: Arc<Mutex<Option<u64>>>,
    /// The suspects of the replica's other processes.
    suspected_elsewhere: Arc<Mutex<BTreeSet<GlobalId>>>,
}

impl BuildAdmission {
    pub fn new(
        memory: Option<Arc<NodeMemory>>,
        storage: Storage,
        cluster: ClusterId,
        processes: usize,
        limit_bytes: Option<u64>,
    ) -> BuildAdmission {
        BuildAdmission {
            memory,
            storage,
            cluster,
            processes,
            limit_bytes: Arc::new(Mutex::new(limit_bytes)),
            suspected_elsewhere: Arc::default(),
        }
    }

    pub fn limit_bytes(&self) -> Option<u64> {
        *self.limit_bytes.lock()
    }

    pub fn set_limit(&self, limit_bytes: Option<u64>) {
        *self.limit_bytes.lock() = limit_bytes;
    }

    /// The dataflows that ran out of memory on this node, or were being built when it ended.
    pub fn suspects(&self) -> Vec<GlobalId> {
        let memory = self.memory.as_ref();
        memory.map_or(vec![], |memory| {
            memory.kept.lock().builds.suspects(self.cluster)
        })
    }

    /// Has a dataflow built last the next time, because of another process.
    pub fn suspect(&self, id: GlobalId) {
        self.suspected_elsewhere.lock().insert(id);
    }

    /// Records it if the order says that a dataflow does not fit into one of several processes.
    pub fn note(&self, order: &ProcessOrder) {
        let id = match order {
            ProcessOrder::Fail(failure) if failure.error.sqlstate == SqlState::OUT_OF_MEMORY => {
                failure.id
            }
            ProcessOrder::Command {
                numbered:
                    Numbered {
                        command: Command::CreateDataflow { id, .. },
                        ..
                    },
                policy: BuildPolicy::Refused(_),
                ..
            } => *id,
            ProcessOrder::Fail(_) | ProcessOrder::Capture(..) | ProcessOrder::Command { .. } => {
                return;
            }
        };
        // Ids of temporary dataflows do not come again.
        if let Some(memory) = &self.memory
            && self.storage.view().catalog().plan_of_dataflow(id).is_some()
        {
            self.suspect(id);
            memory
                .kept
                .lock()
                .failed_in_replica
                .insert((self.cluster, id));
        }
    }

    /// For the dataflow that a command creates, if any.
    pub fn of(&self, command: &Command) -> BuildPolicy {
        let Command::CreateDataflow { id, hash, dataflow } = command else {
            return BuildPolicy::Free;
        };
        let is_suspected = self.suspected_elsewhere.lock().remove(id);
        match self.by_own_record(*id, *hash, dataflow) {
            BuildPolicy::Free if is_suspected => BuildPolicy::Last,
            policy => policy,
        }
    }

    fn by_own_record(&self, id: GlobalId, hash: u64, dataflow: &Dataflow) -> BuildPolicy {
        let memory = self.memory.as_ref();
        let Some(memory) = memory.filter(|_| !is_temporary(dataflow)) else {
            return BuildPolicy::Free;
        };
        let build = Build {
            cluster: self.cluster,
            dataflow: id,
            hash,
        };
        let state = self.storage.view();
        // Includes the tables that it reads through other dataflows' arrangements.
        let catalog = state.catalog();
        let dataflows = catalog.dataflows_on(self.cluster).map(|(of, _)| of);
        let others = dataflows.filter(|of| *of != id);
        let shards: BTreeSet<ShardId> = match catalog.plan_of_dataflow(id) {
            Some(plan) => plan.shards.iter().copied().collect(),
            None => dataflow.sources.values().map(|s| s.shard).collect(),
        };
        let tables = shards.iter().filter_map(|shard| state.shard(*shard));
        let table_bytes = tables.map(|shard| shard.bytes()).sum();
        memory.build_policy(
            build,
            self.limit_bytes(),
            self.processes,
            table_bytes,
            others,
            &dataflow.name,
        )
    }
}
