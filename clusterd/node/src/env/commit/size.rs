//! The size of a transaction in the log, estimated without encoding it.

use catalog::predicate::{Predicate, RowSelection};
use catalog::rules::Rule;
use state::Txn;
use state::command::Check;

/// Approximate size of a transaction in an entry.
pub fn txn_bytes(txn: &Txn) -> usize {
    let writes: usize = txn
        .writes
        .iter()
        .flat_map(|w| &w.updates)
        .map(|(row, _)| row.byte_len() + 10)
        .sum();
    let catalog = txn.catalog_ops.iter().map(catalog_bytes).sum::<usize>();
    let checks = txn.checks.iter().map(check_bytes).sum::<usize>();
    256 + writes + catalog + checks
}

fn check_bytes(check: &Check) -> usize {
    let key = match check {
        Check::RowsUnchanged { predicates, .. } => return 48 + predicate_bytes(predicates),
        Check::ColumnsUnchanged { rows, columns, .. } => {
            let of_rows = match rows {
                RowSelection::Key { key, .. } => key.byte_len(),
                RowSelection::Matching(predicates) => predicate_bytes(predicates),
            };
            return 48 + of_rows + 3 * columns.len();
        }
        Check::Locks(locks) => return 24 * locks.len(),
        Check::Loaded(load) => {
            return load
                .forest
                .parts()
                .map(|part| 200 + part.first.len() + part.last.len())
                .sum();
        }
        Check::KeyKept { key, .. }
        | Check::KeyExists { key, .. }
        | Check::KeyUnchanged { key, .. } => Some(key),
        Check::KeyReferenced { key, .. } | Check::KeyRemoved { key, .. } => key.as_ref(),
        Check::ShardUnchanged { .. }
        | Check::RightsUnchanged { .. }
        | Check::SchemaNamed { .. }
        | Check::CatalogUnchanged { .. }
        | Check::SequenceUnchanged { .. }
        | Check::Proven(_)
        | Check::LocksHeld { .. } => None,
    };
    48 + key.map_or(0, |key| key.byte_len())
}

fn predicate_bytes(predicates: &[Predicate]) -> usize {
    let comparisons = predicates.iter().flat_map(Predicate::comparisons);
    comparisons.map(|c| 8 + c.value.byte_len()).sum()
}

fn catalog_bytes(op: &state::command::CatalogOp) -> usize {
    match op {
        state::command::CatalogOp::CreateItem(item)
        | state::command::CatalogOp::UpdateItem(item) => {
            item.create_sql.len() + item.plan().map_or(0, |p| p.bytes.len()) + 1024
        }
        state::command::CatalogOp::BeginReplan { next, .. } => next.plan.bytes.len() + 1024,
        state::command::CatalogOp::SetRules { rules, .. } => {
            1024 + rules.iter().map(Rule::bytes).sum::<usize>()
        }
        state::command::CatalogOp::WantReplans { items, .. } => {
            1024 + items.values().map(|why| why.len() + 16).sum::<usize>()
        }
        state::command::CatalogOp::Lock(request) => {
            let targets = request.choices.iter().flatten();
            64 + targets
                .map(|t| 64 + t.read.as_ref().map_or(0, |read| read.key.byte_len()))
                .sum::<usize>()
        }
        state::command::CatalogOp::Notify(sent) => 64 + sent.channel.len() + sent.payload.len(),
        state::command::CatalogOp::Unlock(state::lock::Unlock::Some(objects)) => {
            64 + objects.len() * 32
        }
        _ => 1024,
    }
}
