//! System relations about what this node knows of the environment: other nodes, Raft groups,
//! CLUSTERs and network links.

use catalog::Catalog;
use controller::placement::Survival;
use node::env::reports::Neighbour;
use node::lead::{GroupInfo, ProcessState};
use protocol::cluster::ReplicaProgress;
use raft::{GroupStatus, Progress};
use repr::{Datum, GlobalId, NodeId, PgTimestamp, ReplicaId, RowArena};
use session::adapter::Adapter;
use session::monitoring::reports::Reports;
use state::{Leaving, NodeStatus, State};
use std::collections::BTreeMap;
use std::time::Duration;
use system_catalog::table::Table;

/// The nodes of the environment, as seen by this one.
pub(super) fn liveness(adapter: &Adapter, state: &State, table: &mut Table) {
    let status = adapter.env().group().status().borrow().clone();
    let known = adapter.neighbours().known();
    let nodes = state.members().nodes().values();
    for node in nodes.filter(|node| node.status != NodeStatus::Removed) {
        let role = ("role", Datum::String(role(&status, node.id)));
        let id = ("node_id", number(node.id.0));
        if node.id == adapter.env().node() {
            let applied = number(adapter.env().storage().view().applied());
            table.add(&[
                id,
                role,
                ("reachable", Datum::TRUE),
                ("applied_index", applied),
            ]);
            continue;
        }
        let neighbour = known.get(&node.id);
        let now = adapter.host().clock.now();
        let silent_since = neighbour.and_then(|neighbour| neighbour.silent_since);
        let applied = neighbour.and_then(|neighbour| Some(neighbour.info.as_ref()?.applied));
        table.add(&[
            id,
            role,
            (
                "reachable",
                Datum::Bool(neighbour.is_some_and(is_responding)),
            ),
            (
                "silent_seconds",
                seconds(silent_since.map(|since| now.since(since))),
            ),
            (
                "round_trip_seconds",
                seconds(neighbour.and_then(|neighbour| neighbour.round_trip)),
            ),
            ("applied_index", maybe(applied)),
        ]);
    }
}

/// The zones, and what the loss of each would cost now.
pub(super) fn zones(adapter: &Adapter, table: &mut Table) {
    let (state, arena) = (adapter.env().storage().view(), RowArena::new());
    for report in node::membership::zones::reports(adapter.env(), &state) {
        let (survives, at_risk) = match &report.survival {
            Survival::Survives => (Datum::TRUE, Datum::Null),
            Survival::Unknown => (Datum::Null, Datum::Null),
            Survival::Fails(lost) => (Datum::FALSE, Datum::String(lost)),
        };
        table.add(&[
            ("zone", report.zone.map_or(Datum::Null, Datum::String)),
            (
                "node_ids",
                numbers(report.nodes.iter().map(|node| node.0), &arena),
            ),
            ("survives_loss", survives),
            ("at_risk", at_risk),
            ("warning", report.warning.map_or(Datum::Null, Datum::String)),
        ]);
    }
}

fn is_responding(neighbour: &Neighbour) -> bool {
    neighbour.silent_since.is_none() && neighbour.info.is_some()
}

/// The role of a node in ENV's group.
fn role(status: &GroupStatus, node: NodeId) -> &'static str {
    if status.leader == Some(node.0) {
        "leader"
    } else if status.voters.contains(&node.0) {
        "voter"
    } else if status.members.contains_key(&node.0) {
        "learner"
    } else {
        "none"
    }
}

/// The Raft groups that this node is a member of.
pub(super) fn groups(adapter: &Adapter, catalog: &Catalog, table: &mut Table) {
    let group = adapter.env().group();
    let status = group.status().borrow().clone();
    group_row("env", &status, group.progress(), &[], table);
    for group in adapter.clusters().groups() {
        let GroupInfo {
            cluster,
            incarnation,
            status,
            progress,
        } = group;
        let Some(named) = catalog.clusters.get(&cluster) else {
            continue;
        };
        let others = [
            ("cluster_id", number(cluster.0)),
            ("incarnation", number(incarnation)),
        ];
        group_row(&named.name, &status, progress, &others, table);
    }
}

/// The leader of each CLUSTER, according to the leaders' reports. If a leader cannot be reached,
/// its last report is shown.
pub(super) fn cluster_leaders(adapter: &Adapter, table: &mut Table) {
    for (cluster, info) in adapter.clusters().leader_reports() {
        table.add(&[
            ("cluster_id", number(cluster.0)),
            ("node_id", number(info.leader.0)),
            ("incarnation", number(info.epoch.incarnation)),
            ("term", number(info.epoch.term)),
        ]);
    }
}

/// A replica keeps the size of its pool nodes when its CLUSTER gets another.
pub(super) fn pooled_replicas(state: &State, table: &mut Table) {
    let sizes = state
        .members()
        .services()
        .iter()
        .map(|(id, of)| (id.replica, &of.size.name));
    for (replica, size) in BTreeMap::from_iter(sizes) {
        table.add(&[
            ("replica_id", number(replica.0)),
            ("size", Datum::String(size)),
        ]);
    }
}

