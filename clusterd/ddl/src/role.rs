//! CREATE and ALTER ROLE, GRANT and REVOKE, authentication rules and access tokens.

use super::{check_level, drop_ops};
use crate::external::check_rule_key;
use catalog::access::RoleDetails;
use catalog::external::External;
use catalog::functions::UserFunction;
use catalog::logins::AccessToken;
use catalog::settings::Values;
use catalog::text_objects::TextObject;
use catalog::types::UserType;
use catalog::{Catalog, DEFAULT_ROLE, Item, Schema, Subject};
use executor::transaction::catalog_ops::add_ops;
use executor::transaction::settings::check_replication_role;
use planner::statement::{LoginChange, RoleChange, RolePlan};
use repr::error::Result;
use repr::{Datum, Feature, Notice, RelationDesc, RoleId, Row, SqlState};
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::login;
use session::messages::Messages;
use session::settings::routine::REPLICATION_ROLE;
use session::settings::setting_text;
use session::statement::output::{Output, RowSet};
use state::command::CatalogOp;
use std::sync::Arc;
use syntax::ast::{RoleSetting, SetValue};

pub(super) fn role_ops(
    attempt: &mut Attempt<'_>,
    plan: &RolePlan,
    catalog: &Catalog,
) -> Result<Vec<CatalogOp>> {
    check_level(catalog, Feature::AccessControl, plan.tag)?;
    attempt.messages.planner_notices(&plan.notices);
    let mut ops = vec![];
    if let Some(change) = &plan.change {
        warn_of_logins(attempt.adapter, attempt.messages, change, catalog);
        if change.is_new {
            ops.push(CatalogOp::CreateRole(change.role.clone()));
        }
        ops.push(CatalogOp::SetRole {
            role: change.role.clone(),
            details: Arc::new(role_details(attempt, change, catalog)?),
        });
    }
    let memberships = plan.memberships.iter();
    ops.extend(
        memberships.map(|(member, of, terms)| CatalogOp::SetMembership {
            member: *member,
            of: *of,
            terms: *terms,
        }),
    );
    ops.extend(plan.grants.iter().map(|(on, grants)| CatalogOp::SetGrants {
        on: *on,
        grants: grants.clone(),
    }));
    ops.extend(
        plan.defaults
            .iter()
            .map(|(of, grants)| CatalogOp::SetDefaultGrants {
                of: *of,
                grants: grants.clone(),
            }),
    );
    let owners = plan.owners.iter();
    ops.extend(owners.filter_map(|(on, owner)| given_to(catalog, on, *owner)));
    if let Some((of, change)) = &plan.setting {
        let mut values = catalog.settings.get(of).cloned().unwrap_or_default();
        // RESET ALL leaves the collation of a database.
        let collation = values.remove_entry(catalog::collation::DEFAULT_COLLATION_SETTING);
        change_setting(attempt, &mut values, change)?;
        values.extend(collation);
        ops.push(CatalogOp::SetSettings { of: *of, values });
    }
    if let Some(LoginChange::Rule(_, Some(rule))) = &plan.login {
        check_rule_key(attempt.adapter, catalog, rule)?;
        if rule.jwt().is_some() && attempt.adapter.trusts_clients(catalog) {
            let mut warning = repr::Notice::warning(
                repr::SqlState::WARNING,
                "clients without a token can log in as a superuser, also through a proxy that sends no forwarding headers",
            );
            warning.hint =
                Some("Give the superuser a password before the HTTP port is exposed.".to_owned());
            attempt.messages.notice(warning);
        }
    }
    match &plan.login {
        Some(LoginChange::Rule(number, rule)) => ops.push(CatalogOp::SetLoginRule {
            number: *number,
            rule: rule.clone(),
        }),
        Some(LoginChange::DropToken(hash)) => ops.push(CatalogOp::SetAccessToken {
            hash: *hash,
            token: None,
        }),
        Some(LoginChange::AllowConnections(database, allowed)) => {
            ops.push(CatalogOp::AllowConnections {
                database: *database,
                allowed: *allowed,
            })
        }
        Some(LoginChange::IsTemplate(database, is_template)) => ops.push(CatalogOp::SetTemplate {
            database: *database,
            is_template: *is_template,
        }),
        // See `create_access_token`.
        Some(LoginChange::NewToken { .. }) | None => {}
    }
    if let Some(drop) = &plan.dropped {
        attempt.messages.planner_notices(&drop.notices);
        ops.extend(drop_ops(catalog, drop, attempt)?);
    }
    Ok(ops)
}

/// Draws a token, and answers with it. Only its hash is stored.
pub(super) fn create_access_token(
    attempt: &mut Attempt<'_>,
    token: AccessToken,
    desc: RelationDesc,
    point: &ReadPoint,
) -> Result<Output> {
    const STATEMENT: &str = "CREATE ACCESS TOKEN";
    check_level(point.state.catalog(), Feature::AccessControl, STATEMENT)?;
    // COMMIT may run the statements of a block again, which would draw another one.
    attempt.txn.status().check_alone(STATEMENT)?;
    let (text, hash) = login::token::generate(&*attempt.adapter.host().rng);
    let token = Some(token);
    add_ops(
        attempt,
        vec![CatalogOp::SetAccessToken { hash, token }],
        point,
        |_| false,
    )?;
    let row = Row::pack_slice(&[Datum::String(&text)]);
    let rows = RowSet::new(Arc::new(desc), vec![row], STATEMENT);
    Ok(Output::Rows(rows.without_count()))
}

