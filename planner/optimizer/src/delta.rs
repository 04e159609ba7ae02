//! Views as a transaction sees them: their committed rows, plus the changes that its writes make.
//!
//! The change of a plan is derived from those of its tables. It has two parts without negative
//! multiplicities, so that `new = old + inserted - deleted`:
//!
//! | operator | its change |
//! |---|---|
//! | linear | the operator over its input's change |
//! | join | ΔA ⋈ new B, plus old A ⋈ ΔB |
//! | Reduce, TopK, Window | the new and the old result, for the keys in its input's change |
//!
//! So a group that the transaction has not touched costs a lookup. A touched one is recomputed, unless
//! it can be [adjusted](adjust) from the view's row.
//!
//! An expression may be evaluated for pairs of rows that never coexisted, and fail. The caller then
//! computes the view from its tables.

mod adjust;
mod page;

use crate::access::catalog::OptimizerCatalog;
use crate::optimize::select::calls_routine;
use crate::transform::dependent_joins::dependent_joins;
use crate::transform::facts::equal_is_identical;
use crate::transform::fuse::fuse;
use crate::transform::inline_views::{KeepViews, inline_views};
use crate::transform::scalars::null_safe;
use fault_injection::Bug;
use plan::mir::{Id, JoinImplementation};
use plan::{KnownFunc, Mir, ScalarExpr};
use planner::mir::time::reads_time;
use planner::mir::{boxed, expr, visit_scalars};
use planner::statement::changed_rows;
use repr::{GlobalId, ShardId};
use std::collections::{BTreeMap, BTreeSet};

pub use page::adjusted_page;

/// The most operators of a view, with its bindings expanded, and of its change.
const VIEW_OPERATORS_MAX: usize = 100;
const CHANGE_OPERATORS_MAX: usize = 600;

/// The relations that stand for the rows which the transaction has inserted into a table, and deleted
/// from it.
#[derive(Clone, Copy, Debug)]
pub struct ChangedTable {
    pub inserted: GlobalId,
    pub deleted: GlobalId,
}

/// Adds the changes of the `written` tables to the views that a plan reads. Returns the tables whose
/// changes it then reads, or `None` if the change of a view cannot be derived.
pub(crate) fn add_changes(
    mir: &mut Mir,
    written: &BTreeSet<ShardId>,
    catalog: &dyn OptimizerCatalog,
) -> Option<BTreeMap<ShardId, ChangedTable>> {
    let mut deriver = Deriver {
        catalog,
        written,
        tables: BTreeMap::new(),
    };
    let mut is_derived = true;
    mir.visit_mut_post(&mut |node| {
        if let Mir::Get {
            id: Id::Global(id), ..
        } = *node
            && is_outdated_view(id, written, catalog)
        {
            match deriver.view_with_changes(node) {
                Some(current) => *node = current,
                None => is_derived = false,
            }
        }
    });
    is_derived.then_some(deriver.tables)
}

/// The rows of an aggregation, from its `earlier` ones and the rows that its input has gained and lost since.
/// The plan fails if these do not decide a group.
pub fn adjusted_groups(aggregation: &Mir, [earlier, inserted, deleted]: [Mir; 3]) -> Option<Mir> {
    let mut change = Some(Change {
        inserted: vec![inserted],
        deleted: vec![deleted],
    });
    adjust::adjusted(&earlier, aggregation, &mut |_| change.take())
}

/// Whether the relation is a view over a written table.
pub(crate) fn is_outdated_view(
    id: GlobalId,
    written: &BTreeSet<ShardId>,
    catalog: &dyn OptimizerCatalog,
) -> bool {
    !written.is_empty() && catalog.stored(id).is_none() && !catalog.shards(id).is_disjoint(written)
}

/// The terms of a plan's change. It has none if the plan reads no written table.
#[derive(Default)]
struct Change {
    inserted: Vec<Mir>,
    deleted: Vec<Mir>,
}

