//! This node's membership in a CLUSTER's group. It runs the controller while the node is the
//! leader.

use super::Shared;
use super::driver::{self, LeadEvents};
use super::group::{self, ClusterGroup, Incarnation};
use super::local_cluster::{DesiredGroup, LocalCluster};
use crate::named;
use controller::log::Entry;
use host::TaskHandle;
use parking_lot::Mutex;
use raft::GroupError;
use state::{Command, Placement, State};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A node that is no longer a voter and has not heard from a leader for this long was removed
/// without being notified.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(60);
/// How long a new leader waits for ENV's leader to answer.
const ENV_ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// Pause between attempts to replace the group.
const RENEW_AGAIN: Duration = Duration::from_secs(1);
/// Pause before checking again whether this node leads.
const ASK_AGAIN: Duration = Duration::from_millis(5);

/// The receiver of committed grants: the lead, while there is one.
pub(super) type GrantSubscriber = Arc<Mutex<Option<LeadEvents>>>;

pub(crate) struct Member {
    group: ClusterGroup,
    stop: watch::Sender<bool>,
    /// The task that waits for elections and leads.
    task: TaskHandle,
    /// The task that requests a new group if this one has lost entries.
    renewal: TaskHandle,
}

impl Member {
    /// Joins the group. If this node is one of its founders, founds it.
    pub async fn start(
        site: &Arc<LocalCluster>,
        wanted: &DesiredGroup,
    ) -> Result<Member, GroupError> {
        let shared = &site.shared;
        let tap = GrantSubscriber::default();
        let granted = Arc::clone(&tap);
        let tell = move |term, grants| {
            if let Some(events) = &*granted.lock() {
                events.granted(term, grants);
            }
        };
        let group = ClusterGroup::start(wanted.incarnation, shared, Box::new(tell)).await?;
        if wanted.founders.contains(&shared.node)
            && let Err(error) = group.found(&wanted.founders).await
        {
            group.shutdown(shared).await;
            return Err(error);
        }
        site.set_group(Some(group.clone()));
        let stop = watch::Sender::new(false);
        let office = lead_when_elected(Arc::clone(site), group.clone(), tap, stop.subscribe());
        let task = shared.host.spawn.spawn("controller", Box::pin(office));
        let renew = renew_when_lost(Arc::clone(site), group.clone(), stop.subscribe());
        let renewal = shared.host.spawn.spawn("group-renewal", Box::pin(renew));
        Ok(Member {
            group,
            stop,
            task,
            renewal,
        })
    }

    pub fn incarnation(&self) -> Incarnation {
        self.group.incarnation()
    }

    /// Ends the leadership, if there is one, and the membership.
    pub async fn end(self, site: &LocalCluster) {
        let Member {
            group,
            stop,
            task,
            renewal,
        } = self;
        stop.send_replace(true);
        for task in [task, renewal] {
            if let Err(error) = task.join().await {
                tracing::error!(cluster = %site, %error, "a controller ended abnormally");
            }
        }
        site.set_group(None);
        group.shutdown(&site.shared).await;
    }
}

/// Resolves when a member that should not vote is no longer a voter, as far as it knows. Its data
/// in the log stays: if it becomes a voter again, it must not mistake the group for one that has
/// not been founded yet.
pub(super) async fn left(member: Option<&Member>, shared: &Shared) {
    let Some(member) = member else {
        return std::future::pending().await;
    };
    let mut status = member.group.status();
    loop {
        {
            let now = status.borrow_and_update();
            if !now.voters.is_empty() && !now.voters.contains(&shared.node.0) {
                return;
            }
        }
        let forgotten = shared.host.clock.sleep(FORGOTTEN_AFTER);
        tokio::select! {
            biased;
            changed = status.changed() => if changed.is_err() { return },
            () = forgotten => if status.borrow().leader.is_none() { return },
        }
    }
}

/// Removes the data of a group. If that fails, it is retried at the next start.
pub(super) fn remove(shared: &Shared, group: Incarnation) {
    let removed = group::remove(group, &shared.host, &shared.wal, &shared.snapshots);
    if let Err(error) = removed {
        let cluster = named::cluster(shared.env.storage().view().catalog(), group.cluster);
        tracing::warn!(cluster, %error, "removing the log of a former group failed; it will be retried at the next start");
    }
}

