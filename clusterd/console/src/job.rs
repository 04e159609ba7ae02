//! A task that works for a socket. It is a task of its own because a statement may compute without
//! yielding, and the socket must still hear the request to cancel it.

use crate::client::Client;
use parking_lot::Mutex;
use session::Session;
use session::registry::CancelHandle;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// The socket's handle. Dropping it ends the task and its statement.
pub struct Job {
    state: Arc<Mutex<JobState>>,
    alive: oneshot::Sender<()>,
}

/// The context of a job's task.
pub struct JobContext {
    pub client: Arc<Client>,
    /// Messages for the page.
    pub outbox: mpsc::Sender<String>,
    state: Arc<Mutex<JobState>>,
}

#[derive(Default)]
struct JobState {
    session: Option<Arc<CancelHandle>>,
    is_busy: bool,
    is_cancelled: bool,
    is_dropped: bool,
}

impl Job {
    pub fn spawn<F: Future<Output = ()> + Send + 'static>(
        client: &Arc<Client>,
        outbox: &mpsc::Sender<String>,
        work: impl FnOnce(JobContext) -> F,
    ) -> Job {
        let (state, (alive, dropped)) = (Arc::<Mutex<JobState>>::default(), oneshot::channel());
        let mut work = Box::pin(work(JobContext {
            client: Arc::clone(client),
            outbox: outbox.clone(),
            state: Arc::clone(&state),
        }));
        let shared = Arc::clone(&state);
        let task = async move {
            tokio::select! {
                biased;
                _ = dropped => {}
                () = &mut work => return,
            }
            // A session keeps its locks until the outcome of its commit is known.
            let session = shared.lock().session.clone();
            if session.is_some_and(|session| session.is_committing()) {
                work.await;
            }
        };
        drop(
            client
                .adapter
                .host()
                .spawn
                .spawn("console-job", Box::pin(task)),
        );
        Job { state, alive }
    }

    /// The value that the task last set with [`JobContext::set_busy`].
    pub fn is_busy(&self) -> bool {
        self.state.lock().is_busy
    }

    pub fn is_running(&self) -> bool {
        !self.alive.is_closed()
    }

    /// Cancels the running statement. The task sees the request until [`Job::resume`].
    pub fn cancel(&self) {
        let mut state = self.state.lock();
        state.is_cancelled = true;
        if let Some(session) = &state.session {
            session.cancel();
        }
    }

    /// A session ignores a cancel that comes between the phases of a statement.
    pub fn repeat_cancel(&self) {
        let is_cancelled = self.state.lock().is_cancelled;
        if is_cancelled {
            self.cancel();
        }
    }

    pub fn resume(&self) {
        self.state.lock().is_cancelled = false;
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        state.is_dropped = true;
        if let Some(session) = &state.session {
            session.hang_up();
        }
    }
}

impl JobContext {
    /// Lets the [`Job`] interrupt this session.
    pub fn attach(&self, session: Session) -> Session {
        let mut state = self.state.lock();
        if state.is_dropped {
            session.cancel().hang_up();
        }
        state.session = Some(Arc::clone(session.cancel()));
        session
    }

    pub fn set_busy(&self, is_busy: bool) {
        self.state.lock().is_busy = is_busy;
    }

    pub fn is_cancelled(&self) -> bool {
        let state = self.state.lock();
        state.is_cancelled || state.is_dropped
    }

    pub async fn send(&self, message: String) {
        // If the socket is gone, it has dropped the job.
        let _ = self.outbox.send(message).await;
    }
}
