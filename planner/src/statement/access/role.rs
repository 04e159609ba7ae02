//! CREATE, ALTER and DROP ROLE, and memberships.

use crate::plans::{DdlPlan, DropPlan, Plan, text_column};
use crate::session::SessionView;
use crate::statement::LoginChange;
use crate::statement::access::grant::grant_statement;
use crate::statement::access::login::{check_rules_of_members, login_statement};
use crate::statement::ddl::alter::owner::role_named;
use crate::statement::ddl::comment;
use crate::statement::rights::check_superuser;
use catalog::access::{DATABASE_OWNER, Membership, RoleDetails};
use catalog::grants::{DefaultsOf, Grant, Privileges};
use catalog::logins::AccessToken;
use catalog::settings::SettingsOf;
use catalog::{DEFAULT_ROLE, Role, Subject};
use repr::format::parse_datum;
use repr::{
    DatabaseId, Datum, Notice, RelationDesc, RoleId, RowArena, SqlError, SqlState, SqlType,
};
use syntax::ast::sql::{Ident, ObjectName};
use syntax::ast::{ObjectKind, Password, RoleOption, RoleSetting, RoleStatement, position};
use syntax::name::Name;
use syntax::parse::fold;

/// Changes to roles.
#[derive(Clone, Debug, PartialEq)]
pub struct RolePlan {
    pub tag: &'static str,
    pub notices: Vec<Notice>,
    pub change: Option<RoleChange>,
    /// The member, the role that it belongs to, and the new terms; `None` ends the membership.
    pub memberships: Vec<(RoleId, RoleId, Option<Membership>)>,
    /// Objects with all their privileges.
    pub grants: Vec<(Subject, Vec<Grant>)>,
    /// Objects that get other owners.
    pub owners: Vec<(Subject, RoleId)>,
    /// Default privileges of new objects; `None` restores the built-in defaults.
    pub defaults: Vec<(DefaultsOf, Option<Vec<Grant>>)>,
    pub dropped: Option<DropPlan>,
    /// A setting of new sessions that depends on their database.
    pub setting: Option<(SettingsOf, RoleSetting)>,
    pub login: Option<LoginChange>,
}

/// A role as it will be.
#[derive(Clone, Debug, PartialEq)]
pub struct RoleChange {
    pub role: Role,
    pub is_new: bool,
    /// Without a new password: only the session can draw the salt for its verifier.
    pub details: RoleDetails,
    pub password: Option<Password>,
    pub setting: Option<RoleSetting>,
}

pub(crate) fn role_statement(
    session: &SessionView<'_>,
    statement: &RoleStatement,
) -> Result<Plan, SqlError> {
    let plan = match statement {
        RoleStatement::Create { name, tag, options } => create_role(session, name, tag, options),
        RoleStatement::Alter { name, options } => {
            let is_password = |option: &RoleOption| matches!(option, RoleOption::Password(_));
            let only_password = !options.is_empty() && options.iter().all(is_password);
            let mut change = altered_role(session, name, only_password)?;
            apply_options(session, &mut change, options)?;
            let id = change.role.id;
            let mut plan = RolePlan::of("ALTER ROLE", change);
            // ROLE names members here, as ALTER GROUP does.
            plan.memberships = memberships_of(session, id, options)?;
            Ok(plan)
        }
        RoleStatement::Setting {
            role: Some(role),
            database: None,
            change,
        } => Ok(RolePlan::of(
            "ALTER ROLE",
            RoleChange {
                setting: Some(change.clone()),
                ..altered_role(session, role, true)?
            },
        )),
        RoleStatement::Setting {
            role,
            database,
            change,
        } => session_setting(session, role.as_ref(), database.as_ref(), change),
        RoleStatement::Grant {
            roles,
            members,
            admin,
        } => grant_roles(session, roles, members, *admin),
        RoleStatement::Revoke {
            roles,
            members,
            admin_only,
        } => revoke_roles(session, roles, members, *admin_only),
        RoleStatement::Privileges(grant) => grant_statement(session, grant),
        RoleStatement::Login(statement) => login_statement(session, statement),
    };
    let plan = plan?;
    for (_, of, _) in &plan.memberships {
        check_rules_of_members(session, *of)?;
    }
    Ok(Plan::Ddl(DdlPlan::Role(Box::new(plan))))
}

