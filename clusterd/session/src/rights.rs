//! Privilege checks that planning cannot make: for objects that a statement names in its rows, and
//! for privileges that change while it runs.

use crate::Attempt;
use crate::adapter::Adapter;
use crate::adapter::read_point::{ReadPoint, latest_state};
use crate::context::Context;
use crate::statement::prepared::Prepared;
use crate::transaction::Transaction;
use catalog::functions::UserFunction;
use catalog::grants::Privileges;
use catalog::{Catalog, DEFAULT_ROLE, Subject};
use fault_injection::Bug;
use planner::statement::rights::AppliedPolicies;
use planner::statement::rights::{Authorizer, Needs};
use repr::error::Result;
use repr::{Feature, GlobalId, SqlError, SqlState};
use state::command::{CatalogOp, Check};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The privileges that a cursor or a subscription needs, and for which role.
#[derive(Clone, Debug)]
pub struct Admission {
    user: String,
    reads: BTreeSet<GlobalId>,
    needs: Needs,
    policies: AppliedPolicies,
    /// The functions in its plan, if they decide which rows of a definer it shows.
    functions: Vec<Arc<UserFunction>>,
    /// The statement's transaction has changed the catalog.
    has_own_catalog: bool,
    /// The version of the rights that it was checked against.
    rights: u64,
}

impl Admission {
    /// # Errors
    /// 42501 if the role may no longer read one of the relations, and 0A000 if other policies
    /// apply, or if the call of a SECURITY DEFINER function means something else.
    pub fn check(&mut self, catalog: &Catalog) -> Result<()> {
        let rights = rights_version(catalog, self.has_own_catalog);
        if rights != self.rights {
            Authorizer::of(catalog, &self.user)?.check_needs(&self.needs)?;
            self.check_policies(catalog)?;
            self.check_functions(catalog)?;
            self.rights = rights;
        }
        Ok(())
    }

    /// As [`Admission::check`], for the definitions that its views have now.
    pub fn renew(&mut self, catalog: &Catalog) -> Result<()> {
        self.needs = self.needs_in(catalog)?;
        Authorizer::of(catalog, &self.user)?.check_needs(&self.needs)?;
        self.check_policies(catalog)
    }

    fn needs_in(&self, catalog: &Catalog) -> Result<Needs> {
        Needs::of_lasting_read(&self.reads, &self.needs, catalog)
    }

    fn check_functions(&self, catalog: &Catalog) -> Result<()> {
        let has_changed = |old: &&Arc<UserFunction>| match catalog.functions.get(old.id) {
            Some(new) => new.owner != old.owner || !new.means_the_same(old),
            None => !self.has_own_catalog,
        };
        self.functions
            .iter()
            .find(has_changed)
            .map_or(Ok(()), |function| {
                let message = format!("function \"{}\" has changed", function.name);
                Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_hint("Start the subscription or the cursor again."))
            })
    }

    /// Whether row-level security applies to one of the relations.
    fn is_restricted(&self) -> bool {
        self.policies.is_restricted()
    }

    /// The policies that applied when the read began.
    pub fn policies(&self) -> &AppliedPolicies {
        &self.policies
    }

    fn check_policies(&self, catalog: &Catalog) -> Result<()> {
        if !catalog.properties.has_security() && !self.is_restricted()
            || Bug::CursorOutlivesPolicy.is_active()
        {
            return Ok(());
        }
        // A view may have got or lost `security_invoker`.
        let now = Authorizer::of(catalog, &self.user)?.authorize(&self.needs_in(catalog)?)?;
        match self.policies.changed_in(&now, catalog) {
            None => Ok(()),
            Some(relation) => Err(policies_changed(
                SqlState::FEATURE_NOT_SUPPORTED,
                &relation.name,
            )
            .with_hint("Start the subscription or the cursor again.")),
        }
    }
}

fn policies_changed(sqlstate: SqlState, relation: &str) -> SqlError {
    SqlError::new(
        sqlstate,
        format!("the policies for \"{relation}\" have changed"),
    )
}

/// Changes when a privilege may have been lost. A new owner shows only in the version of the whole
/// catalog. A transaction that has changed the catalog may have privileges that others do not see
/// yet, so it is not compared with theirs after each unrelated change.
fn rights_version(catalog: &Catalog, has_own_catalog: bool) -> u64 {
    if has_own_catalog {
        catalog.grants.changed_at()
    } else {
        catalog.version
    }
}

