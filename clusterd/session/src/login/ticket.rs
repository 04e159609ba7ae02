//! Tickets: what a browser keeps instead of a password. Every node can check one, and none stores it.
//!
//! A ticket replaces only the password. The rules of logins are applied at each use, so a client that
//! was trusted without a password gets a ticket that proves nothing. Otherwise the proof is an
//! authentication tag under the environment's key for secrets, over the role, its password verifier
//! and the expiry. A new password or a new key makes it void.

use super::{Login, Proof, check_may_log_in, set_default_database};
use crate::adapter::{Adapter, SessionStart};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use catalog::Catalog;
use catalog::external::Sealed;
use repr::error::Result;
use repr::{RoleId, SqlError, SqlState, codec};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const VERSION: u8 = 1;
const BYTES_MAX: usize = 1024;

#[derive(Clone, Serialize, Deserialize)]
pub struct Ticket {
    user: String,
    /// Another role of that name is not meant.
    role: RoleId,
    expires_us: u64,
    proof: Option<Sealed>,
}

impl Ticket {
    /// Authenticates the client, and completes `start` with a default database.
    pub async fn issue(
        adapter: &Adapter,
        login: &mut Login,
        start: &mut SessionStart,
        lifetime: Duration,
    ) -> Result<Ticket> {
        set_default_database(&login.catalog, start);
        let needs_password = adapter.needs_password(login, start)?;
        if needs_password {
            adapter.check_password(login, start).await?;
        }
        let role = login.role(&start.user)?.id;
        let mut ticket = Ticket {
            user: start.user.clone(),
            role,
            expires_us: adapter.env().wall_us() + lifetime.as_micros() as u64,
            proof: None,
        };
        if needs_password {
            let seal = || {
                let (state, claim) = (
                    adapter.env().storage().view(),
                    ticket.claim(adapter, &login.catalog)?,
                );
                adapter.keys()?.seal(&state, &claim, &[]).ok()
            };
            ticket.proof = Some(seal().ok_or_else(no_key)?);
        }
        Ok(ticket)
    }

    /// Logs the holder in, and completes `start` with the role and a default database.
    ///
    /// # Errors
    /// 28000 if the client has to sign in again.
    pub fn redeem(
        &self,
        adapter: &Adapter,
        mut login: Login,
        start: &mut SessionStart,
    ) -> Result<Login> {
        start.user.clone_from(&self.user);
        set_default_database(&login.catalog, start);
        if self.is_proven(adapter, &login.catalog) {
            login.proof = Proof::Role;
        }
        let is_valid = adapter.env().wall_us() < self.expires_us
            && !adapter.needs_password(&mut login, start)?;
        let role = login
            .catalog
            .role_by_name(&self.user)
            .filter(|role| is_valid && role.id == self.role);
        let role = role.ok_or_else(|| login.refusal(expired()))?;
        check_may_log_in(&self.user, &login.catalog.access.of(role.id))?;
        Ok(login)
    }

    /// Text that needs no quotes in a cookie.
    pub fn encode(&self) -> String {
        URL_SAFE_NO_PAD.encode(codec::encode(VERSION, self))
    }

    /// # Errors
    /// 28000 if the text is no ticket.
    pub fn decode(text: &str) -> Result<Ticket> {
        let bytes = URL_SAFE_NO_PAD.decode(text).map_err(|_| expired())?;
        codec::decode(VERSION..=VERSION, BYTES_MAX, &bytes).map_err(|_| expired())
    }

    pub fn role(&self) -> RoleId {
        self.role
    }

    /// The text that the proof authenticates. `None`: the role has no valid password.
    fn claim(&self, adapter: &Adapter, catalog: &Catalog) -> Option<String> {
        let role = catalog.role_by_name(&self.user)?.id;
        let details = catalog.access.of(role);
        let verifier = details
            .password
            .as_ref()
            .filter(|_| adapter.is_valid(&details))?;
        Some(format!(
            "ticket {} {} {}",
            role.0, self.expires_us, verifier.0
        ))
    }

    fn is_proven(&self, adapter: &Adapter, catalog: &Catalog) -> bool {
        let (Some(proof), Some(keys), Some(claim)) =
            (&self.proof, adapter.keys(), self.claim(adapter, catalog))
        else {
            return false;
        };
        // A removed node may have the older keys.
        proof.key >= adapter.env().storage().view().members().keys().current
            && keys.open(&claim, proof).is_ok()
    }
}

fn expired() -> SqlError {
    SqlError::fatal(
        SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
        "the session has expired",
    )
    .with_hint("Sign in again.")
}

fn no_key() -> SqlError {
    SqlError::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        "this node has no key for secrets yet",
    )
    .with_hint("Try again in a moment.")
}
