//! The relational language of the optimizer: a tree over multisets of rows.
//!
//! A [`Mir`] denotes a collection: a finite map from rows to multiplicities, at every time. Every
//! rewrite keeps that meaning; [`crate::eval`] is its definition.

mod keys;
mod recursion;
mod typing;

pub use recursion::{RecursionKind, RecursionLimit};

use crate::agg::AggregateExpr;
use crate::scalar::ScalarExpr;
use crate::table_func::TableFunc;
use crate::window::WindowExpr;
use repr::{ColumnType, Diff, GlobalId, Row, SqlError};
use serde::{Deserialize, Serialize};

/// Name of a relation inside a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Id {
    /// A catalog object: table, source, view, materialized view, system relation.
    Global(GlobalId),
    /// A binding of an enclosing [`Mir::Let`].
    Local(u64),
}

/// One term of an ORDER BY over columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ColumnOrder {
    pub column: usize,
    pub desc: bool,
    pub nulls_last: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Mir {
    /// Literal rows, or an error in place of the collection.
    Constant {
        rows: Result<Vec<(Row, Diff)>, SqlError>,
        types: Vec<ColumnType>,
    },
    Get {
        id: Id,
        types: Vec<ColumnType>,
        keys: Vec<Vec<usize>>,
    },
    /// `value` is bound to local `id` in `body`.
    Let {
        id: u64,
        value: Box<Mir>,
        body: Box<Mir>,
    },
    Project {
        input: Box<Mir>,
        outputs: Vec<usize>,
    },
    /// Appends scalars; scalar `i` may read the columns of scalars before it.
    Map {
        input: Box<Mir>,
        scalars: Vec<ScalarExpr>,
    },
    /// Appends the columns of each row that the function returns.
    FlatMap {
        input: Box<Mir>,
        func: TableFunc,
        args: Vec<ScalarExpr>,
        types: Vec<ColumnType>,
    },
    /// Keeps the rows for which every predicate is true.
    Filter {
        input: Box<Mir>,
        predicates: Vec<ScalarExpr>,
    },
    /// The rows of the cross product for which all members of each equivalence class are equal and
    /// not NULL.
    Join {
        inputs: Vec<Mir>,
        equivalences: Vec<Vec<ScalarExpr>>,
        implementation: JoinImplementation,
    },
    /// Output: the group key, then one column per aggregate. Without group key: no row over an
    /// empty input (the planner adds the default row of SQL's global aggregates by a union).
    Reduce {
        input: Box<Mir>,
        group_key: Vec<ScalarExpr>,
        aggregates: Vec<AggregateExpr>,
    },
    /// Per group, the rows from `offset` on, at most `limit`, in `order_key` order (ties broken by
    /// the whole row).
    TopK {
        input: Box<Mir>,
        group_key: Vec<usize>,
        order_key: Vec<ColumnOrder>,
        limit: Option<ScalarExpr>,
        offset: u64,
    },
    /// Multiplies every multiplicity by -1.
    Negate { input: Box<Mir> },
    /// Drops rows with a multiplicity below one.
    Threshold { input: Box<Mir> },
    /// Sum of multiplicities; at least one input.
    Union { inputs: Vec<Mir> },
    /// The same collection, arranged by each of the keys.
    ArrangeBy {
        input: Box<Mir>,
        keys: Vec<Vec<ScalarExpr>>,
    },
    /// Evaluates `step` again and again, as `kind` says. It reads its earlier rows as local `id`.
    Recursive {
        id: u64,
        base: Box<Mir>,
        step: Box<Mir>,
        kind: RecursionKind,
        types: Vec<ColumnType>,
    },
    /// Appends what the functions give for each row within its partition: the rows with equal
    /// values in `partition_key`, in `order_key` order (ties broken by the whole row).
    Window {
        input: Box<Mir>,
        partition_key: Vec<usize>,
        order_key: Vec<ColumnOrder>,
        functions: Vec<WindowExpr>,
    },
    /// The same collection. No expression outside that can fail is evaluated for rows that `input`
    /// leaves out: its error could show them.
    Barrier { input: Box<Mir> },
}

/// How a join is to be computed; chosen by the `join_implementation` rewrite.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum JoinImplementation {
    #[default]
    Unimplemented,
    /// Start from input `start`, then join the others one after another. The key is over the
    /// columns of the input joined.
    Linear {
        start: usize,
        order: Vec<(usize, Vec<ScalarExpr>)>,
    },
    /// One path per input: `paths[i]` says in which order a change of input `i` meets the others.
    Delta {
        paths: Vec<Vec<(usize, Vec<ScalarExpr>)>>,
    },
    /// Not chosen yet, and the second of two inputs is a subquery that is computed for the rows of
    /// the first. If there are equivalences, the first input is a local binding whose rows matter
    /// only if they pass the conditions above this join. The optimizer's first rewrite uses this,
    /// and removes it.
    Dependent {
        /// Each row of the first input meets exactly one row.
        is_scalar: bool,
    },
    /// Two inputs, whose rows are also matched by the comparisons between them in the filter above.
    Range,
}

