//! Counts and logs panics that are caught and turned into errors.

use crate::metrics::counter;
use std::collections::BTreeSet;
use std::panic::{PanicHookInfo, set_hook, take_hook};
use std::sync::{Mutex, PoisonError};

/// Installs a panic hook. If `caught` returns true on the panicking thread, the panic will be
/// turned into an error, possibly once per row of a table: it is counted, and logged only the first
/// time at each place in the code. All other panics are handled as before.
pub fn log_caught_panics_once(caught: fn() -> bool) {
    let panics = counter(
        "clusterd_caught_panics_total",
        "Panics in functions that were turned into errors of statements or views: bugs.",
    );
    let previous_hook = take_hook();
    let logged = Mutex::new(BTreeSet::new());
    set_hook(Box::new(move |panic| {
        if !caught() {
            return previous_hook(panic);
        }
        panics.inc();
        let place = panic.location().map(ToString::to_string);
        let mut logged = logged.lock().unwrap_or_else(PoisonError::into_inner);
        let is_first = logged.insert(place);
        drop(logged);
        if is_first {
            log(panic);
        }
    }));
}

fn log(panic: &PanicHookInfo<'_>) {
    let place = panic.location().map(tracing::field::display);
    let payload = panic.payload_as_str();
    tracing::error!(
        place,
        payload,
        "bug: a function panicked and its caller gets an error; further panics at this place are only counted"
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::panic::catch_unwind;
    use tracing::span::{Attributes, Id, Record};
    use tracing::{Event, Metadata, Subscriber};

    thread_local! {
        static CAUGHT: Cell<bool> = const { Cell::new(false) };
        static LOGGED: Cell<usize> = const { Cell::new(0) };
        static PRINTED: Cell<usize> = const { Cell::new(0) };
    }

    struct CountEvents;

    impl Subscriber for CountEvents {
        fn enabled(&self, _: &Metadata<'_>) -> bool {
            true
        }
        fn new_span(&self, _: &Attributes<'_>) -> Id {
            Id::from_u64(1)
        }
        fn record(&self, _: &Id, _: &Record<'_>) {}
        fn record_follows_from(&self, _: &Id, _: &Id) {}
        fn event(&self, _: &Event<'_>) {
            LOGGED.set(LOGGED.get() + 1);
        }
        fn enter(&self, _: &Id) {}
        fn exit(&self, _: &Id) {}
    }

    #[test]
    fn caught_panics_are_logged_once_for_each_place_and_others_always() {
        let print = take_hook();
        set_hook(Box::new(move |panic| {
            PRINTED.set(PRINTED.get() + 1);
            print(panic);
        }));
        log_caught_panics_once(|| CAUGHT.get());
        let fail = |row: usize| {
            let failed = catch_unwind(|| match row % 2 {
                0 => panic!("even: {row}"),
                _ => panic!("odd: {row}"),
            });
            assert!(failed.is_err());
        };
        tracing::subscriber::with_default(CountEvents, || {
            CAUGHT.set(true);
            (0..100).for_each(fail);
            CAUGHT.set(false);
            assert_eq!((LOGGED.get(), PRINTED.get()), (2, 0));
            (0..3).for_each(fail);
            assert_eq!((LOGGED.get(), PRINTED.get()), (2, 3));
        });
        assert_eq!(counter("clusterd_caught_panics_total", "").get(), 100);
    }
}
