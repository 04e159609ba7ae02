//! Which nodes accept each other.

use super::*;
use crate::ca;

/// The errors of a call from `one` to `two`, and of one the other way.
async fn both_refuse(one: QuicConfig, two: QuicConfig) -> [String; 2] {
    let (one, two) = (start(one), start(two));
    introduce(&one, &two);
    introduce(&two, &one);
    let answers = [
        echo(&one, two.node(), Lane::Control).await,
        echo(&two, one.node(), Lane::Control).await,
    ];
    answers.map(rejection)
}

#[tokio::test]
async fn another_authority_is_refused_by_both_sides() {
    // An authority that claims the same environment is refused, too.
    let (world, foreign) = (World::new(1), World::new(1));
    for reason in both_refuse(world.config(1), foreign.config(2)).await {
        assert!(reason.contains("not signed by"), "{reason}");
        assert!(reason.contains("environment's authority"), "{reason}");
    }
}

#[tokio::test]
async fn a_certificate_of_the_authority_for_another_environment_is_refused() {
    let world = World::new(1);
    let mut two = world.config(2);
    two.identity.name.environment = EnvironmentId(2);
    two.credentials = world.credentials(two.identity.name);
    for reason in both_refuse(world.config(1), two).await {
        assert!(
            reason.contains("it belongs to environment 0000"),
            "{reason}"
        );
    }
}

#[tokio::test]
async fn another_version_is_refused_in_words() {
    let world = World::new(1);
    let mut two = world.config(2);
    let ours = crate::PROTOCOL_VERSION_OLDEST;
    let older = ours - 1;
    two.versions = Versions::known(older..=older);
    let [one_hears, two_hears] = both_refuse(world.config(1), two).await;
    for reason in [&one_hears, &two_hears] {
        assert!(reason.contains("a peer of another version"), "{reason}");
    }
    // Node 2 has read node 1's hello first, and refused it.
    assert_eq!(
        one_hears,
        format!(
            "the other side says: a peer of another version: it speaks version {ours} of the mesh protocol, this node version {older}"
        )
    );
}

/// During an upgrade, nodes of two releases accept each other. Once the level is above that of the
/// older release, it is refused with an explanation.
#[tokio::test(flavor = "multi_thread")]
async fn older_releases_are_understood_until_the_level_rises() {
    for release in 0..Level::NEWEST.0 {
        let world = World::new(1);
        let older = || {
            let mut config = world.config(2);
            config.versions = Versions::of_release(release);
            config.versions.use_level(Level(release));
            config
        };
        let newer = |level| {
            let config = world.config(1);
            config.versions.use_level(Level(level));
            config
        };
        let (one, two) = (start(newer(release)), start(older()));
        introduce(&one, &two);
        introduce(&two, &one);
        assert!(echo(&one, NodeId(2), Lane::Peek).await.is_ok());
        assert!(echo(&two, NodeId(1), Lane::Peek).await.is_ok());
        for reason in both_refuse(newer(release + 1), older()).await {
            assert!(reason.contains("a peer of another version"), "{reason}");
        }
    }
}

#[tokio::test]
async fn another_generation_is_refused() {
    let world = World::new(1);
    let mut two = world.config(2);
    two.identity.generation = Generation {
        number: 2,
        nonce: 8,
    };
    let [one_hears, two_hears] = both_refuse(world.config(1), two).await;
    for reason in [&one_hears, &two_hears] {
        let clear = reason.contains("recovered without the one whose generation is lower");
        assert!(clear && reason.contains("join anew"), "{reason}");
    }
}

#[tokio::test]
async fn two_recoveries_of_one_environment_refuse_each_other() {
    let world = World::new(1);
    let recovered = |node, nonce| {
        let mut config = world.config(node);
        config.identity.generation = Generation { number: 2, nonce };
        config
    };
    for reason in both_refuse(recovered(1, 7), recovered(2, 8)).await {
        let which = reason.contains("2 (recovery 0000000000000007)")
            && reason.contains("2 (recovery 0000000000000008)");
        assert!(which, "{reason}");
        assert!(
            reason.contains("recover apply was run on more than one node"),
            "{reason}"
        );
    }
}

#[tokio::test]
async fn whoever_answers_must_be_the_node_that_was_called() {
    let world = World::new(1);
    let (one, three) = (world.start(1), world.start(3));
    one.set_peer(NodeId(2), &three.local_address().to_string());
    let reason = unreachable(echo(&one, NodeId(2), Lane::Raft).await);
    assert_eq!(reason, "node n3 answered where node n2 should be");
    // A copy of this node itself.
    let copy = world.start(1);
    one.set_peer(NodeId(4), &copy.local_address().to_string());
    let reason = rejection(echo(&one, NodeId(4), Lane::Raft).await);
    assert_eq!(reason, "the other side says: two nodes claim to be n1");
}

