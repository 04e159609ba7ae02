//! Returns a paged partition to memory, in the middle of a change.
//!
//! Afterwards the partition has the values of its old rows, as if they had just been emitted, and the changes as
//! updates that are still to be emitted.

use super::outline::Outline;
use super::sweep::Sweep;
use super::{Interruption, WorkPiece};
use crate::data::types::WideDiff;
use crate::operator::groups::{GroupLogic, RowCursor, Version};
use crate::operator::outputs::Changes;
use crate::operator::window::partition::Partition;
use repr::Row;

pub struct Reload {
    partition: Partition,
    phase: Phase,
    cursor: Option<Box<dyn RowCursor>>,
}

enum Phase {
    /// Takes back the changes that a sweep has emitted before it gave up.
    Undoing(Sweep, Outline),
    AddingOld,
    /// Computes the values of the old rows, and discards their output.
    Settling,
    RemovingOld,
    AddingNew,
}

impl Reload {
    pub(super) fn new(undo: Option<Sweep>) -> Reload {
        Reload {
            partition: Partition::default(),
            phase: undo.map_or(Phase::AddingOld, |undo| {
                Phase::Undoing(undo, Outline::default())
            }),
            cursor: None,
        }
    }

    pub(super) fn run(&mut self, work: &mut WorkPiece<'_>) -> Result<Partition, Interruption> {
        loop {
            self.phase = match &mut self.phase {
                Phase::Undoing(sweep, outline) => {
                    sweep.run(outline, work)?;
                    Phase::AddingOld
                }
                Phase::AddingOld => {
                    self.apply(Version::Old, 1, work)?;
                    Phase::Settling
                }
                Phase::Settling => {
                    let (key, out) = (&Row::empty(), &mut Changes::default());
                    let partition = &mut self.partition;
                    if !(work.windows).emit_part(key, partition, work.time, out, work.steps) {
                        return Err(Interruption::OutOfSteps);
                    }
                    Phase::RemovingOld
                }
                Phase::RemovingOld => {
                    self.apply(Version::Old, -1, work)?;
                    Phase::AddingNew
                }
                Phase::AddingNew => {
                    self.apply(Version::New, 1, work)?;
                    return Ok(std::mem::take(&mut self.partition));
                }
            };
        }
    }

    fn apply(
        &mut self,
        version: Version,
        sign: i64,
        work: &mut WorkPiece<'_>,
    ) -> Result<(), Interruption> {
        let cursor = (self.cursor).get_or_insert_with(|| work.rows.open(version, Row::empty()));
        let is_done = cursor.read_while(work.steps, &mut |row, count| {
            if count != WideDiff::ZERO {
                (work.windows).apply_row(&mut self.partition, row, count * sign.into());
            }
            true
        })?;
        if !is_done {
            return Err(Interruption::OutOfSteps);
        }
        self.cursor = None;
        Ok(())
    }

    pub fn heap_bytes(&self) -> usize {
        let undo = match &self.phase {
            Phase::Undoing(sweep, outline) => sweep.heap_bytes() + outline.heap_bytes(),
            Phase::AddingOld | Phase::Settling | Phase::RemovingOld | Phase::AddingNew => 0,
        };
        size_of::<Reload>() + self.partition.heap_bytes() + undo
    }
}
