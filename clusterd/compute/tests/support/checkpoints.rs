//! Dataflows that resume from checkpoints have the same content as those that have kept running.

use super::disk::{TestDisk, replica_on, wait_until};
use super::*;
use compute::{Checkpoint, CheckpointWriter, RebuildReason, ViewStorage};
use std::sync::mpsc;

/// A replica that is replaced again and again. Its last dataflow is checked.
struct Restarts {
    dataflows: Vec<Dataflow>,
    /// The last dataflow, over tables instead of imports.
    meaning: Dataflow,
    seed: u64,
    store: Arc<dyn parts::Store>,
    storage: Arc<ViewStorage>,
    writer: CheckpointWriter,
    runs: Vec<parts::Run>,
    engine: Engine,
    random: Random,
    tables: Tables,
    history: BTreeMap<u64, Tables>,
    granted: u64,
}

impl Restarts {
    fn start(dataflows: Vec<Dataflow>, meaning: Dataflow, seed: u64) -> Restarts {
        let disk = TestDisk::default();
        let storage = disk.storage();
        storage.set_budget(Some(if seed.is_multiple_of(3) { 1 << 30 } else { 0 }));
        let mut restarts = Restarts {
            dataflows,
            meaning,
            seed,
            store: Arc::new(disk),
            engine: replica_on(&storage, (1, 1 + seed as usize % 2)),
            storage,
            writer: CheckpointWriter::default(),
            random: Random(seed),
            tables: (1..=3).map(|shard| (shard, vec![])).collect(),
            history: BTreeMap::new(),
            runs: vec![],
            granted: 1,
        };
        restarts.write(1);
        restarts.create_all();
        restarts
    }

    fn create_all(&mut self) {
        for dataflow in &self.dataflows {
            self.engine.create(dataflow.clone(), self.granted);
        }
        self.engine.command(Command::InitializationComplete);
    }

    fn write(&mut self, commits: u64) {
        for _ in 0..commits {
            let ts = self
                .engine
                .commit(random_writes(&mut self.random, &mut self.tables));
            self.history.insert(ts, self.tables.clone());
        }
    }

    /// Commits and a grant follow the order at once, so they arrive while it is carried out.
    fn checkpoint(&mut self) -> Checkpoint {
        let mut members = vec![];
        wait_until("all dataflows are members", || {
            members = self.engine.replica.checkpoint_members().unwrap_or_default();
            members.len() == self.dataflows.len()
        });
        self.write(2);
        let (sender, captured) = mpsc::channel();
        let time = self.engine.replica.capture(
            members,
            Box::new(move |checkpoint| drop(sender.send(checkpoint))),
        );
        self.write(3);
        self.granted += self.random.below(self.engine.upper() - self.granted);
        for dataflow in self.dataflows.iter().rev() {
            self.engine.command(Command::AllowCompaction {
                id: dataflow.exports[0].id,
                frontier: Some(self.granted),
            });
        }
        let checkpoint = captured
            .recv_timeout(Duration::from_secs(60))
            .unwrap()
            .expect("a checkpoint");
        assert_eq!(checkpoint.time(), time);
        let (description, runs) = self
            .writer
            .write(&self.store, checkpoint, &self.runs)
            .unwrap();
        self.runs.clone_from(&runs);
        Checkpoint::open(&self.store, &description, &runs).unwrap()
    }

    /// Returns whether each dataflow has resumed. The tables' history begins at `since`.
    fn restart(&mut self, checkpoint: Checkpoint, since: u64) -> Vec<Result<(), RebuildReason>> {
        let engine = replica_on(&self.storage, (1, self.engine.shape.workers));
        engine.adopt_tables(&self.engine);
        *engine.tables.since.lock().unwrap() = since;
        engine.replica.resume_from(checkpoint);
        std::mem::replace(&mut self.engine, engine)
            .replica
            .shutdown();
        self.create_all();
        self.check();
        self.engine
            .replica
            .take_resumes()
            .into_iter()
            .map(|(_, outcome)| outcome)
            .collect()
    }

