//! The values of functions that are constant within a statement, such as `now()` and
//! `current_user`.

use super::session_params::{fold_settings, reads_settings};
use crate::Attempt;
use crate::adapter::matched_views::MatchedViews;
use crate::context::CatalogReads;
use crate::numbers::{CURRENT, SessionNumbers};
use crate::registry::CancelHandle;
use catalog::Catalog;
use plan::scalar::{SECOND_DRAW, Unmaterializable};
use plan::{Mir, ScalarExpr};
use planner::SessionView;
use planner::mir::time::{logical_now, replace_now};
use planner::routine::trigger::FiringMode;
use repr::{ColumnType, Datum, GlobalId, Row, SqlType};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Calls `f` with the values of functions that are constant within a statement, such as `now()`
/// and `current_user`. Also returns whether a function has read the catalog.
pub fn with_values<T>(
    attempt: &Attempt<'_>,
    catalog: &Arc<Catalog>,
    f: impl FnOnce(&StatementValues<'_>) -> T,
) -> (T, bool) {
    let built = attempt.adapter.clusters().built_indexes();
    attempt.context.watched_view(catalog, |view, watched| {
        f(&StatementValues {
            view,
            hidden: attempt.txn.catalog_changes().unreadable(),
            built: &built.indexes,
            matched_views: attempt.adapter.matched_views(),
            now: statement_time(attempt),
            clock: attempt.adapter.now(),
            drawn: [(); 2].map(|()| attempt.adapter.host().rng.next_u64()),
            watched,
            numbers: attempt.numbers(),
            cancel: attempt.cancel,
            firing: attempt.firing_mode(),
            is_single_use: Cell::new(false),
        })
    })
}

/// Whether the expression has values such as `now()`.
pub fn has_session_values(expr: &ScalarExpr) -> bool {
    let mut found = false;
    expr.visit(&mut |part| found |= matches!(part, ScalarExpr::Unmaterializable(_)));
    found
}

/// Puts those values into an expression, except `mz_now()`.
pub fn fill_in(attempt: &Attempt<'_>, catalog: &Arc<Catalog>, expr: &mut ScalarExpr) {
    // The most frequent one needs no view of the session.
    let now = Datum::TimestampTz(statement_time(attempt));
    expr.visit_mut_post(&mut |part| {
        if *part == ScalarExpr::Unmaterializable(Unmaterializable::Now) {
            *part = ScalarExpr::literal(now, SqlType::TimestampTz(None));
        }
    });
    if has_session_values(expr) {
        with_values(attempt, catalog, |values| values.put_into_scalar(expr));
    }
}

/// `now()`: fixed at the start of a block.
pub fn statement_time(attempt: &Attempt<'_>) -> repr::PgTimestamp {
    match attempt.txn.status().started() {
        Some(started) => started,
        None => attempt.adapter.now(),
    }
}

/// Values that are constant during a statement, such as `now()`. They replace the calls in its
/// plan. `mz_now()` is not among them: it is the time of the read, which AS OF can set.
pub struct StatementValues<'a> {
    pub view: &'a SessionView<'a>,
    /// Arrangements that the transaction has created. No replica has them before it commits.
    pub hidden: &'a BTreeSet<GlobalId>,
    /// The indexes that are ready to be read.
    pub built: &'a BTreeSet<GlobalId>,
    pub matched_views: &'a MatchedViews,
    /// Microseconds since 2000-01-01, for `now()`.
    pub now: repr::PgTimestamp,
    /// The same for `clock_timestamp()` in a routine.
    pub clock: repr::PgTimestamp,
    /// A random number, for `random()`.
    pub drawn: [u64; 2],
    /// Records whether values came from the catalog.
    pub watched: &'a CatalogReads,
    /// For `currval` and `lastval`.
    pub numbers: &'a SessionNumbers,
    /// Cancels the planning when nobody waits for it any more.
    pub cancel: &'a CancelHandle,
    pub firing: FiringMode,
    /// A value was used that the next statement of the same transaction may not have.
    pub is_single_use: Cell<bool>,
}

