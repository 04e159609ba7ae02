//! Logins by JSON Web Token.
//!
//! A token's issuer and audience select the rules that may accept it. The keys of such a rule
//! verify it, and its role claim chooses among the rule's role and its members. The session gets
//! the claims as settings that it cannot change, and ends when the token expires or the rule is
//! dropped.

mod issuers;
mod keys;
mod public_values;
mod token;

use super::policy::{AuthRequirement, fits_connection};
use super::{Login, Proof};
use crate::Session;
use crate::adapter::{Adapter, SessionStart};
use crate::subject::Subject;
use catalog::Catalog;
use catalog::logins::{JwtOptions, LoginRule};
use host::BoxFuture;
use repr::error::Result;
use repr::{RoleId, SqlError, SqlState};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use token::{Defect, Token};

pub use issuers::Issuers;
pub use keys::check_key_secret;
pub(super) use token::TOKEN_BYTES_MAX;

/// The facts that a verified token proves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtProof {
    pub(crate) options: Arc<JwtOptions>,
    /// As JSON.
    pub(crate) claims: Arc<str>,
    pub(crate) expires_us: u64,
    role: RoleId,
    /// The `sub` claim.
    pub(crate) user_id: Option<Arc<str>>,
    pub(crate) subject: Arc<Subject>,
}

impl JwtProof {
    /// Whether a rule still accepts the token for this role.
    pub(crate) fn holds(&self, catalog: &Catalog, role: RoleId) -> bool {
        role == self.role
            && catalog
                .logins
                .rules
                .values()
                .any(|rule| rule.jwt() == Some(&self.options) && allows(catalog, rule, role))
    }
}

fn allows(catalog: &Catalog, rule: &LoginRule, role: RoleId) -> bool {
    catalog.may_log_in_by_jwt(role)
        && rule
            .role
            .is_some_and(|of| catalog.access.roles_of(role).contains(&of))
}

fn refused(defect: Defect) -> SqlError {
    super::token::invalid_token().with_detail(defect.to_string())
}

/// The error for SQL text from a user who is restricted to functions.
pub fn only_functions() -> SqlError {
    SqlError::new(
        SqlState::INSUFFICIENT_PRIVILEGE,
        "permission denied: this token can only call functions",
    )
    .with_hint("Call a function with POST /call, or subscribe to one on GET /live.")
}

impl Adapter {
    /// Whether a client of the Postgres protocol has to send a token in place of a password.
    pub fn needs_jwt(&self, login: &Login, start: &SessionStart) -> bool {
        matches!(self.requirement(login, start), AuthRequirement::Jwt(_))
    }

    /// Verifies a token, and gives `start` its role.
    pub(super) async fn check_jwt(
        &self,
        login: &mut Login,
        start: &mut SessionStart,
        text: &str,
    ) -> Result<()> {
        let named = start.database.as_ref();
        let database = named.and_then(|name| Some(login.catalog.database_by_name(name)?.id));
        let fits = |rule: &LoginRule| {
            fits_connection(rule, start)
                && (named.is_none() || rule.database.is_none_or(|id| Some(id) == database))
        };
        let verified = self
            .verify_jwt(&login.catalog, text, Some(start.source()), &fits)
            .await;
        let proof = verified
            .inspect_err(|error| {
                self.note_failure(start, error.detail.as_ref().unwrap_or(&error.message))
            })
            .map_err(|error| login.refusal(error))?;
        start.user = login
            .catalog
            .role(proof.role)
            .map(|role| role.name.clone())
            .unwrap_or_default();
        login.proof = Proof::Jwt(proof);
        Ok(())
    }

    /// Rules that fit come first: several may accept a token, with different options.
    fn verify_jwt<'a>(
        &'a self,
        catalog: &'a Catalog,
        text: &'a str,
        address: Option<IpAddr>,
        fits: &'a (dyn Fn(&LoginRule) -> bool + Sync),
    ) -> BoxFuture<'a, Result<JwtProof>> {
        Box::pin(async move {
            let token = Token::parse(text).map_err(refused)?;
            let mut refusal = refused(Defect::NoRule);
            let (first, others): (Vec<_>, Vec<_>) =
                catalog.logins.rules.values().partition(|rule| fits(rule));
            for rule in first.into_iter().chain(others) {
                let Some(options) = rule.jwt().filter(|options| token.is_for(options)) else {
                    continue;
                };
                let verified = self
                    .issuers()
                    .keys(self, options, token.key_id())
                    .await
                    .and_then(|keys| {
                        let (claims, expires_us) =
                            token.verify(&keys, self.env().wall_us()).map_err(refused)?;
                        let named = options
                            .role_claim
                            .as_ref()
                            .and_then(|claim| claims.get(claim));
                        let role = named.map_or(rule.role, |name| {
                            Some(catalog.role_by_name(name.as_str()?)?.id)
                        });
                        let role = role
                            .filter(|role| allows(catalog, rule, *role))
                            .ok_or_else(|| refused(Defect::Role))?;
                        let user_id = claims.get("sub").map(|id| {
                            id.as_str()
                                .map_or_else(|| id.to_string().into(), Arc::<str>::from)
                        });
                        let claims = Arc::<str>::from(claims.to_string());
                        // A token without a subject may be a public key that all visitors share.
                        let user = user_id.as_ref().map_or((&claims, address), |id| (id, None));
                        Ok(JwtProof {
                            subject: self.subjects().get(self, options, user),
                            options: Arc::clone(options),
                            user_id,
                            claims,
                            expires_us,
                            role,
                        })
                    });
                match verified {
                    Ok(proof) => return Ok(proof),
                    Err(error) => refusal = error,
                }
            }
            Err(refusal)
        })
    }
}

impl Session {
    /// Replaces the session's token by a newer one for the same role and rule.
    pub async fn renew_token(&mut self, text: &str) -> Result<()> {
        let Some(old) = self.adapter.sessions().jwt(self.key()) else {
            return Err(SqlError::fatal(
                SqlState::PROTOCOL_VIOLATION,
                "only a session with a JWT can authenticate again",
            ));
        };
        let is_same = |rule: &LoginRule| rule.jwt() == Some(&old.options);
        let new = self
            .adapter
            .verify_jwt(&self.adapter.login().await?.catalog, text, None, &is_same)
            .await?;
        if (new.role, &new.options) != (old.role, &old.options) {
            return Err(refused(Defect::OtherSession));
        }
        self.context.settings.set_claims(&new.claims);
        self.context.derive();
        self.adapter.sessions().renew(self.key(), new);
        Ok(())
    }

    /// The schemas to whose functions the session is restricted.
    pub fn function_schemas(&self) -> Option<&[String]> {
        self.subject()?.options().function_schemas.as_deref()
    }

    /// The issuer and the `sub` claim of the session's JWT.
    pub fn token_user(&self) -> Option<(String, Arc<str>)> {
        let proof = self.adapter.sessions().jwt(self.key())?;
        Some((proof.options.issuer.clone(), proof.user_id?))
    }

    /// The time until the session's JWT expires, if it has one.
    pub fn token_lifetime(&self) -> Option<Duration> {
        let proof = self.adapter.sessions().jwt(self.key())?;
        Some(Duration::from_micros(
            proof
                .expires_us
                .saturating_sub(self.adapter.env().wall_us()),
        ))
    }
}
