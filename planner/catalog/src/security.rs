//! Row-level security: the policies of tables and materialized views, and the options of views that
//! concern it. From feature level 3 on.

use crate::{Catalog, Subject};
use repr::{GlobalId, RoleId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The security settings of one relation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredSecurity", into = "StoredSecurity")]
pub struct RelationSecurity {
    /// ENABLE ROW LEVEL SECURITY. Without it the policies have no effect.
    pub is_enabled: bool,
    /// FORCE ROW LEVEL SECURITY: the policies also apply to the owner.
    pub is_forced: bool,
    /// Sorted by name.
    pub policies: Vec<Arc<Policy>>,
    /// The option `security_barrier` of a view.
    pub is_barrier: bool,
    /// The option `security_invoker`: the view's inputs are read as the current user.
    pub is_invoker: bool,
    /// From feature level 4 on.
    pub check_option: Option<CheckOption>,
}

/// The conditions that a row must satisfy if it is written through a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckOption {
    /// The view's own. Each view below it decides for its own conditions.
    Local,
    /// Also those of all views below it.
    Cascaded,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    pub id: GlobalId,
    pub name: String,
    /// A row must pass one of the permissive policies, and all restrictive ones.
    pub is_permissive: bool,
    /// `None`: FOR ALL.
    pub command: Option<PolicyCommand>,
    /// Empty: TO PUBLIC.
    pub roles: BTreeSet<RoleId>,
    /// The condition on existing rows, as SQL that means the same in every session.
    pub using: Option<String>,
    /// The same for new rows.
    pub check: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PolicyCommand {
    Select,
    Insert,
    Update,
    Delete,
}

/// One of the two conditions of the policies for a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PolicyClause {
    Using(PolicyCommand),
    WithCheck(PolicyCommand),
}

impl RelationSecurity {
    pub fn policy(&self, name: &str) -> Option<&Arc<Policy>> {
        self.policies.iter().find(|policy| policy.name == name)
    }

    /// Adds a policy, or replaces the one with its id.
    pub fn put(&mut self, policy: Policy) {
        self.remove(policy.id);
        let at = self
            .policies
            .partition_point(|other| other.name < policy.name);
        self.policies.insert(at, Arc::new(policy));
    }

    pub fn remove(&mut self, policy: GlobalId) {
        self.policies.retain(|other| other.id != policy);
    }

    /// The options of a view or a materialized view, as CREATE takes them.
    pub fn view_options(&self) -> Vec<&'static str> {
        let options = [
            (self.is_barrier, "security_barrier=true"),
            (self.is_invoker, "security_invoker=true"),
            (
                self.check_option == Some(CheckOption::Local),
                "check_option=local",
            ),
            (
                self.check_option == Some(CheckOption::Cascaded),
                "check_option=cascaded",
            ),
            (self.is_enabled, "row_security=true"),
        ];
        options
            .into_iter()
            .filter_map(|(is_set, option)| is_set.then_some(option))
            .collect()
    }
}

#[derive(Serialize, Deserialize)]
struct StoredSecurity {
    is_enabled: bool,
    is_forced: bool,
    policies: Vec<Arc<Policy>>,
    is_barrier: bool,
    /// At level 3 this byte is the boolean `is_invoker`, which is why that has the lowest bit.
    flags: u8,
}

const INVOKER: u8 = 1;
const CHECKS_LOCAL: u8 = 2;
const CHECKS_CASCADED: u8 = 4;

impl From<RelationSecurity> for StoredSecurity {
    fn from(security: RelationSecurity) -> StoredSecurity {
        let RelationSecurity {
            is_enabled,
            is_forced,
            policies,
            is_barrier,
            is_invoker,
            check_option,
        } = security;
        let checks = match check_option {
            None => 0,
            Some(CheckOption::Local) => CHECKS_LOCAL,
            Some(CheckOption::Cascaded) => CHECKS_CASCADED,
        };
        let flags = checks | if is_invoker { INVOKER } else { 0 };
        StoredSecurity {
            is_enabled,
            is_forced,
            policies,
            is_barrier,
            flags,
        }
    }
}

