//! CREATE, ALTER and DROP POLICY.

use catalog::security::PolicyCommand;
use sqlparser::ast::{Ident, ObjectName};

#[derive(Clone, Debug, PartialEq)]
pub struct PolicyStatement {
    pub name: Ident,
    pub relation: ObjectName,
    pub action: PolicyAction,
}

#[derive(Clone, Debug, PartialEq)]
pub enum PolicyAction {
    Create {
        is_permissive: bool,
        /// `None`: FOR ALL.
        command: Option<PolicyCommand>,
        clauses: PolicyClauses,
    },
    Alter(PolicyClauses),
    Rename(Ident),
    Drop {
        if_exists: bool,
    },
}

/// The clauses that are written. Conditions are their text, without the parentheses.
#[derive(Clone, Debug, PartialEq)]
pub struct PolicyClauses {
    pub roles: Option<Vec<Ident>>,
    pub using: Option<String>,
    pub check: Option<String>,
}
