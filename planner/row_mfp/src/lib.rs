//! Map, filter and project (MFP), compiled for rows that consist of one or more packed parts.
//!
//! What this is: the quickest evaluator of MFPs, for dataflows and for the long scans of queries. Compiling takes some
//! microseconds, and the result belongs to one thread.
//!
//! What this is not: it does not define errors. If a step fails, [`Mfp::eval_temporal`] decides the row.
//!
//! Parts are, for example, the key and the value of an arrangement. Each part is scanned once:
//! columns used by expressions are decoded, columns that are only output are copied as bytes, and
//! the others are skipped. Columns that stay adjacent are copied together.
//!
//! Where many rows arrive at once, they are evaluated by column (see `block`).

mod arithmetic;
mod block;
mod column;
mod comparisons;
mod copies;
mod program;
mod slots;
#[cfg(test)]
mod tests;

pub use block::{Block, BlockView, Pushed};
pub use column::{RowMask, VectorType, rows_in};

use copies::Copies;
use plan::mfp::TemporalBound;
use plan::scalar::EvalCtx;
use plan::{Mfp, ScalarExpr};
use program::Program;
use repr::{Datum, Row, RowArena, RowPacker, RowRef, Selection, SqlError, Timestamp};
use slots::Slots;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Neg, Range};

/// See [`RowMfp::keeps_rows_short`].
const CHEAP_LITERAL_BYTES_MAX: usize = 128;
const CHEAP_REPEATS_MAX: usize = 4;

/// A compiled [`Mfp`].
pub struct RowMfp {
    slots: Slots,
    /// The slot of the first column that is decoded.
    first_load: usize,
    /// The columns to read of each part.
    selections: Vec<Selection>,
    program: Program,
    output: Vec<Output>,
    /// The expression of each bound is a slot.
    temporal: Vec<TemporalBound>,

    /// The same MFP over all columns of the parts. If the fast evaluation of a row fails, this one
    /// decides the result.
    reference: Mfp,
    ctx: EvalCtx,
    arena: RowArena,
    packer: RowPacker,
}

#[derive(Clone, Copy)]
enum Output {
    Slot(usize),
    Slice(usize),
}

/// A row under construction.
pub trait Append {
    fn append_datum(&mut self, datum: &Datum<'_>);
    fn append_row(&mut self, row: RowRef<'_>);
}

impl Append for RowPacker {
    #[inline(always)]
    fn append_datum(&mut self, datum: &Datum<'_>) {
        self.push_inline(datum);
    }

    #[inline(always)]
    fn append_row(&mut self, row: RowRef<'_>) {
        self.extend_row(row);
    }
}

/// The times at which a row is present: from `from` on, before `until`.
pub struct Presence {
    pub from: Timestamp,
    pub until: Option<Timestamp>,
}

impl Presence {
    #[inline]
    fn is_empty(&self) -> bool {
        self.from == Timestamp::MAX || self.until.is_some_and(|until| until <= self.from)
    }
}

/// An output row that is not packed yet. After its values, a run of copied columns counts as one.
pub struct View<'v, 'a> {
    slots: &'v [Datum<'a>],
    slices: &'v [RowRef<'a>],
    output: &'v [Output],
}

impl<'a> View<'_, 'a> {
    #[inline]
    pub fn arity(&self) -> usize {
        self.output.len()
    }

    /// A column that was compiled as a value: see [`RowMfp::with_values`].
    #[inline(always)]
    pub fn value(&self, column: usize) -> &Datum<'a> {
        match self.output[column] {
            Output::Slot(slot) => &self.slots[slot],
            Output::Slice(_) => unreachable!("values are decoded"),
        }
    }

    #[inline]
    pub fn is_null(&self, column: usize) -> bool {
        match self.output[column] {
            Output::Slot(slot) => self.slots[slot].is_null(),
            Output::Slice(slice) => self.slices[slice].starts_with_null(),
        }
    }

    /// The packed bytes of a column, if it is copied from the input.
    #[inline]
    pub fn copied(&self, column: usize) -> Option<RowRef<'a>> {
        match self.output[column] {
            Output::Slot(_) => None,
            Output::Slice(slice) => Some(self.slices[slice]),
        }
    }

    #[inline(always)]
    pub fn pack(&self, columns: Range<usize>, out: &mut impl Append) {
        for output in &self.output[columns] {
            match output {
                Output::Slot(slot) => out.append_datum(&self.slots[*slot]),
                Output::Slice(slice) => out.append_row(self.slices[*slice]),
            }
        }
    }
}

impl RowMfp {
    /// For rows whose columns are those of the parts, concatenated.
    pub fn new(mfp: &Mfp, part_arities: &[usize]) -> Self {
        Self::permuted(mfp, part_arities, &|c| c)
    }

