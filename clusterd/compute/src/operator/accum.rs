//! Aggregates that can be accumulated: counts, exact sums, and bool_and / bool_or as counts of
//! FALSE and TRUE.
//!
//! A group's state is a list of 128-bit counters. Integers, booleans and numerics of a known scale
//! have fixed slots in it. Those that are usually zero (NULLs, high halves of sums, NaNs) come
//! last, and trailing zeros are not stored. Floats, intervals, bits, and numerics of any scale or
//! of more than 38 digits have the sparse counters of [`plan::agg::Counter`].

mod block;
mod packed;

use crate::data::diff::{plus, times};
use crate::data::types::WideDiff;
pub use packed::CounterPacker;
use plan::agg::{AggregateFunc, Counter, Counters, ReductionKind};
use plan::{AggregateExpr, ScalarExpr};
use repr::{Datum, Numeric, Row, RowArena, RowPacker, SqlError, SqlState};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

/// Counters of one group, or changes to them. The first slot is the number of rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accum {
    slots: SmallVec<i128, 3>,
    sparse: Sparse,
}

/// Sparse counters by the number of their aggregate. Most plans have none, so they are boxed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sparse(Option<Box<Counters<(u32, Counter)>>>);

impl Sparse {
    fn add(&mut self, key: (u32, Counter), change: i128) {
        if change != 0 {
            let counters = self.0.get_or_insert_default();
            counters.update(key, |total| plus(total, change));
        }
    }

    fn totals(&self) -> &[((u32, Counter), i128)] {
        self.0.as_deref().map_or(&[], Counters::totals)
    }

    fn of(&self, aggregate: u32) -> impl Iterator<Item = (Counter, i128)> + Clone {
        let totals = self.totals().iter();
        let own = totals.filter(move |((of, _), _)| *of == aggregate);
        own.map(|((_, counter), total)| (*counter, *total))
    }
}

impl Accum {
    /// Drops trailing zeros.
    pub fn new(slots: &[i128], sparse: Sparse) -> Self {
        let len = slots.iter().rposition(|s| *s != 0).map_or(0, |i| i + 1);
        let slots = SmallVec::from(&slots[..len]);
        Accum { slots, sparse }
    }

    pub fn add(&mut self, other: &Accum) {
        if self.slots.len() < other.slots.len() {
            self.slots.resize(other.slots.len(), 0);
        }
        for (slot, change) in self.slots.iter_mut().zip(&other.slots) {
            *slot = plus(*slot, *change);
        }
        self.trim();
        for (key, change) in other.sparse.totals() {
            self.sparse.add(*key, *change);
        }
    }

    fn trim(&mut self) {
        while self.slots.last() == Some(&0) {
            self.slots.pop();
        }
    }

    pub fn heap_bytes(&self) -> usize {
        let slots = usize::from(self.slots.spilled()) * self.slots.capacity() * size_of::<i128>();
        let sparse = self.sparse.0.as_deref();
        slots + sparse.map_or(0, |counters| size_of_val(counters) + counters.heap_bytes())
    }

    pub fn is_zero(&self) -> bool {
        self.slots.is_empty() && self.sparse.totals().is_empty()
    }

    #[inline]
    pub fn slot(&self, index: usize) -> i128 {
        self.slots.get(index).copied().unwrap_or(0)
    }
}

/// The counters that a list of aggregates needs, how a row changes them, and how results are
/// computed from them.
#[derive(Clone, Debug)]
pub struct AccumPlan {
    /// The distinct arguments to evaluate per row, each with its counter of NULLs.
    args: Vec<(ScalarExpr, Option<usize>)>,
    aggregates: Vec<Aggregate>,
    /// What a row changes, beside the number of rows.
    terms: Vec<Term>,
    /// See [`AccumPlan::over_columns`].
    always_null: Vec<usize>,
    slots: usize,
}

/// The contribution of one argument to one aggregate.
#[derive(Clone, Debug)]
struct Term {
    aggregate: u32,
    arg: usize,
    /// The argument's counter of NULLs, in the first of its terms.
    nulls: Option<usize>,
    /// For a sum of numerics, its scale and the slot of the low halves.
    numeric: Option<(u16, usize)>,
    /// For a sum of integers, its slot.
    integer: Option<usize>,
    is_count: bool,
}

