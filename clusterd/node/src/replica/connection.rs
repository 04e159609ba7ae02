//! Decides which leader may send commands to a replica: the one with the highest epoch so far, on
//! its newest connection.
//!
//! The replica keeps running when the leader changes: its dataflows are kept, and the next leader
//! learns of them from the inventory. Each worker refuses commands of older epochs by itself. In
//! addition, this module sends responses to only one session, and notifies a session that was
//! replaced.

use super::memory::BuildAdmission;
use compute::{BuildPolicy, ReplicaHandle};
use parking_lot::Mutex;
use protocol::instance::ProcessOrder;
use protocol::{Command, Epoch, Numbered, Response};
use repr::{GlobalId, SqlError, SqlState};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Receives responses on a worker's thread, so it must not block.
pub type Responses = Arc<dyn Fn(Response) + Send + Sync>;

/// The sessions of one replica. Only the last one is active.
pub struct Sessions {
    current: Mutex<Current>,
    admission: BuildAdmission,
}

/// Why a leader is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAttached {
    #[error("a leader with a higher epoch has connected before: {0:?}")]
    Stale(Epoch),
    #[error("the replica has stopped")]
    Ended,
}

#[derive(Default)]
struct Current {
    /// Number of the newest session; 0 before the first one.
    number: u64,
    /// The highest epoch so far.
    epoch: Epoch,
    responses: Option<Responses>,
    /// Dropped when the session is replaced.
    _ended: Option<oneshot::Sender<()>>,
    /// Number of the last command sent to the workers.
    sent: u64,
    /// Hashes of the dataflows that the workers have been told to run.
    running: BTreeMap<GlobalId, u64>,
    /// Dataflows created or confirmed since the last Hello.
    named: BTreeSet<GlobalId>,
    /// Why dataflows were last stopped or refused for lack of memory.
    out_of_memory: BTreeMap<GlobalId, SqlError>,
    /// The replica has stopped and accepts no more sessions.
    is_over: bool,
}

/// The right to send commands, until a newer session begins.
pub struct Session {
    sessions: Arc<Sessions>,
    handle: ReplicaHandle,
    number: u64,
}

impl Sessions {
    pub fn new(admission: BuildAdmission) -> Arc<Sessions> {
        Arc::new(Sessions {
            current: Mutex::default(),
            admission,
        })
    }

    /// Passes a response to the active session.
    pub fn respond(&self, response: Response) {
        let mut current = self.current.lock();
        if let Response::DataflowFailed { id, error, .. } = &response
            && error.sqlstate == SqlState::OUT_OF_MEMORY
        {
            current.out_of_memory.insert(*id, error.clone());
        }
        let responses = current.responses.clone();
        drop(current);
        if let Some(responses) = responses {
            responses(response);
        }
    }

    /// Sends [`Response::Checkpoints`] to the active session.
    pub fn report_checkpoints(&self, times: Vec<(GlobalId, repr::Timestamp)>) {
        let epoch = self.current.lock().epoch;
        self.respond(Response::Checkpoints { epoch, times });
    }

    /// Begins a session. The receiver resolves when another session has replaced it.
    ///
    /// # Errors
    /// If a leader with a higher epoch has connected before, or the replica has stopped: otherwise
    /// a leader that found it just before that would wait for answers for ever.
    pub fn attach(
        self: &Arc<Self>,
        handle: &ReplicaHandle,
        epoch: Epoch,
        responses: Responses,
    ) -> Result<(Session, oneshot::Receiver<()>), NotAttached> {
        let mut current = self.current.lock();
        if current.is_over {
            return Err(NotAttached::Ended);
        }
        if epoch < current.epoch {
            return Err(NotAttached::Stale(current.epoch));
        }
        let (ended, replaced) = oneshot::channel();
        current.number += 1;
        if epoch > current.epoch {
            current.sent = 0;
        }
        current.epoch = epoch;
        current.responses = Some(responses);
        current._ended = Some(ended);
        let session = Session {
            sessions: Arc::clone(self),
            handle: handle.clone(),
            number: current.number,
        };
        Ok((session, replaced))
    }