/// The replicas of each CLUSTER according to its leader, including those that are leaving.
pub(super) fn replica_statuses(adapter: &Adapter, state: &State, table: &mut Table) {
    let progress = adapter.clusters().reported_replicas();
    let progress = progress.iter().flat_map(|led| &led.replicas);
    let progress: BTreeMap<ReplicaId, &ReplicaProgress> =
        progress.map(|of| (of.replica, of)).collect();
    for (cluster, info) in adapter.clusters().leader_reports() {
        let leaving: BTreeMap<ReplicaId, Leaving> = state.members().leaving(cluster).collect();
        let workers = state.catalog().clusters.get(&cluster).map(|c| c.workers);
        for replica in info.replicas {
            let of = progress.get(&replica.replica);
            let is_there = of.map(|of| of.ready && of.hydrated == of.dataflows);
            let leaves = leaving.get(&replica.replica);
            let workers = leaves.map(|leaves| leaves.workers).or(workers);
            table.add(&[
                ("replica_id", number(replica.replica.0)),
                ("cluster_id", number(cluster.0)),
                ("node_id", number(replica.node.0)),
                ("ready", Datum::Bool(replica.ready)),
                ("hydrated", is_there.map_or(Datum::Null, Datum::Bool)),
                ("dataflows", maybe(of.map(|of| of.dataflows))),
                ("hydrated_dataflows", maybe(of.map(|of| of.hydrated))),
                ("workers", maybe(workers.map(u64::from))),
                ("leaves", Datum::Bool(leaves.is_some())),
            ]);
        }
    }
}

/// The processes of each replica, according to their nodes.
pub(super) fn processes(adapter: &Adapter, catalog: &Catalog, table: &mut Table) {
    for of in adapter.clusters().reported_processes() {
        let Some(cluster) = catalog.clusters.get(&of.cluster) else {
            continue;
        };
        let replica = match cluster.replicas.iter().position(|id| *id == of.replica) {
            Some(place) => format!("r{}", place + 1),
            // The replica was created after the reader's catalog.
            None if of.replica.0 >= catalog.next_id => continue,
            None => "leaving".to_owned(),
        };
        let reason = of.state.reason();
        let mut row = vec![
            ("cluster", Datum::String(&cluster.name)),
            ("replica", Datum::String(&replica)),
            ("process", number(of.process)),
            ("node", maybe(of.node.map(|node| node.0))),
            ("status", Datum::String(of.state.name())),
            (
                "reason",
                reason.as_deref().map_or(Datum::Null, Datum::String),
            ),
            ("replica_id", number(of.replica.0)),
        ];
        if let ProcessState::Started {
            status,
            resident_bytes,
        } = &of.state
        {
            row.extend([
                ("arrangement_bytes", number(status.arrangement_bytes)),
                ("resident_bytes", maybe(*resident_bytes)),
                ("busy_ns", number(status.busy_ns)),
                ("sent_bytes", number(status.sent_bytes)),
                ("received_bytes", number(status.received_bytes)),
                ("restarts", number(status.restarts)),
            ]);
        }
        table.add(&row);
    }
}

/// `mz_cluster_replica_status_history`. Only the current status of each process is known.
pub(super) fn process_statuses(adapter: &Adapter, table: &mut Table) {
    for of in adapter.clusters().reported_processes() {
        let status = if matches!(of.state, ProcessState::Started { .. }) {
            "online"
        } else {
            "offline"
        };
        table.add(&[
            ("replica_id", number(of.replica.0)),
            ("process_id", number(of.process)),
            ("status", Datum::String(status)),
            (
                "reason",
                of.state
                    .reason()
                    .as_deref()
                    .map_or(Datum::Null, Datum::String),
            ),
            ("occurred_at", Datum::TimestampTz(adapter.now())),
        ]);
    }
}

/// The progress of each view and index on each replica, according to the replicas' nodes.
pub(super) fn hydration(adapter: &Adapter, catalog: &Catalog, table: &mut Table) {
    let objects = served_objects(catalog);
    for of in adapter.clusters().reported_builds() {
        let Some(object) = objects.get(&of.dataflow) else {
            continue;
        };
        table.add(&[
            ("object_id", Datum::String(&object.to_string())),
            ("cluster_id", number(of.cluster.0)),
            ("replica_id", number(of.replica.0)),
            ("hydrated", Datum::Bool(of.hydrated)),
            ("read_percent", Datum::Int32(i32::from(of.read_percent))),
            ("bytes", number(of.bytes)),
        ]);
    }
}

/// Views and indexes by the dataflow that serves their reads. An object may have others.
pub(super) fn served_objects(catalog: &Catalog) -> BTreeMap<GlobalId, GlobalId> {
    catalog
        .items
        .maintained()
        .map(|item| (catalog.dataflow_of(item.id), item.id))
        .collect()
}

