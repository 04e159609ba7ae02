//! Starts the workers of a process: all of them, or none.
//!
//! Timely's allocators wait for each other while they are built, and panic if one is dropped
//! instead. So they are made only when all threads exist: the last thread makes them and hands them
//! out. The caller cannot do that, because a simulation begins a routine while it spawns it.

use super::routine::WorkerRoutine;
use super::{ComputeWorker, WorkerShared};
use crate::network::allocator::AllocatorBuilder;
use host::{Next, Routine, Spawn, ThreadHandle};
use std::io;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use timely::WorkerConfig;
use timely::worker::Worker;

/// After an error, the threads that were started end by themselves.
pub fn spawn_workers(
    shared: &Arc<WorkerShared>,
    config: &WorkerConfig,
    spawner: &dyn Spawn,
) -> io::Result<Vec<ThreadHandle>> {
    let workers = shared.mailboxes.len();
    let (senders, receivers): (Vec<_>, Vec<_>) = (0..workers).map(|_| mpsc::channel()).unzip();
    let (report, outcome) = mpsc::channel();
    let network = Arc::clone(&shared.network);
    let mut distribute = Some(move || {
        let result = AllocatorBuilder::for_workers(&network).map(|builders| {
            for (sender, builder) in senders.iter().zip(builders) {
                sender.send(builder).expect("its thread waits for it");
            }
        });
        report.send(result).expect("the caller waits for it");
    });
    let mut threads = vec![];
    for (index, receiver) in receivers.into_iter().enumerate() {
        let (shared, config) = (Arc::clone(shared), config.clone());
        let distribute = distribute.take_if(|_| index + 1 == workers);
        let begin = move |waker| -> Box<dyn Routine> {
            if let Some(distribute) = distribute {
                distribute();
            }
            let Ok(builder) = receiver.recv() else {
                return Box::new(EmptyRoutine);
            };
            let (allocator, idle_threads) = builder.build(index);
            // Timely uses this timer to decide how long it may sleep; without it, it never sleeps.
            let timely = Worker::new(config, allocator, Some(Instant::now()));
            let worker = ComputeWorker::new(timely, index, shared, waker);
            Box::new(WorkerRoutine::new(worker, idle_threads))
        };
        threads.push(spawner.spawn_routine(&format!("compute-{index}"), Box::new(begin))?);
    }
    outcome.recv().map_err(io::Error::other)??;
    Ok(threads)
}

/// What a thread runs if another one could not be started.
struct EmptyRoutine;

impl Routine for EmptyRoutine {
    fn turn(&mut self) -> Next {
        Next::End
    }

    fn wait(&mut self, _: Option<Duration>) -> bool {
        false
    }
}
