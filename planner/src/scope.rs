//! The columns that a query's expressions can name.

use crate::hir::HirScalar;
use crate::types::coerce::Typed;
use crate::types::collation::{Collation, has_collation};
use crate::types::fields::FieldNames;
use catalog::is_dropped;
use plan::mir::ColumnOrder;
use repr::{ColumnOrigin, ColumnType, GlobalId, RelationDesc, SqlError, SqlState};
use std::rc::Rc;
use syntax::name::quote;
use syntax::similar::closest;

/// The name by which a FROM item's columns can be qualified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelationName {
    /// Only of a relation named without an alias.
    pub schema: Option<String>,
    pub name: String,
}

#[derive(Clone, Debug)]
pub struct ScopeColumn {
    pub relation: Option<Rc<RelationName>>,
    pub name: String,
    pub ty: ColumnType,
    /// The display scale of all values of a numeric, if it is known.
    pub scale: Option<u16>,
    /// The column of a table or view that it is, unchanged.
    pub origin: Option<ColumnOrigin>,
    /// Reachable by a qualified name only: the second column of a pair merged by USING.
    pub hidden: bool,
    /// The whole value of a function in FROM: `f` alone means this column.
    pub is_function_result: bool,
    pub collation: Collation,
}

/// The column of system tables that no `*` shows.
pub const TABLEOID: &str = "tableoid";

impl ScopeColumn {
    /// Gives the column the collation of a column of a table or view.
    pub fn collate_like(&mut self, relation: GlobalId, column: usize) {
        if has_collation(&self.ty.ty) {
            self.collation = Collation::OfColumn(relation, column);
        }
    }

    fn is_tableoid(&self) -> bool {
        self.hidden && self.name == TABLEOID
    }

    /// Whether the relation's name alone does not mean it.
    fn is_apart(&self) -> bool {
        self.is_tableoid() || is_dropped(&self.name)
    }

    /// A column that no name reaches.
    pub fn nameless(ty: ColumnType) -> ScopeColumn {
        ScopeColumn {
            relation: None,
            name: String::new(),
            ty,
            scale: None,
            origin: None,
            hidden: true,
            is_function_result: false,
            collation: Default::default(),
        }
    }

    /// Makes it a column that no name reaches.
    pub fn hide(&mut self) {
        self.relation = None;
        self.name = String::new();
        self.origin = None;
        self.hidden = true;
        self.is_function_result = false;
    }

    /// Whether no name reaches it.
    pub fn is_nameless(&self) -> bool {
        self.hidden && self.name.is_empty()
    }
}

/// Columns in the order of the relation's, and which of them determine others.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    pub columns: Vec<ScopeColumn>,
    /// (primary key columns, all columns of the table), by position.
    pub determined: Vec<(Vec<usize>, Vec<usize>)>,
    /// For each FROM item on the nullable side of an outer join, a column that is NULL only where
    /// the item had no match.
    pub witnesses: Vec<(Rc<RelationName>, usize)>,
    /// The columns of FROM items in their own order, once USING has moved some to the front.
    pub declared: Vec<usize>,
    /// FROM items that are tables, which have system columns.
    pub tables: Vec<(Rc<RelationName>, GlobalId)>,
    /// The table whose rows a statement returns after it has written them.
    pub written: Option<(Rc<RelationName>, Written)>,
    /// A FROM item has the rows that a recursive query found last.
    pub is_working: bool,
    /// The field names of record columns, by column position.
    pub field_names: Vec<(usize, FieldNames)>,
    /// The order of the rows; none if it does not matter or is not known.
    pub order: Vec<ColumnOrder>,
}

/// How rows of RETURNING were written, which their system column `xmax` tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Written {
    Plainly,
    Deleted,
    /// ON CONFLICT DO UPDATE: this column is 0 for inserted rows, and not for updated ones.
    Either(usize),
}

/// Ascending by this column.
pub fn ascending(column: usize) -> ColumnOrder {
    ColumnOrder {
        column,
        desc: false,
        nulls_last: true,
    }
}

/// A whole-row reference: the name of a FROM item used as a value.
pub enum WholeRow {
    /// The one column of a function in FROM.
    Value(usize),
    Columns(Vec<usize>),
}

impl Scope {
    /// Gives the columns the collations that those of this table or view have.
    #[must_use]
    pub fn collated_like(mut self, relation: GlobalId) -> Scope {
        for (at, column) in self.columns.iter_mut().enumerate() {
            column.collate_like(relation, at);
        }
        self
    }

    /// A column as the value of `expr`.
    pub fn value_of(&self, column: usize, expr: HirScalar) -> Typed {
        let ScopeColumn { ty, collation, .. } = &self.columns[column];
        Typed::new(expr, ty.ty.clone())
            .named(self.names_of(column))
            .collated(collation.clone())
    }

    /// The columns of a query's result, without the sort keys that follow them.
    pub fn named_columns(&self) -> RelationDesc {
        let named = self.columns.iter().filter(|c| !c.is_nameless());
        RelationDesc::from_columns(named.map(|c| (c.name.clone(), c.ty.clone())))
    }

