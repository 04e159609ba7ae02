//! Read positions: which votes confirm a leader, and that no reader gets a position behind what
//! others have seen.

use super::*;
use crate::VoterConfirmation;

/// How long to wait for a position that must not come.
const NO_POSITION_WAIT: Duration = Duration::from_millis(300);

async fn position(group: &RaftGroup<Toy>, witness: Option<VoterConfirmation>) -> Option<LogPos> {
    let asked = group.read_position(witness);
    tokio::time::timeout(NO_POSITION_WAIT, asked)
        .await
        .ok()?
        .ok()
}

/// Asks a leader that is cut off for positions, with witnesses that must count and others that must
/// not.
async fn witnesses() -> Result<(), String> {
    let three = Three::new(config).await;
    let leader = three.propose(command(0)).await;
    let group = &three.nodes[&leader].group;
    let last = group.propose(command(1)).await.unwrap().pos;
    let node = other(leader);
    let voter = three.nodes[&node].group.clone();
    wait(|| voter.voted_term() == last.term).await;
    three.isolate(leader, true);
    let term = voter.voted_term();
    let found = position(group, Some(VoterConfirmation { node, term })).await;
    // If an election was under way, the leader need not answer.
    if group.is_leader() && voter.voted_term() == term {
        let reached = found.is_some_and(|pos| pos >= last);
        assert!(reached, "{found:?} after {last:?}");
    }
    let wrong = [
        VoterConfirmation {
            node,
            term: term + 1,
        },
        VoterConfirmation {
            node,
            term: term - 1,
        },
        // A node that is no voter, and the leader itself.
        VoterConfirmation { node: 9, term },
        VoterConfirmation { node: leader, term },
    ];
    for witness in wrong {
        if let Some(pos) = position(group, Some(witness)).await {
            return Err(format!("{witness:?} was believed: {pos:?}"));
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_asks_confirms_the_leader_of_its_own_term_only() {
    assert_eq!(witnesses().await, Ok(()));
}

#[cfg(debug_assertions)]
#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn planted_witnesses_are_caught() {
    let planted = fault_injection::switch();
    planted.choose(Some("h1w"));
    let caught = witnesses().await;
    println!("h1w is noticed: {}", caught.unwrap_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deposed_leader_learns_so_from_the_voters_it_asks() {
    let three = Three::new(config).await;
    let old = three.propose(command(0)).await;
    three.isolate(old, true);
    let rest: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    wait(|| rest.iter().any(|id| three.nodes[id].group.is_leader())).await;
    let new = three.propose(command(1)).await;
    let seen = three.nodes[&new].group.read_index().await.unwrap();
    let group = &three.nodes[&old].group;
    assert!(group.is_leader(), "it has not learned of the new leader");
    // It can send requests and gets answers, but no other node sends it anything.
    for id in &rest {
        three.peers.cut(old, *id, false);
    }
    let term = three.nodes[&rest[0]].group.voted_term();
    let node = rest[0];
    for witness in [None, Some(VoterConfirmation { node, term })] {
        let found = position(group, witness).await;
        assert!(
            found.is_none_or(|pos| pos >= seen),
            "{found:?} after {seen:?}"
        );
    }
}

/// What any member has applied is covered by every position that is asked for later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn positions_are_never_behind_what_a_member_has_shown() {
    let three = Three::new(config).await;
    let leader = three.propose(command(0)).await;
    let group = three.nodes[&leader].group.clone();
    let writes = tokio::spawn(async move {
        for i in 1..400 {
            if group.propose(command(i)).await.is_err() {
                return;
            }
        }
    });
    let mut answered = 0;
    while !writes.is_finished() {
        let seen = three.nodes.values().map(|node| node.toy.len()).max();
        let node = other(leader);
        let reader = &three.nodes[&node];
        let term = reader.group.voted_term();
        let asked = three.nodes[&leader]
            .group
            .read_position(Some(VoterConfirmation { node, term }));
        let Ok(pos) = asked.await else { continue };
        reader.group.wait_applied(pos.index).await.unwrap();
        assert!(Some(reader.toy.len()) >= seen);
        answered += 1;
    }
    assert!(answered > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_round_goes_on_without_a_voter_that_is_gone() {
    let mut three = Three::new(config).await;
    let leader = three.propose(command(0)).await;
    three.kill(other(leader)).await;
    let group = &three.nodes[&leader].group;
    for i in 1..200 {
        let done = group.propose(command(i)).await.unwrap();
        let pos = group.read_index().await.unwrap();
        assert!(pos >= done.pos);
    }
}
