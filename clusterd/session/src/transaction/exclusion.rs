//! The keys of EXCLUDE constraints, and when two of them conflict. `executor::transaction::exclusion` checks them.

use super::Transaction;
use super::references::Name;
use catalog::exclusion::{Exclusion, ExclusionOperator};
use catalog::{Catalog, Item};
use plan::ComputedIndex;
use plan::KeyOutcome;
use plan::scalar::EvalCtx;
use repr::error::Result;
use repr::range::{are_adjacent, extents, overlap};
use repr::{Datum, Diff, GlobalId, Row, RowArena, RowPacker, RowRef, SqlError, SqlState};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The key of a row in the index of a constraint, with its parts in the order of the tree.
#[derive(Clone, Debug)]
pub struct ExclusionKey(Row);

impl ExclusionKey {
    pub fn parts(&self) -> Vec<Datum<'_>> {
        self.0.iter().collect()
    }
}

impl Ord for ExclusionKey {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.iter().cmp(other.0.iter())
    }
}

impl PartialOrd for ExclusionKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ExclusionKey {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for ExclusionKey {}

/// A constraint with its table and its index.
pub struct ExclusionIndex<'a> {
    pub table: &'a Item,
    pub index: &'a Item,
    pub exclusion: &'a Exclusion,
    pub computed: &'a Arc<ComputedIndex>,
    /// In the order of the tree.
    operators: Vec<ExclusionOperator>,
}

