//! Finds the times at which expressions may change for a row, and copies the row for each period
//! between them.

use super::clock::{HORIZON, mz_timestamp};
use super::columns::{Columns, call, compare};
use super::comparison::{self, Comparison};
use super::{MZ_NOW, check_level, epoch, is_continuous, replace_time, unsupported};
use crate::transform::Zone;
use crate::transform::scalars::{case, or_null, place};
use plan::{Mir, ScalarExpr, TableFunc};
use planner::mir::boxed;
use planner::mir::expr::{self, filtered};
use planner::mir::level::not_yet;
use repr::{ColumnType, Feature, Level, SqlError, SqlType, Timestamp};

/// Boundaries of one operator (54001 beyond). All comparisons are evaluated again for each.
const BOUNDARIES_MAX: usize = 256;
/// Choices between times that are taken apart. Those in one comparison multiply.
const CHOICES_MAX: usize = 1024;

/// What happens if a value of the row fails while its boundaries are computed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RowErrors {
    Raise,
    /// The value gives no boundary. The expression raises the error whenever it reads the value.
    Ignore,
}

/// Collects the boundaries of expressions.
pub(super) struct BoundarySearch {
    zone: Zone,
    level: Level,
    errors: RowErrors,
    /// The columns of the input.
    types: Vec<ColumnType>,
    columns: Columns,
    /// The columns with the boundaries: mz_timestamp, NULL where the row has none.
    found: Vec<usize>,
    choices: usize,
}

impl BoundarySearch {
    pub fn new(input: &Mir, zone: Zone, level: Level, errors: RowErrors) -> BoundarySearch {
        BoundarySearch {
            zone,
            level,
            errors,
            types: input.types(),
            columns: Columns::after(input.arity()),
            found: vec![],
            choices: 0,
        }
    }

    /// Each row, followed by the start of its current period, while the conditions hold.
    pub fn into_periods(self, input: Mir, mut conditions: Vec<ScalarExpr>) -> Mir {
        let arity = input.arity();
        let input = Mir::Project {
            input: boxed(self.columns.onto(input)),
            outputs: (0..arity).chain(self.found.iter().copied()).collect(),
        };
        let width = arity + self.found.len();
        let boundaries = (arity..width).map(ScalarExpr::Column).collect();
        let periods = if !self.level.has(Feature::TemporalPeriods) {
            periods_at_level_2(input, boundaries)
        } else {
            Mir::FlatMap {
                input: boxed(input),
                func: TableFunc::Periods,
                args: boundaries,
                types: vec![SqlType::MzTimestamp.nullable(false); 2],
            }
        };
        let [start, end] = [width, width + 1].map(ScalarExpr::Column);
        conditions.iter_mut().for_each(|e| replace_time(e, &start));
        let mut predicates = vec![compare("lt", start.clone(), mz_timestamp(HORIZON))];
        predicates.extend(conditions);
        predicates.extend([compare("ge", MZ_NOW, start), compare("lt", MZ_NOW, end)]);
        Mir::Project {
            input: boxed(filtered(periods, predicates)),
            outputs: (0..arity).chain([width]).collect(),
        }
    }

