//! CREATE and DROP of AUTHENTICATION RULE and ACCESS TOKEN, and whether a database accepts
//! sessions.

use super::jwt::jwt_options;
use crate::session::SessionView;
use crate::statement::RolePlan;
use crate::statement::access::role::{altered_role, database_named};
use crate::statement::ddl::alter::owner::role_named;
use crate::statement::ddl::create::duration_us;
use crate::statement::rights::check_superuser;
use catalog::Subject;
use catalog::logins::{ClientOrigin, LoginRule, Method, TokenHash};
use repr::{DatabaseId, Notice, RoleId, SqlError, SqlState};
use syntax::ast::RuleMethod;
use syntax::ast::sql::Ident;
use syntax::ast::{LoginStatement, ValidFor, position};
use syntax::parse::fold;

/// Each login looks through the rules.
const RULES_MAX: usize = 1_000;
/// Every role can make tokens, and every node keeps them in memory.
const TOKENS_OF_ROLE_MAX: usize = 100;

/// A change of who can log in.
#[derive(Clone, Debug, PartialEq)]
pub enum LoginChange {
    /// `None` drops the rule.
    Rule(u32, Option<LoginRule>),
    /// Only the session can draw the token.
    NewToken {
        role: RoleId,
        name: String,
        valid_for_us: Option<u64>,
    },
    DropToken(TokenHash),
    AllowConnections(DatabaseId, bool),
    IsTemplate(DatabaseId, bool),
}

pub(super) fn login_statement(
    session: &SessionView<'_>,
    statement: &LoginStatement,
) -> Result<RolePlan, SqlError> {
    match statement {
        LoginStatement::CreateRule {
            number,
            role,
            database,
            from,
            encrypted,
            method,
        } => {
            check_superuser(session, "create an authentication rule")?;
            let database = database
                .as_ref()
                .map(|name| database_named(session, name))
                .transpose()?;
            let rule = LoginRule {
                role: role
                    .as_ref()
                    .map(|name| role_named(session, name))
                    .transpose()?,
                database,
                from: *from,
                encrypted: *encrypted,
                method: match method {
                    RuleMethod::Plain(method) => method.clone(),
                    RuleMethod::Jwt(options) => {
                        Method::Jwt(jwt_options(session, options, database)?.into())
                    }
                },
            };
            create_login_rule(session, *number, rule)
        }
        LoginStatement::DropRule { number, if_exists } => {
            check_superuser(session, "drop an authentication rule")?;
            let exists = session.catalog.logins.rules.contains_key(number);
            let change = exists.then_some(LoginChange::Rule(*number, None));
            let what = format!("authentication rule {number}");
            dropping("DROP AUTHENTICATION RULE", change, &what, *if_exists)
        }
        LoginStatement::CreateToken {
            name,
            role,
            valid_for,
        } => create_access_token(session, name, role.as_ref(), valid_for.as_ref()),
        LoginStatement::AllowConnections { database, allowed } => {
            let id = database_named(session, database)?;
            session.guard()?.check_owner(Subject::Database(id))?;
            // So one database stays open.
            if !allowed && session.database()?.id == id {
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    "cannot disallow connections for current database",
                ));
            }
            Ok(changing(
                "ALTER DATABASE",
                LoginChange::AllowConnections(id, *allowed),
            ))
        }
        LoginStatement::IsTemplate {
            database,
            is_template,
        } => {
            if !session.catalog.level.has(repr::Feature::Routines) {
                return Err(SqlError::needs_upgrade("IS_TEMPLATE"));
            }
            let id = database_named(session, database)?;
            session.guard()?.check_owner(Subject::Database(id))?;
            Ok(changing(
                "ALTER DATABASE",
                LoginChange::IsTemplate(id, *is_template),
            ))
        }
        LoginStatement::DropToken {
            name,
            role,
            if_exists,
        } => {
            let (role, name) = (token_holder(session, role.as_ref())?, fold(name));
            let mut tokens = session.catalog.logins.tokens_of(role);
            let found = tokens.find(|(_, token)| token.name == name);
            let change = found.map(|(hash, _)| LoginChange::DropToken(*hash));
            let what = format!("access token \"{name}\"");
            dropping("DROP ACCESS TOKEN", change, &what, *if_exists)
        }
    }
}

