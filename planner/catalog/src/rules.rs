//! Rules that the rows of a table keep, beside the types of its columns, NOT NULL and its keys.
//!
//! Rules are not fields of [`super::Table`], because existing logs contain that type's encoding.
//! The state machine stores them and does not interpret their SQL: the code that writes rows
//! applies them. To be sure that every writer knows them, a change of the rules raises the version
//! of the table, and of every table that a changed foreign key refers to.

use super::exclusion::Exclusion;
use super::source::UpstreamTable;
use super::source::tracking::SourceSettings;
use imbl::{OrdMap, OrdSet};
use plan::ComputedIndex;
use repr::GlobalId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// One rule of a table. Columns are positions in the table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Rule {
    Check(CheckRule),
    Generated(GeneratedColumn),
    ForeignKey(ForeignKey),
    /// The WHERE clause of an index. Its arrangement holds all rows, and its tree those that
    /// [`Attribute::Computed`] selects.
    IndexPredicate {
        index: GlobalId,
        sql: String,
    },
    /// The column's values belong to a domain, a type of [`super::types`].
    Domain {
        column: usize,
        domain: GlobalId,
    },
    /// The order that an index was declared with, for introspection: for each key the bits of
    /// PostgreSQL's `indoption` (1: DESC, 2: NULLS FIRST).
    IndexOrder {
        index: GlobalId,
        options: Vec<u8>,
    },
    /// An attribute of a part of the table.
    Declared(DeclaredAttribute),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclaredAttribute {
    pub part: Part,
    pub with: Attribute,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    Table,
    Column(usize),
    Index(GlobalId),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Attribute {
    /// `fillfactor=70`
    Parameters(Vec<String>),
    Collation(String),
    /// The access method of an index.
    Method(String),
    /// The operator class of each key of an index; empty for that of its type.
    Classes(Vec<String>),
    /// The columns that an index includes.
    Included(Vec<usize>),
    /// An index of a view is UNIQUE: its keys are unique in every result of the view.
    Unique,
    /// The table has the rows of another system. Only its source writes it. From feature
    /// level 1 on.
    Upstream(UpstreamTable),
    /// The expressions and the WHERE clause of an index, in the form that the table engine
    /// evaluates. An index has one for each of its inverted keys. From feature level 3 on.
    Computed(Arc<ComputedIndex>),
    /// An index has an arrangement only while a maintained view reads that. From feature level 3 on.
    ArrangedOnDemand,
    /// The rows of a table or a webhook expire. From feature level 3 on.
    Ttl(Ttl),
    /// The settings of a source that has tables. From feature level 4 on.
    Source(Box<SourceSettings>),
    /// The index is that of an EXCLUDE constraint. From feature level 4 on.
    Exclusion(Exclusion),
    /// A collation that a user has created, and the built-in one with its order. From feature level 4 on.
    UserCollation(GlobalId, String),
}

/// A row is deleted so long after the time in its column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ttl {
    pub column: usize,
    pub months: u32,
    /// In addition to the months.
    pub us: u64,
}

impl Ttl {
    /// The columns by which expiry orders the rows. The table has an index on them, whose id is
    /// the table's own. A key without NULLs lets a batch end among rows of one time.
    pub fn order(self, table: &crate::Item) -> Vec<usize> {
        let columns = table.columns().unwrap_or_default();
        let keys = crate::item::keys_of(table)
            .iter()
            .filter(|key| key.columns.iter().all(|at| !columns[*at].nullable));
        let key = keys
            .min_by_key(|key| !key.kind.is_primary())
            .into_iter()
            .flat_map(|key| &key.columns);
        [self.column]
            .into_iter()
            .chain(key.copied().filter(|column| *column != self.column))
            .collect()
    }
}

/// A CHECK constraint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CheckRule {
    /// The constraint's OID.
    pub id: GlobalId,
    pub name: String,
    /// Canonical SQL of the condition.
    pub sql: String,
    /// The columns that it names, in the order in which it names them first.
    pub columns: Vec<usize>,
    pub no_inherit: bool,
    /// False for NOT VALID: rows that were there before may violate it.
    pub is_valid: bool,
}

/// `GENERATED ALWAYS AS (...) STORED`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GeneratedColumn {
    pub column: usize,
    /// Canonical SQL of the expression.
    pub sql: String,
}

/// A FOREIGN KEY constraint.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ForeignKey {
    /// The constraint's OID.
    pub id: GlobalId,
    pub name: String,
    pub columns: Vec<usize>,
    /// The referenced table; may be the table itself.
    pub references: GlobalId,
    /// The PRIMARY KEY or UNIQUE constraint or index of the referenced table.
    pub key: GlobalId,
    /// For each of `columns`, the referenced column: the columns of the key in any order.
    pub referenced: Vec<usize>,
    /// MATCH FULL: either all columns are NULL or none.
    pub match_full: bool,
    pub on_delete: Action,
    pub on_update: Action,
    /// The columns that SET NULL or SET DEFAULT changes on deletion, if not all of `columns`.
    pub set_columns: Vec<usize>,
    pub deferral: Deferral,
    /// False for NOT VALID.
    pub is_valid: bool,
}

