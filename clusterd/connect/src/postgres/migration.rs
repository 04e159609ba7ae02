//! Compares the tables of a source with the upstream catalog, and decides how they follow it. Pure.
//!
//! The *successor* of a table is the definition that it should have now. A table or a column follows
//! the upstream one that has its name, as the application's queries do. If none has, it follows the
//! one that has its OID or number, which was renamed then.
//!
//! A successor keeps the rows only if the catalog proves that they are still right. PostgreSQL
//! changes values without sending rows only when it rewrites a table, which gives the table another
//! file, and it then writes the column's row of `pg_attribute`. So a column is in doubt only if both
//! have changed. For example, `varchar(20)` to `varchar(200)` keeps the file, and VACUUM FULL keeps
//! the row, but `TYPE int USING n * 100` changes both.
//!
//! The stream may be far behind the catalog, and names columns only by name. So a successor that
//! keeps the rows remembers the earlier names, and no name may have belonged to two columns.

use std::collections::BTreeSet;

use catalog::source::tracking::{InitialValue, PostgresTracking, TrackedColumn};
use fault_injection::Bug;
use repr::SqlType;

use super::inspect::{FoundColumn, FoundTable};
use super::revision;
use super::source::{Column, Source, Table};
use crate::{Error, TableId};

/// Maximum number of changed tables that an error describes.
const CHANGES_NAMED_MAX: usize = 10;

/// The wishes of a statement for the successor of a table.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wishes<'a> {
    /// Take the columns that are new upstream.
    pub adds_columns: bool,
    /// Take these columns, each as text or not.
    pub added: &'a [(&'a str, bool)],
    /// Copy the table in any case.
    pub copies: bool,
    /// See [`PostgresTracking::copy_gives_way`].
    pub gives_way: bool,
    /// Know the table only by its present name from now on.
    pub forgets_names: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successor {
    /// Columns keep their places. An enum may have the type `text`: only the caller knows its type.
    pub table: Table,
    /// Why the table has to be copied again.
    pub copy_because: Option<String>,
}

impl Source {
    /// The published table that a table of the source follows now.
    ///
    /// # Errors
    /// [`Error::Changed`] if there is none.
    pub fn locate<'a>(
        &self,
        id: TableId,
        found: &'a [FoundTable],
    ) -> Result<&'a FoundTable, Error> {
        let table = &self.tables[&id];
        self.upstream_of(table, found)
            .map_err(|change| table.changed(id, change))
    }

    fn upstream_of<'a>(
        &self,
        table: &Table,
        found: &'a [FoundTable],
    ) -> Result<&'a FoundTable, String> {
        let mut namesakes = table
            .names()
            .filter_map(|(schema, name)| {
                found
                    .iter()
                    .find(|of| of.oid != table.oid && of.name == name && of.schema == schema)
            })
            .peekable();
        let has_namesake = namesakes.peek().is_some();
        if let Some(successor) = namesakes.find(|other| !self.follows(other)) {
            return Ok(successor);
        }
        let Some(same) = found.iter().find(|found| found.oid == table.oid) else {
            return Err("it was dropped or is not published any more".to_owned());
        };
        if !table.has_name_of(same) && self.tables.values().any(|other| other.has_name_of(same)) {
            Err(format!("it has replaced {}", same.full_name()))
        } else if same.has_lost_name && !has_namesake {
            Err("a table that is not published has taken its name".to_owned())
        } else {
            Ok(same)
        }
    }

    /// Whether a table of the source follows this one under its present name.
    fn follows(&self, found: &FoundTable) -> bool {
        let mut tables = self.tables.values();
        tables.any(|table| table.oid == found.oid && table.has_name_of(found))
    }

    /// Whether the tables are still published as they were.
    ///
    /// # Errors
    /// One for all tables that differ: a run that begins after it may take their state for the
    /// right one.
    pub fn check(&self, tables: &[FoundTable]) -> Result<(), Error> {
        let mut changed = self.tables.iter().filter_map(|(id, table)| {
            let change = match self.upstream_of(table, tables) {
                Ok(found) => table.difference(found)?,
                Err(change) => change,
            };
            Some((*id, table.full_name(), change))
        });
        let Some((id, table, mut change)) = changed.next() else {
            return Ok(());
        };
        let mut ids = vec![id];
        for (id, other, its_change) in changed {
            if ids.len() < CHANGES_NAMED_MAX {
                change += &format!("; so has {other}: {its_change}");
            }
            ids.push(id);
        }
        Err(Error::Changed { ids, table, change })
    }
}

