//! Functions that return a set of rows.

mod acl;
mod zipped_rows;

use crate::scalar::eval::EvalCtx;
use crate::scalar::func::text::regex::Rules;
use crate::scalar::func::{JsonRows, SearchRows};
use repr::{
    Datum, Decimal, Diff, Interval, PgTimestamp, Row, RowArena, SqlError, SqlState, SqlType,
    TimeError, TimeZone,
};
use repr::{RowPacker, Timestamp};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

pub use zipped_rows::StepCall;

/// A set-returning function applied to each input row.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TableFunc {
    /// `generate_series(start, stop, step)` over int4 (as int8 arguments and results cast by the
    /// planner), int8, or timestamps.
    GenerateSeriesInt32,
    GenerateSeriesInt64,
    GenerateSeriesTimestamp,
    /// Days and months are those of the zone that the fourth argument names ([`TimeZone::encode`]);
    /// older plans have none: UTC.
    GenerateSeriesTimestampTz,
    /// `unnest(array)`.
    Unnest {
        element: SqlType,
    },
    /// `generate_subscripts(array, dim)`: int4.
    GenerateSubscripts,
    /// `regexp_split_to_table`-free way to repeat a row: emits the row as many times as its int8
    /// argument says.
    Repeat,
    /// `regexp_matches(text, pattern [, flags])` as release 0.1.0 did it: the groups of each match,
    /// a text array.
    RegexpMatches,
    /// `generate_series(start, stop, step)` over numeric.
    GenerateSeriesNumeric,
    /// One row of the `width` arguments.
    Once {
        width: usize,
    },
    /// Several functions in step: row `n` has what each of them returns as its row `n`, NULL where
    /// it has returned all. With `ordinality` the number of the row follows, an int8 from 1 on.
    InStep {
        calls: Vec<StepCall>,
        ordinality: bool,
    },
    /// The rows of a function as one value each, a record.
    Record {
        of: Box<TableFunc>,
    },
    /// `_pg_expandarray(array)`: each element of a one-dimensional array, and its number from 1 on,
    /// an int4.
    ExpandArray {
        element: SqlType,
    },
    /// `pg_options_to_table(text[])`: what is before and after the first `=` of each element.
    OptionsToTable,
    /// `aclexplode(text[])`: grantor, grantee, privilege, whether it may be granted on.
    AclExplode,
    /// The parts of a `json` or `jsonb` value.
    Json(JsonRows),
    /// `regexp_matches(text, pattern [, flags])`: the groups of each match, a text array.
    RegexGroups,
    /// The periods into which its arguments divide the logical time: start and exclusive end. All are of the type
    /// mz_timestamp. NULLs are ignored. SQL has no name for it, and it needs level 3.
    Periods,
    /// The lexemes of a vector, or the tokens of a text.
    Search(SearchRows),
}

/// The rows of one call: the columns that the function adds, and how often each row occurs.
pub type TableRows = Box<dyn Iterator<Item = (Row, Diff)>>;

impl TableFunc {
    /// How many columns it adds.
    pub fn width(&self) -> usize {
        match self {
            TableFunc::Repeat => 0,
            TableFunc::GenerateSeriesInt32
            | TableFunc::GenerateSeriesInt64
            | TableFunc::GenerateSeriesTimestamp
            | TableFunc::GenerateSeriesTimestampTz
            | TableFunc::GenerateSeriesNumeric
            | TableFunc::Unnest { .. }
            | TableFunc::GenerateSubscripts
            | TableFunc::RegexpMatches
            | TableFunc::RegexGroups
            | TableFunc::Record { .. } => 1,
            TableFunc::ExpandArray { .. } | TableFunc::OptionsToTable | TableFunc::Periods => 2,
            TableFunc::AclExplode => 4,
            TableFunc::Json(rows) => rows.arity(),
            TableFunc::Search(rows) => rows.arity(),
            TableFunc::Once { width } => *width,
            TableFunc::InStep { calls, ordinality } => {
                let own: usize = calls.iter().map(|call| call.func.width()).sum();
                own + usize::from(*ordinality)
            }
        }
    }