#[derive(Clone, Debug)]
struct Aggregate {
    func: AggregateFunc,
    arg: usize,
    slots: Slots,
}

/// The slots that an aggregate's argument changes.
#[derive(Clone, Copy, Debug)]
enum Slots {
    /// It follows from the numbers of rows and of NULLs.
    Count,
    Int(usize),
    /// The number of values that decide the result: FALSE for `bool_and`, TRUE for `bool_or`.
    Bool {
        decisive: bool,
        count: usize,
    },
    Numeric {
        scale: u16,
        sum: Wide,
    },
    Spread {
        scale: u16,
        sums: Sums,
    },
    /// It has sparse counters only.
    None,
}

/// Slots of a numeric sum: the two halves of the mantissas, and the numbers of NaNs and infinities.
#[derive(Clone, Copy, Debug)]
struct Wide {
    low: usize,
    high: usize,
    nans: usize,
    infinities: usize,
    neg_infinities: usize,
}

/// Slots for the sum of values and the sum of their squares, in limbs of 64 bits.
#[derive(Clone, Copy, Debug)]
struct Sums {
    sum: [usize; 2],
    squares: [usize; 4],
    /// Number of NaNs and infinities.
    infinite: usize,
}

/// Number of rows in the group.
pub const TOTAL: usize = 0;
/// Counts the values of other types than planned; see [`plan::outdated`]. It belongs to no aggregate.
const MISTYPED: (u32, Counter) = (u32::MAX, Counter::Nans);

impl AccumPlan {
    /// The aggregates must be accumulable. DISTINCT is up to the caller.
    pub fn new(aggregates: &[AggregateExpr]) -> Self {
        let mut plan = AccumPlan {
            args: vec![],
            aggregates: vec![],
            terms: vec![],
            always_null: vec![],
            slots: 1,
        };
        let args: Vec<usize> = aggregates.iter().map(|a| plan.arg(&a.expr)).collect();
        // Slots that every row changes come first.
        let first = |a: &AggregateExpr| has_slots(&a.func).then(|| plan.slot());
        let firsts: Vec<Option<usize>> = aggregates.iter().map(first).collect();
        for arg in 0..plan.args.len() {
            let nullable = !matches!(plan.args[arg].0.as_literal(), Some(d) if !d.is_null());
            plan.args[arg].1 = nullable.then(|| plan.slot());
        }
        for ((aggregate, arg), first) in aggregates.iter().zip(args).zip(firsts) {
            let func = aggregate.func.clone();
            assert_eq!(func.kind(), ReductionKind::Accumulable, "{func:?}");
            let slots = match first {
                Some(first) => plan.slots_of(&func, first),
                None if func == AggregateFunc::Count => Slots::Count,
                None => Slots::None,
            };
            plan.push_term(arg, slots);
            plan.aggregates.push(Aggregate { func, arg, slots });
        }
        plan
    }

    /// For the aggregate that is added next.
    fn push_term(&mut self, arg: usize, slots: Slots) {
        let is_first = self.terms.iter().all(|term| term.arg != arg);
        let mut term = Term {
            aggregate: self.aggregates.len() as u32,
            arg,
            nulls: self.args[arg].1.filter(|_| is_first),
            numeric: None,
            integer: None,
            is_count: matches!(slots, Slots::Count),
        };
        match slots {
            Slots::Count if term.nulls.is_none() => return,
            Slots::Int(sum) => term.integer = Some(sum),
            Slots::Numeric { scale, sum } => term.numeric = Some((scale, sum.low)),
            Slots::Count | Slots::Bool { .. } | Slots::Spread { .. } | Slots::None => {}
        }
        self.terms.push(term);
    }

    fn arg(&mut self, expr: &ScalarExpr) -> usize {
        self.args
            .iter()
            .position(|(e, _)| e == expr)
            .unwrap_or_else(|| {
                self.args.push((expr.clone(), None));
                self.args.len() - 1
            })
    }

