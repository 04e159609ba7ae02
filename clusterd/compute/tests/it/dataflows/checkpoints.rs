//! Dataflows that resume from checkpoints have the same content as those that have kept running.

use super::disk::{TestDisk, replica_on, wait_until};
use super::*;
use compute::{Checkpoint, CheckpointWriter, ViewStorage};
use plan::libraries::{Library, used_by};
use protocol::checkpoints::CheckpointId;
use std::sync::mpsc;

/// A replica that is replaced again and again. Its last dataflow is checked.
struct Restarts {
    dataflows: Vec<Dataflow>,
    /// The last dataflow, over tables instead of imports.
    meaning: Dataflow,
    seed: u64,
    store: Arc<dyn parts::Store>,
    storage: Arc<ViewStorage>,
    /// By process.
    shares: Vec<Share>,
    /// The build of the last process after a restart. All others have build 0.
    build: u64,
    /// Of all plans.
    hash: u64,
    engine: Engine,
    random: Random,
    tables: Tables,
    history: BTreeMap<u64, Tables>,
    granted: u64,
}

struct Share {
    captured: mpsc::Receiver<Option<Checkpoint>>,
    writer: CheckpointWriter,
    runs: Vec<parts::Run>,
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
            engine: replica_on(&storage, shape_for(seed)),
            storage,
            shares: vec![],
            build: 0,
            hash: 0,
            random: Random(seed),
            tables: (1..=3).map(|shard| (shard, vec![])).collect(),
            history: BTreeMap::new(),
            granted: 1,
        };
        restarts.write(1);
        restarts.create_all();
        restarts
    }

    fn create_all(&mut self) {
        self.shares.clear();
        for process in self.engine.processes() {
            let (sender, captured) = mpsc::channel();
            process.set_capture_sink(Arc::new(move |_, checkpoint| drop(sender.send(checkpoint))));
            self.shares.push(Share {
                captured,
                writer: CheckpointWriter::default(),
                runs: vec![],
            });
        }
        for dataflow in &self.dataflows {
            self.engine.command(Command::CreateDataflow {
                id: dataflow.exports[0].id,
                hash: self.hash,
                dataflow: Arc::new(Dataflow {
                    as_of: Some(self.granted),
                    ..dataflow.clone()
                }),
            });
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

    fn members(&self) -> Vec<compute::CheckpointMember> {
        let mut members = vec![];
        wait_until("all dataflows are members", || {
            members = self.engine.replica.checkpoint_members().unwrap_or_default();
            members.len() == self.dataflows.len()
        });
        members
    }

    /// Commits and a grant follow the order at once, so they arrive while it is carried out. The other
    /// processes get the order after further commits, which process 0 gets as one with still later ones.
    fn checkpoint(&mut self) -> Vec<Checkpoint> {
        let members = self.members();
        self.write(2);
        self.engine.peers.hold_orders();
        self.engine.replica.capture(CheckpointId(0), &members);
        self.engine.hold_commits();
        self.write(2);
        self.engine.peers.release_orders(None);
        self.write(2);
        self.engine.release_commits();
        self.granted += self.random.below(self.engine.upper() - self.granted);
        for dataflow in self.dataflows.iter().rev() {
            self.engine.command(Command::AllowCompaction {
                id: dataflow.exports[0].id,
                frontier: Some(self.granted),
            });
        }
        let last = self.shares.len() - 1;
        let store = |(process, share): (usize, &mut Share)| {
            let captured = share
                .captured
                .recv_timeout(Duration::from_secs(60))
                .unwrap()
                .expect("a checkpoint");
            let (description, runs) = share
                .writer
                .write(&self.store, captured, &share.runs, 0)
                .unwrap();
            share.runs = runs;
            Checkpoint::open(
                &self.store,
                &description,
                &share.runs,
                if process == last { self.build } else { 0 },
            )
            .unwrap()
        };
        self.shares.iter_mut().enumerate().map(store).collect()
    }

    /// Returns whether each dataflow has resumed. The tables' history begins at `since`.
    fn restart(&mut self, mut shares: Vec<Checkpoint>, since: u64) -> Vec<Result<(), String>> {
        for other in Vec::from_iter(shares.iter().map(Checkpoint::summary)) {
            shares[0].restrict_to(&other);
        }
        let engine = replica_on(&self.storage, shape_for(self.seed));
        engine.adopt_tables(&self.engine);
        *engine.tables.since.lock().unwrap() = since;
        for (process, share) in engine.processes().into_iter().zip(shares) {
            process.resume_from(share);
        }
        std::mem::replace(&mut self.engine, engine)
            .processes()
            .into_iter()
            .for_each(|process| process.shutdown());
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
    for seed in 1..=4 {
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
fn a_capture_ends_when_a_member_is_dropped_or_another_is_ordered() {
    for drops in [false, true] {
        let view = view_of(col(0));
        let mut restarts = Restarts::start(
            vec![
                dataflow(
                    101,
                    view.sources.values().map(|of| (1, of.clone())).collect(),
                    get(1),
                    1,
                    &[0],
                ),
                view.clone(),
            ],
            view,
            2,
        );
        let members = restarts.members();
        restarts.engine.peers.hold_orders();
        restarts.engine.replica.capture(CheckpointId(1), &members);
        restarts.write(3);
        if drops {
            restarts.dataflows.remove(0);
            restarts.engine.command(Command::AllowCompaction {
                id: GlobalId(101),
                frontier: None,
            });
        } else {
            restarts.engine.replica.capture(CheckpointId(2), &[]);
        }
        let assert_given_up = |share: &Share| {
            (0..2 - usize::from(drops))
                .for_each(|_| assert!(share.captured.recv().unwrap().is_none()))
        };
        assert_given_up(&restarts.shares[0]);
        restarts.engine.peers.release_orders(None);
        assert_given_up(&restarts.shares[1]);
        restarts.resume_repeatedly();
    }
}

#[track_caller]
fn assert_rebuilt(outcome: &Result<(), String>, reason: &str) {
    assert!(
        outcome.as_ref().is_err_and(|found| found.contains(reason)),
        "{outcome:?}"
    );
}

#[test]
pub fn in_doubt_a_dataflow_is_built_from_its_tables() {
    for seed in 1..=2 {
        let mut restarts = over_imports(linear_join(), 5, seed);
        let checkpoint = restarts.checkpoint();
        let outcomes = restarts.restart(checkpoint, u64::MAX);
        assert_rebuilt(&outcomes[0], "are not available");
        assert_rebuilt(&outcomes[6], "imports has not resumed");

        let checkpoint = restarts.checkpoint();
        restarts.granted = 1;
        assert_rebuilt(&restarts.restart(checkpoint, 0)[0], "at an earlier time");

        let checkpoint = restarts.checkpoint();
        restarts.dataflows[6].indexes.pop_last();
        let outcomes = restarts.restart(checkpoint, 0);
        assert_eq!(outcomes[0], Ok(()));
        assert_rebuilt(&outcomes[6], "its plan has changed");

        let checkpoint = restarts.checkpoint();
        restarts.hash += 1;
        assert_rebuilt(&restarts.restart(checkpoint, 0)[0], "its plan has changed");
    }
}

/// A view of one expression over table 1.
fn view_of(expr: ScalarExpr) -> Dataflow {
    dataflow(
        100,
        vec![(1, source(1, mfp(ARITY, vec![expr], vec![], &[ARITY])))],
        get(1),
        1,
        &[0],
    )
}

#[test]
fn only_a_dataflow_with_errors_needs_the_same_build() {
    for is_deleted in [false, true] {
        // No random row has this key.
        let divisor = call("int8mi", vec![col(0), int(99)], SqlType::Int64);
        let view = view_of(call("int8div", vec![int(1), divisor], SqlType::Int64));
        let mut restarts = Restarts::start(vec![view.clone()], view, 3);
        let failing = Row::pack([Datum::Int64(99), Datum::Null, Datum::Null, Datum::Null]);
        restarts
            .engine
            .commit(vec![(1, vec![(failing.clone(), 1)])]);
        let deletion = || vec![(1, vec![(failing.clone(), -1)])];
        if is_deleted {
            restarts.engine.commit(deletion());
        }
        restarts.build = 1;
        let checkpoint = restarts.checkpoint();
        if !is_deleted {
            restarts.granted = restarts.engine.commit(deletion());
        }
        restarts.write(1);
        assert_eq!(restarts.restart(checkpoint, 0)[0].is_ok(), is_deleted);
    }
}

#[test]
fn a_plan_depends_only_on_the_libraries_that_it_calls() {
    for (function, ty, expected) in [
        ("float8pl", SqlType::Float64, None),
        ("textlike", SqlType::Bool, None),
        ("any_texticnlike", SqlType::Bool, Some(Library::Unicode)),
        (
            "make_timestamptz_in_zone",
            SqlType::TimestampTz(None),
            Some(Library::TimeZones),
        ),
        ("dexp", SqlType::Float64, Some(Library::Math)),
        ("texticlike", SqlType::Bool, Some(Library::Unicode)),
        (
            "coalesce",
            SqlType::Citext.array_of(),
            Some(Library::Unicode),
        ),
        (
            "timestamptz_at_zone",
            SqlType::Timestamp(None),
            Some(Library::TimeZones),
        ),
    ] {
        let used = used_by(&view_of(call(function, vec![], ty)));
        assert_eq!(used, expected.into_iter().collect(), "{function}");
    }
}
