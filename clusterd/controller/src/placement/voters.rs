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
    let candidates = nodes.for_votes(&anew);
    let count = odd(candidates.len());
    candidates.into_iter().take(count).collect()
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

/// Changes the voters by one step towards available nodes in the right number, if necessary.
pub(super) fn change(placement: &mut Placement, nodes: &Nodes) {
    let fresh = nodes.for_votes(placement);
    let with_availability = |wanted: &[Availability]| {
        let mut voters = placement.voters.iter().copied();
        voters.find(|node| wanted.contains(&nodes.availability(*node)))
    };
    let leaving = with_availability(&[Availability::Gone])
        .or_else(|| with_availability(&[Availability::Draining]));
    let lost = with_availability(&[Availability::Lost]);
    match (leaving.or(lost), fresh.first()) {
        (Some(out), Some(in_its_place)) => {
            placement.voters.remove(&out);
            placement.voters.insert(*in_its_place);
        }
        (Some(_), None) if leaving.is_some() => shrink(placement, nodes),
        // A lost voter without a replacement may come back, and the others have a majority.
        (Some(_), None) => {}
        (None, _) => grow(placement, fresh),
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

fn grow(placement: &mut Placement, fresh: Vec<NodeId>) {
    let count = odd(placement.voters.len() + fresh.len());
    let missing = count.saturating_sub(placement.voters.len());
    placement.voters.extend(fresh.into_iter().take(missing));
}

/// The number of voters for this number of nodes.
pub(super) fn odd(nodes: usize) -> usize {
    match nodes.min(VOTERS_MAX) {
        0 => 0,
        some => some - usize::from(some.is_multiple_of(2)),
    }
}