    fn check(&mut self) {
        let ExportKind::Index { types, .. } = &self.meaning.exports[0].kind else {
            panic!("an index")
        };
        for (ts, tables) in self.history.range(self.granted..) {
            let expected = lir_interpreter::content(&self.meaning, tables, *ts);
            assert_eq!(
                peeked(&mut self.engine, types.len(), *ts),
                expected,
                "seed {} at {ts}",
                self.seed
            );
        }
    }

    /// In the end all rows are deleted, which shows state that is wrong but had no effect so far.
    fn resume_repeatedly(mut self) {
        for round in 0..3 {
            if round == 2 {
                // The next checkpoint reuses runs of this one.
                self.checkpoint();
            }
            let checkpoint = self.checkpoint();
            self.check();
            assert_eq!(
                self.restart(checkpoint, 0),
                vec![Ok(()); self.dataflows.len()],
                "seed {}",
                self.seed
            );
        }
        for shard in 1..=3 {
            let rows = self.tables.insert(shard, vec![]).unwrap().into_iter();
            let ts = self.engine.commit(vec![(
                shard,
                rows.map(|(row, count)| (row, -count)).collect(),
            )]);
            self.history.insert(ts, self.tables.clone());
        }
        self.check();
    }
}

/// Indexes of the tables, and a plan that reads those.
fn over_imports(node: Node, arity: usize, seed: u64) -> Restarts {
    let table = |shard| (shard, source(shard, Mfp::identity(ARITY)));
    let (mut dataflows, mut view) = (vec![], dataflow(100, vec![], node.clone(), arity, &[0]));
    for (shard, key) in (1..=3).flat_map(|shard| [(shard, 0), (shard, 1)]) {
        let id = 200 + 10 * shard + key as u64;
        dataflows.push(dataflow(id, vec![table(shard)], get(shard), ARITY, &[key]));
        view.indexes.insert(
            GlobalId(id),
            IndexImport {
                on: GlobalId(shard),
                key: cols(&[key]),
                types: types(ARITY),
            },
        );
    }
    dataflows.push(view);
    Restarts::start(
        dataflows,
        dataflow(100, (1..=3).map(table).collect(), node, arity, &[0]),
        seed,
    )
}

#[test]
fn every_plan_resumes() {
    for (seed, (name, dataflow)) in (1..).zip(plans()) {
        println!("seed {seed}: {name}");
        Restarts::start(vec![dataflow.clone()], dataflow, seed).resume_repeatedly();
    }
}

#[test]
pub fn importers_resume_with_their_exporters() {
    for seed in 1..=3 {
        let constant = Node::Constant {
            rows: Ok(vec![(random_row(&mut Random(seed)), 1)]),
        };
        let with_constant = Node::Union {
            inputs: vec![get(1), constant],
        };
        let expiring = Node::Mfp {
            input: Box::new(get(1)),
            mfp: temporal(),
        };
        for (node, arity) in [
            (linear_join(), 5),
            (delta_join(), 5),
            (with_constant, ARITY),
            (expiring, temporal().projection.len()),
            (get(1), ARITY),
        ] {
            over_imports(node, arity, seed).resume_repeatedly();
        }
    }
}

#[test]
fn in_doubt_a_dataflow_is_built_from_its_tables() {
    let mut restarts = over_imports(linear_join(), 5, 1);
    let checkpoint = restarts.checkpoint();
    let outcomes = restarts.restart(checkpoint, u64::MAX);
    assert!(matches!(
        outcomes[..],
        [
            Err(RebuildReason::NoHistory(_)),
            ..,
            Err(RebuildReason::ImportRebuilt)
        ]
    ));

    let checkpoint = restarts.checkpoint();
    restarts.granted = 1;
    assert_eq!(
        restarts.restart(checkpoint, 0)[0],
        Err(RebuildReason::Compacted)
    );

    let checkpoint = restarts.checkpoint();
    restarts.dataflows[6].indexes.pop_last();
    assert!(matches!(
        restarts.restart(checkpoint, 0)[..],
        [Ok(()), .., Err(RebuildReason::OtherPlan)]
    ));
}
