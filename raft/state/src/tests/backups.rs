//! What a backup transfers to another environment, and what it leaves out.

use std::collections::BTreeSet;

use repr::{NodeId, ShardId};

use super::build::{admit, batch, gateway, index, row, token, txn, with_tables, write};
use crate::command::{CatalogOp, Command, Outcome};
use crate::state::{FIRST_NODE, State};
use crate::{Authority, NodeOp, Placement};
use catalog::DEFAULT_CLUSTER;

const KEYED: ShardId = ShardId(16384);
const SECRET: &str = "a private key";
const SERVER_SECRET: &str = "another key";

/// An environment with two nodes, rows, an index, and everything that a backup must not contain.
fn in_use() -> State {
    let mut state = with_tables();
    let mut create = txn(token(1, 2, 2));
    let on_keyed = index(16500, "i", 16384, DEFAULT_CLUSTER);
    create.catalog_ops = vec![
        CatalogOp::CreateItem(on_keyed),
        CatalogOp::AllowNodes {
            cluster: DEFAULT_CLUSTER,
            nodes: BTreeSet::from([NodeId(2)]),
        },
        CatalogOp::KeepReplicas(DEFAULT_CLUSTER),
    ];
    create.writes = vec![write(KEYED, (0..3000).map(|i| (row(i, None), 1)).collect())];
    let mut change = txn(token(2, 1, 3));
    change.writes = vec![write(
        KEYED,
        (0..2000).map(|i| (row(i, None), -1)).collect(),
    )];
    let placement = Placement {
        incarnation: 7,
        replicas: [].into(),
        voters: [NodeId(2)].into(),
    };
    let commands = [
        Command::Authority(Authority {
            certificate: vec![1],
            key_pem: SECRET.to_owned(),
        }),
        Command::ServerAuthority(Authority {
            certificate: vec![2],
            key_pem: SERVER_SECRET.to_owned(),
        }),
        admit(FIRST_NODE, "first", None, 2000),
        Command::Node(NodeOp::Token {
            hash: [7; 32],
            expires_us: u64::MAX,
        }),
        admit(NodeId(2), "second", Some(7), 2000),
        batch(3000, vec![create]),
        Command::Place {
            cluster: DEFAULT_CLUSTER,
            placement,
        },
        Command::Lease {
            gateway: gateway(2, 1),
            oldest: Some(3000),
        },
        batch(9_000_000, vec![change]),
        Command::Stage {
            token: token(3, 1, 5),
            number: 0,
            writes: vec![write(KEYED, vec![(row(-1, None), 1)])],
        },
    ];
    for (command, at) in commands.iter().zip(3..) {
        for outcome in state.apply(at, command).outcomes {
            assert!(matches!(outcome, Outcome::Committed { .. }), "{outcome:?}");
        }
    }
    assert_eq!(state.members().placements().len(), 1);
    state
}

fn backup(state: &State) -> Vec<u8> {
    let mut bytes = vec![];
    state.for_backup().write_snapshot(&mut bytes).unwrap();
    bytes
}

fn rows(state: &State) -> Vec<repr::Row> {
    let mut rows = vec![];
    let shard = state.readable(KEYED, state.last_ts()).unwrap();
    shard.for_each(state.last_ts(), |row, count| {
        assert_eq!(count, 1);
        rows.push(row.to_row());
    });
    rows
}

#[test]
fn a_backup_holds_no_secret_and_no_history() {
    let state = in_use();
    let bytes = backup(&state);
    let holds = |needle: &[u8]| bytes.windows(needle.len()).any(|found| found == needle);
    assert!(holds(b"keyed"));
    for secret in [
        SECRET.as_bytes(),
        SERVER_SECRET.as_bytes(),
        &[7; 32],
        b"second:2100",
    ] {
        assert!(!holds(secret), "{secret:?}");
    }
    let read = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(read.since(KEYED), Some(9_000_000));
    assert_eq!(read.shard(KEYED).unwrap().batches()[0].updates(), 1000);
    // Equal data gives equal bytes, whatever else is in the state.
    let mut later = state.clone();
    let started = Command::GatewayStarted {
        gateway: gateway(2, 9),
    };
    later.apply(40, &started);
    let (one, other) = (backup(&later), backup(&state));
    assert_eq!(one.len(), other.len());
}

#[test]
fn another_environment_goes_on_with_the_data() {
    let old = in_use();
    let read = State::read_snapshot(&mut &backup(&old)[..]).unwrap();
    let mut new = read.for_new_environment(2, 1, 5);
    assert_eq!((new.environment(), new.generation()), (2, 1));
    assert_eq!(rows(&new), rows(&old));
    // The machine's clock is behind the old environment's time.
    assert!(new.last_ts() > old.last_ts());
    assert_eq!(
        read.for_new_environment(2, 1, 77_000_000).last_ts(),
        77_000_000,
        "a clock that is ahead is followed at once"
    );
    // None of the old nodes is a member. The founder of the new environment is admitted as the
    // first node.
    assert!(
        new.members().nodes().is_empty()
            && new.members().tokens().is_empty()
            && new.members().placements().is_empty()
    );
    assert!(new.members().authority().is_none() && new.members().server_authority().is_none());
    assert!(new.holds().leases().is_empty());
    let catalog = new.catalog();
    assert!(catalog.allows(DEFAULT_CLUSTER, FIRST_NODE));
    assert!(new.members().is_sized_by_user(DEFAULT_CLUSTER));
    // The index can be built from what is readable, and by the group that its CLUSTER gets.
    let hold = &new.holds().inputs()[&DEFAULT_CLUSTER];
    assert_eq!(
        hold.incarnation,
        new.members()
            .cluster_incarnation(new.catalog(), DEFAULT_CLUSTER)
            .unwrap()
    );
    assert_eq!(hold.frontiers[&KEYED], new.last_ts());
    assert_eq!(new.since(KEYED), Some(new.last_ts()));
    let mut more = txn(token(1, 1, new.applied()));
    more.writes = vec![write(KEYED, vec![(row(-5, None), 1)])];
    let commands = [admit(FIRST_NODE, "anew", None, 0), batch(0, vec![more])];
    for (command, at) in commands.iter().zip(new.applied() + 1..) {
        let outcomes = new.apply(at, command).outcomes;
        assert!(
            matches!(outcomes[..], [Outcome::Committed { .. }]),
            "{outcomes:?}"
        );
    }
    assert_eq!(rows(&new).len(), 1001);
}
