//! The triggers of a relation.

use crate::{AssignedIds, CatalogOpError};
use catalog::Catalog;
use catalog::triggers::Trigger;
use repr::GlobalId;
use std::sync::Arc;

pub fn set_triggers(
    catalog: &mut Catalog,
    relation: GlobalId,
    triggers: &[Arc<Trigger>],
    ids: &mut AssignedIds,
) -> Result<(), CatalogOpError> {
    let lacks_function = |trigger: &Arc<Trigger>| {
        trigger.builtin().is_none() && catalog.functions.get(trigger.function).is_none()
    };
    if catalog.item(relation).is_none() || triggers.iter().any(lacks_function) {
        return Err(CatalogOpError::CatalogMoved);
    }
    let old = catalog.triggers_of(relation);
    for trigger in triggers
        .iter()
        .filter(|new| old.iter().all(|old| old.id != new.id))
    {
        ids.take(trigger.id.0)?;
    }
    catalog.set_triggers(relation, triggers);
    Ok(())
}
