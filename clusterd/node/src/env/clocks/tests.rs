//! Scripts in `scripts`, one per property: nodes measure each other's clocks, and one of them leads
//! and assigns timestamps. Nothing is written, so only time itself advances the timestamps.

use super::*;
use goldenscript::{ArgumentConsumer, Context};
use std::error::Error;
use std::fmt::Write as _;

const START_US: u64 = 1_800_000_000_000_000;
const STEP_US: u64 = super::super::steering::STEP_EVERY.as_micros() as u64;
/// Nodes measure each other's clocks every other step.
const ASK_STEPS: u64 = 2;
/// Interval between two entries of an idle leader.
const CLOSE_US: u64 = 900_000;

struct Node {
    clocks: Clocks,
    /// Offset of the wall clock, without drift.
    ahead_us: i64,
    drift_ppm: i64,
    /// Accumulated drift.
    drifted_us: i64,
    is_cut_off: bool,
    last_ts: Timestamp,
}

struct World {
    /// The true time since the start.
    passed_us: u64,
    nodes: Vec<Node>,
    leader: usize,
    /// Whether there is currently no leader.
    is_vacant: bool,
    last_ts: Timestamp,
}

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn id(place: usize) -> NodeId {
    NodeId(place as u64 + 1)
}

fn number(args: &mut ArgumentConsumer<'_>) -> Result<i64> {
    let text = args.next_pos().ok_or("a number is missing")?;
    Ok(text.parse()?)
}

/// Parses a direction and an amount.
fn signed(args: &mut ArgumentConsumer<'_>) -> Result<i64> {
    match args.next_pos() {
        Some("ahead" | "fast") => number(args),
        Some("behind" | "slow") => Ok(-number(args)?),
        other => Err(format!("no direction: {other:?}").into()),
    }
}

/// Formats an offset with a resolution of a tenth of a second.
fn shown(ahead_us: i64) -> String {
    let tenths = ahead_us.unsigned_abs().div_ceil(50_000) / 2;
    let (seconds, tenth) = (tenths / 10, tenths % 10);
    match (tenths, ahead_us > 0) {
        (0..=2, _) => "right".to_owned(),
        (_, true) => format!("{seconds}.{tenth} s ahead"),
        (_, false) => format!("{seconds}.{tenth} s behind"),
    }
}

impl World {
    /// A new environment with this number of nodes; the first one leads.
    fn of(count: usize) -> World {
        let node = |place| Node {
            clocks: Clocks::new(id(place)),
            ahead_us: 0,
            drift_ppm: 0,
            drifted_us: 0,
            is_cut_off: false,
            last_ts: START_US,
        };
        World {
            passed_us: 0,
            nodes: (0..count).map(node).collect(),
            leader: 0,
            is_vacant: false,
            last_ts: START_US,
        }
    }

    fn place(&self, args: &mut ArgumentConsumer<'_>) -> Result<usize> {
        match args.next_pos().ok_or("a node is missing")? {
            "leader" => Ok(self.leader),
            text => Ok(text.parse::<usize>()? - 1),
        }
    }

    fn truth(&self) -> u64 {
        START_US + self.passed_us
    }

    fn reading(&self, place: usize) -> Reading {
        let node = &self.nodes[place];
        // The machines were started at different times.
        let up_us = (place as u64 + 1) * 1_000_000_000 + self.passed_us;
        let wall_us = self.truth().saturating_add_signed(node.ahead_us);
        Reading {
            wall_us: wall_us.saturating_add_signed(node.drifted_us),
            boot_us: up_us.saturating_add_signed(node.drifted_us),
        }
    }

    /// Restarts all nodes.
    fn start(&mut self) {
        for (place, node) in self.nodes.iter_mut().enumerate() {
            node.clocks = Clocks::new(id(place));
        }
    }

    fn ask(&mut self, place: usize) {
        for other in 0..self.nodes.len() {
            let hears = !self.nodes[place].is_cut_off && !self.nodes[other].is_cut_off;
            if other != place && hears {
                let reading = Reading {
                    wall_us: self.reading(other).wall_us,
                    boot_us: self.reading(place).boot_us,
                };
                self.nodes[place].clocks.observe(id(other), reading);
            }
        }
    }

    fn step(&mut self) {
        self.passed_us += STEP_US;
        let members = self.nodes.len();
        for place in 0..members {
            let drift_ppm = self.nodes[place].drift_ppm;
            self.nodes[place].drifted_us += STEP_US as i64 * drift_ppm / 1_000_000;
            if (self.passed_us / STEP_US).is_multiple_of(ASK_STEPS) {
                self.ask(place);
            }
            let own = self.reading(place);
            let leads = place == self.leader && !self.is_vacant;
            let node = &mut self.nodes[place];
            if !node.is_cut_off {
                node.last_ts = self.last_ts;
            }
            let time = node.clocks.step(own, node.last_ts, leads, members);
            if leads && time - self.last_ts >= CLOSE_US {
                self.last_ts = node.clocks.time(own.boot_us, self.last_ts);
            }
        }
    }