impl Change {
    fn is_empty(&self) -> bool {
        self.inserted.is_empty() && self.deleted.is_empty()
    }

    fn map(self, mut f: impl FnMut(Mir) -> Mir) -> Change {
        let mut of_terms = |terms: Vec<Mir>| Vec::from_iter(union(terms).map(&mut f));
        Change {
            inserted: of_terms(self.inserted),
            deleted: of_terms(self.deleted),
        }
    }

    fn extend(&mut self, other: Change) {
        self.inserted.extend(other.inserted);
        self.deleted.extend(other.deleted);
    }

    fn terms(&self) -> impl Iterator<Item = &Mir> {
        self.inserted.iter().chain(&self.deleted)
    }

    fn applied_to(&self, old: &Mir) -> Mir {
        sum(old, &self.inserted, &self.deleted)
    }

    fn undone_in(&self, new: &Mir) -> Mir {
        sum(new, &self.deleted, &self.inserted)
    }
}

fn sum(rows: &Mir, plus: &[Mir], minus: &[Mir]) -> Mir {
    let minus = minus.iter().map(|term| Mir::Negate {
        input: boxed(term.clone()),
    });
    let terms = std::iter::once(rows).chain(plus).cloned().chain(minus);
    union(terms.collect()).expect("there is a term")
}

fn union(mut inputs: Vec<Mir>) -> Option<Mir> {
    match inputs.len() {
        0 | 1 => inputs.pop(),
        _ => Some(Mir::Union { inputs }),
    }
}

fn size(mir: &Mir) -> usize {
    let mut operators = 0;
    mir.visit(&mut |_| operators += 1);
    operators
}

struct Deriver<'a> {
    catalog: &'a dyn OptimizerCatalog,
    written: &'a BTreeSet<ShardId>,
    tables: BTreeMap<ShardId, ChangedTable>,
}

