//! Proves that some columns of a relation are a key, by functional dependencies.
//!
//! The keys that the optimizer stores with a view come from its plan, in which outer joins and
//! subqueries have become unions. This proof reads the query as it was written. No plan relies on it.
//!
//! Take any two rows of the result. A `Fact` says that they agree in something: in a value, NULL
//! being equal to NULL, or in the row of an input that they come from. Each operator adds implications
//! between facts. The columns are a key if their agreement implies that the two rows are one.
//!
//! ```text
//! SELECT p.id, u.name FROM posts p LEFT JOIN users u ON u.id = p.author
//!
//! same p.id => same post => same p.author, and both or neither have a match
//!           => same u.id => same user => same row of the join
//! ```
//!
//! An operator without a rule adds no implications, so a key may stay unproven.

use std::collections::{BTreeMap, BTreeSet};

use super::stored::resolve_view;
use crate::hir::{Hir, HirScalar, JoinKind};
use crate::names::item_desc;
use catalog::{Catalog, Item};
use plan::{KnownFunc, WindowFunc};
use repr::Datum;

/// Views and WITH queries are expanded at each use, so their number could grow exponentially.
const EXPANSIONS_MAX: usize = 200;
/// Deeper operators are not examined, which bounds the stack.
const DEPTH_MAX: usize = 200;
const EQUALITIES: [&str; 2] = ["eq", "bpchareq"];
/// Casts whose results are equal only if their arguments are.
const WIDENING_CASTS: [&str; 6] = [
    "cast_int2_to_int4",
    "cast_int2_to_int8",
    "cast_int4_to_int8",
    "cast_int2_to_numeric",
    "cast_int4_to_numeric",
    "cast_int8_to_numeric",
];

/// Whether no two rows of a relation can have equal values in these columns.
pub fn is_unique_key(catalog: &Catalog, relation: &Item, columns: &[usize]) -> bool {
    let desc = item_desc(relation).unwrap_or_default();
    let mut proof = KeyProof {
        catalog,
        implications: vec![],
        fact_count: 0,
        bindings: BTreeMap::new(),
        expansions: 0,
        depth: 0,
    };
    let rows = proof.stored(Some(relation), desc.arity(), &desc.keys);
    proof.follows(rows.values(columns), rows.same_row)
}

/// Facts are numbered in the order of their creation.
type Fact = usize;

struct Implication {
    premises: Vec<Fact>,
    conclusion: Fact,
}

#[derive(Clone)]
struct ColumnFacts {
    equal: Fact,
    /// Stronger than `equal`: a function can tell 1.0 from 1.00.
    identical: Fact,
    /// All possible values, if they are literal strings, integers or Booleans.
    literals: Option<Vec<String>>,
}

struct RelationFacts {
    same_row: Fact,
    columns: Vec<ColumnFacts>,
}

impl RelationFacts {
    fn values(&self, columns: &[usize]) -> Vec<Fact> {
        let columns = columns.iter().filter_map(|at| self.columns.get(*at));
        columns.map(|column| column.equal).collect()
    }
}

struct KeyProof<'a> {
    catalog: &'a Catalog,
    implications: Vec<Implication>,
    fact_count: usize,
    /// The WITH queries of the current view.
    bindings: BTreeMap<u64, Hir>,
    expansions: usize,
    depth: usize,
}

