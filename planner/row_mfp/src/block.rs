//! Evaluates an MFP by column for a block of updates at one time.

use super::column::{Column, RowMask, rows_in};
use super::{Output, RowMfp, View};
use plan::guarded;
use repr::{BLOCK_ROWS, Datum, Diff, RowBlock, RowRef, ScannedBlock, Timestamp};

/// Updates that wait for their evaluation.
pub struct Block {
    rows: RowBlock,
    time: Timestamp,
    diffs: [i32; BLOCK_ROWS],
}

pub enum Pushed {
    HasRoom,
    Full,
    /// The block has not taken the update.
    TooLarge,
}

impl Block {
    pub fn new(time: Timestamp) -> Block {
        Block {
            rows: RowBlock::default(),
            time,
            diffs: [0; BLOCK_ROWS],
        }
    }

    #[inline(always)]
    pub fn push(&mut self, row: RowRef<'_>, diff: i128) -> Pushed {
        if let Ok(diff) = i32::try_from(diff)
            && let Some(index) = self.rows.push(row)
        {
            self.diffs[index] = diff;
            if index + 1 == BLOCK_ROWS {
                Pushed::Full
            } else {
                Pushed::HasRoom
            }
        } else {
            Pushed::TooLarge
        }
    }

    /// Removes all updates, and shows those of the mask.
    pub fn drain(&mut self, shown: RowMask, mut see: impl FnMut((RowRef<'_>, Timestamp, Diff))) {
        let rows = self
            .rows
            .iter()
            .enumerate()
            .take_while(|(index, _)| shown >> index != 0);
        for (index, row) in rows.filter(|(index, _)| shown >> index & 1 == 1) {
            see((row, self.time, self.diffs[index].into()));
        }
        self.rows.clear();
    }
}

/// The output rows of a block.
pub struct BlockView<'a> {
    block: &'a Block,
    scanned: ScannedBlock<'a>,
    /// One for each slot.
    columns: Vec<Column<'a>>,
    passing: RowMask,
    output: &'a [Output],
}

impl<'a> BlockView<'a> {
    #[inline]
    pub fn arity(&self) -> usize {
        self.output.len()
    }

    /// The rows that have an output.
    pub fn passing(&self) -> RowMask {
        self.passing
    }

    #[inline]
    pub fn time(&self) -> Timestamp {
        self.block.time
    }

    #[inline]
    pub fn diffs(&self) -> &[i32; BLOCK_ROWS] {
        &self.block.diffs
    }

    /// As [`View::value`], for all rows.
    #[inline]
    pub fn column(&self, column: usize) -> &Column<'a> {
        match self.output[column] {
            Output::Slot(slot) => &self.columns[slot],
            Output::Slice(_) => unreachable!("values are decoded"),
        }
    }

    /// Shows the first columns of each row, with its index.
    #[inline(always)]
    pub fn for_each(&self, arity: usize, mut see: impl FnMut(usize, &View<'_, '_>)) {
        let output = &self.output[..arity];
        let (mut slots, mut slices, mut values) =
            (vec![Datum::Null; self.columns.len()], vec![], vec![]);
        for column in output {
            match *column {
                Output::Slot(slot) => values.push((slot, &self.columns[slot])),
                Output::Slice(slice) => {
                    slices.resize(slices.len().max(slice + 1), RowRef::default())
                }
            }
        }
        for row in rows_in(self.passing) {
            self.scanned.copy(row, &mut slices);
            for (slot, column) in &values {
                column.read(row, &mut slots[*slot]);
            }
            see(
                row,
                &View {
                    slots: &slots,
                    slices: &slices,
                    output,
                },
            );
        }
    }
}

impl RowMfp {
    /// Whether [`RowMfp::view_block`] may be called, and pays off.
    pub fn suits_blocks(&self) -> bool {
        self.selections.len() == 1
            && self.temporal.is_empty()
            && self.program.suits_blocks()
            && self.keeps_rows_short()
    }

    /// Evaluates a full block. Returns the rows that it has left out, which must be evaluated one by one.
    pub fn view_block(&mut self, block: &Block, show: impl FnOnce(&BlockView<'_>)) -> RowMask {
        self.arena.clear();
        let scanned = block.rows.scan(&self.selections[0]);
        let mut columns = Vec::with_capacity(self.program.slots());
        columns.extend(self.slots.literals().iter().copied().map(Column::constant));
        columns.extend((0..scanned.decoded()).map(|column| Column::decode(&scanned, column)));
        let Ok((passing, failed)) = guarded(|| {
            Ok(self
                .program
                .run_by_column(&self.ctx, &mut columns, &self.arena))
        }) else {
            return RowMask::MAX;
        };
        if passing != 0 {
            show(&BlockView {
                block,
                scanned,
                columns,
                passing,
                output: &self.output,
            });
        }
        failed
    }
}
