//! Merges and indexes batches outside of the apply path.

use state::State;
use table_engine::shard::MergeDone;

/// The result of one round of merging.
#[derive(Debug, Default)]
pub struct MergeRun {
    /// To be passed to [`State::install_merge`] on the thread that applies entries; then the state
    /// is published without changes.
    pub done: Vec<MergeDone>,
    pub updates: usize,
}

/// Makes the key indexes that are missing because a table got the key after its rows. Then does the
/// merges that a view needs, at most one per shard, until about `updates_max` updates have been
/// rewritten. Call it on a thread that may block; call it again immediately if anything was merged,
/// otherwise after the next commits.
pub fn merge_once(view: &State, updates_max: usize) -> MergeRun {
    let mut run = MergeRun::default();
    // Batches of other states share the indexes, so there is nothing to install.
    view.shards().for_each(|shard| shard.make_indexes());
    for job in view.merge_jobs() {
        if run.updates >= updates_max {
            break;
        }
        run.updates += job.updates();
        run.done.push(job.run());
    }
    run
}