/// Says what a password means for the clients of the first superuser, which may be surprising.
fn warn_of_logins(
    adapter: &Adapter,
    messages: &mut Messages,
    change: &RoleChange,
    catalog: &Catalog,
) {
    let Some(first) = catalog.role(DEFAULT_ROLE).map(|role| &role.name) else {
        return;
    };
    let is_trusted = adapter.policy().trusts(catalog, Some(DEFAULT_ROLE));
    let (is_first, is_given) = (change.role.id == DEFAULT_ROLE, change.password.is_some());
    let message = match (is_first, adapter.config().insecure) {
        (false, true) if is_given && is_trusted => {
            format!("clients still log in as \"{first}\" without a password")
        }
        (false, false) if is_given && is_trusted => {
            format!("new connections need a password from now on, and \"{first}\" has none")
        }
        (true, _)
            if !is_given
                && change.details.password.is_none()
                && catalog.access.needs_passwords() =>
        {
            format!(
                "nodes with --insecure trust clients of \"{first}\" now, and the others refuse them"
            )
        }
        (_, _) => return,
    };
    let advice = format!(
        "ALTER ROLE {first} PASSWORD '...' gives it one, in this session or through a node's Unix socket"
    );
    messages.notice(Notice::warning(
        SqlState::WARNING,
        format!("{message}: {advice}"),
    ));
}

fn role_details(
    attempt: &mut Attempt<'_>,
    change: &RoleChange,
    catalog: &Catalog,
) -> Result<RoleDetails> {
    let mut details = change.details.clone();
    if let Some(password) = &change.password {
        details.password = Some(login::verifier_of(&password.0)?);
    }
    // In a block it is open whether the change is ever committed.
    let own = catalog.role_by_name(&attempt.context.user);
    let own = own.filter(|_| attempt.txn.status().is_single());
    let is_own = own.is_some_and(|own| own.id == change.role.id);
    let is_first = change.password.is_some() && change.role.id == DEFAULT_ROLE;
    if is_own && details.password != catalog.access.of(change.role.id).password {
        let password = details.password.clone();
        attempt.adapter.sessions().accept(attempt.key(), password);
    } else if is_first && let Some(own) = own {
        let password = catalog.access.of(own.id).password.clone();
        attempt.adapter.sessions().accept(attempt.key(), password);
    }
    if let Some(setting) = &change.setting {
        change_setting(attempt, &mut details.settings, setting)?;
    }
    Ok(details)
}

/// Changes what new sessions get. Refuses what a session would refuse.
fn change_setting(
    attempt: &mut Attempt<'_>,
    values: &mut Values,
    change: &RoleSetting,
) -> Result<()> {
    match change {
        RoleSetting::ResetAll => values.clear(),
        RoleSetting::Reset(name)
        | RoleSetting::Set {
            name,
            value: SetValue::Default,
        } => {
            values.remove(name);
        }
        RoleSetting::Set {
            name,
            value: SetValue::Values(given),
        } => {
            let value = setting_text(name, given);
            attempt.context.settings.clone().set(name, &value, false)?;
            // The value would take effect in the sessions of superusers.
            if !name.eq_ignore_ascii_case(REPLICATION_ROLE)
                || check_replication_role(attempt, &value)
            {
                values.insert(name.clone(), value);
            }
        }
    }
    Ok(())
}

/// Gives an object to another role; `None` if it is no longer there.
fn given_to(catalog: &Catalog, on: &Subject, owner: RoleId) -> Option<CatalogOp> {
    Some(match on {
        Subject::Item(id) => {
            let item = catalog.item(*id)?;
            CatalogOp::UpdateItem(Arc::new(Item {
                owner,
                ..Item::clone(item)
            }))
        }
        Subject::Schema(id) => CatalogOp::UpdateSchema(Schema {
            owner,
            ..Schema::clone(catalog.schemas.get(id)?)
        }),
        Subject::Type(id) => {
            let ty = catalog.types.get(*id)?;
            CatalogOp::ChangeType(Arc::new(UserType {
                owner,
                ..UserType::clone(ty)
            }))
        }
        Subject::Function(id) => CatalogOp::PutFunction(Arc::new(UserFunction {
            owner,
            ..UserFunction::clone(catalog.functions.get(*id)?)
        })),
        Subject::TextObject(id) => CatalogOp::PutTextObject(Arc::new(TextObject {
            owner,
            ..TextObject::clone(catalog.text_objects.get(*id)?)
        })),
        Subject::External(id) => CatalogOp::PutExternal(Arc::new(External {
            owner,
            ..External::clone(catalog.externals.get(*id)?)
        })),
        Subject::Database(_) | Subject::Cluster(_) => CatalogOp::SetOwner { on: *on, owner },
        Subject::Column { .. }
        | Subject::Constraint(_)
        | Subject::Policy(_)
        | Subject::Trigger(_)
        | Subject::Role(_)
        | Subject::System => {
            return None;
        }
    })
}
