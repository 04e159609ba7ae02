//! Planned statements, and the prepared statements of a session, which have names.

use crate::context::NameLookup;
use crate::secrecy;
use crate::statement::calls::RoutineCalls;
use crate::statement::compiled::Compiled;
use crate::transaction::Transaction;
use catalog::Catalog;
use parking_lot::Mutex;
use plan::memory::{Charge, MemoryAccount, Reservation};
use planner::routine::RoutineScope;
use planner::statement::rights::AppliedPolicies;
use planner::statement::rights::Needs;
use repr::error::Result;
use repr::{Datum, PgTimestamp, RelationDesc, RowArena, ShardId, SqlError, SqlState, SqlType};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, Weak};
use syntax::ast::Statement;
use syntax::ast::clauses::Clauses;
use system_catalog::table::Table;

/// A statement that can be planned.
#[derive(Clone, Debug)]
pub struct Source {
    pub text: Arc<str>,
    pub statement: Arc<Statement>,
    pub clauses: Clauses,
    /// Parameter types that were declared by the client or follow from literals; `None`: inferred.
    pub declared: Vec<Option<SqlType>>,
    /// The names that the statement has from the routine in which it stands.
    pub scope: Option<Arc<RoutineScope>>,
    /// The statement's id in `pg_stat_statements`, from its first execution on.
    pub query_id: OnceLock<i64>,
}

impl Source {
    pub fn new(
        statement: Arc<Statement>,
        clauses: Clauses,
        text: &str,
        declared: Vec<Option<SqlType>>,
    ) -> Source {
        Source {
            text: Arc::from(text),
            statement,
            clauses,
            declared,
            scope: None,
            query_id: OnceLock::new(),
        }
    }
}

/// A parsed and planned statement.
#[derive(Debug)]
pub struct Prepared {
    pub source: Source,
    pub param_types: Vec<SqlType>,
    /// Result columns; `None` for a statement without rows.
    pub desc: Option<Arc<RelationDesc>>,
    pub compiled: Compiled,
    pub calls: RoutineCalls,
    /// The privileges that it needs. Its role had them when it was planned.
    pub needs: Needs,
    pub policies: AppliedPolicies,
    /// Planning or running it looks up names or OIDs in the catalog, so the result is valid for one
    /// catalog version only.
    pub reads_catalog: bool,
    /// The names that functions have looked up during planning; `None` if they have read more.
    pub lookups: Option<Vec<NameLookup>>,
    /// A notice about the text, which each execution sends.
    pub advice: Option<&'static str>,
    /// The client may have been sent the result columns of this prepared statement: they must not
    /// change.
    pub promised: bool,
    /// Catalog version for which it was planned; at another version it is planned again.
    pub catalog_version: u64,
    /// Where it may run again whatever that version is: `now()` and the transaction's own DDL are
    /// the same there.
    pub scope: Option<PlanScope>,
    /// Hash of the names and settings that the plan depends on.
    pub context: u64,
    /// Version of the set of usable indexes, see [`node::lead::BuiltIndexes`].
    pub indexes_version: u64,
    /// A time at which the tables that it reads were [complete](state::completeness).
    pub complete_from: AtomicU64,
    /// A large plan's reservation of its session's memory.
    pub memory: Option<Reservation>,
    pub after_writes: PlansAfterWrites,
}

/// Further plans of a statement, for transactions that have written to some of its tables.
#[derive(Debug, Default)]
pub struct PlansAfterWrites(Mutex<Vec<(BTreeSet<ShardId>, Arc<Prepared>)>>);

impl PlansAfterWrites {
    const COUNT_MAX: usize = 4;

    pub fn get(&self, written: &BTreeSet<ShardId>) -> Option<Arc<Prepared>> {
        let plans = self.0.lock();
        let (_, plan) = plans.iter().find(|(of, _)| of == written)?;
        Some(Arc::clone(plan))
    }

