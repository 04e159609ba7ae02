//! Seeded mutation fuzzing for parsers, under a cap on memory and time.
//!
//! A test gives valid inputs, and [`Mutator`] damages them. [`run`] passes the results to a parser
//! in this process, and fails if one of them makes it panic, allocate too much or hang. It is not
//! guided by coverage, so that it needs no instrumented build and runs with all other tests.
//!
//! `FUZZ_SCALE=100` tries a hundred times as many inputs, and `FUZZ_SEED=7` other ones.

mod allocator;
mod mutator;

pub use allocator::Capped;
pub use mutator::{Mutator, Unit};

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// What a parser may allocate for one input, which has 64 KiB at most.
const BYTES_MAX: usize = 128 << 20;
/// A parser hangs if it takes so long for one input, even on a busy machine.
const TIME_MAX: Duration = Duration::from_secs(30);
/// That of a node's threads.
const STACK_BYTES: usize = 32 << 20;

/// Calls `parse` with `count` inputs, times `FUZZ_SCALE`. It returns whether it has accepted one.
/// The global allocator must be [`Capped`].
///
/// # Panics
/// If `parse` panics or exceeds a cap, or if it accepts all inputs or none.
pub fn run(
    mut mutator: Mutator,
    count: usize,
    mut parse: impl FnMut(&[u8]) -> bool + Send + 'static,
) {
    let count = scaled(count);
    // What the parser is working on, for the message if it hangs.
    let current = Arc::new(Mutex::new(String::new()));
    let (shown, (progress, heartbeat)) = (Arc::clone(&current), channel());
    let work = move || {
        let (mut accepted, mut most_bytes) = (0, 0);
        for _ in 0..count {
            let input = mutator.input();
            let what = mutator.describe(&input);
            shown.lock().expect("no panic").clone_from(&what);
            let parse = || catch_unwind(AssertUnwindSafe(|| parse(&input)));
            let (parsed, bytes) = allocator::peak_of(parse);
            let is_accepted = parsed.unwrap_or_else(|_| panic!("the parser panicked for {what}"));
            assert!(
                bytes <= BYTES_MAX,
                "the parser took {bytes} bytes for {what}"
            );
            accepted += usize::from(is_accepted);
            most_bytes = most_bytes.max(bytes);
            progress.send(()).expect("the test waits");
        }
        assert!(most_bytes > 0, "the global allocator is not fuzz::Capped");
        assert!(
            0 < accepted && accepted < count,
            "{accepted} of {count} inputs were accepted"
        );
    };
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    let thread = thread.spawn(work).expect("a thread");
    loop {
        match heartbeat.recv_timeout(TIME_MAX) {
            Ok(()) => {}
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                let what = current.lock().expect("no panic");
                panic!("the parser took more than {TIME_MAX:?} for {what}");
            }
        }
    }
    thread.join().unwrap_or_else(|panic| resume_unwind(panic));
}

/// A number of inputs, times `FUZZ_SCALE`.
pub fn scaled(count: usize) -> usize {
    count * variable("FUZZ_SCALE") as usize
}

fn variable(name: &str) -> u64 {
    let number = |text: String| text.parse().unwrap_or_else(|_| panic!("{name}={text}"));
    std::env::var(name).map_or(1, number)
}
