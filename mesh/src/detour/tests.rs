//! Three nodes over the simulated network, with a simulated clock.

use super::*;
use crate::sim::tests::host as simulated;
use crate::{Direction, FaultTransport, Faults, SimNet};

const PATIENCE: Duration = Duration::from_millis(150);
const SECOND: Duration = Duration::from_secs(1);
/// Answers with the node id and incarnation of the caller.
const WHO: Kind = Kind(100);
/// A stream that first sends who has opened it, and then echoes.
const ECHO: Kind = Kind(101);

struct Node {
    transport: DetourTransport,
    faults: Arc<Faults>,
}

fn who(request: &Request) -> Bytes {
    let Caller { node, incarnation } = request.from;
    format!("{node} {incarnation}").into()
}

fn three_nodes() -> (Host, [Node; 3]) {
    let host = simulated(5);
    let net = SimNet::new(host.clone());
    let node = |id| {
        let faults = Arc::new(Faults::new());
        let inner = Arc::new(net.start(NodeId(id), 10 + id));
        let inner = FaultTransport::new(inner, faults.clone(), host.clone());
        let transport = DetourTransport::new(Arc::new(inner), host.clone(), PATIENCE);
        (1..=3).for_each(|peer| transport.set_peer(NodeId(peer), ""));
        let tell = |request: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
            Box::pin(async move { Ok(who(&request)) })
        };
        let echo = |request: Request, mut stream: Stream| -> BoxFuture<'static, ()> {
            Box::pin(async move {
                let mut next = Some(Ok(who(&request)));
                while let Some(Ok(frame)) = next {
                    stream.sender.send(frame).await.expect("read");
                    next = stream.receiver.next().await;
                }
                stream.sender.finish();
            })
        };
        for lane in Lane::ALL {
            transport.serve_calls(lane, WHO, Arc::new(tell));
        }
        transport.serve_streams(Lane::Bulk, ECHO, Arc::new(echo));
        transport.serve_streams(Lane::Exchange, ECHO, Arc::new(echo));
        Node { transport, faults }
    };
    (host.clone(), [node(1), node(2), node(3)])
}

impl Node {
    async fn ask(&self, to: u64, lane: Lane) -> Result<Bytes, CallError> {
        let question = Message::new(lane, WHO, Bytes::new());
        self.transport.call(NodeId(to), question, SECOND).await
    }

    /// The relay for messages to `peer`, for each lane.
    fn vias(&self, peer: u64) -> [Option<u64>; 4] {
        Lane::PERMANENT.map(|lane| self.transport.0.via(NodeId(peer), lane).map(|node| node.0))
    }
}

#[tokio::test]
async fn messages_are_relayed_while_a_link_is_down_in_either_direction() {
    let (host, [one, two, _three]) = three_nodes();
    for direction in [None, Some(Direction::In), Some(Direction::Out)] {
        one.faults.cut(NodeId(2), direction);
        // A call in flight fails, as without detours.
        assert!(one.ask(2, Lane::Control).await.is_err());
        host.clock.sleep(2 * PATIENCE).await;
        assert_eq!(one.vias(2), [Some(3); 4]);
        for lane in Lane::ALL {
            assert_eq!(one.ask(2, lane).await, Ok("n1 11".into()));
        }
        // A node that receives relayed messages uses a relay, too, before a call of its own has
        // failed.
        host.clock.sleep(2 * PATIENCE).await;
        assert_eq!(two.vias(1), [Some(3); 4]);
        assert_eq!(two.ask(1, Lane::Raft).await, Ok("n2 12".into()));

        one.faults.clear(None);
        host.clock.sleep(3 * PATIENCE).await;
        assert_eq!((one.vias(2), two.vias(1)), ([None; 4], [None; 4]));
        assert_eq!(one.ask(2, Lane::Raft).await, Ok("n1 11".into()));
        host.clock.sleep(2 * PATIENCE).await;
        assert!(!one.transport.0.is_watching.load(Ordering::Acquire));
    }
}

#[tokio::test]
async fn only_lanes_without_answers_are_relayed() {
    let (host, [one, _two, _three]) = three_nodes();
    one.faults.execute("cut peer=2 lane=bulk").unwrap();
    assert!(one.ask(2, Lane::Bulk).await.is_err());
    host.clock.sleep(2 * PATIENCE).await;
    assert_eq!(one.vias(2), [None, None, None, Some(3)]);
    let links = one.transport.stats();
    assert!(links.iter().all(|link| link.lane != Lane::Exchange));
}

