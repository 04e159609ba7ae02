//! Authentication of clients.
//!
//! [`policy`] says what a client has to prove. A password is checked by SCRAM: with the client over
//! the Postgres protocol (`sasl`), or with the text that it has sent over HTTP, where it may show a
//! token instead. Logins are checked at a read point, so a new password, rule or token holds on all
//! nodes at once. A node that cannot reach ENV's leader uses its last known catalog.

pub mod failures;
pub mod jwt;
pub mod places;
pub mod policy;
pub mod pre_auth;
pub mod refused;
mod sasl;
mod scram;
mod source;
pub mod ticket;
pub mod token;

use crate::adapter::{Adapter, SessionStart};
use crate::subject::Subject;
use catalog::access::{RoleDetails, Verifier};
use catalog::logins::{Method, TokenHash};
use catalog::{Catalog, Role};
use host::block_in_place;
use policy::{AuthRequirement, Refusal};
use postgres_protocol::authentication::sasl::{ChannelBinding, ScramSha256};
use repr::error::{ErrorKind, Result};
use repr::time::UNIX_TO_PG_EPOCH_USECS;
use repr::{SqlError, SqlState};
use scram::{Exchange, Keys};
use state::State;
use state::state::DEFAULT_DATABASE;
use std::sync::Arc;
use std::time::Duration;
use token::Bearer;

/// How much of a role's name is logged.
const NAME_CHARS_MAX: usize = 63;
const CHECK_JWTS_EVERY: Duration = Duration::from_secs(1);

/// The verifier to store for a new password. Clients may also send a SCRAM verifier that they have
/// made.
///
/// # Errors
/// If it is empty, or looks like what PostgreSQL stores of a password, but cannot be used.
pub fn verifier_of(password: &str) -> Result<Verifier> {
    let invalid = |message: &str| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    let md5 = password.strip_prefix("md5").unwrap_or_default();
    if password.is_empty() {
        let refused = SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "the password is empty");
        return Err(refused.with_hint("PASSWORD NULL removes a password."));
    } else if md5.len() == 32 && md5.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return invalid("passwords that are stored as MD5 hashes are not supported");
    } else if scram::is_stored(password) && Keys::parse(password).is_none() {
        return invalid("malformed SCRAM verifier");
    }
    Ok(scram::verifier_of(password))
}

/// The data that a login is checked against. Unlike a state, it keeps no rows in memory.
pub struct Login {
    pub catalog: Arc<Catalog>,
    /// The credentials that the client has shown so far.
    pub proof: Proof,
    /// See [`state::state::Members::shared_secret`].
    shared_secret: Vec<u8>,
    /// Why the catalog may be old. A client that should be refused by it gets this error instead.
    doubt: Option<SqlError>,
}

/// Why a client is taken for its role. It decides which changes end the session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// The node trusts it.
    None,
    /// A password, a certificate, its account, or a rule that believes it.
    Role,
    Token(TokenHash),
    Jwt(jwt::JwtProof),
    /// An internal session: the node works for the role, whether that may log in or not.
    Node,
}

impl Login {
    fn at(state: &State, doubt: Option<SqlError>) -> Login {
        Login {
            catalog: Arc::clone(state.catalog()),
            proof: Proof::None,
            shared_secret: state.members().shared_secret().to_vec(),
            doubt,
        }
    }

    /// By what this node knows, without a read point.
    pub fn local(adapter: &Adapter) -> Login {
        Login::at(&adapter.env().storage().view(), None)
    }

    /// The role of an authenticated client.
    pub(crate) fn role(&self, user: &str) -> Result<&Role> {
        let Some(role) = self.catalog.role_by_name(user) else {
            let message = format!("role \"{user}\" does not exist");
            // The client has not logged in, so it is not told which roles there are.
            let error = SqlError::fatal(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message)
                .with_hint("Connect as another role, or create this one with CREATE ROLE.");
            return Err(self.refusal(error));
        };
        Ok(role)
    }

