//! The language of the scripts.
//!
//! Output must not depend on the seed: nodes are named by what they are (`name old leader`), and
//! only what is promised is printed. Whatever the history of all operations does not explain is
//! printed where it is found, so a script that shows none has passed for every seed.

mod scale;
mod slowness;
mod storage;

use crate::nodes::{Life, Result, Sim};
use crate::stored::{self, writers::Writers};
use crate::{client, load, sql};
use catalog::logins::TokenHash;
use catalog::replan::Replans;
use catalog::session::Session;
use goldenscript::{ArgumentConsumer, Context};
use host::sim::CrashStyle;
use host::{Clock, Instant};
use mesh::Direction;
use repr::{Level, NodeId};
use state::command::{Command, NodeOp};
use state::{NodeStatus, Txn};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// What is kept of history at half speed, and some slack: twice the read window.
const WINDOW_MAX: Duration = Duration::from_secs(12);

/// An operation that goes on beside the script.
struct Pending {
    answer: Arc<Mutex<Option<String>>>,
    task: tokio::task::JoinHandle<()>,
    txn: Option<Txn>,
}

pub struct Runner {
    runtime: tokio::runtime::Runtime,
    script: Script,
}

struct Script {
    sim: Sim,
    names: BTreeMap<String, u64>,
    pending: BTreeMap<String, Pending>,
    sessions: BTreeMap<String, sql::Client>,
    writers: Option<Writers>,
    /// When `mark` was said, and the last timestamp then.
    mark: (Instant, u64),
    /// For how long the machines were suspended: the true time has gone on.
    suspended: Duration,
    /// ENV's term at the last `elections`.
    term: Option<u64>,
    measurements: scale::Measurements,
}

impl Runner {
    pub fn new(seed: u64) -> Runner {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let runtime = runtime.expect("a runtime");
        let sim = {
            let _inside = runtime.enter();
            Sim::new(seed)
        };
        let script = Script {
            sim,
            names: BTreeMap::new(),
            pending: BTreeMap::new(),
            sessions: BTreeMap::new(),
            writers: None,
            mark: (Instant::default(), 0),
            suspended: Duration::ZERO,
            term: None,
            measurements: scale::Measurements::default(),
        };
        Runner { runtime, script }
    }

    /// The hash of all that happened.
    pub fn trace(&self) -> u64 {
        self.script.sim.shared.trace.hash()
    }
}

impl goldenscript::Runner for Runner {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &goldenscript::Command, _: &Context) -> Result<String> {
        let Runner { runtime, script } = self;
        let mut args = command.consume_args();
        let mut output = runtime.block_on(script.run(&command.name, &mut args))?;
        args.reject_next()?;
        if !output.is_empty() {
            output.push('\n');
        }
        for violation in script.sim.shared.history().take_violations() {
            writeln!(output, "VIOLATION: {violation}")?;
        }
        Ok(output)
    }
}

fn number<T: std::str::FromStr<Err: Error + 'static>>(text: Option<&str>) -> Result<T> {
    Ok(text.ok_or("an argument is missing")?.parse()?)
}

/// `5s`, `20ms`.
fn duration(text: Option<&str>) -> Result<Duration> {
    let text = text.ok_or("a duration is missing")?;
    match text.strip_suffix("ms") {
        Some(millis) => Ok(Duration::from_millis(millis.parse()?)),
        None => Ok(Duration::from_secs(
            text.strip_suffix('s').ok_or("ms or s")?.parse()?,
        )),
    }
}

impl Script {
    /// A node by number, by a name given to it, `leader` (ENV's), `controller` (the leader of the
    /// first CLUSTER), `replica` (where its first replica is), or `writing` (one with an unlisted file).
    fn id(&self, text: Option<&str>) -> Result<u64> {
        let text = text.ok_or("a node is missing")?;
        let found = match text {
            "leader" => self.sim.leader(),
            "controller" => self.sim.controller(),
            "replica" => self.sim.first_replica(),
            "writing" => stored::writing_node(&self.sim),
            text => match self.names.get(text) {
                Some(id) => return Ok(*id),
                None => return Ok(text.parse()?),
            },
        };
        found.ok_or_else(|| format!("there is no {text} now").into())
    }