    /// Keeps a small plan that is valid for more than one execution.
    pub fn offer(&self, written: BTreeSet<ShardId>, plan: &Arc<Prepared>) {
        if plan.memory.is_none() && plan.catalog_version != u64::MAX {
            let mut plans = self.0.lock();
            plans.retain(|(of, _)| *of != written);
            plans.insert(0, (written, Arc::clone(plan)));
            plans.truncate(Self::COUNT_MAX);
        }
    }
}

/// A transaction block, for as long as the catalog that it sees stays the same.
#[derive(Debug)]
pub struct PlanScope {
    started: Option<PgTimestamp>,
    /// Not its version, which ROLLBACK TO lets a transaction reach twice.
    catalog: Weak<Catalog>,
}

impl PlanScope {
    pub fn new(txn: &Transaction, catalog: &Arc<Catalog>) -> PlanScope {
        PlanScope {
            started: txn.status().started(),
            catalog: Arc::downgrade(catalog),
        }
    }

    pub fn is_current(&self, txn: &Transaction, catalog: &Arc<Catalog>) -> bool {
        txn.status().started().is_some()
            && self.started == txn.status().started()
            && std::ptr::eq(self.catalog.as_ptr(), Arc::as_ptr(catalog))
    }
}

impl Prepared {
    /// Whether the statement is an INSERT that needs no read point: it reads no rows, and its
    /// values do not depend on the catalog.
    pub fn is_blind_insert(&self) -> bool {
        self.compiled.is_blind_insert() && !self.reads_catalog && self.calls == RoutineCalls::None
    }

