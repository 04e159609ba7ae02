//! The limits of one user of a JWT rule on this node, across all of that user's sessions.
//!
//! Requests, sessions and subscriptions are counted by [`SubjectPermit`]s. Memory comes from a pool of
//! the user's own. Processor time is [measured and paced](cpu). Stored answers fill a leaky bucket.

pub(crate) mod cpu;

use crate::adapter::Adapter;
use catalog::logins::JwtOptions;
use cpu::{BurstShare, CpuBudget};
use host::{Clock, Instant};
use parking_lot::Mutex;
use plan::memory::Pool;
use repr::error::{Cause, Result};
use repr::{SqlError, SqlState};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

pub use cpu::{metered, paced};

/// A user's sessions may hold the memory for the node's queries divided by this.
const MEMORY_PART: usize = 4;
/// A user may store answers of this size at once, and as much again in each period.
const STORED_BYTES_MAX: u32 = 32 << 20;
const STORED_PERIOD: Duration = Duration::from_secs(3600);

/// The processor time that a request takes before its user is known, and after its answer is ready.
const REQUEST_OVERHEAD: Duration = Duration::from_micros(100);

/// Estimates of the time that the log and the tables take for a commit, and for each KiB of its writes.
const COMMIT_OVERHEAD: Duration = Duration::from_micros(200);
const COMMIT_TIME_PER_KIB: Duration = Duration::from_micros(20);

/// The rule's options, the user's name, and the address of a user without a name.
type SubjectKey = (Arc<JwtOptions>, Arc<str>, Option<IpAddr>);

/// The users who are connected, or have recently used processor time.
#[derive(Default)]
pub(crate) struct Subjects {
    by_key: Mutex<HashMap<SubjectKey, Arc<Subject>>>,
    burst_share: Arc<BurstShare>,
}

pub struct Subject {
    options: Arc<JwtOptions>,
    /// By [`Resource`].
    counts: [AtomicU32; 3],
    cpu: CpuBudget,
    memory: Arc<Pool>,
    clock: Arc<dyn Clock>,
    /// The time at which the bucket of stored answers will be empty.
    stored_until: Mutex<Instant>,
    long_run: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Clone, Copy)]
pub enum Resource {
    Request,
    Session,
    Subscription,
}

/// Counts one use of a resource until it is dropped.
pub struct SubjectPermit(Arc<Subject>, Resource);

impl Subjects {
    pub fn get(
        &self,
        adapter: &Adapter,
        options: &Arc<JwtOptions>,
        (name, address): (&Arc<str>, Option<IpAddr>),
    ) -> Arc<Subject> {
        let new = || {
            let memory = adapter.memory().part();
            memory.set_bytes_max(adapter.memory().bytes_max() / MEMORY_PART);
            Arc::new(Subject {
                options: Arc::clone(options),
                counts: Default::default(),
                cpu: CpuBudget::new(
                    Arc::clone(&adapter.host().clock),
                    options.limits.cpu_percent,
                    Arc::clone(&self.burst_share),
                ),
                memory,
                clock: Arc::clone(&adapter.host().clock),
                stored_until: Mutex::new(adapter.host().clock.now()),
                long_run: Arc::default(),
            })
        };
        let key = (Arc::clone(options), Arc::clone(name), address);
        let mut subjects = self.by_key.lock();
        let subject = Arc::clone(subjects.entry(key).or_insert_with(new));
        self.burst_share.note_subjects(subjects.len());
        subject
    }

    /// A user who is forgotten has the same limits as before, so the map follows the load and not the
    /// number of users.
    pub fn forget_idle(&self) {
        let mut subjects = self.by_key.lock();
        subjects.retain(|_, subject| {
            Arc::strong_count(subject) > 1
                || !subject.cpu.is_full()
                || *subject.stored_until.lock() > subject.clock.now()
        });
        self.burst_share.note_subjects(subjects.len());
        let wanted = 4 * subjects.len();
        subjects.shrink_to(wanted);
    }
}

impl Subject {
    pub(crate) fn options(&self) -> &JwtOptions {
        &self.options
    }