    /// For [`RowMfp::view`] of rows in one part. These output columns are available as values.
    /// Earlier ones can be packed one by one, and later ones together.
    pub fn with_values(mfp: &Mfp, values: Range<usize>) -> Self {
        Self::compile(mfp, &[mfp.input_arity], &|c| c, values)
    }

    /// Column `c` of the MFP's input is column `map(c)` of the parts.
    pub fn permuted(mfp: &Mfp, part_arities: &[usize], map: &dyn Fn(usize) -> usize) -> Self {
        Self::compile(mfp, part_arities, map, 0..0)
    }

    fn compile(
        mfp: &Mfp,
        part_arities: &[usize],
        map: &dyn Fn(usize) -> usize,
        values: Range<usize>,
    ) -> Self {
        let reference = renumbered(mfp, part_arities.iter().sum(), map);
        let parts = Vec::from_iter(part_arities.iter().scan(0, |end, arity| {
            *end += arity;
            Some(*end - arity..*end)
        }));
        let copies = Copies::new(&reference, &parts, values);
        let decoded = demand(&reference, &copies);

        let literals = literals(&reference);
        let first = literals.len();
        let arity = reference.input_arity;
        let mut slots: BTreeMap<usize, usize> =
            decoded.range(..arity).copied().zip(first..).collect();
        let of_part = |part: &Range<usize>| {
            let decoded = Vec::from_iter(decoded.range(part.clone()).map(|c| c - part.start));
            Selection::new(part.len(), &decoded, copies.within(part))
        };
        let selections = parts.iter().map(of_part).collect();

        let mut program = Program::new(first + slots.len());
        let to_slots = |expr: &ScalarExpr, slots: &BTreeMap<usize, usize>| {
            let mut expr = expr.clone();
            expr.permute(&|c| slots[&c]);
            replace_literals(&mut expr, &literals);
            expr
        };
        // An expression is computed only for the rows that pass the filters which do not need it.
        let compute = |needed: &BTreeSet<usize>,
                       program: &mut Program,
                       slots: &mut BTreeMap<_, _>| {
            for column in needed.range(arity..) {
                if !slots.contains_key(column) {
                    let slot = program.map(to_slots(&reference.expressions[column - arity], slots));
                    slots.insert(*column, slot);
                }
            }
        };
        for (_, predicate) in &reference.predicates {
            compute(
                &with_operands(&reference, predicate.support()),
                &mut program,
                &mut slots,
            );
            program.filter(to_slots(predicate, &slots));
        }
        compute(&decoded, &mut program, &mut slots);
        let temporal = reference.temporal.iter().map(|bound| {
            let mut bound = bound.clone();
            *bound.expression_mut() =
                ScalarExpr::Column(program.map(to_slots(bound.expression(), &slots)));
            bound
        });
        let output = copies
            .outputs()
            .map(|(column, run)| run.map_or_else(|| Output::Slot(slots[&column]), Output::Slice));
        RowMfp {
            temporal: temporal.collect(),
            output: output.collect(),
            slots: Slots::new(literals, program.slots(), copies.count()),
            first_load: first,
            selections,
            program,

            reference,
            ctx: EvalCtx::default(),
            arena: RowArena::new(),
            packer: RowPacker::new(),
        }
    }

    /// Evaluates with the settings of a session, instead of the default ones.
    pub fn with_ctx(self, ctx: EvalCtx) -> Self {
        RowMfp { ctx, ..self }
    }

    /// The number of columns of all parts together.
    pub fn input_arity(&self) -> usize {
        self.reference.input_arity
    }

    /// Whether any row can be an error.
    pub fn can_fail(&self) -> bool {
        self.program.can_fail() || !self.temporal.is_empty()
    }

    /// Whether it only selects columns and literals, and does not make a row much longer.
    pub fn is_cheap_projection(&self) -> bool {
        self.program.is_empty() && self.temporal.is_empty() && self.keeps_rows_short()
    }

    fn keeps_rows_short(&self) -> bool {
        let (mfp, mut uses) = (&self.reference, BTreeMap::<usize, usize>::new());
        let mapped = mfp.expressions.iter().filter_map(ScalarExpr::as_column);
        for column in mapped.chain(mfp.projection.iter().copied()) {
            *uses.entry(column).or_default() += 1;
        }
        literals(mfp).iter().map(Row::byte_len).sum::<usize>() <= CHEAP_LITERAL_BYTES_MAX
            && uses.values().all(|uses| *uses <= CHEAP_REPEATS_MAX)
    }