    /// The error of a dataflow that the leader wants, and that is not complete because it ran out of
    /// memory.
    pub fn out_of_memory(&self, handle: &ReplicaHandle) -> Option<SqlError> {
        let Current {
            out_of_memory,
            running,
            ..
        } = &mut *self.current.lock();
        out_of_memory.retain(|id, _| running.contains_key(id));
        if out_of_memory.is_empty() {
            return None;
        }
        let uses = handle.dataflows();
        let is_missing = |id: GlobalId| !uses.get(id).is_some_and(|of| of.is_complete);
        out_of_memory
            .iter()
            .find_map(|(id, error)| is_missing(*id).then(|| error.clone()))
    }

    /// Passes on an order of process 0, which has the session with the leader.
    pub fn obey(&self, handle: &ReplicaHandle, order: ProcessOrder) {
        let mut current = self.current.lock();
        let mut veto = None;
        if let ProcessOrder::Command { numbered, .. } = &order {
            current.epoch = numbered.epoch;
            current.note(numbered);
            if let BuildPolicy::Refused(error) = self.admission.of(&numbered.command) {
                veto = Some(error);
            }
        }
        handle.obey(order, veto);
    }

    /// Ends the active session because the replica stops.
    pub fn end(&self) {
        let mut current = self.current.lock();
        current.number += 1;
        current.responses = None;
        current._ended = None;
        current.running.clear();
        current.is_over = true;
    }

    /// The epoch and the command after which a read of a dataflow must be processed, if the workers
    /// have been told to run this plan of it. The leader's own reads use the same.
    pub fn route(&self, dataflow: GlobalId, hash: u64) -> Option<(Epoch, u64)> {
        let current = self.current.lock();
        (current.running.get(&dataflow) == Some(&hash)).then_some((current.epoch, current.sent))
    }
}

impl Current {
    fn note(&mut self, numbered: &Numbered) {
        self.sent = numbered.seq;
        match &numbered.command {
            Command::Hello => self.named.clear(),
            Command::CreateDataflow { id, hash, .. } => {
                self.named.insert(*id);
                self.running.insert(*id, *hash);
            }
            Command::AllowCompaction { id, frontier: None } => {
                self.running.remove(id);
            }
            Command::InitializationComplete => {
                let named = &self.named;
                self.running.retain(|id, _| named.contains(id));
            }
            Command::AllowCompaction {
                id: _,
                frontier: Some(_),
            }
            | Command::AllowCommonCompaction { .. }
            | Command::CancelPeek { .. } => {}
        }
    }
}

impl Session {
    /// Identifies the session within this replica.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Sends the workers a command; returns false if the session has been replaced. Commands must
    /// be sent in the order of their numbers.
    pub fn send(&self, numbered: Numbered) -> bool {
        let mut current = self.sessions.current.lock();
        let counts = current.number == self.number && current.epoch == numbered.epoch;
        if counts {
            current.note(&numbered);
            let policy = self.sessions.admission.of(&numbered.command);
            // Under the lock, so that workers never see commands of two sessions interleaved.
            self.handle.send_as(numbered, policy);
        }
        counts
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let mut current = self.sessions.current.lock();
        if current.number == self.number {
            current.responses = None;
            current._ended = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use compute::{Replica, ReplicaConfig};
    use host::Host;
    use storage::Storage;

    #[tokio::test]
    async fn no_leader_attaches_to_a_stopped_replica() {
        let host = Host::real();
        let storage = Storage::new(Arc::new(state::State::new()));
        let (handle, _) = Replica::spawn(
            ReplicaConfig::default(),
            compute::ProcessConfig::default(),
            Arc::new(storage.clone()),
            Arc::new(|_| {}),
            Arc::clone(&host.clock),
            &*host.spawn,
        )
        .expect("threads");
        let sessions = Sessions::new(BuildAdmission::new(
            None,
            storage,
            repr::ClusterId(1),
            1,
            None,
        ));
        let epoch = Epoch {
            incarnation: 1,
            term: 1,
        };
        let attach = |epoch| sessions.attach(&handle, epoch, Arc::new(|_| {}));
        let (_session, mut replaced) = attach(epoch).expect("the first");
        let older = attach(Epoch { term: 0, ..epoch }).map(drop);
        assert_eq!(older, Err(NotAttached::Stale(epoch)));
        sessions.end();
        assert!(replaced.try_recv().is_err(), "told at once");
        assert_eq!(attach(epoch).map(drop), Err(NotAttached::Ended));
        handle.shutdown();
    }
}
