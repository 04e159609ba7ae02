//! Decides when founders may form an environment. It uses no clock, network or disk.
//!
//! Each founder collects the other founders that it has met; all of them have proven to know the
//! token. Once it has met exactly as many as are expected, and each of them reports to have met the
//! same ones, it *agrees* to this set: durably, and for good. The founder with the smallest key
//! creates the environment when all others have reported that they agree to its set. Since each
//! node agrees to one set only, two sets that become environments share no node: if a partition
//! splits the founders, no node ends up in two environments.

use crate::apart::ClockOffset;
use crate::wire::{Founder, FounderHello};
use host::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// A founder that was silent for longer counts as gone, as long as nothing is agreed.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(5);
/// Founders that are remembered. Beyond that the oldest are forgotten, since there are too many
/// anyway.
const MET_MAX: usize = 64;

type Key = Vec<u8>;

/// This node's view of the other founders.
pub(crate) struct Formation {
    me: Founder,
    process: u64,
    expect: u32,
    others: BTreeMap<Key, OtherFounder>,
    agreed: Option<Vec<Founder>>,
}

struct OtherFounder {
    last_contact: Instant,
    said: FounderHello,
    /// How far its clock is ahead of this node's, if that is too far.
    ahead: Option<ClockOffset>,
}

/// A founder's next action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Wait,
    /// Store this set durably, then call [`Formation::agree`].
    Agree(Vec<Founder>),
    /// All have agreed, and this node creates the environment.
    Found(Vec<Founder>),
    Fail(Failure),
}

/// Why no environment can be formed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Failure {
    #[error(
        "{found} nodes have this token, but --bootstrap-expect is {expect}: {addresses}. Stop those that do not belong, or make a new token for them with clusterd token new"
    )]
    TooMany {
        expect: u32,
        found: usize,
        addresses: String,
    },
    #[error(
        "the node at {address} was started with --bootstrap-expect {theirs}, this one with {ours}: it must be the same on every founder"
    )]
    Expect {
        address: String,
        ours: u32,
        theirs: u32,
    },
    #[error(
        "the node at {address} has agreed to form an environment of {members}, without this node. The token is void for others: once the environment is formed, \
         ask one of its nodes for a token to join it, with clusterd token new --sql-addr"
    )]
    Without { address: String, members: String },
    #[error(
        "this node has agreed to form an environment of {ours}, but the node at {address} of one of {theirs}: nothing can come of either. \
         Nothing was stored yet: empty the data directories of all of them and start them again"
    )]
    Split {
        address: String,
        ours: String,
        theirs: String,
    },
    #[error(
        "this node's clock is {ahead} those of most other founders, at {addresses}. Timestamps follow the clocks, and never go back: set it right, then start this node again"
    )]
    Clock {
        ahead: ClockOffset,
        addresses: String,
    },
    #[error(
        "the node at {address} has the same key as this one: one data directory is a copy of the other. Empty one of them"
    )]
    Copy { address: String },
}

impl Formation {
    /// `agreed`: the set that an earlier start has stored.
    pub(crate) fn new(
        me: Founder,
        process: u64,
        expect: u32,
        agreed: Option<Vec<Founder>>,
    ) -> Formation {
        Formation {
            me,
            process,
            expect,
            others: BTreeMap::new(),
            agreed,
        }
    }

    /// Takes in what a founder with the token has sent. `ahead`: how far its clock is ahead of this
    /// node's, if that is too far.
    pub(crate) fn record_hello(
        &mut self,
        now: Instant,
        said: FounderHello,
        ahead: Option<ClockOffset>,
    ) {
        let address = &said.me.address;
        // A node whose disk was emptied comes back with another key.
        self.others
            .retain(|key, other| *key == said.me.public_key || other.said.me.address != *address);
        if said.me.public_key == self.me.public_key && said.process == self.process {
            return;
        }
        if self.others.len() >= MET_MAX
            && let Some((oldest, _)) = self
                .others
                .iter()
                .min_by_key(|(_, other)| other.last_contact)
        {
            let oldest = oldest.clone();
            self.others.remove(&oldest);
        }
        let key = said.me.public_key.clone();
        let other = OtherFounder {
            last_contact: now,
            said,
            ahead,
        };
        self.others.insert(key, other);
    }

