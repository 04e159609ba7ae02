//! Enables the features of a new release once every node runs it: see [`repr::Level`].

use crate::env::Env;
use bootstrap::DataDir;
use host::Host;
use host::metrics::gauge;
use mesh::QuicTransport;
use parking_lot::Mutex;
use repr::Level;
use state::{Command, State};
use std::sync::Arc;
use std::time::Duration;
use storage::Storage;

/// Interval between checks by ENV's leader. Usually a node raises the level when it starts; the
/// leader only has to do it after nodes of older releases were removed.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The command that raises the level, if all members support a higher one.
pub fn due(state: &State) -> Option<Command> {
    let level = state.members().level_of_members().min(Level::NEWEST);
    (level > state.catalog().level).then_some(Command::Level(level))
}

/// Raises the level while this node leads ENV, until the newest one is reached.
pub async fn run(env: Arc<Env>, host: Host) {
    while env.storage().view().catalog().level < Level::NEWEST {
        host.clock.sleep(LOOK_EVERY).await;
        let due = due(&env.storage().view());
        if let Some(raise) = due.filter(|_| env.group().is_leader())
            && let Err(error) = env.propose_as_leader(&raise).await
        {
            tracing::warn!(%error, "raising the feature level failed");
        }
    }
}

/// Updates the gauge of the level in use, and has the mesh speak that level's protocol.
pub async fn follow(storage: Storage, quic: Arc<QuicTransport>) {
    let gauge = gauge(
        "clusterd_feature_level",
        "Feature level in use: below this release's newest level while a node of an older release is a member.",
    );
    on_each_rise(storage, move |level| {
        quic.use_level(level);
        tracing::info!(%level, "feature level in use");
        gauge.set(level.0.into());
    })
    .await;
}

/// Marks the data directory with the level in use, and returns the task that does so when the level
/// rises.
pub fn mark(
    storage: Storage,
    host: Host,
    data_dir: Arc<Mutex<DataDir>>,
) -> impl Future<Output = ()> + Send {
    let mark = move |level| {
        let marked = host::block_in_place(|| data_dir.lock().mark_level(&host, level));
        // A node with a full disk has to serve. Its next start tries again.
        if let Err(error) = marked {
            tracing::warn!(%error, "recording the feature level in the data directory failed");
        }
    };
    mark(storage.view().catalog().level);
    on_each_rise(storage, mark)
}

/// Ends at the newest level.
async fn on_each_rise(storage: Storage, mut risen: impl FnMut(Level) + Send) {
    let mut applied = storage.watch_applied();
    let mut known = Level::default();
    while known < Level::NEWEST {
        let level = storage.view().catalog().level;
        if level > known {
            risen(level);
            known = level;
        } else if applied.changed().await.is_err() {
            return;
        }
    }
}
