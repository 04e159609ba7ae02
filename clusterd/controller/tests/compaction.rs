//! Model checking: no interleaving lets a read see compacted history.
//!
//! A transaction reads at one timestamp, under a lease in ENV's state. A CLUSTER's group has two
//! successive leaders and three replicas of one dataflow. Time advances until two compactions are
//! possible, the second of which removes the transaction's timestamp. The first leader does not
//! notice that it was deposed: it continues to send commands, and to read from replicas for
//! clients. Replicas restart and forget which leader they followed.
//!
//! Where the parts are in the code:
//! * [`Env`]: the read floor and leases in `raft/state/src/state/holds.rs`, and in snapshots by
//!   `snapshot.rs` beside it;
//! * [`Leader`]: grants and the hold table in `clusterd/controller/src/{grants,holds,log}.rs`;
//!   `clusterd/node/src/lead/driver.rs` passes it the leases;
//! * [`Replica`]: epoch and since in `clusterd/compute/src/worker/{commands,peeks}.rs` and
//!   `traces.rs`. Gateways also read from a replica without asking the leader: see
//!   `clusterd/node/src/lead/local_cluster.rs`.
//!
//! Not modelled: Raft (an entry is committed or not, and a leader's proposals end with its term),
//! rows and uppers, peeks that wait at a replica, and holds on the dataflow's inputs. The network
//! is worse than a real one: any message that could have been sent may arrive at any later time, in
//! any order, repeatedly, or never.

use std::collections::BTreeSet;

use stateright::{Checker, HasDiscoveries, Model, Property};

type Timestamp = u8;
/// A term of the CLUSTER's group; the first is 0. Each has one leader.
type Term = usize;

const TERMS: usize = 2;
const REPLICAS: usize = 3;
/// The transaction's timestamp: the last one when it began.
const READ_TS: Timestamp = 1;
const READ_WINDOW: Timestamp = 1;
/// Allows replicas to compact to 1, where the transaction's timestamp is still readable, and to 2,
/// where it is not.
const LAST_TS_MAX: Timestamp = 3;

const RIGHT_ROWS: &str = "rows come only from a replica that can still be read at the timestamp";
const FENCED: &str = "a replica that obeys a leader acts on no order of an earlier one";
const GRANTED: &str = "replicas compact only as far as a committed grant";
const HELD: &str = "nothing compacts beyond a timestamp that is held";

/// A missing mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// Replicas do not check since before they answer (H7).
    SinceUnchecked,
    /// Replicas do not compare epochs (H9).
    EpochUnchecked,
    /// Compaction is allowed as soon as its grant is proposed (H16).
    GrantUncommitted,
    /// A snapshot of ENV's state leaves the lease out (H17).
    LeaseNotInSnapshot,
}

/// ENV's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Env {
    last_ts: Timestamp,
    /// History is kept from here on. Never goes back.
    read_floor: Timestamp,
    /// Whether the gateway has a lease at [`READ_TS`].
    leased: bool,
}

impl Env {
    /// The time up to which the read window and the lease allow compaction.
    fn limit(self) -> Timestamp {
        let window = self.last_ts - READ_WINDOW;
        if self.leased {
            window.min(READ_TS)
        } else {
            window
        }
    }

    /// The state after an entry.
    fn apply(mut self, last_ts: Timestamp, leased: bool) -> Env {
        (self.last_ts, self.leased) = (last_ts, leased);
        self.read_floor = self.read_floor.max(self.limit());
        self
    }

    /// The state of a node that has received a snapshot.
    fn restored(self, bug: Option<Bug>) -> Env {
        let leased = self.leased && bug != Some(Bug::LeaseNotInSnapshot);
        Env { leased, ..self }
    }
}