    pub fn types(&self) -> Vec<ColumnType> {
        self.columns.iter().map(|c| c.ty.clone()).collect()
    }

    /// The columns of both, the second's after the first's.
    pub fn concat(mut self, other: Scope) -> Scope {
        let offset = self.columns.len();
        let shift = |v: Vec<usize>| v.into_iter().map(|c| c + offset).collect();
        self.determined.extend(
            other
                .determined
                .into_iter()
                .map(|(k, d)| (shift(k), shift(d))),
        );
        self.declared.extend::<Vec<_>>(shift(other.declared));
        let witnesses = other.witnesses.into_iter();

        self.witnesses
            .extend(witnesses.map(|(r, c)| (r, c + offset)));
        self.tables.extend(other.tables);
        self.written = self.written.or(other.written);
        self.is_working |= other.is_working;
        let named = other.field_names.into_iter();
        self.field_names
            .extend(named.map(|(c, names)| (c + offset, names)));
        if !other.order.is_empty() {
            // The rows of a function for one row after those for another.
            if let (true, Some((key, _))) = (self.order.is_empty(), self.determined.first()) {
                let key = key.iter().filter(|column| **column < offset);
                self.order = key.map(|column| ascending(*column)).collect();
            }
            let order = other.order.into_iter();
            self.order.extend(order.map(|key| ColumnOrder {
                column: key.column + offset,
                ..key
            }));
        }
        self.columns.extend(other.columns);
        self
    }

    /// The scope after a projection.
    pub fn project(self, outputs: &[usize]) -> Scope {
        let find = |c: &usize| outputs.iter().position(|o| o == c);
        let determined = self
            .determined
            .iter()
            .filter_map(|(key, columns)| {
                let key = key.iter().map(find).collect::<Option<Vec<_>>>()?;
                Some((key, columns.iter().filter_map(find).collect()))
            })
            .collect();
        let witnesses = self.witnesses.iter();
        let witnesses = witnesses
            .filter_map(|(relation, column)| Some((relation.clone(), find(column)?)))
            .collect();
        let named = outputs.iter().enumerate();
        let named = named.map(|(place, column)| (place, self.names_of(*column)));
        let field_names = named.filter(|(_, names)| names.are_known()).collect();
        let order = self.order.iter().map(|key| {
            Some(ColumnOrder {
                column: find(&key.column)?,
                ..*key
            })
        });
        let order: Option<Vec<ColumnOrder>> = order.collect();
        Scope {
            columns: outputs.iter().map(|c| self.columns[*c].clone()).collect(),
            determined,
            witnesses,
            declared: self.declared.iter().filter_map(find).collect(),
            tables: self.tables,
            written: None,
            is_working: self.is_working,
            field_names,
            order: order.unwrap_or_default(),
        }
    }

    /// The scope after a permutation, in which each FROM item keeps the order of its own columns.
    pub fn permute(mut self, outputs: &[usize]) -> Scope {
        self.declared = self.in_declared_order((0..self.columns.len()).collect());
        self.project(outputs)
    }

    fn in_declared_order(&self, mut columns: Vec<usize>) -> Vec<usize> {
        if !self.declared.is_empty() {
            columns.sort_by_cached_key(|c| self.declared.iter().position(|d| d == c));
        }
        columns
    }

    /// The order by the primary keys of all tables that have one.
    pub fn by_keys(&self) -> Vec<ColumnOrder> {
        let keys = self.determined.iter().flat_map(|(key, _)| key);
        keys.map(|column| ascending(*column)).collect()
    }

    /// The names of the fields of a column.
    pub fn names_of(&self, column: usize) -> FieldNames {
        let mut named = self.field_names.iter();
        let found = named.find(|(c, _)| *c == column);
        found.map_or_else(FieldNames::default, |(_, names)| names.clone())
    }

    /// FROM items without a witness of whether they have a row, each with a column that can be it:
    /// one that is never NULL.
    ///
    /// The value of a function alone is no row.
    pub fn without_witness(&self) -> Vec<(Rc<RelationName>, Option<usize>)> {
        let mut items: Vec<(Rc<RelationName>, Option<usize>)> = vec![];
        for (i, column) in self.columns.iter().enumerate() {
            let Some(relation) = column
                .relation
                .as_ref()
                .filter(|_| !column.is_function_result)
            else {
                continue;
            };
            if self.witness(relation).is_some() {
                continue;
            }
            let candidate = (!column.ty.nullable).then_some(i);
            match items.iter_mut().find(|(r, _)| Rc::ptr_eq(r, relation)) {
                Some((_, witness)) => *witness = witness.or(candidate),
                None => items.push((relation.clone(), candidate)),
            }
        }
        items
    }

    /// The column that tells whether a FROM item has a row; none if it always has.
    pub fn witness(&self, relation: &Rc<RelationName>) -> Option<usize> {
        let mut witnesses = self.witnesses.iter();
        let found = witnesses.find(|(r, _)| Rc::ptr_eq(r, relation));
        found.map(|(_, column)| *column)
    }