/// ENV commits new addresses in its log, which takes a majority of connected voters.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_moved_is_reached_where_it_calls_from() {
    let world = World::new(1);
    let (one, two, three) = (world.start(1), world.start(2), world.start(3));
    // Another node is at its old address.
    introduce(&two, &one);
    one.set_peer(NodeId(2), &three.local_address().to_string());
    let reason = unreachable(echo(&one, NodeId(2), Lane::Raft).await);
    assert!(reason.contains("node n3 answered"), "{reason}");
    assert!(echo(&two, NodeId(1), Lane::Control).await.is_ok());
    echo_at_last(&one, NodeId(2), Lane::Raft).await;
    // The node that was found there is known from then on, too.
    assert!(echo(&one, NodeId(3), Lane::Raft).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_on_all_addresses_talks_with_nodes_of_both_kinds() {
    let world = World::new(1);
    let bound = |node, address: &str| {
        let mut config = world.config(node);
        config.bind = address.parse().unwrap();
        start(config)
    };
    let both = bound(1, "[::]:0");
    for (node, host) in [(2, "127.0.0.1"), (3, "[::1]")] {
        let other = bound(node, &format!("{host}:0"));
        let port = both.local_address().port();
        other.set_peer(NodeId(1), &format!("{host}:{port}"));
        introduce(&both, &other);
        assert!(echo(&both, NodeId(node), Lane::Raft).await.is_ok());
        assert!(echo(&other, NodeId(1), Lane::Raft).await.is_ok());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_call_is_enough_for_nodes_that_have_lost_each_other() {
    let world = World::new(1);
    let (one, two) = (world.start(1), world.start(2));
    let found = one.seek(&two.local_address().to_string()).await;
    assert_eq!(found, Ok([NodeId(2)].into()));
    assert!(echo(&one, NodeId(2), Lane::Peek).await.is_ok());
    assert!(echo(&two, NodeId(1), Lane::Peek).await.is_ok());
    let own = one.seek(&one.local_address().to_string()).await;
    let own = own.unwrap_err();
    assert!(own.contains("this node itself"), "{own}");
    let foreign = World::new(2).start(2);
    let foreign = one.seek(&foreign.local_address().to_string()).await;
    let foreign = foreign.unwrap_err();
    assert!(foreign.contains("not signed by"), "{foreign}");
}

#[tokio::test]
async fn a_node_that_finds_itself_at_a_peers_address_raises_no_alarm() {
    let world = World::new(1);
    let one = world.start(1);
    // Before its disk was emptied and it joined as node 1, this was node 2, at this address.
    one.set_peer(NodeId(2), &one.local_address().to_string());
    let reason = rejection(echo(&one, NodeId(2), Lane::Raft).await);
    assert_eq!(
        reason,
        "the other side says: this node itself is at that address"
    );
    let here = one.local_address().ip();
    assert!(!one.shared.peers.log_limit.has_logged(here, ""));
    // Another process with the same id is a real conflict.
    let copy = world.start(1);
    copy.set_peer(NodeId(2), &one.local_address().to_string());
    let reason = rejection(echo(&copy, NodeId(2), Lane::Raft).await);
    assert_eq!(reason, "the other side says: two nodes claim to be n1");
    until(|| {
        one.shared
            .peers
            .log_limit
            .has_logged(here, "claim to be n1")
    })
    .await;
}

#[tokio::test]
async fn a_certificate_for_another_node_does_not_start() {
    let world = World::new(1);
    let mut config = world.config(2);
    config.identity.name = world.name(3);
    let started = QuicTransport::start(config, Host::real());
    assert!(matches!(started, Err(StartError::OtherNode(_))));
}

#[tokio::test]
async fn of_two_processes_with_one_id_the_second_is_refused() {
    let world = World::new(1);
    let (one, first, second) = (world.start(1), world.start(2), world.start(2));
    introduce(&first, &one);
    introduce(&second, &one);
    assert!(echo(&first, NodeId(1), Lane::Control).await.is_ok());
    let reason = rejection(echo(&second, NodeId(1), Lane::Control).await);
    assert_eq!(reason, "the other side says: two nodes claim to be n2");
    assert!(echo(&first, NodeId(1), Lane::Control).await.is_ok());
}

/// Node 2 of `world`, started for the `incarnation`th time.
fn start_of_two(world: &World, incarnation: u64, one: &QuicTransport) -> QuicTransport {
    let mut config = world.config(2);
    config.identity.incarnation = incarnation;
    let two = start(config);
    introduce(&two, one);
    two
}

#[tokio::test]
async fn a_later_start_is_refused_while_the_earlier_process_answers() {
    let world = World::new(1);
    let one = world.start(1);
    let original = start_of_two(&world, 1, &one);
    assert!(echo(&original, NodeId(1), Lane::Control).await.is_ok());
    // A copy of a running node's directory makes the next start, which is later than the node's
    // own.
    let copy = start_of_two(&world, 2, &one);
    let reason = rejection(echo(&copy, NodeId(1), Lane::Control).await);
    assert_eq!(reason, "the other side says: two nodes claim to be n2");
    // Even if node 1 connects to the copy, its calls reach the original.
    let found = one.seek(&copy.local_address().to_string()).await;
    let reason = found.unwrap_err();
    assert!(reason.ends_with("two nodes claim to be n2"), "{reason}");
    one.set_peer(NodeId(2), &copy.local_address().to_string());
    assert!(echo(&one, NodeId(2), Lane::Control).await.is_ok());
    assert!(link(&original, NodeId(1), Lane::Control).requests_received > 0);
    assert!(echo(&original, NodeId(1), Lane::Control).await.is_ok());
    assert_eq!(link(&original, NodeId(1), Lane::Control).connects, 1);
    // The original can start again.
    copy.close("stopping").await;
    original.close("stopping").await;
    let original = start_of_two(&world, 2, &one);
    echo_at_last(&original, NodeId(1), Lane::Control).await;
}

#[tokio::test]
async fn a_later_start_replaces_an_earlier_one_and_never_the_other_way() {
    let world = World::new(1);
    let one = world.start(1);
    let early = start_of_two(&world, 1, &one);
    assert!(echo(&early, NodeId(1), Lane::Control).await.is_ok());
    early.close("stopping").await;
    let late = start_of_two(&world, 2, &one);
    echo_at_last(&late, NodeId(1), Lane::Control).await;
    let early = start_of_two(&world, 1, &one);
    let reason = rejection(echo(&early, NodeId(1), Lane::Control).await);
    assert!(
        reason.contains("start 1 of node n2, but start 2"),
        "{reason}"
    );
}

#[tokio::test]
async fn a_removed_node_is_refused_and_not_called() {
    let world = World::new(1);
    let (one, two) = world.pair();
    assert!(echo(&one, NodeId(2), Lane::Control).await.is_ok());
    assert!(echo(&two, NodeId(1), Lane::Control).await.is_ok());
    one.remove_peer(NodeId(2));
    // Setting its address again does not help.
    introduce(&one, &two);
    let reason = rejection(echo(&one, NodeId(2), Lane::Control).await);
    assert!(
        reason.contains("was removed from the environment"),
        "{reason}"
    );
    let refused = async {
        loop {
            if let Err(CallError::Rejected { reason, .. }) =
                echo(&two, NodeId(1), Lane::Control).await
            {
                return reason;
            }
        }
    };
    let reason = tokio::time::timeout(PATIENCE, refused).await.unwrap();
    assert!(reason.contains("node n2 was removed"), "{reason}");
    // Only the removed node has to stop.
    let said = two.removal().borrow().clone().unwrap();
    assert!(said.contains("node n2 was removed"), "{said}");
    assert_eq!(*one.removal().borrow(), None);
}

#[tokio::test]
async fn a_removed_node_hears_of_it_on_a_connection_that_it_has() {
    let world = World::new(1);
    let (one, two) = world.pair();
    // Only node 1 has made a connection. Node 2 learns of its removal on that one.
    assert!(echo(&one, NodeId(2), Lane::Control).await.is_ok());
    let mut removal = two.removal();
    one.remove_peer(NodeId(2));
    let heard = removal.wait_for(Option::is_some);
    let heard = tokio::time::timeout(PATIENCE, heard).await.unwrap();
    assert!(heard.is_ok());
}

/// Keys of the nodes that were admitted, as ENV records them.
fn keys_of(configs: &[&QuicConfig]) -> AdmittedKeys {
    let key = |config: &&QuicConfig| {
        let shown = ca::read_verified(&config.credentials.certificate).unwrap();
        (shown.name.node, shown.public_key)
    };
    configs.iter().map(key).collect()
}

/// A node that was removed still has its copy of the authority's key, and can certify any key for
/// any node.
#[tokio::test]
async fn a_certificate_for_a_key_that_was_not_admitted_is_refused_by_both_sides() {
    let world = World::new(1);
    let (mut one, two, impostor) = (world.config(1), world.config(2), world.config(2));
    one.admitted = Some(keys_of(&[&one, &two]));
    let one = start(one);
    let impostor = start(impostor);
    introduce(&one, &impostor);
    introduce(&impostor, &one);
    let here = impostor.local_address().ip();
    for answer in [
        echo(&one, NodeId(2), Lane::Raft).await,
        echo(&impostor, NodeId(1), Lane::Raft).await,
    ] {
        let reason = rejection(answer);
        assert!(
            reason.contains("the certificate for node n2 is for another key"),
            "{reason}"
        );
    }
    let log = &one.shared.peers.log_limit;
    until(|| log.has_logged(here, "node n2 is for another key")).await;
    let two = start(two);
    introduce(&two, &one);
    assert!(echo(&two, NodeId(1), Lane::Raft).await.is_ok());
}

/// As between a removed node that comes back and the others, whose authority its removal has
/// replaced.
#[tokio::test]
async fn an_admitted_key_needs_no_common_authority() {
    let (mut one, mut two) = (World::new(1).config(1), World::new(1).config(2));
    let keys = keys_of(&[&one, &two]);
    (one.admitted, two.admitted) = (Some(keys.clone()), Some(keys));
    let (one, two) = (start(one), start(two));
    introduce(&two, &one);
    assert!(echo(&two, NodeId(1), Lane::Raft).await.is_ok());
}

#[tokio::test]
async fn a_node_is_accepted_as_soon_as_its_admission_is_known() {
    let world = World::new(1);
    let (mut one, two) = (world.config(1), world.config(2));
    let keys = keys_of(&[&one, &two]);
    one.admitted = Some(keys_of(&[&one]));
    let (one, two) = (start(one), start(two));
    introduce(&one, &two);
    introduce(&two, &one);
    // Not a refusal: others relay until this node has heard of the admission.
    for answer in [
        echo(&one, NodeId(2), Lane::Raft).await,
        echo(&two, NodeId(1), Lane::Raft).await,
    ] {
        let reason = unreachable(answer);
        assert!(reason.contains("node n2 is not among those"), "{reason}");
    }
    one.set_admitted(keys);
    echo_at_last(&one, NodeId(2), Lane::Raft).await;
    echo_at_last(&two, NodeId(1), Lane::Raft).await;
}

/// Both are trusted until every node has a certificate of the new one. Connections stay.
#[tokio::test(flavor = "multi_thread")]
async fn one_authority_replaces_another_without_a_break() {
    let (old, new) = (World::new(1), World::new(1));
    let (one, two) = old.pair();
    assert!(echo(&one, NodeId(2), Lane::Raft).await.is_ok());
    let key = NodeKey::generate().unwrap();
    let both = [old.authority.certificate(), new.authority.certificate()].concat();
    let certified = |world: &World, node: u64, trusted: &[u8]| {
        let certificate = world.authority.issue(old.name(node), key.public_key());
        Credentials::new(trusted, &certificate.unwrap(), &key)
    };
    for (of_one, of_two, trusted) in [
        (&old, &old, &both[..]),
        (&new, &old, &both[..]),
        (&new, &new, &both[..]),
        (&new, &new, new.authority.certificate()),
    ] {
        one.use_credentials(&certified(of_one, 1, trusted)).unwrap();
        two.use_credentials(&certified(of_two, 2, trusted)).unwrap();
        assert!(echo(&one, NodeId(2), Lane::Raft).await.is_ok());
        // The other lanes connect anew.
        for lane in [Lane::Control, Lane::Peek] {
            one.shared.links().links.remove(&(NodeId(2), lane));
            assert!(echo(&one, NodeId(2), lane).await.is_ok());
        }
    }
    assert_eq!(link(&one, NodeId(2), Lane::Raft).connects, 1);
    let late = old.start(3);
    introduce(&late, &one);
    let reason = rejection(echo(&late, NodeId(1), Lane::Raft).await);
    assert!(reason.contains("not signed by"), "{reason}");
    let foreign = World::new(2).credentials(old.name(2));
    let refused = one.use_credentials(&foreign);
    assert!(matches!(refused, Err(StartError::OtherNode(_))));
}
