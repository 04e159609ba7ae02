//! Merges runs, and builds the trees that tables lack. A node of each table's home does that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use host::Instant;
use parts::{Compaction, Result, Run, Store};
use repr::{ShardId, Timestamp};
use state::State;
use state::command::{Holders, PartOp};
use table_engine::shard::Shard;
use table_engine::shard::TreeKey;

use super::stand_in::{DueJob, StandIn};
use super::{FAILURE_PAUSE_MAX, Pacer, propose};
use crate::env::Env;
use crate::env::claims::Claim;
use crate::env::small_loads::has_too_many_runs;
use crate::env::transfer::{blocking, replicate_with_third_copy};

/// A merge of up to this number of full parts is small, and so is one that only regroups parts.
const SMALL_PARTS: u64 = 8;
/// While a tree is being built, the rows are merged only if they have more runs than this.
const RUNS_BESIDE_BUILD_MAX: usize = 16;
/// The next node stands in when a tree has had too many runs for this long.
const RUNS_MERGED_WITHIN: Duration = Duration::from_secs(30);
/// The session that has changed a table's indexes gets this long to build their trees itself.
const BUILD_AFTER: Duration = Duration::from_secs(60);

/// Each has a loop of its own, so that runs do not pile up during a long job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JobSize {
    Small,
    Large,
}

enum Job {
    Merge {
        tree: TreeKey,
        runs: Vec<Run>,
        since: Timestamp,
    },
    Build,
}

struct Merger<'a> {
    env: &'a Env,
    size: JobSize,
    /// When tables were first seen with other trees than they should have.
    lacking: BTreeMap<ShardId, Instant>,
    /// A table with a damaged part must not hold up the others.
    failed: BTreeMap<ShardId, Instant>,
    stand_in: StandIn,
}

pub(super) async fn run(env: Arc<Env>, size: JobSize, mut pacer: Pacer) {
    let mut merger = Merger {
        env: &env,
        size,
        lacking: BTreeMap::new(),
        failed: BTreeMap::new(),
        stand_in: StandIn::default(),
    };
    loop {
        let Some((shard, job, claim)) = merger.next_job(pacer.host.clock.now()) else {
            pacer.after(Ok(false)).await;
            continue;
        };
        let done = match job {
            Job::Merge { tree, runs, since } => {
                merge_runs(&env, &claim, shard, &tree, runs, since).await
            }
            Job::Build => build_trees(&env, shard).await.map(|()| true),
        };
        drop(claim);
        if done
            .as_ref()
            .is_err_and(|error| !error.kind().is_intervention())
        {
            merger.failed.insert(shard, pacer.host.clock.now());
        }
        pacer.after(done).await;
    }
}

impl<'a> Merger<'a> {
    /// The tree with the most runs comes first.
    fn next_job(&mut self, now: Instant) -> Option<(ShardId, Job, Claim<'a>)> {
        let state = self.env.storage().view();
        self.failed
            .retain(|_, at| now.since(*at) < FAILURE_PAUSE_MAX);
        let shards = state
            .shards()
            .filter(|shard| shard.has_parts() && !self.failed.contains_key(&shard.id));
        // Only a pile of runs shows other nodes that merges are not being done.
        let jobs = shards.filter_map(|shard| {
            let rank = self.env.merge_rank(&state, shard.id)?;
            let is_due = rank == 0 || self.size == JobSize::Small && has_too_many_runs(shard);
            is_due.then_some(DueJob {
                shard: shard.id,
                id: 0,
                rank,
            })
        });
        let mut own = self
            .stand_in
            .own_turns(state.catalog(), jobs, RUNS_MERGED_WITHIN, now);
        // Otherwise the runs would stay at the limit, and each further load would wait for a merge.
        own.extend((self.stand_in.tables()).filter(|id| !self.failed.contains_key(id)));
        let shards = Vec::from_iter(own.iter().filter_map(|id| state.shard(*id)));
        let lacking = shards
            .iter()
            .filter(|shard| self.size == JobSize::Large && lacks_trees(&state, shard));
        self.lacking = lacking
            .map(|shard| (shard.id, *self.lacking.get(&shard.id).unwrap_or(&now)))
            .collect();
        let claims = &self.env.claims;
        if let Some((id, _)) = self
            .lacking
            .iter()
            .find(|(_, from)| now.since(**from) >= BUILD_AFTER)
        {
            let claim = claims.claim(state.shard(*id)?.forest().row_runs());
            return Some((*id, Job::Build, claim));
        }
        let sizes = self.env.files().sizes();
        let small_bytes = SMALL_PARTS * sizes.part_bytes as u64;
        let trees = shards
            .iter()
            .flat_map(|shard| shard.forest().trees.iter().map(|tree| (shard.id, tree)));
        let merges = trees.filter_map(|(id, tree)| {
            let free = tree.runs.iter().filter(|run| claims.is_free(run));
            let since = state.since(id)?;
            let runs = parts::runs_to_merge(&free.cloned().collect::<Vec<_>>(), since);
            let is_small = runs.iter().map(Run::bytes).sum::<u64>() <= small_bytes
                || parts::regrouped(&runs, &sizes).is_some();
            let fits = if disturbs_build(&state, id, &tree.key) {
                is_small && tree.runs.len() > RUNS_BESIDE_BUILD_MAX
            } else {
                is_small || self.size == JobSize::Large
            };
            (fits && !runs.is_empty()).then_some((id, tree, runs, since))
        });
        let (id, tree, runs, since) = merges.max_by_key(|(_, tree, ..)| tree.runs.len())?;
        let claim = claims.try_claim(&runs)?;
        Some((
            id,
            Job::Merge {
                tree: tree.key.clone(),
                runs,
                since,
            },
            claim,
        ))
    }
}