/// ALTER DATABASE ... SET, and ALTER ROLE with ALL or IN DATABASE.
fn session_setting(
    session: &SessionView<'_>,
    role: Option<&Ident>,
    database: Option<&Ident>,
    change: &RoleSetting,
) -> Result<RolePlan, SqlError> {
    let guard = session.guard()?;
    let database = database
        .map(|name| database_named(session, name))
        .transpose()?;
    let role = match role {
        Some(role) => Some(altered_role(session, role, true)?.role.id),
        None => match database {
            Some(id) => {
                guard.check_owner(Subject::Database(id))?;
                None
            }
            None => {
                check_superuser(session, "alter settings of all roles")?;
                None
            }
        },
    };
    let mut plan = RolePlan::of_members(match role {
        None if database.is_some() => "ALTER DATABASE",
        _ => "ALTER ROLE",
    });
    plan.setting = Some((SettingsOf { database, role }, change.clone()));
    Ok(plan)
}

fn create_role(
    session: &SessionView<'_>,
    ident: &Ident,
    tag: &'static str,
    options: &[RoleOption],
) -> Result<RolePlan, SqlError> {
    if !session.guard()?.may(Privileges::CREATE_ROLE) {
        return Err(SqlError::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            "permission denied to create role",
        ));
    }
    let name = new_role_name(session, ident)?;
    let mut change = RoleChange {
        role: Role {
            id: RoleId(session.catalog.next_id),
            name,
            superuser: false,
        },
        is_new: true,
        details: RoleDetails {
            can_login: tag == "USER",
            ..RoleDetails::default()
        },
        password: None,
        setting: None,
    };
    apply_options(session, &mut change, options)?;
    let memberships = memberships_of(session, change.role.id, options)?;
    Ok(RolePlan {
        memberships,
        ..RolePlan::of("CREATE ROLE", change)
    })
}

pub(super) fn database_named(
    session: &SessionView<'_>,
    ident: &Ident,
) -> Result<DatabaseId, SqlError> {
    let name = Name::new(&ObjectName::from(vec![ident.clone()]))?;
    match comment::object(session, ObjectKind::Database, &name)? {
        Subject::Database(id) => Ok(id),
        other => Err(SqlError::new(
            SqlState::INTERNAL_ERROR,
            format!("{other:?} is no database"),
        )),
    }
}

/// A name that a role may get.
fn new_role_name(session: &SessionView<'_>, ident: &Ident) -> Result<String, SqlError> {
    let (name, at) = (fold(ident), position(ident.span));
    if matches!(name.as_str(), "public" | "none") || name.starts_with("pg_") {
        let message = format!("role name \"{name}\" is reserved");
        return Err(SqlError::new(SqlState::RESERVED_NAME, message).at(at));
    }
    if session.catalog.role_by_name(&name).is_some() {
        let message = format!("role \"{name}\" already exists");
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message).at(at));
    }
    Ok(name)
}

pub(crate) fn rename_role(
    session: &SessionView<'_>,
    from: &Ident,
    to: &Ident,
) -> Result<Plan, SqlError> {
    let mut change = altered_role(session, from, false)?;
    if change.role.name == session.session_user {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "session user cannot be renamed",
        ));
    }
    change.role.name = new_role_name(session, to)?;
    Ok(Plan::Ddl(DdlPlan::Role(Box::new(RolePlan::of(
        "ALTER ROLE",
        change,
    )))))
}

/// `own`: a role may change this of itself.
pub(super) fn altered_role(
    session: &SessionView<'_>,
    ident: &Ident,
    own: bool,
) -> Result<RoleChange, SqlError> {
    let id = role_named(session, ident)?;
    let catalog = session.catalog;
    let Some(role) = catalog.roles.get(&id) else {
        let message = format!("role name \"{}\" is reserved", fold(ident));
        return Err(SqlError::new(SqlState::RESERVED_NAME, message).at(position(ident.span)));
    };
    if !(own && id == session.role()?.id) {
        check_manages(session, role, "alter")?;
    }
    Ok(RoleChange {
        role: Role::clone(role),
        is_new: false,
        details: RoleDetails::clone(&catalog.access.of(id)),
        password: None,
        setting: None,
    })
}

/// 42501 unless the session's role may change or drop another one.
pub(crate) fn check_manages(
    session: &SessionView<'_>,
    role: &Role,
    action: &str,
) -> Result<(), SqlError> {
    let guard = session.guard()?;
    let refused = |message: String| Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    match guard.may(Privileges::CREATE_ROLE) {
        _ if guard.is_superuser() => Ok(()),
        true if role.superuser => refused(format!("must be superuser to {action} superusers")),
        true => Ok(()),
        false => refused(format!("permission denied to {action} role")),
    }
}