/// How long a stale read waits for ENV's leader to confirm what roles may do.
const CONFIRM_WITHIN: Duration = Duration::from_secs(1);

/// For a stale read: a node that is cut off does not hear of a REVOKE.
///
/// # Errors
/// 57P03 if the node has been cut off for long, and the role is no superuser.
pub async fn confirm_rights(attempt: &Attempt<'_>) -> Result<()> {
    let adapter = attempt.adapter;
    {
        let state = adapter.env().storage().view();
        if Authorizer::of(state.catalog(), attempt.context.role())?.is_superuser() {
            return Ok(());
        }
    }
    let age_max = Duration::from_secs(adapter.config().stale_rights_seconds.into());
    let asked = adapter.host().clock.now();
    let heard = adapter.read_points().confirmed_at();
    let age = heard.map(|heard| asked.since(heard));
    if age.is_some_and(|age| age < age_max / 2) {
        return Ok(());
    }
    let confirmed = tokio::select! {
        biased;
        point = adapter.read_points().join_unless_cut_off() => matches!(point, Ok(Some(_))),
        () = adapter.host().clock.sleep(adapter.env().with_round_trips(CONFIRM_WITHIN)) => false,
    };
    if confirmed || age.is_some_and(|age| age < age_max) {
        Ok(())
    } else {
        Err(SqlError::new(
            SqlState::CANNOT_CONNECT_NOW,
            "this node does not know whether the role may still read",
        )
        .with_detail(format!(
            "It has had no contact with the other nodes for {} s.",
            age.unwrap_or(age_max).as_secs()
        ))
        .with_hint("Ask another node. --stale-rights-seconds sets the limit."))
    }
}

/// For a read that goes on after its statement. The needs of that tell which columns it reads.
pub fn admission(
    context: &Context,
    txn: &Transaction,
    mut reads: BTreeSet<GlobalId>,
    statement: &Needs,
    point: &ReadPoint,
) -> Result<Admission> {
    let has_own_catalog = !txn.catalog_changes().ops().is_empty();
    let catalog = txn.snapshot().view(point).0.catalog();
    let guard = Authorizer::of(catalog, context.role())?;
    // Only a policy can have named a relation in a schema that the role may not use. The privileges
    // on it are checked with the policy.
    reads.retain(|id| guard.check_schema_of(*id).is_ok());
    let needs = Needs::of_lasting_read(&reads, statement, catalog)?;
    let functions = needs
        .calls_with_definer()
        .filter_map(|id| catalog.functions.get(id));
    Ok(Admission {
        functions: functions.cloned().collect(),
        user: context.role().to_owned(),
        policies: guard.policies(&needs)?,
        needs,
        reads,
        has_own_catalog,
        rights: rights_version(point.state.catalog(), has_own_catalog),
    })
}

/// As [`admission`], for the rows of a statement that has run.
pub fn admission_of(
    context: &Context,
    txn: &Transaction,
    statement: &Prepared,
    point: &ReadPoint,
) -> Result<Admission> {
    Ok(Admission {
        needs: statement.needs.clone(),
        policies: statement.policies.clone(),
        ..admission(context, txn, BTreeSet::new(), &statement.needs, point)?
    })
}

/// Checks privileges against the newest catalog. The snapshot of a transaction block has the old
/// privileges, but a REVOKE takes effect as soon as this node has applied it.
pub fn check_still_allowed(attempt: &Attempt<'_>, needs: &Needs, point: &ReadPoint) -> Result<()> {
    if attempt.txn.status().is_single() || needs.is_empty() {
        return Ok(());
    }
    let latest = attempt.adapter.env().storage().view();
    let version = |catalog: &Catalog| {
        rights_version(catalog, !attempt.txn.catalog_changes().ops().is_empty())
    };
    if version(point.state.catalog()) != version(latest.catalog()) {
        let (role, catalog) = (attempt.context.role(), latest.catalog());
        let now = Authorizer::of(catalog, role)?.authorize(needs)?;
        let planned =
            Authorizer::of(point.state.catalog(), role).and_then(|guard| guard.policies(needs));
        if let Some(relation) = planned.unwrap_or_default().changed_in(&now, catalog) {
            return Err(policies_changed(
                SqlState::SERIALIZATION_FAILURE,
                &relation.name,
            ));
        }
    }
    Ok(())
}

