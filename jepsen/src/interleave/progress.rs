//! The rules against needless failures and waits. A server that aborted every transaction would be
//! serializable.

use super::case::{Case, Expectation};
use super::finding::{Finding, Rule};
use super::history::{Event, History};
use super::locks::Lock;
use super::session::{DEADLOCK_DETECTED, SERIALIZATION_FAILURE, Scope};
use super::step::{Kind, QueueRead, Step};

pub fn judge(case: &Case, history: &History) -> Option<Finding> {
    let transactions = history.transactions();
    // Each event, after the earlier ones of its transaction.
    let prefixes: Vec<&[&Event]> = (transactions.iter())
        .flat_map(|events| (1..=events.len()).map(|length| &events[..length]))
        .collect();
    let broken = prefixes.iter().find_map(|prefix| {
        let (event, earlier) = prefix.split_last()?;
        let rule = match event.outcome.state() {
            Some(SERIALIZATION_FAILURE) if is_conflict_free(case, event, earlier) => {
                Rule::NoNeedlessConflict
            }
            Some(DEADLOCK_DETECTED) if !may_deadlock(case, event, &prefixes) => {
                Rule::NoFalseDeadlock
            }
            _ if event.waited && case.step(event.id).kind() == Kind::PlainRead => {
                Rule::ReadersNeverWait
            }
            _ => return None,
        };
        let detail = format!("{}'s `{}`", event.session_name(), event.statement.text);
        Some(Finding::new(rule, detail))
    });
    let mut expectations = case.expectations().iter();
    broken.or_else(|| expectations.find_map(|expectation| unmet(case, history, expectation)))
}

/// Whether a statement must not get 40001: the server repeats single statements, and locks cover
/// the reads of queues, of updates by key, and of a migration that is the only one.
fn is_conflict_free(case: &Case, event: &Event, earlier: &[&Event]) -> bool {
    let has_ddl = |steps: &&Vec<Step>| steps.iter().any(|s| s.kind() == Kind::Ddl);
    let migrations = case.sessions().iter().filter(has_ddl).count();
    let competes = migrations > 1 && has_ddl(&&case.sessions()[event.id.session]);
    let was_conflict_free = |e: &&Event| case.step(e.id).was_conflict_free(&e.outcome);
    let adds_to_queue = |query: &&Event| match case.step(query.id).queue_read() {
        QueueRead::Limit { table, .. } => {
            earlier.iter().any(|e| case.step(e.id).may_add_key(table))
        }
        QueueRead::Never | QueueRead::SkipLocked => false,
    };
    let is_unsettled = event.statement.scope == Scope::End && earlier.iter().any(adds_to_queue);
    event.statement.scope == Scope::Single
        || (!competes
            && !is_unsettled
            && case.step(event.id).may_be_conflict_free()
            && earlier.iter().all(was_conflict_free))
}

/// Whether the statements that ran beside `victim` can form a cycle with it.
fn may_deadlock(case: &Case, victim: &Event, prefixes: &[&[&Event]]) -> bool {
    let mut waits = Vec::new();
    for (event, earlier) in prefixes.iter().filter_map(|prefix| prefix.split_last()) {
        if event.overlaps(victim) {
            waits.extend(possible_waits(case, event, earlier));
        }
    }
    let mut starts = waits.iter().filter(|w| w.session == victim.id.session);
    starts.any(|start| closes_cycle(&[start], &waits))
}

/// A session that waits for one lock while it holds others.
struct Wait {
    session: usize,
    wanted: Lock,
    held: Vec<Lock>,
}

impl Wait {
    /// Earlier waiters do not count: the server must reorder a queue if that avoids a deadlock.
    fn is_blocked_by(&self, other: &Wait) -> bool {
        let conflicts = |held: &Lock| held.conflicts_with(self.wanted);
        self.session != other.session && other.held.iter().any(conflicts)
    }
}

fn possible_waits(case: &Case, event: &Event, earlier: &[&Event]) -> Vec<Wait> {
    // Undone steps count too: ROLLBACK TO keeps the locks of locking clauses.
    let locks_of = |event: &&Event| case.step(event.id).locks().iter().copied();
    let kept: Vec<Lock> = earlier.iter().flat_map(locks_of).collect();
    // The keys of a plain INSERT are locked at COMMIT.
    let requested = match event.statement.scope {
        Scope::End => &kept,
        Scope::Single | Scope::Block | Scope::Savepoint | Scope::Undone => {
            case.step(event.id).locks()
        }
    };
    let wait = |&wanted: &Lock| {
        let granted = (requested.iter()).filter(|lock| **lock != wanted || lock.is_divisible());
        Wait {
            session: event.id.session,
            wanted,
            held: kept.iter().chain(granted).copied().collect(),
        }
    };
    requested.iter().map(wait).collect()
}

