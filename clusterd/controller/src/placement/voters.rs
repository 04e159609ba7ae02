//! The voters of a CLUSTER's Raft group: five nodes if there are five, otherwise three or one, as
//! in ENV. The number is odd, because an additional voter that makes it even only enlarges the
//! majority. With as many voters as ENV, a network partition of three or five nodes leaves the
//! CLUSTER's majority on the same side as ENV's; with three voters, two of five nodes could keep a
//! CLUSTER to themselves.

use std::collections::BTreeSet;

use repr::NodeId;
use state::Placement;

use super::nodes::{Availability, Nodes};

const VOTERS_MAX: usize = 5;

/// Chooses the voters of a new group.
pub(super) fn choose(placement: &Placement, nodes: &Nodes) -> BTreeSet<NodeId> {
    let anew = Placement {
        voters: BTreeSet::new(),
        ..placement.clone()
    };
    best_of(nodes.for_votes(&anew), nodes)
}

/// As many voters as these nodes allow, spread over the zones.
fn best_of(ranked: Vec<NodeId>, nodes: &Nodes) -> BTreeSet<NodeId> {
    let count = odd(ranked.len().min(nodes.voters_max()));
    BTreeSet::from_iter(nodes.zones().choose_voters(ranked, count))
}

/// The voters of a new group that replaces this one, if it has lost its majority and so can neither
/// elect a leader nor change its voters; or if it elects no leader although most voters are
/// reachable (`headless`).
pub(super) fn of_new_group(
    placement: &Placement,
    headless: bool,
    nodes: &Nodes,
) -> Option<BTreeSet<NodeId>> {
    let there = placement
        .voters
        .iter()
        .filter(|node| match nodes.availability(**node) {
            Availability::Ready | Availability::Silent | Availability::Draining => true,
            Availability::Lost | Availability::Gone => false,
        });
    if !headless && there.count() * 2 > placement.voters.len() {
        return None;
    }
    let voters = choose(placement, nodes);
    (!voters.is_empty()).then_some(voters)
}

/// Changes the voters by one step towards available nodes in the right number and zones.
pub(super) fn change(placement: &mut Placement, nodes: &Nodes) {
    let fresh = nodes.for_votes(placement);
    let with_availability = |wanted: &[Availability]| {
        let mut voters = placement.voters.iter().copied();
        voters.find(|node| wanted.contains(&nodes.availability(*node)))
    };
    let leaving = with_availability(&[Availability::Gone])
        .or_else(|| with_availability(&[Availability::Draining]));
    let lost = with_availability(&[Availability::Lost]);
    match leaving.or(lost) {
        Some(out) if !fresh.is_empty() => {
            placement.voters.remove(&out);
            add(placement, fresh, 1, nodes);
        }
        Some(_) if leaving.is_some() => shrink(placement, nodes),
        // A lost voter without a replacement may come back, and the others have a majority.
        Some(_) => {}
        // While a voter is silent, the majority may depend on each of the others.
        None if with_availability(&[Availability::Silent]).is_some() => {
            grow(placement, fresh, nodes)
        }
        None => {
            let mut ranked = Vec::from_iter(placement.voters.iter().copied());
            ranked.sort_by_key(|node| !placement.replicas.values().any(|host| host == node));
            ranked.extend(fresh);
            placement.voters = best_of(ranked, nodes);
        }
    }
}

/// Removes leaving voters that cannot be replaced, and keeps the best of the others in an odd
/// number.
fn shrink(placement: &mut Placement, nodes: &Nodes) {
    let mut staying: Vec<NodeId> = placement.voters.iter().copied().collect();
    staying.retain(|node| match nodes.availability(*node) {
        Availability::Ready | Availability::Silent | Availability::Lost => true,
        Availability::Draining | Availability::Gone => false,
    });
    staying.sort_by_key(|node| {
        let elsewhere = !placement.replicas.values().any(|host| host == node);
        (
            nodes.availability(*node) != Availability::Ready,
            elsewhere,
            *node,
        )
    });
    if !staying.is_empty() {
        staying.truncate(odd(staying.len()));
        placement.voters = staying.into_iter().collect();
    }
}

fn grow(placement: &mut Placement, fresh: Vec<NodeId>, nodes: &Nodes) {
    let count = odd((placement.voters.len() + fresh.len()).min(nodes.voters_max()));
    let missing = count.saturating_sub(placement.voters.len());
    add(placement, fresh, missing, nodes);
}

/// Adds this many of the fresh nodes, first those whose zones have votes to spare.
fn add(placement: &mut Placement, fresh: Vec<NodeId>, count: usize, nodes: &Nodes) {
    let voters = &mut placement.voters;
    let ranked = voters.iter().copied().chain(fresh).collect();
    let mut added = nodes.zones().choose_voters(ranked, voters.len() + count);
    added.retain(|node| !voters.contains(node));
    voters.extend(added.into_iter().take(count));
}

/// The number of voters for this number of nodes.
pub(super) fn odd(nodes: usize) -> usize {
    match nodes.min(VOTERS_MAX) {
        0 => 0,
        some => some - usize::from(some.is_multiple_of(2)),
    }
}
