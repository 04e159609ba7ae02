//! The rights of roles, other than ownership and superuser status.
//!
//! This is not in [`super::Role`], because existing logs contain that type's encoding. A role
//! without an entry here was made by a release that had only superusers.

use repr::RoleId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, LazyLock};

use super::Role;
use crate::DEFAULT_ROLE;

/// Membership gives SELECT on all relations, and USAGE on all schemas.
pub const READ_ALL_DATA: RoleId = RoleId(6181);
/// Membership gives INSERT, UPDATE and DELETE on all tables, and USAGE on all schemas.
pub const WRITE_ALL_DATA: RoleId = RoleId(6182);
/// Membership lets a role see what the sessions of others run.
pub const READ_ALL_STATS: RoleId = RoleId(3375);
/// Membership lets a role cancel statements of others.
pub const SIGNAL_BACKEND: RoleId = RoleId(4200);
const MONITOR: RoleId = RoleId(3373);
const READ_ALL_SETTINGS: RoleId = RoleId(3374);
const SCAN_TABLES: RoleId = RoleId(3377);
/// Stands for the owner of each database.
pub const DATABASE_OWNER: RoleId = RoleId(6171);

/// Roles that every environment has, by PostgreSQL's numbers and names. Nobody can log in as one of
/// them or change them, but others can be their members.
const PREDEFINED: [(RoleId, &str); 8] = [
    (MONITOR, "pg_monitor"),
    (READ_ALL_SETTINGS, "pg_read_all_settings"),
    (READ_ALL_STATS, "pg_read_all_stats"),
    (SCAN_TABLES, "pg_stat_scan_tables"),
    (SIGNAL_BACKEND, "pg_signal_backend"),
    (DATABASE_OWNER, "pg_database_owner"),
    (READ_ALL_DATA, "pg_read_all_data"),
    (WRITE_ALL_DATA, "pg_write_all_data"),
];

/// The predefined roles, which are not part of the state.
pub fn predefined_roles() -> &'static [Arc<Role>] {
    static ROLES: LazyLock<Vec<Arc<Role>>> = LazyLock::new(|| {
        let role = |(id, name): (RoleId, &str)| {
            Arc::new(Role {
                id,
                name: name.to_owned(),
                superuser: false,
            })
        };
        PREDEFINED.map(role).to_vec()
    });
    &ROLES
}

/// The attributes and memberships of all roles.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RoleGraph {
    roles: BTreeMap<RoleId, Arc<RoleDetails>>,
    /// By the member and the role that it belongs to.
    members: BTreeMap<(RoleId, RoleId), Membership>,
}

/// The attributes of a role. REPLICATION is only kept for display.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoleDetails {
    pub can_login: bool,
    /// Whether the role has the privileges of the roles that it belongs to without SET ROLE.
    pub inherits: bool,
    pub creates_roles: bool,
    pub creates_databases: bool,
    pub replicates: bool,
    pub bypasses_row_security: bool,
    /// How many sessions the role may have on each node.
    pub sessions_max: Option<u32>,
    pub password: Option<Verifier>,
    /// When the password expires, in microseconds since 2000, as in values of type timestamptz.
    pub password_until_us: Option<i64>,
    /// Settings of new sessions, as ALTER ROLE ... SET gives them.
    pub settings: BTreeMap<String, String>,
}

/// A password verifier, in PostgreSQL's form `SCRAM-SHA-256$...`. It does not reveal the password,
/// but allows offline guessing.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verifier(pub String);

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Verifier(..)")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The member may let others into the role.
    pub admin: bool,
    pub grantor: RoleId,
}

impl Default for RoleDetails {
    fn default() -> RoleDetails {
        RoleDetails {
            can_login: true,
            inherits: true,
            creates_roles: false,
            creates_databases: false,
            replicates: false,
            bypasses_row_security: false,
            sessions_max: None,
            password: None,
            password_until_us: None,
            settings: BTreeMap::new(),
        }
    }
}

impl RoleGraph {
    pub fn is_empty(&self) -> bool {
        self.roles.is_empty() && self.members.is_empty()
    }