    /// # Errors
    /// 53400 if the user has too many of these, or has used up the processor time.
    pub fn permit(self: &Arc<Self>, resource: Resource) -> Result<SubjectPermit> {
        let limits = self.options.limits;
        if matches!(resource, Resource::Request) {
            self.cpu.charge(REQUEST_OVERHEAD);
        }
        if let Some(wait) = self.cpu.overdraft() {
            return Err(over_limit(
                "this user has used too much processor time",
                "MAX CPU PERCENT",
                limits.cpu_percent,
                wait,
            ));
        }
        let (max, message, option) = match resource {
            Resource::Request => (
                limits.requests,
                "this user has too many requests at once",
                "MAX REQUESTS",
            ),
            Resource::Session => (
                limits.sessions,
                "this user has too many connections",
                "MAX SESSIONS",
            ),
            Resource::Subscription => (
                limits.subscriptions,
                "this user has too many subscriptions",
                "MAX SUBSCRIPTIONS",
            ),
        };
        let before = self.counts[resource as usize].fetch_add(1, Ordering::Relaxed);
        let permit = SubjectPermit(Arc::clone(self), resource);
        match max != 0 && before >= max {
            true => Err(over_limit(message, option, max, Duration::ZERO)),
            false => Ok(permit),
        }
    }

    /// Charges the work of a commit. The tasks that do it serve all users at once, so it cannot be measured.
    pub fn charge_commit(&self, bytes: usize) {
        self.cpu
            .charge(COMMIT_OVERHEAD + COMMIT_TIME_PER_KIB.mul_f64(bytes as f64 / 1024.0));
    }

    /// Counts the answer of a call with an idempotency key.
    ///
    /// # Errors
    /// 53400 if the user has stored too much of them.
    pub fn store_answer(&self, bytes: usize) -> Result<()> {
        let (now, mut until) = (self.clock.now(), self.stored_until.lock());
        let next =
            now.max(*until) + STORED_PERIOD.mul_f64(bytes as f64 / f64::from(STORED_BYTES_MAX));
        if next > now + STORED_PERIOD {
            let error = SqlError::new(
                SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                "this user has made too many calls with idempotency keys",
            );
            return Err(error.with_cause(Cause::RetryAfter(
                (next - (now + STORED_PERIOD)).as_secs() as u32 + 1,
            )));
        }
        *until = next;
        Ok(())
    }

    /// The pool for a session. The user may always have as much as one session may.
    pub(crate) fn memory_for(&self, session_bytes_max: Option<usize>) -> Arc<Pool> {
        self.memory.set_bytes_max(
            self.memory
                .bytes_max()
                .max(session_bytes_max.unwrap_or(usize::MAX)),
        );
        self.memory.part()
    }

    /// Held during a long run of a subscription's query, so that the user has one at a time.
    pub fn long_run(&self) -> &Arc<tokio::sync::Mutex<()>> {
        &self.long_run
    }

    /// Waits until the user may compute again.
    pub async fn turn(&self) {
        if let Some(pause) = self.cpu.pause() {
            pause.await;
        }
    }

    /// Such a user learns no names from the catalog.
    pub fn only_calls_functions(&self) -> bool {
        self.options.function_schemas.is_some()
    }

    /// Whether a query has to leave the other cores alone.
    pub fn is_limited_to_one_core(&self) -> bool {
        (1..=100).contains(&self.options.limits.cpu_percent)
    }
}

fn over_limit(message: &str, option: &str, max: u32, wait: Duration) -> SqlError {
    SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message)
        .with_detail(format!("The authentication rule has {option} {max}."))
        .with_cause(Cause::RetryAfter(wait.as_secs() as u32 + 1))
}

impl Drop for SubjectPermit {
    fn drop(&mut self) {
        self.0.counts[self.1 as usize].fetch_sub(1, Ordering::Relaxed);
    }
}

impl PartialEq for Subject {
    fn eq(&self, other: &Subject) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Subject {}

impl std::fmt::Debug for Subject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Subject").finish_non_exhaustive()
    }
}