    fn slot(&mut self) -> usize {
        self.slots += 1;
        self.slots - 1
    }

    /// For an aggregate that [`has_slots`].
    fn slots_of(&mut self, func: &AggregateFunc, first: usize) -> Slots {
        match *func {
            AggregateFunc::SumInt | AggregateFunc::SumInt8 => Slots::Int(first),
            AggregateFunc::BoolAnd | AggregateFunc::BoolOr => Slots::Bool {
                decisive: *func == AggregateFunc::BoolOr,
                count: first,
            },
            AggregateFunc::SumNumeric { scale: Some(scale) }
            | AggregateFunc::SumDecimal { scale: Some(scale) } => {
                let sum = Wide {
                    low: first,
                    high: self.slot(),
                    nans: self.slot(),
                    infinities: self.slot(),
                    neg_infinities: self.slot(),
                };
                Slots::Numeric { scale, sum }
            }
            AggregateFunc::Spread {
                scale: Some(scale), ..
            }
            | AggregateFunc::SpreadDecimal {
                scale: Some(scale), ..
            } => {
                let sums = Sums {
                    sum: [first, self.slot()],
                    squares: std::array::from_fn(|_| self.slot()),
                    infinite: self.slot(),
                };
                Slots::Spread { scale, sums }
            }
            _ => unreachable!("{func:?} has no slots"),
        }
    }

    /// The expressions to evaluate per row, in the order that [`AccumPlan::accumulate`] expects.
    pub fn args(&self) -> impl Iterator<Item = &ScalarExpr> {
        self.args.iter().map(|(expr, _)| expr)
    }

    /// A plan that accumulates each argument from a column. `None` stands for NULL in every row, which
    /// only [`AccumPlan::count_nulls`] counts.
    pub fn over_columns(mut self, columns: &[Option<usize>]) -> AccumPlan {
        self.terms.retain_mut(|term| match columns[term.arg] {
            Some(column) => {
                term.arg = column;
                true
            }
            None => {
                self.always_null.extend(term.nulls);
                false
            }
        });
        self
    }

    /// Must follow the last row that is accumulated.
    pub fn count_nulls(&self, slots: &mut [i128]) {
        self.always_null
            .iter()
            .for_each(|nulls| slots[*nulls] = slots[TOTAL]);
    }

    /// Whether the number of rows is the only counter.
    pub fn counts_only_rows(&self) -> bool {
        self.terms.is_empty() && self.always_null.is_empty()
    }

    pub fn slots(&self) -> usize {
        self.slots
    }

