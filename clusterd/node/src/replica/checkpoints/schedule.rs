//! Process 0 replaces the checkpoint of its replica when the dataflows have changed.
//!
//! The leader keeps the history of the tables from the times that are reported here. A checkpoint is
//! reported when its capture begins, and its predecessor until all processes have written it.

use super::store::CheckpointStore;
use super::writer::ShareWriter;
use crate::env::Env;
use crate::replica::connection::Sessions;
use compute::{CheckpointMember, ReplicaHandle};
use fault_injection::Bug;
use host::Instant;
use host::metrics::{IntCounter, IntGauge, counter, gauge};
use protocol::checkpoints::CheckpointId;
use repr::{Feature, GlobalId, Timestamp};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Well within the read window, for which history is kept without a hold.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// After a checkpoint there is a pause of this many times its duration, up to `PAUSE_MAX`.
const PAUSE_FACTOR: u32 = 9;
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A capture keeps the batches of the members that it has, even after their traces have replaced them.
const CAPTURE_MAX: Duration = Duration::from_secs(30);

/// The link to another process of the replica.
pub struct OtherProcess {
    /// Sends [`protocol::instance::ToProcess::Keep`].
    pub keep: Box<dyn Fn(Option<CheckpointId>) + Send + Sync>,
    /// Receives [`protocol::instance::FromProcess::Written`].
    pub written: mpsc::UnboundedReceiver<(CheckpointId, bool)>,
}

pub struct CheckpointSchedule {
    env: Arc<Env>,
    store: Arc<CheckpointStore>,
    handle: ReplicaHandle,
    writer: ShareWriter,
    others: Vec<OtherProcess>,
    /// The members of the last checkpoint that this instance has written.
    members: Vec<CheckpointMember>,
    not_before: Instant,
    has_failed: bool,
    written: IntCounter,
    /// The sum of the `members` of all replicas.
    covered: IntGauge,
}

impl CheckpointSchedule {
    pub fn new(
        env: &Arc<Env>,
        store: &Arc<CheckpointStore>,
        handle: &ReplicaHandle,
        others: Vec<OtherProcess>,
    ) -> CheckpointSchedule {
        CheckpointSchedule {
            env: Arc::clone(env),
            store: Arc::clone(store),
            handle: handle.clone(),
            writer: ShareWriter::new(env, Some(store), handle),
            others,
            members: vec![],
            not_before: env.host().clock.now(),
            has_failed: false,
            written: counter(
                "clusterd_checkpoints_total",
                "Checkpoints that replicas have completed.",
            ),
            covered: gauge(
                "clusterd_checkpointed_dataflows",
                "Dataflows in the checkpoints that this process has written.",
            ),
        }
    }

    pub async fn run(mut self, sessions: &Sessions) -> Infallible {
        let (env, store) = (Arc::clone(&self.env), Arc::clone(&self.store));
        let report = async |mut holds: BTreeMap<GlobalId, Timestamp>| {
            holds.extend(store.holds());
            if env.has_feature(Feature::Checkpoints) {
                sessions.report_checkpoints(holds.into_iter().collect());
            }
            env.host().clock.sleep(REPORT_EVERY).await;
        };
        loop {
            report(BTreeMap::new()).await;
            store.note_resumes(&self.handle);
            if let Some(members) = self.due_members() {
                // The capture may be earlier by the commits that are on their way to the workers.
                let time = env
                    .storage()
                    .view()
                    .last_ts()
                    .saturating_sub(REPORT_EVERY.as_micros() as u64);
                let pending: BTreeMap<_, _> =
                    members.iter().map(|member| (member.id, time)).collect();
                tokio::select! {
                    biased;
                    () = self.replace(members) => {}
                    _ = async { loop { report(pending.clone()).await } } => {}
                }
            }
        }
    }

    /// Also gives up a checkpoint that is no longer wanted. A view that has been built or dropped does not
    /// wait for the interval, unless the last attempt failed.
    fn due_members(&mut self) -> Option<Vec<CheckpointMember>> {
        let members = self.handle.checkpoint_members()?;
        let is_wanted = !members.is_empty() && self.store.accepts_new();
        let is_obsolete = match self.store.current() {
            Some(_) => !is_wanted,
            None => !self.members.is_empty(),
        };
        if is_obsolete {
            self.keep_only(None);
            self.set_members(vec![]);
        }
        let has_others = !members
            .iter()
            .map(|of| of.id)
            .eq(self.members.iter().map(|of| of.id));
        let is_time =
            self.env.host().clock.now() >= self.not_before || has_others && !self.has_failed;
        (is_wanted && is_time && members != self.members).then_some(members)
    }

    async fn replace(&mut self, members: Vec<CheckpointMember>) {
        let host = self.env.host().clone();
        let id = CheckpointId(host.rng.next_u64());
        self.handle.capture(id, &members);
        let mut is_late = false;
        let checkpoint = loop {
            tokio::select! {
                biased;
                (of, checkpoint) = self.writer.captured() => if of == id { break checkpoint },
                () = host.clock.sleep(CAPTURE_MAX) => is_late = true,
            }
            if is_late {
                // An empty capture ends the one in progress.
                self.handle.capture(CheckpointId(!id.0), &[]);
            }
        };
        let (began, is_captured) = (host.clock.now(), checkpoint.is_some());
        let is_durable = self.writer.write(id, checkpoint).await;
        let are_others_durable =
            self.others_have_written(id).await || Bug::CheckpointReleasedEarly.is_active();
        if is_durable && are_others_durable {
            self.keep_only(Some(id));
            self.set_members(members);
            self.written.inc();
            let pause = PAUSE_MAX.min(host.clock.now().since(began) * PAUSE_FACTOR);
            (self.not_before, self.has_failed) =
                (host.clock.now() + pause.max(self.store.interval()), false);
        } else if is_captured {
            self.back_off();
        } else {
            self.keep_only(self.store.current());
            if is_late {
                tracing::info!("a checkpoint is put off: its views are far behind their tables");
            }
        }
    }

    /// The disk may have room for only one checkpoint, so a second failure gives up the previous one.
    fn back_off(&mut self) {
        let kept = self.store.current().filter(|_| !self.has_failed);
        self.keep_only(kept);
        tracing::warn!(
            keeps_previous = kept.is_some(),
            "some process has not written its share of a checkpoint"
        );
        (self.not_before, self.has_failed) = (self.env.host().clock.now() + PAUSE_MAX, true);
    }

    async fn others_have_written(&mut self, id: CheckpointId) -> bool {
        let mut all = true;
        for other in &mut self.others {
            all &= loop {
                match other.written.recv().await {
                    Some((of, is_durable)) if of == id => break is_durable,
                    Some(_) => {}
                    None => break false,
                }
            };
        }
        all
    }

    fn keep_only(&self, id: Option<CheckpointId>) {
        self.store.keep_only(id);
        self.others.iter().for_each(|other| (other.keep)(id));
    }

    fn set_members(&mut self, members: Vec<CheckpointMember>) {
        self.covered
            .add(members.len() as i64 - self.members.len() as i64);
        self.members = members;
    }
}

impl Drop for CheckpointSchedule {
    fn drop(&mut self) {
        self.set_members(vec![]);
    }
}
