//! Turns among the statements of all nodes, granted by ENV's leader.
//!
//! The first statement in a queue of this node opens a stream to the leader, which answers when it
//! is this node's turn. The turn ends when the stream closes, for whatever reason. If there is no
//! answer, the statement continues without a turn: turns only reduce conflicts, and the checks at
//! commit ensure correctness.

use crate::adapter::Adapter;
use crate::adapter::fair::{Contended, Place, QueuePermit};
use bytes::Bytes;
use host::BoxFuture;
use mesh::{Message, Refusal, Request, Stream, Transport};
use protocol::{Kind, Lane, TurnCall};
use repr::Level;
use std::sync::Arc;
use std::time::Duration;

/// Time limit for opening a stream to the leader.
const OPEN_WITHIN: Duration = Duration::from_secs(1);
/// Maximum time that a statement waits for its turn at the leader, and maximum length of a turn: a
/// gateway that hangs must not block the others.
const TURN_MAX: Duration = Duration::from_secs(10);

impl Adapter {
    /// Waits in the queue of this node and, if the statement is the first there, in the queue at
    /// ENV's leader.
    pub async fn queue(&self, of: Contended, joins: bool) -> Place {
        match self.fair.wait(of, joins).await {
            Place::First(turn) => Place::First(self.at_leader(turn).await),
            next @ Place::Next(_) => next,
        }
    }

    /// Like [`Adapter::queue`], for a statement that does not take part in a round.
    pub async fn turn(&self, of: Contended) -> QueuePermit {
        let turn = self.fair.turn(of).await;
        self.at_leader(turn).await
    }

    async fn at_leader(&self, mut turn: QueuePermit) -> QueuePermit {
        let understood = self.env.storage().view().catalog().level >= Level(1);
        let leader = self
            .env
            .leader()
            .filter(|leader| *leader != self.env.node());
        let Some(leader) = leader.filter(|_| understood) else {
            return turn;
        };
        let of = turn.of().number();
        let message = Message::new(Lane::Control, Kind::TURN, TurnCall { of }.encode());
        let ask = async {
            let transport = self.env.transport();
            let mut stream = transport.open(leader, message, OPEN_WITHIN).await.ok()?;
            let answer = stream.receiver.next().await;
            answer
                .is_some_and(|answer| answer.is_ok())
                .then_some(stream)
        };
        turn.at_leader = tokio::select! {
            biased;
            stream = ask => stream,
            () = self.host.clock.sleep(TURN_MAX) => None,
        };
        turn
    }

    /// Lets statements of other nodes queue here while this node leads ENV.
    pub fn serve_turns(self: &Arc<Self>, transport: &dyn Transport) {
        let adapter = Arc::downgrade(self);
        let serve = move |request: Request, stream: Stream| -> BoxFuture<'static, ()> {
            let adapter = adapter.clone();
            Box::pin(async move {
                let call = match TurnCall::decode(&request.body) {
                    Ok(call) => call,
                    Err(error) => return stream.refuse(Refusal::Malformed(error.to_string())),
                };
                match adapter.upgrade() {
                    Some(adapter) => {
                        adapter
                            .lend_turn(Contended::numbered(call.of), stream)
                            .await
                    }
                    None => stream.refuse(Refusal::Stopping),
                }
            })
        };
        transport.serve_streams(Lane::Control, Kind::TURN, Arc::new(serve));
    }

    async fn lend_turn(&self, of: Contended, stream: Stream) {
        let Stream {
            sender,
            mut receiver,
        } = stream;
        let _turn = tokio::select! {
            biased;
            turn = self.fair.turn(of) => turn,
            _ = receiver.next() => return,
        };
        if sender.send(Bytes::new()).await.is_err() {
            return;
        }
        tokio::select! {
            biased;
            _ = receiver.next() => {}
            () = self.host.clock.sleep(TURN_MAX) => {}
        }
    }
}