    /// Whether every release knows the function. Newer functions need at least level 1.
    pub fn is_of_level_0(&self) -> bool {
        match self {
            TableFunc::GenerateSeriesInt32
            | TableFunc::GenerateSeriesInt64
            | TableFunc::GenerateSeriesTimestamp
            | TableFunc::GenerateSeriesTimestampTz
            | TableFunc::Unnest { .. }
            | TableFunc::GenerateSubscripts
            | TableFunc::Repeat
            | TableFunc::RegexpMatches => true,
            TableFunc::GenerateSeriesNumeric
            | TableFunc::Once { .. }
            | TableFunc::InStep { .. }
            | TableFunc::Record { .. }
            | TableFunc::ExpandArray { .. }
            | TableFunc::OptionsToTable
            | TableFunc::AclExplode
            | TableFunc::Json(_)
            | TableFunc::RegexGroups
            | TableFunc::Search(_)
            | TableFunc::Periods => false,
        }
    }

    /// The function that stands for this one at level 0, if there is another.
    pub fn at_level_0(&self) -> Option<TableFunc> {
        (*self == TableFunc::RegexGroups).then_some(TableFunc::RegexpMatches)
    }

    /// Whether the function looks into the catalog, which an evaluation may or may not have.
    pub fn reads_catalog(&self) -> bool {
        match self {
            TableFunc::AclExplode => true,
            TableFunc::Record { of } => of.reads_catalog(),
            TableFunc::InStep { calls, .. } => calls.iter().any(|call| call.func.reads_catalog()),
            TableFunc::GenerateSeriesInt32
            | TableFunc::GenerateSeriesInt64
            | TableFunc::GenerateSeriesTimestamp
            | TableFunc::GenerateSeriesTimestampTz
            | TableFunc::GenerateSeriesNumeric
            | TableFunc::Unnest { .. }
            | TableFunc::GenerateSubscripts
            | TableFunc::Repeat
            | TableFunc::RegexpMatches
            | TableFunc::Once { .. }
            | TableFunc::ExpandArray { .. }
            | TableFunc::OptionsToTable
            | TableFunc::Json(_)
            | TableFunc::RegexGroups
            | TableFunc::Search(_)
            | TableFunc::Periods => false,
        }
    }

    /// Whether there are no rows if an argument is NULL.
    fn is_strict(&self) -> bool {
        // The functions in these look at their own arguments, and the others have rules of their own.
        !matches!(
            self,
            TableFunc::Once { .. }
                | TableFunc::InStep { .. }
                | TableFunc::Record { .. }
                | TableFunc::Json(_)
                | TableFunc::Periods
        )
    }

