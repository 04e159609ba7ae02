//! Scripts in `tests/runners`, one per property: events, and the orders that follow.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use goldenscript::{Command, Context};
use protocol::Epoch;
use protocol::runners::{Orders, OrdersAnswer};
use repr::{GlobalId, NodeId};

use super::Runners;

const NOW: u64 = 100_000_000;

struct World {
    runners: Runners,
    connectors: BTreeSet<GlobalId>,
    replicas: Vec<(NodeId, bool)>,
    /// The latest orders that each node has got.
    known: BTreeMap<NodeId, Orders>,
}

impl World {
    fn new() -> World {
        World {
            runners: Runners::new(Epoch::default()),
            connectors: BTreeSet::new(),
            replicas: vec![],
            known: BTreeMap::new(),
        }
    }

    /// NODE, NODE/empty (its replica does not run) or NODE/behind.
    fn call(&mut self, word: &str) -> Result<(), Box<dyn Error>> {
        let (node, trouble) = word.split_once('/').unwrap_or((word, ""));
        let node = NodeId(node.parse()?);
        let known = self.known.entry(node).or_default();
        let orders = self.runners.orders();
        if let Some(orders) = orders.filter(|orders| orders.is_later_than(known)) {
            *known = orders.clone();
        }
        let answer = OrdersAnswer {
            has_replica: trouble != "empty",
            last_ts: if trouble == "behind" { 0 } else { NOW },
            known: orders.is_none().then(|| known.clone()),
        };
        self.runners.answered(node, answer, NOW);
        Ok(())
    }

    fn decide(&mut self) -> String {
        let changed = self.runners.decide(&self.connectors);
        let Some(orders) = self.runners.orders().filter(|_| changed) else {
            return String::new();
        };
        let runners = orders.runners.iter();
        let runners = runners.map(|(id, (node, number))| format!(" {}@{}#{number}", id.0, node.0));
        let (term, runners) = (orders.epoch.term, runners.collect::<String>());
        format!("term={term} version={}:{runners}\n", orders.version)
    }
}

impl goldenscript::Runner for World {
    type Command = Command;

    fn run(&mut self, command: &Command, _: &Context) -> Result<String, Box<dyn Error>> {
        let mut args = command.consume_args();
        let times = args.take_key("times").unwrap_or("1").parse()?;
        let words: Vec<&str> = std::iter::from_fn(|| args.next_pos()).collect();
        let mut output = String::new();
        match command.name.as_str() {
            "lead" => {
                let term = words.first().ok_or("a term is missing")?.parse()?;
                let incarnation = 1;
                self.runners = Runners::new(Epoch { incarnation, term });
            }
            "connectors" => {
                let ids = words.iter().map(|id| id.parse().map(GlobalId));
                self.connectors = ids.collect::<Result<_, _>>()?;
            }
            // replicas NODE[/leaving]...
            "replicas" => {
                self.replicas.clear();
                for word in words {
                    let node = word.trim_end_matches("/leaving");
                    self.replicas.push((NodeId(node.parse()?), node != word));
                }
            }
            // tick [times=N] ANSWER...
            "tick" => {
                for _ in 0..times {
                    self.runners.place(self.replicas.iter().copied());
                    self.runners.tick();
                    words.iter().try_for_each(|word| self.call(word))?;
                    output += &self.decide();
                }
            }
            name => return Err(format!("unknown command {name}").into()),
        }
        args.reject_next()?;
        Ok(output)
    }
}

#[test]
fn scripts() -> std::io::Result<()> {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/runners");
    scripts::run_all(dir, World::new)
}