impl From<StoredSecurity> for RelationSecurity {
    fn from(stored: StoredSecurity) -> RelationSecurity {
        let StoredSecurity {
            is_enabled,
            is_forced,
            policies,
            is_barrier,
            flags,
        } = stored;
        let check_option = match flags & !INVOKER {
            0 => None,
            CHECKS_LOCAL => Some(CheckOption::Local),
            _ => Some(CheckOption::Cascaded),
        };
        RelationSecurity {
            is_enabled,
            is_forced,
            policies,
            is_barrier,
            is_invoker: flags & INVOKER != 0,
            check_option,
        }
    }
}

impl Policy {
    pub fn conditions(&self) -> impl Iterator<Item = &String> {
        self.using.iter().chain(&self.check)
    }

    /// USING also stands for a missing WITH CHECK.
    fn condition(&self, clause: PolicyClause) -> Option<&str> {
        let (command, sql) = match clause {
            PolicyClause::Using(command) => (command, self.using.as_deref()),
            PolicyClause::WithCheck(command) => {
                (command, self.check.as_deref().or(self.using.as_deref()))
            }
        };
        sql.filter(|_| self.command.is_none_or(|own| own == command))
    }
}

impl Catalog {
    pub fn security_of(&self, relation: GlobalId) -> &RelationSecurity {
        static NONE: RelationSecurity = RelationSecurity {
            is_enabled: false,
            is_forced: false,
            policies: vec![],
            is_barrier: false,
            is_invoker: false,
            check_option: None,
        };
        self.properties
            .of(relation)
            .security
            .as_deref()
            .unwrap_or(&NONE)
    }

    pub fn set_security(&mut self, relation: GlobalId, security: &RelationSecurity) {
        let is_default = *security == RelationSecurity::default();
        let security = (!is_default).then(|| Arc::new(security.clone()));
        self.properties
            .change(relation, |of| of.security = security);
    }

    /// All policies, each with its relation.
    pub fn policies(&self) -> impl Iterator<Item = (GlobalId, &Arc<Policy>)> {
        self.properties
            .secured()
            .flat_map(|(relation, of)| of.policies.iter().map(move |policy| (relation, policy)))
    }

    pub fn policy(&self, id: GlobalId) -> Option<(GlobalId, &Arc<Policy>)> {
        self.policies().find(|(_, policy)| policy.id == id)
    }

    /// Whether row-level security decides which rows of the relation the role can use.
    pub fn restricts(&self, role: RoleId, relation: GlobalId) -> bool {
        let security = self.security_of(relation);
        if !security.is_enabled {
            return false;
        }
        let rights = self.rights_of(role);
        let bypasses = rights.is_superuser || self.access.of(role).bypasses_row_security;
        !bypasses && (security.is_forced || !self.owns(&rights, &Subject::Item(relation)))
    }

    /// The policies for a restricted role that have this clause, each with its condition. Without a
    /// permissive one, no row passes and the list is empty.
    pub fn policy_conditions(
        &self,
        role: RoleId,
        relation: GlobalId,
        clause: PolicyClause,
    ) -> Vec<(&Policy, &str)> {
        let (rights, on) = (self.rights_of(role), Subject::Item(relation));
        let policies = self.security_of(relation).policies.iter();
        let mut found: Vec<_> = policies
            .filter(|policy| {
                policy.roles.is_empty()
                    || policy
                        .roles
                        .iter()
                        .any(|to| self.acts_for(&rights, *to, &on))
            })
            .filter_map(|policy| Some((&**policy, policy.condition(clause)?)))
            .collect();
        if !found.iter().any(|(policy, _)| policy.is_permissive) {
            found.clear();
        }
        found
    }
}