    /// The user whose limits apply, after a login by JWT.
    pub fn subject(&self) -> Option<&Arc<Subject>> {
        self.jwt().map(|proof| &proof.subject)
    }

    pub(crate) fn jwt(&self) -> Option<&jwt::JwtProof> {
        if let Proof::Jwt(proof) = &self.proof {
            Some(proof)
        } else {
            None
        }
    }

    /// Refuses the client, unless that could be wrong.
    pub fn refusal(&self, error: SqlError) -> SqlError {
        self.doubt.clone().unwrap_or(error)
    }
}

impl Adapter {
    /// Usually a new read point. If ENV's leader cannot be reached, the local state is used:
    /// otherwise nobody could connect to the minority side of a partition, where stale reads still
    /// work. A login is rejected only at a read point, because role or password may just have been
    /// created on another node.
    pub async fn login(&self) -> Result<Login> {
        match self.read_points().join().await {
            Ok(point) => Ok(Login::at(&point.state, None)),
            Err(error) if error.kind() == ErrorKind::Unreachable => {
                Ok(Login::at(&self.env().storage().view(), Some(error)))
            }
            Err(error) => Err(error),
        }
    }

    /// Whether a client can log in as any role without credentials.
    pub fn trusts_clients(&self, catalog: &Catalog) -> bool {
        self.policy().trusts(catalog, None)
    }

    /// Whether the client still has to show a password.
    ///
    /// # Errors
    /// If it is refused whatever it shows.
    pub fn needs_password(&self, login: &mut Login, start: &SessionStart) -> Result<bool> {
        match self.requirement(login, start) {
            AuthRequirement::Jwt(_) if matches!(login.proof, Proof::Jwt(_)) => {}
            AuthRequirement::Jwt(number) => {
                return Err(self.refuse(login, start, Refusal::Rule(number)));
            }
            AuthRequirement::Nothing if login.proof == Proof::None => login.proof = Proof::Role,
            AuthRequirement::Nothing | AuthRequirement::Trusted => {}
            AuthRequirement::Password => return Ok(login.proof == Proof::None),
            AuthRequirement::Refused(refusal) => return Err(self.refuse(login, start, refusal)),
        }
        Ok(false)
    }

    fn requirement(&self, login: &Login, start: &SessionStart) -> AuthRequirement {
        let catalog = &login.catalog;
        let database = catalog
            .database_by_name(database_of(catalog, start))
            .map(|database| database.id);
        match &login.proof {
            Proof::Jwt(proof) => {
                self.policy()
                    .demand_of_jwt(catalog, start, database, &proof.options)
            }
            Proof::None | Proof::Role | Proof::Token(_) | Proof::Node => {
                self.policy().demand(catalog, start, database)
            }
        }
    }

    /// The login of a client that has sent its password as text, or needs none.
    pub async fn admit(&self, start: &SessionStart) -> Result<Login> {
        let mut login = self.login().await?;
        self.admit_to(&mut login, start).await?;
        Ok(login)
    }

    /// Checks an HTTP request by its head, so that unauthenticated clients are refused before their
    /// bodies are read. A token gives `start` its role. `None`: it depends on the role and database
    /// in the body.
    pub async fn admit_head(&self, start: &mut SessionStart) -> Result<Option<Login>> {
        let known = Arc::clone(self.env().storage().view().catalog());
        if start.token.is_none() && self.policy().may_trust(&known, start) {
            return Ok(None);
        }
        let mut login = self.login().await?;
        let expects_jwt = start.needs_token || login.catalog.logins.has_jwt_rule();
        if start
            .token
            .take_if(|token| matches!(token, Bearer::Jwt(_)) && !expects_jwt)
            .is_some()
            && self.policy().may_trust(&login.catalog, start)
        {
            return Ok(Some(login));
        }
        if let Some(token) = start.token.clone() {
            match token {
                Bearer::Access(hash) => self.check_token(&mut login, start, hash)?,
                Bearer::Jwt(text) => self.check_jwt(&mut login, start, &text.0).await?,
            }
        } else if let Some(refusal) = self.policy().refuses_anyway(&login.catalog, start) {
            // Otherwise passwords could be tried from where they do not count.
            return Err(self.refuse(&login, start, refusal));
        } else if !self.policy().may_trust(&login.catalog, start) {
            self.check_password(&mut login, start).await?;
        }
        Ok(Some(login))
    }

