//! Writes trees: from updates, or from the rows that are in parts already.
//!
//! DDL changes no tree. A tree that a table lacks is *derived*, run by run, by its first user: the
//! statement that checks a new constraint, or the job that then enters it into the state. So each
//! key can always be looked up, and a build that is repeated after a flush only adds a run.

use std::borrow::Cow;
use std::sync::{Arc, Mutex, PoisonError};

use parts::{Entry, Merge, PostingsBuilder, Result, Run, RunBuilder, Scan, Store};
use repr::{Diff, RowRef, Timestamp};

use super::sealed::SealedRows;
use super::{Table, as_row};
use crate::shard::{EntryBuffers, Forest, Projection, Shard, Tree, TreeKey};

/// Turns updates of stored rows, in any order, into one run for each tree.
pub struct ForestWriter {
    trees: Vec<TreeWriter>,
}

/// The same for one tree.
struct TreeWriter {
    projection: Projection,
    builder: TreeBuilder,
    buffers: EntryBuffers,
}

enum TreeBuilder {
    Entries(Box<RunBuilder>),
    Postings(PostingsBuilder),
}

impl TreeWriter {
    fn new(store: &Arc<dyn Store>, projection: Projection, buffer_bytes: usize) -> TreeWriter {
        let builder = match projection.key.is_inverted() {
            true => TreeBuilder::Postings(PostingsBuilder::new(store, buffer_bytes)),
            false => TreeBuilder::Entries(Box::new(RunBuilder::new(store, buffer_bytes))),
        };
        TreeWriter {
            projection,
            builder,
            buffers: EntryBuffers::default(),
        }
    }

    #[inline]
    fn push(&mut self, row: RowRef<'_>, time: Timestamp, diff: Diff) -> Result<()> {
        match &mut self.builder {
            TreeBuilder::Entries(builder) => {
                self.projection
                    .entries((row, time, diff), &mut self.buffers, |entry| {
                        builder.push(entry)
                    })
            }
            TreeBuilder::Postings(builder) => {
                let (terms, value) = self.projection.postings(row, &mut self.buffers);
                builder.push(terms, value, time, diff)
            }
        }
    }

    fn finish(self) -> Result<Run> {
        match self.builder {
            TreeBuilder::Entries(builder) => builder.finish(),
            TreeBuilder::Postings(builder) => builder.finish(),
        }
    }

    fn into_tree(self) -> Result<Tree> {
        Ok(tree_of(self.projection.key.clone(), self.finish()?))
    }
}

impl ForestWriter {
    /// The first key is that of the row tree.
    pub fn new(store: &Arc<dyn Store>, keys: &[TreeKey]) -> ForestWriter {
        let tree = |key| {
            TreeWriter::new(
                store,
                Projection::new(key, &keys[0]),
                store.sizes().sort_bytes / keys.len(),
            )
        };
        ForestWriter {
            trees: keys.iter().map(tree).collect(),
        }
    }

    pub fn push(&mut self, row: RowRef<'_>, time: Timestamp, diff: Diff) -> Result<()> {
        self.trees
            .iter_mut()
            .try_for_each(|tree| tree.push(row, time, diff))
    }

    pub fn finish(self) -> Result<Forest> {
        let trees = self.trees.into_iter().map(TreeWriter::into_tree);
        Ok(Forest {
            trees: trees.collect::<Result<_>>()?,
        })
    }
}

/// A tree with at most one run.
fn tree_of(key: TreeKey, run: Run) -> Tree {
    let runs = Vec::from_iter(Some(run).filter(|run| !run.is_empty()));
    Tree { key, runs }
}

/// Runs that only this node has.
#[derive(Debug, Default)]
pub struct DerivedRuns(Mutex<Vec<DerivedRun>>);

#[derive(Debug)]
struct DerivedRun {
    projection: Projection,
    /// The fingerprint and the time of the run of rows: a transaction's own load changes its time.
    of: (u64, Timestamp),
    run: Run,
    was_used: bool,
}

impl DerivedRuns {
    fn get(&self, store: &Arc<dyn Store>, rows: &Run, projection: &Projection) -> Result<Run> {
        let of = (rows.fingerprint(), rows.time_max());
        let known = |all: &mut Vec<DerivedRun>| {
            let known = all
                .iter_mut()
                .find(|known| known.of == of && known.projection == *projection)?;
            known.was_used = true;
            Some(known.run.clone())
        };
        if let Some(run) = self.0.try_lock().ok().and_then(|mut all| known(&mut all)) {
            return Ok(run);
        }
        let mut run = Ok(Run::default());
        store.blocking(&mut || {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            run = known(&mut all).map(Ok).unwrap_or_else(|| {
                let run = derive(store, rows, projection)?;
                all.push(DerivedRun {
                    projection: projection.clone(),
                    of,
                    run: run.clone(),
                    was_used: true,
                });
                Ok(run)
            });
        });
        run
    }
}

