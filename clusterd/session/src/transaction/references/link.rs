//! A foreign key with the two tables that it connects.

use super::{Name, Side};
use crate::registry::CancelHandle;
use crate::transaction::references::violated;
use crate::transaction::row_access::{CoveredBy, RowAccess};
use catalog::rules::ForeignKey;
use catalog::{Catalog, Item, ItemKind, Table};
use optimizer::optimize::key_datum;
use repr::error::{ConstraintNames, Result};
use repr::numeric::fit_typmod;
use repr::{
    Datum, Diff, GlobalId, Numeric, Row, RowArena, RowRef, ShardId, SqlError, SqlState, SqlType,
    Timestamp,
};
use state::State;
use std::ops::Bound;
use std::sync::Arc;
use table_engine::shard::KeySpace;
use table_engine::table::TableIndex;

pub struct Link<'c> {
    pub key: &'c ForeignKey,
    /// The referencing table.
    pub child: &'c Arc<Item>,
    pub child_table: &'c Table,
    /// The referenced one.
    pub parent: &'c Arc<Item>,
    pub parent_table: &'c Table,
    catalog: &'c Catalog,
    /// The key space of the referenced key.
    space: usize,
    keys: KeySpace,
    /// For each column of the referenced key, its position in `key.referenced`.
    places: Vec<usize>,
}

/// The key that a row's foreign key refers to, if any.
#[derive(Clone, Debug, PartialEq)]
pub enum ForeignKeyValue {
    /// A column is NULL.
    Nothing,
    Key(Row),
    /// With MATCH FULL: some columns are NULL and others are not.
    Mixed,
}

