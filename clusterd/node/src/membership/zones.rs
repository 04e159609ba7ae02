//! Whether the loss of a zone would be survived, as this node sees it.

use crate::env::Env;
use controller::placement::{Survival, ZoneReport, zone_reports};
use host::metrics::gauge;
use repr::NodeId;
use state::State;

pub fn reports<'a>(env: &Env, state: &'a State) -> Vec<ZoneReport<'a>> {
    let voters = env
        .group()
        .status()
        .borrow()
        .voters
        .iter()
        .copied()
        .map(NodeId)
        .collect();
    let nodes = state.members().nodes().keys().copied();
    let silent = nodes.filter(|node| env.is_silent(*node)).collect();
    zone_reports(state, &voters, &silent)
}

pub fn update_metrics(env: &Env) {
    let state = env.storage().view();
    let reports = reports(env, &state);
    let known = reports.iter().filter(|report| report.zone.is_some());
    gauge("clusterd_zones", "Zones that have a node.").set(known.count() as i64);
    let critical = reports
        .iter()
        .filter(|report| matches!(report.survival, Survival::Fails(_)));
    gauge(
        "clusterd_critical_zones",
        "Zones whose loss the environment would not survive.",
    )
    .set(critical.count() as i64);
}
