//! How clients log in: authentication rules, and the tokens that HTTP clients show in place of a
//! password. Passwords themselves are in [`super::access::RoleDetails`].

use crate::Catalog;
use repr::GlobalId;
use repr::{DatabaseId, Network, RoleId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The rules and tokens of an environment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Logins {
    /// The rule with the lowest number that matches a client decides.
    pub rules: BTreeMap<u32, LoginRule>,
    pub tokens: BTreeMap<TokenHash, AccessToken>,
    /// Some role has a password, or has had one.
    pub had_password: bool,
    /// The databases that accept no new sessions.
    pub closed: BTreeSet<DatabaseId>,
    /// The databases that every role with CREATEDB may copy. Snapshots have them in a frame of their own.
    #[serde(skip)]
    pub templates: BTreeSet<DatabaseId>,
}

/// Which clients have to prove what. `None` matches every client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginRule {
    /// This role and its members.
    pub role: Option<RoleId>,
    pub database: Option<DatabaseId>,
    pub from: Option<ClientOrigin>,
    /// Whether the connection uses TLS.
    pub encrypted: Option<bool>,
    pub method: Method,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientOrigin {
    /// The Unix socket.
    Local,
    Network(Network),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Method {
    Trust,
    /// The role's password, or over HTTP one of its tokens.
    Password,
    /// A client certificate with the role's name.
    Certificate,
    /// The account at the other end of the Unix socket has the role's name.
    Peer,
    Reject,
    /// From feature level 3 on.
    Jwt(Arc<JwtOptions>),
}

/// The tokens that a rule accepts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct JwtOptions {
    pub issuer: String,
    pub audience: String,
    pub keys: JwtKeys,
}

/// The source of the keys that verify tokens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum JwtKeys {
    /// The issuer's OpenID configuration names the key set.
    Discovered,
    /// The URL of a JSON Web Key Set.
    Jwks(String),
    Secret(GlobalId),
}

impl LoginRule {
    pub fn jwt(&self) -> Option<&Arc<JwtOptions>> {
        if let Method::Jwt(options) = &self.method {
            Some(options)
        } else {
            None
        }
    }
}

impl Method {
    /// The method's name in `pg_hba.conf`.
    pub fn name(&self) -> &'static str {
        match self {
            Method::Trust => "trust",
            Method::Password => "scram-sha-256",
            Method::Certificate => "cert",
            Method::Peer => "peer",
            Method::Reject => "reject",
            Method::Jwt(_) => "jwt",
        }
    }
}

/// The stored attributes of a token, other than its hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessToken {
    pub role: RoleId,
    /// Unique among the role's tokens.
    pub name: String,
    /// When it expires, in microseconds since the Unix epoch.
    pub expires_us: Option<u64>,
}

impl Logins {
    pub fn is_empty(&self) -> bool {
        *self == Logins::default()
    }

    pub fn tokens_of(&self, role: RoleId) -> impl Iterator<Item = (&TokenHash, &AccessToken)> {
        let tokens = self.tokens.iter();
        tokens.filter(move |(_, token)| token.role == role)
    }

    /// A rule goes with what it names: without that condition it would match everybody.
    pub fn forget_role(&mut self, role: RoleId) {
        self.rules.retain(|_, rule| rule.role != Some(role));
        self.tokens.retain(|_, token| token.role != role);
    }

    pub fn forget_database(&mut self, database: DatabaseId) {
        self.rules.retain(|_, rule| rule.database != Some(database));
        self.closed.remove(&database);
        self.templates.remove(&database);
    }
}

impl Catalog {
    /// A token cannot give a role that policies do not restrict.
    pub fn may_log_in_by_jwt(&self, role: RoleId) -> bool {
        self.role(role).is_some_and(|role| !role.superuser)
            && !self.access.of(role).bypasses_row_security
    }
}

/// SHA-256 of a join token's secret.
pub type TokenHash = [u8; 32];
