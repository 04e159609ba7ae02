//! Chooses the required authentication from the node's flags, the catalog and the connection.
//!
//! The first of these that applies decides:
//! 1. The account that runs the node may be the first superuser on the Unix socket. It can read the
//!    data directory anyway, and so no rule or lost password locks everybody out.
//! 2. The authentication rule with the lowest number that matches.
//! 3. An account on the Unix socket, or a client certificate, with the role's name is enough.
//! 4. The node may trust the client, see [`Policy::trusts`].
//! 5. The client needs the role's password.
//!
//! A client on another machine also needs TLS, unless its rule says WITHOUT TLS or the node is
//! insecure.

use crate::adapter::SessionStart;
use catalog::logins::JwtOptions;
use catalog::logins::{ClientOrigin, LoginRule, Method};
use catalog::{Catalog, DEFAULT_ROLE};
use config::Config;
use repr::{DatabaseId, RoleId};

/// The login policy set by a node's flags.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    insecure: bool,
    /// Only clients on this machine are expected, and nobody has asked for passwords.
    is_private: bool,
}

/// The authentication that a client needs to get a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthRequirement {
    /// The connection shows who it is, or a rule says to believe it.
    Nothing,
    /// The client is trusted as long as the first superuser has no password.
    Trusted,
    /// The role's password, or over HTTP one of its tokens.
    Password,
    /// A token that the rule with this number accepts.
    Jwt(u32),
    Refused(Refusal),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The client does not have what the rule with this number asks for.
    Rule(u32),
    /// No rule of the token's issuer matches the connection.
    NoJwtRule,
    NoTls,
}

impl Policy {
    pub fn of(config: &Config) -> Policy {
        Policy {
            insecure: config.insecure,
            is_private: config.public_port().is_none()
                && config.proxy_protocol_from.is_empty()
                && config.forwarded_headers_from.is_empty()
                && config.password_file.is_none(),
        }
    }

    /// `database`: `None` if the client names none that exists.
    pub fn demand(
        &self,
        catalog: &Catalog,
        start: &SessionStart,
        database: Option<DatabaseId>,
    ) -> AuthRequirement {
        let role = catalog.role_by_name(&start.user).map(|role| role.id);
        let account = start.account.as_ref();
        if role == Some(DEFAULT_ROLE) && account.is_some_and(|account| account.runs_node) {
            return AuthRequirement::Nothing;
        }
        let is_peer = account.is_some_and(|account| account.name.as_ref() == Some(&start.user));
        let is_certified = start.certified.as_ref() == Some(&start.user);
        let lacks_tls = self.lacks_tls(start);
        match matching_rules(catalog, start, database).next() {
            Some((number, rule)) => match rule.method {
                Method::Trust | Method::Password | Method::Jwt(_)
                    if lacks_tls && rule.encrypted.is_none() =>
                {
                    AuthRequirement::Refused(Refusal::NoTls)
                }
                Method::Trust => AuthRequirement::Nothing,
                Method::Password => AuthRequirement::Password,
                Method::Jwt(_) => AuthRequirement::Jwt(*number),
                Method::Peer if is_peer => AuthRequirement::Nothing,
                Method::Certificate if is_certified => AuthRequirement::Nothing,
                Method::Peer | Method::Certificate | Method::Reject => {
                    AuthRequirement::Refused(Refusal::Rule(*number))
                }
            },
            None if is_peer || is_certified => AuthRequirement::Nothing,
            None if lacks_tls => AuthRequirement::Refused(Refusal::NoTls),
            None if self.trusts(catalog, role) && !is_visitor(catalog, start) => {
                AuthRequirement::Trusted
            }
            None => AuthRequirement::Password,
        }
    }

    /// The same for a client with a verified token. The rules for other issuers are passed over.
    pub fn demand_of_jwt(
        &self,
        catalog: &Catalog,
        start: &SessionStart,
        database: Option<DatabaseId>,
        options: &JwtOptions,
    ) -> AuthRequirement {
        match matching_rules(catalog, start, database)
            .find(|(_, rule)| rule.jwt().is_none_or(|own| **own == *options))
        {
            Some((number, rule)) if rule.jwt().is_none() => {
                AuthRequirement::Refused(Refusal::Rule(*number))
            }
            Some((_, rule)) if self.lacks_tls(start) && rule.encrypted.is_none() => {
                AuthRequirement::Refused(Refusal::NoTls)
            }
            Some((number, _)) => AuthRequirement::Jwt(*number),
            None => AuthRequirement::Refused(Refusal::NoJwtRule),
        }
    }

    fn lacks_tls(&self, start: &SessionStart) -> bool {
        !(self.insecure || start.encrypted || start.is_local())
    }

    /// Whether clients of a role are believed where no rule matches. A node on loopback believes
    /// them until the first role gets a password, and never again: a proxy on the same machine
    /// makes everybody local. With `--insecure` it goes on for roles without a password, until the
    /// first superuser has one.
    pub fn trusts(&self, catalog: &Catalog, role: Option<RoleId>) -> bool {
        let access = &catalog.access;
        let is_open = self.insecure || self.is_private && !catalog.logins.had_password;
        is_open && !access.needs_passwords() && !role.is_some_and(|id| access.needs_password(id))
    }

    /// Whether a client at this address could get in without a password, as any role.
    pub fn may_trust(&self, catalog: &Catalog, start: &SessionStart) -> bool {
        let trusts =
            |rule: &LoginRule| rule.method == Method::Trust && fits_connection(rule, start);
        self.trusts(catalog, None) && !is_visitor(catalog, start)
            || catalog.logins.rules.values().any(trusts)
    }

