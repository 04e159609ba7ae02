//! Records what functions have read from the catalog.
//!
//! After constant folding, a plan no longer shows that it depends on the catalog. And a statement that
//! has only looked up names, as in `nextval('s'::regclass)`, stays valid in any catalog in which they
//! mean the same.

use parking_lot::Mutex;
use plan::scalar::catalog_fns::{CatalogFns, FunctionPart, PrivilegeOf, RegKind, Visible};
use repr::{Datum, EnumType, SqlError};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A statement with more lookups depends on the whole catalog.
const LOOKUPS_MAX: usize = 100;

/// A name with the meaning that it had.
#[derive(Clone, Debug, PartialEq)]
pub enum NameLookup {
    Object {
        kind: RegKind,
        name: String,
        oid: Option<u32>,
    },
    SerialSequence {
        table: String,
        column: String,
        sequence: Option<String>,
    },
}

impl NameLookup {
    pub fn holds_in(&self, catalog: &dyn CatalogFns) -> bool {
        match self {
            NameLookup::Object { kind, name, oid } => catalog.lookup(*kind, name).ok() == *oid,
            NameLookup::SerialSequence {
                table,
                column,
                sequence,
            } => (catalog.serial_sequence(table, column)).is_ok_and(|now| now == *sequence),
        }
    }
}

#[derive(Debug, Default)]
pub struct CatalogReads {
    lookups: Mutex<Vec<NameLookup>>,
    has_other_reads: AtomicBool,
    changes_settings: AtomicBool,
}

impl CatalogReads {
    pub fn is_empty(&self) -> bool {
        !self.has_other_reads.load(Ordering::Relaxed) && self.lookups.lock().is_empty()
    }

    /// `None` if they do not describe all reads.
    pub fn lookups(&self) -> Option<Vec<NameLookup>> {
        let flags = [&self.has_other_reads, &self.changes_settings];
        let are_all = !flags.iter().any(|flag| flag.load(Ordering::Relaxed));
        are_all.then(|| self.lookups.lock().clone())
    }

    pub fn clear(&self) {
        self.lookups.lock().clear();
        self.has_other_reads.store(false, Ordering::Relaxed);
        self.changes_settings.store(false, Ordering::Relaxed);
    }

    /// Records a read that is no lookup of a name.
    pub(crate) fn add_other(&self) {
        self.has_other_reads.store(true, Ordering::Relaxed);
    }

    fn add(&self, lookup: impl FnOnce() -> NameLookup) {
        if self.has_other_reads.load(Ordering::Relaxed) {
            return;
        }
        let (lookup, mut lookups) = (lookup(), self.lookups.lock());
        if lookups.len() == LOOKUPS_MAX {
            self.add_other();
        } else if !lookups.contains(&lookup) {
            lookups.push(lookup);
        }
    }

    /// The same functions, which record their calls here.
    pub(super) fn track(self: &Arc<Self>, functions: Arc<dyn CatalogFns>) -> Arc<dyn CatalogFns> {
        let reads = Arc::clone(self);
        Arc::new(TrackedCatalogFunctions { functions, reads })
    }
}

#[derive(Debug)]
struct TrackedCatalogFunctions {
    functions: Arc<dyn CatalogFns>,
    reads: Arc<CatalogReads>,
}

impl TrackedCatalogFunctions {
    fn functions(&self) -> &dyn CatalogFns {
        self.reads.add_other();
        &*self.functions
    }
}

impl CatalogFns for TrackedCatalogFunctions {
    fn lookup(&self, kind: RegKind, name: &str) -> Result<u32, SqlError> {
        let found = self.functions.lookup(kind, name);
        self.reads.add(|| NameLookup::Object {
            kind,
            name: name.to_owned(),
            oid: found.as_ref().ok().copied(),
        });
        found
    }

    fn display(&self, kind: RegKind, oid: u32) -> Option<String> {
        self.functions().display(kind, oid)
    }

    fn is_visible(&self, kind: Visible, oid: u32) -> Option<bool> {
        self.functions().is_visible(kind, oid)
    }

    fn role_name(&self, oid: u32) -> Option<String> {
        self.functions().role_name(oid)
    }

    fn index_definition(&self, index: u32, column: i32, pretty: bool) -> Option<String> {
        self.functions().index_definition(index, column, pretty)
    }

    fn constraint_definition(&self, constraint: u32, pretty: bool) -> Option<String> {
        self.functions().constraint_definition(constraint, pretty)
    }

    fn trigger_definition(&self, trigger: u32, pretty: bool) -> Option<String> {
        self.functions().trigger_definition(trigger, pretty)
    }

    fn view_definition(&self, view: u32) -> Option<String> {
        self.functions().view_definition(view)
    }

    fn serial_sequence(&self, table: &str, column: &str) -> Result<Option<String>, SqlError> {
        let found = self.functions.serial_sequence(table, column);
        let found = found.inspect_err(|_| self.reads.add_other())?;
        self.reads.add(|| NameLookup::SerialSequence {
            table: table.to_owned(),
            column: column.to_owned(),
            sequence: found.clone(),
        });
        Ok(found)
    }

    fn rule_definition(&self, rule: u32) -> Option<String> {
        self.functions().rule_definition(rule)
    }

    fn function_part(&self, function: u32, part: FunctionPart) -> Option<String> {
        self.functions().function_part(function, part)
    }

    fn comment(&self, class: Option<&str>, object: u32, column: i32) -> Option<String> {
        self.functions().comment(class, object, column)
    }

    fn enum_type(&self, oid: u32) -> Option<Arc<EnumType>> {
        self.functions().enum_type(oid)
    }

    fn has_privilege(
        &self,
        of: PrivilegeOf<'_>,
        role: Option<Datum<'_>>,
        object: Datum<'_>,
        wanted: &str,
    ) -> Result<Option<bool>, SqlError> {
        self.functions().has_privilege(of, role, object, wanted)
    }

    fn default_privileges(&self, kind: &str, owner: u32) -> Option<Vec<String>> {
        self.functions().default_privileges(kind, owner)
    }

    fn setting(&self, name: &str) -> Option<String> {
        // Settings are not part of the catalog.
        self.functions.setting(name)
    }

    fn set(&self, name: &str, value: &str, local: bool) -> Result<(), SqlError> {
        // Later lookups may use another search path.
        self.reads.changes_settings.store(true, Ordering::Relaxed);
        self.functions.set(name, value, local)
    }
}
