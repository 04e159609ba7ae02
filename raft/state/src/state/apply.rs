//! Applying one log entry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fault_injection::Bug;
use repr::{ShardId, Timestamp};
use table_engine::shard::{Batch as Updates, Layout};

use super::stage::Deleted;
use super::{Applied, Changes, Signal, State};
use crate::command::{Batch, Command, Outcome};
use crate::node::ProcessNodes;
use catalog::session::{Gateway, Session};

/// Timestamps stay below this, so that sums of them cannot overflow. Later clock values are
/// ignored.
pub(super) const TIMESTAMP_MAX: Timestamp = i64::MAX as Timestamp;

/// What an entry has changed so far.
#[derive(Default)]
pub(super) struct Effects {
    pub(super) writes: Vec<(ShardId, Arc<Updates>)>,
    pub(super) layouts: BTreeMap<ShardId, Layout>,
    pub(super) segments: Vec<(ShardId, table_engine::table::Segment)>,
    pub(super) parts: Vec<Arc<parts::Part>>,
    pub(super) touched: BTreeSet<ShardId>,
    pub(super) catalog_changed: bool,
    pub(super) signals: Vec<Signal>,
    ts: Option<Timestamp>,
}

impl State {
    /// Applies the entry at `index`. Never fails: whatever the command contains, the result is an
    /// outcome.
    ///
    /// # Panics
    /// If the index does not rise: the log is broken, and the node must stop.
    pub fn apply(&mut self, index: u64, command: &Command) -> Applied {
        self.advance(index);
        let mut effects = Effects::default();
        let members = self.members.clone();
        let catalog = self.catalog.version;
        let (last_ts, read_floor) = (self.last_ts, self.read_floor);
        let outcomes = if self.initialized() || matches!(command, Command::Init { .. }) {
            self.dispatch(command, &mut effects)
        } else {
            refused(command, "the environment is not initialized")
        };
        self.locks.grant(index, &mut effects.signals);
        self.read_floor = self.read_floor.max(self.holds.read_floor_max(self.last_ts));
        assert_eq!(
            self.applied, index,
            "a command does not change the applied index"
        );
        assert!(
            self.read_floor >= read_floor,
            "the read floor never decreases"
        );
        // Not checked in releases: a snapshot can hold a timestamp that overflows.
        debug_assert!(self.last_ts >= last_ts, "timestamps never decrease");
        debug_assert!(
            effects
                .ts
                .is_none_or(|ts| last_ts < ts && ts <= self.last_ts),
            "an entry writes at or after the old upper, and before the new one"
        );
        self.chain(command, &outcomes, &effects.touched);
        let changes = Changes {
            index,
            ts: effects.ts,
            upper: self.upper(),
            writes: effects.writes,
            segments: effects.segments,
            parts: effects.parts,
            layouts: effects.layouts,
            catalog_changed: effects.catalog_changed || self.catalog.version != catalog,
            nodes_changed: !Arc::ptr_eq(&members, &self.members),
            signals: effects.signals,
        };
        Applied {
            outcomes,
            changes: Arc::new(changes),
        }
    }

    fn dispatch(&mut self, command: &Command, effects: &mut Effects) -> Vec<Outcome> {
        match command {
            Command::Init { .. } if self.initialized() => {
                return refused(command, "the environment is initialized already");
            }
            Command::Init { environment: 0, .. } => {
                return refused(command, "an environment's id is not zero");
            }
            Command::Init {
                environment,
                generation,
                wall_us,
                superusers,
            } => {
                effects.ts = Some(self.next_ts(*wall_us));
                effects.catalog_changed = true;
                self.init(*environment, *generation, superusers, self.applied);
            }
            Command::Batch(batch) => return self.batch(batch, effects),
            Command::Close { wall_us } => {
                if (self.last_ts..TIMESTAMP_MAX).contains(wall_us) {
                    self.last_ts = *wall_us;
                }
            }
            Command::Holds {
                cluster,
                incarnation,
                frontiers,
            } => self.holds.raise(*cluster, *incarnation, frontiers),
            Command::Lease { gateway, oldest } => {
                self.holds.set_lease(&self.sessions, *gateway, *oldest)
            }
            Command::ExpireLease { gateway } => {
                self.holds.set_lease(&self.sessions, *gateway, None)
            }
            Command::Stage {
                token,
                number,
                writes,
            } => {
                let outcome = self.stages.stage(
                    token,
                    *number,
                    writes,
                    &self.sessions,
                    &self.shards,
                    self.catalog.level,
                );
                return outcome.into_iter().collect();
            }
            Command::StageDeletes {
                token,
                number,
                shard,
                at,
                first,
                runs,
            } => {
                let deleted = Deleted {
                    shard: *shard,
                    at: *at,
                    first: first.as_ref(),
                    runs,
                };
                let outcome = self.stage_deletes(token, *number, &deleted);
                return outcome.into_iter().collect();
            }
            Command::ReserveNumbers { sequence, wanted } => {
                return vec![self.reserve_numbers(*sequence, *wanted)];
            }
            Command::ReturnNumbers {
                sequence,
                reserved_at,
                position,
            } => self.return_numbers(*sequence, *reserved_at, *position),
            Command::EndLocks { gateway } => {
                let lost = self.locks.end_gateways(|owner| owner == gateway);
                effects
                    .signals
                    .extend(lost.into_iter().map(Signal::LocksLost));
            }
            Command::EndSession { session } => self.end_sessions(&[*session]),
            Command::EndSessions { sessions } => self.end_sessions(sessions),
            Command::GatewayStarted { gateway } => self.end_gateways_before(*gateway),
            Command::Authority(authority) => self.members.set_authority(authority),
            Command::ServerAuthority(authority) => self.members.set_server_authority(authority),
            Command::Parts(op) => {
                let applied = self.part_op(op).map(|named| effects.parts = named);
                return vec![
                    applied
                        .err()
                        .unwrap_or(Outcome::Committed { ts: self.last_ts }),
                ];
            }
            Command::Node(op) => return vec![self.node_op(op)],
            Command::Keys(op) => return vec![self.key_op(op)],
            Command::Place { cluster, placement } => {
                self.place(*cluster, placement, &ProcessNodes::new())
            }
            Command::PlaceProcesses {
                cluster,
                placement,
                processes,
            } => self.place(*cluster, placement, processes),
            Command::Dismiss { cluster, replicas } => {
                self.members.dismiss(&self.catalog, *cluster, replicas)
            }
            Command::Level(level) if *level > self.members.level_of_members() => {
                return refused(command, "a node runs an older release");
            }
            Command::Level(level) => {
                if *level > self.catalog.level {
                    self.raise_level(*level);
                    effects.catalog_changed = true;
                }
            }
        }
        vec![]
    }