    /// The rows for these arguments. Rows are made as the iterator is read: series can be endless
    /// for all practical purposes, so whoever reads them counts.
    ///
    /// # Errors
    /// A step of zero, or a timestamp beyond the range of the type.
    pub fn eval(&self, ctx: &EvalCtx, args: &[Datum<'_>]) -> Result<TableRows, SqlError> {
        if self.is_strict() && args.iter().any(|d| d.is_null()) {
            return Ok(Box::new(std::iter::empty()));
        }
        let one = |datum: Datum<'_>| (Row::pack_slice(&[datum]), 1);
        Ok(match self {
            TableFunc::GenerateSeriesInt32 | TableFunc::GenerateSeriesInt64 => {
                let narrow = matches!(args[0], Datum::Int32(_));
                let series = integers(args)?;
                Box::new(series.map(move |n| {
                    one(if narrow {
                        Datum::Int32(n as i32)
                    } else {
                        Datum::Int64(n)
                    })
                }))
            }
            TableFunc::GenerateSeriesTimestamp => {
                let (start, stop) = (args[0].unwrap_timestamp(), args[1].unwrap_timestamp());
                let step = args[2].unwrap_interval();
                let series = moments(start, stop, step, move |t| t.checked_add_interval(step))?;
                Box::new(series.map(move |t| one(Datum::Timestamp(t))))
            }
            TableFunc::GenerateSeriesTimestampTz => {
                let (start, stop) = (args[0].unwrap_timestamptz(), args[1].unwrap_timestamptz());
                let step = args[2].unwrap_interval();
                let zone = match args.get(3) {
                    None => *ctx.zone(),
                    Some(word) => TimeZone::decode(word.unwrap_str()).ok_or_else(|| {
                        SqlError::new(
                            SqlState::INVALID_PARAMETER_VALUE,
                            format!("time zone {word:?} not recognized"),
                        )
                    })?,
                };
                let series = moments(start, stop, step, move |t| {
                    t.checked_add_interval_in(step, &zone)
                })?;
                Box::new(series.map(move |t| one(Datum::TimestampTz(t))))
            }
            TableFunc::Unnest { .. } => {
                let elements: Vec<(Row, Diff)> = args[0].unwrap_array().iter().map(one).collect();
                Box::new(elements.into_iter())
            }
            TableFunc::GenerateSubscripts => {
                let number = usize::try_from(args[1].unwrap_int32())
                    .ok()
                    .and_then(|n| n.checked_sub(1));
                let dim = number.and_then(|n| args[0].unwrap_array().dims().nth(n));
                let subscripts = dim.map_or(0..0, |d| {
                    d.lower_bound..d.lower_bound.saturating_add_unsigned(d.length)
                });
                Box::new(subscripts.map(move |n| one(Datum::Int32(n))))
            }
            TableFunc::RegexpMatches | TableFunc::RegexGroups => {
                let rules = match self {
                    TableFunc::RegexpMatches => Rules::First,
                    _ => Rules::Preferred,
                };
                let rows = crate::scalar::func::text::regex::regexp_matches(args, rules)?;
                Box::new(rows.into_iter().map(|row| (row, 1)))
            }
            TableFunc::Json(rows) => {
                let rows = rows.eval(ctx, args)?;
                Box::new(rows.into_iter().map(|row| (row, 1)))
            }
            TableFunc::Repeat => {
                let times = args[0].unwrap_int64();
                Box::new((times > 0).then(|| (Row::empty(), times)).into_iter())
            }
            TableFunc::GenerateSeriesNumeric => {
                let series = numbers(args)?;
                Box::new(series.map(move |n| one(n.to_datum(&RowArena::new()))))
            }
            TableFunc::Once { .. } => Box::new(std::iter::once((Row::pack_slice(args), 1))),
            TableFunc::InStep { calls, ordinality } => {
                zipped_rows::rows(calls, *ordinality, ctx, args)?
            }
            TableFunc::Record { of } => Box::new(of.eval(ctx, args)?.map(|(row, times)| {
                let arena = RowArena::new();
                let record = arena.make_datum(|packer| packer.push_record(row.iter()));
                (Row::pack_slice(&[record]), times)
            })),
            TableFunc::ExpandArray { .. } => {
                let array = args[0].unwrap_array();
                // Subscripts of one dimension find nothing in an array of several.
                let is_list = array.ndims() == 1;
                let length = array.dims().next().map_or(0, |d| d.length);
                let elements = array.iter().zip(1i32..).zip(0..length);
                let rows: Vec<(Row, Diff)> = elements
                    .map(|((element, n), _)| {
                        let element = if is_list { element } else { Datum::Null };
                        (Row::pack_slice(&[element, Datum::Int32(n)]), 1)
                    })
                    .collect();
                Box::new(rows.into_iter())
            }
            TableFunc::OptionsToTable => {
                let option = |datum: Datum<'_>| match datum {
                    Datum::String(text) => {
                        let (name, value) = match text.split_once('=') {
                            Some((name, value)) => (name, Datum::String(value)),
                            None => (text, Datum::Null),
                        };
                        Some((Row::pack_slice(&[Datum::String(name), value]), 1))
                    }
                    _ => None,
                };
                let rows: Vec<(Row, Diff)> =
                    args[0].unwrap_array().iter().filter_map(option).collect();
                Box::new(rows.into_iter())
            }
            TableFunc::AclExplode => acl::exploded(ctx, args[0])?,
            TableFunc::Periods => Box::new(periods(args)),
            TableFunc::Search(rows) => Box::new(rows.eval(args)?.into_iter().map(|row| (row, 1))),
        })
    }
}

