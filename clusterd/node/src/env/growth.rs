//! Which changes of the catalog a full disk refuses.
//!
//! Dropping objects and taking access away must always work. Such changes remove or replace small
//! entries of the catalog, and the space that is reserved for the log has room for them. Changes of
//! privileges and roles pass in both directions: a REVOKE sends the privileges that remain, and
//! only the catalog that it was planned with would tell it from a GRANT.

use catalog::Catalog;
use catalog::settings::Values;
use state::command::CatalogOp;

/// Whether the operations of a transaction make something new or larger.
pub(super) fn catalog_grows(ops: &[CatalogOp], catalog: &Catalog) -> bool {
    let drops = ops.iter().any(is_drop);
    let passes = |op| is_drop(op) || drops && follows_drop(op) || keeps_size(op, catalog);
    !ops.iter().all(passes)
}

fn is_drop(op: &CatalogOp) -> bool {
    matches!(
        op,
        CatalogOp::DropItems(_)
            | CatalogOp::DropSchema(_)
            | CatalogOp::DropDatabase(_)
            | CatalogOp::DropCluster(_)
            | CatalogOp::DropRole(_)
            | CatalogOp::DropTypes(_)
            | CatalogOp::DropFunctions(_)
            | CatalogOp::DropTextObjects(_)
            | CatalogOp::DropExternals(_)
    )
}

/// Whether the operation may be a side effect of a drop: remaining objects lose defaults, foreign
/// keys or indexes.
fn follows_drop(op: &CatalogOp) -> bool {
    matches!(
        op,
        CatalogOp::UpdateItem(_)
            | CatalogOp::SetRules { .. }
            | CatalogOp::ChangeTable { fills: false, .. }
    )
}

fn keeps_size(op: &CatalogOp, catalog: &Catalog) -> bool {
    match op {
        // ALTER ROLE ... SET can store any amount of text.
        CatalogOp::SetRole { role, details } => {
            bytes(&details.settings) <= bytes(&catalog.access.of(role.id).settings)
        }
        // OWNER TO and REASSIGN OWNED.
        CatalogOp::PutFunction(new) => catalog
            .functions
            .get(new.id)
            .is_some_and(|old| old.owner != new.owner),
        CatalogOp::UpdateItem(new) => catalog
            .item(new.id)
            .is_some_and(|old| old.owner != new.owner),
        CatalogOp::ChangeType(new) => {
            (catalog.types.get(new.id)).is_some_and(|old| old.owner != new.owner)
        }
        CatalogOp::PutTextObject(new) => catalog
            .text_objects
            .get(new.id)
            .is_some_and(|old| old.owner != new.owner),
        // Also a new value of a secret.
        CatalogOp::PutExternal(new) => catalog.externals.get(new.id).is_some(),
        other => matches!(
            other,
            CatalogOp::UpdateSchema(_)
                | CatalogOp::SetOwner { .. }
                | CatalogOp::SetGrants { .. }
                | CatalogOp::SetSecurity { .. }
                | CatalogOp::SetTriggers { .. }
                | CatalogOp::SetDefaultGrants { .. }
                | CatalogOp::SetMembership { .. }
                | CatalogOp::SetLoginRule { .. }
                | CatalogOp::SetAccessToken { token: None, .. }
                | CatalogOp::AllowConnections { .. }
                | CatalogOp::SetTemplate { .. }
                | CatalogOp::Retain { for_us: None, .. }
                | CatalogOp::EndReplacement { .. }
                | CatalogOp::SetSequence { .. }
                | CatalogOp::Lock(_)
                | CatalogOp::Unlock(_)
                | CatalogOp::Notify(_)
                | CatalogOp::Audit(_)
        ),
    }
}

fn bytes(settings: &Values) -> usize {
    let settings = settings.iter();
    settings.map(|(name, value)| name.len() + value.len()).sum()
}