    fn end_sessions(&mut self, sessions: &[Session]) {
        for session in sessions {
            self.stages.drop_session(session);
            self.locks.end_session(session);
            self.sessions.end(*session, self.applied);
        }
        self.drop_temporary(|session| sessions.contains(session));
        self.drop_replacements(|session| sessions.contains(session));
    }

    /// Ends everything that earlier incarnations of a gateway have left: sessions with their
    /// attempts, locks, temporary objects, staged chunks and leases.
    pub(super) fn end_gateways_before(&mut self, gateway: Gateway) {
        self.sessions.gateway_started(gateway);
        self.holds.end_older_leases(gateway);
        self.locks.end_gateways(|owner| {
            owner.node == gateway.node && owner.incarnation < gateway.incarnation
        });
        self.stages.drop_older(gateway);
        let is_older = |session: &Session| {
            let Gateway { node, incarnation } = session.gateway;
            node == gateway.node && incarnation < gateway.incarnation
        };
        self.drop_temporary(is_older);
        self.drop_replacements(is_older);
    }

    fn batch(&mut self, batch: &Batch, effects: &mut Effects) -> Vec<Outcome> {
        let ts = self.next_ts(batch.wall_us);
        effects.ts = Some(ts);
        let mut outcomes: Vec<Outcome> = if Bug::UnorderedEntry.is_active() {
            self.in_hash_order(batch, ts, effects)
        } else {
            let outcomes = batch.txns.iter().map(|txn| self.txn(txn, ts, effects));
            outcomes.collect()
        };
        if Bug::EntrySharesFirstOutcome.is_active()
            && let Some(first) = outcomes.first().cloned()
        {
            outcomes.fill(first);
        }
        assert_eq!(
            outcomes.len(),
            batch.txns.len(),
            "each transaction has one outcome"
        );
        outcomes
    }

    /// The planted bug `h20`: each node executes the transactions of an entry in a different order.
    #[expect(clippy::disallowed_types, reason = "this is the bug")]
    fn in_hash_order(
        &mut self,
        batch: &Batch,
        ts: Timestamp,
        effects: &mut Effects,
    ) -> Vec<Outcome> {
        let txns: std::collections::HashMap<_, _> = batch.txns.iter().enumerate().collect();
        let outcomes = txns
            .into_iter()
            .map(|(at, txn)| (at, self.txn(txn, ts, effects)));
        let by_place: BTreeMap<_, _> = outcomes.collect();
        by_place.into_values().collect()
    }

    /// Assigns the next timestamp: greater than all before, and not before the proposer's clock.
    pub(super) fn next_ts(&mut self, wall_us: u64) -> Timestamp {
        let wall_us = if wall_us < TIMESTAMP_MAX { wall_us } else { 0 };
        self.last_ts = wall_us.max(self.last_ts + 1);
        self.last_ts
    }
}

/// The outcomes of a command that cannot be applied.
fn refused(command: &Command, reason: &str) -> Vec<Outcome> {
    let outcome = Outcome::Invalid {
        reason: reason.to_owned(),
    };
    match command {
        Command::Batch(batch) => vec![outcome; batch.txns.len()],
        Command::Init { .. }
        | Command::Close { .. }
        | Command::Holds { .. }
        | Command::Lease { .. }
        | Command::ExpireLease { .. }
        | Command::Stage { .. }
        | Command::StageDeletes { .. }
        | Command::EndSession { .. }
        | Command::EndSessions { .. }
        | Command::GatewayStarted { .. }
        | Command::Authority(_)
        | Command::Node(_)
        | Command::Place { .. }
        | Command::PlaceProcesses { .. }
        | Command::Dismiss { .. }
        | Command::Level(_)
        | Command::ReserveNumbers { .. }
        | Command::ReturnNumbers { .. }
        | Command::EndLocks { .. }
        | Command::ServerAuthority(_)
        | Command::Parts(_)
        | Command::Keys(_) => vec![outcome],
    }
}
