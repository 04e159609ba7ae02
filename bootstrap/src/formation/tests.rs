use super::*;
use host::Rng;
use host::sim::SimRng;
use std::collections::BTreeSet;

fn founder(key: u8) -> Founder {
    Founder {
        public_key: vec![key],
        address: format!("n{key}:1"),
    }
}

fn node(key: u8, expect: u32) -> Formation {
    Formation::new(founder(key), u64::from(key), expect, None)
}

fn start() -> Instant {
    Instant::from_nanos(0)
}

/// Each node sends a request to each other one, and gets the answer.
fn meet_all(nodes: &mut [Formation], now: Instant) {
    for asking in 0..nodes.len() {
        for answering in 0..nodes.len() {
            let question = nodes[asking].hello(now, 0);
            nodes[answering].record_hello(now, question, None);
            let answer = nodes[answering].hello(now, 0);
            nodes[asking].record_hello(now, answer, None);
        }
    }
}

fn agree_all(nodes: &mut [Formation], now: Instant) {
    for node in nodes {
        match node.step(now) {
            Step::Agree(members) => node.agree(members),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn the_smallest_key_founds_once_all_have_agreed() {
    let mut nodes = [node(3, 3), node(1, 3), node(2, 3)];
    meet_all(&mut nodes[..2], start());
    assert!(nodes.iter().all(|node| node.step(start()) == Step::Wait));
    assert_eq!(
        nodes[0].waits_for(start()),
        "waiting for 1 of 3 founders; here are n1:1, n3:1"
    );
    meet_all(&mut nodes, start());
    // After one round, the first node that met all others does not know yet that they have met each
    // other, too.
    meet_all(&mut nodes, start());
    agree_all(&mut nodes, start());
    // No node knows yet that the others have agreed.
    assert!(nodes.iter().all(|node| node.step(start()) == Step::Wait));
    meet_all(&mut nodes, start());
    let members = vec![founder(1), founder(2), founder(3)];
    assert_eq!(nodes[1].step(start()), Step::Found(members));
    assert_eq!(nodes[0].step(start()), Step::Wait);
    assert!(
        nodes[0]
            .waits_for(start())
            .contains("certificate from n1:1")
    );
}

#[test]
fn one_alone_founds_if_one_is_expected() {
    let mut one = node(1, 1);
    assert_eq!(one.step(start()), Step::Agree(vec![founder(1)]));
    one.agree(vec![founder(1)]);
    assert_eq!(one.step(start()), Step::Found(vec![founder(1)]));
}

#[test]
fn one_too_many_stops_all_of_them() {
    let mut nodes = [node(1, 2), node(2, 2), node(3, 2)];
    meet_all(&mut nodes, start());
    for node in &nodes {
        let Step::Fail(failure @ Failure::TooMany { .. }) = node.step(start()) else {
            panic!("{:?}", node.step(start()));
        };
        let text = failure.to_string();
        assert!(text.contains("3 nodes have this token"), "{text}");
        assert!(text.contains("n1:1, n2:1, n3:1"), "{text}");
    }
}

#[test]
fn whoever_comes_after_the_others_have_agreed_is_told_so() {
    let mut nodes = [node(1, 2), node(2, 2), node(3, 2)];
    meet_all(&mut nodes[..2], start());
    meet_all(&mut nodes[..2], start());
    agree_all(&mut nodes[..2], start());
    meet_all(&mut nodes, start());
    assert!(matches!(
        nodes[2].step(start()),
        Step::Fail(Failure::Without { .. })
    ));
    assert!(matches!(nodes[0].step(start()), Step::Found(_)));
}

#[test]
fn different_expectations_are_named() {
    let mut nodes = [node(1, 2), node(2, 3)];
    meet_all(&mut nodes, start());
    for node in &nodes {
        assert!(matches!(
            node.step(start()),
            Step::Fail(Failure::Expect { .. })
        ));
    }
}

#[test]
fn a_founder_that_has_not_agreed_yet_is_not_called_exchanged() {
    let mut nodes = [node(1, 2), node(2, 2)];
    meet_all(&mut nodes, start());
    nodes[0].agree(vec![founder(1), founder(2)]);
    let text = nodes[0].waits_for(start());
    assert!(text.ends_with("waiting for n2:1"), "{text}");
}

#[test]
fn a_disk_that_was_emptied_is_another_node() {
    // Before anything is agreed, the node with the new key replaces the one with the old key.
    let mut nodes = [node(1, 2), node(2, 2)];
    nodes[0].record_hello(start(), nodes[1].hello(start(), 0), None);
    let mut emptied = founder(9);
    emptied.address = "n2:1".to_owned();
    nodes[1] = Formation::new(emptied, 9, 2, None);
    meet_all(&mut nodes, start());
    meet_all(&mut nodes, start());
    let Step::Agree(members) = nodes[0].step(start()) else {
        panic!("{:?}", nodes[0].step(start()));
    };
    assert_eq!(members.len(), 2);
    assert_eq!(members[1].public_key, [9]);
    // Afterwards it does not.
    nodes[0].agree(vec![founder(1), founder(2)]);
    assert_eq!(nodes[0].step(start()), Step::Wait);
    assert!(nodes[0].waits_for(start()).contains("emptied or exchanged"));
}

#[test]
fn a_copied_directory_is_noticed() {
    let mut one = node(1, 2);
    let copy = Formation::new(founder(1), 77, 2, None);
    one.record_hello(start(), copy.hello(start(), 0), None);
    assert!(matches!(
        one.step(start()),
        Step::Fail(Failure::Copy { .. })
    ));
}

#[test]
fn whoever_is_silent_is_gone_unless_it_has_agreed() {
    let mut nodes = [node(1, 2), node(2, 2)];
    meet_all(&mut nodes, start());
    meet_all(&mut nodes, start());
    let later = start() + SILENCE_MAX + Duration::from_secs(1);
    assert_eq!(nodes[0].step(later), Step::Wait);
    assert_eq!(nodes[0].hello(later, 0).met.len(), 1);
    agree_all(&mut nodes, start());
    meet_all(&mut nodes, start());
    assert!(matches!(nodes[0].step(later), Step::Found(_)));
}

/// Any starts, links and crashes: the environments that are created share no node. If there are
/// just as many nodes as expected and the links are restored, one is created.
#[test]
#[ignore = "slow"]
fn split_starts_never_make_two_environments_of_one_node() {
    for seed in 0..500 {
        let rng = SimRng::new(seed);
        let nodes = 2 + u8::try_from(rng.below(4)).unwrap();
        let expect = 1 + u32::try_from(rng.below(u64::from(nodes))).unwrap();
        let mut world: Vec<Formation> = (0..nodes).map(|key| node(key, expect)).collect();
        let mut founded: BTreeSet<Vec<Key>> = BTreeSet::new();
        let mut now = start();
        let mut cut: BTreeSet<(u64, u64)> = BTreeSet::new();
        for round in 0..200 {
            now = now + Duration::from_millis(rng.below(700));
            let healed = round > 150;
            let (a, b) = (rng.below(nodes.into()), rng.below(nodes.into()));
            match rng.below(6) {
                0 if !healed => drop(cut.insert((a, b))),
                1 => drop(cut.remove(&(a, b))),
                2 if !healed => {
                    // A crash. The agreed set of founders is on disk.
                    let key = u8::try_from(a).unwrap();
                    let agreed = world[a as usize].agreed.clone();
                    world[a as usize] = Formation::new(founder(key), round, expect, agreed);
                }
                _ => {}
            }
            if healed {
                cut.clear();
                meet_all(&mut world, now);
            } else if !cut.contains(&(a, b)) {
                let question = world[a as usize].hello(now, 0);
                world[b as usize].record_hello(now, question, None);
                // The answer may be lost.
                if !cut.contains(&(b, a)) {
                    let answer = world[b as usize].hello(now, 0);
                    world[a as usize].record_hello(now, answer, None);
                }
            }
            for node in &mut world {
                match node.step(now) {
                    Step::Agree(members) => node.agree(members),
                    Step::Found(members) => {
                        assert_eq!(members.len(), expect as usize, "seed {seed}");
                        founded.insert(keys(&members).cloned().collect());
                    }
                    Step::Wait | Step::Fail(_) => {}
                }
            }
        }
        let all: Vec<&Key> = founded.iter().flatten().collect();
        let distinct: BTreeSet<&Key> = all.iter().copied().collect();
        assert_eq!(all.len(), distinct.len(), "seed {seed}: {founded:?}");
        if expect == u32::from(nodes) {
            assert_eq!(founded.len(), 1, "seed {seed}");
        }
    }
}

/// H21: timestamps follow the clocks, and the first entry sets the environment's time.
#[test]
fn a_founder_whose_clock_is_an_hour_ahead_has_to_set_it_right() {
    let hour = 3_600_000_000;
    let meet_all = |nodes: &mut [Formation], clocks: &[u64]| {
        for (asking, answering) in [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)] {
            if nodes.len() > asking.max(answering) {
                let said = nodes[asking].hello(start(), clocks[asking]);
                let ahead = crate::apart::too_far_ahead(clocks[asking], clocks[answering]);
                nodes[answering].record_hello(start(), said, ahead);
            }
        }
    };
    let mut nodes = [node(1, 3), node(2, 3), node(3, 3)];
    // With two nodes it is not known which clock is right. A third one decides.
    meet_all(&mut nodes[..2], &[hour, 0]);
    assert!(nodes.iter().all(|node| node.step(start()) == Step::Wait));
    for _ in 0..2 {
        meet_all(&mut nodes, &[hour, 0, 5_000_000]);
    }
    let Step::Fail(failure @ Failure::Clock { .. }) = nodes[0].step(start()) else {
        panic!("{:?}", nodes[0].step(start()));
    };
    let text = failure.to_string();
    assert!(text.contains("clock is 3600 s ahead of those"), "{text}");
    assert!(text.contains("n2:1, n3:1"), "{text}");
    for waits in &nodes[1..] {
        assert_eq!(waits.step(start()), Step::Wait);
        let text = waits.waits_for(start());
        assert!(text.contains("the clock of the node at n1:1 is"), "{text}");
    }
    // The founder restarts with its clock set right.
    for _ in 0..2 {
        meet_all(&mut nodes, &[0, 0, 5_000_000]);
    }
    agree_all(&mut nodes, start());
}