/// Returns false if the merge has stopped early: its inputs have changed, or a tree is to be built.
pub(super) async fn merge_runs(
    env: &Env,
    claim: &Claim<'_>,
    shard: ShardId,
    tree: &TreeKey,
    runs: Vec<Run>,
    since: Timestamp,
) -> Result<bool> {
    if let Some(fewer) = parts::regrouped(&runs, &env.files().sizes()) {
        return replace_runs(env, claim, shard, tree, &runs, fewer).await;
    }
    let mut compaction = Compaction::new(&env.files().store(), runs, since);
    while !compaction.is_done() {
        let inputs = compaction.runs();
        compaction = blocking(env, move || compaction.step()).await?;
        if !replace_runs(env, claim, shard, tree, &inputs, compaction.runs()).await?
            || disturbs_build(&env.storage().view(), shard, tree)
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Copies the new parts to other nodes, and commits the runs. Returns false if the inputs have changed.
async fn replace_runs(
    env: &Env,
    claim: &Claim<'_>,
    shard: ShardId,
    tree: &TreeKey,
    inputs: &[Run],
    outputs: Vec<Run>,
) -> Result<bool> {
    let old = BTreeSet::from_iter(inputs.iter().flat_map(Run::parts).map(|part| part.id));
    let new = outputs
        .iter()
        .flat_map(Run::parts)
        .filter(|part| !old.contains(&part.id))
        .cloned()
        .collect();
    let mut holders = Holders::new();
    replicate_with_third_copy(env, shard, new, &mut holders).await?;
    claim.extend(&outputs);
    env.group().note_use();
    let merge = PartOp::Merge {
        shard,
        tree: tree.clone(),
        inputs: inputs.iter().map(Run::fingerprint).collect(),
        outputs,
        holders,
    };
    propose(env, merge).await
}

/// A merge of the rows would have a build start again.
pub(super) fn disturbs_build(state: &State, shard: ShardId, tree: &TreeKey) -> bool {
    state
        .shard(shard)
        .is_some_and(|shard| shard.forest().row_key() == tree && lacks_trees(state, shard))
}

pub(super) fn lacks_trees(state: &State, shard: &Shard) -> bool {
    shard.has_parts() && shard.forest().keys() != state.wanted_trees(shard)
}

/// The tables for which [`build_trees`] has work, with the trees that they should have.
pub fn lacking_trees(state: &State) -> BTreeMap<ShardId, Vec<TreeKey>> {
    state
        .shards()
        .filter(|shard| lacks_trees(state, shard))
        .map(|shard| (shard.id, state.wanted_trees(shard)))
        .collect()
}

/// Gives a table the trees that its keys and indexes call for, and drops its others.
pub async fn build_trees(env: &Env, id: ShardId) -> Result<()> {
    set_trees(env, id, State::wanted_trees).await
}

/// Adds the trees of constraints that are about to be committed. Otherwise each writer's node would
/// derive them.
pub async fn add_trees(env: &Env, id: ShardId, wanted: &[TreeKey]) -> Result<()> {
    let with_wanted = |_: &State, shard: &Shard| {
        let old = shard.forest().keys();
        let new = wanted
            .iter()
            .filter(|key| **key != TreeKey::Hashed && !old.contains(key));
        old.iter().chain(new).cloned().collect()
    };
    set_trees(env, id, with_wanted).await
}

/// Each further round has only the runs that were added during the last.
async fn set_trees(
    env: &Env,
    id: ShardId,
    keys: impl Fn(&State, &Shard) -> Vec<TreeKey>,
) -> Result<()> {
    let mut holders = Holders::new();
    loop {
        let state = env.storage().view();
        let Some(shard) = state
            .shard(id)
            .filter(|shard| shard.has_parts() && shard.forest().keys() != keys(&state, shard))
            .cloned()
        else {
            return Ok(());
        };
        let (keys, building) = (keys(&state, &shard), Arc::clone(&shard));
        drop(state);
        let mut built = blocking(env, move || building.table().write_trees(&keys)).await?;
        let keys = built.keys();
        built.trees.retain(|tree| {
            keys[0] != *shard.forest().row_key() || !shard.forest().trees.contains(tree)
        });
        let parts = built.parts().cloned().collect();
        replicate_with_third_copy(env, id, parts, &mut holders).await?;
        let inputs = shard
            .forest()
            .row_runs()
            .iter()
            .map(Run::fingerprint)
            .collect();
        let set = propose(
            env,
            PartOp::SetTrees {
                shard: id,
                keys,
                inputs,
                built,
                holders: holders.clone(),
            },
        )
        .await;
        if set != Ok(false) {
            shard.table().forget_derived(true);
        }
        set?;
    }
}
