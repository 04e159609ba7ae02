//! The loss of a whole zone, with its pool nodes.

use std::time::Instant;

use anyhow::Result;

use super::Field;
use crate::outage::{Fault, NodeSet, Outage};

impl Field<'_> {
    /// Hits the zone of one of these nodes. The nodes of the other zones must go on.
    pub(super) async fn lose_zone(&mut self, fault: Fault, places: [usize; 2]) -> Result<String> {
        let place = self.choose(&places);
        let zone = NodeSet::zone_of(self.mesh, self.topology, self.mesh.id(place)).await?;
        let outage = Outage::begin(fault, &zone, self.mesh)?;
        let lost = Instant::now();
        let went_on = self.go_on(&zone.other_places, lost).await?;
        self.hold(lost).await;
        outage.end(self.mesh)?;
        let all = self.go_on(&self.all(), Instant::now()).await?;
        Ok(format!(
            "{fault:?} of the zone of {zone}, the others went on after {went_on}; back, all after {all}"
        ))
    }
}