impl KeyProof<'_> {
    fn follows(&self, given: Vec<Fact>, goal: Fact) -> bool {
        let mut known = BTreeSet::from_iter(given);
        let mut open = Vec::from_iter(&self.implications);
        loop {
            plan::budget::checkpoint();
            let count = open.len();
            open.retain(|implication| {
                let applies = implication.premises.iter().all(|fact| known.contains(fact));
                known.extend(applies.then_some(implication.conclusion));
                !applies
            });
            if open.len() == count {
                return known.contains(&goal);
            }
        }
    }

    fn relation(&mut self, hir: &Hir) -> RelationFacts {
        plan::budget::checkpoint();
        if self.depth == DEPTH_MAX {
            return self.opaque(hir.arity());
        }
        self.depth += 1;
        let rows = self.operator(hir);
        self.depth -= 1;
        rows
    }

    fn operator(&mut self, hir: &Hir) -> RelationFacts {
        match hir {
            Hir::Constant { rows, types } if rows.len() <= 1 => {
                self.stored(None, types.len(), &[vec![]])
            }
            Hir::Get { id, types, keys } => {
                let item = self.catalog.item(*id).map(|item| &**item);
                self.stored(item, types.len(), keys)
            }
            Hir::Let { id, value, body } => {
                self.bindings.insert(*id, Hir::clone(value));
                self.relation(body)
            }
            Hir::LocalGet { id, types } => {
                let value = self.may_expand().then(|| self.bindings.get(id).cloned());
                match value.flatten() {
                    Some(value) => self.relation(&value),
                    None => self.opaque(types.len()),
                }
            }
            Hir::Barrier { input } => self.relation(input),
            Hir::Project { input, outputs } => {
                let mut rows = self.relation(input);
                rows.columns = outputs.iter().map(|at| rows.columns[*at].clone()).collect();
                rows
            }
            Hir::Map { input, scalars } => {
                let mut rows = self.relation(input);
                let added = self.scalars(scalars, &rows.columns);
                rows.columns.extend(added);
                rows
            }
            Hir::Filter { input, predicates } => {
                let rows = self.relation(input);
                self.assume(predicates, &rows.columns);
                rows
            }
            Hir::Join {
                left,
                right,
                on,
                kind,
                lateral,
            } => self.join([left, right], on, *kind, *lateral),
            Hir::Reduce {
                input,
                group_key,
                aggregates,
                global: _,
            } => {
                let rows = self.relation(input);
                let key = self.scalars(group_key, &rows.columns);
                self.grouped(key, aggregates.len())
            }
            Hir::Distinct { input } => {
                let rows = self.relation(input);
                self.grouped(rows.columns, 0)
            }
            Hir::TopK {
                input,
                group_key,
                limit,
                ..
            } => {
                let rows = self.relation(input);
                if limit.as_ref().is_some_and(is_one) {
                    self.imply(rows.values(group_key), rows.same_row);
                }
                rows
            }
            Hir::Window {
                input,
                partition_key,
                functions,
                ..
            } => {
                let mut rows = self.relation(input);
                for function in functions {
                    let column = self.column_of(rows.same_row);
                    if function.func == WindowFunc::RowNumber {
                        let mut key = rows.values(partition_key);
                        key.push(column.equal);
                        self.imply(key, rows.same_row);
                    }
                    rows.columns.push(column);
                }
                rows
            }
            Hir::Union { inputs } => self.union(inputs, hir.arity()),
            Hir::Constant { .. }
            | Hir::FlatMap { .. }
            | Hir::Negate { .. }
            | Hir::Threshold { .. }
            | Hir::Recursive { .. }
            | Hir::Working { .. } => self.opaque(hir.arity()),
        }
    }

    /// A table or a view, with the keys that the catalog has for it.
    fn stored(&mut self, item: Option<&Item>, arity: usize, keys: &[Vec<usize>]) -> RelationFacts {
        let query = item.and_then(|item| {
            let sql = item.query_sql().filter(|_| self.may_expand())?;
            resolve_view(self.catalog, item, sql).ok()
        });
        let outer_bindings = std::mem::take(&mut self.bindings);
        let rows = match query.filter(|query| query.arity() == arity) {
            Some(query) => self.relation(&query),
            None => self.opaque(arity),
        };
        self.bindings = outer_bindings;
        for key in keys {
            self.imply(rows.values(key), rows.same_row);
        }
        rows
    }

    fn join(
        &mut self,
        mut sides: [&Hir; 2],
        on: &[HirScalar],
        kind: JoinKind,
        is_lateral: bool,
    ) -> RelationFacts {
        match (kind, is_lateral) {
            (JoinKind::Full, _) | (JoinKind::Right, true) => {
                return self.opaque(sides[0].arity() + sides[1].arity());
            }
            (JoinKind::Right, false) => sides.reverse(),
            (JoinKind::Inner | JoinKind::Left, _) => {}
        }
        let outer = self.relation(sides[0]);
        let last_outer_fact = self.fact_count;
        let first_implication = self.implications.len();
        let mut inner = self.relation(sides[1]);
        for column in &mut inner.columns {
            column.literals = None;
        }
        let columns = if kind == JoinKind::Right {
            [inner.columns, outer.columns].concat()
        } else {
            [outer.columns, inner.columns].concat()
        };
        self.assume(on, &columns);
        if is_lateral {
            // The inner side is another relation for each outer row.
            self.restrict(first_implication, outer.same_row);
        } else if kind != JoinKind::Inner {
            // Nothing is known about a row with a match and one without. Two rows without a match
            // count as agreeing in all facts of the inner side.
            let same_matches = self.fact();
            self.restrict(first_implication, same_matches);
            let mut inputs = vec![];
            add_condition_inputs(on, &columns, &mut inputs);
            inputs.retain(|fact| *fact <= last_outer_fact);
            self.imply(inputs, same_matches);
        }
        let same_row = self.implied_by(vec![outer.same_row, inner.same_row]);
        self.imply(vec![same_row], outer.same_row);
        self.imply(vec![same_row], inner.same_row);
        RelationFacts { same_row, columns }
    }

    /// Each group stands for one of its rows, so the implications of the input still hold.
    fn grouped(&mut self, mut columns: Vec<ColumnFacts>, aggregates: usize) -> RelationFacts {
        let same_row = self.implied_by(columns.iter().map(|column| column.equal).collect());
        for column in &columns {
            self.imply(vec![same_row], column.identical);
        }
        columns.extend((0..aggregates).map(|_| self.column_of(same_row)));
        RelationFacts { same_row, columns }
    }

    /// A union has keys if a column has another literal in each branch. Two rows of one branch count
    /// as agreeing in all facts of the other branches.
    fn union(&mut self, inputs: &[Hir], arity: usize) -> RelationFacts {
        let (mut rows, same_branch) = (self.opaque(arity), self.fact());
        let first_implication = self.implications.len();
        let branches = Vec::from_iter(inputs.iter().map(|input| self.relation(input)));
        for branch in &branches {
            for (column, of_branch) in rows.columns.iter().zip(&branch.columns) {
                self.imply(vec![column.equal], of_branch.equal);
            }
        }
        self.imply(
            branches.iter().map(|branch| branch.same_row).collect(),
            rows.same_row,
        );
        self.restrict(first_implication, same_branch);
        for (at, column) in rows.columns.iter_mut().enumerate() {
            let literals: Option<Vec<_>> = branches
                .iter()
                .map(|branch| branch.columns[at].literals.clone())
                .collect();
            column.literals = literals.map(|literals| literals.concat());
            if column
                .literals
                .as_ref()
                .is_some_and(|all| BTreeSet::from_iter(all).len() == all.len())
            {
                self.imply(vec![column.equal], same_branch);
            }
        }
        rows
    }

    /// Adds what follows from conditions that hold for both rows.
    fn assume(&mut self, predicates: &[HirScalar], columns: &[ColumnFacts]) {
        for predicate in predicates {
            match predicate {
                HirScalar::Call { func, args, .. } if func.is(KnownFunc::And) => {
                    self.assume(args, columns)
                }
                HirScalar::Call { func, args, .. } if EQUALITIES.contains(&func.name()) => {
                    if let [left, right] = &self.scalars(args, columns)[..] {
                        self.imply(vec![left.equal], right.equal);
                        self.imply(vec![right.equal], left.equal);
                    }
                }
                HirScalar::Call { func, args, .. } if func.is(KnownFunc::IsNull) => {
                    for column in self.scalars(args, columns) {
                        self.imply(vec![], column.equal);
                    }
                }
                _ => {}
            }
        }
    }

    fn scalars(&mut self, scalars: &[HirScalar], columns: &[ColumnFacts]) -> Vec<ColumnFacts> {
        scalars
            .iter()
            .map(|scalar| self.scalar(scalar, columns))
            .collect()
    }

    /// Views have no volatile functions. Columns of enclosing rows are constant: see [`Self::join`].
    fn scalar(&mut self, scalar: &HirScalar, columns: &[ColumnFacts]) -> ColumnFacts {
        let scalar = without_widening(scalar);
        if let HirScalar::Column(column) = scalar
            && column.level == 0
        {
            return columns[column.index].clone();
        }
        let identical = self.implied_by(inputs_of(scalar, columns));
        ColumnFacts {
            equal: self.implied_by(vec![identical]),
            identical,
            literals: scalar
                .as_literal()
                .and_then(literal_text)
                .map(|text| vec![text]),
        }
    }

    /// A relation of which nothing is known.
    fn opaque(&mut self, arity: usize) -> RelationFacts {
        let same_row = self.fact();
        let columns = (0..arity).map(|_| self.column_of(same_row)).collect();
        RelationFacts { same_row, columns }
    }

    fn column_of(&mut self, same_row: Fact) -> ColumnFacts {
        let identical = self.implied_by(vec![same_row]);
        ColumnFacts {
            equal: self.implied_by(vec![identical]),
            identical,
            literals: None,
        }
    }

    /// Makes the implications from `first` on depend on a further premise.
    fn restrict(&mut self, first: usize, premise: Fact) {
        for implication in &mut self.implications[first..] {
            implication.premises.push(premise);
        }
    }

    fn may_expand(&mut self) -> bool {
        self.expansions += 1;
        self.expansions <= EXPANSIONS_MAX
    }

    fn fact(&mut self) -> Fact {
        self.fact_count += 1;
        self.fact_count
    }

    fn implied_by(&mut self, premises: Vec<Fact>) -> Fact {
        let fact = self.fact();
        self.imply(premises, fact);
        fact
    }

    fn imply(&mut self, premises: Vec<Fact>, conclusion: Fact) {
        self.implications.push(Implication {
            premises,
            conclusion,
        });
    }
}

