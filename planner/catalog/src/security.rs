//! Row-level security: the policies of tables and materialized views, and the options of views that
//! concern it. From feature level 3 on.

use crate::{Catalog, Subject};
use repr::{GlobalId, RoleId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The security settings of one relation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
            (self.is_enabled, "row_security=true"),
        ];
        options
            .into_iter()
            .filter_map(|(is_set, option)| is_set.then_some(option))
            .collect()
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
