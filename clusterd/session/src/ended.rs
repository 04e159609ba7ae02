//! Reports ended sessions to ENV, which then forgets their last outcome and what they have staged.
//! Only sessions that have written are reported.
//!
//! One log entry reports many sessions. While ENV has no leader they wait, and the report is
//! retried. If too many are waiting, or if the node stops, some are not reported. This costs a
//! little memory until the gateway's next start, which ends all its earlier sessions.

use catalog::session::{Gateway, Session};
use host::Clock;
use host::metrics::{IntCounter, counter};
use repr::SqlError;
use repr::error::ErrorKind;
use state::command::Command;
use std::time::Duration;
use tokio::sync::mpsc;

/// Maximum number of sessions that wait to be reported. Further ones are not reported.
const WAITING_MAX: usize = 65_536;
/// Maximum number of sessions in one log entry. S remembers only about a thousand ended sessions
/// one by one, and must still know them when their last commands arrive. Therefore the rate of
/// entries is limited, too.
const ENTRY_SESSIONS_MAX: usize = 128;
const ENTRY_EVERY: Duration = Duration::from_millis(50);
/// Pause before a report is retried.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Accepts ended sessions.
pub struct EndedSessions {
    numbers: mpsc::Sender<u64>,
    dropped: IntCounter,
}

impl EndedSessions {
    /// Returns the receiving end for [`run_reporter`], too.
    pub fn new() -> (EndedSessions, mpsc::Receiver<u64>) {
        let (numbers, receiver) = mpsc::channel(WAITING_MAX);
        let ended = EndedSessions {
            numbers,
            dropped: counter(
                "clusterd_session_cleanups_dropped_total",
                "Ends of sessions that were not recorded, because too many waited or the node was stopping.",
            ),
        };
        (ended, receiver)
    }

    pub fn push(&self, number: u64) {
        if self.numbers.try_send(number).is_err() {
            self.dropped.inc();
        }
    }
}

/// Reports sessions to ENV with `propose`, until the sending end is dropped.
pub async fn run_reporter<P>(
    gateway: Gateway,
    mut ended: mpsc::Receiver<u64>,
    clock: std::sync::Arc<dyn Clock>,
    propose: impl Fn(Command) -> P,
) where
    P: Future<Output = Result<(), SqlError>>,
{
    let mut numbers = Vec::new();
    while ended.recv_many(&mut numbers, ENTRY_SESSIONS_MAX).await > 0 {
        let session = |number| Session { gateway, number };
        let command = Command::EndSessions {
            sessions: numbers.drain(..).map(session).collect(),
        };
        // Ending a session twice has no effect, so an unknown outcome can be retried.
        while let Err(error) = propose(command.clone()).await {
            if error.kind() == ErrorKind::ShuttingDown {
                return;
            }
            tracing::debug!(%error, "reporting ended sessions to ENV failed; retrying");
            clock.sleep(RETRY_PAUSE).await;
        }
        clock.sleep(ENTRY_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;
    use repr::{NodeId, SqlState};
    use std::collections::VecDeque;
    use std::sync::Arc;

    const GATEWAY: Gateway = Gateway {
        node: NodeId(1),
        incarnation: 1,
    };

    /// The proposals, in order. The first proposals fail with the SQLSTATEs in `failures`.
    async fn told(
        ended: EndedSessions,
        receiver: mpsc::Receiver<u64>,
        failures: &[SqlState],
    ) -> Vec<Vec<u64>> {
        drop(ended);
        let failures: VecDeque<SqlState> = failures.iter().copied().collect();
        let (failures, proposed) = (Mutex::new(failures), Mutex::new(Vec::new()));
        let propose = |command| {
            let Command::EndSessions { sessions } = command else {
                panic!("{command:?}");
            };
            let numbers = sessions.iter().map(|session| session.number).collect();
            proposed.lock().push(numbers);
            let failure = failures.lock().pop_front();
            std::future::ready(match failure {
                Some(sqlstate) => Err(SqlError::new(sqlstate, "no")),
                None => Ok(()),
            })
        };
        run_reporter(GATEWAY, receiver, Arc::new(Skipping), propose).await;
        proposed.into_inner()
    }

    /// A clock on which every sleep ends immediately.
    struct Skipping;

    impl Clock for Skipping {
        fn wall_us(&self) -> u64 {
            0
        }

        fn now(&self) -> host::Instant {
            host::Instant::default()
        }

        fn sleep(&self, _: Duration) -> host::BoxFuture<'static, ()> {
            Box::pin(std::future::ready(()))
        }
    }

    #[tokio::test]
    async fn many_share_an_entry_and_an_outage_loses_none() {
        let (ended, receiver) = EndedSessions::new();
        (0..200).for_each(|number| ended.push(number));
        let first: Vec<u64> = (0..128).collect();
        let second: Vec<u64> = (128..200).collect();
        let proposed = told(
            ended,
            receiver,
            &[
                SqlState::CANNOT_CONNECT_NOW,
                SqlState::TRANSACTION_RESOLUTION_UNKNOWN,
            ],
        )
        .await;
        assert_eq!(proposed, [first.clone(), first.clone(), first, second]);
    }

    #[tokio::test]
    async fn those_who_wait_are_bounded_and_a_stop_ends_it() {
        let (ended, receiver) = EndedSessions::new();
        let before = ended.dropped.get();
        (0..WAITING_MAX as u64 + 3).for_each(|number| ended.push(number));
        assert_eq!(ended.dropped.get() - before, 3);
        assert_eq!(
            told(ended, receiver, &[SqlState::ADMIN_SHUTDOWN])
                .await
                .len(),
            1
        );
    }
}
