//! Turns among the statements of all nodes, granted by ENV's leader.
//!
//! The first statement in a queue of this node asks the lock manager for the turn. Below feature
//! level 3 it opens a stream to the leader instead, which lends the turn of its own queue until the
//! stream closes. If there is no answer, the statement continues without a turn: turns only reduce
//! conflicts, and the checks at commit ensure correctness.

use crate::adapter::Adapter;
use crate::adapter::fair::{ContentionKey, QueuePermit, QueueWaitOutcome};
use bytes::Bytes;
use catalog::session::Session;
use host::BoxFuture;
use mesh::{Message, Refusal, Request, Stream, Transport};
use node::env::{Env, locks};
use protocol::locks::{AcquireRequest, Acquisition, LockCommand};
use protocol::{Kind, Lane, TurnCall};
use repr::{Feature, Level};
use state::lock::{Lock, LockMode, LockObject};
use std::sync::Arc;
use std::time::Duration;

/// Time limit for opening a stream to the leader.
const OPEN_WITHIN: Duration = Duration::from_secs(1);
/// Maximum time that a statement waits for its turn at the leader, and maximum length of a turn: a
/// gateway that hangs must not block the others.
const TURN_MAX: Duration = Duration::from_secs(10);

/// A turn at ENV's leader, or the request for one. Dropping it ends either.
pub(super) enum LeaderTurn {
    Lock { env: Arc<Env>, owner: Session },
    Lent { _stream: Stream },
}

impl Drop for LeaderTurn {
    fn drop(&mut self) {
        if let LeaderTurn::Lock { env, owner } = self {
            locks::release(env, *owner, LockCommand::ReleaseAll);
        }
    }
}

impl Adapter {
    /// Waits in the queue of this node and, if the statement is the first there, in the queue at
    /// ENV's leader.
    pub async fn queue(&self, of: ContentionKey, joins: bool) -> QueueWaitOutcome {
        match self.fair.wait(of, joins).await {
            QueueWaitOutcome::First(turn) => QueueWaitOutcome::First(self.at_leader(turn).await),
            next @ QueueWaitOutcome::Next(_) => next,
        }
    }

    async fn at_leader(&self, mut turn: QueuePermit) -> QueuePermit {
        let level = self.env.storage().view().catalog().level;
        if !level.has(Feature::TableLocks) {
            return self.borrow_turn(turn, level).await;
        }
        let owner = Session {
            gateway: self.gateway,
            number: self.fair.next_turn_owner(),
        };
        turn.at_leader = Some(LeaderTurn::Lock {
            env: Arc::clone(&self.env),
            owner,
        });
        let lock = Lock {
            object: LockObject::Turn {
                hash: turn.of().number(),
            },
            mode: LockMode::Exclusive,
        };
        let request = AcquireRequest {
            id: 1,
            pid: 0,
            token_seq: 0,
            wanted: Acquisition::Wait(vec![lock]),
        };
        locks::acquire(&self.env, owner, request).await;
        turn
    }

    async fn borrow_turn(&self, mut turn: QueuePermit, level: Level) -> QueuePermit {
        let leader = self
            .env
            .leader()
            .filter(|leader| *leader != self.env.node());
        let Some(leader) = leader.filter(|_| level.has(Feature::RemoteTurns)) else {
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
                .then_some(LeaderTurn::Lent { _stream: stream })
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
                            .lend_turn(ContentionKey::numbered(call.of), stream)
                            .await
                    }
                    None => stream.refuse(Refusal::Stopping),
                }
            })
        };
        transport.serve_streams(Lane::Control, Kind::TURN, Arc::new(serve));
    }

    async fn lend_turn(&self, of: ContentionKey, stream: Stream) {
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
