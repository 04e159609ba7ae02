//! Limits the threads that read and write files for the dataflows of a node.
//!
//! One commit can start a job for each trace of each view. The allocator keeps megabytes for each thread, and
//! no budget counts them, so the jobs take turns on a few threads. No job may wait for another one.

use super::TraceBatch;
use crate::sync::lock;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

/// A rewrite of more bytes takes long enough to hold up others.
const SHORT_REWRITE_BYTES_MAX: usize = 16 << 20;

pub type Task = Box<dyn FnOnce() + Send>;

/// Each kind has a queue of its own, so that a quick job never waits for slow ones.
#[derive(Clone, Copy)]
pub enum JobKind {
    Read,
    ShortRewrite,
    LongRewrite,
}

impl JobKind {
    pub const COUNT: usize = 3;

    /// For a job that writes, merges or loads these batches.
    pub fn rewriting(batches: &[TraceBatch]) -> JobKind {
        match batches.iter().map(TraceBatch::loaded_bytes).sum::<usize>() {
            ..=SHORT_REWRITE_BYTES_MAX => JobKind::ShortRewrite,
            _ => JobKind::LongRewrite,
        }
    }
}

#[derive(Default)]
pub struct JobQueue(Arc<Mutex<QueueState>>);

#[derive(Default)]
struct QueueState {
    waiting: VecDeque<Task>,
    threads: usize,
}

impl JobQueue {
    /// The task must not panic. Returns the work for a new thread, unless there are enough.
    #[must_use]
    pub fn push(&self, task: Task, threads_max: usize) -> Option<Task> {
        let mut state = lock(&self.0);
        if state.threads >= threads_max {
            state.waiting.push_back(task);
            return None;
        }
        state.threads += 1;
        let state = Arc::clone(&self.0);
        Some(Box::new(move || {
            task();
            while let Some(task) = next_or_leave(&state) {
                task();
            }
        }))
    }
}

fn next_or_leave(state: &Mutex<QueueState>) -> Option<Task> {
    let mut state = lock(state);
    let task = state.waiting.pop_front();
    state.threads -= usize::from(task.is_none());
    task
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_tasks_share_few_threads() {
        let (queue, (done, finished)) = (JobQueue::default(), std::sync::mpsc::channel());
        for _ in 0..2 {
            let threads = Vec::from_iter((0..5).filter_map(|number| {
                let done = done.clone();
                queue.push(Box::new(move || done.send(number).unwrap()), 2)
            }));
            assert_eq!(threads.len(), 2);
            threads.into_iter().for_each(|run| run());
            assert_eq!(Vec::from_iter(finished.try_iter()), [0, 2, 3, 4, 1]);
        }
    }
}
