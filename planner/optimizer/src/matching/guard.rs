//! Conditions under which a view answers a query, and which may differ between its executions.

use crate::access::Params;
use fault_injection::Bug;
use plan::ScalarExpr;
use plan::scalar::EvalCtx;
use repr::{Datum, FormatCtx, PgTimestamp, Row, RowArena};

#[derive(Clone, Debug, PartialEq)]
pub enum Guard {
    /// An expression of the query has the value of one of the view. Neither reads a column.
    SameValue { query: ScalarExpr, view: ScalarExpr },
    /// The session has the time zone in which views are computed.
    DefaultZone,
    /// The same for all settings that functions read.
    DefaultSettings,
    /// A period begins or ends at `time`. `period` computes the period of the time in column 0.
    Boundary {
        period: ScalarExpr,
        time: ScalarExpr,
        is_start: bool,
    },
}

impl Guard {
    /// Whether the guard holds, or may hold once the parameters have values.
    pub fn may_hold(&self, ctx: &EvalCtx) -> bool {
        match self {
            Guard::SameValue { query: value, .. } | Guard::Boundary { time: value, .. }
                if value.contains_param() =>
            {
                true
            }
            _ => self.holds(&[], ctx),
        }
    }

    /// A guard whose evaluation fails does not hold.
    pub fn holds(&self, params: Params<'_>, ctx: &EvalCtx) -> bool {
        let value = |e: &ScalarExpr, row: &[Datum<'_>]| {
            let (mut bound, arena) = (e.clone(), RowArena::new());
            bound.bind(params);
            let datum = plan::guarded(|| bound.eval(ctx, row, &arena));
            datum.ok().map(|datum| Row::pack_slice(&[datum]))
        };
        let default = FormatCtx::default();
        match self {
            Guard::SameValue { query, view } => {
                Bug::ViewGuardIgnored.is_active()
                    || value(query, &[]).is_some_and(|of| Some(of) == value(view, &[]))
            }
            Guard::DefaultZone => {
                ctx.format.timezone == default.timezone || Bug::ViewZoneIgnored.is_active()
            }
            Guard::DefaultSettings => {
                default
                    == FormatCtx {
                        now: None,
                        ..ctx.format
                    }
            }
            Guard::Boundary {
                period,
                time,
                is_start,
            } => {
                let periods = || {
                    let time = value(time, &[])?;
                    let time = time.iter().next()?;
                    let neighbour = adjacent(time, if *is_start { -1 } else { 1 })?;
                    value(period, &[time]).zip(value(period, &[neighbour]))
                };
                periods().is_some_and(|(own, neighbour)| own != neighbour)
            }
        }
    }
}

/// The value just before or after a finite date or timestamp.
fn adjacent(time: Datum<'_>, step: i32) -> Option<Datum<'static>> {
    let moved = |at: PgTimestamp| at.is_finite().then(|| PgTimestamp(at.0 + i64::from(step)));
    match time {
        Datum::Date(day) if day.is_finite() => Some(Datum::Date(repr::Date(day.0 + step))),
        Datum::Timestamp(at) => moved(at).map(Datum::Timestamp),
        Datum::TimestampTz(at) => moved(at).map(Datum::TimestampTz),
        _ => None,
    }
}