    /// The column that an unqualified name means.
    ///
    /// # Errors
    /// 42702 if several columns have the name.
    pub fn column(&self, name: &str) -> Result<Option<usize>, SqlError> {
        let is = |c: &ScopeColumn| c.name == name && (!c.hidden || c.is_tableoid());
        let mut found = (0..self.columns.len()).filter(|i| is(&self.columns[*i]));
        match (found.next(), found.next()) {
            (Some(_), Some(_)) => Err(ambiguous_column(name)),
            (column, _) => Ok(column),
        }
    }

    /// Resolves the name of a FROM item where a value is expected.
    pub fn whole_row(&self, name: &str) -> Option<WholeRow> {
        let columns = self.of_relation(None, name);
        let value = columns
            .iter()
            .find(|c| self.columns[**c].is_function_result);
        match value {
            Some(column) => Some(WholeRow::Value(*column)),
            None => (!columns.is_empty()).then_some(WholeRow::Columns(columns)),
        }
    }

    /// Resolves `relation.name`; `Ok(None)` if no FROM item has that name.
    pub fn resolve_qualified(
        &self,
        schema: Option<&str>,
        relation: &str,
        name: &str,
    ) -> Result<Option<usize>, SqlError> {
        let columns = self.of_relation(schema, relation);
        if columns.is_empty() {
            return Ok(None);
        }
        if name == TABLEOID {
            let relation = &self.columns[columns[0]].relation;
            let is = |c: &ScopeColumn| c.is_tableoid() && c.relation == *relation;
            if let Some(column) = self.columns.iter().position(is) {
                return Ok(Some(column));
            }
        }
        let mut found = columns.iter().filter(|c| self.columns[**c].name == name);
        match (found.next(), found.next()) {
            (Some(_), Some(_)) => Err(SqlError::new(
                SqlState::AMBIGUOUS_COLUMN,
                format!("column reference \"{relation}.{name}\" is ambiguous"),
            )),
            (Some(column), None) => Ok(Some(*column)),
            (None, _) => {
                let message = format!("column {relation}.{name} does not exist");
                let error = SqlError::new(SqlState::UNDEFINED_COLUMN, message);
                let candidates = columns.iter().map(|c| self.columns[*c].name.as_str());
                Err(match closest(name, candidates) {
                    Some(hint) => error.with_hint(format!(
                        "Perhaps you meant to reference the column \"{relation}.{hint}\"."
                    )),
                    None => error,
                })
            }
        }
    }

    pub fn has_several_relations(&self) -> bool {
        let named = self.columns.iter().filter(|c| !c.is_nameless());
        let mut relations = named.map(|c| &c.relation);
        let first = relations.next();
        relations.any(|r| Some(r) != first)
    }

    /// A SQL reference to a column of this scope, or `None` if no reference resolves to it. The reference is
    /// qualified where possible, so that it stays valid when another relation gets a column of that name.
    pub fn text_of(&self, index: usize, with_schema: bool) -> Option<String> {
        let column = &self.columns[index];
        let name = quote(&column.name);
        if let Some(relation) = &column.relation {
            let same_name = |c: &ScopeColumn| {
                let other = c.relation.as_ref();
                other.is_some_and(|r| r.name == relation.name && r != relation)
            };
            let schema = relation.schema.as_deref();
            let schema = schema.filter(|_| with_schema || self.columns.iter().any(same_name));
            let found = self.resolve_qualified(schema, &relation.name, &column.name);
            if found.ok().flatten() == Some(index) {
                let schema = schema.map_or_else(String::new, |s| format!("{}.", quote(s)));
                return Some(format!("{schema}{}.{name}", quote(&relation.name)));
            }
        }
        let found = self.column(&column.name).ok().flatten();
        (found == Some(index)).then_some(name)
    }

    /// The columns of a FROM item.
    pub fn of_relation(&self, schema: Option<&str>, relation: &str) -> Vec<usize> {
        let is = |c: &ScopeColumn| {
            c.relation.as_ref().is_some_and(|r| {
                r.name == relation && schema.is_none_or(|s| r.schema.as_deref() == Some(s))
            })
        };
        let columns = (0..self.columns.len())
            .filter(|i| is(&self.columns[*i]) && !self.columns[*i].is_apart());
        self.in_declared_order(columns.collect())
    }

    /// A column whose name is like this one, qualified.
    pub fn suggestion(&self, name: &str) -> Option<String> {
        let candidates = self.columns.iter().filter(|c| !is_dropped(&c.name));
        let candidates = candidates.map(|c| c.name.as_str());
        let similar = closest(name, candidates)?;
        let column = self.columns.iter().find(|c| c.name == similar)?;
        Some(match &column.relation {
            Some(relation) => format!("{}.{similar}", relation.name),
            None => similar.to_owned(),
        })
    }
}

pub fn ambiguous_column(name: &str) -> SqlError {
    let message = format!("column reference \"{name}\" is ambiguous");
    SqlError::new(SqlState::AMBIGUOUS_COLUMN, message)
}