/// Whether a chain of waits, each blocked by the next, can be continued back to its first.
fn closes_cycle(chain: &[&Wait], waits: &[Wait]) -> bool {
    let last = chain[chain.len() - 1];
    let is_new = |next: &&Wait| chain.iter().all(|wait| wait.session != next.session);
    let continues =
        |next: &Wait| last.is_blocked_by(next) && closes_cycle(&[chain, &[next]].concat(), waits);
    last.is_blocked_by(chain[0]) || waits.iter().filter(is_new).any(continues)
}

fn unmet(case: &Case, history: &History, expectation: &Expectation) -> Option<Finding> {
    let states = || history.events().iter().filter_map(|e| e.outcome.state());
    let text = |id| case.step(id).statement(0).text;
    let (is_met, demand) = match *expectation {
        Expectation::Waits(id) => (
            history.event(id).is_some_and(|event| event.waited),
            format!("`{}` must wait", text(id)),
        ),
        Expectation::Gives(id, summary) => (
            (history.event(id)).is_some_and(|event| event.outcome.summary() == summary),
            format!("`{}` must give {summary}", text(id)),
        ),
        Expectation::AllCommit => (
            states().count() == 0,
            "all transactions must commit".to_owned(),
        ),
        Expectation::OneConflict => (
            states().filter(|s| *s == SERIALIZATION_FAILURE).count() == 1,
            "one transaction must get 40001".to_owned(),
        ),
    };
    (!is_met).then(|| Finding::new(Rule::Expectation, demand))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interleave::case::StepId;
    use crate::interleave::history::Ending;
    use crate::interleave::locks::{RowMode, Rows};
    use crate::interleave::session::Outcome;
    use crate::interleave::themes::COUNTERS;

    fn lock(key: u32, mode: RowMode) -> Step {
        Step::new("").locking("counter", Rows::Key(key), mode)
    }

    /// Each session takes its first lock. Then B waits for its second one, and A gets 40P01.
    fn broken_rule(a: [Step; 2], b: [Step; 2]) -> Option<Rule> {
        let steps = |steps: [Step; 2]| steps.into_iter().chain([Step::commit()]).collect();
        let case = Case::new(String::new(), &COUNTERS, vec![steps(a), steps(b)]);
        let event = |session, position, sent, answered| {
            let id = StepId { session, position };
            let outcome = match (session, position) {
                (0, 1) => Outcome::Failed {
                    state: DEADLOCK_DETECTED.to_owned(),
                    message: String::new(),
                },
                _ => Outcome::Done {
                    rows: None,
                    count: 1,
                    notices: Vec::new(),
                },
            };
            Event {
                id,
                statement: case.step(id).statement(0),
                last: 0,
                sent,
                answered,
                waited: (session, position) == (1, 1),
                outcome,
            }
        };
        let events = vec![
            event(0, 0, 1, 2),
            event(1, 0, 3, 4),
            event(0, 1, 6, 7),
            event(1, 1, 5, 8),
            event(1, 2, 9, 10),
        ];
        let history = History::new(events, Ending::Hung(Vec::new()));
        judge(&case, &history).map(|finding| finding.rule())
    }

    #[test]
    fn opposite_orders_and_two_upgrades_may_deadlock() {
        let update = |key| lock(key, RowMode::Update);
        let upgrade = || [lock(1, RowMode::Share), update(1)];
        let opposite = broken_rule([update(1), update(2)], [update(2), update(1)]);
        assert_eq!((opposite, broken_rule(upgrade(), upgrade())), (None, None));
    }

    #[test]
    fn an_upgrade_in_front_of_a_waiter_must_not_deadlock() {
        let holder = [lock(1, RowMode::KeyShare), lock(1, RowMode::NoKeyUpdate)];
        let waiter = [lock(2, RowMode::Update), lock(1, RowMode::Update)];
        assert_eq!(broken_rule(holder, waiter), Some(Rule::NoFalseDeadlock));
    }
}