    /// Completes the login of an HTTP request with the role and database that it names. Credentials
    /// take precedence over that role.
    pub async fn admit_rest(
        &self,
        login: Option<Login>,
        start: &mut SessionStart,
        user: Option<String>,
        database: Option<String>,
    ) -> Result<Login> {
        let mut login = match login {
            Some(login) => login,
            None => self.login().await?,
        };
        if start.password.is_none() && start.token.is_none() {
            start.user = user.unwrap_or_else(|| "clusterd".to_owned());
        }
        let of_rule = || {
            let options = &login
                .jwt()
                .filter(|proof| proof.options.function_schemas.is_some())?
                .options;
            let mut rules = login.catalog.logins.rules.values();
            let id = rules.find(|rule| rule.jwt() == Some(options))?.database?;
            Some(login.catalog.databases.get(&id)?.name.clone())
        };
        start.database = database.or_else(of_rule);
        set_default_database(&login.catalog, start);
        // The token was verified before its database was known.
        let is_of_other_database = |proof: &jwt::JwtProof| {
            let mut rules = login.catalog.logins.rules.values();
            let database = rules
                .find(|rule| rule.jwt() == Some(&proof.options))
                .and_then(|rule| login.catalog.databases.get(&rule.database?));
            database.is_some_and(|of| Some(&of.name) != start.database.as_ref())
        };
        if login.jwt().is_some_and(is_of_other_database)
            && let Some(Bearer::Jwt(text)) = start.token.clone()
        {
            self.check_jwt(&mut login, start, &text.0).await?;
        }
        self.admit_to(&mut login, start).await?;
        Ok(login)
    }

    async fn admit_to(&self, login: &mut Login, start: &SessionStart) -> Result<()> {
        if self.needs_password(login, start)? {
            self.check_password(login, start).await
        } else {
            Ok(())
        }
    }

    /// Checks a client that opens no session, against what this node knows: metrics are needed most
    /// while there is no leader.
    pub async fn admit_here(&self, mut start: SessionStart) -> Result<()> {
        let mut login = Login::local(self);
        if let Some(Bearer::Access(hash)) = start.token {
            self.check_token(&mut login, &mut start, hash)?;
        }
        // No database has this name.
        start.database = Some(String::new());
        self.admit_to(&mut login, &start).await?;
        match login.catalog.role_by_name(&start.user) {
            Some(role) => check_may_log_in(&start.user, &login.catalog.access.of(role.id)),
            // The node trusts the client.
            None => Ok(()),
        }
    }

    fn check_token(
        &self,
        login: &mut Login,
        start: &mut SessionStart,
        hash: TokenHash,
    ) -> Result<()> {
        let catalog = &login.catalog;
        let token = catalog.logins.tokens.get(&hash);
        let role = token.and_then(|token| catalog.role(token.role));
        start.user = role.map(|role| role.name.clone()).unwrap_or_default();
        let reason = match token {
            None => "there is no such access token",
            Some(token)
                if token
                    .expires_us
                    .is_some_and(|end| end <= self.env().wall_us()) =>
            {
                "the access token has expired"
            }
            // Otherwise a role could outlast its VALID UNTIL by making itself a token.
            Some(token) if !self.is_valid(&catalog.access.of(token.role)) => {
                "the role's VALID UNTIL has passed"
            }
            Some(_) => {
                login.proof = Proof::Token(hash);
                return Ok(());
            }
        };
        self.note_failure(start, reason);
        Err(login.refusal(token::invalid_token()))
    }