/// The facts that give an expression identical values in both rows.
fn inputs_of(scalar: &HirScalar, columns: &[ColumnFacts]) -> Vec<Fact> {
    let mut inputs = vec![];
    scalar.visit_columns(&mut |column| {
        if column.level == 0 {
            inputs.push(columns[column.index].identical);
        }
    });
    inputs
}

/// The same for conditions. The operands of an equality only have to be equal.
fn add_condition_inputs(conditions: &[HirScalar], columns: &[ColumnFacts], inputs: &mut Vec<Fact>) {
    for condition in conditions {
        match without_widening(condition) {
            HirScalar::Column(column) if column.level == 0 => {
                inputs.push(columns[column.index].equal)
            }
            HirScalar::Call { func, args, .. }
                if func.is(KnownFunc::And) || EQUALITIES.contains(&func.name()) =>
            {
                add_condition_inputs(args, columns, inputs)
            }
            other => inputs.extend(inputs_of(other, columns)),
        }
    }
}

fn without_widening(scalar: &HirScalar) -> &HirScalar {
    match scalar {
        HirScalar::Call { func, args, .. } if WIDENING_CASTS.contains(&func.name()) => {
            without_widening(&args[0])
        }
        _ => scalar,
    }
}

fn is_one(limit: &HirScalar) -> bool {
    matches!(
        without_widening(limit).as_literal(),
        Some(Datum::Int32(1) | Datum::Int64(1))
    )
}

/// Values that are equal in some type have the same text.
fn literal_text(value: Datum<'_>) -> Option<String> {
    match value {
        Datum::String(text) => Some(text.trim_end().to_lowercase()),
        Datum::Int32(number) => Some(number.to_string()),
        Datum::Int64(number) => Some(number.to_string()),
        Datum::Bool(value) => Some(value.to_string()),
        _ => None,
    }
}
