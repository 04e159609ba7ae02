//! GRANT and REVOKE of privileges, and what else is said about all objects of a role.

use super::FunctionName;
use catalog::grants::DefaultsFor;
use sqlparser::ast::{Ident, ObjectName};

#[derive(Clone, Debug, PartialEq)]
pub enum GrantStatement {
    Objects {
        terms: GrantTerms,
        on: GrantedOn,
    },
    /// ALTER DEFAULT PRIVILEGES. Without `creators` for what the session's role makes, without
    /// `schemas` in all of them.
    Defaults {
        terms: GrantTerms,
        creators: Vec<Ident>,
        schemas: Vec<ObjectName>,
        kind: DefaultsFor,
    },
    /// REASSIGN OWNED
    Reassign {
        from: Vec<Ident>,
        to: Ident,
    },
    DropOwned {
        by: Vec<Ident>,
        cascade: bool,
    },
}

/// The privileges that are granted or revoked, and the grantees.
#[derive(Clone, Debug, PartialEq)]
pub struct GrantTerms {
    pub revokes: bool,
    /// `REVOKE GRANT OPTION FOR`
    pub option_only: bool,
    pub privileges: Vec<NamedPrivilege>,
    /// `None`: PUBLIC.
    pub roles: Vec<Option<Ident>>,
    pub with_option: bool,
    pub cascade: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct NamedPrivilege {
    /// In upper case. `None`: ALL.
    pub name: Option<String>,
    /// Empty for a privilege on the whole object.
    pub columns: Vec<Ident>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum GrantedOn {
    /// Tables, views and the like, and sequences.
    Relations(Vec<ObjectName>),
    Sequences(Vec<ObjectName>),
    AllRelationsIn(Vec<Ident>),
    AllSequencesIn(Vec<Ident>),
    Functions(Vec<FunctionName>),
    AllRoutinesIn(super::RoutineKeyword, Vec<Ident>),
    Schemas(Vec<ObjectName>),
    Databases(Vec<Ident>),
    Clusters(Vec<Ident>),
    Types(Vec<ObjectName>),
    Secrets(Vec<ObjectName>),
    Connections(Vec<ObjectName>),
    System,
}
