//! Both ends of the stream between a gateway and the lock manager.
//!
//! All sessions of a gateway share it, so their commands arrive in order and in batches. A lock
//! outlasts the stream only if the next stream restores it, so a lost message cannot leave a lock
//! behind.

use super::delegated::Delegations;
use super::with_manager;
use crate::env::Env;
use bytes::Bytes;
use catalog::session::{Gateway, Session};
use mesh::{Message, Refusal, Request, Stream, StreamReceiver, StreamSender};
use parking_lot::Mutex;
use protocol::locks::{
    DelegatedLock, GATEWAY_SESSION, LockAnswer, LockCommand, LockCommands, LockReplies, LockReport,
    LockStreamCall,
};
use protocol::{Kind, Lane};
use repr::NodeId;
use state::lock::Lock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

const OPEN_WITHIN: Duration = Duration::from_secs(1);
const HEARTBEAT_EVERY: Duration = Duration::from_secs(1);
/// Either side ends the stream when it has received nothing for this number of heartbeats.
const SILENT_HEARTBEATS_MAX: u32 = 10;
/// A frame gets no further commands or replies when it has this many locks or replies.
const FRAME_ITEMS: usize = 1024;

/// Gets an answer, and the log index that the gateway has to apply first.
type Reply = oneshot::Sender<(LockAnswer, u64)>;
type QueuedCommand = (u64, LockCommand, Option<Reply>);
/// The request of each session that has no answer yet, by its id.
type OpenRequests = Mutex<BTreeMap<u64, (u64, Reply)>>;

/// The gateway's end. Dropping it ends the stream.
pub(super) struct LeaderLink {
    leader: NodeId,
    term: u64,
    /// The queue is short, because a session waits for the answer to each request.
    commands: mpsc::UnboundedSender<QueuedCommand>,
    delegations: Arc<Mutex<Delegations>>,
}

/// The delegations, as the task of the stream sees them. Commands about them are queued while they
/// are locked, so that the manager learns of a lock before it learns of its release.
struct DelegationHandle {
    delegations: Arc<Mutex<Delegations>>,
    commands: mpsc::WeakUnboundedSender<QueuedCommand>,
}

impl DelegationHandle {
    fn surrender<C: IntoIterator<Item = LockCommand>>(
        &self,
        choose: impl FnOnce(&mut Delegations) -> C,
    ) {
        let (mut delegations, commands) = (self.delegations.lock(), self.commands.upgrade());
        for command in choose(&mut delegations) {
            if let Some(commands) = &commands {
                let _ = commands.send((GATEWAY_SESSION, command, None));
            }
        }
    }
}

impl LeaderLink {
    pub fn open(env: &Arc<Env>, gateway: Gateway, leader: NodeId) -> LeaderLink {
        let (commands, queue) = mpsc::unbounded_channel();
        let delegations = Arc::default();
        let handle = DelegationHandle {
            delegations: Arc::clone(&delegations),
            commands: commands.downgrade(),
        };
        let link = run_link(Arc::clone(env), gateway, leader, queue, handle);
        env.host.spawn.spawn("locks-link", Box::pin(link));
        LeaderLink {
            leader,
            term: env.term(),
            commands,
            delegations,
        }
    }

    pub fn reaches(&self, leader: NodeId, term: u64) -> bool {
        (self.leader, self.term) == (leader, term) && !self.commands.is_closed()
    }

    /// The locks that this gateway has granted itself.
    pub fn report(&self) -> LockReport {
        self.delegations.lock().report()
    }

    /// If the stream has ended, `reply` is dropped.
    pub fn send(&self, session: u64, command: LockCommand, reply: Option<Reply>) {
        self.delegations.lock().release(session, &command);
        let _ = self.commands.send((session, command, reply));
    }

    /// Grants the locks if their relations are delegated. Otherwise asks for the missing
    /// delegations, for later requests.
    pub fn grant(
        &self,
        locks: &[Lock],
        applied: u64,
        holder: impl Fn(&Lock) -> DelegatedLock,
    ) -> bool {
        let mut delegations = self.delegations.lock();
        if delegations.grant(locks, applied, holder) {
            return true;
        }
        for lock in locks
            .iter()
            .filter(|lock| !delegations.includes(&lock.object))
        {
            let _ = self
                .commands
                .send((GATEWAY_SESSION, LockCommand::Delegate(lock.object), None));
        }
        false
    }
}

async fn run_link(
    env: Arc<Env>,
    gateway: Gateway,
    leader: NodeId,
    queue: mpsc::UnboundedReceiver<QueuedCommand>,
    delegations: DelegationHandle,
) {
    let call = LockStreamCall {
        incarnation: gateway.incarnation,
    };
    let message = Message::new(Lane::Control, Kind::WRITE_LOCKS, call.encode());
    let Ok(Stream { sender, receiver }) = env.transport.open(leader, message, OPEN_WITHIN).await
    else {
        return;
    };
    let (requests, silence) = (OpenRequests::default(), AtomicU32::new(0));
    let mut status = env.group.status();
    tokio::select! {
        biased;
        () = receive_replies(receiver, &requests, &silence, &delegations) => {}
        () = send_commands(queue, &sender, &requests) => {}
        () = send_heartbeats(&env, &sender, &silence, &delegations) => {}
        _ = status.wait_for(|status| status.leader.is_some_and(|now| now != leader.0)) => {}
    }
}

