//! Finds the indexes that a dataflow would read instead of arranging their relations itself.
//!
//! A join keeps its inputs arranged by their keys. Where an input is a table or a materialized
//! view, an index can do that once for all views of the CLUSTER.
//!
//! ```text
//! Join on o.store_id = s.id
//!   ArrangeBy store_id (Filter (orders))    ->    an index on orders (store_id)
//!   stores                                        an index on stores (id)
//! ```
//!
//! Each such arrangement is a candidate. Whether the optimizer would use it depends on the order
//! and kind of the join, so the dataflow is planned again as if the candidates existed, and those
//! that it does not import are removed, until all that remain are imported. Keys that are computed
//! from the columns are not considered.

use crate::access::catalog::{Arrangement, CatalogOracle};
use crate::optimize::dataflow::{ExportSpec, optimize_dataflow};
use plan::lir::{Dataflow, JoinPlan, Node};
use plan::mir::Id;
use plan::{KnownFunc, Mfp, Mir, ScalarExpr};
use repr::{ClusterId, GlobalId, SqlError};
use std::collections::{BTreeMap, BTreeSet};

/// An index that does not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SharedIndex {
    pub on: GlobalId,
    pub columns: Vec<usize>,
}

/// The indexes that a dataflow for this query would import, if it were created after all of them.
///
/// # Errors
/// Those of [`optimize_dataflow`].
pub fn shared_indexes(
    mir: &Mir,
    export: &ExportSpec,
    mut oracle: CatalogOracle<'_>,
    cluster: ClusterId,
) -> Result<Vec<SharedIndex>, SqlError> {
    // An object that exists must not import itself, and its successor has a higher id than any.
    oracle.hidden.insert(export.id());
    let mut export = export.clone();
    let (ExportSpec::MaterializedView { id, .. }
    | ExportSpec::Index { id, .. }
    | ExportSpec::Subscribe { id, .. }
    | ExportSpec::Transient { id, .. }) = &mut export;
    *id = GlobalId(u64::MAX);
    let plan = |oracle: &CatalogOracle<'_>| {
        optimize_dataflow("", mir.clone(), &export, oracle, cluster).map(|exec| exec.dataflow)
    };
    let ids = (1..).map(|n| GlobalId(u64::MAX - n));
    let mut indexes: Vec<(GlobalId, SharedIndex)> = ids.zip(candidates(&plan(&oracle)?)).collect();
    while !indexes.is_empty() {
        let assumed = indexes.iter().map(|(id, index)| {
            let key = index.columns.iter().map(|c| ScalarExpr::Column(*c));
            let arrangement = Arrangement {
                export: *id,
                key: key.collect(),
                cluster,
            };
            (index.on, arrangement)
        });
        oracle.assumed = assumed.collect();
        let imported = plan(&oracle)?.indexes;
        indexes.retain(|(id, _)| imported.contains_key(id));
        if indexes.len() == oracle.assumed.len() {
            break;
        }
    }
    Ok(indexes.into_iter().map(|(_, index)| index).collect())
}

fn candidates(dataflow: &Dataflow) -> BTreeSet<SharedIndex> {
    let mut search = Search {
        dataflow,
        locals: BTreeMap::new(),
        found: BTreeSet::new(),
    };
    // The arrangement at the top is the object's own.
    for (_, top) in &dataflow.objects {
        top.children()
            .into_iter()
            .for_each(|node| search.visit(node));
    }
    search.found
}

/// The rows of a node are those of one relation, filtered and mapped.
#[derive(Clone)]
struct Origin {
    relation: GlobalId,
    /// The MFPs in between, from the node down to the relation.
    mfps: Vec<Mfp>,
}

impl Origin {
    fn through(mut self, mfp: &Mfp) -> Origin {
        self.mfps.insert(0, mfp.clone());
        self
    }

    /// The relation's column that a part of a key is.
    fn column(&self, part: &ScalarExpr) -> Option<usize> {
        let part = match part {
            ScalarExpr::Call { func, args, .. } if func.is(KnownFunc::KeyCanonical) => {
                args.first()?
            }
            part => part,
        };
        let ScalarExpr::Column(column) = part else {
            return None;
        };
        self.mfps.iter().try_fold(*column, |column, mfp| {
            Some(mfp.projection[column]).filter(|column| *column < mfp.input_arity)
        })
    }
}

struct Search<'p> {
    dataflow: &'p Dataflow,
    locals: BTreeMap<u64, Option<Origin>>,
    found: BTreeSet<SharedIndex>,
}

impl Search<'_> {
    fn visit(&mut self, node: &Node) {
        if let Node::Let { id, value, .. } = node {
            self.locals.insert(*id, self.origin(value));
        }
        if let Node::ArrangeBy { input, keys, .. } = node {
            for key in keys {
                self.add(self.origin(input), key);
            }
        }
        // A linear join arranges its start itself.
        if let Node::Join { inputs, plan } = node
            && let JoinPlan::Linear {
                start,
                initial,
                stages,
            } = plan
            && let Some(first) = stages.first()
        {
            let origin = self.origin(&inputs[*start]);
            self.add(origin.map(|of| of.through(initial)), &first.stream_key);
        }
        for input in node.children() {
            self.visit(input);
        }
    }

    fn add(&mut self, origin: Option<Origin>, key: &[ScalarExpr]) {
        let Some(origin) = origin else { return };
        let columns: Option<BTreeSet<usize>> = key.iter().map(|part| origin.column(part)).collect();
        if let Some(columns) = columns.filter(|columns| !columns.is_empty()) {
            self.found.insert(SharedIndex {
                on: origin.relation,
                columns: columns.into_iter().collect(),
            });
        }
    }

    fn origin(&self, node: &Node) -> Option<Origin> {
        if let Node::Get { id } = node {
            self.origin_of(*id)
        } else if let Node::GetArrangement { id, mfp, .. } = node {
            Some(self.origin_of(*id)?.through(mfp))
        } else if let Node::Mfp { input, mfp } = node {
            Some(self.origin(input)?.through(mfp))
        } else if let Node::ArrangeBy { input, .. } = node {
            self.origin(input)
        } else {
            None
        }
    }

    fn origin_of(&self, id: Id) -> Option<Origin> {
        match id {
            Id::Local(id) => self.locals.get(&id)?.clone(),
            Id::Global(relation) => {
                let source = self.dataflow.sources.get(&relation);
                let mfps = source.iter().map(|source| source.mfp.clone()).collect();
                Some(Origin { relation, mfps })
            }
        }
    }
}
