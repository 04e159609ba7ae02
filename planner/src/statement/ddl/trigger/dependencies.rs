//! The effects of other DDL on triggers. As for [policies](super::super::policy::dependencies), the
//! conditions that a change may affect are planned to find their dependencies.

use super::condition::{self, mentions, renamed};
use crate::plans::DropPlan;
use crate::query::mentions::Mentions;
use crate::statement::ddl::function::Affected;
use crate::statement::rights::name_of;
use catalog::triggers::Trigger;
use catalog::{Catalog, Subject};
use repr::{GlobalId, SqlError, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The function of a trigger, and the functions and types that its condition uses.
pub fn used_objects(
    catalog: &Catalog,
    relation: GlobalId,
    trigger: &Trigger,
) -> BTreeSet<GlobalId> {
    let mut objects = BTreeSet::from([trigger.function]);
    if let Some(mentions) = mentions_of(catalog, relation, trigger) {
        objects.extend(mentions.calls.iter().map(|call| call.id));
        objects.extend(mentions.types.iter().map(|ty| ty.id));
        objects.extend(mentions.inlined_objects);
    }
    objects
}

/// The triggers of remaining relations that use a dropped object, each with that object.
pub(crate) fn using_objects(
    catalog: &Catalog,
    dropped: &BTreeSet<GlobalId>,
) -> Vec<(GlobalId, GlobalId)> {
    if dropped.iter().all(|id| catalog.item(*id).is_some()) {
        return vec![];
    }
    let affected = Affected::by(catalog, dropped.iter().copied());
    let may_use = |relation: GlobalId, trigger: &Trigger| {
        let mut condition = catalog
            .item(relation)
            .zip(trigger.condition.as_ref())
            .into_iter();
        dropped.contains(&trigger.function)
            || condition.any(|(item, sql)| affected.has_text(catalog, relation, item.schema, sql))
    };
    let remaining = catalog
        .triggers()
        .filter(|(relation, trigger)| !dropped.contains(relation) && may_use(*relation, trigger));
    let using = remaining.filter_map(|(relation, trigger)| {
        Some((
            trigger.id,
            *used_objects(catalog, relation, trigger)
                .intersection(dropped)
                .next()?,
        ))
    });
    using.collect()
}

/// The triggers that name a column of their table.
pub(crate) fn using_column(catalog: &Catalog, table: GlobalId, column: usize) -> Vec<GlobalId> {
    let number = i16::try_from(column + 1).unwrap_or(i16::MAX);
    let names_it = |mentions: Mentions| {
        mentions
            .columns
            .iter()
            .any(|of| of.number == number && of.name.is_some())
    };
    let using = catalog.triggers_of(table).iter().filter(|trigger| {
        trigger.columns.contains(&column)
            || mentions_of(catalog, table, trigger).is_some_and(names_it)
    });
    using.map(|trigger| trigger.id).collect()
}

impl DropPlan {
    pub(crate) fn drop_trigger(&mut self, catalog: &Catalog, id: GlobalId) {
        if let Some((relation, _)) = catalog.trigger(id) {
            let left = self
                .triggers
                .entry(relation)
                .or_insert_with(|| catalog.triggers_of(relation).to_vec());
            left.retain(|trigger| trigger.id != id);
        }
    }
}

/// The relations whose triggers have other conditions with the names of `after`.
///
/// # Errors
/// 2BP01 if a condition cannot keep its meaning.
pub fn follow_changes(
    before: &Catalog,
    after: &Catalog,
    affected: &Affected,
    redefined: Option<GlobalId>,
) -> Result<BTreeMap<GlobalId, Vec<Arc<Trigger>>>, SqlError> {
    let mut changed = BTreeMap::new();
    for (relation, old) in before.triggers() {
        let at = after
            .triggers_of(relation)
            .iter()
            .position(|now| now == old);
        let (Some(sql), Some(item), Some(now), Some(at)) = (
            &old.condition,
            before.item(relation),
            after.item(relation),
            at,
        ) else {
            continue;
        };
        let is_affected = affected.has_text(before, relation, item.schema, sql);
        let Some(Ok(was)) = is_affected.then(|| mentions(before, item, sql)) else {
            continue;
        };
        let new = renamed(before, after, item, sql, &was);
        let calls = |of: &Mentions| Vec::from_iter(of.calls.iter().map(|call| call.id));
        let is_redefined = redefined.is_some_and(|id| calls(&was).contains(&id));
        let detail =
            match condition::plan(after, now, &new).and_then(|_| mentions(after, now, &new)) {
                Ok(is) if is_redefined || calls(&is) == calls(&was) => {
                    if new != *sql {
                        let triggers = changed
                            .entry(relation)
                            .or_insert_with(|| after.triggers_of(relation).to_vec());
                        Arc::make_mut(&mut triggers[at]).condition = Some(new);
                    }
                    continue;
                }
                Ok(_) => "A name in it would mean something else.".to_owned(),
                Err(error) => format!("It would fail: {}.", error.message),
            };
        let name = name_of(before, &Subject::Trigger(old.id));
        let message = format!("cannot make this change because {name} depends on it");
        return Err(
            SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_detail(detail)
                .with_hint("Drop the trigger first, and create it again afterwards."),
        );
    }
    Ok(changed)
}

fn mentions_of(catalog: &Catalog, relation: GlobalId, trigger: &Trigger) -> Option<Mentions> {
    mentions(
        catalog,
        catalog.item(relation)?,
        trigger.condition.as_ref()?,
    )
    .ok()
}
