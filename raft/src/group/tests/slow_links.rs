//! Groups whose requests are late, overtake each other, or get lost.

use std::sync::atomic::AtomicBool;

use super::*;

/// The conditions on all links of a group.
#[derive(Default)]
pub(super) struct Links {
    round_trip_ms: AtomicU64,
    /// The number of further appends with entries that vanish.
    appends_to_lose: AtomicU64,
    has_older_release: AtomicBool,
    calls: AtomicU64,
}

impl Links {
    pub fn round_trip(&self) -> Duration {
        Duration::from_millis(self.round_trip_ms.load(Ordering::Relaxed))
    }

    pub fn accept_pipelining(&self) -> bool {
        !self.has_older_release.load(Ordering::Relaxed)
    }

    /// Calls take different shares of the round trip to arrive, so they overtake each other.
    pub fn carry<T: Send + 'static>(
        &self,
        call: BoxFuture<'static, T>,
        has_entries: bool,
    ) -> BoxFuture<'static, T> {
        let (order, one_less) = (Ordering::Relaxed, |count: u64| count.checked_sub(1));
        if has_entries
            && self
                .appends_to_lose
                .try_update(order, order, one_less)
                .is_ok()
        {
            return Box::pin(std::future::pending());
        }
        let round_trip = self.round_trip();
        if round_trip.is_zero() {
            return call;
        }
        let back = round_trip * (3 + self.calls.fetch_add(1, order) as u32 % 5) / 10;
        Box::pin(async move {
            tokio::time::sleep(round_trip - back).await;
            let answer = call.await;
            tokio::time::sleep(back).await;
            answer
        })
    }
}

/// Has the leader commit entries that need several appends. Returns how many entries it sent more
/// than once, and how many appends it pipelined.
async fn write_many(three: &Three) -> (u64, u64) {
    const ENTRIES: u64 = 40;
    let leader = three.propose(command(0)).await;
    three.converged().await;
    three.sent.entries.store(0, Ordering::Relaxed);
    three.sent.pipelined.store(0, Ordering::Relaxed);
    let payloads = (0..ENTRIES).map(|i| Bytes::from(vec![i as u8; 40_000]));
    let group = &three.nodes[&leader].group;
    for done in group.propose_all(payloads.collect()).await.unwrap() {
        done.unwrap();
    }
    three.converged().await;
    let repeated = three.sent.entries.load(Ordering::Relaxed) - 2 * ENTRIES;
    (repeated, three.sent.pipelined.load(Ordering::Relaxed))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_that_overtake_each_other_are_sent_once() {
    let three = Three::new(config).await;
    three.links.round_trip_ms.store(200, Ordering::Relaxed);
    let (repeated, pipelined) = write_many(&three).await;
    assert_eq!(repeated, 0);
    assert!(pipelined >= 6, "{pipelined}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_releases_get_one_append_at_a_time() {
    let three = Three::new(config).await;
    three.links.has_older_release.store(true, Ordering::Relaxed);
    three.links.round_trip_ms.store(200, Ordering::Relaxed);
    assert_eq!(write_many(&three).await, (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_append_that_vanishes_is_sent_again() {
    let three = Three::new(config).await;
    let leader = three.propose(command(0)).await;
    three.converged().await;
    three.links.appends_to_lose.store(3, Ordering::Relaxed);
    let group = three.nodes[&leader].group.clone();
    tokio::spawn(async move { group.propose(command(1)).await });
    wait(|| three.nodes.values().all(|node| node.toy.len() == 2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn a_leader_is_elected_and_stays_while_a_round_trip_outlasts_the_election_timeout() {
    let mut three = Three::new(config).await;
    let first = three.propose(command(0)).await;
    three.converged().await;
    three.links.round_trip_ms.store(320, Ordering::Relaxed);
    three.kill(first).await;
    let second = three.propose(command(1)).await;
    let group = &three.nodes[&second].group;
    let term = group.term();
    for i in 2..8 {
        let done = group.propose(command(i)).await.unwrap();
        assert!(group.read_index().await.unwrap() >= done.pos);
    }
    assert_eq!(group.term(), term);
}
