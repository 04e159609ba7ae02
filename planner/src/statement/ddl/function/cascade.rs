//! DROP cascades through functions: to the callers of dropped functions, and to functions that
//! depend on dropped objects.

use super::Affected;
use super::callers::{Caller, callers, object_name};
use crate::plans::{DropPlan, TableLoss};
use crate::statement::create_sql;
use catalog::{Catalog, Item, ItemKind};
use repr::{GlobalId, SqlError};
use std::collections::{BTreeMap, BTreeSet};
use syntax::error::unsupported_feature;

/// The callers that cannot stay, each with the dropped object that it needs.
pub(crate) struct Cascade(BTreeMap<Caller, GlobalId>);

impl Cascade {
    /// For dropping these items, with the functions and types of the plan.
    pub fn of(catalog: &Catalog, items: &[GlobalId], plan: &DropPlan) -> Cascade {
        let mut waiting: Vec<GlobalId> = items
            .iter()
            .chain(&plan.functions)
            .chain(&plan.types)
            .copied()
            .collect();
        let callers = callers(catalog, &Affected::by(catalog, waiting.iter().copied()));
        let (mut gone, mut lost) = (BTreeSet::new(), BTreeMap::new());
        while !waiting.is_empty() && !callers.is_empty() {
            while let Some(id) = waiting.pop() {
                if gone.insert(id) {
                    waiting.extend(catalog.dependents_of(id).map(|item| item.id));
                }
            }
            for (caller, bindings) in callers
                .iter()
                .filter(|(of, _)| !gone.contains(&of.object()))
            {
                if let Some(needed) = bindings.objects.intersection(&gone).next() {
                    lost.insert(*caller, *needed);
                    if let Caller::View(id) | Caller::Index(id) | Caller::Function(id) = caller {
                        waiting.push(*id);
                    }
                }
            }
        }
        Cascade(lost)
    }

    /// Adds the items and the UNIQUE indexes among them.
    pub fn add_ids(&self, items: &mut Vec<GlobalId>, keys: &mut Vec<GlobalId>) {
        for caller in self.0.keys() {
            if let Caller::View(id) | Caller::Index(id) = caller {
                items.push(*id);
            } else if let Caller::Key { id, .. } = caller {
                keys.push(*id);
            }
        }
    }

    /// The functions among them.
    pub fn functions(&self) -> impl Iterator<Item = GlobalId> {
        self.0
            .keys()
            .filter(|caller| matches!(caller, Caller::Function(_)))
            .map(|caller| caller.object())
    }

    /// Adds the lines of the error without CASCADE, and of the notice with it.
    pub fn describe(
        &self,
        catalog: &Catalog,
        blocked: &mut Vec<String>,
        cascaded: &mut Vec<String>,
    ) {
        for (caller, needed) in &self.0 {
            let name = caller.name(catalog);
            blocked.push(format!(
                "{name} depends on {}",
                object_name(catalog, *needed)
            ));
            cascaded.push(name);
        }
    }

    /// Adds the others to a plan that has its losses.
    pub fn complete(&self, catalog: &Catalog, plan: &mut DropPlan) -> Result<(), SqlError> {
        for caller in self.0.keys() {
            match *caller {
                Caller::View(_) | Caller::Index(_) | Caller::Key { .. } => {}
                Caller::Function(id) => {
                    plan.functions.insert(id);
                }
                Caller::Check { table, id } => {
                    if plan.losses.iter().all(|loss| loss.table != table) {
                        plan.losses.push(TableLoss {
                            table,
                            item: None,
                            rules: catalog.rules.of(table).to_vec(),
                        });
                    }
                    for loss in &mut plan.losses {
                        loss.rules
                            .retain(|rule| rule.constraint().is_none_or(|(of, _)| of != id));
                    }
                }
                Caller::Default { table, column } => drop_default(catalog, table, column, plan),
                Caller::Generated { .. } | Caller::Domain(_) => {
                    let what =
                        format!("dropping a function together with {}", caller.name(catalog));
                    return Err(unsupported_feature(what).with_hint("Drop or alter that first."));
                }
            }
        }
        Ok(())
    }
}

fn drop_default(catalog: &Catalog, table: GlobalId, column: usize, plan: &mut DropPlan) {
    if plan.updates.iter().all(|item| item.id != table) {
        // Updates are applied after the loss of a key.
        let left = plan
            .losses
            .iter()
            .find(|loss| loss.table == table)
            .and_then(|loss| loss.item.clone());
        plan.updates
            .extend(left.or_else(|| catalog.item(table).map(|item| Item::clone(item))));
    }
    for item in plan.updates.iter_mut().filter(|item| item.id == table) {
        if let ItemKind::Table(table) = &mut item.kind {
            table.defaults.retain(|default| default.column != column);
        }
        item.create_sql = create_sql(catalog, item);
    }
}