impl FoundTable {
    /// As [`FoundTable::select`], for a table that follows migrations. It takes every type.
    ///
    /// # Errors
    /// If there is no column of a given name, or if the rows cannot be told apart.
    pub fn track(
        &self,
        as_text: &[&str],
        excluded: &[&str],
        wishes: Wishes<'_>,
    ) -> Result<Table, Error> {
        self.check_names(as_text.iter().chain(excluded).copied())?;
        let columns = self
            .columns
            .iter()
            .filter(|column| !excluded.contains(&&*column.name));
        let columns = columns.map(|column| Some((column, as_text.contains(&&*column.name))));
        let table = self.with_columns(&Vec::from_iter(columns), wishes)?;
        self.check_partitions()?;
        Ok(table)
    }

    /// The table for a new copy. A column is text or not, and `None` if it was dropped.
    fn with_columns(
        &self,
        wanted: &[Option<(&FoundColumn, bool)>],
        wishes: Wishes<'_>,
    ) -> Result<Table, Error> {
        let (columns, tracked): (Vec<_>, Vec<_>) = wanted
            .iter()
            .map(|column| match column {
                Some((found, is_text)) => found.tracked(*is_text),
                None => (Column::dropped(), TrackedColumn::default()),
            })
            .unzip();
        let ignored = self
            .columns
            .iter()
            .filter(|found| columns.iter().all(|column| column.number != found.number));
        let tracking = PostgresTracking {
            file: self.file,
            publication_altered_by: self.publication_altered_by,
            partitions: self.partitions.iter().map(|(of, _)| *of).collect(),
            columns: tracked,
            ignored: ignored.map(|of| (of.number, of.name.clone())).collect(),
            retired: BTreeSet::new(),
            stops_at_new_columns: wishes.adds_columns,
            copy_gives_way: wishes.gives_way,
            column_count: self.column_count,
            later_names: BTreeSet::new(),
        };
        Ok(Table {
            tracking: Some(tracking),
            ..self.table_of(columns)?
        })
    }
}

impl FoundColumn {
    fn tracked(&self, is_text: bool) -> (Column, TrackedColumn) {
        let ty = self.own_type().filter(|_| !is_text);
        let column = Column {
            name: self.name.clone(),
            number: self.number,
            ty: ty.unwrap_or(SqlType::Text),
            upstream_type: self.upstream_type,
            revision: None,
        };
        let labels = self.enumeration.as_ref().map(|ty| ty.labels.clone());
        let tracked = TrackedColumn {
            is_text,
            altered_by: self.altered_by,
            expression: self.revision.expression,
            labels: labels.unwrap_or_default(),
            earlier: BTreeSet::new(),
            initial: None,
        };
        (column, tracked)
    }
}

impl Table {
    fn has_name_of(&self, found: &FoundTable) -> bool {
        self.names()
            .any(|name| name == (&*found.schema, &*found.name))
    }

    /// A renamed table stays known by its old names, since a rebuilt table may yet take one.
    fn keep_names_of(&mut self, old: &Table) {
        let schema = std::mem::replace(&mut self.schema, old.schema.clone());
        let name = std::mem::replace(&mut self.name, old.name.clone());
        if let Some(tracking) = &mut self.tracking
            && (&schema, &name) != (&old.schema, &old.name)
        {
            let known = old.tracking.iter().flat_map(|of| of.later_names.clone());
            tracking.later_names.extend(known.chain([(schema, name)]));
        }
    }

    /// Describes how the upstream table has changed, if that matters.
    fn difference(&self, found: &FoundTable) -> Option<String> {
        let Some(tracking) = &self.tracking else {
            return revision::difference(self, found);
        };
        let wishes = Wishes {
            adds_columns: tracking.stops_at_new_columns,
            ..Wishes::default()
        };
        match self.successor(found, wishes) {
            Err(error) => Some(error.to_string()),
            Ok(Successor {
                table,
                copy_because,
            }) => copy_because.or_else(|| (table != *self).then(|| "it was altered".to_owned())),
        }
    }

