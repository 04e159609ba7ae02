//! Changes a setting, with what follows from that for the transaction and the role.

use crate::transaction::block::set_mode;
use repr::error::Result;
use session::Session;
use session::adapter::Adapter;
use session::context::Context;
use session::rights::{check_becomes, is_identity};
use session::settings::is_transaction_mode;
use session::transaction::Block;

pub fn set_and_report(session: &mut Session, name: &str, value: &str, local: bool) -> Result<()> {
    if is_transaction_mode(name) {
        return set_mode(&mut session.context, &mut session.txn, name, value);
    }
    let before = session.context.settings.reported();
    if is_identity(name) {
        check_becomes(&session.adapter, &session.context, name, value)?;
    }
    // Its transaction ends with the statement.
    if local && session.txn.block == Block::Auto {
        return session.context.settings.check(name, value).map(drop);
    }
    session.context.settings.set(name, value, local)?;
    if is_identity(name) {
        follow_identity(&session.adapter, &mut session.context, name, local)?;
    }
    session.report_changes(&before);
    Ok(())
}

/// What follows from another `role` or `session_authorization`.
pub fn follow_identity(
    adapter: &Adapter,
    context: &mut Context,
    name: &str,
    local: bool,
) -> Result<()> {
    if !name.eq_ignore_ascii_case("role") {
        context.settings.set("role", "none", local)?;
    }
    let state = adapter.env.storage().view();
    let role = state.catalog().role_by_name(context.role());
    let is_superuser = role.is_some_and(|role| role.superuser);
    context.note_role(state.catalog());
    context.settings.set_superuser(is_superuser, local);
    Ok(())
}
