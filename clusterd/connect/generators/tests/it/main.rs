//! Tests of the generators against the model of a database, on a simulated clock.

mod clock;
mod rows;
mod runs;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use connect::model::{Database, ModelTarget, Table};
use connect::{Ended, Status, TableId};
use generators::{Kind, Source, tables};
use host::{Clock, RealClock};
use repr::GlobalId;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use clock::{FastClock, START_US};

const SECOND: Duration = Duration::from_secs(1);
/// It has 150 orders.
const TINY: Kind = Kind::Tpch {
    scale_factor: 0.0001,
};
const KINDS: [Kind; 3] = [Kind::Auction, TINY, Kind::Nexmark];

type Text = Vec<Vec<String>>;

/// A database with all tables of a generator.
struct World {
    kind: Kind,
    database: Arc<Database>,
    clock: Arc<FastClock>,
}

struct Running {
    task: JoinHandle<Ended>,
    status: watch::Receiver<Status>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl World {
    fn new(kind: Kind) -> World {
        let all = tables(kind).into_iter().zip(0..).map(|(table, id)| {
            let types = table.columns.into_iter().map(|(_, ty)| ty).collect();
            (
                GlobalId(id),
                Table {
                    types,
                    key: table.key,
                },
            )
        });
        World {
            kind,
            database: Database::new(all.collect()),
            clock: FastClock::until(1000 * SECOND),
        }
    }

    /// After an undisturbed run of so many ticks.
    async fn after(kind: Kind, ticks: u64) -> World {
        let world = World::new(kind);
        let _running = world.start(world.source(ticks));
        world.reach(ticks).await;
        world
    }

    fn source(&self, up_to: u64) -> Source {
        let names = tables(self.kind)
            .into_iter()
            .map(|table| table.name.to_owned());
        Source {
            kind: self.kind,
            tick_interval: Some(SECOND),
            up_to: Some(up_to),
            copy_bytes_max: 1 << 30,
            tables: (0..).map(GlobalId).zip(names).collect(),
        }
    }

    fn start(&self, source: Source) -> Running {
        self.start_with(source, self.database.access())
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "the test owns the run's one task"
    )]
    fn start_with(&self, source: Source, access: Arc<ModelTarget>) -> Running {
        let (sender, status) = watch::channel(Status::default());
        let task = tokio::spawn(connect::run(
            Arc::new(source),
            access,
            self.clock.clone(),
            sender,
        ));
        Running { task, status }
    }

    fn ticks(&self) -> Option<u64> {
        let position = self.database.position()?;
        Some(position.split_once('@').unwrap().0.parse().unwrap())
    }

    async fn reach(&self, ticks: u64) {
        soon(self.database.until(|| self.ticks() >= Some(ticks))).await;
    }

    fn id(&self, name: &str) -> TableId {
        let at = tables(self.kind)
            .iter()
            .position(|table| table.name == name);
        GlobalId(at.unwrap() as u64)
    }

    fn table(&self, name: &str) -> Text {
        let rows = self.database.text(self.id(name)).into_iter();
        rows.map(|row| {
            row.into_iter()
                .map(|value| value.expect("NOT NULL"))
                .collect()
        })
        .collect()
    }

    fn all(&self) -> BTreeMap<&'static str, Text> {
        let all = tables(self.kind).into_iter();
        all.map(|table| (table.name, self.table(table.name)))
            .collect()
    }
}

/// Waits with a deadline.
async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        value = future => value,
        () = RealClock::new().sleep(120 * SECOND) => panic!("it did not happen"),
    }
}