fn create_login_rule(
    session: &SessionView<'_>,
    number: u32,
    rule: LoginRule,
) -> Result<RolePlan, SqlError> {
    let rules = &session.catalog.logins.rules;
    if rules.contains_key(&number) {
        let message = format!("authentication rule {number} already exists");
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    if rules.len() >= RULES_MAX {
        let message = format!("there can be at most {RULES_MAX} authentication rules");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let is_local = rule.from == Some(ClientOrigin::Local);
    let contradiction = match rule.method {
        Method::Peer if !is_local => Some("METHOD PEER needs FROM LOCAL"),
        Method::Certificate if is_local || rule.encrypted == Some(false) => {
            Some("METHOD CERTIFICATE needs a connection with TLS")
        }
        _ if is_local && rule.encrypted == Some(true) => Some("the Unix socket has no TLS"),
        Method::Jwt(_)
            if rule
                .role
                .is_none_or(|role| !session.catalog.may_log_in_by_jwt(role)) =>
        {
            Some("METHOD JWT needs FOR ROLE with a role that has neither SUPERUSER nor BYPASSRLS")
        }
        Method::Trust
        | Method::Password
        | Method::Certificate
        | Method::Peer
        | Method::Reject
        | Method::Jwt(_) => None,
    };
    if let Some(message) = contradiction {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let change = LoginChange::Rule(number, Some(rule));
    Ok(changing("CREATE AUTHENTICATION RULE", change))
}

fn create_access_token(
    session: &SessionView<'_>,
    ident: &Ident,
    role: Option<&Ident>,
    valid_for: Option<&ValidFor>,
) -> Result<RolePlan, SqlError> {
    let (role, name) = (token_holder(session, role)?, fold(ident));
    let tokens = || session.catalog.logins.tokens_of(role);
    if tokens().any(|(_, token)| token.name == name) {
        let message = format!("access token \"{name}\" already exists");
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message).at(position(ident.span)));
    }
    if tokens().count() >= TOKENS_OF_ROLE_MAX {
        let message = format!("a role can have at most {TOKENS_OF_ROLE_MAX} access tokens");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
            .with_hint("Expired tokens count until they are dropped."));
    }
    let duration = |(text, at): &ValidFor| {
        let us = duration_us(session, "VALID FOR", text);
        us.map_err(|error| error.at(*at))
    };
    let change = LoginChange::NewToken {
        role,
        name,
        valid_for_us: valid_for.map(duration).transpose()?,
    };
    Ok(changing("CREATE ACCESS TOKEN", change))
}

/// Only superusers decide who is matched by a rule. Otherwise whoever manages a role that a rule
/// trusts could make a superuser its member, and log in as that.
pub(crate) fn check_rules_of_members(
    session: &SessionView<'_>,
    role: RoleId,
) -> Result<(), SqlError> {
    let roles = session.catalog.access.roles_of(role);
    check_rules_stay(session, |rule| {
        rule.role.is_some_and(|id| roles.contains(&id))
    })
}

/// The rules that name a database are dropped with it.
pub(crate) fn check_rules_of_database(
    session: &SessionView<'_>,
    database: DatabaseId,
) -> Result<(), SqlError> {
    check_rules_stay(session, |rule| rule.database == Some(database))
}

fn check_rules_stay(
    session: &SessionView<'_>,
    is_affected: impl Fn(&LoginRule) -> bool,
) -> Result<(), SqlError> {
    if session.catalog.logins.rules.values().any(is_affected) {
        check_superuser(session, "change whom an authentication rule matches")
    } else {
        Ok(())
    }
}

/// A user who may change a role's password may change its tokens.
fn token_holder(session: &SessionView<'_>, named: Option<&Ident>) -> Result<RoleId, SqlError> {
    let own = Ident::with_quote('"', session.current_user);
    Ok(altered_role(session, named.unwrap_or(&own), true)?.role.id)
}

fn changing(tag: &'static str, change: LoginChange) -> RolePlan {
    RolePlan {
        login: Some(change),
        ..RolePlan::of_members(tag)
    }
}

/// `change`: `None` if there is nothing to drop.
fn dropping(
    tag: &'static str,
    change: Option<LoginChange>,
    what: &str,
    if_exists: bool,
) -> Result<RolePlan, SqlError> {
    match change {
        Some(change) => Ok(changing(tag, change)),
        None if if_exists => {
            let notice = Notice::plain(format!("{what} does not exist, skipping"));
            Ok(RolePlan {
                notices: vec![notice],
                ..RolePlan::of_members(tag)
            })
        }
        None => Err(SqlError::new(
            SqlState::UNDEFINED_OBJECT,
            format!("{what} does not exist"),
        )),
    }
}