impl StatementValues<'_> {
    /// Puts the values into a plan. Returns whether one of them is valid only for this statement.
    pub fn put_into(&self, mir: &mut Mir) -> bool {
        self.replace_in_plan(mir, &[])
    }

    /// The same for the query of a view, except for `now()`: below a maintained view that is the
    /// logical time.
    pub fn put_into_view(&self, mir: &mut Mir) -> bool {
        self.replace_in_plan(mir, &[Unmaterializable::Now])
    }

    /// The same for the query of a subscription. Below a security barrier `now()` is the logical
    /// time, or a subscriber would keep an access that has expired.
    pub fn put_into_subscription(&self, mir: &mut Mir) -> bool {
        mir.visit_mut_post(&mut |node| {
            if matches!(node, Mir::Barrier { .. }) {
                replace_now(node, &|| Some(logical_now()));
            }
        });
        self.put_into(mir)
    }

    /// As [`StatementValues::put_into`], for an expression.
    pub fn put_into_scalar(&self, expr: &mut ScalarExpr) -> bool {
        self.replace(expr, &[])
    }

    fn replace_in_plan(&self, mir: &mut Mir, except: &[Unmaterializable]) -> bool {
        let mut volatile = reads_settings(mir);
        if volatile {
            self.is_single_use.set(true);
            let mut ctx = self.view.eval.clone();
            ctx.format.now = Some(self.now);
            fold_settings(mir, self.view.settings, &ctx);
        }
        mir.visit_mut_post(&mut |node| {
            planner::mir::visit_scalars_mut(node, &mut |e| volatile |= self.replace(e, except));
        });
        volatile
    }

    fn replace(&self, expr: &mut ScalarExpr, except: &[Unmaterializable]) -> bool {
        let mut volatile = false;
        expr.visit_mut_post(&mut |e| {
            if let ScalarExpr::Unmaterializable(value) = e
                && *value != Unmaterializable::MzNow
                && !except.contains(value)
            {
                volatile |= matches!(
                    value,
                    Unmaterializable::Now
                        | Unmaterializable::Clock
                        | Unmaterializable::BackendPid
                        | Unmaterializable::Random { .. }
                        | Unmaterializable::Setting(_)
                        | Unmaterializable::SequenceNumber { .. }
                );
                *e = self.literal(value);
            }
        });
        volatile
    }

    /// The value of one function.
    pub fn literal(&self, value: &Unmaterializable) -> ScalarExpr {
        if matches!(
            value,
            Unmaterializable::Random { .. }
                | Unmaterializable::Clock
                | Unmaterializable::Setting(_)
                | Unmaterializable::SequenceNumber { .. }
        ) {
            self.is_single_use.set(true);
        }
        let name = |text: &str| ScalarExpr::literal(Datum::String(text), SqlType::Name);
        match value {
            Unmaterializable::MzNow => ScalarExpr::Unmaterializable(value.clone()),
            Unmaterializable::Now => {
                ScalarExpr::literal(Datum::TimestampTz(self.now), SqlType::TimestampTz(None))
            }
            Unmaterializable::Clock => {
                ScalarExpr::literal(Datum::TimestampTz(self.clock), SqlType::TimestampTz(None))
            }
            Unmaterializable::CurrentDatabase => name(self.view.database),
            Unmaterializable::CurrentUser => name(self.view.current_user),
            Unmaterializable::SessionUser => name(self.view.session_user),
            Unmaterializable::CurrentSchema => {
                self.watched.add_other();
                match self.view.current_schema() {
                    Some(schema) => name(schema),
                    None => ScalarExpr::null(SqlType::Name),
                }
            }
            Unmaterializable::CurrentSchemas { include_implicit } => {
                self.watched.add_other();
                let names = self.view.current_schemas(*include_implicit);
                let mut packer = repr::RowPacker::new();
                let datums: Vec<Datum<'_>> = names.iter().map(|n| Datum::String(n)).collect();
                packer.push_list(&datums);
                let ty = SqlType::Array(Box::new(SqlType::Name));
                ScalarExpr::Literal(Ok(packer.finish_row()), ColumnType::new(ty, false))
            }
            Unmaterializable::Version => {
                ScalarExpr::literal(Datum::String(self.view.version), SqlType::Text)
            }
            Unmaterializable::BackendPid => {
                ScalarExpr::literal(Datum::Int32(self.view.backend_pid), SqlType::Int32)
            }
            Unmaterializable::Random { call } => {
                let drawn = self.drawn[usize::from(call & SECOND_DRAW != 0)];
                let drawn = drawn.wrapping_add(u64::from(*call)) as i64;
                ScalarExpr::literal(Datum::Int64(drawn), SqlType::Int64)
            }
            Unmaterializable::Setting(name) => match self.view.settings.get(name) {
                Some(value) => ScalarExpr::literal(Datum::String(&value), SqlType::Text),
                None => ScalarExpr::null(SqlType::Text),
            },
            Unmaterializable::SequenceNumber { sequence } => {
                let catalog = self.view.catalog;
                let named = sequence.map(|oid| GlobalId(u64::from(oid)));
                let allowed = match named.or(self.numbers.last_sequence()) {
                    Some(id) => (self.view.guard()).and_then(|guard| guard.check_any(id, CURRENT)),
                    None => Ok(()),
                };
                let number = match (allowed, named) {
                    (Err(error), _) => Err(error),
                    (Ok(()), Some(id)) => self.numbers.current(id, catalog),
                    (Ok(()), None) => self.numbers.last(catalog),
                };
                let number = number.map(|number| Row::pack_slice(&[Datum::Int64(number)]));
                ScalarExpr::Literal(number, ColumnType::new(SqlType::Int64, false))
            }
        }
    }
}
