//! The privileges for giving a materialized view or an index a new plan.
//!
//! The owner needs what CREATE would need for the new definition. If another role makes the change,
//! only the needs that the change adds are checked: otherwise a reader who has lost an unrelated
//! privilege would stop the migrations of a view's owner.

use super::{Authorizer, Needs, name_of};
use catalog::{Catalog, Item, Subject};
use catalog::{Index, ItemKind};
use repr::{GlobalId, SqlError};

impl Authorizer<'_> {
    /// # Errors
    /// 42501 unless the role may have these items planned with the definitions in `after`.
    pub(in crate::statement) fn check_new_plans(
        &self,
        after: &Catalog,
        items: &[GlobalId],
    ) -> Result<(), SqlError> {
        let mut items = items
            .iter()
            .filter_map(|id| self.catalog.item(*id).zip(after.item(*id)));
        items.try_for_each(|(old, new)| {
            self.check_new_plan(old, new, after).map_err(|error| {
                let name = name_of(after, &Subject::Item(new.id));
                error.with_context(format!(
                    "planning {name} again with the privileges of its owner"
                ))
            })
        })
    }

    fn check_new_plan(&self, old: &Item, new: &Item, after: &Catalog) -> Result<(), SqlError> {
        let Some(owner) = after.role(new.owner) else {
            return Ok(());
        };
        let mut needs = Needs::of_maintaining(new, after)?;
        if self.has(owner.id) && !self.is_superuser() {
            self.check_clusters(new.cluster())?;
        } else {
            needs.remove_all(&Needs::of_maintaining(old, self.catalog)?);
        }
        let owner = Authorizer::new(after, owner);
        // Readers apply a table's policies to the rows of its indexes.
        let is_of_table =
            |index: &Index| after.item(index.on).is_some_and(|on| on.shard().is_some());
        if matches!(&new.kind, ItemKind::Index(index) if is_of_table(index)) {
            owner.check_needs(&needs)
        } else {
            owner.check_unrestricted(&needs)
        }
    }
}
