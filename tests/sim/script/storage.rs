//! The commands for tables in parts.

use super::{Script, duration, number};
use crate::nodes::Result;
use crate::stored::disk::Space;
use crate::stored::sweep::{self, DiskFault, Job};
use crate::stored::writers::Writers;
use crate::{sql, stored};
use goldenscript::ArgumentConsumer;
use std::collections::BTreeSet;

impl Script {
    pub(super) async fn run_storage(
        &mut self,
        verb: &str,
        args: &mut ArgumentConsumer<'_>,
    ) -> Result<String> {
        match verb {
            // storage tail=BYTES [absent=DURATION]: before `nodes`. No block is cached, and no
            // table is on all nodes.
            "storage" => {
                self.sim.storage.tail_bytes = number(args.take_key("tail"))?;
                if let Some(absent) = args.take_key("absent") {
                    self.sim.storage.absent_after = duration(Some(absent))?;
                }
                self.sim.storage.cache_bytes = 0;
                self.sim.storage.everywhere_bytes = 0;
            }
            // times N NODE "STATEMENTS", where {i} counts from 0: the distinct answers.
            "times" => {
                let count: u64 = number(args.next_pos())?;
                let life = self.sim.life(self.id(args.next_pos())?)?;
                let text = args.next_pos().ok_or("statements are missing")?;
                let mut answers = BTreeSet::new();
                for i in 0..count {
                    let text = text.replace("{i}", &i.to_string());
                    let run = sql::run(self.sim.shared.clone(), life.clone(), text);
                    answers.insert(self.sim.within(run).await?);
                }
                return Ok(Vec::from_iter(answers).join("\n"));
            }
            // pause TASK [NODE]; resume: all go on.
            "pause" => {
                let task = args.next_pos().ok_or("a task is missing")?;
                self.sim
                    .pauses
                    .pause(self.optional_id(args.next_pos())?, task);
            }
            "resume" => self.sim.pauses.resume(),
            // flip NODE OFFSET: a bit of each of its parts.
            "flip" => stored::flip(
                &self.sim,
                self.id(args.next_pos())?,
                number(args.next_pos())?,
            )?,
            // fill NODE, low NODE, exhaust NODE, free NODE: see `Space`.
            "fill" | "low" | "exhaust" | "free" => {
                let id = self.id(args.next_pos())?;
                *self.sim.node(id)?.space.lock() = match verb {
                    "fill" => Space::Full,
                    "low" => Space::Low,
                    "exhaust" => Space::Exhausted,
                    _ => Space::Unlimited,
                };
            }
            // sweep load | flush | merge power | full NODE
            "sweep" => {
                let job = match args.next_pos() {
                    Some("load") => Job::Load,
                    Some("flush") => Job::Flush,
                    Some("merge") => Job::Merge,
                    other => return Err(format!("unknown job {other:?}").into()),
                };
                let fault = match args.next_pos() {
                    Some("power") => DiskFault::PowerLoss,
                    Some("full") => DiskFault::Full,
                    other => return Err(format!("unknown fault {other:?}").into()),
                };
                let victim = self.id(args.next_pos())?;
                sweep::run(&mut self.sim, job, fault, victim).await?;
            }
            // writers NODE... pause=DURATION; stop-writers
            "writers" => {
                let (pause, mut lives) = (duration(args.take_key("pause"))?, vec![]);
                while let Some(id) = self.optional_id(args.next_pos())? {
                    lives.push(self.sim.life(id)?);
                }
                self.writers = Some(Writers::start(&self.sim, lives, pause));
            }
            "stop-writers" => {
                return self
                    .writers
                    .take()
                    .ok_or("there are none")?
                    .stop(&self.sim)
                    .await;
            }
            // sources NODE: the nodes that it asks first for the parts that it lacks.
            "sources" => {
                let env = &self.sim.life(self.id(args.next_pos())?)?.env;
                let state = env.storage().view();
                let lacking = state
                    .parts()
                    .values()
                    .filter(|listed| !listed.holders.contains(&env.node()));
                let first =
                    lacking.map(|listed| node::env::transfer::sources(env, listed.part.id)[0].0);
                return Ok(format!("{:?}", BTreeSet::from_iter(first)));
            }
            // homes TABLE: the nodes that hold any of its parts.
            "homes" => {
                let name = args.next_pos().ok_or("a table is missing")?;
                let state = self
                    .sim
                    .life(self.id(Some("leader"))?)?
                    .env
                    .storage()
                    .view();
                let mut items = state.catalog().items.values();
                let shard = items
                    .find(|item| item.name == name)
                    .and_then(|item| item.shard());
                let parts = state
                    .parts()
                    .values()
                    .filter(|listed| Some(listed.shard) == shard);
                let holders = parts.flat_map(|listed| state.live_holders(listed));
                return Ok(format!(
                    "{:?}",
                    BTreeSet::from_iter(holders.map(|node| node.0))
                ));
            }
            // share PERCENT: whether no node holds more of the bytes of all parts.
            "share" => {
                let most: f64 = number(args.next_pos())?;
                let share = 100.0 * stored::largest_share(&self.sim)?;
                return Ok(format!("at most {:.1} %", share.max(most)));
            }
            verb => return Err(format!("unknown command {verb}").into()),
        }
        Ok(String::new())
    }
}
