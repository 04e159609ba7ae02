//! Changes a setting, with what follows from that for the transaction and the role.

use crate::transaction::block::set_mode;
use repr::error::Result;
use session::Attempt;
use session::adapter::Adapter;
use session::context::Context;
use session::rights::{check_becomes, is_identity};
use session::settings::is_transaction_mode;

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
    if is_identity(name) {
        check_becomes(attempt, name, value)?;
    }
    // SET LOCAL has no effect here: the transaction ends with the statement.
    if local && attempt.txn.status().is_single() {
        return attempt.context.settings.check(name, value).map(drop);
    }
    attempt.context.settings.set(name, value, local)?;
    if is_identity(name) {
        follow_identity(attempt.adapter, attempt.context, name, local)?;
    }
    attempt.report_changes(&before);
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
    let role = state.catalog().role_by_name(context.role());
    let is_superuser = role.is_some_and(|role| role.superuser);
    context.note_role(state.catalog());
    context.settings.set_superuser(is_superuser, local);
    Ok(())
}
