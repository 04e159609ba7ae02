//! The commands for slow links and disks, and for the progress that nodes must make with them.

use super::{Script, duration};
use crate::nodes::{Life, Result};
use crate::syncs::HANG;
use crate::{client, sql};
use goldenscript::ArgumentConsumer;
use host::Clock;
use mesh::SimLink;
use repr::NodeId;
use std::sync::Arc;
use std::time::Duration;

/// The pause between two checks of a node's progress.
const CHECK_EVERY: Duration = Duration::from_millis(200);
const COUNTED_RUNS: usize = 3;

impl Script {
    pub(super) async fn run_slowness(
        &mut self,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Result<String> {
        match verb {
            // link [NODE | from=NODE to=NODE] [delay=DURATION] [jitter=DURATION] [loss=PERCENT]
            // [reorder=PERCENT] [mbit=N]: sets all links, those of a node, or one direction of one.
            // The delay is that of each direction. `heal` does not change links. Use it after
            // `nodes`, whose tables must get their fixed ids before new replicas take those.
            "link" => self.set_links(args)?,
            // syncs hang | DURATION [NODE]: the delay of the syncs of one node, or of all.
            "syncs" => {
                let delay = match args.next_pos() {
                    Some("hang") => HANG,
                    time => duration(time)?,
                };
                let only = self.optional_id(args.next_pos())?;
                for id in
                    only.map_or_else(|| self.sim.nodes.keys().copied().collect(), |id| vec![id])
                {
                    self.sim.node(id)?.syncs.set_delay(delay);
                }
            }
            // progress for=DURATION within=DURATION [not=NODE]: each node writes and then reads,
            // again and again. Every such pair must succeed within the limit.
            "progress" => {
                let time = duration(args.take_key("for"))?;
                let limit = duration(args.take_key("within"))?;
                let not = self.optional_id(args.take_key("not"))?;
                let lives = self
                    .sim
                    .running()
                    .into_iter()
                    .filter(|(id, _)| Some(*id) != not);
                let checks = lives.map(|(_, life)| self.check_progress(life, time, limit));
                let checked = self
                    .sim
                    .within(futures::future::try_join_all(checks))
                    .await?;
                return Ok(
                    checked.map_or_else(|stall| stall.to_string(), |_| "progress".to_owned())
                );
            }
            // trips SESSION of=DURATION "STATEMENTS"...: the round trips of this length for which the
            // requests wait, one after another. {n} stands for a new number in each run.
            "trips" => {
                let name = args.next_pos().ok_or("a session is missing")?;
                let session = self.sessions.get(name).ok_or("no such session")?.clone();
                let round_trip = duration(args.take_key("of"))?;
                let requests = Vec::from_iter(std::iter::from_fn(|| args.next_pos()));
                let counted = self.count_trips(&session, &requests, round_trip);
                return self.sim.within(counted).await?;
            }
            // elections: by how much ENV's term has risen since the last `elections`, if there is one.
            "elections" => {
                let terms = self
                    .sim
                    .running()
                    .into_iter()
                    .map(|(_, life)| life.env.term());
                let term = terms.max().ok_or("nobody runs")?;
                if let Some(before) = self.term.replace(term) {
                    return Ok(format!("elections: {}", term - before));
                }
            }
            verb => return self.run_storage(verb, args).await,
        }
        Ok(String::new())
    }

    fn set_links(&self, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let link = SimLink {
            delay: duration(args.take_key("delay").or(Some("0s")))?,
            jitter: duration(args.take_key("jitter").or(Some("0s")))?,
            loss_percent: args.take_key("loss").unwrap_or("0").parse()?,
            reorder_percent: args.take_key("reorder").unwrap_or("0").parse()?,
            mbit_per_second: args.take_key("mbit").map(str::parse).transpose()?,
        };
        let set = |from, to| {
            self.sim.net.set_link(NodeId(from), NodeId(to), link);
        };
        let from = self.optional_id(args.take_key("from"))?;
        let to = self.optional_id(args.take_key("to"))?;
        match (self.optional_id(args.next_pos())?, from, to) {
            (None, None, None) => self.sim.net.set_all_links(link),
            (None, Some(from), Some(to)) => set(from, to),
            (Some(node), None, None) => {
                for other in self.sim.nodes.keys() {
                    set(node, *other);
                    set(*other, node);
                }
            }
            _ => return Err("a link takes a node, or both from= and to=".into()),
        }
        Ok(())
    }

    /// The fewest round trips of some runs. The first one obtains delegations and ranges of numbers.
    async fn count_trips(
        &self,
        session: &sql::Client,
        requests: &[&str],
        round_trip: Duration,
    ) -> Result<String> {
        let (shared, mut shortest) = (&self.sim.shared, Duration::MAX);
        for _ in 0..COUNTED_RUNS {
            let began = shared.clock.now();
            let number = (began.as_nanos() / 1_000_000).to_string();
            for request in requests {
                let answer = session
                    .clone()
                    .run(shared.clone(), request.replace("{n}", &number))
                    .await;
                if answer.starts_with("error") {
                    return Ok(answer);
                }
            }
            shortest = shortest.min(shared.clock.now().since(began));
            // The messages of this run have to arrive before the next one.
            shared.clock.sleep(2 * round_trip).await;
        }
        Ok(format!("{:.0}", shortest.div_duration_f64(round_trip)))
    }

    async fn check_progress(&self, life: Arc<Life>, time: Duration, limit: Duration) -> Result<()> {
        let (shared, node) = (&self.sim.shared, life.gateway.node);
        let end = shared.clock.now() + time;
        while shared.clock.now() < end {
            let began = shared.clock.now();
            let value = shared.history().unused();
            let txn = client::insert(&life, value);
            let write = client::commit(shared.clone(), life.clone(), value, txn).await;
            let read = client::read(shared.clone(), life.clone()).await;
            let took = shared.clock.now().since(began);
            if write != "committed" || !read.starts_with('[') || took > limit {
                return Err(
                    format!("{node} after {took:?}: write {write}, read {read:.20}").into(),
                );
            }
            shared.clock.sleep(CHECK_EVERY).await;
        }
        Ok(())
    }
}
