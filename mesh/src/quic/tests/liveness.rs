//! Quiet connections: what they cost while they are idle, and when they end.

use super::exchange::{Pair, assert_lost};
use super::*;
use tokio::time::sleep;

/// Longer than the idle timeout of a [`Pair`].
const OBSERVED: Duration = Duration::from_secs(3);
/// Far less than QUIC's own timeout of a quiet connection.
const LOST_WITHIN: Duration = Duration::from_secs(10);

async fn connected(level: Level, lanes: &[Lane]) -> Pair {
    let pair = Pair::start(&World::new(1)).await;
    pair.one.use_level(level);
    pair.two.use_level(level);
    for lane in lanes {
        echo(&pair.one, NodeId(2), *lane).await.unwrap();
    }
    pair
}

/// The packets of these lanes in an idle interval, which their connections must outlast.
async fn idle_packets(level: Level, lanes: &[Lane]) -> u64 {
    let pair = connected(level, lanes).await;
    // The first interval has the packets with which QUIC probes the path.
    sleep(OBSERVED).await;
    let before = pair.packets.load(Relaxed);
    sleep(OBSERVED).await;
    let packets = pair.packets.load(Relaxed) - before;
    let stats = pair.one.stats().into_iter();
    let kept = stats.filter(|link| link.connected && link.connects == 1);
    assert_eq!(kept.count(), lanes.len());
    packets
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn four_idle_lanes_send_hardly_more_than_one() {
    let (one, four, before_upgrade, without_control) = tokio::join!(
        idle_packets(Level::NEWEST, &[Lane::Control]),
        idle_packets(Level::NEWEST, &Lane::PERMANENT),
        idle_packets(Level(3), &Lane::PERMANENT),
        idle_packets(Level::NEWEST, &[Lane::Raft]),
    );
    assert!(four < 2 * one, "{four} against {one}");
    assert!(before_upgrade > 3 * one, "{before_upgrade} against {one}");
    assert!(without_control > one / 2, "{without_control} against {one}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_partition_ends_quiet_connections_on_both_sides() {
    let check = async |lanes: &[Lane]| {
        let pair = connected(Level::NEWEST, lanes).await;
        let mut ends = pair.stream(Lane::Bulk).await;
        pair.cut.store(true, Relaxed);
        for end in &mut ends {
            assert_lost(end, LOST_WITHIN).await;
        }
    };
    tokio::join!(check(&Lane::PERMANENT), check(&[Lane::Bulk]));
}
