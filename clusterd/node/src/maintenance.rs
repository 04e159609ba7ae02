//! The background work on parts: flushes, merges, purges, copies, scrubbing and deletion.
//!
//! Each loop looks at the newest state, does one job and proposes its result. Apply refuses a result
//! whose inputs have changed, so a job may be lost or done twice. Nothing has to be recovered.

mod collect;
mod copies;
mod flush;
mod merge;
mod policy;
mod purge;
mod rebuild;
mod stand_in;
pub mod status;

use std::sync::Arc;
use std::time::Duration;

use catalog::session::Gateway;
use host::Host;
use parts::{PartId, Result};
use repr::SqlError;
use state::command::PartOp;
use state::{Command, Outcome};

pub use merge::{add_trees, build_trees, lacking_trees};
pub use purge::vacuum;
pub use rebuild::rebuild_tree;

use crate::env::Env;

const FAILURE_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Writers may be waiting for the flush, also for that of a table which has not failed.
const FLUSH_FAILURE_PAUSE_MAX: Duration = Duration::from_secs(4);

/// A round may visit all parts, so it pauses one more interval for each multiple of this number.
const PARTS_PER_PAUSE: usize = 20_000;

/// Called once ENV knows this start of the node.
pub fn start(env: &Arc<Env>, host: &Host, gateway: Gateway) {
    let Gateway { node, incarnation } = gateway;
    // A disk that was set back repeats an incarnation, but hardly these numbers.
    let first = PartId {
        era: env.storage().view().era(),
        node,
        incarnation,
        number: host.clock.wall_us(),
    };
    env.files().pins().start_at(first);
    let spawn = |name, task| drop(host.spawn.spawn(name, task));
    let pacer = |job, every| Pacer {
        host: host.clone(),
        storage: env.storage().clone(),
        job,
        every,
        pause: every,
        failure_pause_max: FAILURE_PAUSE_MAX,
    };
    let second = Duration::from_secs(1);
    spawn(
        "flush",
        Box::pin(flush::run(
            Arc::clone(env),
            gateway,
            Pacer {
                failure_pause_max: FLUSH_FAILURE_PAUSE_MAX,
                ..pacer("flush", flush::interval(env))
            },
        )),
    );
    for lane in [merge::JobSize::Small, merge::JobSize::Large] {
        spawn(
            "merge-parts",
            Box::pin(merge::run(
                Arc::clone(env),
                lane,
                pacer("merge", second / 2),
            )),
        );
    }
    spawn(
        "purge-parts",
        Box::pin(purge::run(Arc::clone(env), pacer("purge", second))),
    );
    spawn(
        "copy-parts",
        Box::pin(copies::run(Arc::clone(env), gateway, pacer("copy", second))),
    );
    spawn(
        "collect-parts",
        Box::pin(collect::run(
            Arc::clone(env),
            gateway,
            first,
            pacer("deletion", second),
        )),
    );
}

/// Spaces the rounds of a loop.
struct Pacer {
    host: Host,
    storage: storage::Storage,
    job: &'static str,
    every: Duration,
    /// Doubles with each failure in a row.
    pause: Duration,
    failure_pause_max: Duration,
}

impl Pacer {
    /// `Ok(true)`: the round has done something, and there may be more.
    async fn after(&mut self, round: Result<bool>) {
        self.pause = match &round {
            Ok(_) => self.every * (1 + self.storage.view().parts().len() / PARTS_PER_PAUSE) as u32,
            Err(error) if error.kind().is_intervention() => Duration::from_secs(1),
            Err(error) => {
                tracing::warn!(job = self.job, %error, "work on parts has failed, and will be retried");
                (self.pause * 2).clamp(Duration::from_secs(1), self.failure_pause_max)
            }
        };
        if round != Ok(true) {
            self.host.clock.sleep(self.pause).await;
        }
    }
}

/// Returns false if the inputs have changed.
async fn propose(env: &Env, op: PartOp) -> Result<bool> {
    match &env.propose(&Command::Parts(op)).await?[..] {
        [Outcome::Committed { .. }] => Ok(true),
        [Outcome::Stale { .. }] => Ok(false),
        other => Err(SqlError::internal(format!(
            "a change of parts was refused: {other:?}"
        ))),
    }
}