fn derive(store: &Arc<dyn Store>, rows: &Run, projection: &Projection) -> Result<Run> {
    let mut rows = Merge::new(store, std::slice::from_ref(rows), &[], Scan::all());
    let mut writer = TreeWriter::new(store, projection.clone(), store.sizes().sort_bytes);
    while let Some(group) = rows.next_group()? {
        let row = as_row(group.value)?;
        group
            .updates
            .iter()
            .try_for_each(|(time, diff)| writer.push(row, *time, *diff))?;
    }
    writer.finish()
}

fn derive_all(
    store: &Arc<dyn Store>,
    forest: &Forest,
    projection: &Projection,
    derived: &DerivedRuns,
) -> Result<Vec<Run>> {
    let runs = forest
        .row_runs()
        .iter()
        .map(|rows| derived.get(store, rows, projection));
    runs.filter(|run| !run.as_ref().is_ok_and(Run::is_empty))
        .collect()
}

pub(super) fn runs_of<'a>(shard: &'a Shard, key: &TreeKey) -> Result<Cow<'a, [Run]>> {
    match shard.forest().tree(key) {
        Some(tree) => Ok(Cow::Borrowed(&tree.runs)),
        None => shard.table().derive_tree(key).map(Cow::Owned),
    }
}

/// The same updates in trees with exactly these keys.
pub fn conform(
    store: &Arc<dyn Store>,
    forest: &Forest,
    keys: &[TreeKey],
    derived: &DerivedRuns,
) -> Result<Forest> {
    let tree = |key| match forest.tree(key).filter(|_| *forest.row_key() == keys[0]) {
        Some(tree) => Ok(tree.clone()),
        None => Ok(Tree {
            key: key.clone(),
            runs: derive_all(store, forest, &Projection::new(key, &keys[0]), derived)?,
        }),
    };
    Ok(Forest {
        trees: keys.iter().map(tree).collect::<Result<_>>()?,
    })
}

impl Forest {
    /// The updates of all these in trees with the keys of the last one.
    pub fn sum(store: &Arc<dyn Store>, mut all: Vec<Forest>) -> Result<Forest> {
        all.retain(|forest| !forest.is_empty());
        let mut sum = all.pop().unwrap_or_default();
        for forest in &all {
            sum.add(&conform(
                store,
                forest,
                &sum.keys(),
                &DerivedRuns::default(),
            )?);
        }
        Ok(sum)
    }
}

impl Table<'_> {
    /// Writes the sealed batches. Times before `since` become `since`.
    ///
    /// The trees are written one after another, so each has all the memory for sorting.
    pub fn write_sealed(self, keys: &[TreeKey], since: Timestamp) -> Result<Forest> {
        let (store, sealed) = (self.0.store()?, SealedRows::new(self.0, since));
        let (row_key, others) = keys.split_first().expect("a table has a row tree");
        let sort_bytes = store.sizes().sort_bytes;

        let mut rows = RunBuilder::of_references(store, sort_bytes, Box::new(sealed.clone()));
        let (projection, mut buffers) = (Projection::new(row_key, row_key), Default::default());
        sealed.try_for_each(|value, update| {
            projection.entries(update, &mut buffers, |entry| {
                rows.push(Entry { value, ..entry })
            })
        })?;
        let mut trees = vec![tree_of(row_key.clone(), rows.finish()?)];
        for key in others {
            let mut writer = TreeWriter::new(store, Projection::new(key, row_key), sort_bytes);
            sealed.try_for_each(|_, (row, time, diff)| writer.push(row, time, diff))?;
            trees.push(writer.into_tree()?);
        }
        Ok(Forest { trees })
    }

    /// The table's parts in trees with exactly these keys.
    pub fn write_trees(self, keys: &[TreeKey]) -> Result<Forest> {
        let stored = self.0.stored.as_ref();
        stored.map_or(Ok(Forest::default()), |stored| {
            conform(stored.store.get()?, &stored.forest, keys, &stored.derived)
        })
    }

    /// The runs of a tree, derived from the rows even if the table has the tree.
    pub fn derive_tree(self, key: &TreeKey) -> Result<Vec<Run>> {
        self.0.stored.as_ref().map_or(Ok(vec![]), |stored| {
            let projection = Projection::new(key, stored.forest.row_key());
            derive_all(
                stored.store.get()?,
                &stored.forest,
                &projection,
                &stored.derived,
            )
        })
    }

    /// Gives up derived runs: all, or those that were not used since the last call.
    pub fn forget_derived(self, all: bool) {
        if let Some(mut runs) = self
            .0
            .stored
            .as_ref()
            .and_then(|stored| stored.derived.0.try_lock().ok())
        {
            runs.retain_mut(|run| std::mem::take(&mut run.was_used) && !all);
        }
    }
}