    /// Checks that a new plan for the statement has the parameters and result columns that the
    /// client knows.
    ///
    /// # Errors
    /// 0A000, as in PostgreSQL, if parameter types or the names or types of columns differ.
    pub fn check_promise(&self, again: &Prepared) -> Result<()> {
        let same_columns = match (&self.desc, &again.desc) {
            (None, None) => true,
            (Some(old), Some(new)) => {
                old.names == new.names
                    && old
                        .types
                        .iter()
                        .map(|column| &column.ty)
                        .eq(new.types.iter().map(|column| &column.ty))
            }
            (None, Some(_)) | (Some(_), None) => false,
        };
        if !self.promised || self.param_types == again.param_types && same_columns {
            return Ok(());
        }
        // Drivers recognize this routine name and prepare the statement again.
        Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cached plan must not change result type",
        )
        .with_routine("RevalidateCachedQuery"))
    }

    /// The empty query string.
    pub fn empty() -> Self {
        let nothing = planner::Plan::NoOp {
            tag: String::new(),
            notices: vec![],
        };
        Prepared {
            source: Source::new(
                Statement::Rollback { chain: false }.into_shared(),
                Clauses::default(),
                "",
                vec![],
            ),
            param_types: vec![],
            desc: None,
            compiled: Compiled::Plan(Arc::new(nothing)),
            calls: RoutineCalls::None,
            needs: Needs::default(),
            policies: AppliedPolicies::default(),
            reads_catalog: false,
            advice: None,
            promised: true,
            catalog_version: 0,
            scope: None,
            context: 0,
            indexes_version: 0,
            complete_from: AtomicU64::new(0),
            memory: None,
            lookups: None,
            after_writes: PlansAfterWrites::default(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.source.text.is_empty()
    }

    /// Whether the statement ends the transaction block, and with it all portals.
    pub fn ends_block(&self) -> bool {
        let ends = matches!(
            &*self.source.statement,
            Statement::Commit { .. } | Statement::Rollback { .. }
        );
        ends && !self.is_empty()
    }
}

/// Maximum number of prepared statements, of portals, and of cursors in one session. Unnamed ones
/// do not count: without them a client could not run anything.
pub const NAMED_OBJECTS_MAX: usize = 10_000;

/// The prepared statements of a session, by name. The unnamed one has the empty name.
#[derive(Default)]
pub struct Statements {
    by_name: BTreeMap<String, Arc<Prepared>>,
    /// How the named ones were made, and the memory that they take.
    made: BTreeMap<String, (StatementOrigin, Charge)>,
}

/// When and how a statement was prepared, for `pg_prepared_statements`.
pub struct StatementOrigin {
    pub at: PgTimestamp,
    /// The text of PREPARE; `None` if the client has prepared it by the protocol.
    pub by: Option<Arc<str>>,
}

impl Statements {
    pub fn get(&self, name: &str) -> Result<Arc<Prepared>> {
        self.by_name.get(name).cloned().ok_or_else(|| {
            let what = if name.is_empty() {
                "unnamed prepared statement".to_owned()
            } else {
                format!("prepared statement \"{name}\"")
            };
            SqlError::new(
                SqlState::INVALID_SQL_STATEMENT_NAME,
                format!("{what} does not exist"),
            )
        })
    }

    pub fn find(&self, name: &str) -> Option<&Arc<Prepared>> {
        self.by_name.get(name)
    }

    /// Adds a statement, or replaces the one of this name.
    pub fn set(&mut self, name: String, prepared: Arc<Prepared>) {
        self.by_name.insert(name, prepared);
    }

    /// Adds a statement that has a name.
    pub fn add(
        &mut self,
        name: String,
        prepared: Arc<Prepared>,
        made: StatementOrigin,
        account: &Arc<MemoryAccount>,
    ) -> Result<()> {
        let Source {
            text, statement, ..
        } = &prepared.source;
        let plan_bytes = match prepared.memory {
            Some(_) => 0,
            None => prepared.compiled.bytes(),
        };
        let bytes = name.len() + text.len() + statement.bytes() + plan_bytes;
        self.made
            .insert(name.clone(), (made, account.charge(bytes)?));
        self.set(name, prepared);
        Ok(())
    }

    /// The rows of `pg_prepared_statements`.
    pub fn list(&self, table: &mut Table) {
        for (name, prepared) in &self.by_name {
            let Some((made, _)) = self.made.get(name) else {
                continue;
            };
            let arena = RowArena::new();
            let types = prepared.param_types.iter();
            let types: Vec<Datum<'_>> = types.map(|ty| Datum::Oid(ty.oid())).collect();
            let types = arena.make_datum(|packer| packer.push_list(&types));
            let text = made.by.as_deref().unwrap_or(&prepared.source.text);
            table.add(&[
                ("name", Datum::String(name)),
                ("statement", Datum::String(secrecy::stored(text))),
                ("prepare_time", Datum::TimestampTz(made.at)),
                ("parameter_types", types),
                ("from_sql", Datum::Bool(made.by.is_some())),
            ]);
        }
    }

    /// Fails if there is a statement of this name (42P05), or if there are too many (53400).
    pub fn check_new(&self, name: &str) -> Result<()> {
        if self.by_name.contains_key(name) {
            let message = format!("prepared statement \"{name}\" already exists");
            return Err(SqlError::new(
                SqlState::DUPLICATE_PREPARED_STATEMENT,
                message,
            ));
        }
        if self.by_name.len() >= NAMED_OBJECTS_MAX {
            Err(SqlError::new(
                SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                "too many prepared statements",
            )
            .with_hint("DEALLOCATE those that are not needed."))
        } else {
            Ok(())
        }
    }

    /// Replaces a statement by its new plan, so that the next run need not plan again.
    pub fn renew(&mut self, old: &Arc<Prepared>, new: &Arc<Prepared>) {
        // This plan is only valid for one execution.
        if new.catalog_version != u64::MAX {
            self.by_name
                .values_mut()
                .filter(|kept| Arc::ptr_eq(kept, old))
                .for_each(|kept| *kept = Arc::clone(new));
        }
    }

    /// Returns whether the statement existed.
    pub fn remove(&mut self, name: &str) -> bool {
        self.made.remove(name);
        self.by_name.remove(name).is_some()
    }

    pub fn clear(&mut self) {
        self.by_name.clear();
        self.made.clear();
    }
}
