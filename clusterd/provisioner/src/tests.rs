//! The real driver, state machine and placement against a simulated orchestrator. Leaders pause
//! before and after each effect, and may die or be deposed there. `platform` asserts that no live
//! node is deleted, and [`World::is_settled`] that nothing is missing or left behind.

mod platform;
mod world;

use std::sync::Arc;

use futures::FutureExt;
use host::sim::SimRng;
use host::{BoxFuture, Host, Rng};
use orchestrator::SlotTarget::{Decommission, Stopped};
use parking_lot::Mutex;
use platform::SimClient;
use world::{Event, World};

use crate::Provisioner;

const TICKS_MAX: usize = 5000;
const LIFE: [Event; 14] = [
    Event::Size {
        replicas: 2,
        processes: 1,
    },
    Event::Scale(5, Stopped),
    Event::Size {
        replicas: 1,
        processes: 2,
    },
    Event::Upgrade,
    Event::LosePoolVolume,
    Event::LoseCoreVolume,
    Event::Scale(4, Decommission),
    Event::Scale(5, Stopped),
    Event::Scale(3, Stopped),
    Event::DropCoreNode,
    Event::Size {
        replicas: 0,
        processes: 1,
    },
    Event::Size {
        replicas: 1,
        processes: 1,
    },
    Event::DropCluster,
    Event::Size {
        replicas: 1,
        processes: 1,
    },
];

type LeaderTask = BoxFuture<'static, ()>;

struct Simulation {
    world: Arc<Mutex<World>>,
    leader: LeaderTask,
}

impl Simulation {
    fn new(world: World) -> Simulation {
        let world = Arc::new(Mutex::new(world));
        Simulation {
            leader: elect(&world),
            world,
        }
    }

    /// Returns the old leader, which does not know.
    fn depose(&mut self) -> LeaderTask {
        std::mem::replace(&mut self.leader, elect(&self.world))
    }

    fn tick(&mut self) {
        advance(&mut self.leader);
        self.world.lock().tick();
    }

    /// Returns the number of ticks.
    fn settle(&mut self) -> usize {
        for ticks in 0..TICKS_MAX {
            if self.world.lock().is_settled() {
                return ticks;
            }
            self.tick();
        }
        panic!("not settled: {:#?}", self.world.lock().platform);
    }
}

fn elect(world: &Arc<Mutex<World>>) -> LeaderTask {
    let client = Arc::new(SimClient {
        term: world.lock().next_term(),
        world: Arc::clone(world),
    });
    let mut provisioner = Provisioner::new(Host::real(), client.clone(), Some(client));
    Box::pin(async move {
        while provisioner.round().await.is_ok() {}
        std::future::pending().await
    })
}

fn advance(leader: &mut LeaderTask) {
    assert!(leader.now_or_never().is_none());
}

#[tokio::test]
async fn the_leader_may_stop_at_every_step_and_go_on_much_later() {
    let mut life = Simulation::new(World::new(0));
    life.settle();
    for (event, next) in LIFE.iter().zip(&LIFE[1..]) {
        let mut before = life.world.lock().clone();
        before.cause(*event);
        life = Simulation::new(before.clone());
        let ticks = life.settle();
        assert!(ticks > 0, "{event:?} has no effect");
        for tick in 0..ticks {
            println!("{event:?}, stopped at tick {tick}");
            let mut run = Simulation::new(before.clone());
            (0..tick).for_each(|_| run.tick());
            let mut deposed = run.depose();
            run.settle();
            run.world.lock().cause(*next);
            run.settle();
            (0..50).for_each(|_| advance(&mut deposed));
            run.settle();
        }
    }
}

#[tokio::test]
async fn nothing_is_drained_while_a_slot_that_stays_is_down() {
    let mut run = Simulation::new(World::new(0));
    run.settle();
    // Lets the leader publish the members, or the last slot would stop at once.
    (0..20).for_each(|_| run.tick());
    // With the data of an unknown node, the slot neither answers nor joins again.
    run.world
        .lock()
        .platform
        .data
        .insert("core-1".to_owned(), repr::NodeId(99));
    run.world.lock().cause(Event::Scale(2, Decommission));
    (0..100).for_each(|_| run.tick());
    let world = run.world.lock();
    assert_eq!(world.state.members().active_core_nodes().count(), 3);
    let problem = world.platform.core.published.clone().unwrap().problem;
    assert_eq!(problem.unwrap(), "core-1 is to stay, but does not answer");
}

/// `SEEDS=10000` runs more.
#[tokio::test]
async fn calls_may_fail_repeat_and_arrive_late() {
    for seed in 0..std::env::var("SEEDS").map_or(8, |n| n.parse().unwrap()) {
        println!("seed {seed}");
        let rng = SimRng::new(!seed);
        let below = |n: usize| rng.next_u64() as usize % n;
        let mut run = Simulation::new(World::new(seed));
        run.settle();
        run.world.lock().has_faults = true;
        let mut deposed = vec![];
        for _ in 0..600 {
            match below(40) {
                0 => run.world.lock().cause(LIFE[below(LIFE.len())]),
                1 => deposed.push(run.depose()),
                2..8 => deposed.iter_mut().for_each(advance),
                _ => run.tick(),
            }
        }
        run.world.lock().has_faults = false;
        // Lets a removal finish that has been decided.
        (0..50).for_each(|_| run.tick());
        run.world.lock().delete_unmarked_volumes_of_removed_nodes();
        run.settle();
        while run.world.lock().deliver_late_request() {}
        run.settle();
    }
}
