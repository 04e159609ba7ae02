//! Statements about how clients log in.

use super::WithOption;
use catalog::logins::{ClientOrigin, Method};
use sqlparser::ast::Ident;

#[derive(Clone, Debug, PartialEq)]
pub enum LoginStatement {
    /// `CREATE AUTHENTICATION RULE`.
    CreateRule {
        number: u32,
        role: Option<Ident>,
        database: Option<Ident>,
        from: Option<ClientOrigin>,
        encrypted: Option<bool>,
        method: RuleMethod,
    },
    DropRule {
        number: u32,
        if_exists: bool,
    },
    /// `CREATE ACCESS TOKEN`. Without a role it is for the session's.
    CreateToken {
        name: Ident,
        role: Option<Ident>,
        valid_for: Option<ValidFor>,
    },
    DropToken {
        name: Ident,
        role: Option<Ident>,
        if_exists: bool,
    },
    /// `ALTER DATABASE name ALLOW_CONNECTIONS value`.
    AllowConnections {
        database: Ident,
        allowed: bool,
    },
    /// `ALTER DATABASE name IS_TEMPLATE value`.
    IsTemplate {
        database: Ident,
        is_template: bool,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum RuleMethod {
    /// A method without options.
    Plain(Method),
    Jwt(Vec<WithOption>),
}

/// `VALID FOR 'interval'`: the text and its position.
pub type ValidFor = (String, usize);