/// The action on referencing rows when the referenced key is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

/// When a foreign key is checked: at the end of each statement, or at COMMIT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deferral {
    NotDeferrable,
    InitiallyImmediate,
    InitiallyDeferred,
}

impl Rule {
    /// An attribute of an index.
    pub fn of_index(index: GlobalId, with: Attribute) -> Rule {
        let part = Part::Index(index);
        Rule::Declared(DeclaredAttribute { part, with })
    }

    /// The OID and the name of a constraint.
    pub fn constraint(&self) -> Option<(GlobalId, &str)> {
        match self {
            Rule::Check(check) => Some((check.id, &check.name)),
            Rule::ForeignKey(key) => Some((key.id, &key.name)),
            Rule::Generated(_)
            | Rule::IndexPredicate { .. }
            | Rule::IndexOrder { .. }
            | Rule::Declared(_)
            | Rule::Domain { .. } => None,
        }
    }

    /// The rule as VALIDATE CONSTRAINT leaves it.
    #[must_use]
    pub fn validated(&self) -> Rule {
        let mut rule = self.clone();
        if let Rule::Check(CheckRule { is_valid, .. })
        | Rule::ForeignKey(ForeignKey { is_valid, .. }) = &mut rule
        {
            *is_valid = true;
        }
        rule
    }

    /// The index that the rule belongs to.
    pub fn index(&self) -> Option<GlobalId> {
        match self {
            Rule::IndexPredicate { index, .. }
            | Rule::IndexOrder { index, .. }
            | Rule::Declared(DeclaredAttribute {
                part: Part::Index(index),
                ..
            }) => Some(*index),
            Rule::Check(_)
            | Rule::Generated(_)
            | Rule::ForeignKey(_)
            | Rule::Domain { .. }
            | Rule::Declared(_) => None,
        }
    }

    /// The name of the constraint, if it is this one.
    pub fn name_mut(&mut self, wanted: &str) -> Option<&mut String> {
        let name = match self {
            Rule::Check(check) => &mut check.name,
            Rule::ForeignKey(key) => &mut key.name,
            Rule::Generated(_)
            | Rule::IndexPredicate { .. }
            | Rule::IndexOrder { .. }
            | Rule::Declared(_)
            | Rule::Domain { .. } => return None,
        };
        (*name == wanted).then_some(name)
    }

    /// The approximate encoded size.
    pub fn bytes(&self) -> usize {
        let sql = match self {
            Rule::Check(CheckRule { sql, .. })
            | Rule::Generated(GeneratedColumn { sql, .. })
            | Rule::IndexPredicate { sql, .. } => sql.len(),
            Rule::Declared(DeclaredAttribute {
                with: Attribute::Computed(index),
                ..
            }) => repr::codec::encode(0, index).len(),
            Rule::ForeignKey(_)
            | Rule::Domain { .. }
            | Rule::IndexOrder { .. }
            | Rule::Declared(_) => 0,
        };
        sql + 256
    }

    pub fn attribute(&self) -> Option<&Attribute> {
        let Rule::Declared(declared) = self else {
            return None;
        };
        Some(&declared.with)
    }

    pub fn as_ttl(&self) -> Option<Ttl> {
        let Rule::Declared(DeclaredAttribute {
            with: Attribute::Ttl(ttl),
            ..
        }) = self
        else {
            return None;
        };
        Some(*ttl)
    }

    pub fn as_upstream(&self) -> Option<&UpstreamTable> {
        let Rule::Declared(DeclaredAttribute {
            with: Attribute::Upstream(upstream),
            ..
        }) = self
        else {
            return None;
        };
        Some(upstream)
    }

    pub fn as_source_settings(&self) -> Option<&SourceSettings> {
        let Rule::Declared(DeclaredAttribute {
            with: Attribute::Source(settings),
            ..
        }) = self
        else {
            return None;
        };
        Some(settings)
    }

    pub fn as_foreign_key(&self) -> Option<&ForeignKey> {
        match self {
            Rule::ForeignKey(key) => Some(key),
            Rule::Check(_)
            | Rule::Generated(_)
            | Rule::IndexPredicate { .. }
            | Rule::IndexOrder { .. }
            | Rule::Declared(_)
            | Rule::Domain { .. } => None,
        }
    }

    /// A column and its domain.
    pub fn domain(&self) -> Option<(usize, GlobalId)> {
        match self {
            Rule::Domain { column, domain } => Some((*column, *domain)),
            Rule::Check(_)
            | Rule::Generated(_)
            | Rule::ForeignKey(_)
            | Rule::IndexPredicate { .. }
            | Rule::IndexOrder { .. }
            | Rule::Declared(_) => None,
        }
    }
}

/// The rules of all tables.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rules {
    /// Tables without rules have no entry.
    tables: OrdMap<GlobalId, Arc<Vec<Rule>>>,
    /// Referenced tables, each with a table that has foreign keys to it. Follows from `tables`.
    referrers: OrdSet<(GlobalId, GlobalId)>,
    /// The names of constraints, with their tables. Follows from `tables`.
    names: OrdSet<(String, GlobalId)>,
}

