//! The dataflows of a subscription before and after a
//! [switch](session::statement::subscription::switch).
//!
//! The catalog has only the newest definition of a materialized view. So a query can be planned
//! only from the last switch on. For a subscription to the view itself, as a sink has one, no
//! definition is needed: it reads the arrangement that the view had at that time, in the view's
//! CLUSTER.

use super::query::{Query, is_constant};
use crate::prepare::compile::{ViewDefinitions, plan_check};
use catalog::{Catalog, Item, ItemKind};
use controller::desired::name_imports;
use optimizer::optimize::{CatalogOracle, ExportSpec, bind_dataflow_settings};
use optimizer::transform::inline_views::{KeepViews, inline_views};
use plan::lir::{Export, ExportKind, IndexImport, Node};
use plan::mir::Id;
use plan::{Dataflow, Mfp, Mir, ScalarExpr};
use repr::error::Result;
use repr::format::FormatCtx;
use repr::{ClusterId, ColumnType, GlobalId, SqlError, Timestamp};
use session::adapter::Adapter;
use session::statement::subscription::dependencies::{
    SubscriptionDependencies, definition_changed,
};
use session::statement::subscription::switch::{Stage, Successors};
use session::statement::values::StatementValues;
use state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What a subscription keeps of its statement.
pub(super) struct Stages {
    pub adapter: Arc<Adapter>,
    /// See [`over_maintained`]. An error if it reads no materialized view, or cannot follow one.
    pub query: Result<Mir>,
    /// The materialized view, if the query is only its name.
    pub view: Option<GlobalId>,
    pub cluster: ClusterId,
    pub types: Vec<ColumnType>,
    pub format: FormatCtx,
    pub up_to: Option<Timestamp>,
}

/// The query over tables and maintained views only. It keeps the definitions that other views have
/// now, and the statement's values in them.
pub(super) fn over_maintained(
    query: Mir,
    cluster: ClusterId,
    values: &StatementValues<'_>,
) -> Result<Mir> {
    let definitions = ViewDefinitions::of(values, true);
    let check = plan_check(values.cancel);
    let mut oracle = CatalogOracle::new(values.view.catalog, &definitions);
    oracle.check = &check;
    Ok(inline_views(query, &oracle, KeepViews::Everything { cluster })?.0)
}

/// The materialized view, if the query is only its name.
pub(super) fn named_view(query: &Mir, catalog: &Catalog) -> Option<GlobalId> {
    let Mir::Get {
        id: Id::Global(id), ..
    } = query
    else {
        return None;
    };
    matches!(catalog.item(*id)?.kind, ItemKind::MaterializedView(_)).then_some(*id)
}

impl Successors for Stages {
    fn plan(&self, state: &State, at: Timestamp) -> Result<Stage> {
        let catalog = state.catalog();
        let mut mir = self.query.clone()?;
        let named = mir.depends_on();
        let is_newer = |item: &Item| item.plan().is_some_and(|plan| plan.as_of > at);
        let inputs = catalog.with_inputs(named.clone());
        if let Some(changed) = inputs.into_iter().find(|item| is_newer(item)) {
            let stage = self.of_arrangement(catalog, at, true)?;
            return stage.ok_or_else(|| definition_changed(changed));
        }
        add_new_columns(&mut mir, catalog);
        let newer = catalog.items.maintained().filter(|item| is_newer(item));
        let mut query = Query {
            mir,
            export: ExportSpec::Subscribe {
                id: self.adapter.transient_id(),
                types: self.nullable_types(),
                with_snapshot: true,
            },
            cluster: self.cluster,
            skipped: newer
                .map(|item| item.id)
                .chain(state.indexes_without(at))
                .collect(),
            any_time: true,
            is_past: false,
        };
        query.forget_constraints();
        let built = self.adapter.clusters.built_indexes();
        let mut dataflow = query.plan_later(catalog, &built.indexes)?.exec.dataflow;
        let is_constant = is_constant(&dataflow, catalog);
        bind_dataflow_settings(&mut dataflow, &self.format);
        let is_plain = self.view.is_some();
        let dependencies = SubscriptionDependencies::new(named, is_plain, &dataflow, at, catalog);
        name_imports(&mut dataflow, |item| catalog.dataflow_of(item));
        (dataflow.as_of, dataflow.until) = (Some(at), self.up_to);
        Ok(Stage {
            cluster: self.cluster,
            dataflow,
            catalog_version: catalog.version,
            dependencies,
            is_constant,
        })
    }
}

impl Stages {
    /// The stage that reads the arrangement which the view had at `as_of`. Columns that were added
    /// later are NULL. `None` for any other query, or if that dataflow has ended.
    pub fn of_arrangement(
        &self,
        catalog: &Arc<Catalog>,
        as_of: Timestamp,
        with_snapshot: bool,
    ) -> Result<Option<Stage>> {
        let found = self
            .view
            .and_then(|view| Some((view, catalog.dataflow_from(view, as_of)?)));
        let Some((view, (imported, plan))) = found else {
            return Ok(None);
        };
        let stored = Dataflow::from_bytes(&plan.bytes);
        let stored = stored.map_err(|error| SqlError::internal(error.to_string()))?;
        let Some(ExportKind::Index { key, types }) =
            stored.exports.into_iter().next().map(|of| of.kind)
        else {
            return Err(SqlError::internal("a stored plan without an arrangement"));
        };
        let added = self.types.iter().skip(types.len());
        let node = Node::GetArrangement {
            id: Id::Global(view),
            key: key.clone(),
            lookup: None,
            mfp: Mfp {
                expressions: added.map(|of| ScalarExpr::null(of.ty.clone())).collect(),
                projection: (0..self.types.len()).collect(),
                ..Mfp::identity(types.len())
            },
        };
        let id = self.adapter.transient_id();
        let mut dataflow = Dataflow {
            name: format!("subscribe {id}"),
            sources: BTreeMap::new(),
            indexes: BTreeMap::from([(
                view,
                IndexImport {
                    on: view,
                    key,
                    types,
                },
            )]),
            objects: vec![(Id::Global(id), node)],
            exports: vec![Export {
                id,
                from: Id::Global(id),
                kind: ExportKind::Subscribe {
                    types: self.nullable_types(),
                    with_snapshot,
                },
            }],
            as_of: Some(as_of),
            until: self.up_to,
        };
        let named = BTreeSet::from([view]);
        let dependencies = SubscriptionDependencies::new(named, true, &dataflow, as_of, catalog);
        name_imports(&mut dataflow, |_| imported);
        Ok(Some(Stage {
            cluster: plan.cluster,
            dataflow,
            catalog_version: catalog.version,
            dependencies,
            is_constant: plan.shards.is_empty(),
        }))
    }

    fn nullable_types(&self) -> Vec<ColumnType> {
        let types = self.types.iter();
        types
            .map(|of| ColumnType::new(of.ty.clone(), true))
            .collect()
    }
}

/// Lets the query read relations that have got more columns, and leave those out.
fn add_new_columns(query: &mut Mir, catalog: &Catalog) {
    query.visit_mut_post(&mut |node| {
        if let Mir::Get {
            id: Id::Global(id),
            types,
            ..
        } = node
            && let Some(columns) = catalog.item(*id).and_then(|item| item.columns())
            && columns.len() > types.len()
        {
            let outputs = (0..types.len()).collect();
            let added = columns[types.len()..].iter();
            types.extend(added.map(|column| ColumnType::new(column.ty.clone(), true)));
            let input = Box::new(node.take());
            *node = Mir::Project { input, outputs };
        }
    });
}
