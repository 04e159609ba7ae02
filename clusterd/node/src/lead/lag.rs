//! How far materialized views and indexes are behind the tables.
//!
//! Without writes the time advances in steps of a second, and leaders learn of frontiers a little
//! later. So an idle view would now and then seem a second behind. Callers therefore name a
//! timestamp that was the latest a moment ago, `settled`: whatever has passed it is current.

use super::Clusters;
use host::BoxFuture;
use protocol::cluster::ClusterInfo;
use repr::{GlobalId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

impl Clusters {
    /// The lag of each object that has been built and whose CLUSTER's leader answers.
    pub fn lags(&self, settled: Timestamp) -> BoxFuture<'_, BTreeMap<GlobalId, Duration>> {
        Box::pin(async move { self.lags_in(&self.current_reports().await, settled) })
    }

    /// The greatest lag in the CLUSTERs that this node leads, if there are any.
    pub fn lag_here(&self, settled: Timestamp) -> Option<Duration> {
        let sites = self.all_sites();
        let reports: Vec<_> = sites
            .iter()
            .filter_map(|site| Some(site.leading()?.info()))
            .collect();
        (!reports.is_empty()).then(|| {
            self.lags_in(&reports, settled)
                .into_values()
                .max()
                .unwrap_or_default()
        })
    }

    fn lags_in(&self, reports: &[ClusterInfo], settled: Timestamp) -> BTreeMap<GlobalId, Duration> {
        let exports = reports.iter().flat_map(|info| &info.exports);
        let uppers: BTreeMap<_, _> = exports
            .map(|(id, _, upper)| (*id, upper.unwrap_or(Timestamp::MAX)))
            .collect();
        let state = self.shared.env.storage().view();
        let catalog = state.catalog();
        let lags = catalog.items.maintained().filter_map(|item| {
            let upper = *uppers.get(&catalog.dataflow_of(item.id))?;
            let lag_us = if upper > settled {
                0
            } else {
                state.upper().saturating_sub(upper)
            };
            (upper > item.plan()?.as_of).then_some((item.id, Duration::from_micros(lag_us)))
        });
        lags.collect()
    }
}