fn periods(args: &[Datum<'_>]) -> impl Iterator<Item = (Row, Diff)> + use<> {
    let mut ends = Vec::with_capacity(args.len() + 1);
    for boundary in args {
        if let Datum::MzTimestamp(time @ 1..) = boundary {
            ends.push(*time);
        }
    }
    ends.push(Timestamp::MAX);
    ends.sort_unstable();
    ends.dedup();
    let (mut start, mut packer) = (0, RowPacker::new());
    ends.into_iter().map(move |end| {
        packer.push_inline(&Datum::MzTimestamp(std::mem::replace(&mut start, end)));
        packer.push_inline(&Datum::MzTimestamp(end));
        (packer.finish_row(), 1)
    })
}

fn zero_step() -> SqlError {
    SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        "step size cannot equal zero",
    )
}

/// From `args[0]` to `args[1]` by `args[2]` (1 if left out).
fn integers(args: &[Datum<'_>]) -> Result<impl Iterator<Item = i64> + use<>, SqlError> {
    let int = |d: Datum<'_>| match d {
        Datum::Int32(n) => i64::from(n),
        other => other.unwrap_int64(),
    };
    let (start, stop) = (int(args[0]), int(args[1]));
    let step = args.get(2).map_or(1, |d| int(*d));
    if step == 0 {
        return Err(zero_step());
    }
    let in_range = move |n: &i64| if step > 0 { *n <= stop } else { *n >= stop };
    Ok(std::iter::successors(Some(start), move |n| n.checked_add(step)).take_while(in_range))
}

/// From `args[0]` to `args[1]` by `args[2]`.
fn numbers(args: &[Datum<'_>]) -> Result<impl Iterator<Item = Decimal> + use<>, SqlError> {
    let [start, stop, step] = [0, 1, 2].map(|i| args[i].to_decimal());
    for (what, value) in [
        ("start value", &start),
        ("stop value", &stop),
        ("step size", &step),
    ] {
        let kind = match (value.is_nan(), value.is_infinite()) {
            (true, _) => "NaN",
            (_, true) => "infinity",
            (false, false) => continue,
        };
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("{what} cannot be {kind}"),
        ));
    }
    if step.is_zero() {
        return Err(zero_step());
    }
    let forward = !step.is_negative();
    let in_range = move |n: &Decimal| if forward { *n <= stop } else { *n >= stop };
    let next = move |n: &Decimal| n.checked_add(&step).ok();
    Ok(std::iter::successors(Some(start), next).take_while(in_range))
}

/// From `start` to `stop`. PostgreSQL fails where a step leaves the range of the type; the series
/// just ends here.
fn moments(
    start: PgTimestamp,
    stop: PgTimestamp,
    step: Interval,
    next: impl Fn(PgTimestamp) -> Result<PgTimestamp, TimeError> + 'static,
) -> Result<impl Iterator<Item = PgTimestamp> + 'static, SqlError> {
    let forward = match step.cmp(&Interval::ZERO) {
        Ordering::Equal => return Err(zero_step()),
        Ordering::Greater => true,
        Ordering::Less => false,
    };
    let in_range = move |t: &PgTimestamp| if forward { *t <= stop } else { *t >= stop };
    // An infinite start never moves.
    let step = move |t: &PgTimestamp| if t.is_finite() { next(*t).ok() } else { None };
    Ok(std::iter::successors(Some(start), step).take_while(in_range))
}
