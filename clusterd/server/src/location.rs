//! Tells ENV this node's zone, and whether it is a preferred leader.
//!
//! A start waits neither for the feature level nor for Kubernetes: [`announce`] does so in the
//! background.

use std::sync::Arc;
use std::time::Duration;

use catalog::session::Gateway;
use config::Config;
use host::Host;
use node::env::Env;
use repr::Feature;
use state::{Command, NodeOp, State};

/// Interval between checks of the feature level, and between failed proposals.
const CHECK_EVERY: Duration = Duration::from_millis(200);
/// Interval between attempts to read the zone from Kubernetes.
const LOOKUP_EVERY: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(super) struct Location {
    gateway: Gateway,
    zone: ZoneSource,
    prefers_leader: bool,
}

#[derive(Clone)]
enum ZoneSource {
    Given(Option<String>),
    /// The name of a Node that has not been read yet.
    Kubernetes(String),
}

impl Location {
    pub fn new(config: &Config, gateway: Gateway) -> Location {
        let zone = match (&config.zone, &config.zone_from_node) {
            (None, Some(name)) => ZoneSource::Kubernetes(name.clone()),
            (zone, _) => ZoneSource::Given(zone.clone()),
        };
        Location {
            gateway,
            zone,
            prefers_leader: config.prefer_leader,
        }
    }

    /// The command that records the location, if it has changed and the feature level allows it.
    pub fn due(&self, state: &State) -> Option<Command> {
        let (members, node) = (state.members(), self.gateway.node);
        let recorded = members.zones().of(node);
        let zone = match &self.zone {
            ZoneSource::Given(zone) => zone.as_deref(),
            // An outage of the API server must not move data.
            ZoneSource::Kubernetes(_) => recorded,
        };
        let has_changed = zone != recorded || self.prefers_leader != members.prefers_leader(node);
        (has_changed && state.catalog().level.has(Feature::Zones)).then(|| {
            Command::Node(NodeOp::SetLocation {
                gateway: self.gateway,
                zone: zone.map(str::to_owned),
                prefers_leader: self.prefers_leader,
            })
        })
    }

    async fn record(&self, env: &Env, host: &Host) {
        loop {
            let Some(command) = self.due(&env.storage().view()) else {
                return;
            };
            match env.propose(&command).await {
                // A refusal is final: the node was removed, or has been started again.
                Ok(_) => return,
                Err(error) => tracing::debug!(%error, "announcing the zone failed"),
            }
            host.clock.sleep(CHECK_EVERY).await;
        }
    }
}

/// Ends when ENV has the location.
pub(super) async fn announce(mut location: Location, env: Arc<Env>, host: Host) {
    while !env.storage().view().catalog().level.has(Feature::Zones) {
        host.clock.sleep(CHECK_EVERY).await;
    }
    location.record(&env, &host).await;
    if let ZoneSource::Kubernetes(name) = &location.zone {
        location.zone = ZoneSource::Given(look_up(name, &host).await);
        location.record(&env, &host).await;
    }
}

async fn look_up(name: &str, host: &Host) -> Option<String> {
    loop {
        match kubernetes::zone_of_node(name).await {
            Ok(zone) => {
                tracing::info!(name, ?zone, "read the zone of the Kubernetes Node");
                return zone;
            }
            Err(error) => {
                tracing::warn!(name, %error, "reading the zone of the Kubernetes Node failed, and will be retried")
            }
        }
        host.clock.sleep(LOOKUP_EVERY).await;
    }
}
