//! The exchange lane, over a network that can be cut.

use super::*;
use crate::{EXCHANGE_IDLE_TIMEOUT, StreamError};
use std::sync::atomic::AtomicBool;
use std::time::Instant;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

const STREAM: Kind = Kind(600);

/// Node 1 reaches node 2 through a proxy, which drops all packets while `cut` is set.
pub(super) struct Pair {
    pub one: QuicTransport,
    pub two: QuicTransport,
    pub cut: Arc<AtomicBool>,
    /// How many packets the proxy has received.
    pub packets: Arc<AtomicU64>,
}

impl Pair {
    pub async fn start(world: &World) -> Pair {
        let [one, two] = [1, 2].map(|node| {
            let mut config = world.config(node);
            config.timing = Timing {
                connect_timeout: PATIENCE,
                idle_timeout: Duration::from_secs(2),
                ..Timing::lan()
            };
            start(config)
        });
        let proxy = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
        one.set_peer(NodeId(2), &proxy.local_addr().unwrap().to_string());
        let cut = Arc::<AtomicBool>::default();
        let (is_cut, left, right) = (cut.clone(), one.local_address(), two.local_address());
        let packets = Arc::<AtomicU64>::default();
        let counter = packets.clone();
        tokio::spawn(async move {
            let mut packet = [0; 2048];
            while let Ok((bytes, from)) = proxy.recv_from(&mut packet).await {
                counter.fetch_add(1, Relaxed);
                if !is_cut.load(Relaxed) {
                    let to = if from == left { right } else { left };
                    let _ = proxy.send_to(&packet[..bytes], to).await;
                }
            }
        });
        Pair {
            one,
            two,
            cut,
            packets,
        }
    }

    /// A new stream, as node 1 and as node 2 see it.
    pub async fn stream(&self, lane: Lane) -> [Stream; 2] {
        let (accept, mut accepted) = mpsc::unbounded_channel();
        let handler = move |_: Request, stream: Stream| -> BoxFuture<'static, ()> {
            accept.send(stream).unwrap();
            Box::pin(async {})
        };
        self.two.serve_streams(lane, STREAM, Arc::new(handler));
        let opened = self
            .one
            .open(NodeId(2), message(lane, STREAM, ""), PATIENCE);
        [opened.await.unwrap(), accepted.recv().await.unwrap()]
    }
}

fn bulk_frame() -> Bytes {
    vec![7; 256 << 10].into()
}

pub(super) async fn assert_lost(stream: &mut Stream, within: Duration) {
    let read = timeout(within, stream.receiver.next()).await;
    assert!(
        matches!(read, Ok(Some(Err(StreamError::Lost(_))))),
        "{read:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn only_this_lane_survives_a_partition_and_it_resumes_at_once() {
    let pair = Pair::start(&World::new(1)).await;
    let mut others = pair.stream(Lane::Bulk).await;
    let mut ends = pair.stream(Lane::Exchange).await;
    // QUIC's own probes cannot come soon after both: their intervals double.
    for seconds in [5, 9] {
        pair.cut.store(true, Relaxed);
        for end in &ends {
            // More than the congestion window.
            end.sender.send(bulk_frame()).await.unwrap();
        }
        sleep(Duration::from_secs(seconds)).await;
        pair.cut.store(false, Relaxed);
        for end in &mut ends {
            let read = timeout(Duration::from_secs(3), end.receiver.next()).await;
            assert!(read == Ok(Some(Ok(bulk_frame()))), "after {seconds} s");
        }
    }
    for end in &mut others {
        assert_lost(end, Duration::ZERO).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_long_partition_ends_a_stream_on_both_sides() {
    let pair = Pair::start(&World::new(1)).await;
    let mut ends = pair.stream(Lane::Exchange).await;
    let begin = Instant::now();
    pair.cut.store(true, Relaxed);
    for end in &mut ends {
        assert_lost(end, EXCHANGE_IDLE_TIMEOUT + PATIENCE).await;
        assert!(begin.elapsed() > EXCHANGE_IDLE_TIMEOUT - Duration::from_secs(2));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_start_ends_the_streams_and_is_dialed_only_on_demand() {
    let world = World::new(1);
    let pair = Pair::start(&world).await;
    let [mut near, _far] = pair.stream(Lane::Exchange).await;
    pair.cut.store(true, Relaxed);
    // At another address, so that no reset tells of the restart.
    let mut later = world.config(2);
    later.identity.incarnation = 2;
    let later = start(later);
    introduce(&later, &pair.one);
    echo(&later, NodeId(1), Lane::Raft).await.unwrap();
    assert_lost(&mut near, PATIENCE).await;
    for lane in Lane::PERMANENT {
        echo(&pair.one, NodeId(2), lane).await.unwrap();
    }
    let connects = || link(&pair.one, NodeId(2), Lane::Exchange).connects;
    assert_eq!(connects(), 1);
    echo(&pair.one, NodeId(2), Lane::Exchange).await.unwrap();
    assert_eq!(connects(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_small_message_overtakes_the_frames_of_another_stream() {
    const FRAMES: usize = 8;
    let pair = Pair::start(&World::new(1)).await;
    let [bulk, _unread] = pair.stream(Lane::Exchange).await;
    let [small, mut far] = pair.stream(Lane::Exchange).await;
    pair.cut.store(true, Relaxed);
    for _ in 0..FRAMES {
        bulk.sender.send(bulk_frame()).await.unwrap();
    }
    small.sender.send("order".into()).await.unwrap();
    pair.cut.store(false, Relaxed);
    assert_eq!(far.receiver.next().await, Some(Ok("order".into())));
    // Also once the other stream has used up all its windows.
    for _ in 0..4 * FRAMES {
        let _ = bulk.sender.try_send(bulk_frame());
        small.sender.send("order".into()).await.unwrap();
        let read = timeout(PATIENCE, far.receiver.next()).await;
        assert_eq!(read, Ok(Some(Ok("order".into()))));
    }
}