    /// Shows the output row, if any, with the time at which it appears, and negated with the time at
    /// which it disappears.
    #[inline(always)]
    pub fn for_each_change<D: Copy + Neg<Output = D>>(
        &mut self,
        parts: &[RowRef<'_>],
        time: Timestamp,
        diff: D,
        mut show: impl FnMut(&View<'_, '_>, Timestamp, D),
    ) -> Result<(), SqlError> {
        self.run(
            parts,
            time,
            #[inline(always)]
            |row, presence| {
                show(&row, presence.from, diff);
                if let Some(until) = presence.until {
                    std::hint::cold_path();
                    show(&row, until, -diff);
                }
            },
        )
    }

    /// The output row, if any, and when it is present from `time` on.
    pub fn evaluate(
        &mut self,
        parts: &[RowRef<'_>],
        time: Timestamp,
    ) -> Result<Option<(Row, Presence)>, SqlError> {
        let (mut packer, mut output) = (std::mem::take(&mut self.packer), None);
        self.run(parts, time, |row, presence| {
            row.pack(0..row.arity(), &mut packer);
            output = Some((packer.finish_row(), presence));
        })?;
        self.packer = packer;
        Ok(output)
    }

    /// Evaluates the row and passes the result to `show` instead of packing it. Must not be called
    /// if there are temporal bounds.
    #[inline]
    pub fn view<R>(
        &mut self,
        parts: &[RowRef<'_>],
        show: impl FnOnce(View<'_, '_>) -> R,
    ) -> Result<Option<R>, SqlError> {
        assert!(self.temporal.is_empty(), "temporal filters need whole rows");
        let mut shown = None;
        self.run(parts, 0, |row, _| shown = Some(show(row)))?;
        Ok(shown)
    }

    /// As [`RowMfp::view`], but `None` if a step gives up: at an error, or at a rare value such as NaN. The caller
    /// must evaluate that row in another way.
    #[inline]
    pub fn try_view<R>(
        &mut self,
        parts: &[RowRef<'_>],
        show: impl FnOnce(View<'_, '_>) -> R,
    ) -> Option<Option<R>> {
        assert!(self.temporal.is_empty(), "temporal filters need whole rows");
        let mut shown = None;
        (self.run_program(parts, 0, |row, _| shown = Some(show(row)))).ok()?;
        Some(shown)
    }

    #[inline(always)]
    fn run(
        &mut self,
        parts: &[RowRef<'_>],
        time: Timestamp,
        show: impl FnOnce(View<'_, '_>, Presence),
    ) -> Result<(), SqlError> {
        match self.run_program(parts, time, show) {
            Ok(()) => Ok(()),
            Err(show) => self.run_reference(parts, time, show),
        }
    }

    /// Returns `show` if a step gives up.
    #[inline(always)]
    fn run_program<F: FnOnce(View<'_, '_>, Presence)>(
        &mut self,
        parts: &[RowRef<'_>],
        time: Timestamp,
        show: F,
    ) -> Result<(), F> {
        // SAFETY: `load` writes all slices and the slots of the columns, or panics. Each step that runs
        // writes its slot, and reads only earlier ones or the result of a branch that it has just run.
        // Bounds and output are read after all steps, and never from the slots of a branch. Nothing
        // writes the literals, which are before `first_load`.
        let (slots, slices) = unsafe { self.slots.for_row() };
        load(
            &mut self.selections,
            parts,
            &mut slots[self.first_load..],
            slices,
        );
        let result = match self.program.run(&self.ctx, slots, &self.arena) {
            Some(true) if self.temporal.is_empty() => Some(Some(Presence {
                from: time,
                until: None,
            })),
            Some(true) => Some(presence(&self.temporal, slots, time)),
            Some(false) => Some(None),
            None => None,
        };
        let Some(presence) = result else {
            self.arena.clear();
            return Err(show);
        };
        if let Some(presence) = presence {
            show(
                View {
                    slots,
                    slices,
                    output: &self.output,
                },
                presence,
            );
        }
        self.arena.clear();
        Ok(())
    }

    #[cold]
    #[inline(never)]
    fn run_reference(
        &self,
        parts: &[RowRef<'_>],
        time: Timestamp,
        show: impl FnOnce(View<'_, '_>, Presence),
    ) -> Result<(), SqlError> {
        let datums: Vec<Datum<'_>> = parts.iter().flat_map(|p| p.iter()).collect();
        let Some((row, interval)) = self.reference.eval_temporal(&self.ctx, &datums)? else {
            return Ok(());
        };
        let presence = Presence {
            from: interval.lower.max(time),
            until: interval.upper,
        };
        if !presence.is_empty() {
            let output = Vec::from_iter((0..self.reference.projection.len()).map(Output::Slot));
            show(
                View {
                    slots: &row.unpack(),
                    slices: &[],
                    output: &output,
                },
                presence,
            );
        }
        Ok(())
    }
}

/// The MFP over the columns of the parts.
fn renumbered(mfp: &Mfp, parts_arity: usize, map: &dyn Fn(usize) -> usize) -> Mfp {
    let map = |c: usize| {
        if c < mfp.input_arity {
            map(c)
        } else {
            parts_arity + (c - mfp.input_arity)
        }
    };
    let remapped = |expr: &ScalarExpr| {
        let mut expr = expr.clone();
        expr.permute(&map);
        expr
    };
    Mfp {
        input_arity: parts_arity,
        expressions: mfp.expressions.iter().map(&remapped).collect(),
        predicates: mfp
            .predicates
            .iter()
            .map(|(n, p)| (n.saturating_sub(mfp.input_arity) + parts_arity, remapped(p)))
            .collect(),
        projection: mfp.projection.iter().map(|c| map(*c)).collect(),
        temporal: mfp
            .temporal
            .iter()
            .map(|bound| {
                let mut bound = bound.clone();
                *bound.expression_mut() = remapped(bound.expression());
                bound
            })
            .collect(),
    }
}

/// The columns whose values are needed, including mapped ones.
fn demand(mfp: &Mfp, copies: &Copies) -> BTreeSet<usize> {
    let mut decoded = BTreeSet::from_iter(
        copies
            .outputs()
            .filter_map(|(column, run)| run.is_none().then_some(column)),
    );
    for (_, predicate) in &mfp.predicates {
        predicate.support_into(&mut decoded);
    }
    for bound in &mfp.temporal {
        bound.expression().support_into(&mut decoded);
    }
    with_operands(mfp, decoded)
}

/// The columns, and all those that they are computed from.
fn with_operands(mfp: &Mfp, mut columns: BTreeSet<usize>) -> BTreeSet<usize> {
    let last = columns.last().map_or(0, |last| last + 1);
    for column in (mfp.input_arity..last).rev() {
        if columns.contains(&column) {
            mfp.expressions[column - mfp.input_arity].support_into(&mut columns);
        }
    }
    columns
}

/// The distinct literals of the MFP, sorted.
fn literals(mfp: &Mfp) -> Vec<Row> {
    let mut literals = BTreeSet::new();
    let predicates = mfp.predicates.iter().map(|(_, p)| p);
    let temporal = mfp.temporal.iter().map(|bound| bound.expression());
    for expr in mfp.expressions.iter().chain(predicates).chain(temporal) {
        expr.visit(&mut |e| {
            if let ScalarExpr::Literal(Ok(row), _) = e
                && !row.is_empty()
            {
                literals.insert(row.clone());
            }
        });
    }
    literals.into_iter().collect()
}

/// Replaces literals by their slots. The number of an operand stays: it is read as a literal.
fn replace_literals(expr: &mut ScalarExpr, literals: &[Row]) {
    if let ScalarExpr::Literal(Ok(row), _) = &*expr {
        if let Ok(slot) = literals.binary_search(row) {
            *expr = ScalarExpr::Column(slot);
        }
    } else if expr.as_operand().is_none() {
        for child in expr.children_mut() {
            replace_literals(child, literals);
        }
    }
}

#[inline(always)]
fn load<'a>(
    selections: &mut [Selection],
    parts: &[RowRef<'a>],
    slots: &mut [Datum<'a>],
    slices: &mut [RowRef<'a>],
) {
    assert_eq!(selections.len(), parts.len());
    let (mut slot, mut slice) = (0, 0);
    for (selection, part) in selections.iter_mut().zip(parts) {
        if !selection.scans() {
            match selection.copies() {
                0 => {}
                1 => (slices[slice], slice) = (*part, slice + 1),
                _ => unreachable!("runs are distinct, and only the whole part needs no scan"),
            }
            continue;
        }
        let (decoded, copied) =
            load_part(selection, *part, &mut slots[slot..], &mut slices[slice..]);
        (slot, slice) = (slot + decoded, slice + copied);
    }
}

/// A function of its own has enough registers for its loops.
#[inline(never)]
fn load_part<'a>(
    selection: &mut Selection,
    part: RowRef<'a>,
    slots: &mut [Datum<'a>],
    slices: &mut [RowRef<'a>],
) -> (usize, usize) {
    selection.read(part, slots, slices)
}

/// The times at or after `time` at which the row is present.
fn presence(temporal: &[TemporalBound], slots: &[Datum<'_>], time: Timestamp) -> Option<Presence> {
    let mut presence = Presence {
        from: time,
        until: None,
    };
    for bound in temporal {
        let slot = bound.expression().as_column().expect("a bound is a slot");
        let Datum::MzTimestamp(at) = slots[slot] else {
            return None;
        };
        match bound {
            TemporalBound::From(_) => presence.from = presence.from.max(at),
            // The greatest timestamp stands for "never".
            TemporalBound::Until(_) if at == Timestamp::MAX => {}
            TemporalBound::Until(_) => {
                presence.until = Some(presence.until.map_or(at, |u| u.min(at)))
            }
        }
    }
    (!presence.is_empty()).then_some(presence)
}
