//! The footprint of a query: for each table, conditions that all rows satisfy on which the answer
//! depends, and the columns that it uses of them. A transaction conflicts only with changes of these.
//!
//! Comparisons of columns with values move from the filters down to the tables, through every
//! operator whose output rows with a value in a column depend only on input rows with that value:
//! group keys, partitions, both sides of an equality in a join. Whatever is not understood is left
//! out, which only makes the footprint larger.
//!
//! A column is used if it reaches the result or any expression. Operators that compare whole rows,
//! if only to break ties, use all columns of their input.
//!
//! ```text
//! revenue = SELECT customer, sum(amount) AS total FROM orders WHERE paid GROUP BY customer
//! SELECT * FROM revenue WHERE customer = $1 AND total > 9
//! orders: customer = $1 AND paid; columns customer, amount, paid
//! ```
//!
//! A plan's footprint ends at the maintained views that it reads. Their definitions are followed
//! when a transaction first needs that, because most queries are not part of one that writes.

mod clause;
mod columns;

use crate::access::Params;
use crate::access::catalog::OptimizerCatalog;
use catalog::predicate::Predicate;
use clause::{Clause, as_column};
use columns::{Columns, of_input};
use plan::mir::Id;
use plan::{KnownFunc, Mir, ScalarExpr};
use planner::mir::expr;
use repr::{GlobalId, ShardId};
use std::sync::{Arc, OnceLock};

pub use columns::UsedColumns;

/// After this number of operators the query counts as reading its tables whole: each use of a
/// binding or a view is followed separately.
const VISITS_MAX: usize = 2_000;
/// The same for the depth of the search, which runs on the stack of a session.
const DEPTH_MAX: usize = 100;
/// Further conditions on one relation are left out.
const CLAUSES_MAX: usize = 16;

/// The reads of relations. `None` if there are too many.
type Reads<R> = Option<Arc<[RelationRead<R>]>>;

#[derive(Clone, Debug, PartialEq)]
struct RelationRead<R> {
    relation: R,
    /// Conditions that all hold.
    clauses: Vec<Clause>,
    columns: UsedColumns,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Footprint {
    relations: Reads<GlobalId>,
    tables: OnceLock<Reads<ShardId>>,
}

impl Footprint {
    pub fn of(mir: &Mir) -> Footprint {
        let mut search = Pushdown::default();
        let is_complete = search.visit(mir, vec![], (0..mir.arity()).collect(), &[], 0);
        Footprint {
            relations: is_complete.map(|()| search.reads.into()),
            tables: OnceLock::new(),
        }
    }

    /// The columns of a plan that reads nothing but this relation, once.
    pub fn columns_of_only_input(&self, relation: GlobalId) -> UsedColumns {
        match self.relations.as_deref() {
            Some([read]) if read.relation == relation => read.columns.clone(),
            Some(_) | None => UsedColumns::All,
        }
    }

    /// The rows and columns of tables that one execution reads; `None` if that is not known.
    /// `catalog` must be the plan's.
    pub fn bind(
        &self,
        catalog: &dyn OptimizerCatalog,
        params: Params<'_>,
    ) -> Option<Vec<(ShardId, Predicate, UsedColumns)>> {
        let tables = self.tables.get_or_init(|| self.through_views(catalog));
        let bound = tables.as_ref()?.iter().map(|read| {
            let clauses = read.clauses.iter().filter_map(|c| c.bind(params)).collect();
            (read.relation, Predicate { clauses }, read.columns.clone())
        });
        Some(bound.collect())
    }

    fn through_views(&self, catalog: &dyn OptimizerCatalog) -> Reads<ShardId> {
        let mut search = Pushdown {
            reads: self.relations.as_ref()?.to_vec(),
            visits: 0,
        };
        let mut tables = vec![];
        while let Some(read) = search.reads.pop() {
            let RelationRead {
                relation,
                mut clauses,
                columns,
            } = read;
            if let Some(stored) = catalog.stored(relation) {
                clauses.retain(|clause| clause.is_exact_for(&stored.types));
                tables.push(RelationRead {
                    relation: stored.shard,
                    clauses,
                    columns,
                });
            } else if let Some(definition) = catalog.definition(relation) {
                let definition = definition.ok()?;
                let columns = columns.below(definition.arity());
                search.visit(&definition, clauses, columns, &[], 0)?;
            } else {
                let whole = |relation| RelationRead {
                    relation,
                    clauses: vec![],
                    columns: UsedColumns::All,
                };
                tables.extend(catalog.shards(relation).into_iter().map(whole));
            }
        }
        Some(tables.into())
    }
}

#[derive(Default)]
struct Pushdown {
    reads: Vec<RelationRead<GlobalId>>,
    visits: usize,
}

/// The bindings in scope, the innermost last. That of a recursion has no value.
type Bindings<'m> = [(u64, Option<&'m Mir>)];

