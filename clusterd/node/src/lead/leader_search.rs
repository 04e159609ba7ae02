//! Finds the leader of a CLUSTER for a request, and searches again when the leader changes.

use super::error::{LeaderError, LeaderResult};
use super::gateway::{RELAXED_WITHIN, SILENCE};
use super::leadership::Lead;
use super::local_cluster::LocalCluster;
use host::Instant;
use raft::GroupStatus;
use repr::NodeId;
use repr::error::Result;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Pause after all candidates have been asked without success.
const ROUND: Duration = Duration::from_millis(20);
/// How long to wait for a local leader that has been elected but is not ready yet.
const BEGINS_WITHIN: Duration = Duration::from_millis(100);

/// The leader's location.
pub(super) enum Leader {
    Here(Arc<Lead>),
    At(NodeId),
}

/// The search for the leader on behalf of one statement.
pub(super) struct LeaderSearch<'a> {
    site: &'a LocalCluster,
    /// Time-out without an elected leader, and the resulting deadline.
    longest: Duration,
    until: Instant,
    /// The group's term when the search began, or when it last switched to another node without an
    /// answer.
    term: u64,
    /// Nodes asked without success in this round.
    asked: BTreeSet<NodeId>,
    /// The leader named by the node asked last.
    named: Option<NodeId>,
    /// Nodes that did not answer in any round.
    silent: BTreeSet<NodeId>,
    /// The leader is this node, but it could not serve the request.
    stuck: bool,
}

impl<'a> LeaderSearch<'a> {
    /// `longest`: time-out without an elected leader.
    pub fn new(site: &'a LocalCluster, longest: Duration) -> LeaderSearch<'a> {
        LeaderSearch {
            site,
            longest,
            until: site.shared.host.clock.now() + longest,
            term: site.group_term(),
            asked: BTreeSet::new(),
            named: None,
            silent: BTreeSet::new(),
            stuck: false,
        }
    }

    /// Sends the request to the leader, and retries until a leader has answered.
    ///
    /// # Errors
    /// The error in the answer, or that no leader was found in time.
    pub async fn send<T, F>(mut self, request: impl Fn(Leader) -> F) -> Result<T>
    where
        F: Future<Output = LeaderResult<T>>,
    {
        loop {
            let leader = self.next().await?;
            let asked = match &leader {
                Leader::Here(_) => None,
                Leader::At(node) => Some(*node),
            };
            let answer = tokio::select! {
                            biased;
                            answer = request(leader) => answer,
                            () = self.overtaken(asked) => {
                                let term = self.site.group_term();
                                if term > self.term {
            // There was a leader until now, which may have been working on the request,
                                    // so the time-out starts again.
            self.until = self.site.shared.host.clock.now() + self.longest
            } else {
            self.still_in_time().await?
            }
                                self.term = term;
                                // The new leader may have been asked before its election.
                                self.asked.clear();
                                self.missed(asked, None);
                                continue;
                            }
                        };
            match answer {
                Ok(answer) => {
                    self.site.set_hint(asked);
                    return Ok(answer);
                }
                Err(LeaderError::Sql(error)) => return Err(error),
                Err(LeaderError::NotLeader(named)) => self.missed(asked, named),
                Err(LeaderError::NoAnswer) => {
                    self.silent.extend(asked);
                    self.missed(asked, None);
                }
            }
        }
    }

    /// The node to ask next.
    async fn next(&mut self) -> Result<Leader> {
        if std::mem::take(&mut self.stuck) {
            self.still_in_time().await?;
            self.site.shared.host.clock.sleep(ROUND).await;
        }
        loop {
            if let Some(lead) = self.site.leading() {
                return Ok(Leader::Here(lead));
            }
            if let Some(error) = self.site.ended() {
                return Err(error);
            }
            let me = self.site.shared.node;
            match self.candidate() {
                Some(node) if node == me => {
                    self.asked.insert(me);
                    self.wait_for_lead(BEGINS_WITHIN).await;
                }
                Some(node) => return Ok(Leader::At(node)),
                None => self.end_round().await?,
            }
        }
    }

    fn candidate(&mut self) -> Option<NodeId> {
        let fresh = |node: &NodeId| !self.asked.contains(node);
        let known = self.named.take().or_else(|| self.site.known_leader());
        if let Some(node) = known.filter(fresh) {
            return Some(node);
        }
        let wanted = self.site.wanted();
        let wanted = wanted.borrow();
        let voters = wanted.group.as_ref().map(|group| &group.voters)?;
        voters.iter().copied().find(fresh)
    }

    async fn still_in_time(&self) -> Result<()> {
        let shared = &self.site.shared;
        if shared.host.clock.now() < self.until {
            return Ok(());
        }
        let cut_off = if self.longest > RELAXED_WITHIN {
            shared.env.cut_off().await
        } else {
            None
        };
        Err(cut_off.unwrap_or_else(|| self.site.unreached()))
    }

    /// No leader is known at the moment: an election is in progress, or the group has yet to be
    /// placed.
    async fn end_round(&mut self) -> Result<()> {
        self.still_in_time().await?;
        self.asked.clear();
        self.wait_for_lead(ROUND).await;
        Ok(())
    }

    /// Waits until this node leads or another leader is elected, for a limited time.
    async fn wait_for_lead(&self, longest: Duration) {
        let mut lead = self.site.lead.subscribe();
        let group = self.site.group();
        let elected = async {
            match &group {
                // Another node may have been elected; it has to be asked.
                Some(group) => {
                    let mut status = group.status();
                    status.mark_unchanged();
                    let _ = status.changed().await;
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = lead.wait_for(Option::is_some) => {}
            () = elected => {}
            () = self.site.shared.host.clock.sleep(longest) => {}
        }
    }

    /// The node that was asked is not the leader. `None`: it was this node.
    fn missed(&mut self, asked: Option<NodeId>, named: Option<NodeId>) {
        self.asked.extend(asked);
        self.stuck = asked.is_none() && named.is_none();
        self.site.set_hint(named);
        // Prevents alternating between two nodes that name each other.
        self.named = named.filter(|node| !self.asked.contains(node));
    }

    /// Resolves when it is no longer worth waiting for the answer of `asked`: the group knows
    /// another leader, and that one was elected since, or has not been asked without success, or
    /// `asked` is silent.
    async fn overtaken(&self, asked: Option<NodeId>) {
        let (Some(asked), Some(group)) = (asked, self.site.group()) else {
            return std::future::pending().await;
        };
        let term = self.site.group_term();
        // Most answers arrive before this check is worthwhile.
        self.site.shared.host.clock.sleep(SILENCE).await;
        let (mut now, mut later) = (group.status(), group.status());
        let in_vain = |node: &NodeId| self.silent.contains(node) || self.asked.contains(node);
        let another = |now: &GroupStatus| now.leader.map(NodeId).filter(|node| *node != asked);
        let elected = now.wait_for(|now| {
            another(now).is_some_and(|leader| now.term > term || !in_vain(&leader))
        });
        let silent = async {
            self.site.until_silent(|| Some(asked)).await;
            // A node that was asked before its election may be the leader now.
            later.wait_for(|now| another(now).is_some()).await
        };
        let found = tokio::select! {
            biased;
            found = elected => found.is_ok(),
            found = silent => found.is_ok(),
        };
        if !found {
            std::future::pending().await
        }
    }
}