impl Mir {
    pub fn arity(&self) -> usize {
        match self {
            Mir::Constant { types, .. } | Mir::Get { types, .. } | Mir::Recursive { types, .. } => {
                types.len()
            }
            Mir::Let { body, .. } => body.arity(),
            Mir::Project { outputs, .. } => outputs.len(),
            Mir::Map { input, scalars } => input.arity() + scalars.len(),
            Mir::FlatMap { input, types, .. } => input.arity() + types.len(),
            Mir::Filter { input, .. }
            | Mir::TopK { input, .. }
            | Mir::Negate { input }
            | Mir::Threshold { input }
            | Mir::ArrangeBy { input, .. }
            | Mir::Barrier { input } => input.arity(),
            Mir::Join { inputs, .. } => inputs.iter().map(Mir::arity).sum(),
            Mir::Reduce {
                group_key,
                aggregates,
                ..
            } => group_key.len() + aggregates.len(),
            Mir::Union { inputs } => inputs[0].arity(),
            Mir::Window {
                input, functions, ..
            } => input.arity() + functions.len(),
        }
    }

    pub fn children(&self) -> Vec<&Mir> {
        crate::budget::checkpoint();
        match self {
            Mir::Constant { .. } | Mir::Get { .. } => vec![],
            Mir::Let { value, body, .. } => vec![value, body],
            Mir::Recursive { base, step, .. } => vec![base, step],
            Mir::Project { input, .. }
            | Mir::Map { input, .. }
            | Mir::FlatMap { input, .. }
            | Mir::Filter { input, .. }
            | Mir::Reduce { input, .. }
            | Mir::TopK { input, .. }
            | Mir::Negate { input }
            | Mir::Threshold { input }
            | Mir::ArrangeBy { input, .. }
            | Mir::Barrier { input }
            | Mir::Window { input, .. } => vec![input],
            Mir::Join { inputs, .. } | Mir::Union { inputs } => inputs.iter().collect(),
        }
    }

    pub fn children_mut(&mut self) -> Vec<&mut Mir> {
        crate::budget::checkpoint();
        match self {
            Mir::Constant { .. } | Mir::Get { .. } => vec![],
            Mir::Let { value, body, .. } => vec![value, body],
            Mir::Recursive { base, step, .. } => vec![base, step],
            Mir::Project { input, .. }
            | Mir::Map { input, .. }
            | Mir::FlatMap { input, .. }
            | Mir::Filter { input, .. }
            | Mir::Reduce { input, .. }
            | Mir::TopK { input, .. }
            | Mir::Negate { input }
            | Mir::Threshold { input }
            | Mir::ArrangeBy { input, .. }
            | Mir::Barrier { input }
            | Mir::Window { input, .. } => vec![input],
            Mir::Join { inputs, .. } | Mir::Union { inputs } => inputs.iter_mut().collect(),
        }
    }

    /// Visits every node, children first.
    pub fn visit_mut_post(&mut self, f: &mut dyn FnMut(&mut Mir)) {
        for child in self.children_mut() {
            child.visit_mut_post(f);
        }
        f(self);
    }

    pub fn visit<'a>(&'a self, f: &mut dyn FnMut(&'a Mir)) {
        f(self);
        for child in self.children() {
            child.visit(f);
        }
    }

    /// Whether a part of the plan is repeated until it makes no more rows.
    pub fn is_recursive(&self) -> bool {
        let mut found = false;
        self.visit(&mut |m| found |= matches!(m, Mir::Recursive { .. }));
        found
    }

    /// The catalog objects that this plan reads, in order, without duplicates.
    pub fn depends_on(&self) -> std::collections::BTreeSet<GlobalId> {
        let mut ids = std::collections::BTreeSet::new();
        self.visit(&mut |m| {
            if let Mir::Get {
                id: Id::Global(id), ..
            } = m
            {
                ids.insert(*id);
            }
        });
        ids
    }

    /// Takes the plan out, leaving an empty constant.
    pub fn take(&mut self) -> Mir {
        std::mem::replace(
            self,
            Mir::Constant {
                rows: Ok(vec![]),
                types: vec![],
            },
        )
    }
}
