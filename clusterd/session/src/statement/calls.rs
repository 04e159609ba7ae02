//! Whether a statement calls routines that need the session, and whether it does anything else.

use crate::statement::compiled::{Compiled, CompiledSelect};
use optimizer::optimize::{SelectExec, calls_routine};
use plan::ScalarExpr;
use planner::plans::Effect;
use planner::routine::trigger::TableTriggers;
use planner::statement::{RowSteps, SequenceCalls};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoutineCalls {
    None,
    /// The statement reads no relation, and asks the session for nothing else: `SELECT f(1)`.
    Alone,
    AmongOthers,
    /// Only AFTER triggers fire, when the statement has done its own work.
    Afterwards,
}

impl RoutineCalls {
    pub fn of(compiled: &Compiled) -> RoutineCalls {
        if !calls_routines(compiled) && !has_triggers(compiled, TableTriggers::call_before) {
            return match has_triggers(compiled, TableTriggers::call_after) {
                true => RoutineCalls::Afterwards,
                false => RoutineCalls::None,
            };
        }
        let Compiled::Select(select) = compiled else {
            return RoutineCalls::AmongOthers;
        };
        let is_call = |effect: &Effect| {
            matches!(
                effect,
                Effect::Sequences(_) | Effect::Steps(_) | Effect::Call { .. }
            )
        };
        let is_alone = select.exec.depends_on.is_empty()
            && select.as_of.is_none()
            && select.effects.iter().all(is_call)
            && compiled
                .sequence_calls()
                .all(|calls| calls.sequences().is_empty())
            && !asks_for_more(compiled);
        if is_alone {
            RoutineCalls::Alone
        } else {
            RoutineCalls::AmongOthers
        }
    }
}

/// Whether the statement calls a function of sequences, locks or notifications in an expression.
pub(super) fn asks_for_more(compiled: &Compiled) -> bool {
    let mut of_stages = |exec: &SelectExec| {
        exec.stages
            .iter()
            .any(|of| of.steps.exprs().any(asks_beyond_routines))
    };
    session_exprs(compiled).any(asks_beyond_routines) || compiled.any_query(&mut of_stages)
}

/// The same for one expression.
pub fn asks_beyond_routines(expr: &ScalarExpr) -> bool {
    let mut found = false;
    expr.visit(&mut |e| {
        found |= matches!(e, ScalarExpr::Call { func, .. } if func.asks_session && !func.calls_routine());
    });
    found
}

fn has_triggers(compiled: &Compiled, test: fn(&TableTriggers) -> bool) -> bool {
    match compiled {
        Compiled::Dml(dml) => dml.triggers.as_deref().is_some_and(test),
        Compiled::With(with) => with.parts().any(|part| has_triggers(part, test)),
        Compiled::Select(_) | Compiled::Plan(_) => false,
    }
}

fn calls_routines(compiled: &Compiled) -> bool {
    match compiled {
        Compiled::With(with) => with.parts().any(calls_routines),
        Compiled::Select(select) => select_calls_routines(select),
        Compiled::Dml(_) | Compiled::Plan(_) => {
            session_exprs(compiled).any(calls_routine)
                || compiled.any_query(&mut |exec| exec.calls_routines())
        }
    }
}

pub fn select_calls_routines(select: &CompiledSelect) -> bool {
    let has_call = |effect: &Effect| match effect {
        Effect::Call { .. } => true,
        Effect::Sequences(calls) => calls.exprs().any(calls_routine),
        Effect::Steps(steps) => steps.exprs().any(calls_routine),
        Effect::Sleep(_) | Effect::SetConfig { .. } | Effect::ExportSnapshot | Effect::Lock(_) => {
            false
        }
    };
    select.exec.calls_routines() || select.effects.iter().any(has_call)
}

fn session_exprs(compiled: &Compiled) -> impl Iterator<Item = &ScalarExpr> {
    let steps = compiled.row_steps().into_iter().flat_map(RowSteps::exprs);
    compiled
        .sequence_calls()
        .flat_map(SequenceCalls::exprs)
        .chain(steps)
}