    /// Notes that this set is stored.
    pub(crate) fn agree(&mut self, members: Vec<Founder>) {
        assert!(self.agreed.is_none(), "a node agrees once");
        self.agreed = Some(members);
    }

    /// The message for other founders. `wall_us`: this node's clock.
    pub(crate) fn hello(&self, now: Instant, wall_us: u64) -> FounderHello {
        FounderHello {
            me: self.me.clone(),
            process: self.process,
            expect: self.expect,
            met: self.members(now),
            agreed: self.agreed.is_some(),
            wall_us,
        }
    }

    /// Addresses of other founders beyond those that the user gave.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let of_others = self.others.values().flat_map(|other| &other.said.met);
        let agreed = self.agreed.iter().flatten();
        let all = of_others.chain(agreed).map(|f| f.address.clone());
        all.filter(|address| *address != self.me.address).collect()
    }

    pub(crate) fn step(&self, now: Instant) -> Step {
        if let Some(failure) = self.failure(now) {
            return Step::Fail(failure);
        }
        let members = self.members(now);
        let same = |other: &OtherFounder| keys(&other.said.met).eq(keys(&members));
        match &self.agreed {
            None => {
                if let Some(agreed) = self.agreed_with_me(now) {
                    return Step::Agree(agreed);
                }
                if let Some(failure) = self.too_many(now) {
                    return Step::Fail(failure);
                }
                let complete = members.len() == self.expect as usize;
                if let Some(failure) = self.wrong_clock(now).filter(|_| complete) {
                    return Step::Fail(failure);
                }
                let fits = |other: &OtherFounder| same(other) && other.ahead.is_none();
                if complete && self.live(now).all(|(_, other)| fits(other)) {
                    Step::Agree(members)
                } else {
                    Step::Wait
                }
            }
            Some(agreed) => {
                let has_agreed = |member: &Founder| {
                    let other = self.others.get(&member.public_key);
                    *member.public_key == *self.me.public_key
                        || other.is_some_and(|other| other.said.agreed && same(other))
                };
                let first = agreed.first().map(|first| &first.public_key);
                if first == Some(&self.me.public_key) && agreed.iter().all(has_agreed) {
                    Step::Found(members)
                } else {
                    Step::Wait
                }
            }
        }
    }

    /// Why no environment can be formed, if that is so.
    fn failure(&self, now: Instant) -> Option<Failure> {
        for (key, other) in self.live(now) {
            let (said, address) = (&other.said, other.said.me.address.clone());
            if *key == self.me.public_key {
                return Some(Failure::Copy { address });
            }
            if said.expect != self.expect {
                let (ours, theirs) = (self.expect, said.expect);
                return Some(Failure::Expect {
                    address,
                    ours,
                    theirs,
                });
            }
            if !said.agreed {
                continue;
            }
            let (theirs, has) = (addresses(&said.met), |members: &[Founder], k: &Key| {
                keys(members).any(|key| key == k)
            });
            match &self.agreed {
                // Another set matters only if a member of this node's own set has agreed to it.
                Some(agreed) if has(agreed, key) && !keys(agreed).eq(keys(&said.met)) => {
                    let ours = addresses(agreed);
                    return Some(Failure::Split {
                        address,
                        ours,
                        theirs,
                    });
                }
                None if !has(&said.met, &self.me.public_key) => {
                    let members = theirs;
                    return Some(Failure::Without { address, members });
                }
                Some(_) | None => {}
            }
        }
        None
    }

    /// A set with this node to which another founder has agreed. It did so because this node had
    /// reported to have met just this set.
    fn agreed_with_me(&self, now: Instant) -> Option<Vec<Founder>> {
        let has_me = |met: &[Founder]| keys(met).any(|key| *key == self.me.public_key);
        let mut said = self.live(now).map(|(_, other)| &other.said);
        let said = said.find(|said| {
            said.agreed && said.met.len() == self.expect as usize && has_me(&said.met)
        })?;
        Some(said.met.clone())
    }

    /// If this node's clock is far from those of most others, it is the one that has to be set
    /// right.
    fn wrong_clock(&self, now: Instant) -> Option<Failure> {
        let apart: Vec<(ClockOffset, Founder)> = self
            .live(now)
            .filter_map(|(_, other)| Some((other.ahead?, other.said.me.clone())))
            .collect();
        let (ahead, _) = apart
            .first()
            .filter(|_| 2 * apart.len() > self.live(now).count())?;
        let ahead = ahead.reversed();
        let founders: Vec<Founder> = apart.iter().map(|(_, founder)| founder.clone()).collect();
        let addresses = addresses(&founders);
        Some(Failure::Clock { ahead, addresses })
    }

    /// Whether this node, or another founder, has met too many.
    fn too_many(&self, now: Instant) -> Option<Failure> {
        let mine = self.members(now);
        let met = self.live(now).map(|(_, other)| &other.said.met);
        let most = met.chain([&mine]).max_by_key(|met| met.len())?;
        (most.len() > self.expect as usize).then(|| Failure::TooMany {
            expect: self.expect,
            found: most.len(),
            addresses: addresses(most),
        })
    }

    /// The set that this node has agreed to. Before that, the founders that are present, itself
    /// included; by key.
    fn members(&self, now: Instant) -> Vec<Founder> {
        if let Some(agreed) = &self.agreed {
            // A founder that was restarted may have another address.
            let now_at = |member: &Founder| match self.others.get(&member.public_key) {
                Some(other) => other.said.me.clone(),
                None => member.clone(),
            };
            return agreed.iter().map(now_at).collect();
        }
        let others = self.live(now).map(|(_, other)| other.said.me.clone());
        let mut members: Vec<Founder> = others.chain([self.me.clone()]).collect();
        members.sort();
        members
    }

    fn live(&self, now: Instant) -> impl Iterator<Item = (&Key, &OtherFounder)> {
        let live = move |other: &OtherFounder| now.since(other.last_contact) <= SILENCE_MAX;
        self.others.iter().filter(move |(_, other)| live(other))
    }

    /// For the user: what this node waits for.
    pub(crate) fn waits_for(&self, now: Instant) -> String {
        let members = self.members(now);
        let Some(agreed) = &self.agreed else {
            let missing = (self.expect as usize).saturating_sub(members.len());
            let here = addresses(&members);
            let apart = |(_, other): (&Key, &OtherFounder)| {
                Some((other.ahead?, other.said.me.address.clone()))
            };
            if let Some((ahead, address)) = self.live(now).find_map(apart) {
                return format!(
                    "{here} are here; the clock of the node at {address} is {ahead} this node's, and has to be set right first"
                );
            }
            return match missing {
                0 => format!("{here} are here; waiting until all of them have met each other"),
                _ => format!(
                    "waiting for {missing} of {} founders; here are {here}",
                    self.expect
                ),
            };
        };
        let missing = agreed.iter().filter(|member| {
            let other = self.others.get(&member.public_key);
            let here =
                other.is_some_and(|o| now.since(o.last_contact) <= SILENCE_MAX && o.said.agreed);
            member.public_key != self.me.public_key && !here
        });
        let missing: Vec<_> = missing.cloned().collect();
        let replaced = missing.iter().find(|member| {
            let mut others = self.others.iter();
            others.any(|(key, other)| {
                other.said.me.address == member.address && *key != member.public_key
            })
        });
        if let Some(Founder { address, .. }) = replaced {
            return format!(
                "the node at {address} has another key than the one that this node has agreed with: its data directory was emptied or exchanged. \
                 Bring the old one back; or empty the data directories of all founders and start them again"
            );
        }
        if missing.is_empty() {
            format!(
                "all founders have agreed; waiting for the certificate from {}",
                agreed.first().map_or("", |first| &first.address)
            )
        } else {
            format!(
                "agreed to form an environment of {}; waiting for {}",
                addresses(agreed),
                addresses(&missing)
            )
        }
    }
}

fn keys(founders: &[Founder]) -> impl Iterator<Item = &Key> {
    founders.iter().map(|founder| &founder.public_key)
}

fn addresses(founders: &[Founder]) -> String {
    let addresses: Vec<&str> = founders.iter().map(|f| f.address.as_str()).collect();
    addresses.join(", ")
}

#[cfg(test)]
mod tests;
