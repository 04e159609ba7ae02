//! Functions of advisory locks and notifications.
//!
//! Like `nextval`, they act once for each row, so the session evaluates them when it has the rows:
//! see `statement::volatile_calls`.

use crate::func;
use crate::hir::HirScalar;
use crate::query::QueryContext;
use crate::query::function::sequence_fn::count_sequence_call;
use crate::session::SessionView;
use crate::types::cast::{self, CastContext};
use crate::types::coerce::Typed;
use plan::scalar::Unmaterializable;
use plan::scalar::sequence_calls::LockFunction;
use repr::{Datum, Feature, Level, SqlError, SqlState, SqlType};

/// Nodes of the first release cannot read what is said about locks and notifications.
pub(crate) fn check_locks_are_known(level: Level, what: &str) -> Result<(), SqlError> {
    if !level.has(Feature::LocksAndNotifications) {
        let message = format!("{what} cannot be used until all nodes run this release");
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_hint("SHOW NODES lists the version that each node runs."))
    } else {
        Ok(())
    }
}

/// Plans a call if it is one of such a function.
pub(super) fn lock_function(
    qcx: &QueryContext<'_>,
    name: &str,
    args: &[Typed],
    at: usize,
) -> Result<Option<Typed>, SqlError> {
    if (name, args.len()) == ("pg_notification_queue_usage", 0) {
        let usage = session_text(name);
        let usage = qcx
            .coercer()
            .coerce(usage, &SqlType::Float64, CastContext::Explicit)?;
        return Ok(Some(Typed::new(usage, SqlType::Float64)));
    }
    // Pools call this before they give a connection to somebody else.
    if (name, args.len()) == ("pg_advisory_unlock_all", 0)
        && check_session_has_locks(qcx.session, name).is_err()
    {
        let nothing = HirScalar::literal(Datum::String(""), SqlType::Void);
        return Ok(Some(Typed::new(nothing, SqlType::Void)));
    }
    let int8 = [SqlType::Int64];
    let int4 = [SqlType::Int32, SqlType::Int32];
    let text = [SqlType::Text, SqlType::Text];
    let (function, types, ty): (_, &[SqlType], _) =
        match (name, LockFunction::by_name(name), args.len()) {
            ("pg_notify", _, 2) => ("pg_notify", &text, SqlType::Void),
            ("pg_advisory_unlock_all" | "pg_stat_statements_reset", _, 0) => {
                (name, &[], SqlType::Void)
            }
            ("gen_random_bytes", _, 1) => (name, &int4[..1], SqlType::Bytea),
            ("pg_cancel_backend", _, 1) => (name, &int4[..1], SqlType::Bool),
            // The second one says how long to wait, and nobody waits.
            ("pg_terminate_backend", _, 1 | 2) => (name, &int4[..1], SqlType::Bool),
            (_, Some(function), 1 | 2) => {
                let ty = if function.returns_bool() {
                    SqlType::Bool
                } else {
                    SqlType::Void
                };
                match args.len() {
                    1 => ("advisory_lock_int8", &int8, ty),
                    _ => ("advisory_lock_int4", &int4, ty),
                }
            }
            (_, _, _) => return Ok(None),
        };
    let given: Vec<SqlType> = args.iter().map(|arg| arg.ty.clone()).collect();
    let mut planned = vec![];
    if function.starts_with("advisory_lock") {
        planned.push(HirScalar::literal(Datum::String(name), SqlType::Text));
    }
    for (arg, ty) in args.iter().zip(types) {
        let arg = qcx
            .coercer()
            .try_coerce(arg.clone(), ty, CastContext::Implicit);
        planned.push(arg.map_err(|_| func::no_function(name, &given, at))?);
    }
    // The two `_backend` functions write nothing to the log.
    if !name.ends_with("_backend") {
        check_session_has_locks(qcx.session, name)?;
    }
    count_sequence_call(qcx, true);
    let call = cast::call(function, planned, ty.clone())?;
    Ok(Some(Typed::new(call, ty)))
}

pub(crate) fn check_session_has_locks(
    session: &SessionView<'_>,
    what: &str,
) -> Result<(), SqlError> {
    check_locks_are_known(session.catalog.level, what)
}

/// The channels to which the session listens, as an array.
pub(super) fn listening_channels(qcx: &QueryContext<'_>) -> Result<Typed, SqlError> {
    let channels = session_text("pg_listening_channels");
    let ty = SqlType::Text.array_of();
    let channels = qcx.coercer().coerce(channels, &ty, CastContext::Explicit)?;
    Ok(Typed::new(channels, ty))
}

/// A named text that the session supplies in the same way as a setting.
fn session_text(name: &str) -> Typed {
    let value = Unmaterializable::Setting(name.to_owned());
    Typed::new(HirScalar::Unmaterializable(value), SqlType::Text)
}