impl<'c> Link<'c> {
    /// `None` if the tables are not as the foreign key says, which the state machine rules out.
    pub fn new(catalog: &'c Catalog, table: GlobalId, key: &'c ForeignKey) -> Option<Link<'c>> {
        let table_of = |id| {
            let item = catalog.item(id)?;
            match &item.kind {
                ItemKind::Table(table) => Some((item, table)),
                ItemKind::View(_)
                | ItemKind::MaterializedView(_)
                | ItemKind::Index(_)
                | ItemKind::Source(_)
                | ItemKind::Sink(_)
                | ItemKind::Sequence(_) => None,
            }
        };
        let (child, child_table) = table_of(table)?;
        let (parent, parent_table) = table_of(key.references)?;
        let mut keys = parent_table.keys.iter();
        let space = keys.position(|found| found.id == key.key)?;
        let constraint = &parent_table.keys[space];
        let place = |column: &usize| key.referenced.iter().position(|c| c == column);
        Some(Link {
            key,
            child,
            child_table,
            parent,
            parent_table,
            catalog,
            space,
            keys: KeySpace::of_key(parent_table, constraint)?,
            places: constraint
                .columns
                .iter()
                .map(place)
                .collect::<Option<_>>()?,
        })
    }

    pub fn named(catalog: &'c Catalog, (table, id): Name) -> Option<Link<'c>> {
        let mut keys = catalog.rules.foreign_keys(table);
        Link::new(catalog, table, keys.find(|key| key.id == id)?)
    }

    pub fn name(&self) -> Name {
        (self.child.id, self.key.id)
    }

    pub fn is_to_itself(&self) -> bool {
        self.child.id == self.parent.id
    }

    /// Whether this catalog has the foreign key.
    pub fn is_known(&self, catalog: &Catalog) -> bool {
        let mut keys = catalog.rules.foreign_keys(self.child.id);
        keys.any(|key| key.id == self.key.id)
    }

    /// The referenced key constraint, with the shard of its table.
    pub fn constraint(&self) -> (ShardId, GlobalId) {
        (self.parent_table.shard, self.key.key)
    }

    pub fn key_space(&self) -> (ShardId, u32) {
        (self.parent_table.shard, self.space as u32)
    }

    /// The key that a row of the referencing table refers to, in the form of the referenced table.
    pub fn referred(&self, row: RowRef<'_>) -> ForeignKeyValue {
        let arena = RowArena::new();
        let own = |place: &usize| self.key.columns[*place];
        let values = self.places.iter().map(|place| row.column(own(place)));
        let nulls = values.clone().filter(|value| value.is_null()).count();
        if nulls > 0 {
            return if self.key.match_full && nulls < self.places.len() {
                ForeignKeyValue::Mixed
            } else {
                ForeignKeyValue::Nothing
            };
        }
        let values = self.places.iter().zip(values).map(|(place, value)| {
            let from = &self.child_table.columns[own(place)].ty;
            let to = &self.parent_table.columns[self.key.referenced[*place]].ty;
            // A value that the other type does not have is no key of the table.
            converted(value, from, to, &arena).unwrap_or(value)
        });
        ForeignKeyValue::Key(Row::pack(values))
    }

    /// The key of a row of the referenced table. `None` if a column is NULL.
    pub fn key_of(&self, row: &Row) -> Option<Row> {
        let key = self.keys.key(row.as_ref())?;
        let has_null = key.iter().any(|value| value.is_null());
        (!has_null).then_some(key)
    }

    /// The referenced columns of a row, in the order of the foreign key.
    pub fn referenced_values(&self, row: &Row) -> Row {
        Row::pack(self.key.referenced.iter().map(|c| row.column(*c)))
    }

    /// A value of a referenced column as one of the referencing column at the same place.
    pub fn own_value<'a>(
        &self,
        place: usize,
        value: Datum<'a>,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>> {
        if value.is_null() {
            return Ok(Datum::Null);
        }
        let from = &self.parent_table.columns[self.key.referenced[place]].ty;
        let to = &self.child_table.columns[self.key.columns[place]].ty;
        // The value keeps its form, such as its scale, where the column can hold that.
        if from == to || matches!((from, to), (SqlType::Numeric(_), SqlType::Numeric(None))) {
            return Ok(value);
        }
        let value = rounded(value, to, arena)?;
        converted(value, from, to, arena).ok_or_else(|| match value {
            Datum::String(_) => SqlError::new(
                SqlState::STRING_DATA_RIGHT_TRUNCATION,
                format!("value too long for type {}", to.pg_name()),
            ),
            _ => SqlError::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                format!("{} out of range", to.base_name()),
            ),
        })
    }

    /// Whether [`Link::own_value`] may differ from the referenced value.
    pub fn may_round(&self) -> bool {
        self.columns(Side::Referenced)
            .any(|(_, ty)| matches!(ty, SqlType::Numeric(_)))
    }

    /// Whether the referenced table has the key.
    pub fn exists(&self, state: &State, key: &Row, ts: Timestamp) -> Result<bool> {
        let shard = state.shard(self.parent_table.shard);
        shard.map_or(Ok(false), |shard| {
            Ok(shard
                .read(CoveredBy::KeyChecks)
                .count_key(self.space, key.as_ref(), ts)?
                > 0)
        })
    }

    /// One of the rows that refer to a key.
    pub fn first_row(
        &self,
        state: &State,
        key: &Row,
        ts: Timestamp,
        cancel: &CancelHandle,
    ) -> Result<Option<Row>> {
        let mut first = None;
        self.visit_rows(state, key, ts, cancel, |row, _| {
            first = Some(row.to_row());
            Ok(false)
        })?;
        Ok(first)
    }

    /// Calls `visit` with the rows that refer to a key, for as long as it returns true.
    pub fn visit_rows(
        &self,
        state: &State,
        key: &Row,
        ts: Timestamp,
        cancel: &CancelHandle,
        mut visit: impl FnMut(RowRef<'_>, Diff) -> Result<bool>,
    ) -> Result<()> {
        let arena = RowArena::new();
        let shard = state.shard(self.child_table.shard);
        let Some(shard) = shard.filter(|shard| shard.rows() > 0) else {
            return Ok(());
        };
        let mut values = vec![Datum::Null; self.places.len()];
        for (place, value) in self.places.iter().zip(key.iter()) {
            let from = &self.parent_table.columns[self.key.referenced[*place]].ty;
            let to = &self.child_table.columns[self.key.columns[*place]].ty;
            match converted(value, from, to, &arena) {
                Some(value) => values[*place] = value,
                None => return Ok(()),
            }
        }
        let go_on = || cancel.check().is_ok();
        let Some(ordered) = shard
            .read(CoveredBy::KeyChecks)
            .ordered(&self.order(), ts, &go_on)?
        else {
            cancel.check()?;
            return Err(SqlError::cancelled());
        };
        let mut visited = Ok(true);
        let refers = ForeignKeyValue::Key(key.clone());
        let keep = |row: RowRef<'_>, diff| {
            if self.referred(row) == refers {
                visited = visit(row, diff);
            }
            matches!(visited, Ok(true))
        };
        let padded = (0..values.len()).find(|place| self.has_any_padding(*place));
        if let Some(place) = padded
            && !matches!(values[place], Datum::String(_))
        {
            // Arrays and records that differ only in padding are not neighbours in the order.
            let before = if place == 0 {
                Bound::Unbounded
            } else {
                Bound::Included(&values[..place])
            };
            ordered.scan(&(before, before), false, &go_on, keep)?;
            cancel.check()?;
        } else if let Some(place) = padded {
            // The text with any number of blanks after it sorts before the text with a "!".
            let mut end = values[..=place].to_vec();
            let text = values[place].unwrap_str().trim_end_matches(' ');
            values[place] = Datum::String(text);
            end[place] = Datum::String(arena.push_string(format!("{text}!")));
            let range = (
                Bound::Included(&values[..=place]),
                Bound::Excluded(&end[..]),
            );
            ordered.scan(&range, false, &go_on, keep)?;
            cancel.check()?;
        } else {
            ordered.find(&values, keep)?;
        }
        visited.map(drop)
    }

    /// Whether values of a referencing column that differ in trailing blanks refer to the same key.
    fn has_any_padding(&self, place: usize) -> bool {
        let own = &self.child_table.columns[self.key.columns[place]].ty;
        let referenced = &self.parent_table.columns[self.key.referenced[place]].ty;
        match own {
            SqlType::Char(length) => length.is_none(),
            _ => matches!(referenced, SqlType::Char(_)) || own.has_uneven_padding(),
        }
    }

    /// The order in which rows are found by the columns of the foreign key: that of an index if
    /// there is one, because queries use it, too.
    fn order(&self) -> Vec<usize> {
        let wanted = &self.key.columns;
        let keys = self.child_table.keys.iter().map(|key| key.columns.clone());
        let indexes = self.catalog.indexes_on(self.child.id);
        let indexes =
            indexes.filter_map(|(item, _)| match TableIndex::of(self.catalog, item.id)? {
                TableIndex::Ordered { columns } => Some(columns),
                TableIndex::Inverted { .. } | TableIndex::Computed(_) => None,
            });
        let mut orders = keys.chain(indexes);
        let found = orders.find(|columns| columns.starts_with(wanted));
        found.unwrap_or_else(|| wanted.clone())
    }

    /// The columns that an error names, with the types that the values of a key have.
    pub fn columns(&self, side: Side) -> impl Iterator<Item = (&str, &SqlType)> {
        let pairs = self.key.columns.iter().zip(&self.key.referenced);
        pairs.map(move |(own, other)| {
            let (own, other) = (
                &self.child_table.columns[*own],
                &self.parent_table.columns[*other],
            );
            let name = match side {
                Side::Referenced => &own.name,
                Side::Removed => &other.name,
            };
            (name.as_str(), &other.ty)
        })
    }

    /// A key with its columns in the order of the foreign key.
    pub fn in_order(&self, key: &Row) -> Row {
        let mut values = vec![Datum::Null; self.places.len()];
        for (place, value) in self.places.iter().zip(key.iter()) {
            values[*place] = value;
        }
        Row::pack_slice(&values)
    }

    /// The error (23503) for a row that has NULL in some columns only.
    pub fn mixed(&self) -> SqlError {
        let message = format!(
            "insert or update on table \"{}\" violates foreign key constraint \"{}\"",
            self.child.name, self.key.name
        );
        SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, message)
            .with_detail("MATCH FULL does not allow mixing of null and nonnull key values.")
            .with_violated(self.violated())
    }

    pub fn violated(&self) -> ConstraintNames {
        ConstraintNames {
            constraint: Some(self.key.name.clone()),
            ..violated(self.catalog, self.child)
        }
    }
}