async fn send_commands(
    mut queue: mpsc::UnboundedReceiver<QueuedCommand>,
    sender: &StreamSender,
    requests: &OpenRequests,
) {
    while let Some(first) = queue.recv().await {
        let (mut frame, mut items, mut next) = (LockCommands::default(), 0, Some(first));
        while let Some((session, command, reply)) = next {
            match (&command, reply) {
                (LockCommand::Acquire(request), Some(reply)) => {
                    requests.lock().insert(session, (request.id, reply))
                }
                (_, _) => requests.lock().remove(&session),
            };
            items += 1 + lock_count(&command);
            frame.0.push((session, command));
            next = (items < FRAME_ITEMS)
                .then(|| queue.try_recv().ok())
                .flatten();
        }
        if sender.send(frame.encode().into()).await.is_err() {
            return;
        }
    }
}

fn lock_count(command: &LockCommand) -> usize {
    match command {
        LockCommand::Acquire(request) => request.wanted.locks().count(),
        LockCommand::Release(objects) => objects.len(),
        LockCommand::ReleaseModes(locks) => locks.len(),
        LockCommand::Surrender(_, locks) => locks.len(),
        LockCommand::ReleaseAll | LockCommand::Delegate(_) => 0,
    }
}

async fn receive_replies(
    mut receiver: StreamReceiver,
    requests: &OpenRequests,
    silence: &AtomicU32,
    handle: &DelegationHandle,
) {
    while let Some(Ok(frame)) = receiver.next().await
        && let Ok(LockReplies { index, replies }) = LockReplies::decode(&frame)
    {
        silence.store(0, Ordering::Relaxed);
        let mut requests = requests.lock();
        for (session, id, answer) in replies {
            match answer {
                LockAnswer::Delegated(relation) => handle.delegations.lock().begin(relation, index),
                LockAnswer::Recalled(relation) => handle.surrender(|all| all.surrender(relation)),
                LockAnswer::Granted | LockAnswer::Deadlock(_) | LockAnswer::Chosen(_) => {
                    // The session may have withdrawn the request, and made another.
                    if requests.get(&session).is_some_and(|(open, _)| *open == id)
                        && let Some((_, reply)) = requests.remove(&session)
                    {
                        let _ = reply.send((answer, index));
                    }
                }
            }
        }
    }
}

/// Returns when the leader is silent for too long, or this node has lost the majority.
async fn send_heartbeats(
    env: &Env,
    sender: &StreamSender,
    silence: &AtomicU32,
    handle: &DelegationHandle,
) {
    loop {
        env.host.clock.sleep(HEARTBEAT_EVERY).await;
        handle.surrender(Delegations::surrender_idle);
        let missed = silence.fetch_add(1, Ordering::Relaxed);
        // If the window is full, other frames are on their way.
        let _ = sender.try_send(LockCommands::default().encode().into());
        if missed >= SILENT_HEARTBEATS_MAX || missed > 0 && env.cut_off().await.is_some() {
            return;
        }
    }
}

/// The leader's end.
pub(super) async fn serve(env: Arc<Env>, request: Request, stream: Stream) {
    let incarnation = match LockStreamCall::decode(&request.body) {
        Ok(call) => call.incarnation,
        Err(error) => return stream.refuse(Refusal::Malformed(error.to_string())),
    };
    let gateway = Gateway {
        node: request.from.node,
        incarnation,
    };
    let (replies, queue) = mpsc::unbounded_channel();
    let peer = ServedGateway {
        env: &env,
        gateway,
        replies: replies.downgrade(),
        silence: AtomicU32::new(0),
    };
    with_manager(&env, |manager| manager.connect(gateway, replies));
    let Stream { sender, receiver } = stream;
    tokio::select! {
        biased;
        () = peer.receive_commands(receiver, &sender) => {}
        () = peer.send_replies(queue, &sender) => {}
        () = peer.falls_silent() => {}
    }
}

struct ServedGateway<'a> {
    env: &'a Env,
    gateway: Gateway,
    /// The manager drops the sender when its term ends, or the gateway opens another stream.
    replies: mpsc::WeakUnboundedSender<(u64, u64, LockAnswer)>,
    silence: AtomicU32,
}

impl ServedGateway<'_> {
    fn is_connected(&self) -> bool {
        self.replies.strong_count() > 0
    }

    async fn receive_commands(&self, mut receiver: StreamReceiver, sender: &StreamSender) {
        while let Some(Ok(frame)) = receiver.next().await
            && let Ok(LockCommands(commands)) = LockCommands::decode(&frame)
        {
            self.silence.store(0, Ordering::Relaxed);
            if commands.is_empty() {
                let _ = sender.try_send(LockReplies::default().encode().into());
            }
            with_manager(self.env, |manager| {
                for (number, command) in commands.into_iter().filter(|_| self.is_connected()) {
                    let gateway = self.gateway;
                    manager.execute(Session { gateway, number }, command, None);
                }
            });
        }
    }

    async fn send_replies(
        &self,
        mut queue: mpsc::UnboundedReceiver<(u64, u64, LockAnswer)>,
        sender: &StreamSender,
    ) {
        let mut frame = LockReplies::default();
        while queue.recv_many(&mut frame.replies, FRAME_ITEMS).await > 0 {
            frame.index = self.env.storage.view().applied();
            self.env.group.announce_commit(frame.index);
            if sender.send(Bytes::from(frame.encode())).await.is_err() {
                return;
            }
            frame.replies.clear();
        }
    }

    async fn falls_silent(&self) {
        while self.silence.fetch_add(1, Ordering::Relaxed) < SILENT_HEARTBEATS_MAX {
            self.env.host.clock.sleep(HEARTBEAT_EVERY).await;
        }
        tracing::warn!(node = %self.gateway.node, "ending the locks of a silent gateway");
    }
}

impl Drop for ServedGateway<'_> {
    fn drop(&mut self) {
        if let Some(manager) = &mut *self.env.locks.manager.lock()
            && self.is_connected()
        {
            manager.disconnect(self.gateway);
        }
    }
}