impl Pushdown {
    /// Notes the reads on which the `used` columns of those rows of `mir` depend that satisfy
    /// `clauses`.
    fn visit<'m>(
        &mut self,
        mir: &'m Mir,
        mut clauses: Vec<Clause>,
        used: Columns,
        scope: &Bindings<'m>,
        depth: usize,
    ) -> Option<()> {
        self.visits += 1;
        if self.visits > VISITS_MAX || depth > DEPTH_MAX {
            return None;
        }
        clauses.truncate(CLAUSES_MAX);
        let used = of_input(mir, used);
        let mut below = |input, clauses| self.visit(input, clauses, used.clone(), scope, depth + 1);
        match mir {
            Mir::Constant { .. } => Some(()),
            Mir::Get {
                id: Id::Global(id),
                types,
                ..
            } => {
                self.reads.push(RelationRead {
                    relation: *id,
                    clauses,
                    columns: UsedColumns::of(used, types.len()),
                });
                Some(())
            }
            Mir::Get {
                id: Id::Local(id), ..
            } => {
                let at = scope.iter().rposition(|(bound, _)| bound == id)?;
                (scope[at].1).map_or(Some(()), |value| {
                    self.visit(value, clauses, used, &scope[..at], depth + 1)
                })
            }
            Mir::Let { id, value, body } => {
                let scope = [scope, &[(*id, Some(&**value))]].concat();
                self.visit(body, clauses, used, &scope, depth + 1)
            }
            // Any row may lead to one that is wanted.
            Mir::Recursive { id, base, step, .. } => {
                let scope = [scope, &[(*id, None)]].concat();
                [(base, &scope[..scope.len() - 1]), (step, &scope[..])]
                    .into_iter()
                    .try_for_each(|(term, scope)| {
                        self.visit(term, vec![], (0..term.arity()).collect(), scope, depth + 1)
                    })
            }
            Mir::Project { input, outputs } => {
                below(input, moved(&clauses, |c| outputs.get(c).copied()))
            }
            Mir::Map { input, scalars } => {
                let arity = input.arity();
                let source = |mut c: usize| {
                    while c >= arity {
                        c = as_column(scalars.get(c - arity)?)?;
                    }
                    Some(c)
                };
                below(input, moved(&clauses, source))
            }
            Mir::FlatMap { input, .. } => {
                let arity = input.arity();
                below(input, moved(&clauses, |c| (c < arity).then_some(c)))
            }
            Mir::Filter { input, predicates } => {
                let conjuncts: Vec<_> = predicates.iter().flat_map(clause::conjuncts).collect();
                clauses.extend(
                    conjuncts
                        .iter()
                        .copied()
                        .filter_map(Clause::of)
                        .take(CLAUSES_MAX),
                );
                spread(
                    &mut clauses,
                    conjuncts
                        .iter()
                        .filter_map(|e| expr::as_call(e, KnownFunc::Eq)),
                );
                below(input, clauses)
            }
            Mir::Join {
                inputs,
                equivalences,
                ..
            } => {
                clauses.extend(
                    equivalences
                        .iter()
                        .filter_map(|class| Clause::of_equal(class)),
                );
                spread(&mut clauses, equivalences.iter().map(Vec::as_slice));
                let mut columns = 0..0;
                inputs.iter().try_for_each(|input| {
                    columns = columns.end..columns.end + input.arity();
                    let place = |c| columns.contains(&c).then(|| c - columns.start);
                    let used = used.iter().copied().filter_map(place).collect();
                    self.visit(input, moved(&clauses, place), used, scope, depth + 1)
                })
            }
            Mir::Reduce {
                input, group_key, ..
            } => below(input, moved(&clauses, |c| as_column(group_key.get(c)?))),
            Mir::TopK {
                input,
                group_key: key,
                ..
            }
            | Mir::Window {
                input,
                partition_key: key,
                ..
            } => below(input, moved(&clauses, |c| key.contains(&c).then_some(c))),
            Mir::Negate { input }
            | Mir::Threshold { input }
            | Mir::ArrangeBy { input, .. }
            | Mir::Barrier { input } => below(input, clauses),
            Mir::Union { inputs } => inputs
                .iter()
                .try_for_each(|input| below(input, clauses.clone())),
        }
    }
}

/// The clauses of which all columns have a place in an operator's input.
fn moved(clauses: &[Clause], place: impl Fn(usize) -> Option<usize>) -> Vec<Clause> {
    clauses.iter().filter_map(|c| c.moved(&place)).collect()
}

/// Repeats what is known of a column for the columns that are equal to it.
fn spread<'e>(clauses: &mut Vec<Clause>, classes: impl Iterator<Item = &'e [ScalarExpr]>) {
    let classes: Vec<Vec<usize>> = classes
        .map(|class| class.iter().filter_map(as_column).collect())
        .collect();
    // Each new clause is spread in its turn, which follows chains of equalities.
    let mut next = 0;
    while next < clauses.len() && clauses.len() < CLAUSES_MAX {
        for class in &classes {
            for to in class {
                let copy = clauses[next].moved(|c| class.contains(&c).then_some(*to));
                let copy = copy.filter(|copy| !clauses.contains(copy));
                clauses.extend(copy);
            }
        }
        next += 1;
    }
}
