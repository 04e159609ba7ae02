//! Stops tasks by their name, wherever they are waiting.

use host::BoxFuture;
use parking_lot::Mutex;
use std::sync::Arc;
use std::task::{Poll, Waker};

#[derive(Clone, Default)]
pub struct Pauses(Arc<Mutex<Paused>>);

#[derive(Default)]
struct Paused {
    /// Without a node: on all, including those that start later.
    tasks: Vec<(Option<u64>, String)>,
    wakers: Vec<Waker>,
}

impl Paused {
    fn covers(&self, node: Option<u64>, name: &str) -> bool {
        self.tasks
            .iter()
            .any(|(on, task)| task == name && (on.is_none() || *on == node))
    }
}

impl Pauses {
    pub fn pause(&self, node: Option<u64>, name: &str) {
        self.0.lock().tasks.push((node, name.to_owned()));
    }

    pub fn is_paused_everywhere(&self, name: &str) -> bool {
        self.0.lock().covers(None, name)
    }

    pub fn resume(&self) {
        let paused = std::mem::take(&mut *self.0.lock());
        paused.wakers.into_iter().for_each(Waker::wake);
    }

    /// The task, which is not polled while it is paused.
    pub fn wrap(
        self,
        node: u64,
        name: &'static str,
        mut task: BoxFuture<'static, ()>,
    ) -> impl Future<Output = ()> {
        std::future::poll_fn(move |context| {
            let mut paused = self.0.lock();
            if paused.covers(Some(node), name) {
                paused.wakers.push(context.waker().clone());
                return Poll::Pending;
            }
            drop(paused);
            task.as_mut().poll(context)
        })
    }
}