impl Rules {
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }

    /// The rules of a table.
    pub fn of(&self, table: GlobalId) -> &[Rule] {
        self.tables.get(&table).map_or(&[], |rules| &rules[..])
    }

    /// Where the rows of a table come from, if a source writes it.
    pub fn upstream_of(&self, table: GlobalId) -> Option<&UpstreamTable> {
        self.of(table).iter().find_map(Rule::as_upstream)
    }

    pub fn settings_of(&self, source: GlobalId) -> Option<&SourceSettings> {
        self.of(source).iter().find_map(Rule::as_source_settings)
    }

    pub fn ttl_of(&self, table: GlobalId) -> Option<Ttl> {
        self.of(table).iter().find_map(Rule::as_ttl)
    }

    /// The [planned expressions](Attribute::Computed) of an index of a table.
    pub fn computed_of(
        &self,
        table: GlobalId,
        index: GlobalId,
    ) -> impl Iterator<Item = &Arc<ComputedIndex>> {
        self.index_attributes(table, index)
            .filter_map(|with| match with {
                Attribute::Computed(computed) => Some(computed),
                _ => None,
            })
    }

    /// See [`Attribute::ArrangedOnDemand`].
    pub fn is_arranged_on_demand(&self, table: GlobalId, index: GlobalId) -> bool {
        self.index_attributes(table, index)
            .any(|with| *with == Attribute::ArrangedOnDemand)
    }

    pub(crate) fn index_attributes(
        &self,
        table: GlobalId,
        index: GlobalId,
    ) -> impl Iterator<Item = &Attribute> {
        self.of(table).iter().filter_map(move |rule| match rule {
            Rule::Declared(declared) if declared.part == Part::Index(index) => Some(&declared.with),
            _ => None,
        })
    }

    /// All tables that have rules.
    pub fn iter(&self) -> impl Iterator<Item = (GlobalId, &[Rule])> {
        self.tables
            .iter()
            .map(|(table, rules)| (*table, &rules[..]))
    }

    /// The domain of a column, if it has one.
    pub fn domain_of(&self, table: GlobalId, column: usize) -> Option<GlobalId> {
        let mut domains = self.of(table).iter().filter_map(Rule::domain);
        let found = domains.find(|(of, _)| *of == column);
        found.map(|(_, domain)| domain)
    }

    /// The foreign keys of a table.
    pub fn foreign_keys(&self, table: GlobalId) -> impl Iterator<Item = &ForeignKey> {
        self.of(table).iter().filter_map(Rule::as_foreign_key)
    }

    /// The foreign keys that refer to a table, with the tables that have them.
    pub fn references_to(&self, table: GlobalId) -> impl Iterator<Item = (GlobalId, &ForeignKey)> {
        let referrers = self.referrers.range((table, GlobalId(0))..);
        let referrers = referrers.take_while(move |(references, _)| *references == table);
        referrers.flat_map(move |(_, from)| {
            let keys = self.foreign_keys(*from);
            let keys = keys.filter(move |key| key.references == table);
            keys.map(|key| (*from, key))
        })
    }

    /// The tables that have foreign keys, in id order.
    pub fn referrers(&self) -> impl Iterator<Item = GlobalId> {
        let referrers = self.referrers.iter().map(|(_, table)| *table);
        referrers.collect::<BTreeSet<_>>().into_iter()
    }

    /// The tables that have a rule with this name.
    pub fn with_constraint(&self, name: &str) -> impl Iterator<Item = GlobalId> {
        let names = self.names.range((name.to_owned(), GlobalId(0))..);
        let names = names.take_while(move |(found, _)| found == name);
        names.map(|(_, table)| *table)
    }

    /// Whether foreign keys depend on columns of a table: on its own ones, or on those that others
    /// refer to.
    pub fn link_columns(&self, table: GlobalId, is_one: impl Fn(usize) -> bool) -> bool {
        let any = |columns: &[usize]| columns.iter().any(|column| is_one(*column));
        self.foreign_keys(table).any(|key| any(&key.columns))
            || self
                .references_to(table)
                .any(|(_, key)| any(&key.referenced))
    }

    /// Replaces the rules of a table.
    pub fn set(&mut self, table: GlobalId, rules: Vec<Rule>) {
        let before = self.tables.remove(&table).unwrap_or_default();
        for rule in before.iter() {
            if let Some(key) = rule.as_foreign_key() {
                self.referrers.remove(&(key.references, table));
            }
            if let Some((_, name)) = rule.constraint() {
                self.names.remove(&(name.to_owned(), table));
            }
        }
        for rule in &rules {
            if let Some(key) = rule.as_foreign_key() {
                self.referrers.insert((key.references, table));
            }
            if let Some((_, name)) = rule.constraint() {
                self.names.insert((name.to_owned(), table));
            }
        }
        if !rules.is_empty() {
            self.tables.insert(table, Arc::new(rules));
        }
    }
}
