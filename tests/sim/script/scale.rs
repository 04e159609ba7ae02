//! The commands that measure what writes cost other nodes and other CLUSTERs.
//!
//! A measurement gets a name, and `ratio` compares two of them. `SIM_TRACE=1` shows the figures.

use super::{Script, duration, number};
use crate::nodes::{Life, Result, Shared};
use crate::sql;
use goldenscript::ArgumentConsumer;
use host::Clock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

/// The time in which idle learners get the last entries.
const SETTLE: Duration = Duration::from_millis(300);

#[derive(Default)]
pub(super) struct Measurements {
    figures: BTreeMap<String, f64>,
    /// The value of each counter at the last `grows`.
    counters: BTreeMap<String, f64>,
    floods: Vec<JoinHandle<()>>,
}

/// The bytes that each node has sent and received, and the requests that it has received.
type Traffic = BTreeMap<u64, [f64; 3]>;

impl Script {
    pub(super) async fn run_scale(
        &mut self,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Result<String> {
        match verb {
            // large-entries: before `nodes`. The small segments of other scripts have no room for a chunk.
            "large-entries" => self.sim.segment_bytes = 8 << 20,
            // grow N: nodes join until there are N.
            "grow" => {
                let count: u64 = number(args.next_pos())?;
                for id in self.sim.nodes.len() as u64 + 1..=count {
                    self.join(id).await?;
                }
            }
            // traffic NAME SESSION "STATEMENTS" times=N pause=DURATION, where {i} counts from 0:
            // NAME.busiest is the most bytes of a node. NAME.ID.sent, NAME.ID.received and
            // NAME.ID.requests are those of each. All are net of an equally long time without statements.
            "traffic" => {
                let name = args.next_pos().ok_or("a name is missing")?;
                let runs = self.runs(args)?;
                let (before, began) = (self.traffic(), self.sim.shared.clock.now());
                self.sim.within(runs).await??;
                self.sim.shared.clock.sleep(SETTLE).await;
                let (after, took) = (self.traffic(), self.sim.shared.clock.now().since(began));
                self.sim.shared.clock.sleep(took).await;
                let mut net = self.traffic();
                for (id, idle) in &mut net {
                    *idle = [0, 1, 2].map(|at| 2.0 * after[id][at] - before[id][at] - idle[at]);
                }
                self.note_traffic(name, &net);
            }
            // total-traffic NAME DURATION: the same figures for all that happens in this time.
            "total-traffic" => {
                let name = args.next_pos().ok_or("a name is missing")?;
                let before = self.traffic();
                self.sim
                    .shared
                    .clock
                    .sleep(duration(args.next_pos())?)
                    .await;
                let mut all = self.traffic();
                for (id, amounts) in &mut all {
                    *amounts = [0, 1, 2].map(|at| amounts[at] - before[id][at]);
                }
                self.note_traffic(name, &all);
            }
            // p99 NAME SESSION "STATEMENTS" times=N pause=DURATION: of their times.
            "p99" => {
                let name = args.next_pos().ok_or("a name is missing")?;
                let mut times = self.sim.within(self.runs(args)?).await??;
                times.sort_unstable();
                self.note(name.to_owned(), times[times.len() * 99 / 100].as_secs_f64());
            }
            // ratio NAME NAME most=X
            "ratio" => {
                let mut figure = || {
                    let name = args.next_pos().unwrap_or_default();
                    self.measurements.figures.get(name).ok_or("no such figure")
                };
                let ratio = figure()? / figure()?;
                let most: f64 = number(args.take_key("most"))?;
                return Ok(format!(
                    "at most {:.2}",
                    if ratio <= most { most } else { ratio }
                ));
            }
            // flood NODE "STATEMENTS" [first="STATEMENTS"] [sessions=N]: each session repeats them until
            // `stop-floods`. In `first`, {i} is the number of the session, from 0.
            "flood" => {
                let life = self.sim.life(self.id(args.next_pos())?)?;
                let text = args.next_pos().ok_or("statements are missing")?.to_owned();
                let first = args.take_key("first").unwrap_or_default();
                for i in 0..number(args.take_key("sessions").or(Some("1")))? {
                    let session = self.sim.within(sql::Client::open(life.clone())).await??;
                    let first = first.replace("{i}", &u32::to_string(&i));
                    let flood = flood(self.sim.shared.clone(), session, first, text.clone());
                    self.measurements.floods.push(tokio::spawn(flood));
                }
            }
            "stop-floods" => self
                .measurements
                .floods
                .drain(..)
                .for_each(|flood| flood.abort()),
            // grows COUNTER: whether it has, on any node, since this was last asked.
            "grows" => {
                let name = args.next_pos().ok_or("a counter is missing")?;
                let metrics = host::metrics::render();
                let value = metrics
                    .lines()
                    .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
                let value: f64 = number(value)?;
                let before = self.measurements.counters.insert(name.to_owned(), value);
                return Ok(if value > before.unwrap_or(0.0) {
                    "grows"
                } else {
                    "stays"
                }
                .to_owned());
            }
            verb => return self.run_slowness(verb, args).await,
        }
        Ok(String::new())
    }

    /// Runs statements one after the other, and returns their times.
    fn runs(
        &self,
        args: &mut ArgumentConsumer<'_>,
    ) -> Result<impl Future<Output = Result<Vec<Duration>>> + use<>> {
        let session = args.next_pos().and_then(|name| self.sessions.get(name));
        let session = session.ok_or("no such session")?.clone();
        let text = args.next_pos().ok_or("statements are missing")?.to_owned();
        let count: usize = number(args.take_key("times"))?;
        let (pause, shared) = (duration(args.take_key("pause"))?, self.sim.shared.clone());
        Ok(async move {
            let mut times = vec![];
            for i in 0..count {
                let (began, text) = (shared.clock.now(), text.replace("{i}", &i.to_string()));
                let answer = session.clone().run(shared.clone(), text).await;
                if answer.starts_with("error") {
                    return Err(answer.into());
                }
                times.push(shared.clock.now().since(began));
                shared.clock.sleep(pause).await;
            }
            Ok(times)
        })
    }

    fn traffic(&self) -> Traffic {
        let of_node = |(id, life): (u64, Arc<Life>)| {
            let links = life.env.transport().stats();
            let sum = |of: fn(&mesh::LinkStats) -> u64| links.iter().map(of).sum::<u64>() as f64;
            let amounts = [
                sum(|link| link.bytes_sent),
                sum(|link| link.bytes_received),
                sum(|link| link.requests_received),
            ];
            (id, amounts)
        };
        self.sim.running().into_iter().map(of_node).collect()
    }

    fn note_traffic(&mut self, name: &str, traffic: &Traffic) {
        let bytes = traffic.values().map(|[sent, received, _]| sent + received);
        self.note(format!("{name}.busiest"), bytes.fold(0.0, f64::max));
        for (id, amounts) in traffic {
            for (what, amount) in ["sent", "received", "requests"].into_iter().zip(amounts) {
                self.note(format!("{name}.{id}.{what}"), *amount);
            }
        }
    }

    fn note(&mut self, name: String, figure: f64) {
        self.sim
            .shared
            .trace
            .note(&format!("figure {name}: {figure}"));
        self.measurements.figures.insert(name, figure);
    }
}

async fn flood(shared: Shared, session: sql::Client, first: String, text: String) {
    let mut answer = session.clone().run(shared.clone(), first).await;
    while !answer.starts_with("error") {
        answer = session.clone().run(shared.clone(), text.clone()).await;
    }
    shared
        .history()
        .violate(format!("a flood has ended with {answer}"));
}
