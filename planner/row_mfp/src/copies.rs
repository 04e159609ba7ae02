//! Chooses the runs of input columns that an MFP copies to its output as bytes.

use plan::Mfp;
use std::ops::Range;

pub struct Copies {
    /// The parts of the output: its columns, and whether they are copied.
    outputs: Vec<(Range<usize>, bool)>,
    /// The copied ones, distinct and sorted. None spans two parts of the input.
    runs: Vec<(usize, usize)>,
}

impl Copies {
    /// The output columns in `values` are not copied, and only those after them are joined to runs.
    pub fn new(mfp: &Mfp, parts: &[Range<usize>], values: Range<usize>) -> Copies {
        let mut outputs: Vec<(Range<usize>, bool)> = vec![];
        for (at, &column) in mfp.projection.iter().enumerate() {
            let is_copied = column < mfp.input_arity && !values.contains(&at);
            let may_join =
                is_copied && at > values.end && parts.iter().all(|part| part.start != column);
            match outputs.last_mut() {
                Some((run, true)) if may_join && run.end == column => run.end += 1,
                Some(_) | None => outputs.push((column..column + 1, is_copied)),
            }
        }
        let copied = outputs.iter().filter(|(_, is_copied)| *is_copied);
        let mut runs = Vec::from_iter(copied.map(|(run, _)| (run.start, run.end)));
        runs.sort_unstable();
        runs.dedup();
        Copies { outputs, runs }
    }

    pub fn count(&self) -> usize {
        self.runs.len()
    }

    /// The runs within a part of the input, counted from its first column.
    pub fn within(&self, part: &Range<usize>) -> Vec<Range<usize>> {
        let runs = self.runs.iter().filter(|(start, _)| part.contains(start));
        runs.map(|(start, end)| start - part.start..end - part.start)
            .collect()
    }

    /// For each part of the output: its first column, and the number of its run if it is copied.
    pub fn outputs(&self) -> impl Iterator<Item = (usize, Option<usize>)> {
        self.outputs.iter().map(|(run, is_copied)| {
            let number = self.runs.binary_search(&(run.start, run.end)).ok();
            (run.start, number.filter(|_| *is_copied))
        })
    }
}
