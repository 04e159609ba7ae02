//! How clients log in: authentication rules, and the tokens that HTTP clients show in place of a
//! password. Passwords themselves are in [`super::access::RoleDetails`].

mod stored;

use crate::Catalog;
use repr::GlobalId;
use repr::{DatabaseId, Network, RoleId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub const DEFAULT_ROLE_CLAIM: &str = "role";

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
#[serde(from = "stored::Method", into = "stored::Method")]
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

/// The tokens that a rule accepts, and the limits of their holders.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JwtOptions {
    pub issuer: String,
    /// `None`: tokens must not name an audience.
    pub audience: Option<String>,
    pub keys: JwtKeys,
    /// Each of these claims must have one of its values.
    pub required_claims: BTreeMap<String, Vec<String>>,
    /// The claim that chooses among the rule's role and its members.
    pub role_claim: Option<String>,
    pub allows_nologin: bool,
    /// If set, users can only call the functions of these schemas.
    pub function_schemas: Option<Vec<String>>,
    pub limits: SubjectLimits,
}

/// The limits of one user of a rule on one node. 0 sets no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SubjectLimits {
    /// HTTP requests at once.
    pub requests: u32,
    /// Sockets, event streams and Postgres connections.
    pub sessions: u32,
    pub subscriptions: u32,
    /// Processor time in the long run, in percent of one core.
    pub cpu_percent: u32,
}

impl SubjectLimits {
    /// Rules without limits of their own store none, so these values are part of their meaning.
    pub const DEFAULT: SubjectLimits = SubjectLimits {
        requests: 50,
        sessions: 100,
        subscriptions: 2_000,
        cpu_percent: 25,
    };
}

impl JwtOptions {
    /// The defaults of all further options.
    pub fn new(issuer: String, audience: Option<String>, keys: JwtKeys) -> JwtOptions {
        JwtOptions {
            issuer,
            audience,
            keys,
            required_claims: BTreeMap::new(),
            role_claim: Some(DEFAULT_ROLE_CLAIM.to_owned()),
            allows_nologin: false,
            function_schemas: None,
            limits: SubjectLimits::DEFAULT,
        }
    }

    /// Whether feature level 3 can store these options.
    pub fn is_of_level_3(&self) -> bool {
        self.audience.is_some()
            && *self
                == JwtOptions::new(
                    self.issuer.clone(),
                    self.audience.clone(),
                    self.keys.clone(),
                )
    }
}

/// The source of the keys that verify tokens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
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

    pub fn has_jwt_rule(&self) -> bool {
        self.rules.values().any(|rule| rule.jwt().is_some())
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
