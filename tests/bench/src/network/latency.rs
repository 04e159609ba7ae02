//! The latency of small writes through the leader and through a follower, beside etcd.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use tokio::task::JoinSet;

use super::testbed::{self, Condition};
use super::{Options, Report};
use crate::etcd::load::Side;
use crate::etcd::servers::EtcdServers;
use crate::measure::median;

/// Numbers of clients, each with the highest ratio to etcd's latency on links without loss.
const GOALS: [(usize, f64); 2] = [(1, 1.1), (64, 1.3)];
/// Lets the estimates of round trips and the congestion windows adapt to the new links.
const WARM_UP: Duration = Duration::from_secs(2);

pub async fn run(options: &Options, condition: Condition, report: &mut Report<'_>) -> Result<()> {
    let dir = options.scratch()?;
    let mesh = testbed::form(options, dir.path(), &[]).await?;
    let etcd = EtcdServers::start(dir.path(), mesh.namespaces()).await?;
    Side::Clusterd(mesh.targets()).fill().await?;
    let sides = |[ours, theirs]: [usize; 2]| {
        [
            Side::Clusterd(vec![mesh.node(ours).target()]),
            Side::Etcd(vec![etcd.nodes[theirs].client]),
        ]
    };
    let current_leaders = async || anyhow::Ok([testbed::leader(&mesh).await?, etcd.leader()?]);
    let follower_of = |leaders: [usize; 2]| {
        let follower = (0..testbed::NODES).find(|place| !leaders.contains(place));
        follower.expect("two leaders leave one of three places")
    };

    let leaders = current_leaders().await?;
    condition.apply(&mesh, follower_of(leaders));
    for side in sides(leaders) {
        Writers::run(&side, 1, WARM_UP).await?;
    }
    // The sudden delay may have caused an election.
    let leaders = current_leaders().await?;
    let follower = follower_of(leaders);
    condition.apply(&mesh, follower);

    for (role, places) in [("the leader", leaders), ("a follower", [follower; 2])] {
        let [ours, theirs] = sides(places);
        for (clients, goal) in GOALS {
            let ours = median(&mut Writers::run(&ours, clients, options.time()).await?);
            let theirs = median(&mut Writers::run(&theirs, clients, options.time()).await?);
            let now = current_leaders().await?;
            ensure!(
                now == leaders,
                "the leaders of clusterd and etcd moved from {leaders:?} to {now:?}"
            );
            let what = format!("median write through {role}, {clients} client(s)");
            let (measured, ratio) = (format!("{ours:.1} ms, etcd {theirs:.1} ms"), ours / theirs);
            if condition.has_loss() {
                report.print(&what, &format!("{measured}: {ratio:.2}x"), "");
            } else {
                report.ratio_at_most(&what, &measured, ratio, goal);
            }
        }
    }
    Ok(())
}

/// Clients that write one key after the other, and record the latencies.
pub struct Writers {
    tasks: JoinSet<Result<Vec<f64>>>,
    is_stopped: Arc<AtomicBool>,
}

impl Writers {
    /// Writes for `time`, and returns the latencies in milliseconds.
    pub async fn run(side: &Side, clients: usize, time: Duration) -> Result<Vec<f64>> {
        let writers = Writers::start(side, clients).await?;
        tokio::time::sleep(time).await;
        writers.stop().await
    }

    pub async fn start(side: &Side, clients: usize) -> Result<Writers> {
        let (mut tasks, is_stopped) = (JoinSet::new(), Arc::new(AtomicBool::new(false)));
        for mut connection in try_join_all((0..clients).map(|client| side.connect(client))).await? {
            let is_stopped = Arc::clone(&is_stopped);
            tasks.spawn(async move {
                let mut latencies = Vec::new();
                while !is_stopped.load(Ordering::Relaxed) {
                    let began = Instant::now();
                    connection.put().await?;
                    latencies.push(began.elapsed().as_secs_f64() * 1e3);
                }
                Ok(latencies)
            });
        }
        Ok(Writers { tasks, is_stopped })
    }

    /// Returns the latencies in milliseconds, or the error of a failed write.
    pub async fn stop(self) -> Result<Vec<f64>> {
        self.is_stopped.store(true, Ordering::Relaxed);
        let latencies: Result<Vec<_>> = self.tasks.join_all().await.into_iter().collect();
        Ok(latencies?.concat())
    }
}