    pub fn of(&self, role: RoleId) -> Arc<RoleDetails> {
        let is_predefined = || PREDEFINED.iter().any(|(id, _)| *id == role);
        match self.roles.get(&role) {
            Some(details) => Arc::clone(details),
            None => Arc::new(RoleDetails {
                can_login: !is_predefined(),
                ..RoleDetails::default()
            }),
        }
    }

    /// Whether the first superuser has a password. Then no node trusts a client unless a rule says
    /// so.
    pub fn needs_passwords(&self) -> bool {
        let first = self.roles.get(&DEFAULT_ROLE);
        first.is_some_and(|role| role.password.is_some())
    }

    /// Whether clients of this role have to log in with its password: as soon as it has one.
    pub fn needs_password(&self, role: RoleId) -> bool {
        self.needs_passwords() || self.of(role).password.is_some()
    }

    pub fn set(&mut self, role: RoleId, details: Arc<RoleDetails>) {
        self.roles.insert(role, details);
    }

    /// All memberships: the member, the role that it belongs to, and the terms.
    pub fn memberships(&self) -> impl Iterator<Item = (RoleId, RoleId, &Membership)> {
        let members = self.members.iter();
        members.map(|((member, of), membership)| (*member, *of, membership))
    }

    pub fn membership(&self, member: RoleId, of: RoleId) -> Option<&Membership> {
        self.members.get(&(member, of))
    }

    pub fn set_membership(&mut self, member: RoleId, of: RoleId, terms: Option<Membership>) {
        match terms {
            Some(terms) => self.members.insert((member, of), terms),
            None => self.members.remove(&(member, of)),
        };
    }

    /// The role itself, and all that it belongs to, directly or through others.
    pub fn roles_of(&self, role: RoleId) -> BTreeSet<RoleId> {
        self.reached_from(role, |_| true)
    }

    fn reached_from(&self, role: RoleId, passes: impl Fn(RoleId) -> bool) -> BTreeSet<RoleId> {
        let (mut found, mut next) = (BTreeSet::from([role]), vec![role]);
        while let Some(member) = next.pop() {
            if !passes(member) {
                continue;
            }
            if member == MONITOR {
                next.extend([READ_ALL_SETTINGS, READ_ALL_STATS, SCAN_TABLES]);
                found.extend(&next);
            }
            let of_member = self.members.range((member, RoleId(0))..);
            let of_member = of_member.take_while(|((who, _), _)| *who == member);
            // Release 0.2.0 let roles into it, but only owning a database makes a member.
            let of_member = of_member.filter(|((_, of), _)| *of != DATABASE_OWNER);
            next.extend(of_member.filter_map(|((_, of), _)| found.insert(*of).then_some(*of)));
        }
        found
    }

    /// The role itself, and all whose privileges it has without SET ROLE.
    pub fn inherited_by(&self, role: RoleId) -> BTreeSet<RoleId> {
        self.reached_from(role, |member| self.of(member).inherits)
    }

    /// Removes everything about a role.
    pub fn forget(&mut self, role: RoleId) {
        self.roles.remove(&role);
        self.members
            .retain(|(member, of), _| *member != role && *of != role);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memberships_lead_further_and_may_not_be_asked_in_circles() {
        let mut access = RoleGraph::default();
        let terms = Some(Membership {
            admin: false,
            grantor: RoleId(10),
        });
        for (member, of) in [(1, 2), (2, 3), (3, 1), (4, 3)] {
            access.set_membership(RoleId(member), RoleId(of), terms);
        }
        let all = |ids: &[u64]| ids.iter().map(|id| RoleId(*id)).collect::<BTreeSet<_>>();
        assert_eq!(access.roles_of(RoleId(2)), all(&[1, 2, 3]));
        assert_eq!(access.roles_of(RoleId(4)), all(&[1, 2, 3, 4]));
        access.forget(RoleId(3));
        assert_eq!(access.roles_of(RoleId(4)), all(&[4]));
        assert_eq!(access.memberships().count(), 1);
    }

    #[test]
    fn verifiers_are_not_printed() {
        let details = RoleDetails {
            password: Some(Verifier("SCRAM-SHA-256$secret".to_owned())),
            ..RoleDetails::default()
        };
        assert!(!format!("{details:?}").contains("secret"));
    }
}
