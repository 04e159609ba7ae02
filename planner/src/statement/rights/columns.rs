//! The columns of a relation for which a statement needs a privilege.

use crate::query::mentions::Mentions;
use catalog::grants::{Privileges, Rights};
use catalog::{Catalog, Subject};
use repr::GlobalId;
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Columns {
    /// Only a privilege on the relation itself is enough.
    Relation,
    /// Every column. This also stands for columns that are not known.
    All,
    /// These positions. Without any, as for `count(*)`, a privilege on one column is enough.
    Named(BTreeSet<usize>),
}

impl Columns {
    pub const ANY: Columns = Columns::Named(BTreeSet::new());

    pub fn of(positions: impl IntoIterator<Item = usize>) -> Columns {
        Columns::Named(positions.into_iter().collect())
    }

    /// The columns of the relation that a text names.
    pub fn mentioned(mentions: &Mentions, relation: GlobalId) -> Columns {
        let columns = mentions.columns.iter();
        let own = columns.filter(|column| mentions.relations[column.of].id == relation);
        Columns::of(own.map(|column| column.number as usize - 1))
    }

    pub fn add(&mut self, more: &Columns) {
        match (&mut *self, more) {
            (Columns::Named(own), Columns::Named(more)) => own.extend(more),
            (Columns::Relation, _) | (Columns::All, Columns::All | Columns::Named(_)) => {}
            (Columns::All | Columns::Named(_), wider) => *self = wider.clone(),
        }
    }

    pub fn contains(&self, other: &Columns) -> bool {
        let mut both = self.clone();
        both.add(other);
        both == *self
    }

    /// The same columns in a view. `shown` has the position in the table of each of its columns.
    pub fn in_view(&self, shown: &[usize]) -> Columns {
        let Columns::Named(named) = self else {
            return self.clone();
        };
        Columns::of((0..shown.len()).filter(|column| named.contains(&shown[*column])))
    }

    /// Whether the rights have one of these privileges on the relation, or on each of the columns.
    pub fn are_permitted(
        &self,
        catalog: &Catalog,
        rights: &Rights,
        of: GlobalId,
        enough: Privileges,
    ) -> bool {
        let is_permitted = |column: usize| {
            let on = Subject::Column {
                of,
                column: column as u32,
            };
            // Dropped columns, and the hidden ones of keys on expressions, have no privileges.
            !catalog.has(&on) || catalog.permits_any(rights, &on, enough)
        };
        let columns = catalog.item(of).and_then(|item| item.columns());
        catalog.permits_any(rights, &Subject::Item(of), enough)
            || catalog.permits_on_a_column(rights, of, enough)
                && match self {
                    Columns::Relation => false,
                    Columns::All => (0..columns.map_or(0, <[_]>::len)).all(is_permitted),
                    Columns::Named(named) => named.iter().copied().all(is_permitted),
                }
    }
}
