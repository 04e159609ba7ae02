//! What a starting node does about passwords: it sets the first one, refuses to be public without
//! any, and says so if it trusts its clients.

use crate::adapter::session::Session;
use crate::adapter::{Account, Adapter, SessionStart, login};
use crate::config::Config;
use crate::error::SqlError;
use anyhow::{Context, Result, ensure};
use repr::Level;
use state::Catalog;
use state::catalog::access::Verifier;
use state::state::DEFAULT_ROLE;
use std::sync::Arc;
use std::time::Duration;

/// Pause before the first password is tried again.
const TRY_AGAIN: Duration = Duration::from_millis(500);

/// What is stored of the password in `--password-file`.
pub(super) fn read(config: &Config) -> Result<Option<Verifier>> {
    let Some(path) = &config.password_file else {
        return Ok(None);
    };
    let what = || format!("--password-file {}", path.display());
    let text = std::fs::read_to_string(path).with_context(what)?;
    let password = text.lines().next().unwrap_or_default();
    Ok(Some(login::verifier_of(password).with_context(what)?))
}

/// Gives the first superuser this password unless it has one. Returns when it has one, or when the node stops.
pub(super) async fn set_first(adapter: Arc<Adapter>, password: Verifier) {
    let catalog = || Arc::clone(adapter.env.storage().view().catalog());
    while !catalog().access.needs_passwords() && !*adapter.stopping.borrow() {
        // Until all nodes run this release, there are no passwords.
        if catalog().level >= Level(1) {
            match try_to_set(&adapter, &catalog(), &password).await {
                Ok(()) => return,
                Err(error) => tracing::warn!(%error, "--password-file: trying again"),
            }
        }
        adapter.host.clock.sleep(TRY_AGAIN).await;
    }
}

async fn try_to_set(
    adapter: &Arc<Adapter>,
    catalog: &Catalog,
    Verifier(password): &Verifier,
) -> Result<(), SqlError> {
    let user = first_superuser(catalog).to_owned();
    let role = planner::names::quote(&user).to_string();
    let start = SessionStart {
        user,
        database: Some("postgres".to_owned()),
        account: Some(Account {
            name: None,
            runs_node: true,
        }),
        ..SessionStart::default()
    };
    let mut session = Session::start(Arc::clone(adapter), start).await?;
    // Founders start together. Only one may set it: each new verifier would end the role's sessions.
    let statement = format!(
        "DO $do$ BEGIN IF EXISTS (SELECT FROM pg_authid WHERE rolname = current_user AND rolpassword IS NULL) THEN ALTER ROLE {role} PASSWORD '{password}'; END IF; END $do$"
    );
    session.run_script(&statement).await.map(drop)
}

/// Refuses to serve a public address at which nobody could log in, and warns if anybody can.
pub(super) fn check(adapter: &Adapter) -> Result<()> {
    let catalog = Arc::clone(adapter.env.storage().view().catalog());
    let first = first_superuser(&catalog);
    if let Some(refusal) = adapter.config.public_without_password() {
        let has_password = catalog.logins.had_password || catalog.access.needs_passwords();
        ensure!(has_password, refusal);
    }
    if adapter.policy.trusts(&catalog, Some(DEFAULT_ROLE)) {
        let close = format!("ALTER ROLE {first} PASSWORD '...'");
        match adapter.config.public_port() {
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
