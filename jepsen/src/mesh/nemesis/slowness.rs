//! Links and disks that work, but slowly. The nodes must make progress for as long as that lasts.

use std::time::{Duration, Instant};

use anyhow::Result;
use harness::mesh::link::Link;
use rand::RngExt;

use super::{Field, shown};
use crate::mesh::conditions::{Scope, allowance};

/// Default flags serve at these round trips, including the jitter that is added to them.
const ROUND_TRIPS_MS: [u64; 3] = [20, 60, 140];
const JITTER: Duration = Duration::from_millis(5);
/// Default flags need not serve at this round trip.
const JUMP_ROUND_TRIP_MS: u64 = 400;
const SYNC_DELAYS_MS: [u64; 3] = [10, 50, 150];
/// A leader whose disk hangs must hand over within this time.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(5);
/// The pause between two checks of progress.
const CHECK_EVERY: Duration = Duration::from_millis(200);

impl Field<'_> {
    /// Gives the links of `scope` around `place` a delay, and at random the other conditions.
    pub(super) async fn slow_links(&mut self, scope: Scope, place: usize) -> Result<String> {
        let mut link = Link::round_trip_ms(self.choose(&ROUND_TRIPS_MS))
            .jitter(self.choose(&[Duration::ZERO, JITTER]))
            .loss(self.choose(&[0.0, 0.02]))
            .reordering(self.choose(&[0.0, 0.02]));
        if self.rng.random_bool(0.5) {
            link = link.mbit_per_second(16.0);
        }
        let other = self.choose(&self.others(&[place]));
        scope.set(self.mesh, [place, other], link);
        let extra = allowance(link.round_trip_max());
        let longest = self.keep_going(&self.all(), self.slow_time, extra).await;
        self.conditions.set_links(self.mesh)?;
        let (one, other) = (self.names(&[place]), self.names(&[other]));
        let links = match scope {
            Scope::All => "all links".to_owned(),
            Scope::Node => format!("the links of {one}"),
            Scope::Link => format!("the link between {one} and {other}"),
            Scope::OneWay => format!("the link from {one} to {other}"),
        };
        Ok(format!(
            "{links} had {link}; all went on within {}",
            longest?
        ))
    }

    pub(super) async fn delay_jump(&mut self) -> Result<String> {
        let link = Link::round_trip_ms(JUMP_ROUND_TRIP_MS);
        self.mesh.relay().set_all(link);
        self.hold(Instant::now()).await;
        self.conditions.set_links(self.mesh)?;
        // The nodes' time-outs still follow the long round trip.
        let extra = allowance(link.round_trip_max());
        let went_on = self.keep_going(&self.all(), Duration::ZERO, extra).await?;
        Ok(format!("all links had {link}; healed, all after {went_on}"))
    }

    pub(super) async fn slow_syncs(&mut self, place: usize) -> Result<String> {
        let places = self.choose(&[vec![place], self.all()]);
        let delay = Duration::from_millis(self.choose(&SYNC_DELAYS_MS));
        for place in &places {
            self.mesh.syncs().delay(*place, delay);
        }
        let longest = self
            .keep_going(&self.all(), self.slow_time, allowance(delay))
            .await;
        self.conditions.set_syncs(self.mesh);
        Ok(format!(
            "the syncs of {} took {delay:?} longer; all went on within {}",
            self.names(&places),
            longest?
        ))
    }

    /// The other nodes must go on, and one of them must lead ENV in the end.
    pub(super) async fn hang_syncs(&mut self, place: usize) -> Result<String> {
        let (name, others) = (self.names(&[place]), self.others(&[place]));
        self.mesh.syncs().hang(place);
        let time = self.slow_time.max(HAND_OVER_WITHIN + self.recover_max);
        let longest = self.keep_going(&others, time, HAND_OVER_WITHIN).await;
        let leaders = self.leaders_seen_by(&others).await;
        let readiness = tokio::task::block_in_place(|| self.mesh.node(place).http("/readyz"));
        self.conditions.set_syncs(self.mesh);

        let longest = longest?;
        let hung = format!("the syncs of {name} hung for {}", shown(time));
        if leaders?.0 == place {
            self.shared.finding(format!("{hung}, and it still led ENV"));
        }
        if matches!(readiness, Ok((200, _))) {
            self.shared
                .finding(format!("{hung}, and it was still ready"));
        }
        // The node first has to apply the entries that it has missed.
        let healed = self.keep_going(&self.all(), Duration::ZERO, time).await?;
        Ok(format!(
            "{hung}; the others went on within {longest}; released, all after {healed}"
        ))
    }

    /// Checks at least once, and again and again for `time`, that these nodes write and read. Each
    /// check may take `extra` longer than a recovery. Returns the longest check's duration as text.
    pub async fn keep_going(
        &mut self,
        places: &[usize],
        time: Duration,
        extra: Duration,
    ) -> Result<String> {
        let (begun, mut longest) = (Instant::now(), Duration::ZERO);
        loop {
            let took = self.go_on_within(places, Instant::now(), self.recover_max + extra);
            longest = longest.max(took.await?);
            if begun.elapsed() >= time {
                return Ok(shown(longest));
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}
