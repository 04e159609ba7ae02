//! Deliberate bugs, at least one for each hazard in docs/internals/hazards.md. They show that the
//! tests of these hazards can fail.
//!
//! What this is: one switch for the whole process. Code calls [`Bug::is_active`] where a safety
//! mechanism can be left out. A test enables a bug (with a `Switch`, or with `CLUSTERD_PLANTED` in the
//! environment of the processes that it starts), runs the test of the hazard, and requires that it
//! fails. What this is not: a part of any product. In builds without debug assertions, such as
//! releases, no bug is ever active.
//!
//! Caveat: a bug is enabled for all threads. Tests that use the switch wait for each other; other
//! tests must not run in the same process. So tests that use it are ignored unless they are
//! requested: `.ci/run planted`.

#![forbid(unsafe_code)]

mod bug;

pub use bug::Bug;

/// The active bug. Always none in release builds.
#[cfg(debug_assertions)]
static CHOSEN: std::sync::LazyLock<std::sync::Mutex<Option<Bug>>> =
    std::sync::LazyLock::new(|| {
        let named = std::env::var("CLUSTERD_PLANTED").ok();
        AWAKE.store(named.is_some(), std::sync::atomic::Ordering::Relaxed);
        std::sync::Mutex::new(named.as_deref().map(known))
    });

/// Whether any bug is active. Cheaper to read than the lock, which the checks would take often.
#[cfg(debug_assertions)]
static AWAKE: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);

#[cfg(debug_assertions)]
fn chosen() -> std::sync::MutexGuard<'static, Option<Bug>> {
    CHOSEN
        .lock()
        .unwrap_or_else(std::sync::PoisonError::into_inner)
}

#[cfg(debug_assertions)]
fn known(code: &str) -> Bug {
    Bug::from_code(code).unwrap_or_else(|| panic!("there is no bug with the code {code}"))
}

/// Exclusive access to the bug switch; dropping it disables the bug.
#[cfg(debug_assertions)]
pub struct Switch(#[expect(dead_code, reason = "held")] std::sync::MutexGuard<'static, ()>);

/// Waits until no other test has the switch.
#[cfg(debug_assertions)]
pub fn switch() -> Switch {
    static ONE: std::sync::Mutex<()> = std::sync::Mutex::new(());
    Switch(
        ONE.lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner),
    )
}

#[cfg(debug_assertions)]
impl Switch {
    /// Enables the bug with this code, or none.
    ///
    /// # Panics
    /// If there is no bug with this code.
    pub fn choose(&self, code: Option<&str>) {
        let bug = code.map(known);
        let mut chosen = chosen();
        AWAKE.store(bug.is_some(), std::sync::atomic::Ordering::Relaxed);
        *chosen = bug;
    }
}

#[cfg(debug_assertions)]
impl Drop for Switch {
    fn drop(&mut self) {
        self.choose(None);
    }
}

impl Bug {
    #[cfg(debug_assertions)]
    pub fn is_active(self) -> bool {
        std::sync::LazyLock::force(&CHOSEN);
        AWAKE.load(std::sync::atomic::Ordering::Relaxed) && *chosen() == Some(self)
    }

    /// Never, in this build.
    #[cfg(not(debug_assertions))]
    #[inline(always)]
    pub fn is_active(self) -> bool {
        false
    }
}