    async fn check_password(&self, login: &mut Login, start: &SessionStart) -> Result<()> {
        let Some(password) = &start.password else {
            return Err(password_failed(&start.user));
        };
        self.failures().turn(start.source(), &start.user).await?;
        if !self.is_password(self.scram_keys(login, &start.user), &password.0) {
            return Err(self.wrong_password(login, start));
        }
        self.failures().knows(start.source(), &start.user);
        login.proof = Proof::Role;
        Ok(())
    }

    /// Plays both sides of SCRAM.
    fn is_password(&self, keys: Keys, password: &str) -> bool {
        let mut client = ScramSha256::new(password.as_bytes(), ChannelBinding::unsupported());
        let begun = Exchange::begin(keys, scram::PLAIN, client.message(), None, &self.nonce());
        let Ok((exchange, answer)) = begun else {
            return false;
        };
        // SCRAM computes thousands of hashes.
        let updated = block_in_place(|| client.update(answer.as_bytes()));
        updated.is_ok() && exchange.finish(client.message()).is_ok()
    }

    /// The client has shown a wrong password. Only the log says what is wrong.
    fn wrong_password(&self, login: &Login, start: &SessionStart) -> SqlError {
        let role = login.catalog.role_by_name(&start.user);
        let reason = match role.map(|role| login.catalog.access.of(role.id)) {
            None => "there is no such role",
            Some(role) if role.password.is_none() => "the role has no password",
            Some(role) if !self.is_valid(&role) => "the password has expired",
            Some(_) => "the password is wrong",
        };
        self.failures().add(start.source(), &start.user);
        self.note_failure(start, reason);
        login.refusal(password_failed(&start.user))
    }

    fn refuse(&self, login: &Login, start: &SessionStart, refusal: Refusal) -> SqlError {
        let user = &start.user;
        let error = match refusal {
            Refusal::NoTls => {
                self.note_failure(start, "the connection has no TLS");
                SqlError::fatal(
                    SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                    "connections from other machines need TLS",
                )
                .with_hint("Connect with sslmode=require, or by https.")
            }
            Refusal::NoJwtRule => {
                self.note_failure(
                    start,
                    "no authentication rule for the token matches the connection",
                );
                SqlError::fatal(
                    SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                    "no authentication rule accepts the token for this database and connection",
                )
            }
            Refusal::Rule(number) => {
                let method = &login.catalog.logins.rules[&number].method;
                let name = method.name();
                self.note_failure(start, &format!("authentication rule {number} ({name})"));
                let what = match method {
                    Method::Peer => "Peer authentication failed",
                    Method::Jwt(_) => "a JWT is required",
                    Method::Certificate => "certificate authentication failed",
                    Method::Reject | Method::Trust | Method::Password => {
                        "an authentication rule rejects the connection"
                    }
                };
                SqlError::fatal(
                    SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                    format!("{what} for user \"{user}\""),
                )
            }
        };
        login.refusal(error)
    }

    /// Counts a refused client for `mz_audit_events`, and tells the log why, within its limits.
    pub fn note_failure(&self, start: &SessionStart, reason: &str) {
        let from = start.source();
        self.refused().add(from, &start.user);
        let user: String = start.user.chars().take(NAME_CHARS_MAX).collect();
        if self.failures().may_log(from, &format!("{user} {reason}")) {
            tracing::warn!(%from, ?user, reason, "a login failed");
        }
    }

    fn nonce(&self) -> String {
        let rng = &self.host().rng;
        format!("{:016x}{:016x}", rng.next_u64(), rng.next_u64())
    }

    /// Whether the role's password has not expired.
    fn is_valid(&self, details: &RoleDetails) -> bool {
        let now = self.env().wall_us().cast_signed() - UNIX_TO_PG_EPOCH_USECS;
        details.password_until_us.is_none_or(|until| now < until)
    }

    /// The SCRAM keys that a role's password is checked with.
    fn scram_keys(&self, login: &Login, user: &str) -> Keys {
        let catalog = &login.catalog;
        let role = catalog.role_by_name(user);
        let details = role.map(|role| catalog.access.of(role.id));
        let details = details.filter(|details| self.is_valid(details));
        let verifier = details
            .as_ref()
            .and_then(|details| details.password.as_ref());
        let keys = verifier.and_then(|verifier| Keys::parse(&verifier.0));
        keys.unwrap_or_else(|| Keys::made_up(&login.shared_secret, user))
    }
}