impl<'a> ExclusionIndex<'a> {
    /// `None` if the constraint has been dropped.
    ///
    /// # Errors
    /// 0A000 if the table engine cannot compute its keys.
    pub fn named(catalog: &'a Catalog, (table, index): Name) -> Result<Option<ExclusionIndex<'a>>> {
        let (Some(exclusion), Some(table), Some(index)) = (
            catalog.exclusion_of(table, index),
            catalog.item(table),
            catalog.item(index),
        ) else {
            return Ok(None);
        };
        let computed = catalog
            .rules
            .computed_of(table.id, index.id)
            .next()
            .ok_or_else(|| {
                let message = format!(
                    "the expressions of EXCLUDE constraint \"{}\" cannot be indexed",
                    index.name
                );
                SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(
                    "Store their values in generated columns, and use these in the constraint.",
                )
            })?;
        let mut operators = exclusion.operators.clone();
        operators.sort_unstable();
        Ok(Some(ExclusionIndex {
            table,
            index,
            exclusion,
            computed,
            operators,
        }))
    }

    /// All constraints of a table.
    pub fn all_of(catalog: &'a Catalog, table: GlobalId) -> Result<Vec<ExclusionIndex<'a>>> {
        let names = catalog
            .exclusions_on(table)
            .map(|(index, _)| (table, index.id));
        names
            .filter_map(|name| ExclusionIndex::named(catalog, name).transpose())
            .collect()
    }

    pub fn name(&self) -> Name {
        (self.table.id, self.index.id)
    }

    /// `None` if the row conflicts with no other: it is not in the index, or has a NULL or an empty range.
    ///
    /// # Errors
    /// That of an expression of the key.
    pub fn key_of(&self, row: RowRef<'_>) -> Result<Option<ExclusionKey>> {
        let (mut key, values) = (
            RowPacker::new(),
            self.computed
                .input_columns()
                .map(|column| row.column(column)),
        );
        let key = match self.computed.evaluate(values, &mut key) {
            KeyOutcome::Key => key.finish_row(),
            KeyOutcome::FilteredOut => return Ok(None),
            KeyOutcome::Error => return Err(self.error_of(row)),
        };
        let can_match = |(part, operator): (Datum<'_>, &ExclusionOperator)| match operator {
            ExclusionOperator::Overlaps | ExclusionOperator::Adjacent => {
                extents(part).next().is_some()
            }
            ExclusionOperator::Equal | ExclusionOperator::NotEqual => !part.is_null(),
        };
        let can_conflict = key.iter().zip(&self.operators).all(can_match);
        Ok(can_conflict.then_some(ExclusionKey(key)))
    }

    fn error_of(&self, row: RowRef<'_>) -> SqlError {
        let (values, arena) = (Vec::from_iter(row.iter()), RowArena::new());
        let mut exprs = self.computed.filter().iter().chain(self.computed.key());
        let own = exprs.find_map(|expr| {
            plan::guarded(|| expr.eval(&EvalCtx::default(), &values, &arena)).err()
        });
        own.unwrap_or_else(|| {
            let message = format!(
                "the key of EXCLUDE constraint \"{}\" is too large",
                self.index.name
            );
            SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
        })
    }

    /// The number of leading parts that are compared for equality. Keys with equal ones form a *group*.
    pub fn group_parts(&self) -> usize {
        self.operators
            .partition_point(|operator| *operator == ExclusionOperator::Equal)
    }

    pub fn is_same_group(&self, a: &ExclusionKey, b: &ExclusionKey) -> bool {
        a.0.iter()
            .zip(b.0.iter())
            .take(self.group_parts())
            .all(|(a, b)| a == b)
    }

    /// Whether two rows with these keys violate the constraint.
    pub fn conflict(&self, a: &ExclusionKey, b: &ExclusionKey) -> bool {
        a.0.iter()
            .zip(b.0.iter())
            .zip(&self.operators)
            .all(|((a, b), operator)| match operator {
                ExclusionOperator::Equal => a == b,
                ExclusionOperator::Overlaps => overlap(a, b),
                ExclusionOperator::Adjacent => are_adjacent(a, b),
                ExclusionOperator::NotEqual => a != b,
            })
    }

    /// Whether any conflict in a group implies one between two neighbours in the order of the keys. That is so for
    /// a single range: one that overlaps a later range also overlaps the next, which begins no later.
    pub fn has_conflicts_of_neighbours(&self, key: &ExclusionKey) -> bool {
        match self.operators[self.group_parts()..] {
            [] | [ExclusionOperator::NotEqual] => true,
            [ExclusionOperator::Overlaps] => matches!(key.0.iter().last(), Some(Datum::Range(_))),
            _ => false,
        }
    }

    /// Something for each part of the tree's key, in the order of the constraint's definition.
    pub fn as_declared<T>(&self, parts: impl Iterator<Item = T>) -> Vec<T> {
        let mut parts = Vec::from_iter(self.exclusion.tree_order().into_iter().zip(parts));
        parts.sort_unstable_by_key(|(place, _)| *place);
        parts.into_iter().map(|(_, part)| part).collect()
    }
}

impl Transaction {
    /// Notes the keys that changes to a table add. An UPDATE that keeps a key adds none.
    pub fn note_exclusion_keys(
        &mut self,
        catalog: &Catalog,
        table: GlobalId,
        updates: &[(Row, Diff)],
    ) -> Result<()> {
        for index in ExclusionIndex::all_of(catalog, table)? {
            for (at, (row, diff)) in updates
                .iter()
                .enumerate()
                .filter(|(_, (_, diff))| *diff > 0)
            {
                let old = at
                    .checked_sub(1)
                    .map(|before| &updates[before])
                    .filter(|(_, old)| *old == -diff);
                let old = old.and_then(|(old, _)| index.key_of(old.as_ref()).ok()?);
                if let Some(key) = index
                    .key_of(row.as_ref())?
                    .filter(|key| old.as_ref() != Some(key))
                {
                    self.references.note_exclusion_key(index.name(), key);
                }
            }
        }
        Ok(())
    }
}

/// The keys of one constraint that are still to be checked.
#[derive(Clone, Debug, Default)]
pub struct UncheckedKeys {
    pub keys: BTreeSet<ExclusionKey>,
    /// A load has added more keys than are listed.
    pub are_all: bool,
}

impl UncheckedKeys {
    pub fn extend(&mut self, other: UncheckedKeys) {
        self.keys.extend(other.keys);
        self.are_all |= other.are_all;
    }
}

pub type UncheckedExclusions = BTreeMap<Name, UncheckedKeys>;