    /// The definition that the table should have now. It equals this one if nothing has changed.
    ///
    /// # Errors
    /// If there is no column of a given name, or if the rows cannot be told apart.
    pub fn successor(&self, found: &FoundTable, wishes: Wishes<'_>) -> Result<Successor, Error> {
        found.check_names(wishes.added.iter().map(|(name, _)| *name))?;
        // A new partition has no identity until a second statement gives it one.
        if found
            .partitions_without_key
            .iter()
            .any(|of| of.has_identity)
        {
            found.check_partitions()?;
        }
        let mut fresh = found.with_columns(&self.next_columns(found, wishes), wishes)?;
        if found.oid == self.oid && !wishes.forgets_names {
            fresh.keep_names_of(self);
        }
        if BTreeSet::from_iter(&fresh.key) == BTreeSet::from_iter(&self.key) {
            fresh.key.clone_from(&self.key);
        }
        let kept = match &self.tracking {
            _ if wishes.copies || !wishes.added.is_empty() => {
                Err("its rows are in doubt".to_owned())
            }
            Some(tracking) => self.keeping_rows(tracking, fresh.clone(), found),
            None => revision::difference(self, found).map_or_else(|| Ok(fresh.clone()), Err),
        };
        Ok(match kept {
            Ok(table) => Successor {
                table,
                copy_because: None,
            },
            Err(reason) => Successor {
                table: fresh,
                copy_because: Some(reason),
            },
        })
    }

    /// The upstream column of each column here, and then the new ones.
    fn next_columns<'a>(
        &self,
        found: &'a FoundTable,
        wishes: Wishes<'_>,
    ) -> Vec<Option<(&'a FoundColumn, bool)>> {
        let is_same_table = found.oid == self.oid;
        let is_named = |found: &FoundColumn| self.columns.iter().any(|own| own.name == found.name);
        let follow = |(at, own): (usize, &Column)| {
            let renamed = || {
                let same = found.columns.iter().find(|of| of.number == own.number);
                same.filter(|same| is_same_table && !is_named(same))
            };
            let is_text = match &self.tracking {
                Some(tracking) => tracking.columns[at].is_text,
                // Below feature level 4, TEXT COLUMNS is not stored.
                None => own.ty == SqlType::Text && own.upstream_type.0 != SqlType::Text.oid(),
            };
            Some((found.column(&own.name).or_else(renamed)?, is_text))
        };
        let mut columns = Vec::from_iter(self.columns.iter().enumerate().map(follow));
        for other in &found.columns {
            if columns
                .iter()
                .flatten()
                .any(|(taken, _)| taken.number == other.number)
            {
                continue;
            }
            let is_it = |(number, name): &(i16, String)| {
                *name == other.name || is_same_table && *number == other.number
            };
            let is_new = self
                .tracking
                .as_ref()
                .is_some_and(|of| !of.ignored.iter().any(is_it));
            if let Some((_, is_text)) = wishes.added.iter().find(|(name, _)| *name == other.name) {
                columns.push(Some((other, *is_text && other.ty != Some(SqlType::Text))));
            } else if is_new && (wishes.adds_columns || found.key.contains(&other.name)) {
                columns.push(Some((other, false)));
            }
        }
        columns
    }

    /// Turns the table for a new copy into one that goes on with the rows, or says why it cannot.
    fn keeping_rows(
        &self,
        old: &PostgresTracking,
        mut next: Table,
        found: &FoundTable,
    ) -> Result<Table, String> {
        self.check_same_rows(old, &next, found)?;
        let mut new = next.tracking.take().expect("a tracked table");
        new.stops_at_new_columns &= old.stops_at_new_columns;
        new.copy_gives_way = old.copy_gives_way;
        new.retired.clone_from(&old.retired);
        let is_rewritten = old.file != new.file && !Bug::KeepsRewrittenValues.is_active();
        let is_gone = |number: i16| found.columns.iter().all(|of| of.number != number);
        let (mut drops, mut renames) = (false, false);
        for (number, name) in old.ignored.iter().filter(|of| !new.ignored.contains(of)) {
            new.retired.insert(name.clone());
            drops |= is_gone(*number);
        }
        let mut columns = next.columns.iter_mut().zip(&mut new.columns);
        for (before, (column, tracked)) in self.columns.iter().zip(&old.columns).zip(&mut columns) {
            if let Some(now) = found.column(&column.name) {
                renames |= before.0.name != column.name;
                keep_values(before, (column, tracked), now, is_rewritten)
                    .map_err(|change| format!("column {:?} {change}", now.name))?;
            } else if before.0.is_dropped() {
                column.clone_from(before.0);
            } else {
                drops = true;
                new.retired.extend(names_of(before).cloned());
            }
        }
        for (column, tracked) in columns {
            let now = found.column(&column.name).expect("a new column");
            // Each partition has its own value for old rows. After a drop, the new column may have
            // had the name of the dropped one. One that was not published before has values already.
            if !new.stops_at_new_columns
                || is_rewritten
                || now.number <= old.column_count
                || drops
                || found.is_partitioned
                || self.key.is_empty()
            {
                return Err(format!("column {:?} is new", column.name));
            }
            tracked.initial = Some(InitialValue(now.missing_value.clone()));
        }
        // Without a key, a row is found by all of its values.
        if drops && (renames || self.key.is_empty()) || has_ambiguous_name(&next.columns, &new) {
            return Err("columns were dropped or renamed".to_owned());
        }
        // Another file alone is not worth a change of the catalog: TRUNCATE may be frequent.
        let is_same = next.columns == self.columns
            && *old
                == PostgresTracking {
                    file: old.file,
                    ..new.clone()
                };
        next.tracking = Some(if is_same { old.clone() } else { new });
        Ok(next)
    }

    /// Checks that no row has come or gone without a message.
    fn check_same_rows(
        &self,
        old: &PostgresTracking,
        next: &Table,
        found: &FoundTable,
    ) -> Result<(), &'static str> {
        let is_known = |partition| old.partitions.binary_search(partition).is_ok();
        let (known, new): (Vec<_>, Vec<_>) =
            found.partitions.iter().partition(|(of, _)| is_known(of));
        if found.oid != self.oid {
            Err(revision::REPLACED)
        } else if (found.published_by, found.publication_altered_by)
            != (self.published_by, old.publication_altered_by)
        {
            Err("it was published anew")
        } else if next.key != self.key {
            Err("its key has other columns")
        } else if known.len() < old.partitions.len() && !Bug::KeepsDroppedPartition.is_active() {
            Err("a partition was detached, dropped or rewritten")
        } else if new.iter().any(|(_, began_empty)| !began_empty) {
            Err("a partition was attached")
        } else {
            Ok(())
        }
    }
}

