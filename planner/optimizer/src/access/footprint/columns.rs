//! The columns of a footprint.

use plan::Mir;
use planner::mir::visit_scalars;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) type Columns = BTreeSet<usize>;

/// The columns of a relation on which an answer depends. It always depends on the number of rows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UsedColumns {
    /// In ascending order.
    Only(Arc<[usize]>),
    All,
}

impl UsedColumns {
    pub(super) fn of(columns: Columns, arity: usize) -> UsedColumns {
        if (0..arity).all(|column| columns.contains(&column)) {
            UsedColumns::All
        } else {
            UsedColumns::Only(columns.into_iter().collect())
        }
    }

    pub(super) fn below(&self, arity: usize) -> Columns {
        match self {
            UsedColumns::Only(own) => own.iter().copied().filter(|c| *c < arity).collect(),
            UsedColumns::All => (0..arity).collect(),
        }
    }

    pub fn add(&mut self, columns: impl IntoIterator<Item = usize>) {
        let UsedColumns::Only(own) = self else { return };
        let is_new = |column: &usize| own.binary_search(column).is_err();
        let mut all = Columns::from_iter(columns.into_iter().filter(is_new));
        if !all.is_empty() {
            all.extend(own.iter());
            *own = all.into_iter().collect();
        }
    }

    pub fn merge(&mut self, other: &UsedColumns) {
        match other {
            UsedColumns::Only(columns) => self.add(columns.iter().copied()),
            UsedColumns::All => *self = UsedColumns::All,
        }
    }
}

/// The columns of an operator's input on which the `used` columns of its output depend. The inputs
/// of a join are numbered side by side.
pub(super) fn of_input(mir: &Mir, used: Columns) -> Columns {
    let mut columns = match mir {
        Mir::Project { outputs, .. } => used
            .iter()
            .filter_map(|c| outputs.get(*c))
            .copied()
            .collect(),
        Mir::Reduce { .. } => Columns::new(),
        Mir::TopK { input, .. } | Mir::Window { input, .. } | Mir::Threshold { input } => {
            return (0..input.arity()).collect();
        }
        Mir::Constant { .. }
        | Mir::Get { .. }
        | Mir::Let { .. }
        | Mir::Recursive { .. }
        | Mir::Map { .. }
        | Mir::FlatMap { .. }
        | Mir::Filter { .. }
        | Mir::Join { .. }
        | Mir::Negate { .. }
        | Mir::Union { .. }
        | Mir::ArrangeBy { .. }
        | Mir::Barrier { .. } => used,
    };
    // An expression counts even if its value is not used, because it may fail.
    visit_scalars(mir, &mut |scalar| columns.extend(scalar.support()));
    if let Mir::Map { input, .. } | Mir::FlatMap { input, .. } = mir {
        let arity = input.arity();
        columns.retain(|column| *column < arity);
    }
    columns
}