/// A leader of the CLUSTER. Before its election it only follows ENV.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Leader {
    /// [`Env::limit`] of the state that its node has applied.
    limit: Timestamp,
    /// The highest grant committed before the end of its term.
    granted: Timestamp,
    /// The highest grant that it has proposed. It refuses reads before that.
    frontier: Timestamp,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Replica {
    /// The latest leader that it has heard from; `None`: it has just started and has no data.
    epoch: Option<Term>,
    since: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Command {
    /// Followed by an order to build the dataflow as of this grant, where it is missing.
    Hello(Timestamp),
    AllowCompaction(Timestamp),
}

impl Replica {
    fn obey(&mut self, leader: Term, command: Command, bug: Option<Bug>) {
        if self.epoch > Some(leader) && bug != Some(Bug::EpochUnchecked) {
            return;
        }
        match command {
            Command::Hello(granted) => {
                if self.epoch.is_none() {
                    self.since = granted;
                }
                self.epoch = self.epoch.max(Some(leader));
            }
            // Commands from a leader without a Hello are ignored.
            Command::AllowCompaction(_) if self.epoch < Some(leader) => {}
            Command::AllowCompaction(frontier) => self.since = self.since.max(frontier),
        }
    }
}

/// The state of the transaction's read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Read {
    #[default]
    Idle,
    /// A leader has been asked, and holds the timestamp in its memory.
    Asked(Term),
    /// Rows have been returned by a replica that was in this state.
    Answered(Replica),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    env: Env,
    /// Term of the current leader.
    term: Term,
    leaders: [Leader; TERMS],
    replicas: [Replica; REPLICAS],
    read: Read,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// ENV commits an entry at the next timestamp.
    MoveTime,
    TakeLease,
    /// Ended by the gateway, or expired; in the latter case the transaction continues to read.
    EndLease,
    /// A leader's node applies ENV's log.
    Follow(Term),
    /// A leader's node has fallen behind and receives a snapshot of ENV's state.
    Install(Term),
    Elect,
    /// A leader releases history that no reader needs, and proposes that as a grant.
    Propose(Term),
    /// Commits a grant that the current leader has proposed.
    Commit(Timestamp),
    Deliver {
        leader: Term,
        replica: usize,
        command: Command,
    },
    Restart(usize),
    /// Asks a leader to read.
    Ask(Term),
    /// The client no longer waits, so the hold ends.
    Cancel,
    /// Reads from a replica: through the leader that was asked, otherwise directly.
    Peek(usize),
}

impl State {
    /// Whether history at [`READ_TS`] is promised to the reader, by ENV or by the current leader.
    /// Holds of an earlier leader are covered only by ENV's promise.
    fn is_held(&self) -> bool {
        self.env.read_floor <= READ_TS || self.read == Read::Asked(self.term)
    }

    /// The since of the replica that has compacted furthest.
    fn compacted_to(&self) -> Timestamp {
        let sinces = self.replicas.iter().map(|replica| replica.since);
        sinces.max().unwrap_or(0)
    }

    /// The replica that returned rows, if any.
    fn source(&self) -> Option<Replica> {
        match self.read {
            Read::Idle | Read::Asked(_) => None,
            Read::Answered(replica) => Some(replica),
        }
    }

    /// The next leader has applied every grant that was committed before.
    fn elect(&mut self) {
        let granted = self.leaders[self.term].granted;
        self.term += 1;
        let leader = &mut self.leaders[self.term];
        (leader.granted, leader.frontier) = (granted, granted);
    }

    fn propose(&mut self, term: Term) {
        let leader = &mut self.leaders[term];
        let limit = if self.read == Read::Asked(term) {
            leader.limit.min(READ_TS)
        } else {
            leader.limit
        };
        leader.frontier = leader.frontier.max(limit);
    }

    fn peek(&mut self, replica: usize, bug: Option<Bug>) {
        let replica = self.replicas[replica];
        let accepted = match self.read {
            Read::Idle => replica.epoch.is_some(),
            Read::Asked(leader) => replica.epoch == Some(leader),
            Read::Answered(_) => false,
        };
        if accepted && (replica.since <= READ_TS || bug == Some(Bug::SinceUnchecked)) {
            self.read = Read::Answered(replica);
        }
    }

    /// Commands to compact from the first leader that may still reach replicas which follow the
    /// second one.
    fn late_orders(&self) -> impl Iterator<Item = Action> {
        let frontier = self.leaders[0].granted;
        let replicas = self.replicas.iter().enumerate();
        let has_moved_on = move |of: &Replica| of.epoch > Some(0) && of.since < frontier;
        let late = replicas.filter(move |(_, replica)| has_moved_on(replica));
        late.map(move |(replica, _)| Action::Deliver {
            leader: 0,
            replica,
            command: Command::AllowCompaction(frontier),
        })
    }
}

/// The design, complete or without one of its mechanisms.
struct Design {
    bug: Option<Bug>,
}

impl Design {
    /// All commands that a leader may have sent by now.
    fn commands(&self, leader: Leader) -> impl Iterator<Item = Command> {
        let allowed = if self.bug == Some(Bug::GrantUncommitted) {
            leader.frontier
        } else {
            leader.granted
        };
        let compactions = (1..=allowed).map(Command::AllowCompaction);
        compactions.chain([Command::Hello(leader.granted)])
    }

    fn refuses(&self, state: &State, order: Action) -> bool {
        self.next_state(state, order).is_none()
    }
}