/// Lets a column go on with its values. The error follows the column's name in a message.
fn keep_values(
    (old, was): (&Column, &TrackedColumn),
    (new, is): (&mut Column, &mut TrackedColumn),
    found: &FoundColumn,
    is_rewritten: bool,
) -> Result<(), &'static str> {
    if new.number != old.number {
        return Err("was replaced by another one");
    }
    if is.expression != was.expression {
        return Err("has another generation expression");
    }
    if is_rewritten && is.altered_by != was.altered_by {
        return Err("may have been rewritten");
    }
    if !was.labels.iter().all(|label| is.labels.contains(label)) {
        return Err("has other labels");
    }
    if new.upstream_type == old.upstream_type {
        new.ty = old.ty.clone();
    } else if !found.own_type().is_some_and(|ty| old.ty.widens_to(&ty)) {
        return Err("has another type");
    }
    (is.earlier, is.initial) = (was.earlier.clone(), was.initial.clone());
    if (&new.name, new.upstream_type) != (&old.name, old.upstream_type) {
        is.earlier.insert((old.name.clone(), old.upstream_type));
    }
    Ok(())
}

/// The names by which the stream may call a column.
fn names_of<'a>(
    (column, tracked): (&'a Column, &'a TrackedColumn),
) -> impl Iterator<Item = &'a String> {
    tracked
        .earlier
        .iter()
        .map(|(name, _)| name)
        .chain([&column.name])
}

fn has_ambiguous_name(columns: &[Column], tracking: &PostgresTracking) -> bool {
    let ignored = tracking.ignored.iter().map(|(_, name)| name);
    let mut taken = BTreeSet::from_iter(ignored.chain(&tracking.retired));
    let columns = columns.iter().zip(&tracking.columns);
    columns
        .filter(|(column, _)| !column.is_dropped())
        .flat_map(|column| BTreeSet::from_iter(names_of(column)))
        .any(|name| !taken.insert(name))
}