#[tokio::test]
async fn an_exchange_stream_is_relayed_only_if_its_own_link_is_down() {
    for (cut, is_relayed) in [("cut peer=2 lane=bulk", false), ("cut peer=2", true)] {
        let (host, [one, _two, three]) = three_nodes();
        one.faults.execute(cut).unwrap();
        assert!(one.ask(2, Lane::Bulk).await.is_err());
        host.clock.sleep(2 * PATIENCE).await;
        let opening = Message::new(Lane::Exchange, ECHO, Bytes::new());
        let opened = one.transport.open(NodeId(2), opening, SECOND).await;
        assert_eq!(
            opened.unwrap().receiver.next().await,
            Some(Ok("n1 11".into()))
        );
        let links = three.transport.stats();
        assert_eq!(
            links.iter().any(|link| link.lane == Lane::Exchange),
            is_relayed
        );
    }
}

#[tokio::test]
async fn relayed_streams_end_like_direct_ones() {
    let (host, [one, two, three]) = three_nodes();
    one.faults.cut(NodeId(2), None);
    assert!(one.ask(2, Lane::Bulk).await.is_err());
    host.clock.sleep(2 * PATIENCE).await;
    let open = |kind| {
        let opening = Message::new(Lane::Bulk, kind, Bytes::new());
        one.transport.open(NodeId(2), opening, SECOND)
    };
    let mut stream = open(ECHO).await.unwrap();
    assert_eq!(stream.receiver.next().await, Some(Ok("n1 11".into())));
    for n in 0..50u8 {
        stream.sender.send(vec![n].into()).await.unwrap();
        assert_eq!(stream.receiver.next().await, Some(Ok(vec![n].into())));
    }
    stream.sender.finish();
    assert_eq!(stream.receiver.next().await, None);
    // A refusal is relayed as well.
    let mut refused = open(WHO).await.unwrap();
    let said = refused.receiver.next().await;
    assert!(
        matches!(said, Some(Err(crate::StreamError::Refused(_)))),
        "{said:?}"
    );
    // So is the end of the other side.
    let stream = open(ECHO).await.unwrap();
    two.faults.cut(NodeId(3), None);
    three.faults.cut(NodeId(2), None);
    stream.sender.gone().await;
}

#[tokio::test]
async fn a_node_that_no_other_reaches_is_unreachable_and_messages_do_not_wander() {
    let (host, [one, two, three]) = three_nodes();
    two.faults.cut(NodeId(1), None);
    two.faults.cut(NodeId(3), None);
    for _ in 0..5 {
        assert!(one.ask(2, Lane::Peek).await.is_err());
        assert!(three.ask(2, Lane::Peek).await.is_err());
        host.clock.sleep(SECOND).await;
        assert_eq!((one.vias(2), three.vias(2)), ([None; 4], [None; 4]));
    }
    // Once removed, the node is no longer probed.
    one.transport.remove_peer(NodeId(2));
    host.clock.sleep(2 * PAUSE_MAX).await;
    assert!(!one.transport.0.is_watching.load(Ordering::Acquire));
}

#[tokio::test]
async fn a_detour_has_two_hops_and_malformed_ones_are_refused() {
    let (_, [one, _two, _three]) = three_nodes();
    let ask = async |body: Bytes| {
        let message = Message::new(Lane::Control, Kind::DETOUR, body);
        one.transport.call(NodeId(2), message, SECOND).await
    };
    let detour = |to, from| Detour {
        to: NodeId(to),
        from,
        kind: WHO,
        body: Bytes::new(),
    };
    let origin = Some((NodeId(1), 11));
    assert_eq!(ask(detour(3, None).encode()).await, Ok("n1 11".into()));
    assert_eq!(ask(detour(2, origin).encode()).await, Ok("n1 11".into()));
    for wrong in [detour(3, origin).encode(), Bytes::from_static(b"what")] {
        let refused = ask(wrong).await;
        let malformed = |refusal: &Refusal| matches!(refusal, Refusal::Malformed(_));
        assert!(
            matches!(&refused, Err(CallError::Refused { refusal, .. }) if malformed(refusal)),
            "{refused:?}"
        );
    }
}

#[tokio::test]
async fn nobody_vouches_for_a_node_that_was_removed() {
    let (_, [one, two, _three]) = three_nodes();
    two.transport.remove_peer(NodeId(1));
    // Node 3 does not know of the removal.
    let question = Message::new(Lane::Control, WHO, Bytes::new());
    let round = wrapped(NodeId(2), None, question);
    let refused = one.transport.call(NodeId(3), round, SECOND).await;
    let text = refused.expect_err("refused").to_string();
    assert!(text.contains("removed"), "{text}");
}