/// Replaces a group that has lost committed entries because disks were reset to older copies. Its
/// state is soft, so a new group can start from the state of ENV and the replicas.
async fn renew_when_lost(
    site: Arc<LocalCluster>,
    group: ClusterGroup,
    mut stop: watch::Receiver<bool>,
) {
    let renew = async {
        group.has_lost_entries().await;
        loop {
            let state = site.shared.env.storage().view();
            if let Some(command) = next_incarnation(&state, group.incarnation()) {
                tracing::warn!(cluster = %site, "replacing the cluster's Raft group: it has lost committed entries");
                if let Err(error) = site.shared.env.propose(&command).await {
                    tracing::debug!(cluster = %site, %error, "replacing the cluster's Raft group failed");
                }
            }
            drop(state);
            site.shared.host.clock.sleep(RENEW_AGAIN).await;
        }
    };
    tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop) => {}
        () = renew => {}
    }
}

/// The command that replaces this group, if it is still the current one.
fn next_incarnation(state: &State, lost: Incarnation) -> Option<Command> {
    let placement = state.members().placements().get(&lost.cluster)?;
    let placement = Placement {
        incarnation: lost.number.max(1) + 1,
        ..Placement::clone(placement)
    };
    let in_force = state
        .members()
        .cluster_incarnation(state.catalog(), lost.cluster)
        == Some(lost.number);
    in_force.then_some(Command::Place {
        cluster: lost.cluster,
        placement,
    })
}

async fn lead_when_elected(
    site: Arc<LocalCluster>,
    group: ClusterGroup,
    tap: GrantSubscriber,
    mut stop: watch::Receiver<bool>,
) {
    let mut status = group.status();
    // The status of a group that has been shut down no longer changes, so check for shutdown here.
    while !site.shared.is_stopping() {
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return,
            elected = status.wait_for(|status| status.is_leader) => if elected.is_err() { return },
        }
        let term = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return,
            term = group.lead() => term,
        };
        match term {
            Ok(term) => {
                if !site.shared.catch_up_with_env(ENV_ANSWERS_WITHIN).await {
                    tracing::warn!(cluster = %site, "leading without contact to the environment's leader");
                }
                let state = tokio::select! {
                    biased;
                    _ = stop.wait_for(|stop| *stop) => return,
                    state = with_catalog(&site, &group, term) => state,
                };
                if let Some(state) = state {
                    driver::lead(&site, &group, term, state, &tap, &mut stop).await;
                }
            }
            Err(error) => {
                tracing::debug!(cluster = %site, %error, "elected, but leadership could not be confirmed")
            }
        }
        site.shared.host.clock.sleep(ASK_AGAIN).await;
    }
}

/// Returns a state whose catalog is at least as new as the one that replicas have acted on, after
/// committing its version in the group. `None` if this node no longer leads.
///
/// A leader with an older catalog would make replicas drop dataflows created since, and then
/// rebuild them.
async fn with_catalog(site: &LocalCluster, group: &ClusterGroup, term: u64) -> Option<Arc<State>> {
    let storage = site.shared.env.storage();
    let mut applied = storage.watch_applied();
    let mut status = group.status();
    let mut waits = false;
    let state = loop {
        let state = storage.view();
        if state.catalog().version >= group.acted() {
            break state;
        }
        if !std::mem::replace(&mut waits, true) {
            tracing::info!(cluster = %site, "elected; waiting for the catalog version of the previous leader");
        }
        // After the loss of ENV's majority, no newer catalog may exist.
        if site.shared.catch_up_with_env(ENV_ANSWERS_WITHIN).await {
            break storage.view();
        }
        tokio::select! {
            biased;
            left = status.wait_for(|status| !status.is_leader || status.term != term) => {
                drop(left);
                return None;
            }
            more = applied.changed() => more.ok()?,
            () = site.shared.host.clock.sleep(ENV_ANSWERS_WITHIN) => {}
        }
    };
    let catalog_version = state.catalog().version;
    if catalog_version > group.acted()
        && let Err(error) = group.propose(&Entry::Acts { catalog_version }).await
    {
        tracing::debug!(cluster = %site, %error, "elected, but committing the catalog version failed");
        return None;
    }
    Some(state)
}
