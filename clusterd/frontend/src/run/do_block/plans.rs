//! The plans of a running DO statement: a loop plans each of its statements once.

use executor::prepare::{self, current_plan};
use plan::Finishing;
use planner::Variable;
use repr::error::Result;
use repr::{Row, SqlError, SqlType};
use session::Attempt;
use session::statement::compiled::Compiled;
use session::statement::prepared::{PlanScope, Prepared};
use session::statement::values_row::ValuesRow;
use std::collections::HashMap;
use std::sync::Arc;
use syntax::ast::Statement;
use syntax::parse::Parsed;

/// With more plans or casts, the cache is cleared. A loop refills it in its next iteration.
const PLANS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct StatementCache {
    /// By the address of the syntax tree, which the plan keeps alive.
    by_statement: HashMap<usize, CachedPlan>,
    /// By the OID of the value's type and the name of the wanted one.
    casts: HashMap<(u32, String), Arc<Parsed>>,
}

pub(super) struct CachedPlan {
    pub prepared: Arc<Prepared>,
    scope: PlanScope,
    /// The query as a function of the variables, if it reads and does nothing else.
    pub expression: Option<ValuesRow>,
}

impl StatementCache {
    /// The plan of a statement that has run with the same catalog and the same kinds of variables.
    pub fn get(
        &mut self,
        attempt: &mut Attempt<'_>,
        parsed: &Parsed,
        variables: &[Variable],
        values: &[(Row, SqlType)],
    ) -> Option<&CachedPlan> {
        let cached = self.by_statement.get_mut(&address(&parsed.statement))?;
        let point = attempt.txn.snapshot().read_point().cloned()?;
        let types = values.iter().map(|(_, ty)| ty);
        if !cached
            .scope
            .is_current(attempt.txn, attempt.txn.snapshot().view(&point).0.catalog())
            || *cached.prepared.source.variables != *variables
            || !types.eq(&cached.prepared.param_types)
        {
            return None;
        }
        // Any other plan is made again when it runs.
        if cached.prepared.scope.is_some() {
            // The caller plans it again after an error, and reports that.
            let current = current_plan(attempt, &cached.prepared, &point).ok()?;
            if !Arc::ptr_eq(&current, &cached.prepared) {
                cached.expression = expression(&current);
                cached.prepared = current;
            }
        }
        Some(cached)
    }

    /// Keeps the plan of a query or a DML statement that has just run.
    pub fn insert(&mut self, attempt: &Attempt<'_>, prepared: Arc<Prepared>) {
        let (None, Some(point)) = (
            prepared.compiled.plan(),
            attempt.txn.snapshot().read_point(),
        ) else {
            return;
        };
        // A large plan would hold memory that later statements may need.
        if prepared.memory.is_some() {
            return;
        }
        if self.by_statement.len() >= PLANS_MAX {
            self.by_statement.clear();
        }
        let cached = CachedPlan {
            scope: PlanScope::new(attempt.txn, attempt.txn.snapshot().view(point).0.catalog()),
            expression: expression(&prepared),
            prepared,
        };
        self.by_statement
            .insert(address(&cached.prepared.source.statement), cached);
    }

    /// The query that casts its parameter.
    pub fn cast(&mut self, attempt: &Attempt<'_>, from: &SqlType, to: &str) -> Result<Arc<Parsed>> {
        let key = (from.oid(), to.to_owned());
        if let Some(parsed) = self.casts.get(&key) {
            return Ok(Arc::clone(parsed));
        }
        let parsed = prepare::parse(attempt, &format!("SELECT CAST($1 AS {to})"))?.pop();
        let parsed = Arc::new(parsed.ok_or_else(|| SqlError::internal("a cast is no statement"))?);
        if self.casts.len() >= PLANS_MAX {
            self.casts.clear();
        }
        self.casts.insert(key, Arc::clone(&parsed));
        Ok(parsed)
    }
}

fn address(statement: &Arc<Statement>) -> usize {
    Arc::as_ptr(statement).addr()
}

fn expression(prepared: &Prepared) -> Option<ValuesRow> {
    let Compiled::Select(select) = &prepared.compiled else {
        return None;
    };
    let is_plain = prepared.scope.is_some()
        && !prepared.reads_catalog
        && select.effects.is_empty()
        && select.setting_params.is_none()
        && select.exec.depends_on.is_empty()
        && select.limit.is_none()
        && select.offset.is_none()
        && select.as_of.is_none()
        && *select.exec.finishing == Finishing::trivial(select.desc.arity());
    is_plain.then(|| ValuesRow::of(&select.exec)).flatten()
}
