//! Statements about roles.

use super::{GrantStatement, LoginStatement, SetValue};
use sqlparser::ast::Ident;
use std::fmt;

#[derive(Clone, Debug, PartialEq)]
pub enum RoleStatement {
    Create {
        name: Ident,
        /// The keyword as written: ROLE, USER or GROUP.
        tag: &'static str,
        options: Vec<RoleOption>,
    },
    Alter {
        name: Ident,
        options: Vec<RoleOption>,
    },
    /// `ALTER ROLE name IN DATABASE name SET setting`, `ALTER DATABASE name SET setting`, or RESET
    /// of one or all. `None`: of all roles, or of all databases.
    Setting {
        role: Option<Ident>,
        database: Option<Ident>,
        change: RoleSetting,
    },
    /// `GRANT roles TO members`.
    Grant {
        roles: Vec<Ident>,
        members: Vec<Ident>,
        admin: bool,
    },
    /// `REVOKE [ADMIN OPTION FOR] roles FROM members`.
    Revoke {
        roles: Vec<Ident>,
        members: Vec<Ident>,
        admin_only: bool,
    },
    Privileges(GrantStatement),
    Login(LoginStatement),
}

#[derive(Clone, Debug, PartialEq)]
pub enum RoleSetting {
    Set { name: String, value: SetValue },
    Reset(String),
    ResetAll,
}

#[derive(Clone, Debug, PartialEq)]
pub enum RoleOption {
    Superuser(bool),
    CreateDatabase(bool),
    CreateRole(bool),
    Inherit(bool),
    Login(bool),
    Replication(bool),
    BypassRowSecurity(bool),
    /// -1: no limit.
    ConnectionLimit(i64),
    /// `None`: PASSWORD NULL.
    Password(Option<Password>),
    ValidUntil(String),
    /// The roles that it will belong to.
    In(Vec<Ident>),
    Members(Vec<Ident>),
    Admins(Vec<Ident>),
}

/// A password as the client has sent it.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(pub String);

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(..)")
    }
}