/// The details of a violated constraint show values of rows, which the role may not be allowed to
/// read.
pub fn without_hidden_values(attempt: &Attempt<'_>, mut error: SqlError) -> SqlError {
    let Some(violated) = error.violated.as_ref().filter(|_| error.detail.is_some()) else {
        return error;
    };
    let state = latest_state(attempt.adapter).state;
    // The error has the names that the transaction sees.
    let catalog = match attempt.txn.snapshot().scratch() {
        Some(scratch) => scratch.catalog(),
        None => state.catalog(),
    };
    let may_read = || {
        let guard = Authorizer::of(catalog, attempt.context.role()).ok()?;
        let database = catalog.database_by_name(&attempt.context.database)?;
        let schema = catalog.schema_by_name(database.id, &violated.schema)?;
        let table = catalog.item_by_name(schema.id, violated.table.as_ref()?)?;
        let on = Subject::Item(table.id);
        // The details of a foreign key may show a key of the referenced table.
        let keys = catalog
            .rules
            .foreign_keys(table.id)
            .filter(|key| violated.constraint.as_ref() == Some(&key.name));
        let is_restricted = guard.is_restricted(keys.map(|key| key.references).chain([table.id]));
        Some(guard.is_superuser() || guard.check(on, Privileges::SELECT).is_ok() && !is_restricted)
    };
    // A table that nobody else knows yet is the session's own.
    if may_read() == Some(false) {
        error.detail = None;
    }
    error
}

/// The condition for a commit that the role has the rights with which it was planned. The first
/// superuser cannot lose any.
pub fn rights_check(context: &Context, txn: &Transaction) -> Option<Check> {
    let point = txn.snapshot().read_point()?;
    let catalog = point.state.catalog();
    let first = catalog.roles.get(&DEFAULT_ROLE);
    let is_first = first.is_some_and(|role| role.name == context.role());
    let is_known = catalog.level.has(Feature::AccessControl);
    // Under `read committed`, the rights at the start of each statement count.
    (is_known && !is_first && !txn.depends_on_catalog() && !txn.status().is_read_committed()).then(
        || Check::RightsUnchanged {
            version: catalog.grants.changed_at(),
        },
    )
}

/// # Errors
/// 42501 unless the role has one of the privileges on the sequence. `written`: the table whose
/// rows get new numbers, which needs no privilege on the sequences of its identity columns.
pub fn check_sequence(
    attempt: &Attempt<'_>,
    id: GlobalId,
    enough: Privileges,
    catalog: &Catalog,
    written: Option<GlobalId>,
) -> Result<()> {
    let guard = Authorizer::of(catalog, attempt.context.role())?;
    if guard.is_superuser() {
        return Ok(());
    }
    let owner = catalog.item(id).and_then(|item| item.sequence()?.owner);
    if owner.is_some_and(|owner| owner.identity.is_some() && Some(owner.table) == written) {
        return Ok(());
    }
    guard.check_any(id, enough)?;
    // Sequence calls are not rolled back, so check the newest catalog as well as the snapshot.
    let latest = attempt.adapter.env().storage().view();
    let is_known =
        attempt.txn.catalog_changes().ops().is_empty() && latest.catalog().item(id).is_some();
    if attempt.txn.status().is_block() && is_known {
        let guard = Authorizer::of(latest.catalog(), attempt.context.role())?;
        guard.check_any(id, enough)?;
    }
    Ok(())
}

/// Whether the role may cancel what a session of `user` runs.
pub fn check_cancels(
    adapter: &Adapter,
    context: &Context,
    user: &str,
    terminate: bool,
) -> Result<()> {
    let state = adapter.env().storage().view();
    let catalog = state.catalog();
    let guard = Authorizer::of(catalog, context.role())?;
    let role = catalog.role_by_name(user);
    if role.map_or(guard.is_superuser(), |role| guard.may_signal(role)) {
        return Ok(());
    }
    let message = match (role.is_some_and(|role| role.superuser), terminate) {
        (true, true) => "must be a superuser to terminate superuser process",
        (true, false) => "must be a superuser to cancel superuser query",
        (false, true) => {
            "must be a member of the role whose process is being terminated or member of pg_signal_backend"
        }
        (false, false) => {
            "must be a member of the role whose query is being canceled or member of pg_signal_backend"
        }
    };
    Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
}