    fn optional_id(&self, text: Option<&str>) -> Result<Option<u64>> {
        text.map(|text| self.id(Some(text))).transpose()
    }

    async fn run(&mut self, verb: &str, args: &mut ArgumentConsumer<'_>) -> Result<String> {
        match verb {
            // nodes N: founds an environment with N voters, with its tables.
            "nodes" => self.found(number(args.next_pos())?).await?,
            // join N: a new node, admitted and started.
            "join" => self.join(number(args.next_pos())?).await?,
            "remove" => {
                let node = NodeId(self.id(args.next_pos())?);
                let status = NodeStatus::Removed;
                return self
                    .propose(Command::Node(NodeOp::SetStatus { node, status }))
                    .await;
            }
            // zones ZONE...: those of nodes 1, 2 and so on.
            "zones" => {
                for (id, zone) in (1..).zip(std::iter::from_fn(|| args.next_pos())) {
                    let locate = NodeOp::SetLocation {
                        gateway: self.sim.life(id)?.gateway,
                        zone: Some(zone.to_owned()),
                        prefers_leader: false,
                    };
                    self.propose(Command::Node(locate)).await?;
                }
            }
            // prefer NODE...: these nodes have `--prefer-leader`, and no zone.
            "prefer" => {
                while let Some(node) = args.next_pos() {
                    let locate = NodeOp::SetLocation {
                        gateway: self.sim.life(self.id(Some(node))?)?.gateway,
                        zone: None,
                        prefers_leader: true,
                    };
                    self.propose(Command::Node(locate)).await?;
                }
            }
            // name NAME leader | NODE | another: from now on that node has this name.
            "name" => self.name(args)?,
            // write NODE VALUE [as=NAME]; read NODE [as=NAME]; bump NODE [as=NAME]; local NODE
            "write" => {
                let (life, value) = (
                    self.sim.life(self.id(args.next_pos())?)?,
                    number(args.next_pos())?,
                );
                let txn = client::insert(&life, value);
                let work = client::commit(self.sim.shared.clone(), life, value, txn.clone());
                return self.operation(args, Some(txn), work).await;
            }
            "read" => {
                let life = self.sim.life(self.id(args.next_pos())?)?;
                let work = client::read(self.sim.shared.clone(), life);
                return self.operation(args, None, work).await;
            }
            // ready NODE [as=NAME]: what /readyz says.
            "ready" => {
                let life = self.sim.life(self.id(args.next_pos())?)?;
                let work = async move {
                    match life.adapter.readiness().await {
                        Ok(()) => "ready".to_owned(),
                        Err(_) => "not ready".to_owned(),
                    }
                };
                return self.operation(args, None, work).await;
            }
            "bump" => {
                let life = self.sim.life(self.id(args.next_pos())?)?;
                let work = client::bump(self.sim.shared.clone(), life);
                return self.operation(args, None, work).await;
            }
            "local" => {
                let life = self.sim.life(self.id(args.next_pos())?)?;
                return Ok(client::read_local(&self.sim.shared, &life));
            }
            // session NAME NODE: opens one. sql SESSION | NODE "STATEMENTS" [as=NAME], where {mark}
            // stands for the time of `mark`.
            "session" => {
                let name = args.next_pos().ok_or("a name is missing")?.to_owned();
                let life = self.sim.life(self.id(args.next_pos())?)?;
                let session = self.sim.within(sql::Client::open(life)).await??;
                self.sessions.insert(name, session);
            }
            "sql" => {
                let place = args.next_pos().ok_or("a session or a node is missing")?;
                let shared = self.sim.shared.clone();
                let session = self.sessions.get(place).cloned();
                let life = match session {
                    Some(_) => None,
                    None => Some(self.sim.life(self.id(Some(place))?)?),
                };
                let text = args.next_pos().ok_or("statements are missing")?;
                let text = text.replace("{mark}", &self.mark.1.to_string());
                let work = async move {
                    match (session, life) {
                        (Some(session), _) => session.run(shared, text).await,
                        (None, Some(life)) => sql::run(shared, life, text).await,
                        (None, None) => unreachable!("one of them was found"),
                    }
                };
                return self.operation(args, None, work).await;
            }
            // repeat NAME NODE: the transaction of an operation is proposed once more.
            "repeat" => {
                let name = args.next_pos().ok_or("a name is missing")?;
                let txn = self
                    .pending
                    .get(name)
                    .and_then(|pending| pending.txn.clone());
                let life = self.sim.life(self.id(args.next_pos())?)?;
                let work = client::repeat(life, txn.ok_or("no such write")?);
                return self.sim.within(work).await;
            }
            // end NAME: the session of an operation ends.
            "end" => {
                let name = args.next_pos().ok_or("a name is missing")?;
                let txn = self
                    .pending
                    .get(name)
                    .and_then(|pending| pending.txn.clone());
                let session: Session = txn.ok_or("no such write")?.token.session;
                return self.propose(Command::EndSession { session }).await;
            }
            // wait NAME [allowed="ANSWER|ANSWER"]: until it has ended; which of these it said
            // depends on the seed. peek NAME: whether it has.
            "wait" => {
                let answer = self.wait(args.next_pos().unwrap_or_default()).await?;
                let allowed = args.take_key("allowed").unwrap_or_default();
                return if allowed.split('|').any(|one| one == answer) {
                    Ok("as allowed".to_owned())
                } else {
                    Ok(answer)
                };
            }
            "peek" => {
                let name = args.next_pos().unwrap_or_default();
                let pending = self.pending.get(name).ok_or("no such operation")?;
                let answer = pending.answer.lock().expect("nobody panics in here");
                return Ok(answer.clone().unwrap_or_else(|| "pending".to_owned()));
            }
            // cut NODE [peer=NODE] [in | out]: nothing passes. heal: everything does.
            "cut" => self.cut(args)?,
            "heal" => {
                for node in self.sim.nodes.values() {
                    node.faults.clear(None);
                }
            }
            // fault NODE ORDER: see mesh::Faults::execute; a name in peer= is that of a node.
            "fault" => {
                let id = self.id(args.next_pos())?;
                let order = args.next_pos().ok_or("an order is missing")?;
                let word = |word: &str| -> Result<String> {
                    match word.strip_prefix("peer=") {
                        Some(name) => Ok(format!("peer={}", self.id(Some(name))?)),
                        None => Ok(word.to_owned()),
                    }
                };
                let order: Result<Vec<String>> = order.split(' ').map(word).collect();
                self.sim.node(id)?.faults.execute(&order?.join(" "))?;
            }
            // crash NODE [kill | power | reordered]; start NODE
            "crash" => {
                let id = self.id(args.next_pos())?;
                let style = match args.next_pos() {
                    Some("kill") => CrashStyle::Kill,
                    Some("power") => CrashStyle::PowerInOrder,
                    None | Some("reordered") => CrashStyle::PowerReordered,
                    Some(other) => return Err(format!("unknown crash {other}").into()),
                };
                self.sim.crash(id, style).await?;
            }
            "start" => {
                let id = self.id(args.next_pos())?;
                self.sim.start(id, None).await?;
            }
            // copy NODE: of its disk, as it is now. set-back NODE: the copy takes the place of the
            // disk of a node that has crashed.
            "copy" => {
                let id = self.id(args.next_pos())?;
                self.sim.copy(id)?;
            }
            "set-back" => {
                let id = self.id(args.next_pos())?;
                self.sim.set_back(id)?;
            }
            // may-stop NODE: it may end itself. stopped NODE: waits until it has; why.
            "may-stop" => {
                let id = self.id(args.next_pos())?;
                self.sim.shared.may_stop(id);
            }
            "stopped" => {
                let id = self.id(args.next_pos())?;
                let why = self.sim.until_stopped(id).await?;
                return Ok(client::why_stopped(&why).to_owned());
            }
            // damage NODE: its state is another one than its log makes.
            "damage" => self.sim.damage(self.id(args.next_pos())?).await?,
            // agree "STATEMENTS": what all running nodes answer, if it is the same.
            "agree" => {
                let text = args.next_pos().ok_or("statements are missing")?.to_owned();
                let mut answers = BTreeSet::new();
                for (id, life) in self.sim.running() {
                    let run = sql::run(self.sim.shared.clone(), life, text.clone());
                    let answer = self.sim.within(run).await?;
                    // One that has ended itself does not answer.
                    if self.sim.shared.stopped(id).is_none() {
                        answers.insert(answer);
                    }
                }
                return Ok(match answers.len() {
                    1 => "all answer the same".to_owned(),
                    _ => format!("answers differ: {answers:?}"),
                });
            }
            // hold-level: before `nodes`; only `level` raises it then.
            "hold-level" => self.sim.hold_level(),
            // level N: what all nodes understand from now on.
            "level" => {
                let level = repr::Level(number(args.next_pos())?);
                return self.propose(Command::Level(level)).await;
            }
            // clock NODE ahead | behind SECONDS: how wrong its wall clock is.
            "clock" => {
                let id = self.id(args.next_pos())?;
                let sign = match args.next_pos() {
                    Some("ahead") => 1,
                    Some("behind") => -1,
                    other => return Err(format!("ahead or behind, not {other:?}").into()),
                };
                let seconds: i64 = number(args.next_pos())?;
                self.sim
                    .node(id)?
                    .clock
                    .set_ahead(sign * seconds * 1_000_000);
            }
            // drift NODE fast | slow PPM: how its oscillator runs.
            "drift" => {
                let id = self.id(args.next_pos())?;
                let sign = match args.next_pos() {
                    Some("fast") => 1,
                    Some("slow") => -1,
                    other => return Err(format!("fast or slow, not {other:?}").into()),
                };
                let ppm: i64 = number(args.next_pos())?;
                self.sim.node(id)?.clock.set_drift(sign * ppm);
            }
            // suspend DURATION: all machines were suspended for so long.
            "suspend" => {
                let time = duration(args.next_pos())?;
                self.suspended += time;
                self.sim
                    .nodes
                    .values()
                    .for_each(|node| node.clock.suspend(time));
            }
            // time: how the last timestamp compares with the true time; at rest it is a second
            // behind. forgets: whether history is forgotten at least at half speed since `mark`.
            "time" => return self.time(),
            "forgets" => {
                let passed = self.sim.shared.clock.now().since(self.mark.0);
                let forgotten = self.floor()?.saturating_sub(self.mark.1);
                let expected = passed.saturating_sub(WINDOW_MAX) / 2;
                return Ok(if Duration::from_micros(forgotten) >= expected {
                    "history is forgotten".to_owned()
                } else {
                    format!("only {forgotten} us were forgotten in {passed:?}")
                });
            }
            // snapshot NODE: cuts one, and waits until it is durable and the log below is gone.
            "snapshot" => {
                let life = self.sim.life(self.id(args.next_pos())?)?;
                let applied = life.env.storage().view().applied();
                life.env.group().trigger_snapshot().await?;
                let durable = || {
                    let last = life.env.group().snapshot_last();
                    last.is_some_and(|pos| pos.index >= applied)
                };
                self.sim.until("the snapshot is durable", durable).await?;
                self.sim.shared.clock.sleep(Duration::from_millis(50)).await;
            }
            // lead NODE: it is made the leader.
            "lead" => {
                let id = self.id(args.next_pos())?;
                let leader = self.sim.life(self.id(Some("leader"))?)?;
                if leader.env.node() != NodeId(id) {
                    leader.env.group().transfer_leader(id).await?;
                }
                let sim = &self.sim;
                sim.until("it leads", || sim.leader() == Some(id)).await?;
            }
            // yield NODE: it leads no CLUSTER any more.
            "yield" => {
                let id = self.id(args.next_pos())?;
                let clusters = self.sim.life(id)?.adapter.clusters().clone();
                self.sim.within(clusters.hand_over()).await?;
                let sim = &self.sim;
                let another = || sim.controller().is_some_and(|leader| leader != id);
                sim.until("another one leads", another).await?;
            }
            "run" => {
                let duration = duration(args.next_pos())?;
                self.sim.shared.clock.sleep(duration).await;
            }
            // misplan VIEW OTHER: a release has stored the plan of another materialized view for
            // this one.
            "misplan" => {
                let life = self.sim.life(self.id(Some("leader"))?)?;
                let [view, other] = [args.next_pos(), args.next_pos()];
                let txn = client::misplan(&life, view, other).ok_or("no such views")?;
                return self.sim.within(client::repeat(life, txn)).await;
            }
            // built: dataflows that replicas were told to build since it was last asked.
            "built" => return Ok(sql::built_since().to_string()),
            // until leader [not=NODE] | controller [not=NODE] | replicas N | same | group
            // [members=N] [voters=N] | clusters voters=N | replanned | forgotten | merged | settled |
            // writing [NODE]
            "until" => self.until(args).await?,
            // lease NODE open | close; leases: how many gateways have one.
            "lease" => {
                let life = self.sim.life(self.id(args.next_pos())?)?;
                let now = life.env.storage().view().last_ts();
                match args.next_pos() {
                    Some("open") => life.adapter.leases().open(1, now),
                    _ => life.adapter.leases().close(1),
                }
            }
            "leases" => {
                let life = self.sim.life(self.id(Some("leader"))?)?;
                let count = life.env.storage().view().holds().leases().len();
                return Ok(count.to_string());
            }
            // mark, then moved: by how many seconds timestamps have moved, beyond the time that has
            // passed since.
            "mark" => self.mark = (self.sim.shared.clock.now(), self.last_ts()?),
            "moved" => {
                let passed = self.sim.shared.clock.now().since(self.mark.0);
                let moved = Duration::from_micros(self.last_ts()? - self.mark.1);
                let ahead = moved.saturating_sub(passed).as_secs();
                return Ok(format!("{ahead} s beyond the time that has passed"));
            }
            // load clients=N for=DURATION [chaos=yes | slow]: see `load::Chaos`.
            "load" => {
                let clients = number(args.take_key("clients"))?;
                let duration = duration(args.take_key("for"))?;
                let chaos = match args.take_key("chaos") {
                    None => load::Chaos::None,
                    Some("yes") => load::Chaos::Failures,
                    Some("slow") => load::Chaos::FailuresAndSlowness,
                    Some(other) => return Err(format!("unknown chaos {other}").into()),
                };
                load::load(&mut self.sim, clients, duration, chaos).await?;
                self.check_counter()?;
                let (acknowledged, all) = self.sim.shared.history().counts();
                let enough = acknowledged as u64 >= clients;
                self.sim
                    .shared
                    .trace
                    .note(&format!("{acknowledged} of {all}"));
                return Ok(if enough {
                    "writes were acknowledged"
                } else {
                    "hardly any write succeeded"
                }
                .to_owned());
            }
            // within DURATION: whether `mark` was said no longer ago.
            "within" => {
                let most = duration(args.next_pos())?;
                let passed = self.sim.shared.clock.now().since(self.mark.0);
                return Ok(if passed <= most {
                    "in time".to_owned()
                } else {
                    format!("too late: {passed:?}")
                });
            }
            "counter" => self.check_counter()?,
            verb => return self.run_scale(verb, args).await,
        }
        Ok(String::new())
    }