    /// Why the client is refused, if it is whichever database it will name.
    pub fn refuses_anyway(&self, catalog: &Catalog, start: &SessionStart) -> Option<Refusal> {
        let refusal = |database| match self.demand(catalog, start, database) {
            AuthRequirement::Refused(refusal) => Some(refusal),
            AuthRequirement::Nothing
            | AuthRequirement::Trusted
            | AuthRequirement::Password
            | AuthRequirement::Jwt(_) => None,
        };
        let mut named = catalog
            .logins
            .rules
            .values()
            .filter_map(|rule| rule.database);
        refusal(None).filter(|_| named.all(|id| refusal(Some(id)).is_some()))
    }
}

/// A JWT rule shows that the HTTP port is meant for the public, which a proxy makes look local.
fn is_visitor(catalog: &Catalog, start: &SessionStart) -> bool {
    start.is_proxied && catalog.logins.has_jwt_rule()
}

/// In the order of their numbers. A JWT rule does not match a role that no token can give.
fn matching_rules<'a>(
    catalog: &'a Catalog,
    start: &'a SessionStart,
    database: Option<DatabaseId>,
) -> impl Iterator<Item = (&'a u32, &'a LoginRule)> {
    let role = catalog.role_by_name(&start.user).map(|role| role.id);
    let roles = role
        .map(|role| catalog.access.roles_of(role))
        .unwrap_or_default();
    catalog.logins.rules.iter().filter(move |(_, rule)| {
        fits_connection(rule, start)
            && rule.role.is_none_or(|of| roles.contains(&of))
            && rule.database.is_none_or(|id| database == Some(id))
            && (rule.jwt().is_none() || role.is_some_and(|role| catalog.may_log_in_by_jwt(role)))
    })
}

pub(super) fn fits_connection(rule: &LoginRule, start: &SessionStart) -> bool {
    let is_from = |origin| match origin {
        ClientOrigin::Local => start.account.is_some(),
        ClientOrigin::Network(network) => start.client.is_some_and(|at| network.contains(at.ip())),
    };
    rule.from.is_none_or(is_from) && rule.encrypted.is_none_or(|is| is == start.encrypted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::Role;
    use std::sync::Arc;

    const PRIVATE: Policy = Policy {
        insecure: false,
        is_private: true,
    };
    const PUBLIC: Policy = Policy {
        insecure: false,
        is_private: false,
    };
    const INSECURE: Policy = Policy {
        insecure: true,
        is_private: false,
    };

    fn catalog() -> Catalog {
        let mut catalog = Catalog::default();
        let role = Role {
            id: DEFAULT_ROLE,
            name: "clusterd".into(),
            superuser: true,
        };
        catalog.roles.insert(DEFAULT_ROLE, Arc::new(role));
        catalog
    }

    fn client(at: &str, encrypted: bool) -> SessionStart {
        SessionStart {
            user: "clusterd".into(),
            client: Some(at.parse().unwrap()),
            encrypted,
            ..SessionStart::default()
        }
    }

    #[test]
    fn only_a_private_node_without_a_password_trusts_unless_it_is_told_to() {
        let mut catalog = catalog();
        let clients = [
            client("127.0.0.1:1", false),
            client("10.0.0.1:1", true),
            client("10.0.0.1:1", false),
        ];
        let demands = |policy: Policy, catalog: &Catalog| {
            [0, 1, 2].map(|n| policy.demand(catalog, &clients[n], None))
        };
        let closed = [
            AuthRequirement::Password,
            AuthRequirement::Password,
            AuthRequirement::Refused(Refusal::NoTls),
        ];
        assert_eq!(demands(PRIVATE, &catalog)[0], AuthRequirement::Trusted);
        assert_eq!(demands(PUBLIC, &catalog), closed);
        assert_eq!(demands(INSECURE, &catalog), [AuthRequirement::Trusted; 3]);
        Arc::make_mut(&mut catalog.logins).had_password = true;
        assert_eq!(demands(PRIVATE, &catalog), closed);
        assert_eq!(demands(INSECURE, &catalog), [AuthRequirement::Trusted; 3]);
    }

    #[test]
    fn only_a_rule_that_says_so_does_without_tls() {
        let mut catalog = catalog();
        for (encrypted, wanted) in [
            (None, AuthRequirement::Refused(Refusal::NoTls)),
            (Some(false), AuthRequirement::Password),
        ] {
            let rule = LoginRule {
                role: None,
                database: None,
                from: None,
                encrypted,
                method: Method::Password,
            };
            Arc::make_mut(&mut catalog.logins).rules.insert(1, rule);
            assert_eq!(
                PUBLIC.demand(&catalog, &client("10.0.0.1:1", false), None),
                wanted
            );
        }
    }

    #[test]
    fn a_rule_for_one_database_leaves_a_way_in() {
        let mut catalog = catalog();
        let rule = |database, method| LoginRule {
            role: None,
            database,
            from: Some(ClientOrigin::Network("10.0.0.0/8".parse().unwrap())),
            encrypted: None,
            method,
        };
        let start = client("[::ffff:10.0.0.1]:1", true);
        let rules = &mut Arc::make_mut(&mut catalog.logins).rules;
        rules.insert(20, rule(None, Method::Reject));
        let rejected = Refusal::Rule(20);
        assert_eq!(PUBLIC.refuses_anyway(&catalog, &start), Some(rejected));
        let rules = &mut Arc::make_mut(&mut catalog.logins).rules;
        rules.insert(10, rule(Some(DatabaseId(7)), Method::Password));
        assert_eq!(PUBLIC.refuses_anyway(&catalog, &start), None);
        let demand = |id| PUBLIC.demand(&catalog, &start, Some(DatabaseId(id)));
        assert_eq!(demand(7), AuthRequirement::Password);
        assert_eq!(demand(8), AuthRequirement::Refused(rejected));
    }
}