/// The authority of the certificates that nodes show to clients, and whether this node has one of
/// it.
pub(super) fn server_authority(adapter: &Adapter, state: &State, table: &mut Table) {
    if let Some(authority) = &state.members().keys().server {
        let certificate = mesh::ca::certificate_to_pem(&authority.certificate);
        table.add(&[
            ("certificate", Datum::String(&certificate)),
            ("is_used", Datum::Bool(adapter.config().tls_cert.is_none())),
        ]);
    }
}

/// The sizes that this node offers.
pub(super) fn replica_sizes(adapter: &Adapter, table: &mut Table) {
    for size in adapter.config().replica_sizes() {
        table.add(&[
            ("size", Datum::String(&size.name)),
            ("processes", number(size.processes.into())),
            ("workers", number(size.workers.into())),
            (
                "cpu_nano_cores",
                number(u64::from(size.cpu_millis) * 1_000_000),
            ),
            ("memory_bytes", number(size.memory_bytes)),
            ("disk_bytes", number(size.disk_bytes)),
        ]);
    }
}

fn group_row(
    name: &str,
    status: &GroupStatus,
    progress: Progress,
    others: &[(&str, Datum<'_>)],
    table: &mut Table,
) {
    let arena = RowArena::new();
    let Progress {
        last,
        committed,
        applied,
    } = progress;
    let mut row = vec![
        ("name", Datum::String(name)),
        ("leader", maybe(status.leader)),
        ("term", number(status.term)),
        ("voters", numbers(status.voters.iter().copied(), &arena)),
        ("members", numbers(status.members.keys().copied(), &arena)),
        ("last_index", maybe(last)),
        ("committed_index", maybe(committed)),
        ("applied_index", maybe(applied)),
    ];
    row.extend_from_slice(others);
    table.add(&row);
}

/// This node's connections to the others.
pub(super) fn mesh_links(adapter: &Adapter, table: &mut Table) {
    for link in adapter.env().transport().stats() {
        let mesh::LinkStats {
            peer,
            lane,
            connected,
            via,
            rtt,
            bytes_sent,
            bytes_received,
            large_bytes_received: _,
            requests_sent,
            requests_failed,
            requests_received,
            connects,
            in_flight,
            queued_bytes,
            last_error,
        } = link;
        let rtt = adapter.neighbours().round_trip(peer, lane).or(rtt);
        let error = last_error.as_deref().map_or(Datum::Null, Datum::String);
        table.add(&[
            ("node_id", number(peer.0)),
            ("lane", Datum::String(lane.name())),
            ("connected", Datum::Bool(connected)),
            ("via_node_id", maybe(via.map(|node| node.0))),
            ("round_trip_seconds", seconds(rtt)),
            ("bytes_sent", number(bytes_sent)),
            ("bytes_received", number(bytes_received)),
            ("requests_sent", number(requests_sent)),
            ("requests_failed", number(requests_failed)),
            ("requests_received", number(requests_received)),
            ("connects", number(connects)),
            ("in_flight", number(in_flight)),
            ("queued_bytes", number(queued_bytes)),
            ("last_error", error),
        ]);
    }
}

/// An id, an index or a count: all are far below 2^63.
pub(super) fn number(n: u64) -> Datum<'static> {
    Datum::Int64(i64::try_from(n).unwrap_or(i64::MAX))
}

pub(super) fn numbers(all: impl Iterator<Item = u64>, arena: &RowArena) -> Datum<'_> {
    let all: Vec<Datum<'_>> = all.map(number).collect();
    arena.make_datum(|packer| packer.push_list(&all))
}

pub(super) fn maybe(n: Option<u64>) -> Datum<'static> {
    n.map_or(Datum::Null, number)
}

pub(super) fn timestamp(unix_us: u64) -> Datum<'static> {
    Datum::TimestampTz(PgTimestamp::from_unix_micros(unix_us as i64).unwrap_or(PgTimestamp(0)))
}

pub(super) fn seconds(duration: Option<Duration>) -> Datum<'static> {
    duration.map_or(Datum::Null, |d| Datum::from(d.as_secs_f64()))
}

/// The memory and the disk space of each view and index, on the replica where it takes most.
pub(super) fn maintained_bytes(
    adapter: &Adapter,
    reports: &Reports,
    catalog: &Catalog,
) -> BTreeMap<GlobalId, u64> {
    let mut on_disk = BTreeMap::new();
    for (_, of) in &reports.view_storage {
        *on_disk.entry((of.replica, of.dataflow)).or_insert(0) += of.disk_bytes;
    }
    let (objects, mut sizes) = (served_objects(catalog), BTreeMap::new());
    for of in adapter.clusters().reported_builds() {
        let Some(object) = objects.get(&of.dataflow) else {
            continue;
        };
        let size = sizes.entry(*object).or_insert(0);
        *size = (of.bytes + on_disk.get(&(of.replica, of.dataflow)).unwrap_or(&0)).max(*size);
    }
    sizes
}