    async fn found(&mut self, count: u64) -> Result<()> {
        let ids: Vec<u64> = (1..=count).collect();
        for id in &ids {
            self.sim.add(*id);
            self.sim.start(*id, Some(&ids)).await?;
        }
        let sim = &self.sim;
        sim.until("somebody leads", || sim.leader().is_some())
            .await?;
        let init = Command::Init {
            environment: 1,
            generation: 0,
            wall_us: sim.life(1)?.env.wall_us(),
            superusers: vec!["clusterd".to_owned()],
        };
        self.propose(init).await?;
        for id in ids {
            self.admit(id, None).await?;
        }
        let life = self.sim.life(1)?;
        for txn in [client::create_tables(&life), client::create_counter(&life)] {
            let done = self
                .sim
                .within(life.adapter.committer().commit(None, txn))
                .await?;
            let done = client::outcome(&done.map_err(|error| error.to_string())?);
            (done == "committed").then_some(()).ok_or(done)?;
        }
        self.sim
            .until("all are introduced", || self.introduced())
            .await?;
        self.sim.converge().await
    }

    fn introduced(&self) -> bool {
        let running = self.sim.running();
        running.iter().all(|(id, life)| {
            let view = life.env.storage().view();
            let node = view.members().nodes().get(&NodeId(*id));
            node.is_some_and(|node| node.incarnation == life.gateway.incarnation)
        })
    }