/// Whether the role may set `role` or `session_authorization` to this value.
pub fn check_becomes(attempt: &Attempt<'_>, name: &str, value: &str) -> Result<()> {
    let (state, context) = (attempt.adapter.env().storage().view(), &*attempt.context);
    // The transaction's snapshot may have revoked memberships, so it counts only for a role that it
    // has created.
    let is_created =
        |op: &CatalogOp| matches!(op, CatalogOp::CreateRole(role) if role.name == value);
    let catalog = match attempt.txn.snapshot().scratch() {
        Some(own)
            if state.catalog().role_by_name(value).is_none()
                && attempt.txn.catalog_changes().ops().iter().any(is_created) =>
        {
            own.catalog()
        }
        Some(_) | None => state.catalog(),
    };
    if name.eq_ignore_ascii_case("role") {
        may_set_role(catalog, context.session_role(), &context.database, value)
    } else {
        may_become(catalog, &context.user, value)
    }
}

/// Whether a session of `user` may have this value of `role`.
pub(crate) fn may_set_role(
    catalog: &Catalog,
    user: &str,
    database: &str,
    value: &str,
) -> Result<()> {
    if value == "none" {
        return Ok(());
    }
    let wanted = role_named(catalog, value)?;
    let user = role_named(catalog, user)?;
    if user.superuser || catalog.is_member(user.id, wanted.id, database) {
        Ok(())
    } else {
        let message = format!("permission denied to set role \"{value}\"");
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }
}

/// Whether a client that has logged in as `user` may have this value of `session_authorization`.
fn may_become(catalog: &Catalog, user: &str, value: &str) -> Result<()> {
    role_named(catalog, value)?;
    if value == user || role_named(catalog, user)?.superuser {
        Ok(())
    } else {
        Err(SqlError::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            format!("permission denied to set session authorization \"{value}\""),
        ))
    }
}

fn role_named<'a>(catalog: &'a Catalog, name: &str) -> Result<&'a catalog::Role> {
    let role = catalog.role_by_name(name);
    let missing = || {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("role \"{name}\" does not exist"),
        )
    };
    role.map(|role| &**role).ok_or_else(missing)
}

/// Whether a setting says who the session acts for.
pub fn is_identity(name: &str) -> bool {
    ["role", "session_authorization"]
        .iter()
        .any(|identity| name.eq_ignore_ascii_case(identity))
}

/// The privileges that ALTER DEFAULT PRIVILEGES has for new objects.
pub fn default_grants(catalog: &Catalog, ops: &[CatalogOp]) -> Vec<CatalogOp> {
    use catalog::grants::DefaultsFor;
    let found = ops.iter().filter_map(|op| {
        let (on, kind, schema, owner) = match op {
            CatalogOp::CreateItem(item) => {
                let kind = match item.sequence() {
                    Some(_) => DefaultsFor::Sequences,
                    None => DefaultsFor::Relations,
                };
                item.columns().or(item.sequence().map(|_| &[][..]))?;
                (Subject::Item(item.id), kind, Some(item.schema), item.owner)
            }
            CatalogOp::PutFunction(new) if catalog.functions.get(new.id).is_none() => {
                let on = Subject::Function(new.id);
                (on, DefaultsFor::Functions, Some(new.schema), new.owner)
            }
            CatalogOp::CreateType(ty) => {
                let on = Subject::Type(ty.id);
                (on, DefaultsFor::Types, Some(ty.schema), ty.owner)
            }
            CatalogOp::CreateSchema(schema) => {
                let on = Subject::Schema(schema.id);
                (on, DefaultsFor::Schemas, None, schema.owner)
            }
            _ => return None,
        };
        let database = match op {
            CatalogOp::CreateSchema(schema) => schema.database,
            _ => catalog.schemas.get(&schema?)?.database,
        };
        let grants = catalog.grants_for_new(kind, (database, schema), owner)?;
        Some(CatalogOp::SetGrants { on, grants })
    });
    found.collect()
}
