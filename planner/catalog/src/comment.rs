//! Comments on objects, as COMMENT ON gives them.

use repr::{ClusterId, DatabaseId, GlobalId, RoleId, SchemaId};
use serde::{Deserialize, Serialize};

use super::{Catalog, ItemKind, KeyConstraint};

/// The object of a comment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    /// An item, or the index behind a key constraint.
    Item(GlobalId),
    Column {
        of: GlobalId,
        /// The column's position.
        column: u32,
    },
    Constraint(GlobalId),
    Schema(SchemaId),
    Database(DatabaseId),
    Role(RoleId),
    Cluster(ClusterId),
    Type(GlobalId),
    /// The environment as a whole.
    System,
    External(GlobalId),
    /// From feature level 2 on.
    Function(GlobalId),
    /// From feature level 3 on.
    Policy(GlobalId),
    /// From feature level 4 on.
    Trigger(GlobalId),
    /// A collation or a text search configuration. From feature level 4 on.
    TextObject(GlobalId),
}

impl Catalog {
    /// Whether there is something that the comment could be about.
    pub fn has(&self, subject: &Subject) -> bool {
        let is_key = |id: &GlobalId| self.keys().any(|key| key.id == *id);
        match subject {
            Subject::Item(id) => self.items.contains_key(id) || is_key(id),
            Subject::Column { of, column } => {
                let columns = self.item(*of).and_then(|item| item.columns());
                let column = columns.and_then(|columns| columns.get(*column as usize));
                column.is_some_and(|column| !column.is_dropped())
            }
            Subject::Constraint(id) => is_key(id) || self.is_rule(*id) || self.is_of_domain(*id),
            Subject::Schema(id) => self.schemas.contains_key(id),
            Subject::Database(id) => self.databases.contains_key(id),
            Subject::Role(id) => self.can_own(*id),
            Subject::Cluster(id) => self.clusters.contains_key(id),
            Subject::Type(id) => self.types.get(*id).is_some(),
            Subject::Function(id) => self.functions.get(*id).is_some(),
            Subject::Policy(id) => self.policy(*id).is_some(),
            Subject::Trigger(id) => self.trigger(*id).is_some(),
            Subject::TextObject(id) => self.text_objects.get(*id).is_some(),
            Subject::System => true,
            Subject::External(id) => self.externals.get(*id).is_some(),
        }
    }

    fn is_rule(&self, constraint: GlobalId) -> bool {
        let mut rules = self.rules.iter().flat_map(|(_, rules)| rules);
        rules.any(
            |rule| match rule.attribute().and_then(|with| with.as_exclusion()) {
                Some(_) => rule.index() == Some(constraint),
                None => rule.constraint().is_some_and(|(id, _)| id == constraint),
            },
        )
    }

    fn is_of_domain(&self, constraint: GlobalId) -> bool {
        let mut domains = self.types.iter().filter_map(|ty| ty.as_domain());
        domains.any(|domain| domain.checks.iter().any(|check| check.id == constraint))
    }

    fn keys(&self) -> impl Iterator<Item = &KeyConstraint> {
        let keys = self.items.values().map(|item| match &item.kind {
            ItemKind::Table(table) => table.keys.as_slice(),
            ItemKind::View(_)
            | ItemKind::MaterializedView(_)
            | ItemKind::Index(_)
            | ItemKind::Source(_)
            | ItemKind::Sink(_)
            | ItemKind::Sequence(_) => &[],
        });
        keys.flatten()
    }
}