    async fn admit(&mut self, id: u64, token_hash: Option<TokenHash>) -> Result<()> {
        let wall_us = self.sim.shared.clock.wall_us();
        let admit = NodeOp::Admit {
            node: NodeId(id),
            public_key: format!("key {id}").into_bytes(),
            mesh_addr: format!("node {id}"),
            token_hash,
            wall_us,
        };
        let answer = self.propose(Command::Node(admit)).await?;
        (answer == "committed").then_some(()).ok_or(answer)?;
        Ok(())
    }

    async fn join(&mut self, id: u64) -> Result<()> {
        let hash = [id as u8; 32];
        let token = NodeOp::Token {
            hash,
            expires_us: u64::MAX,
        };
        self.propose(Command::Node(token)).await?;
        self.admit(id, Some(hash)).await?;
        self.sim.add(id);
        self.sim.start(id, None).await?;
        self.sim
            .until("it is introduced", || self.introduced())
            .await
    }

    /// Proposes at any node that can.
    async fn propose(&mut self, command: Command) -> Result<String> {
        let running = self.sim.running();
        let (_, life) = running.first().ok_or("nobody runs")?;
        let outcomes = self.sim.within(life.env.propose(&command)).await?;
        let outcomes = outcomes.map_err(|error| format!("{error}: {:?}", error.detail))?;
        Ok(outcomes.iter().map(client::outcome).collect())
    }

