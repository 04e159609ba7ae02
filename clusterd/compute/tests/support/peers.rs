//! The processes of a replica beside the first, with links in memory.

use compute::{Incoming, Link, PartialAnswer, ProcessConfig, ReplicaHandle, Shape};
use protocol::compute::Peek;
use protocol::instance::ProcessOrder;
use repr::SqlError;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

/// What the links do with frames.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkState {
    #[default]
    Open,
    /// Stops at the first large frame.
    Congested,
    /// Overwrites the bodies of all messages to process 0: some, such as floors, are read only later.
    Damaging,
}

#[derive(Default)]
pub struct PeerProcesses {
    pub handles: Vec<ReplicaHandle>,
    pub link_state: watch::Sender<LinkState>,
    /// By process.
    pub halts: Arc<Mutex<BTreeMap<usize, compute::Halt>>>,
    held_orders: Arc<Mutex<Option<Vec<ProcessOrder>>>>,
}

impl PeerProcesses {
    /// Starts all processes, and returns the first separately.
    pub fn start(
        processes: usize,
        runtime: &tokio::runtime::Runtime,
        spawn: impl Fn(ProcessConfig) -> (ReplicaHandle, Vec<Link>),
    ) -> (ReplicaHandle, PeerProcesses) {
        let config = |index| ProcessConfig {
            index,
            processes,
            name: format!("node {index}"),
            ..ProcessConfig::default()
        };
        let (handles, links): (Vec<_>, Vec<_>) = (1..processes).map(config).map(&spawn).unzip();
        let peers = PeerProcesses {
            handles: handles.clone(),
            ..PeerProcesses::default()
        };
        let held = Arc::clone(&peers.held_orders);
        let forward = Box::new(
            move |order: &ProcessOrder| match &mut *held.lock().unwrap() {
                Some(held) => held.push(order.clone()),
                None => handles
                    .iter()
                    .for_each(|other| other.obey(order.clone(), None)),
            },
        );
        let (first, of_first) = spawn(ProcessConfig {
            forward,
            ..config(0)
        });
        let (mut senders, mut receivers) = (vec![], BTreeMap::<_, Incoming>::new());
        for (own, links) in [of_first].into_iter().chain(links).enumerate() {
            for link in links {
                senders.push((own, link.process, link.outgoing));
                receivers.insert((link.process, own), link.incoming);
            }
        }
        for (from, to, mut outgoing) in senders {
            let mut incoming = receivers.remove(&(from, to)).unwrap();
            let (mut link_state, halts) = (peers.link_state.subscribe(), Arc::clone(&peers.halts));
            runtime.spawn(async move {
                loop {
                    let mut frame = match outgoing.next().await {
                        Ok(frame) => frame,
                        Err(halt) => return halts.lock().unwrap().insert(from, halt),
                    };
                    let link_state = *link_state
                        .wait_for(|link_state| {
                            *link_state != LinkState::Congested || frame.len() < 64 << 10
                        })
                        .await
                        .ok()?;
                    let mut rest = &mut frame[..];
                    while link_state == LinkState::Damaging && to == 0 && !rest.is_empty() {
                        let length = u64::from_be_bytes(rest[32..40].try_into().unwrap());
                        let (body, next) = rest[48..].split_at_mut(length as usize);
                        body.fill(0xff);
                        rest = next;
                    }
                    incoming.receive(&frame).unwrap();
                }
            });
        }
        (first, peers)
    }

    /// Orders reach only process 0 until they are released.
    pub fn hold_orders(&self) {
        *self.held_orders.lock().unwrap() = Some(vec![]);
    }

    /// `veto` applies to the first of them.
    pub fn release_orders(&self, mut veto: Option<SqlError>) {
        let mut held = self.held_orders.lock().unwrap();
        for order in held.take().unwrap() {
            for other in &self.handles {
                other.obey(order.clone(), veto.take());
            }
        }
    }
}

type Reply = Box<dyn FnOnce(protocol::PeekResponse) + Send>;

/// Asks one process. The snapshot is read at once, although that may be on a worker's thread.
pub fn peek_process(process: &ReplicaHandle, peek: Peek, reply: Reply) {
    let asked = peek.clone();
    let read = move |snapshot: Result<compute::Snapshot, compute::SnapshotError>| {
        reply(snapshot.map_or_else(Into::into, |snapshot| snapshot.answer(&peek, &|| true)));
    };
    process.snapshot(&asked, Box::new(read));
}

/// Asks the processes that own the rows.
pub fn peek(processes: &[&ReplicaHandle], shape: Shape, peek: Peek, reply: Reply) {
    let shares = shape.process_shares(peek.target.keys.as_deref());
    let gathered = Arc::new(Mutex::new((
        PartialAnswer::new(&peek),
        shares.len(),
        Some(reply),
    )));
    for (process, keys) in shares {
        let (mut share, gathered) = (peek.clone(), Arc::clone(&gathered));
        share.target.keys = keys;
        let add = move |share| {
            let (answer, left, reply) = &mut *gathered.lock().unwrap();
            answer.add(share);
            *left -= 1;
            if let Some(reply) = reply.take_if(|_| *left == 0 || answer.is_refused()) {
                reply(answer.finish());
            }
        };
        peek_process(processes[process], share, Box::new(add));
    }
}