/// 42501 unless the session's role may let others into this one.
fn check_lets_in(session: &SessionView<'_>, of: RoleId) -> Result<(), SqlError> {
    let (catalog, guard) = (session.catalog, session.guard()?);
    let own = session.role()?.id;
    let Some(role) = catalog.role(of) else {
        return Ok(());
    };
    let is_admin = |member: &RoleId| {
        let terms = catalog.access.membership(*member, of);
        terms.is_some_and(|terms| terms.admin)
    };
    if role.superuser && !guard.is_superuser() {
        return Err(SqlError::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            "must be superuser to alter superusers",
        ));
    }
    let is_ordinary = catalog.roles.contains_key(&of);
    let may = guard.is_superuser()
        || is_ordinary && guard.may(Privileges::CREATE_ROLE)
        || catalog.access.roles_of(own).iter().any(is_admin);
    if may {
        Ok(())
    } else {
        let message = format!("must have admin option on role \"{}\"", role.name);
        Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
    }
}

fn apply_options(
    session: &SessionView<'_>,
    change: &mut RoleChange,
    options: &[RoleOption],
) -> Result<(), SqlError> {
    let is_superuser = session.guard()?.is_superuser();
    let details = &mut change.details;
    for option in options {
        let attribute = match option {
            RoleOption::Superuser(true) => Some("create superusers"),
            RoleOption::Superuser(false) if change.role.superuser => Some("alter superusers"),
            RoleOption::Replication(true) => Some("create replication users"),
            RoleOption::BypassRowSecurity(true) => Some("create bypassrls users"),
            _ => None,
        };
        if let Some(action) = attribute.filter(|_| !is_superuser) {
            let message = format!("must be superuser to {action}");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        match option {
            RoleOption::Superuser(is) => change.role.superuser = *is,
            RoleOption::CreateDatabase(is) => details.creates_databases = *is,
            RoleOption::CreateRole(is) => details.creates_roles = *is,
            RoleOption::Inherit(is) => details.inherits = *is,
            RoleOption::Login(is) => details.can_login = *is,
            RoleOption::Replication(is) => details.replicates = *is,
            RoleOption::BypassRowSecurity(is) => details.bypasses_row_security = *is,
            RoleOption::ConnectionLimit(-1) => details.sessions_max = None,
            RoleOption::ConnectionLimit(limit) => {
                let limit = u32::try_from(*limit).map_err(|_| {
                    SqlError::new(
                        SqlState::INVALID_PARAMETER_VALUE,
                        format!("invalid connection limit: {limit}"),
                    )
                })?;
                details.sessions_max = Some(limit);
            }
            RoleOption::Password(password) => {
                details.password = None;
                change.password.clone_from(password);
            }
            RoleOption::ValidUntil(text) => {
                details.password_until_us = valid_until(session, text)?;
            }
            RoleOption::In(_) | RoleOption::Members(_) | RoleOption::Admins(_) => {}
        }
    }
    check_access_stays(session, change)
}

/// The first superuser can always enter through the Unix socket: otherwise a statement could lock
/// everybody out.
fn check_access_stays(session: &SessionView<'_>, change: &RoleChange) -> Result<(), SqlError> {
    let (catalog, details) = (session.catalog, &change.details);
    let first = catalog
        .roles
        .get(&DEFAULT_ROLE)
        .map_or("", |role| &role.name);
    let refused = |reason: &str| {
        SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("role \"{first}\" {reason}"),
        )
    };
    if change.role.id != DEFAULT_ROLE {
        return Ok(());
    }
    let is_limited = details.sessions_max.is_some() || details.password_until_us.is_some();
    if !change.role.superuser || !details.can_login || is_limited {
        let reason = "must stay a superuser with LOGIN and without limits";
        return Err(refused(reason));
    }
    Ok(())
}

/// `None`: for ever.
fn valid_until(session: &SessionView<'_>, text: &str) -> Result<Option<i64>, SqlError> {
    let (ty, arena) = (SqlType::TimestampTz(None), RowArena::new());
    let datum = parse_datum(&ty, text, &session.eval.format, &arena)?;
    Ok(match datum {
        Datum::TimestampTz(until) if until.is_finite() || until.0 < 0 => Some(until.0),
        _ => None,
    })
}

/// The memberships that IN ROLE, ROLE and ADMIN ask for.
fn memberships_of(
    session: &SessionView<'_>,
    role: RoleId,
    options: &[RoleOption],
) -> Result<Vec<(RoleId, RoleId, Option<Membership>)>, SqlError> {
    let grantor = session.role()?.id;
    let mut found = vec![];
    for option in options {
        let (names, joins, admin) = match option {
            RoleOption::In(names) => (names, true, false),
            RoleOption::Members(names) => (names, false, false),
            RoleOption::Admins(names) => (names, false, true),
            _ => continue,
        };
        for name in names {
            let other = role_named(session, name)?;
            let (member, of) = if joins { (role, other) } else { (other, role) };
            if joins {
                check_lets_in(session, of)?;
            }
            check_can_join(session, member, of)?;
            found.push((member, of, Some(Membership { admin, grantor })));
        }
    }
    Ok(found)
}

