//! Random plans that spill after a few bytes, against the interpreter.

use super::{PLANS, for_random_plans};
use crate::transform::pipeline::optimize;
use crate::transform::random::{Dice, Relations, random_constant, random_window};
use batch_executor::{Answer, OutputSpec, Spill, TempFile, TempFiles};
use plan::explain::{NoNames, explain_mir};
use plan::mir::ColumnOrder;
use plan::{Finishing, Mir};
use repr::{Row, SqlError, SqlState};
use std::sync::{Arc, Mutex};

#[derive(Clone, Default)]
struct MemoryFile(Arc<Mutex<FileState>>);

#[derive(Default)]
struct FileState {
    bytes: Vec<u8>,
    calls: usize,
    /// The number of the write that fails, or of the read that flips a bit.
    faulty_call: Option<usize>,
}

impl FileState {
    fn is_next_call_faulty(&mut self) -> bool {
        self.calls += 1;
        self.faulty_call == Some(self.calls - 1)
    }
}

impl TempFiles for MemoryFile {
    fn create(&self) -> Result<Box<dyn TempFile>, SqlError> {
        Ok(Box::new(self.clone()))
    }
}

impl TempFile for MemoryFile {
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), SqlError> {
        let mut file = self.0.lock().unwrap();
        if file.is_next_call_faulty() {
            return Err(SqlError::new(SqlState::DISK_FULL, "the disk is full"));
        }
        let len = file.bytes.len().max(offset as usize + bytes.len());
        file.bytes.resize(len, 0);
        file.bytes[offset as usize..][..bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), SqlError> {
        let mut file = self.0.lock().unwrap();
        buffer.copy_from_slice(&file.bytes[offset as usize..][..buffer.len()]);
        buffer[0] ^= u8::from(file.is_next_call_faulty());
        Ok(())
    }
}

impl MemoryFile {
    fn run(
        &self,
        relations: &Relations,
        plan: &Mir,
        finishing: &Finishing,
        threshold_bytes: usize,
    ) -> Result<Vec<Row>, SqlError> {
        let files = Arc::new(self.clone());
        let spill = Spill {
            threshold_bytes,
            files,
        };
        let demand = OutputSpec {
            held_bytes_max: None,
            rows: None,
            finishing: Some(finishing),
        };
        match relations.answer(plan, demand, Some(&spill))? {
            Answer::Memory(rows) => Ok(finishing.finish(rows)?.collect()),
            Answer::Streamed(rows) => rows.collect(),
        }
    }
}

fn random_finishing(dice: &mut Dice, arity: usize) -> Finishing {
    let terms = (0..arity.min(1 + dice.roll(2))).map(|_| ColumnOrder {
        column: dice.roll(arity),
        desc: dice.chance(50),
        nulls_last: dice.chance(50),
    });
    Finishing {
        order_by: terms.collect(),
        limit: dice.chance(20).then(|| dice.roll(9) as u64),
        offset: dice.pick(&[0, 0, 0, 1, 3]),
        project: (0..arity).filter(|_| dice.chance(90)).collect(),
    }
}

/// Checks the answer, and that a fault of the file is reported. Returns whether the plan spilled.
fn check(seed: u64, relations: &Relations, plan: &Mir) -> bool {
    let mut dice = Dice::new(!seed);
    let finishing = random_finishing(&mut dice, plan.arity());
    let threshold = dice.pick(&[0, 60, 150, 400, 1500]);
    let context = || format!("seed {seed}:\n{}", explain_mir(plan, &NoNames));
    let expected = relations.eval(plan);
    let expected = expected.and_then(|rows| Ok(finishing.finish(rows)?.collect()));
    let file = MemoryFile::default();
    let rows = file.run(relations, plan, &finishing, threshold);
    assert_eq!(rows, expected, "{}", context());
    let calls = file.0.lock().unwrap().calls;
    if calls > 0 {
        *file.0.lock().unwrap() = FileState {
            faulty_call: Some(dice.roll(calls)),
            ..FileState::default()
        };
        let state = file
            .run(relations, plan, &finishing, threshold)
            .map_err(|error| error.sqlstate);
        let is_reported = matches!(state, Err(SqlState::DISK_FULL | SqlState::DATA_CORRUPTED));
        assert!(is_reported, "{state:?}, {}", context());
    }
    assert_eq!(Arc::strong_count(&file.0), 1, "still open, {}", context());
    calls > 0
}

#[test]
fn spilling_keeps_the_answer() {
    let mut spilled = 0;
    for_random_plans(8 * PLANS, |seed, relations, plan, _| {
        spilled += u64::from(check(seed, relations, &plan));
        spilled += u64::from(check(seed, relations, &optimize(plan)));
    });
    assert!(spilled > 4 * PLANS, "{spilled} plans have spilled");
}

#[test]
fn spilling_keeps_the_values_and_errors_of_windows() {
    let mut spilled = 0;
    for seed in 0..PLANS {
        let mut dice = Dice::new(seed);
        let relations = Relations::random(&mut dice);
        let rows = random_constant(&mut dice, 40);
        spilled += u64::from(check(seed, &relations, &random_window(&mut dice, rows)));
    }
    assert!(spilled > PLANS / 2, "{spilled} plans have spilled");
}