    /// Adds a row `diff` times; `args` returns an argument by index.
    #[inline(always)]
    pub fn accumulate<'v, 'a: 'v>(
        &self,
        args: impl Fn(usize) -> &'v Datum<'a>,
        diff: WideDiff,
        slots: &mut [i128],
        sparse: &mut Sparse,
    ) {
        let diff = diff.get();
        add(slots, TOTAL, diff);
        let Ok(small_diff) = i32::try_from(diff) else {
            let any = |term: &Term| self.accumulate_any(term, args(term.arg), diff, slots, sparse);
            return self.terms.iter().for_each(any);
        };
        for term in &self.terms {
            let value = args(term.arg);
            if let Some(nulls) = term.nulls.filter(|_| term.is_count) {
                // Without a branch, which a FILTER would make unpredictable.
                add(
                    slots,
                    nulls,
                    (small_diff * i32::from(value.is_null())).into(),
                );
                continue;
            }
            match term.small_amount(value) {
                Some((slot, amount)) => {
                    add(slots, slot, i128::from(amount) * i128::from(small_diff));
                }
                None if value.is_null() => term
                    .nulls
                    .into_iter()
                    .for_each(|nulls| add(slots, nulls, diff)),

                None => self.accumulate_any(term, value, diff, slots, sparse),
            }
        }
    }

    /// Gives an argument this value in `diff` rows that have been added with NULL there.
    pub fn replace_null(
        &self,
        arg: usize,
        value: &Datum<'_>,
        diff: WideDiff,
        slots: &mut [i128],
        sparse: &mut Sparse,
    ) {
        add(
            slots,
            self.args[arg].1.expect("the argument can be NULL"),
            (-diff).get(),
        );
        for term in self
            .terms
            .iter()
            .filter(|term| term.arg == arg && !term.is_count)
        {
            self.accumulate_any(term, value, diff.get(), slots, sparse);
        }
    }

    #[inline(never)]
    fn accumulate_any(
        &self,
        term: &Term,
        value: &Datum<'_>,
        diff: i128,
        slots: &mut [i128],
        sparse: &mut Sparse,
    ) {
        let aggregate = &self.aggregates[term.aggregate as usize];
        match (&aggregate.slots, value) {
            (_, Datum::Null) => {
                if let Some(nulls) = term.nulls {
                    add(slots, nulls, diff);
                }
            }
            (Slots::Count, _) => {}
            (Slots::Int(sum), Datum::Int16(value)) => {
                add(slots, *sum, times((*value).into(), diff))
            }
            (Slots::Int(sum), Datum::Int32(value)) => {
                add(slots, *sum, times((*value).into(), diff))
            }
            (Slots::Int(sum), Datum::Int64(value)) => {
                add(slots, *sum, times((*value).into(), diff))
            }
            (Slots::Bool { decisive, count }, Datum::Bool(value)) => {
                if value == decisive {
                    add(slots, *count, diff);
                }
            }
            (Slots::Int(_) | Slots::Bool { .. }, _) => sparse.add(MISTYPED, diff),
            (Slots::Numeric { scale, .. } | Slots::Spread { scale, .. }, Datum::Numeric(value))
                if value.is_finite() && value.scale() > *scale =>
            {
                sparse.add(MISTYPED, diff)
            }
            (Slots::Numeric { scale, sum }, Datum::Numeric(value)) => {
                accumulate_numeric(*value, *scale, sum, diff, slots)
            }
            (Slots::Spread { scale, sums }, Datum::Numeric(value)) => {
                accumulate_moments(*value, *scale, sums, diff, slots)
            }
            (_, value) if !aggregate.func.can_count(value) => sparse.add(MISTYPED, diff),
            (Slots::Numeric { .. } | Slots::Spread { .. } | Slots::None, value) => {
                aggregate.func.count_value(*value, &mut |counter, amount| {
                    sparse.add((term.aggregate, counter), times(amount, diff))
                })
            }
        }
    }

    /// Adds a row `diff` times to the counters of a group.
    pub fn add_row(&self, args: &[Datum<'_>], diff: WideDiff, accum: &mut Accum) {
        // In place, unless room would have to be made for trailing zeros.
        if self.slots <= accum.slots.capacity() {
            accum.slots.resize(self.slots, 0);
            self.accumulate(|i| &args[i], diff, &mut accum.slots, &mut accum.sparse);
            return accum.trim();
        }
        let mut slots: SmallVec<i128, 8> = smallvec::from_elem(0, self.slots);
        self.accumulate(|i| &args[i], diff, &mut slots, &mut accum.sparse);
        accum.add(&Accum::new(&slots, Sparse::default()));
    }

    /// Packs the aggregates' values for a group with these counters; if some fail, returns the
    /// least of their errors.
    pub fn finish(&self, accum: &Accum, packer: &mut RowPacker) -> Result<(), SqlError> {
        if accum.sparse.of(MISTYPED.0).next().is_some() {
            return Err(SqlError::internal(
                "an aggregate has got a value of another type",
            ));
        }
        let mut least: Option<SqlError> = None;
        let arena = RowArena::new();
        for (number, aggregate) in (0..).zip(&self.aggregates) {
            match self.finish_one(number, aggregate, accum, &arena) {
                Ok(datum) => packer.push_inline(&datum),
                Err(error) if least.as_ref().is_none_or(|l| error < *l) => least = Some(error),
                Err(_) => {}
            }
        }
        least.map_or(Ok(()), Err)
    }

    fn finish_one<'a>(
        &self,
        number: u32,
        aggregate: &Aggregate,
        accum: &Accum,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        let nulls = self.args[aggregate.arg].1;
        let count = accum.slot(TOTAL) - nulls.map_or(0, |slot| accum.slot(slot));
        let sparse = accum.sparse.of(number);
        // The aggregate of the sparse counters, and of slots that stand for more.
        let of_counters = |slots: &[(Counter, usize)], values: Option<(Counter, i128)>| {
            let slots = slots.iter().map(|(of, slot)| (*of, accum.slot(*slot)));
            let mut totals = sparse.clone().chain(slots).chain(values);
            aggregate.func.value_of_counters(count, &mut totals, arena)
        };
        match aggregate.slots {
            Slots::Count => match i64::try_from(count) {
                Ok(count) => Ok(Datum::Int64(count)),
                Err(_) => Err(SqlError::too_many_rows()),
            },
            _ if count <= 0 => Ok(Datum::Null),
            _ if count > values_max(&aggregate.func) => Err(SqlError::too_many_rows()),
            Slots::Int(sum) if aggregate.func == AggregateFunc::SumInt8 => {
                numeric(accum.slot(sum), 0)
            }
            Slots::Int(sum) => match i64::try_from(accum.slot(sum)) {
                Ok(sum) => Ok(Datum::Int64(sum)),
                Err(_) => Err(SqlError::out_of_range("bigint")),
            },
            Slots::Bool { decisive, count } => Ok(Datum::Bool(decisive == (accum.slot(count) > 0))),
            Slots::Numeric { scale, sum } => {
                let is_compact = sparse.clone().next().is_none();
                if let Some(sum) = compact_sum(&sum, scale, accum).filter(|_| is_compact) {
                    return Ok(Datum::Numeric(sum));
                }
                let slots = [
                    (Counter::Sum { scale, limb: 0 }, sum.low),
                    (Counter::Sum { scale, limb: 1 }, sum.high),
                    (Counter::Nans, sum.nans),
                    (Counter::Infinities, sum.infinities),
                    (Counter::NegInfinities, sum.neg_infinities),
                ];
                of_counters(&slots, None)
            }
            Slots::Spread { scale, sums } => {
                let mut slots = vec![(Counter::Nans, sums.infinite)];
                let sum = (0..).map(|limb| Counter::Sum { scale, limb });
                let squares = (0..).map(|limb| Counter::Squares { scale, limb });
                slots.extend(sum.zip(sums.sum).chain(squares.zip(sums.squares)));
                let is_count = |(of, _): &(Counter, i128)| matches!(of, Counter::Values { .. });
                let large: i128 = sparse.clone().filter(is_count).map(|(_, n)| n).sum();
                let compact = count - large - accum.slot(sums.infinite);
                of_counters(&slots, Some((Counter::Values { scale }, compact)))
            }
            Slots::None => of_counters(&[], None),
        }
    }

    /// Like [`AccumPlan::finish`], but returns a row.
    pub fn finish_row(&self, accum: &Accum, packer: &mut RowPacker) -> Result<Row, SqlError> {
        packer.clear();
        self.finish(accum, packer)?;
        Ok(packer.finish_row())
    }
}