fn grant_roles(
    session: &SessionView<'_>,
    roles: &[Ident],
    members: &[Ident],
    admin: bool,
) -> Result<RolePlan, SqlError> {
    let grantor = session.role()?.id;
    let mut plan = RolePlan::of_members("GRANT ROLE");
    for (name, member) in pairs(roles, members) {
        let (of, member_id) = (role_named(session, name)?, role_named(session, member)?);
        check_lets_in(session, of)?;
        check_can_join(session, member_id, of)?;
        let before = session.catalog.access.membership(member_id, of);
        if before.is_some_and(|before| before.admin || !admin) {
            let message = format!(
                "role \"{}\" is already a member of role \"{}\"",
                fold(member),
                fold(name)
            );
            plan.notices.push(Notice::plain(message));
            continue;
        }
        let terms = Membership { admin, grantor };
        plan.memberships.push((member_id, of, Some(terms)));
    }
    Ok(plan)
}

fn revoke_roles(
    session: &SessionView<'_>,
    roles: &[Ident],
    members: &[Ident],
    admin_only: bool,
) -> Result<RolePlan, SqlError> {
    let mut plan = RolePlan::of_members("REVOKE ROLE");
    for (name, member) in pairs(roles, members) {
        let (of, member_id) = (role_named(session, name)?, role_named(session, member)?);
        check_lets_in(session, of)?;
        let Some(before) = session.catalog.access.membership(member_id, of) else {
            let message = format!(
                "role \"{}\" is not a member of role \"{}\"",
                fold(member),
                fold(name)
            );
            plan.notices
                .push(Notice::warning(SqlState::WARNING, message));
            continue;
        };
        let terms = admin_only.then_some(Membership {
            admin: false,
            ..*before
        });
        plan.memberships.push((member_id, of, terms));
    }
    Ok(plan)
}

fn check_can_join(session: &SessionView<'_>, member: RoleId, of: RoleId) -> Result<(), SqlError> {
    let catalog = session.catalog;
    if of == DATABASE_OWNER || member == DATABASE_OWNER {
        let message = if of == DATABASE_OWNER {
            "role \"pg_database_owner\" cannot have explicit members"
        } else {
            "role \"pg_database_owner\" cannot be a member of any role"
        };
        return Err(
            SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(
                "It stands for the owner of each database: see ALTER DATABASE ... OWNER TO.",
            ),
        );
    }
    if catalog.role(member).is_some() && !catalog.can_own(member) {
        return Err(predefined_too_early("belong to other roles"));
    }
    if !catalog.access.roles_of(of).contains(&member) {
        return Ok(());
    }
    let name = |id| catalog.role(id).map_or("", |role| &role.name);
    let message = format!(
        "role \"{}\" is a member of role \"{}\"",
        name(of),
        name(member)
    );
    Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message))
}

impl RolePlan {
    /// The columns of the answer, if the statement returns a token.
    pub fn desc(&self) -> Option<RelationDesc> {
        self.shows_token().then(|| text_column("access_token"))
    }

    /// Whether the statement answers with a new token.
    pub fn shows_token(&self) -> bool {
        matches!(self.login, Some(LoginChange::NewToken { .. }))
    }

    /// The record to store for the new token, if it is created at `now_us`.
    pub fn new_token(&self, now_us: u64) -> Option<AccessToken> {
        match self.login.as_ref()? {
            LoginChange::NewToken {
                role,
                name,
                valid_for_us,
            } => Some(AccessToken {
                role: *role,
                name: name.clone(),
                expires_us: valid_for_us.map(|us| now_us.saturating_add(us)),
            }),
            LoginChange::Rule(..)
            | LoginChange::DropToken(_)
            | LoginChange::IsTemplate(..)
            | LoginChange::AllowConnections(..) => None,
        }
    }

    fn of(tag: &'static str, change: RoleChange) -> RolePlan {
        RolePlan {
            change: Some(change),
            ..RolePlan::of_members(tag)
        }
    }

    pub(crate) fn of_members(tag: &'static str) -> RolePlan {
        RolePlan {
            tag,
            notices: vec![],
            change: None,
            memberships: vec![],
            grants: vec![],
            owners: vec![],
            defaults: vec![],
            dropped: None,
            setting: None,
            login: None,
        }
    }
}

/// The error for what predefined roles can do from feature level 2 on.
pub(crate) fn predefined_too_early(what: &str) -> SqlError {
    let message = format!("predefined roles cannot {what} until all nodes run this release");
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        .with_hint("SHOW NODES lists the version that each node runs.")
}

fn pairs<'a>(
    roles: &'a [Ident],
    members: &'a [Ident],
) -> impl Iterator<Item = (&'a Ident, &'a Ident)> {
    let of = |role| members.iter().map(move |member| (role, member));
    roles.iter().flat_map(of)
}