/// HTTP requests rarely name a database, and the default of the Postgres protocol is the role's name.
fn set_default_database(catalog: &Catalog, start: &mut SessionStart) {
    if start.database.is_none() {
        let first = catalog.databases.get(&DEFAULT_DATABASE);
        start.database = catalog
            .database_by_name(&start.user)
            .or(first)
            .map(|database| database.name.clone());
    }
}

/// The database that a client asks for. Tools that create, list or copy databases first connect to
/// one that every PostgreSQL server has: here they get the first one of the environment.
pub(crate) fn database_of<'a>(catalog: &'a Catalog, start: &'a SessionStart) -> &'a str {
    let asked = start.database.as_ref().unwrap_or(&start.user);
    let is_usual = matches!(asked.as_str(), "postgres" | "template1");
    match catalog.databases.get(&DEFAULT_DATABASE) {
        Some(first) if is_usual && catalog.database_by_name(asked).is_none() => &first.name,
        _ => asked,
    }
}

/// Ends the sessions of this node whose roles have changed or whose tokens have expired, tells
/// subscribers of changed rights, and keeps the keys of issuers current.
pub async fn follow_roles(adapter: Arc<Adapter>) {
    let storage = adapter.env().storage();
    let (_, mut catalog) = storage.listen_for(|changes| changes.catalog_changed);
    let mut stopping = adapter.stopping().clone();
    let mut seen = Arc::clone(storage.view().catalog());
    loop {
        let takes_jwts = seen.logins.has_jwt_rule()
            && !storage.view().members().is_pool_node(adapter.env().node());
        if takes_jwts {
            adapter.issuers().maintain(&adapter, &seen);
            adapter.sessions().end_expired(adapter.env().wall_us());
            adapter.subjects().forget_idle();
        }
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => return,
            () = catalog.wait() => {}
            () = adapter.host().clock.sleep(CHECK_JWTS_EVERY), if takes_jwts => {}
        }
        drop(catalog.drain());
        let catalog = Arc::clone(storage.view().catalog());
        if !has_same_logins(&catalog, &seen) {
            adapter.sessions().follow_roles(&catalog);
        }
        adapter.subscriptions().follow_catalog(&seen, &catalog);
        seen = catalog;
    }
}

/// Whether a session that may go on by one catalog surely may by the other.
pub(crate) fn has_same_logins(one: &Catalog, other: &Catalog) -> bool {
    Arc::ptr_eq(&one.access, &other.access) && Arc::ptr_eq(&one.logins, &other.logins)
}

/// Refuses roles that may not log in, or have too many sessions.
pub(crate) fn check_may_enter(
    adapter: &Adapter,
    login: &Login,
    user: &str,
    details: &RoleDetails,
) -> Result<()> {
    if !login
        .jwt()
        .is_some_and(|proof| proof.options.allows_nologin)
    {
        check_may_log_in(user, details)?;
    }
    if let Some(most) = details.sessions_max {
        let known = adapter.sessions().known();
        if known
            .iter()
            .filter(|known| known.is_client && known.user == user)
            .count()
            >= most as usize
        {
            let message = format!("too many connections for role \"{user}\"");
            return Err(SqlError::fatal(SqlState::TOO_MANY_CONNECTIONS, message));
        }
    }
    Ok(())
}

fn check_may_log_in(user: &str, details: &RoleDetails) -> Result<()> {
    if details.can_login {
        Ok(())
    } else {
        let message = format!("role \"{user}\" is not permitted to log in");
        Err(SqlError::fatal(
            SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            message,
        ))
    }
}

fn password_failed(user: &str) -> SqlError {
    let message = format!("password authentication failed for user \"{user}\"");
    SqlError::fatal(SqlState::INVALID_PASSWORD, message)
}
