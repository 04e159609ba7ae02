//! BEGIN, COMMIT, SAVEPOINT and their like: applications send them with every few statements, and
//! they depend on nothing.

use crate::statement::prepared::Prepared;
use crate::transaction::controls_transaction;
use std::sync::Arc;

/// How many texts a session keeps. Names of savepoints are often numbered.
const KEPT: usize = 8;
const TEXT_BYTES_MAX: usize = 100;

/// The plans of a session's last such statements, by text.
#[derive(Default)]
pub struct ControlPlans(Vec<(Box<str>, Arc<Prepared>)>);

impl ControlPlans {
    pub fn get(&self, sql: &str) -> Option<Arc<Prepared>> {
        let sql = sql.trim();
        let text = sql.strip_suffix(';').unwrap_or(sql);
        let mut plans = self.0.iter();
        let (_, found) = plans.find(|(known, _)| **known == *text)?;
        Some(Arc::clone(found))
    }

    /// Keeps the plan if the statement is one of them. `text` is all of it.
    pub fn keep(&mut self, text: &str, prepared: &Arc<Prepared>) {
        let is_control = controls_transaction(&prepared.source.statement);
        // A client may declare parameters for any statement.
        let is_plain = is_control && prepared.param_types.is_empty();
        if !is_plain || text.len() > TEXT_BYTES_MAX || self.get(text).is_some() {
            return;
        }
        if self.0.len() == KEPT {
            self.0.remove(0);
        }
        self.0.push((text.trim().into(), Arc::clone(prepared)));
    }
}