    /// The leader's time, and the problems that it reports.
    fn look(&self) -> Result<String> {
        let own = self.reading(self.leader);
        let node = &self.nodes[self.leader];
        let time = node.clocks.time(own.boot_us, self.last_ts);
        let mut text = format!("time: {}\n", shown(ahead(time, self.truth())));
        let wall = node.clocks.wall(own, self.last_ts);
        writeln!(text, "now(): {}", shown(ahead(wall, self.truth())))?;
        let Reported {
            wrong,
            disagree,
            slow,
            unbelieved,
        } = &node.clocks.known.lock().reported;
        for node in wrong {
            writeln!(text, "the clock of {node} is ignored")?;
        }
        let states = [
            (disagree, "no majority agrees"),
            (slow, "half speed"),
            (unbelieved, "a clock more than 30 days ahead is ignored"),
        ];
        for (_, what) in states.into_iter().filter(|(holds, _)| **holds) {
            writeln!(text, "{what}")?;
        }
        Ok(text)
    }
}

impl goldenscript::Runner for World {
    type Command = goldenscript::Command;

    fn run(&mut self, command: &goldenscript::Command, _: &Context) -> Result<String> {
        let mut args = command.consume_args();
        let mut output = String::new();
        match command.name.as_str() {
            // nodes N: creates an environment; the first node leads.
            "nodes" => *self = World::of(number(&mut args)? as usize),
            // clock NODE ahead | behind SECONDS: sets a node's clock.
            "clock" => {
                let place = self.place(&mut args)?;
                let drifted_us = self.nodes[place].drifted_us;
                self.nodes[place].ahead_us = signed(&mut args)? * 1_000_000 - drifted_us;
            }
            // drift NODE fast | slow PPM: sets the rate error of its oscillator.
            "drift" => {
                let place = self.place(&mut args)?;
                self.nodes[place].drift_ppm = signed(&mut args)?;
            }
            "cut" => {
                let place = self.place(&mut args)?;
                self.nodes[place].is_cut_off = true;
            }
            "heal" => self
                .nodes
                .iter_mut()
                .for_each(|node| node.is_cut_off = false),
            "lead" => {
                self.leader = self.place(&mut args)?;
                self.is_vacant = false;
            }
            "vacant" => self.is_vacant = true,
            // off SECONDS: all nodes were off for this time. suspend SECONDS: their machines were
            // suspended.
            "off" => {
                self.passed_us += number(&mut args)? as u64 * 1_000_000;
                self.start();
            }
            "suspend" => self.passed_us += number(&mut args)? as u64 * 1_000_000,
            "trust" => self.nodes[0].clocks.trust_own(),
            // run SECONDS: lets time pass, then shows the state.
            "run" => {
                let steps = number(&mut args)? as u64 * 1_000_000 / STEP_US;
                (0..steps).for_each(|_| self.step());
                output = self.look()?;
            }
            // jump SECONDS: sets the environment's time ahead.
            "jump" => self.last_ts += number(&mut args)? as u64 * 1_000_000,
            other => return Err(format!("unknown command {other}").into()),
        }
        args.reject_next()?;
        Ok(output)
    }
}

#[test]
fn scripts() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/src/env/clocks/scripts");
    let files = std::fs::read_dir(folder).expect("the scripts");
    let mut paths: Vec<_> = files.map(|file| file.expect("a file").path()).collect();
    paths.sort();
    assert!(!paths.is_empty());
    for path in paths {
        let mut world = World::of(1);
        goldenscript::run(&mut world, &path).unwrap_or_else(|error| panic!("{error}"));
    }
}

/// Whatever the clocks do, the time assigned by a leader never goes back and never stops.
#[test]
fn time_always_moves_on() {
    use rand::{RngExt, SeedableRng};
    let mut rng = rand::rngs::StdRng::seed_from_u64(7);
    for count in [1, 2, 3, 5] {
        let mut world = World::of(count);
        world.step();
        for _ in 0..20_000 {
            let (place, led) = (rng.random_range(0..count), world.leader);
            match rng.random_range(0..400) {
                0 => {
                    world.nodes[place].ahead_us = rng.random_range(-10_000_000_000..10_000_000_000);
                }
                1 => world.nodes[place].drift_ppm = rng.random_range(-10_000..10_000),
                2 => world.nodes[place].ahead_us = 0,
                3 => world.leader = place,
                _ => {}
            }
            let time = |world: &World| {
                let own = world.reading(world.leader);
                world.nodes[world.leader]
                    .clocks
                    .time(own.boot_us, world.last_ts)
            };
            let before = time(&world);
            world.step();
            let passed = time(&world) - before;
            if world.leader != led {
                // The new leader continues from the last timestamp, which may be later than its own
                // estimate.
                continue;
            }
            assert!(passed >= STEP_US * 48 / 100, "{passed} us in a step");
        }
    }
}
