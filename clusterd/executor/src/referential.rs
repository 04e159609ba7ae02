//! The end of a statement for its constraints: the actions of foreign keys, which may fire triggers, and then
//! the checks of [`crate::transaction::references`] and [`crate::transaction::exclusion`].

mod actions;

use crate::blocking::block_in_place_if;
use crate::transaction::deferrable_keys::check_statement_keys;
use crate::transaction::exclusion;
use crate::transaction::references::{check_deferred, check_owed, check_own_removals};
use actions::CallingAction;
use repr::Row;
use repr::error::Result;
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::transaction::Transaction;
use session::transaction::failure::Failure;
use session::transaction::references::noted::{FirstUses, RemovedKey};
use session::transaction::references::{KEYS_LISTED_MAX, Name, Side};
use std::collections::BTreeMap;

/// Ends a statement: carries out the actions of foreign keys and checks the keys that the
/// statement has referred to or removed.
pub async fn settle_references(
    attempt: &mut Attempt<'_>,
    point: &ReadPoint,
) -> Result<(), Failure> {
    check_statement_keys(attempt, point)?;
    let count = attempt.txn.references().noted().count();
    if count == 0 {
        return Ok(exclusion::check_noted(attempt, point)?);
    }
    let mut settling = Settling::new(attempt.txn);
    // In PostgreSQL the actions are triggers, so `pg_trigger_depth()` tells them from a client's statement.
    attempt.context.settings.count_trigger(true);
    let settle = async {
        while let Some(action) =
            block_in_place_if(count > KEYS_LISTED_MAX, || settling.go_on(attempt, point))?
        {
            Box::pin(action.run(attempt, point)).await?;
        }
        Ok(exclusion::check_noted(attempt, point)?)
    };
    let settled = settle.await;
    attempt.context.settings.count_trigger(false);
    settled
}

/// Checks the keys that were left to COMMIT.
pub async fn settle_deferred(attempt: &mut Attempt<'_>) -> Result<(), Failure> {
    let Some(point) = attempt.txn.snapshot().read_point().cloned() else {
        return Ok(());
    };
    settle_references(attempt, &point).await?;
    exclusion::check_due(attempt, None, false, &point)?;
    let deferred = attempt.txn.references_mut().take_deferred();
    Ok(check_deferred(attempt, deferred, &point)?)
}

/// The work of [`settle_references`] that is left.
struct Settling {
    /// The keys to check when all actions have run.
    owed: BTreeMap<(Side, Name), Vec<Row>>,
    written: BTreeMap<Name, FirstUses>,
    removed: BTreeMap<Name, Vec<RemovedKey>>,
}

impl Settling {
    fn new(txn: &Transaction) -> Settling {
        let noted = txn.references().noted();
        Settling {
            owed: BTreeMap::new(),
            written: if noted.removed.is_empty() {
                BTreeMap::new()
            } else {
                noted.referenced.clone()
            },
            removed: BTreeMap::new(),
        }
    }

    /// Works until the end, or until an action has BEFORE triggers that need the session.
    fn go_on(
        &mut self,
        attempt: &mut Attempt<'_>,
        point: &ReadPoint,
    ) -> Result<Option<CallingAction>, Failure> {
        loop {
            while let Some((name, keys)) = self.removed.pop_first() {
                let (left, calling) = actions::run_action(attempt, name, keys, point)?;
                self.owed
                    .entry((Side::Removed, name))
                    .or_default()
                    .extend(left);
                if calling.is_some() {
                    return Ok(calling);
                }
            }
            // Actions write rows, which may lead to further actions.
            if attempt.txn.references().noted().count() == 0 {
                check_owed(attempt, std::mem::take(&mut self.owed), point)?;
                return Ok(None);
            }
            check_own_removals(attempt, &self.written, point)?;
            let noted = attempt.txn.references_mut().take_noted();
            for (name, keys) in noted.referenced {
                self.owed
                    .entry((Side::Referenced, name))
                    .or_default()
                    .extend(keys.in_order());
            }
            self.removed = noted.removed;
        }
    }
}
