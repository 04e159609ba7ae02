//! A value whose methods block, on a thread of its own.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};

use connect::Failure;
use tokio::sync::oneshot;

use crate::transient;

type Job<T> = Box<dyn FnOnce(&mut T) + Send>;

/// Dropping it does not block: the thread ends its job early, and then drops the value.
pub(crate) struct Worker<T> {
    jobs: mpsc::Sender<Job<T>>,
    abandoned: Abandoned,
}

/// Tells a job that nobody waits for it any more.
#[derive(Clone, Default)]
pub(crate) struct Abandoned(Arc<AtomicBool>);

impl Abandoned {
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl<T: 'static> Worker<T> {
    pub(crate) async fn start(
        name: &'static str,
        create: impl FnOnce(Abandoned) -> Result<T, Failure> + Send + 'static,
    ) -> Result<Worker<T>, Failure> {
        let (jobs, waiting) = mpsc::channel::<Job<T>>();
        let (tell, created) = oneshot::channel();
        let abandoned = Abandoned::default();
        let worker = Worker {
            jobs,
            abandoned: abandoned.clone(),
        };
        let work = move || match create(abandoned) {
            Ok(mut value) => {
                drop(tell.send(Ok(())));
                waiting.into_iter().for_each(|job| job(&mut value));
            }
            Err(failure) => drop(tell.send(Err(failure))),
        };
        std::thread::Builder::new()
            .name(name.to_owned())
            .stack_size(host::STACK_BYTES)
            .spawn(work)
            .map_err(|error| transient(format!("cannot start a thread: {error}")))?;
        created.await.unwrap_or_else(|_| Err(ended()))?;
        Ok(worker)
    }

    /// Runs a job after all earlier ones.
    pub(crate) async fn call<R: Send + 'static>(
        &self,
        job: impl FnOnce(&mut T) -> Result<R, Failure> + Send + 'static,
    ) -> Result<R, Failure> {
        let (tell, answer) = oneshot::channel();
        self.cast(move |value| drop(tell.send(job(value))));
        answer.await.unwrap_or_else(|_| Err(ended()))
    }

    /// The same without an answer. If the thread has ended, the job is dropped.
    pub(crate) fn cast(&self, job: impl FnOnce(&mut T) + Send + 'static) {
        drop(self.jobs.send(Box::new(job)));
    }
}

impl<T> Drop for Worker<T> {
    fn drop(&mut self) {
        self.abandoned.0.store(true, Ordering::Relaxed);
    }
}

pub(crate) fn ended() -> Failure {
    transient("the thread of a Kafka client has ended")
}