impl Model for Design {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut state = State::default();
        state.env.last_ts = READ_TS;
        vec![state]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        // Stop here: an answer changes nothing else, so the states after it are also reached
        // without it.
        if state.source().is_some() {
            return;
        }
        actions.extend([Action::TakeLease, Action::EndLease, Action::Cancel]);
        actions.extend((state.env.last_ts < LAST_TS_MAX).then_some(Action::MoveTime));
        actions.extend((state.term + 1 < TERMS).then_some(Action::Elect));
        actions.extend((0..TERMS).flat_map(|node| [Action::Follow(node), Action::Install(node)]));
        let in_office = state.leaders[state.term];
        actions.extend((in_office.granted + 1..=in_office.frontier).map(Action::Commit));
        for (leader, knows) in state.leaders.into_iter().enumerate().take(state.term + 1) {
            actions.push(Action::Propose(leader));
            let holds = state.read == Read::Idle && knows.frontier <= READ_TS;
            actions.extend(holds.then_some(Action::Ask(leader)));
            for command in self.commands(knows) {
                actions.extend((0..REPLICAS).map(|replica| Action::Deliver {
                    leader,
                    replica,
                    command,
                }));
            }
        }
        actions.extend((0..REPLICAS).flat_map(|at| [Action::Restart(at), Action::Peek(at)]));
    }

    /// Refused actions do not change the state.
    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut next = state.clone();
        let env = state.env;
        match action {
            Action::MoveTime => next.env = env.apply(env.last_ts + 1, env.leased),
            Action::TakeLease => next.env = env.apply(env.last_ts, true),
            Action::EndLease => next.env = env.apply(env.last_ts, false),
            Action::Follow(node) => next.leaders[node].limit = env.limit(),
            Action::Install(node) => next.leaders[node].limit = env.restored(self.bug).limit(),
            Action::Elect => next.elect(),
            Action::Propose(leader) => next.propose(leader),
            Action::Commit(grant) => next.leaders[state.term].granted = grant,
            Action::Deliver {
                leader,
                replica,
                command,
            } => next.replicas[replica].obey(leader, command, self.bug),
            Action::Restart(replica) => next.replicas[replica] = Replica::default(),
            Action::Ask(leader) => next.read = Read::Asked(leader),
            Action::Cancel => next.read = Read::Idle,
            Action::Peek(replica) => next.peek(replica, self.bug),
        }
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Design>> {
        vec![
            Property::always(RIGHT_ROWS, |_, state: &State| {
                let source = state.source();
                source.is_none_or(|replica| replica.since <= READ_TS)
            }),
            Property::always(FENCED, |design: &Design, state: &State| {
                state.late_orders().all(|late| design.refuses(state, late))
            }),
            Property::always(GRANTED, |_, state: &State| {
                state.compacted_to() <= state.leaders[state.term].granted
            }),
            Property::always(HELD, |_, state: &State| {
                !state.is_held() || state.compacted_to() <= READ_TS
            }),
            Property::sometimes("all replicas compact twice", |_, state: &State| {
                let last = LAST_TS_MAX - READ_WINDOW;
                state.replicas.iter().all(|replica| replica.since == last)
            }),
            Property::sometimes("rows come after a change of leaders", |_, state: &State| {
                let source = state.source();
                source.is_some_and(|replica| replica.epoch > Some(0))
            }),
            Property::sometimes(
                "a late order is refused",
                |design: &Design, state: &State| {
                    state.late_orders().any(|late| design.refuses(state, late))
                },
            ),
        ]
    }
}

/// Checks that the property is violated without the mechanism.
fn assert_breaks(bug: Bug, property: &'static str) {
    let found = HasDiscoveries::AnyOf(BTreeSet::from([property]));
    let design = Design { bug: Some(bug) };
    let checker = design.checker().finish_when(found).spawn_bfs().join();
    checker.assert_any_discovery(property);
}

/// There are 92,220 states. Far fewer would mean that some actions have become impossible.
#[test]
fn no_interleaving_shows_compacted_history() {
    let checker = Design { bug: None }.checker().spawn_bfs().join();
    checker.assert_properties();
    let states = checker.unique_state_count();
    assert!(states > 80_000, "only {states} states were reached");
}

/// A read that bypasses the leader has no other protection once its lease is lost.
#[test]
fn without_the_check_of_since_rows_are_wrong() {
    assert_breaks(Bug::SinceUnchecked, RIGHT_ROWS);
}

/// Late commands to compact do no harm, because their grants were committed before the next
/// leader's term. Epochs protect against commands that are not modelled: an earlier leader would
/// drop dataflows created since, and build dropped ones.
#[test]
fn without_epochs_an_earlier_leader_is_obeyed() {
    assert_breaks(Bug::EpochUnchecked, FENCED);
    let bug = Some(Bug::EpochUnchecked);
    let checker = Design { bug }.checker().spawn_bfs().join();
    checker.assert_no_discovery(HELD);
    checker.assert_no_discovery(GRANTED);
}

/// The next leader does not know of the grant, and acquires holds at times that replicas have
/// compacted. Its readers get an error, because replicas still check since.
#[test]
fn without_a_committed_grant_the_next_leader_promises_too_much() {
    assert_breaks(Bug::GrantUncommitted, GRANTED);
    assert_breaks(Bug::GrantUncommitted, HELD);
}

/// Here, too, the reader gets an error, not wrong rows.
#[test]
fn without_leases_in_snapshots_history_ends_under_a_reader() {
    assert_breaks(Bug::LeaseNotInSnapshot, HELD);
}