/// A numeric with the digits that an assignment to type `to` keeps. Other values stay.
fn rounded<'a>(value: Datum<'a>, to: &SqlType, arena: &'a RowArena) -> Result<Datum<'a>> {
    let number = match value {
        Datum::Numeric(number) => number,
        Datum::Decimal(_) => value.to_decimal().to_whole(),
        _ => return Ok(value),
    };
    Ok(match to {
        SqlType::Int16 => Datum::Int16(number.to_i16()?),
        SqlType::Int32 => Datum::Int32(number.to_i32()?),
        SqlType::Int64 => Datum::Int64(number.to_i64()?),
        SqlType::Numeric(Some(typmod)) => fit_typmod(value, *typmod, arena)?,
        _ => value,
    })
}

/// The value of type `to` that is equal to a value of type `from`, in the form that keys have.
/// `None` if there is none.
fn converted<'a>(
    value: Datum<'a>,
    from: &SqlType,
    to: &SqlType,
    arena: &'a RowArena,
) -> Option<Datum<'a>> {
    let integer = match value {
        Datum::Int16(n) => Some(i64::from(n)),
        Datum::Int32(n) => Some(i64::from(n)),
        Datum::Int64(n) => Some(n),
        Datum::Numeric(n) => n.to_i64().ok().filter(|whole| Numeric::from(*whole) == n),
        _ => None,
    };
    match (integer, value, to) {
        (Some(n), _, SqlType::Int16) => Some(Datum::Int16(i16::try_from(n).ok()?)),
        (Some(n), _, SqlType::Int32) => Some(Datum::Int32(i32::try_from(n).ok()?)),
        (Some(n), _, SqlType::Int64) => Some(Datum::Int64(n)),
        (None, _, SqlType::Int16 | SqlType::Int32 | SqlType::Int64) => None,
        (Some(n), _, SqlType::Numeric(_)) => key_datum(Datum::Numeric(n.into()), to, arena),
        // Blanks at the end of a char(n) mean nothing.
        (_, Datum::String(text), to) if matches!(from, SqlType::Char(_)) => {
            fitting(text.trim_end_matches(' '), to, arena)
        }
        (_, Datum::String(text), to) => fitting(text, to, arena),
        (_, value, to) => key_datum(value, to, arena),
    }
}

fn fitting<'a>(text: &'a str, to: &SqlType, arena: &'a RowArena) -> Option<Datum<'a>> {
    match to {
        SqlType::Varchar(Some(length)) if text.chars().count() > *length as usize => None,
        to => key_datum(Datum::String(text), to, arena),
    }
}