    pub fn visit(&mut self, e: &ScalarExpr) -> Result<(), SqlError> {
        if !e.contains_mz_now() {
            return Ok(());
        }
        if let Some(mut comparison) = Comparison::of(e, self.zone) {
            if self.errors == RowErrors::Ignore {
                comparison.ignore_errors();
            }
            for boundary in comparison.boundaries(&mut self.columns) {
                let column = self.columns.add(boundary, SqlType::MzTimestamp);
                place(&mut self.found, column);
            }
            if self.found.len() > BOUNDARIES_MAX {
                return Err(too_many());
            }
            return Ok(());
        }
        if comparison::is_constant(e, self.zone) {
            return check_level(self.level);
        }
        if let Some(cases) = comparison::by_cases(e) {
            if !comparison::is_plain_choice(e) {
                check_level(self.level)?;
            }
            self.choices += 1;
            if self.choices > CHOICES_MAX {
                return Err(too_many());
            }
            return self.visit(&cases);
        }
        if e.children().into_iter().any(is_continuous)
            && let Some(comparisons) = comparison::deciding_comparisons(e, &self.types)
        {
            check_level(self.level)?;
            return comparisons.iter().try_for_each(|e| self.visit(e));
        }
        if let Some(hint) = epoch::hint(e) {
            return Err(match self.level.has(Feature::EpochComparisons) {
                true => unsupported().with_hint(hint),
                false => not_yet("extract(epoch) of the current time in a maintained view"),
            });
        }
        let test = |name: &str, e: ScalarExpr| call(name, [e], SqlType::Bool);
        match e {
            ScalarExpr::If { cond, then, els } if !cond.contains_mz_now() => {
                self.visit_where(test("is_true", (**cond).clone()), [&**then])?;
                self.visit_where(test("is_not_true", (**cond).clone()), [&**els])
            }
            ScalarExpr::Call { func, args, .. } if expr::is_and(*func) || expr::is_or(*func) => {
                let others = args.iter().filter(|a| !a.contains_mz_now());
                let others = others.cloned().collect();
                let undecided = if expr::is_and(*func) {
                    test("is_not_false", expr::and(others))
                } else {
                    test("is_not_true", expr::or(others))
                };
                self.visit_where(undecided, args)
            }
            ScalarExpr::If { .. } | ScalarExpr::Call { .. } => {
                e.children().into_iter().try_for_each(|e| self.visit(e))
            }
            ScalarExpr::Unmaterializable(_)
            | ScalarExpr::Column(_)
            | ScalarExpr::Literal(..)
            | ScalarExpr::Param(..) => Err(unsupported()),
        }
    }

    /// Visits parts that matter only for rows that satisfy the guard. For other rows they might
    /// fail, as in `kind <> 'due' OR value::date > current_date`.
    fn visit_where<'a>(
        &mut self,
        guard: ScalarExpr,
        parts: impl IntoIterator<Item = &'a ScalarExpr>,
    ) -> Result<(), SqlError> {
        let outer = self.columns.restrict(match self.errors {
            RowErrors::Raise => guard,
            RowErrors::Ignore => call(
                "is_not_false",
                [or_null(guard, SqlType::Bool)],
                SqlType::Bool,
            ),
        });
        let visited = parts.into_iter().try_for_each(|e| self.visit(e));
        self.columns.restore(outer);
        visited
    }
}

/// As [`TableFunc::Periods`], with the functions of older nodes. The caller must drop the periods that
/// start at NULL or at the greatest time.
fn periods_at_level_2(input: Mir, boundaries: Vec<ScalarExpr>) -> Mir {
    let width = input.arity();
    let [starts, start, number] = [0, 1, 2].map(|c| ScalarExpr::Column(width + c));
    let elements = std::iter::once(mz_timestamp(0)).chain(boundaries.clone());
    let array = call("make_array", elements, SqlType::MzTimestamp.array_of());
    let periods = Mir::FlatMap {
        input: boxed(Mir::Map {
            input: boxed(input),
            scalars: vec![array],
        }),
        func: TableFunc::ExpandArray {
            element: SqlType::MzTimestamp,
        },
        args: vec![starts.clone()],
        types: vec![
            SqlType::MzTimestamp.nullable(true),
            SqlType::Int32.nullable(false),
        ],
    };
    let never = || mz_timestamp(Timestamp::MAX);
    let later = boundaries
        .into_iter()
        .map(|b| case(compare("gt", b.clone(), start.clone()), b, never()));
    let end = call("least", later.chain([never()]), SqlType::MzTimestamp);
    // Of equal boundaries, only the first starts a period.
    let first = call("array_position", [starts, start], SqlType::Int32);
    let distinct = filtered(periods, vec![compare("eq", first, number)]);
    Mir::Project {
        input: boxed(Mir::Map {
            input: boxed(distinct),
            scalars: vec![end],
        }),
        outputs: (0..width).chain([width + 1, width + 3]).collect(),
    }
}

fn too_many() -> SqlError {
    SqlError::too_complex()
        .with_detail("A condition has too many comparisons with the current time.")
}