impl Deriver<'_> {
    fn view_with_changes(&mut self, committed: &Mir) -> Option<Mir> {
        let inlined = inline_views(committed.clone(), self.catalog, KeepViews::Nothing);
        let definition = dependent_joins(inlined.ok()?.0);
        let mut is_pure = !reads_time(&definition) && !definition.is_recursive();
        definition.visit(&mut |node| visit_scalars(node, &mut |e| is_pure &= !calls_routine(e)));
        let definition = is_pure.then(|| without_bindings(definition, &mut BTreeMap::new()));
        let definition = fuse(definition??);
        adjust::adjusted(committed, &definition, &mut |input| self.change(input))
            .or_else(|| Some(self.change(&definition)?.applied_to(committed)))
    }

    /// `new` gives the rows after the change.
    fn change(&mut self, new: &Mir) -> Option<Change> {
        let columns =
            |columns: &[usize]| Vec::from_iter(columns.iter().copied().map(ScalarExpr::Column));
        let change = match new {
            Mir::Get {
                id: Id::Global(table),
                ..
            } => self.change_of_table(*table, new)?,
            Mir::Constant { .. } => Change::default(),
            Mir::Project { input, .. }
            | Mir::Map { input, .. }
            | Mir::FlatMap { input, .. }
            | Mir::Filter { input, .. }
            | Mir::Barrier { input } => self.change(input)?.map(|term| over(new, term)),
            Mir::Negate { input } => {
                let Change { inserted, deleted } = self.change(input)?;
                Change {
                    inserted: deleted,
                    deleted: inserted,
                }
            }
            Mir::Union { inputs } => {
                let mut all = Change::default();
                for input in inputs {
                    all.extend(self.change(input)?);
                }
                all
            }
            Mir::Join { inputs, .. } => {
                let (mut all, mut join) = (Change::default(), new.clone());
                for (at, input) in inputs.iter().enumerate() {
                    let change = self.change(input)?;
                    let old = change.undone_in(input);
                    all.extend(change.map(|term| {
                        let mut join = join.clone();
                        *join.children_mut()[at] = term;
                        join
                    }));
                    if !Bug::DeltaJoinsNewRows.is_active() {
                        *join.children_mut()[at] = old;
                    }
                }
                all
            }
            Mir::Reduce {
                input, group_key, ..
            } => self.recomputed(new, input, group_key)?,
            Mir::TopK {
                input,
                group_key: key,
                ..
            }
            | Mir::Window {
                input,
                partition_key: key,
                ..
            } => self.recomputed(new, input, &columns(key))?,
            Mir::Threshold { .. }
            | Mir::Get { .. }
            | Mir::Let { .. }
            | Mir::ArrangeBy { .. }
            | Mir::Recursive { .. } => {
                let mut tables = new.depends_on().into_iter();
                let is_unchanged =
                    tables.all(|id| self.catalog.shards(id).is_disjoint(self.written));
                is_unchanged.then(Change::default)?
            }
        };
        (change.terms().map(size).sum::<usize>() <= CHANGE_OPERATORS_MAX).then_some(change)
    }

    fn change_of_table(&mut self, table: GlobalId, get: &Mir) -> Option<Change> {
        let shard = self.catalog.stored(table)?.shard;
        if !self.written.contains(&shard) {
            return Some(Change::default());
        }
        let [inserted, deleted] = changed_rows(self.tables.len()).ok()?;
        let known = self.tables.entry(shard);
        let ChangedTable { inserted, deleted } =
            *known.or_insert(ChangedTable { inserted, deleted });
        let rows = |id| Mir::Get {
            id: Id::Global(id),
            types: get.types(),
            keys: vec![],
        };
        Some(Change {
            inserted: vec![rows(inserted)],
            deleted: vec![rows(deleted)],
        })
    }

    /// The change of an operator that handles the rows of each `key` together.
    fn recomputed(&mut self, new: &Mir, input: &Mir, key: &[ScalarExpr]) -> Option<Change> {
        let change = self.change(input)?;
        if change.is_empty() {
            return Some(change);
        }
        let (types, arity) = (input.types(), input.arity());
        let mut equivalences = vec![];
        for (part, column) in key.iter().zip(arity..) {
            let ty = part.typ(&types);
            if !equal_is_identical(&ty.ty) && expr::as_call(part, KnownFunc::KeyCanonical).is_none()
            {
                return None;
            }
            let members = [part.clone(), ScalarExpr::Column(column)];
            equivalences.push(Vec::from(members.map(|member| match ty.nullable {
                true => null_safe(member, &ty.ty),
                false => member,
            })));
        }
        let touched = Mir::Reduce {
            input: boxed(union(change.terms().cloned().collect())?),
            group_key: key.to_vec(),
            aggregates: vec![],
        };
        let rows = Mir::Project {
            input: boxed(Mir::Join {
                inputs: vec![input.clone(), touched],
                equivalences,
                implementation: JoinImplementation::Unimplemented,
            }),
            outputs: (0..arity).collect(),
        };
        Some(Change {
            deleted: vec![over(new, change.undone_in(&rows))],
            inserted: vec![over(new, rows)],
        })
    }
}

/// An operator with another input.
fn over(operator: &Mir, input: Mir) -> Mir {
    let mut operator = operator.clone();
    *operator.children_mut()[0] = input;
    operator
}

/// The plan as a tree, in which each reader of a binding can get its own filters.
fn without_bindings(mut mir: Mir, bindings: &mut BTreeMap<u64, Mir>) -> Option<Mir> {
    match mir {
        Mir::Let { id, value, body } => {
            let value = without_bindings(*value, bindings)?;
            bindings.insert(id, value);
            without_bindings(*body, bindings)
        }
        Mir::Get {
            id: Id::Local(id), ..
        } => bindings.get(&id).cloned(),
        _ => {
            for child in mir.children_mut() {
                *child = without_bindings(child.take(), bindings)?;
            }
            (size(&mir) <= VIEW_OPERATORS_MAX).then_some(mir)
        }
    }
}