impl Term {
    /// In the usual case, the only slot that the value changes, and by how much.
    #[inline(always)]
    fn small_amount(&self, value: &Datum<'_>) -> Option<(usize, i64)> {
        if let Datum::Numeric(value) = value {
            let (scale, low) = self.numeric?;
            let mantissa = value.small_mantissa()?;
            return (mantissa >= 0 && value.scale() == scale).then_some((low, mantissa));
        }
        match value {
            Datum::Int64(value) => Some((self.integer?, *value)),
            Datum::Int32(value) => Some((self.integer?, i64::from(*value))),
            _ => None,
        }
    }
}

/// Whether the aggregate's argument changes slots of its own.
fn has_slots(func: &AggregateFunc) -> bool {
    matches!(
        func,
        AggregateFunc::SumInt
            | AggregateFunc::SumInt8
            | AggregateFunc::BoolAnd
            | AggregateFunc::BoolOr
            | AggregateFunc::SumNumeric { scale: Some(_) }
            | AggregateFunc::SumDecimal { scale: Some(_) }
            | AggregateFunc::Spread { scale: Some(_), .. }
            | AggregateFunc::SpreadDecimal { scale: Some(_), .. }
    )
}

const LOW_BITS: u32 = 64;

/// With more values than this, a counter could exceed its range.
fn values_max(func: &AggregateFunc) -> i128 {
    let has_small_amounts = matches!(
        func,
        AggregateFunc::ExactFloat(_)
            | AggregateFunc::BitAnd(_)
            | AggregateFunc::BitOr(_)
            | AggregateFunc::BitXor(_)
    );
    if has_small_amounts {
        i64::MAX.into()
    } else {
        1 << 61
    }
}

