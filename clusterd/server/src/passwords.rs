//! Passwords at start-up: the node sets the first one, refuses to be public without any, and says
//! so if it trusts its clients.

use anyhow::{Context, Result, ensure};
use catalog::access::{RoleDetails, Verifier};
use catalog::{Catalog, DEFAULT_ROLE, Role};
use config::Config;
use repr::Feature;
use session::adapter::Adapter;
use session::login;
use state::Outcome;
use state::command::{CatalogOp, Check};
use std::sync::Arc;
use std::time::Duration;

/// Pause before the first password is tried again.
const TRY_AGAIN: Duration = Duration::from_millis(100);

/// The verifier of the password in `--password-file`.
pub(super) fn read(config: &Config) -> Result<Option<Verifier>> {
    let Some(path) = &config.password_file else {
        return Ok(None);
    };
    let what = || format!("--password-file {}", path.display());
    let text = std::fs::read_to_string(path).with_context(what)?;
    let password = text.lines().next().unwrap_or_default();
    Ok(Some(login::verifier_of(password).with_context(what)?))
}

/// Gives the first superuser this password unless it has one. Returns when it has one, or when the
/// node stops.
pub(super) async fn set_first(adapter: Arc<Adapter>, password: Verifier) {
    loop {
        let catalog = Arc::clone(adapter.env().storage().view().catalog());
        if catalog.access.needs_passwords() || *adapter.stopping().borrow() {
            return;
        }
        // Until all nodes run this release, there are no passwords.
        if let Some(role) = catalog
            .role(DEFAULT_ROLE)
            .filter(|_| catalog.level.has(Feature::AccessControl))
        {
            let details = RoleDetails {
                password: Some(password.clone()),
                ..RoleDetails::clone(&catalog.access.of(DEFAULT_ROLE))
            };
            let set = CatalogOp::SetRole {
                role: Role::clone(role),
                details: Arc::new(details),
            };
            // Founders start together. Only one may succeed: another verifier would end the role's
            // sessions.
            let version = catalog.version;
            match adapter
                .commit_own(vec![set], vec![Check::CatalogUnchanged { version }])
                .await
            {
                Ok(Outcome::Committed { .. }) => {
                    return tracing::info!(
                        role = role.name,
                        "set the password from --password-file"
                    );
                }
                outcome => tracing::debug!(?outcome, "--password-file: looking again"),
            }
        }
        adapter.host().clock.sleep(TRY_AGAIN).await;
    }
}

/// Refuses to serve a public address at which nobody could log in, and warns if anybody can.
pub(super) fn check(adapter: &Adapter) -> Result<()> {
    let catalog = Arc::clone(adapter.env().storage().view().catalog());
    let first = first_superuser(&catalog);
    if let Some(refusal) = adapter.config().public_without_password() {
        let has_password = catalog.logins.had_password || catalog.access.needs_passwords();
        ensure!(has_password, refusal);
    }
    if adapter.policy().trusts(&catalog, Some(DEFAULT_ROLE)) {
        let close = format!("ALTER ROLE {first} PASSWORD '...'");
        match adapter.config().public_port() {
            Some(_) => tracing::warn!(
                "anyone who can reach this node has full access. To require passwords: {close}"
            ),
            None => tracing::info!(
                "every client on this machine has full access. To require passwords: {close}"
            ),
        }
    }
    Ok(())
}

pub(super) fn first_superuser(catalog: &Catalog) -> &str {
    let role = catalog.role(DEFAULT_ROLE);
    role.map_or("clusterd", |role| &role.name)
}
