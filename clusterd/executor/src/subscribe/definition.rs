//! The query of a subscription in a form that needs no session, and the dataflow for it.

use super::query::{Planned, Query, is_constant};
use crate::prepare::compile::{ViewDefinitions, plan_check};
use catalog::Catalog;
use controller::desired::name_imports;
use optimizer::optimize::{CatalogOracle, ExportSpec, bind_dataflow_settings};
use optimizer::transform::inline_views::{KeepViews, inline_views};
use plan::Mir;
use planner::mir::time::reads_time;
use planner::plans::SubscribePlan;
use repr::error::Result;
use repr::format::FormatCtx;
use repr::{ClusterId, ColumnType, GlobalId, SqlError, SqlState, Timestamp};
use session::adapter::Adapter;
use session::statement::subscription::dependencies::{SubscriptionDependencies, is_plain};
use session::statement::subscription::switch::Stage;
use session::statement::values::StatementValues;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Clone)]
pub(super) struct Definition {
    /// Over tables and maintained views of `catalog`.
    pub query: Arc<Mir>,
    pub catalog: Arc<Catalog>,
    /// The relations in the statement.
    pub named: BTreeSet<GlobalId>,
    /// Whether the statement only passes on the rows of a table or a materialized view.
    pub is_plain: bool,
    /// Whether it is read at times at which the catalog's constraints may not hold.
    pub any_time: bool,
    /// [Failed views](crate::query::failed_views) that every plan of the query computes from their inputs.
    pub failed_views: BTreeSet<GlobalId>,
    pub types: Vec<ColumnType>,
    pub cluster: ClusterId,
    pub format: FormatCtx,
}

/// The times of which a dataflow sends changes.
#[derive(Clone, Copy)]
pub(super) struct Interval {
    pub as_of: Timestamp,
    pub with_snapshot: bool,
    pub up_to: Option<Timestamp>,
}

impl Interval {
    /// All changes after a time.
    pub fn after(as_of: Timestamp) -> Interval {
        Interval {
            as_of,
            with_snapshot: false,
            up_to: None,
        }
    }
}

impl Definition {
    /// Inlines plain views, with the policies of their inputs. `bind` then replaces values such as
    /// `now()` in the query.
    pub fn new(
        plan: &SubscribePlan,
        catalog: &Arc<Catalog>,
        values: &StatementValues<'_>,
        bind: impl FnOnce(&mut Mir),
    ) -> Result<Definition> {
        let (cluster, any_time) = (
            values.view.cluster(None)?.id,
            plan.as_of.is_some() || plan.resume.is_some(),
        );
        let (definitions, check) = (
            ViewDefinitions::for_role(values.view.current_user, any_time),
            plan_check(values.cancel),
        );
        let mut oracle = CatalogOracle::new(catalog, &definitions);
        oracle.check = &check;
        let (mut query, _) =
            inline_views(plan.mir.clone(), &oracle, KeepViews::Everything { cluster })?;
        bind(&mut query);
        Ok(Definition {
            query: Arc::new(query),
            catalog: Arc::clone(catalog),
            named: plan.mir.depends_on(),
            is_plain: is_plain(&plan.mir, catalog),
            any_time,
            failed_views: BTreeSet::new(),
            types: plan.desc.types.clone(),
            cluster,
            format: values.view.eval.format,
        })
    }

    /// Below a barrier `now()` is the logical time, so AS OF would renew an access that has expired.
    pub fn check_readable_in_past(&self) -> Result<()> {
        let mut may_expire = false;
        self.query.visit(&mut |node| {
            may_expire |= matches!(node, Mir::Barrier { .. }) && reads_time(node)
        });
        if may_expire {
            let message = "cannot subscribe from an earlier time under a policy or a security barrier that reads the time";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                .with_detail("The role may have lost access to rows since then."));
        }
        Ok(())
    }

    /// Plans a dataflow that reads none of the `skipped` arrangements.
    pub fn stage(
        &self,
        adapter: &Adapter,
        interval: Interval,
        skipped: BTreeSet<GlobalId>,
    ) -> Result<Stage> {
        let planned = self
            .to_query(adapter, interval, skipped)
            .plan(&self.catalog, adapter)?;
        Ok(self.stage_of(planned, interval))
    }

    pub fn to_query(
        &self,
        adapter: &Adapter,
        interval: Interval,
        skipped: BTreeSet<GlobalId>,
    ) -> Query {
        let export = ExportSpec::Subscribe {
            id: adapter.transient_id(),
            types: self.types.clone(),
            with_snapshot: interval.with_snapshot,
        };
        Query {
            mir: Mir::clone(&self.query),
            export,
            cluster: self.cluster,
            skipped,
            failed_views: self.failed_views.clone(),
            any_time: self.any_time,
            is_past: false,
        }
    }

    pub fn stage_of(&self, planned: Planned, interval: Interval) -> Stage {
        let (mut dataflow, catalog) = (planned.exec.dataflow, &self.catalog);
        bind_dataflow_settings(&mut dataflow, &self.format);
        let is_constant = is_constant(&dataflow, catalog);
        let dependencies = SubscriptionDependencies::new(
            self.named.clone(),
            self.is_plain,
            &dataflow,
            interval.as_of,
            catalog,
        );
        name_imports(&mut dataflow, |item| catalog.dataflow_of(item));
        (dataflow.as_of, dataflow.until) = (Some(interval.as_of), interval.up_to);
        Stage {
            cluster: self.cluster,
            dataflow,
            catalog_version: catalog.version,
            dependencies,
            is_constant,
        }
    }
}
