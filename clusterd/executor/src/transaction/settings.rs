//! Changes a setting, with what follows from that for the transaction and the role.

use crate::transaction::block::set_mode;
use repr::error::Result;
use repr::{Notice, SqlError, SqlState};
use session::Attempt;
use session::adapter::Adapter;
use session::context::Context;
use session::rights::{check_becomes, is_identity};
use session::settings::is_transaction_mode;
use session::settings::routine::REPLICATION_ROLE;

pub fn set_and_report(
    attempt: &mut Attempt<'_>,
    name: &str,
    value: &str,
    local: bool,
) -> Result<()> {
    if is_transaction_mode(name) {
        return set_mode(attempt.context, attempt.txn, name, value);
    }
    let before = attempt.context.settings.reported();
    check_may_change(attempt.context, name)?;
    if is_identity(name) {
        check_becomes(attempt, name, value)?;
    }
    // SET LOCAL has no effect here: the transaction ends with the statement.
    if local && attempt.txn.status().is_single() {
        return attempt.context.settings.check(name, value).map(drop);
    }
    attempt.context.settings.set(name, value, local)?;
    if name.eq_ignore_ascii_case(REPLICATION_ROLE) {
        follow_replication_role(attempt, value, local);
    }
    if is_identity(name) {
        follow_identity(attempt.adapter, attempt.context, name, local)?;
    }
    attempt.report_changes(&before);
    Ok(())
}

/// # Errors
/// 42501 for the role, while a routine runs as its owner.
pub fn check_may_change(context: &Context, name: &str) -> Result<()> {
    if is_identity(name) && context.settings.definer().is_some() {
        let message = format!("cannot set parameter \"{name}\" within security-definer function");
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    Ok(())
}

/// Updates the session after a change of `role` or `session_authorization`.
pub fn follow_identity(
    adapter: &Adapter,
    context: &mut Context,
    name: &str,
    local: bool,
) -> Result<()> {
    if !name.eq_ignore_ascii_case("role") {
        context.settings.set("role", "none", local)?;
    }
    let state = adapter.env().storage().view();
    let role = state
        .catalog()
        .role_by_name(context.settings.session_acts_as());
    let is_superuser = role.is_some_and(|role| role.superuser);
    context.note_role(state.catalog());
    context.settings.set_superuser(is_superuser, local);
    Ok(())
}

/// Any role may set it, but only a superuser can keep triggers from firing.
fn follow_replication_role(attempt: &mut Attempt<'_>, value: &str, local: bool) {
    let has_effect = check_replication_role(attempt, value);
    attempt
        .context
        .settings
        .note_replication_role(has_effect, local);
}

/// Whether the session's role may give this value to [`REPLICATION_ROLE`]. It gets a warning if not.
pub fn check_replication_role(attempt: &mut Attempt<'_>, value: &str) -> bool {
    let state = attempt.adapter.env().storage().view();
    let is_superuser = state
        .catalog()
        .role_by_name(attempt.context.role())
        .is_some_and(|role| role.superuser);
    let is_allowed = is_superuser || !value.eq_ignore_ascii_case("replica");
    if !is_allowed {
        let message =
            format!("{REPLICATION_ROLE} has no effect, because only a superuser may change it");
        attempt
            .messages
            .notice(Notice::warning(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    is_allowed
}