#[inline(always)]
fn add(slots: &mut [i128], slot: usize, change: i128) {
    slots[slot] = plus(slots[slot], change);
}

fn accumulate_numeric(value: Numeric, scale: u16, sum: &Wide, diff: i128, slots: &mut [i128]) {
    if !value.is_finite() {
        let slot = if value.is_nan() {
            sum.nans
        } else if value.is_negative() {
            sum.neg_infinities
        } else {
            sum.infinities
        };
        add(slots, slot, diff);
        return;
    }
    let mantissa = mantissa_at(value, scale);
    let low = (mantissa as u128 & u128::from(u64::MAX)) as i128;
    let high = mantissa >> LOW_BITS;
    add(slots, sum.low, times(low, diff));
    if high != 0 {
        add(slots, sum.high, times(high, diff));
    }
}

/// The mantissa at this scale. The planner guarantees a common scale; values of a smaller one are
/// rescaled, so that a sum never mixes units.
#[inline]
fn mantissa_at(value: Numeric, scale: u16) -> i128 {
    let mut mantissa = value.mantissa();
    for _ in value.scale()..scale {
        mantissa = mantissa.wrapping_mul(10);
    }
    assert!(
        value.scale() <= scale,
        "numeric of scale {} in a sum of scale {scale}",
        value.scale()
    );
    mantissa
}

fn accumulate_moments(value: Numeric, scale: u16, sums: &Sums, diff: i128, slots: &mut [i128]) {
    if !value.is_finite() {
        add(slots, sums.infinite, diff);
        return;
    }
    const LIMB: u128 = u64::MAX as u128;
    let mantissa = mantissa_at(value, scale);
    add(slots, sums.sum[0], times(mantissa & LIMB as i128, diff));
    add(slots, sums.sum[1], times(mantissa >> LOW_BITS, diff));
    let magnitude = mantissa.unsigned_abs();
    let (high, low) = (magnitude >> LOW_BITS, magnitude & LIMB);
    // (high * 2^64 + low)^2. Twice the product of the halves fits, because a mantissa is below
    // 2^127.
    let middle = 2 * high * low;
    let parts = [low * low, middle, high * high];
    for (place, part) in parts.into_iter().enumerate() {
        let (low, high) = ((part & LIMB) as i128, (part >> LOW_BITS) as i128);
        add(slots, sums.squares[place], times(low, diff));
        add(slots, sums.squares[place + 1], times(high, diff));
    }
}

/// The sum in the slots, if it is finite and fits in 38 digits.
fn compact_sum(sum: &Wide, scale: u16, accum: &Accum) -> Option<Numeric> {
    let not_finite = [sum.nans, sum.infinities, sum.neg_infinities];
    if not_finite.iter().any(|slot| accum.slot(*slot) != 0) {
        return None;
    }
    let low = accum.slot(sum.low);
    let high = accum.slot(sum.high) + (low >> LOW_BITS);
    let high = i128::from(i64::try_from(high).ok()?);
    let low = low & i128::from(u64::MAX);
    Numeric::from_parts((high << LOW_BITS) | low, scale).ok()
}

fn numeric(mantissa: i128, scale: u16) -> Result<Datum<'static>, SqlError> {
    Numeric::from_parts(mantissa, scale)
        .map(Datum::Numeric)
        .map_err(|_| numeric_overflow())
}

fn numeric_overflow() -> SqlError {
    SqlError::new(
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        "value overflows numeric format",
    )
}
