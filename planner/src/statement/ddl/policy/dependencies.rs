//! The effects of other DDL on policies.
//!
//! Dependencies are not stored: the conditions that a change may [affect](Affected) are planned to
//! find them. DROP asks before it is planned. After every statement, [`follow_changes`] writes new
//! names into the conditions, and refuses the statement if one would mean something else.

use crate::plans::DropPlan;
use crate::query::mentions::Mentions;
use crate::query::row_security::{PREFIX, mentions_of_condition};
use crate::statement::ddl::alter::names::with_new_names;
use crate::statement::ddl::function::Affected;
use crate::statement::rights::name_of;
use catalog::security::{Policy, RelationSecurity};
use catalog::{Catalog, Subject};
use repr::{GlobalId, RoleId, SqlError, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The relations, functions and types that a policy uses, also through functions.
pub fn used_objects(catalog: &Catalog, relation: GlobalId, policy: &Policy) -> BTreeSet<GlobalId> {
    let mut objects = BTreeSet::new();
    for mentions in mentions_of(catalog, relation, policy) {
        objects.extend(mentions.relations.iter().map(|relation| relation.id));
        objects.extend(mentions.calls.iter().map(|call| call.id));
        objects.extend(mentions.types.iter().map(|ty| ty.id));
        objects.extend(mentions.inlined_objects);
    }
    objects
}

/// The policies of remaining relations that use a dropped object, each with that object.
pub(crate) fn using_objects(
    catalog: &Catalog,
    dropped: &BTreeSet<GlobalId>,
) -> Vec<(GlobalId, GlobalId)> {
    if !catalog.properties.has_security() {
        return vec![];
    }
    let affected = Affected::by(catalog, dropped.iter().copied());
    let policies =
        affected_policies(catalog, &affected).filter(|(relation, _)| !dropped.contains(relation));
    policies
        .filter_map(|(relation, policy)| {
            Some((
                policy.id,
                *used_objects(catalog, relation, policy)
                    .intersection(dropped)
                    .next()?,
            ))
        })
        .collect()
}

/// The policies that use a column.
pub(crate) fn using_column(catalog: &Catalog, table: GlobalId, column: usize) -> Vec<GlobalId> {
    let (number, affected) = (
        i16::try_from(column + 1).unwrap_or(i16::MAX),
        Affected::by(catalog, [table]),
    );
    affected_policies(catalog, &affected)
        .filter(|(relation, policy)| {
            mentions_of(catalog, *relation, policy)
                .any(|mentions| mentions.use_column(table, number))
        })
        .map(|(_, policy)| policy.id)
        .collect()
}

impl DropPlan {
    pub(crate) fn drop_policy(&mut self, catalog: &Catalog, id: GlobalId) {
        if let Some((relation, _)) = catalog.policy(id) {
            self.security_mut(catalog, relation).remove(id);
        }
    }

    /// DROP OWNED: takes the roles out of a relation's policies. A policy for no other role is
    /// dropped.
    pub(crate) fn drop_from_policies(
        &mut self,
        catalog: &Catalog,
        relation: GlobalId,
        roles: &BTreeSet<RoleId>,
    ) {
        let policies = self
            .security
            .get(&relation)
            .unwrap_or(catalog.security_of(relation))
            .policies
            .clone();
        for old in policies
            .iter()
            .filter(|policy| !policy.roles.is_disjoint(roles))
        {
            let (security, roles) = (self.security_mut(catalog, relation), &old.roles - roles);
            if roles.is_empty() {
                security.remove(old.id);
            } else {
                security.put(Policy {
                    roles,
                    ..Policy::clone(old)
                });
            }
        }
    }

    fn security_mut(&mut self, catalog: &Catalog, relation: GlobalId) -> &mut RelationSecurity {
        self.security
            .entry(relation)
            .or_insert_with(|| catalog.security_of(relation).clone())
    }
}

/// The relations whose policies have other texts with the names of `after`. `redefined`: an object
/// that the statement defines anew; if it is a function, its callers may mean something else.
///
/// # Errors
/// 2BP01 if a condition cannot keep its meaning.
pub fn follow_changes(
    before: &Catalog,
    after: &Catalog,
    affected: &Affected,
    redefined: Option<GlobalId>,
) -> Result<BTreeMap<GlobalId, RelationSecurity>, SqlError> {
    let mut changed = BTreeMap::new();
    for (relation, old) in affected_policies(before, affected) {
        if after.item(relation).is_none() || !after.security_of(relation).policies.contains(old) {
            continue;
        }
        let mut new = Policy::clone(old);
        for sql in new.using.iter_mut().chain(&mut new.check) {
            let Ok(was) = mentions_of_condition(before, relation, sql) else {
                continue;
            };
            *sql = with_new_names(before, after, &format!("{PREFIX}{sql}"), &was)
                .split_off(PREFIX.len());
            let is_redefined = was.calls.iter().any(|call| Some(call.id) == redefined);
            let detail = match mentions_of_condition(after, relation, sql) {
                Ok(now) if is_redefined || bindings(&was) == bindings(&now) => continue,
                Ok(_) => "A name in it would mean something else.".to_owned(),
                Err(error) => format!("It would fail: {}.", error.message),
            };
            let name = name_of(before, &Subject::Policy(old.id));
            let message = format!("cannot make this change because {name} depends on it");
            return Err(
                SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_detail(detail)
                    .with_hint("Drop the policy first, and create it again afterwards."),
            );
        }
        if new != **old {
            changed
                .entry(relation)
                .or_insert_with(|| after.security_of(relation).clone())
                .put(new);
        }
    }
    Ok(changed)
}

/// The objects that the names of a condition resolve to. A whole row may get further columns.
fn bindings(mentions: &Mentions) -> impl PartialEq + use<> {
    let named = mentions
        .columns
        .iter()
        .filter(|column| column.name.is_some());
    (
        Vec::from_iter(mentions.relations.iter().map(|relation| relation.id)),
        Vec::from_iter(mentions.calls.iter().map(|call| call.id)),
        Vec::from_iter(named.map(|column| (column.of, column.number))),
        mentions.inlined_columns.clone(),
    )
}

fn affected_policies<'a>(
    catalog: &'a Catalog,
    affected: &Affected,
) -> impl Iterator<Item = (GlobalId, &'a Arc<Policy>)> {
    catalog.policies().filter(move |(relation, policy)| {
        catalog.item(*relation).is_some_and(|item| {
            policy
                .conditions()
                .any(|sql| affected.has_text(catalog, item.id, item.schema, sql))
        })
    })
}

fn mentions_of(
    catalog: &Catalog,
    relation: GlobalId,
    policy: &Policy,
) -> impl Iterator<Item = Mentions> {
    policy
        .conditions()
        .filter_map(move |sql| mentions_of_condition(catalog, relation, sql).ok())
}