    fn name(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let name = args.next_pos().ok_or("a name is missing")?.to_owned();
        let what = args.next_pos();
        let id = match what {
            Some("another") => {
                let named: BTreeSet<u64> = self.names.values().copied().collect();
                let mut ids = self.sim.nodes.keys();
                *ids.find(|id| !named.contains(id))
                    .ok_or("all nodes have names")?
            }
            other => self.id(other)?,
        };
        self.names.insert(name, id);
        Ok(())
    }

    /// Runs an operation to its end, or beside the script if it has a name.
    async fn operation(
        &mut self,
        args: &mut ArgumentConsumer<'_>,
        txn: Option<Txn>,
        work: impl Future<Output = String> + Send + 'static,
    ) -> Result<String> {
        let answer: Arc<Mutex<Option<String>>> = Arc::default();
        let name = args.take_key("as").unwrap_or("it").to_owned();
        let told = answer.clone();
        let task = tokio::task::spawn(async move {
            let text = work.await;
            *told.lock().expect("nobody panics in here") = Some(text);
        });
        self.pending
            .insert(name.clone(), Pending { answer, task, txn });
        match name.as_str() {
            "it" => self.wait("it").await,
            _ => {
                // It is on its way before the next command.
                self.sim.shared.clock.sleep(Duration::from_micros(1)).await;
                Ok(String::new())
            }
        }
    }

