//! The hash of a state: equal on all nodes at the same index, whatever the layout of their batches.
//!
//! It is a chain over the effects of each entry: its index, its time, its outcomes, the contents of
//! the shards that it changed (a sum of row hashes, which does not depend on order or layout) and,
//! for entries that change other things, the entry itself.
//!
//! Nodes of different releases compare these hashes. Outcomes are hashed with their texts, so the
//! reasons in [`Outcome::Invalid`] must not be reworded.

use std::collections::BTreeSet;

use repr::ShardId;
use serde::Serialize;
use xxhash_rust::xxh3::Xxh3;

use super::State;
use crate::command::{Command, Outcome};

const DIGEST_VERSION: u8 = 1;

impl State {
    /// The hash of everything applied so far.
    pub fn hash(&self) -> u64 {
        self.chain
    }

    pub(super) fn chain(
        &mut self,
        command: &Command,
        outcomes: &[Outcome],
        touched: &BTreeSet<ShardId>,
    ) {
        let mut hasher = Xxh3::new();
        for number in [
            self.chain,
            self.applied,
            self.last_ts,
            self.read_floor,
            self.stored_bytes,
        ] {
            hasher.update(&number.to_le_bytes());
        }
        match (command, outcomes) {
            // This is only a warning to the proposer; it changes nothing.
            (
                Command::Stage { .. } | Command::StageDeletes { .. },
                [Outcome::UniqueViolation { .. }],
            ) => digest::<[Outcome]>(&mut hasher, &[]),
            _ => digest(&mut hasher, outcomes),
        }
        match command {
            Command::Batch(batch) => batch
                .txns
                .iter()
                .for_each(|txn| digest(&mut hasher, &txn.catalog_ops)),
            Command::Stage { token, number, .. } | Command::StageDeletes { token, number, .. } => {
                digest(&mut hasher, &(token, number))
            }
            Command::Init { .. }
            | Command::Close { .. }
            | Command::Holds { .. }
            | Command::Lease { .. }
            | Command::ExpireLease { .. }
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
            | Command::Keys(_) => digest(&mut hasher, command),
        }
        for id in touched {
            let content = self.shards.get(id).map_or([0; 3], |shard| {
                [shard.content(), shard.rows(), shard.last_write()]
            });
            content
                .iter()
                .for_each(|number| hasher.update(&number.to_le_bytes()));
        }
        self.chain = hasher.digest();
    }
}

fn digest<T: Serialize + ?Sized>(hasher: &mut Xxh3, value: &T) {
    hasher.update(&repr::codec::encode(DIGEST_VERSION, value));
}