    async fn wait(&self, name: &str) -> Result<String> {
        let pending = self.pending.get(name).ok_or("no such operation")?;
        let ended = || pending.task.is_finished();
        self.sim.until(&format!("{name} ends"), ended).await?;
        let answer = pending.answer.lock().expect("nobody panics in here");
        answer.clone().ok_or_else(|| "it panicked".into())
    }

    fn cut(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let id = self.id(args.next_pos())?;
        let peer = args
            .take_key("peer")
            .map(|peer| self.id(Some(peer)))
            .transpose()?;
        let direction = match args.next_pos() {
            None => None,
            Some("in") => Some(Direction::In),
            Some("out") => Some(Direction::Out),
            Some(other) => return Err(format!("{other} is no direction").into()),
        };
        let others: Vec<u64> = self
            .sim
            .nodes
            .keys()
            .copied()
            .filter(|other| *other != id)
            .collect();
        let faults = &self.sim.node(id)?.faults;
        for other in others {
            if peer.is_none_or(|peer| peer == other) {
                faults.cut(NodeId(other), direction);
            }
        }
        Ok(())
    }

    async fn until(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<()> {
        let not = args
            .take_key("not")
            .map(|not| self.id(Some(not)))
            .transpose()?;
        let voters: Option<usize> = args.take_key("voters").map(str::parse).transpose()?;
        let members: Option<usize> = args.take_key("members").map(str::parse).transpose()?;
        let sim = &self.sim;
        match args.next_pos() {
            Some("leader") => {
                sim.until("somebody leads", || {
                    sim.leader().is_some_and(|id| Some(id) != not)
                })
                .await
            }
            Some("controller") => {
                sim.until("somebody leads the CLUSTER", || {
                    sim.controller().is_some_and(|id| Some(id) != not)
                })
                .await
            }
            Some("replicas") => sim.until_replicas(number(args.next_pos())?).await,
            Some("same") => sim.converge().await,
            Some("merged") => stored::until_merged(sim).await,
            Some("settled") => stored::until_settled(sim).await,
            Some("writing") => stored::until_writing(sim, self.optional_id(args.next_pos())?).await,
            Some("group") => {
                let fits = || {
                    let life = sim.leader().and_then(|id| sim.life(id).ok());
                    let Some(life) = life else { return false };
                    let status = life.env.group().status().borrow().clone();
                    voters.is_none_or(|count| status.voters.len() == count)
                        && members.is_none_or(|count| status.members.len() == count)
                };
                sim.until("the group is like that", fits).await
            }
            Some("clusters") => {
                let votes = |life: &Life| {
                    let groups = life.adapter.clusters().groups();
                    let settled = groups.iter().filter(|group| !group.status.joint);
                    let mut counts = settled.map(|group| group.status.voters.len());
                    counts.any(|count| Some(count) == voters)
                };
                let fits = || sim.running().iter().all(|(_, life)| votes(life));
                sim.until("the CLUSTER has its voters", fits).await
            }
            Some("replanned") => {
                let is_done = |replans: &Replans| {
                    replans.examined > Level(0)
                        && replans.wanted.is_empty()
                        && replans.next.is_empty()
                };
                sim.until_replans("plans are made again", is_done).await
            }
            Some("forgotten") => {
                let is_done = |replans: &Replans| replans.earlier.is_empty();
                sim.until_replans("earlier dataflows have ended", is_done)
                    .await
            }
            other => Err(format!("until what: {other:?}").into()),
        }
    }

    /// Right is what is less than two seconds off.
    fn time(&self) -> Result<String> {
        let truth = self.sim.shared.clock.wall_us() + self.suspended.as_micros() as u64;
        let last_ts = self.last_ts()?;
        // To the next ten seconds, since the last second depends on the seed.
        let apart = (last_ts.abs_diff(truth) + 5_000_000) / 10_000_000 * 10;
        Ok(match last_ts.abs_diff(truth) < 2_000_000 {
            true => "right".to_owned(),
            false if last_ts > truth => format!("about {apart} s ahead"),
            false => format!("about {apart} s behind"),
        })
    }

    /// Below this no table can be read any more.
    fn floor(&self) -> Result<u64> {
        let life = self.sim.life(self.id(Some("leader"))?)?;
        Ok(life.env.storage().view().read_floor())
    }

    fn last_ts(&self) -> Result<u64> {
        let running = self.sim.running();
        let last = running
            .iter()
            .map(|(_, life)| life.env.storage().view().last_ts());
        last.max().ok_or_else(|| "nobody runs".into())
    }

    fn check_counter(&mut self) -> Result<()> {
        let life = self.sim.life(self.id(Some("leader"))?)?;
        let state = life.env.storage().view();
        let rows = client::rows(&state, client::COUNTER, state.last_ts())?;
        let mut history = self.sim.shared.history();
        match rows.iter().collect::<Vec<_>>()[..] {
            [(value, 1)] => history.check_counter(*value as u64),
            _ => history.violate(format!("the counter has the rows {rows:?}")),
        }
        Ok(())
    }
}
