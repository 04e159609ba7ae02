//! Encodings that are in existing logs and snapshots, which must always be readable. If a hash here
//! changes, the encoding has changed: append to enums, or raise the version and keep reading the
//! old one.

use super::build::{
    admit, batch, in_schema, index, init, row, sequence, session, table, temporary_schema, token,
    txn, with_tables, write,
};
use crate::command::{CatalogOp, Check, Command, NodeOp, Outcome, Txn, Write};
use crate::keys::{KeyOp, NodeKeys, SealedAuthority};
use crate::lock::{
    AdvisoryKey, IfLocked, LockObject, LockRequest, LockScope, LockTarget, NotLocked, Notification,
    ReadRow, Unlock,
};
use crate::node::{Authority, NodeStatus, Placement};
use crate::state::{DEFAULT_DATABASE, DEFAULT_REPLICA, DEFAULT_SCHEMA, ReservedNumbers, State};
use catalog::access::{Membership, RoleDetails, Verifier};
use catalog::external::Sealed;
use catalog::grants::{DefaultsFor, DefaultsOf, Grant, Privileges};
use catalog::lock_mode::RowLockMode;
use catalog::logins::{AccessToken, ClientOrigin, JwtKeys, JwtOptions, LoginRule, Method};
use catalog::rules::{
    Action, Attribute, CheckRule, DeclaredAttribute, Deferral, ForeignKey, GeneratedColumn, Part,
    Rule,
};
use catalog::temporary::OnCommit;
use catalog::types::{DomainCheck, DomainType, TypeKind, UserType};
use catalog::{
    ClusterDefinition, Column, ColumnDefault, DEFAULT_CLUSTER, DEFAULT_ROLE, Database, Identity,
    Item, ItemKind, KeyConstraintKind, MaterializedView, Origin, Plan, Role, Schema, SequenceOwner,
    SequencePosition, Source, Subject, View,
};
use repr::{
    ClusterId, CompositeType, DatabaseId, Datum, EnumKey, EnumLabel, EnumType, EnumValue, GlobalId,
    Level, NodeId, ReplicaId, RoleId, Row, SchemaId, ShardId, SqlType,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

fn every_kind_of_item() -> Vec<Arc<Item>> {
    let columns = vec![Column {
        name: "a".into(),
        ty: SqlType::Text,
        nullable: false,
    }];
    let plan = Plan {
        cluster: ClusterId(1),
        bytes: vec![1, 2],
        hash: 3,
        shards: BTreeSet::from([ShardId(4)]),
        as_of: 5,
    };
    let view = View {
        columns: columns.clone(),
        query_sql: "SELECT 1".into(),
    };
    let materialized = MaterializedView {
        columns: columns.clone(),
        query_sql: "SELECT 1".into(),
        plan,
        arranged_by: vec![0],
        unique_keys: vec![vec![0]],
    };
    let generator = Origin::Counter {
        tick_interval_us: 7,
        max_cardinality: Some(8),
    };
    let source = Source {
        shard: ShardId(9),
        columns,
        cluster: ClusterId(1),
        origin: generator,
    };
    let mut with_default = Item::clone(&table(16384, "t", &[&[0], &[1, 0]]));
    if let ItemKind::Table(table) = &mut with_default.kind {
        table.defaults = vec![ColumnDefault {
            column: 1,
            sql: "0".into(),
        }];
    }
    let of_kind = |kind| {
        Arc::new(Item {
            kind,
            ..with_default.clone()
        })
    };
    vec![
        Arc::new(with_default.clone()),
        index(16390, "i", 16384, ClusterId(1)),
        of_kind(ItemKind::View(view)),
        of_kind(ItemKind::MaterializedView(materialized)),
        of_kind(ItemKind::Source(source)),
    ]
}

fn every_operation() -> Vec<CatalogOp> {
    let cluster = ClusterDefinition {
        id: ClusterId(1),
        name: "c".into(),
        incarnation: 2,
        workers: 3,
        memory_limit_bytes: Some(4),
        replicas: vec![ReplicaId(5)],
    };
    let schema = Schema {
        id: SchemaId(1),
        database: DatabaseId(2),
        name: "s".into(),
        owner: RoleId(3),
    };
    let mut ops = vec![
        CatalogOp::CreateDatabase(Database {
            id: DatabaseId(1),
            name: "d".into(),
        }),
        CatalogOp::CreateSchema(schema),
        CatalogOp::CreateRole(Role {
            id: RoleId(1),
            name: "r".into(),
            superuser: true,
        }),
        CatalogOp::CreateCluster(cluster.clone()),
        CatalogOp::DropItems(vec![GlobalId(16384)]),
        CatalogOp::DropSchema(SchemaId(1)),
        CatalogOp::RenameItem {
            id: GlobalId(16384),
            name: "n".into(),
        },
        CatalogOp::UpdateCluster(cluster),
        CatalogOp::DropCluster(ClusterId(1)),
        CatalogOp::DropRole(RoleId(1)),
        CatalogOp::DropDatabase(DatabaseId(1)),
    ];
    for item in every_kind_of_item() {
        ops.push(CatalogOp::CreateItem(item.clone()));
        ops.push(CatalogOp::UpdateItem(item));
    }
    ops
}

#[test]
fn catalog_operations_keep_their_bytes() {
    let mut all = txn(token(1, 2, 3));
    all.catalog_ops = every_operation();
    all.checks = vec![
        Check::ShardUnchanged {
            shard: ShardId(1),
            since: 2,
        },
        Check::CatalogUnchanged { version: 3 },
    ];
    all.writes = vec![Write {
        truncate: true,
        ..write(ShardId(1), vec![(row(1, None), -1)])
    }];
    let command = batch(9, vec![all]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    assert_eq!((bytes.len(), xxh3_64(&bytes)), (529, 3490688832893976276));
}

#[test]
fn commands_about_nodes_keep_their_bytes() {
    let hash = [7; 32];
    let placement = Placement {
        incarnation: 2,
        replicas: BTreeMap::from([(ReplicaId(3), NodeId(4))]),
        voters: BTreeSet::from([NodeId(4), NodeId(5)]),
    };
    let authority = Authority {
        certificate: vec![1, 2],
        key_pem: "k".into(),
    };
    let started = NodeOp::Started {
        node: NodeId(2),
        incarnation: 3,
        mesh_addr: "m".into(),
        sql_addr: "s".into(),
        http_addr: "h".into(),
        version: "v".into(),
    };
    let status = |status| {
        Command::Node(NodeOp::SetStatus {
            node: NodeId(2),
            status,
        })
    };
    let expires_us = 9;
    let commands = [
        (Command::Authority(authority), "0109020102016b"),
        (
            admit(NodeId(2), "a", None, 5),
            "010a0002016106613a323130300005",
        ),
        (
            admit(NodeId(2), "a", Some(7), 5),
            &format!("010a0002016106613a3231303001{}05", "07".repeat(32)),
        ),
        (Command::Node(started), "010a010203016d017301680176"),
        (status(NodeStatus::Active), "010a020200"),
        (status(NodeStatus::Draining), "010a020201"),
        (status(NodeStatus::Removed), "010a020202"),
        (
            Command::Node(NodeOp::Token { hash, expires_us }),
            &format!("010a03{}09", "07".repeat(32)),
        ),
        (
            Command::Place {
                cluster: ClusterId(1),
                placement,
            },
            "010b0102010304020405",
        ),
        (
            Command::Dismiss {
                cluster: ClusterId(1),
                replicas: vec![ReplicaId(2), ReplicaId(3)],
            },
            "010d01020203",
        ),
        (Command::Level(Level(1)), "010e01"),
    ];
    for (command, golden) in commands {
        let bytes = command.encode();
        let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(hex, golden, "{command:?}");
        assert_eq!(Command::decode(&bytes).unwrap(), command);
    }
}

#[test]
fn snapshots_of_nodes_keep_their_bytes() {
    let mut state = State::new();
    let authority = Authority {
        certificate: vec![1, 2],
        key_pem: "k".into(),
    };
    let placement = Placement {
        incarnation: 1,
        replicas: BTreeMap::from([(DEFAULT_REPLICA, NodeId(1))]),
        voters: BTreeSet::from([NodeId(1)]),
    };
    let mut keep = txn(token(1, 1, 1));
    keep.catalog_ops = vec![CatalogOp::KeepReplicas(DEFAULT_CLUSTER)];
    let commands = [
        init(),
        Command::Authority(authority),
        admit(NodeId(1), "a", None, 5),
        Command::Node(NodeOp::Token {
            hash: [7; 32],
            expires_us: 2000,
        }),
        admit(NodeId(2), "b", Some(7), 5),
        Command::Place {
            cluster: DEFAULT_CLUSTER,
            placement,
        },
        batch(2000, vec![keep]),
    ];
    for (command, index) in commands.iter().zip(1..) {
        let applied = state.apply(index, command);
        assert_eq!(applied.changes.nodes_changed, index > 1, "{command:?}");
    }
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    assert_eq!(state.hash(), 9695610578239366475);
    assert_eq!((bytes.len(), xxh3_64(&bytes)), (228, 10953499525919438637));
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.hash(), state.hash());
    assert_eq!(restored.members().nodes(), state.members().nodes());
    assert_eq!(restored.members().tokens(), state.members().tokens());
    assert_eq!(
        restored.members().placements(),
        state.members().placements()
    );
    let founders = |state: &State| state.members().founders(DEFAULT_CLUSTER).cloned();
    assert_eq!(founders(&restored), Some(BTreeSet::from([NodeId(1)])));
    assert_eq!(restored.members().authority(), state.members().authority());
    assert!(restored.members().is_sized_by_user(DEFAULT_CLUSTER));
}

#[test]
fn the_server_authority_keeps_its_bytes() {
    let authority = |key: &str| {
        Command::ServerAuthority(Authority {
            certificate: vec![1, 2],
            key_pem: key.into(),
        })
    };
    let bytes = authority("k").encode();
    let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
    assert_eq!(hex, "0113020102016b");
    assert_eq!(Command::decode(&bytes).unwrap(), authority("k"));
    let mut state = State::new();
    for (command, index) in [init(), authority("k"), authority("later")].iter().zip(1..) {
        let changed = state.apply(index, command).changes.nodes_changed;
        assert_eq!(changed, index == 2, "only the first one is used");
    }
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    assert_eq!((bytes.len(), xxh3_64(&bytes)), (139, 11415311220783079493));
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.members().server_authority().unwrap().key_pem, "k");
    assert!(restored.members().authority().is_none());
}

#[test]
fn keys_of_the_environment_keep_their_bytes() {
    let sealed = |key, byte| Sealed {
        key,
        bytes: vec![byte],
    };
    let node = NodeId(1);
    let authority = SealedAuthority {
        certificate: vec![1, 2],
        key: sealed(3, 4),
    };
    let keys = NodeKeys {
        secrets: 3,
        trusts: 4,
        certificate: 5,
    };
    let ops = [
        (
            KeyOp::Add {
                number: 1,
                hash: [7; 32],
                node,
            },
            format!("01140001{}01", "07".repeat(32)),
        ),
        (KeyOp::Has { node, keys }, "01140101030405".to_owned()),
        (
            KeyOp::Authority {
                number: 1,
                authority,
            },
            "01140201020102030104".to_owned(),
        ),
        (
            KeyOp::Renew {
                secrets: true,
                authority: false,
            },
            "0114030100".to_owned(),
        ),
        (
            KeyOp::ResealAuthority {
                number: 1,
                old: sealed(3, 4),
                new: sealed(5, 6),
            },
            "01140401030104050106".to_owned(),
        ),
        (
            KeyOp::ServerAuthority {
                old: None,
                authority: SealedAuthority {
                    certificate: vec![1, 2],
                    key: sealed(3, 4),
                },
            },
            "01140700020102030104".to_owned(),
        ),
        (
            KeyOp::ResealSecret {
                id: GlobalId(2),
                old: 3,
                new: sealed(5, 6),
            },
            "0114050203050106".to_owned(),
        ),
    ];
    let mut state = State::new();
    state.apply(1, &init());
    state.apply(2, &admit(node, "a", None, 5));
    for ((op, golden), index) in ops.into_iter().zip(3..) {
        let command = Command::Keys(op);
        let bytes = command.encode();
        let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(hex, golden, "{command:?}");
        assert_eq!(Command::decode(&bytes).unwrap(), command);
        let applied = state.apply(index, &command);
        let is_of_nodes = !matches!(command, Command::Keys(KeyOp::ResealSecret { .. }));
        assert_eq!(applied.changes.nodes_changed, is_of_nodes, "{command:?}");
        assert!(matches!(applied.outcomes[0], Outcome::Committed { .. }));
    }
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    assert_eq!((bytes.len(), xxh3_64(&bytes)), (207, 5272819454742342810));
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.members().keys(), state.members().keys());
    assert_eq!(restored.members().keys().authorities[&1].key, sealed(5, 6));
}

#[test]
fn allowed_nodes_keep_their_bytes() {
    let mut allow = txn(token(1, 1, 1));
    allow.catalog_ops = vec![CatalogOp::AllowNodes {
        cluster: DEFAULT_CLUSTER,
        nodes: BTreeSet::from([NodeId(1)]),
    }];
    let command = batch(2000, vec![allow]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
    assert_eq!(hex, "0101fbd00701010101010100010e010101000000");
    let mut state = State::new();
    for (command, index) in [init(), admit(NodeId(1), "a", None, 5), command]
        .iter()
        .zip(1..)
    {
        state.apply(index, command);
    }
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    assert_eq!((bytes.len(), xxh3_64(&bytes)), (169, 18410788043382181459));
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
}

#[cfg(debug_assertions)]
#[ignore = "a bug on purpose, for the whole process: see the crate `fault_injection`"]
#[test]
fn planted_copy_on_a_pool_node_is_noticed() {
    let planted = fault_injection::switch();
    planted.choose(Some("h175p"));
    assert!(std::panic::catch_unwind(the_pool_keeps_its_bytes).is_err());
}

#[test]
fn the_pool_keeps_its_bytes() {
    use catalog::size::{ClusterSize, ReplicaSize, ServiceId};
    let (cluster, replica) = (DEFAULT_CLUSTER, crate::state::DEFAULT_REPLICA);
    let (service, hash) = (
        ServiceId {
            replica,
            process: 0,
        },
        [7; 32],
    );
    let size = ReplicaSize {
        name: "s".into(),
        processes: 1,
        workers: 2,
        cpu_millis: 3,
        memory_bytes: 4,
        disk_bytes: 5,
    };
    let mut set = txn(token(1, 1, 1));
    set.catalog_ops = vec![CatalogOp::SetSize {
        cluster,
        size: Some(ClusterSize {
            size: size.clone(),
            is_pooled: true,
        }),
    }];
    let commands = [
        init(),
        admit(NodeId(1), "a", None, 5),
        batch(2000, vec![set]),
        Command::Node(NodeOp::ServiceToken {
            service,
            hash,
            expires_us: 9000,
        }),
        Command::Node(NodeOp::ServiceProblem {
            service,
            problem: Some("p".into()),
        }),
        Command::Node(NodeOp::Admit {
            node: NodeId(2),
            public_key: vec![2],
            mesh_addr: "b:2100".into(),
            token_hash: Some(hash),
            wall_us: 5,
        }),
    ];
    let mut state = State::new();
    for (command, index) in commands.iter().zip(1..) {
        state.apply(index, command);
    }
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.members().services(), state.members().services());
    assert!(
        restored.members().is_pool_node(NodeId(2))
            && !restored.members().counts_as_holder(NodeId(2))
    );
    let elsewhere = restored.for_new_environment(2, 1, 3000);
    assert_eq!(elsewhere.catalog().pool_size(cluster), Some(&size));
    assert!(
        elsewhere.members().services().is_empty() && !elsewhere.members().is_pool_node(NodeId(2))
    );
    let log = Vec::from_iter(commands[2..].iter().flat_map(Command::encode));
    assert_eq!(
        (xxh3_64(&log), xxh3_64(&bytes)),
        (471226436843130114, 587060406135550598)
    );
}

#[test]
fn locations_keep_their_bytes_and_go_with_their_nodes() {
    let node = NodeId(2);
    let locate = Command::Node(NodeOp::SetLocation {
        gateway: catalog::session::Gateway {
            node,
            incarnation: 3,
        },
        zone: Some("z".into()),
        prefers_leader: true,
    });
    let commands = [
        init(),
        admit(NodeId(1), "a", None, 5),
        admit(node, "b", None, 5),
        locate.clone(),
    ];
    let mut state = State::new();
    for (command, index) in commands.iter().zip(1..) {
        state.apply(index, command);
    }
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let mut restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.members().zones().of(node), Some("z"));
    assert!(restored.members().prefers_leader(node));
    assert!(
        state
            .for_new_environment(2, 1, 3000)
            .members()
            .zones()
            .is_empty()
    );

    let status = crate::NodeStatus::Removed;
    restored.apply(5, &Command::Node(NodeOp::SetStatus { node, status }));
    restored.apply(6, &locate);
    assert!(restored.members().zones().is_empty() && !restored.members().prefers_leader(node));
    assert_eq!(
        (xxh3_64(&locate.encode()), xxh3_64(&bytes)),
        (3122071866489966947, 2903862650695287522)
    );
}

#[test]
fn policies_keep_their_bytes() {
    use catalog::security::{Policy, PolicyCommand, RelationSecurity};
    let (mut state, relation) = (with_tables(), GlobalId(16384));
    let mut security = RelationSecurity {
        is_enabled: true,
        is_invoker: true,
        ..RelationSecurity::default()
    };
    let commands = [
        PolicyCommand::Select,
        PolicyCommand::Insert,
        PolicyCommand::Update,
        PolicyCommand::Delete,
    ];
    for (command, id) in commands.map(Some).into_iter().chain([None]).zip(17000..) {
        security.put(Policy {
            id: GlobalId(id),
            name: format!("p{id}"),
            is_permissive: command.is_some(),
            command,
            roles: [DEFAULT_ROLE].into(),
            using: Some("a = 1".into()),
            check: None,
        });
    }
    let mut set = txn(token(1, 2, 2));
    set.catalog_ops = vec![
        CatalogOp::SetSecurity {
            relation,
            security: security.clone(),
        },
        CatalogOp::Comment {
            on: Subject::Policy(GlobalId(17000)),
            text: Some("c".into()),
        },
    ];
    let command = batch(3000, vec![set]);
    state.apply(3, &command);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(
        *restored
            .for_new_environment(2, 1, 4000)
            .catalog()
            .security_of(relation),
        security
    );
    assert_eq!(
        (xxh3_64(&command.encode()), xxh3_64(&bytes)),
        (490298830415978033, 16819247265071674210)
    );
}

#[test]
fn the_properties_of_an_item_keep_their_bytes_and_go_with_it() {
    use catalog::security::RelationSecurity;
    use catalog::{ItemProperties, Retention};
    let security = RelationSecurity {
        is_enabled: true,
        ..RelationSecurity::default()
    };
    let properties = ItemProperties {
        triggers: vec![],
        retention: Some(Retention { for_us: 7, from: 8 }),
        security: Some(Arc::new(security)),
        is_narrow: true,
        timestamp_interval_us: Some(9),
    };
    assert_eq!(
        repr::codec::encode(1, &properties),
        [1, 4, 0, 7, 8, 1, 1, 0, 0, 0, 0, 2, 3, 9]
    );
    // Feature level 3 has only the others.
    let properties = ItemProperties {
        timestamp_interval_us: None,
        ..properties
    };
    let table = GlobalId(16384);
    for level in [Level(3), Level(4)] {
        let mut state = with_tables();
        state.raise_level(level);
        let all = &mut state.catalog_mut().properties;
        all.change(table, |of| of.clone_from(&properties));
        let mut bytes = vec![];
        state.write_snapshot(&mut bytes).unwrap();
        let mut restored = State::read_snapshot(&mut &bytes[..]).unwrap();
        assert_eq!(restored.catalog(), state.catalog());
        assert!(restored.catalog().properties.has_security());
        let mut drop = txn(token(1, 2, 2));
        drop.catalog_ops = vec![CatalogOp::DropItems(vec![table])];
        restored.apply(3, &batch(3000, vec![drop]));
        assert_eq!(restored.catalog().properties, Default::default());
    }
}

#[test]
fn processes_keep_their_bytes() {
    let (cluster, replica) = (DEFAULT_CLUSTER, crate::state::DEFAULT_REPLICA);
    let mut set = txn(token(1, 1, 1));
    set.catalog_ops = vec![CatalogOp::SetProcesses {
        cluster,
        processes: 2,
    }];
    let processes = BTreeMap::from([(replica, vec![NodeId(2), NodeId(1)])]);
    let place = Command::PlaceProcesses {
        cluster,
        placement: Placement {
            incarnation: 1,
            replicas: BTreeMap::from([(replica, NodeId(2))]),
            voters: BTreeSet::from([NodeId(1)]),
        },
        processes: processes.clone(),
    };
    let commands = [
        init(),
        admit(NodeId(1), "a", None, 5),
        admit(NodeId(2), "b", None, 5),
        batch(2000, vec![set]),
        place,
    ];
    let mut state = State::new();
    for (command, index) in commands.iter().zip(1..) {
        state.apply(index, command);
    }
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.members().process_nodes(), &processes);
    let elsewhere = restored.for_new_environment(2, 1, 3000);
    assert_eq!(elsewhere.catalog().processes_of(cluster), 2);
    assert!(elsewhere.members().process_nodes().is_empty());
    let log = commands[3..].iter().flat_map(Command::encode);
    let log: String = log.map(|b| format!("{b:02x}")).collect();
    assert_eq!(
        (log.as_str(), xxh3_64(&bytes)),
        (
            "0101fbd00701010101010100013201020000000115010101010201010101020201",
            10289299993762582977
        )
    );
}

fn every_kind_of_rule() -> Vec<Rule> {
    let key = ForeignKey {
        id: GlobalId(16411),
        name: "f".into(),
        columns: vec![1],
        references: GlobalId(16384),
        key: GlobalId(16385),
        referenced: vec![0],
        match_full: true,
        on_delete: Action::SetDefault,
        on_update: Action::Cascade,
        set_columns: vec![1],
        deferral: Deferral::InitiallyDeferred,
        is_valid: false,
    };
    let check = CheckRule {
        id: GlobalId(16410),
        name: "c".into(),
        sql: "a > 0".into(),
        columns: vec![0],
        no_inherit: true,
        is_valid: true,
    };
    vec![
        Rule::Check(check),
        Rule::Generated(GeneratedColumn {
            column: 1,
            sql: "a".into(),
        }),
        Rule::ForeignKey(key),
        Rule::IndexPredicate {
            index: GlobalId(16500),
            sql: "a > 1".into(),
        },
        Rule::IndexOrder {
            index: GlobalId(16500),
            options: vec![0, 3],
        },
    ]
}

#[test]
fn keys_keep_their_bytes() {
    let kinds = [
        KeyConstraintKind::Primary,
        KeyConstraintKind::Unique,
        KeyConstraintKind::UniqueNulls,
        KeyConstraintKind::Index,
        KeyConstraintKind::IndexNulls,
    ];
    let mut item = Item::clone(&table(16384, "t", &[&[0][..]; 5]));
    if let ItemKind::Table(table) = &mut item.kind {
        for (key, kind) in table.keys.iter_mut().zip(kinds) {
            key.kind = kind;
        }
    }
    let mut create = txn(token(1, 1, 1));
    create.catalog_ops = vec![CatalogOp::CreateItem(item.into())];
    let command = batch(2000, vec![create]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    assert_eq!((bytes.len(), xxh3_64(&bytes)), (117, 10894298766430620733));
    assert_eq!(
        repr::codec::encode(1, &KeyConstraintKind::PartialIndexNulls),
        [1, 6]
    );
}

#[test]
fn uses_of_keys_keep_their_bytes() {
    let mut state = with_tables();
    let (shard, since) = (ShardId(16384), 2000);
    let listed = Some(Row::pack_slice(&[Datum::Int32(1)]));
    let checks = |key: Option<Row>| {
        let constraint = GlobalId(16385);
        [
            Check::KeyReferenced {
                shard,
                constraint,
                key: key.clone(),
                since,
            },
            Check::KeyRemoved {
                shard,
                constraint,
                key,
                since,
            },
        ]
    };
    let mut both = txn(token(1, 2, 2));
    both.checks = checks(listed).into_iter().chain(checks(None)).collect();
    let command = batch(3000, vec![both]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
    assert_eq!(
        hex,
        "0101fbb80b01010101020200000404fb0040fb014001020701fbd00705fb0040fb014001020701fbd00704fb0040fb014000fbd00705fb0040fb014000fbd0070000"
    );
    let applied = state.apply(3, &command);
    assert_eq!(applied.outcomes, [Outcome::Committed { ts: 3000 }]);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    assert_eq!((bytes.len(), xxh3_64(&bytes)), (327, 17489643390715022459));
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    let mut again = vec![];
    restored.write_snapshot(&mut again).unwrap();
    assert_eq!(again, bytes);
}

#[test]
fn rules_keep_their_bytes() {
    let mut set = txn(token(1, 2, 2));
    set.catalog_ops = vec![CatalogOp::SetRules {
        table: GlobalId(16384),
        rules: every_kind_of_rule(),
    }];
    let command = batch(3000, vec![set]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
    assert_eq!(
        hex,
        "0101fbb80b010101010202000117fb00400500fb1a4001630561203e2030010001010101016102fb1b4001660101fb0040fb014001000104020101020003fb74400561203e203105fb7440020003000000"
    );
    let mut state = with_tables();
    let applied = state.apply(3, &command);
    assert_eq!(applied.outcomes, [Outcome::Committed { ts: 3000 }]);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    assert_eq!((bytes.len(), xxh3_64(&bytes)), (354, 11830183611023991040));
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
}

#[test]
fn declared_attributes_keep_their_bytes() {
    let declared = |part, with| Rule::Declared(DeclaredAttribute { part, with });
    let index = Part::Index(GlobalId(16500));
    let rules = vec![
        declared(
            Part::Table,
            Attribute::Parameters(vec!["fillfactor=70".into()]),
        ),
        declared(Part::Column(1), Attribute::Collation("C".into())),
        declared(index, Attribute::Method("hash".into())),
        declared(index, Attribute::Classes(vec!["text_pattern_ops".into()])),
        declared(index, Attribute::Included(vec![1])),
        declared(index, Attribute::Unique),
    ];
    let mut set = txn(token(1, 1, 1));
    set.catalog_ops = vec![CatalogOp::SetRules {
        table: GlobalId(16384),
        rules,
    }];
    let command = batch(3000, vec![set]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
    assert_eq!(
        hex,
        "0101fbb80b010101010101000117fb004006060000010d66696c6c666163746f723d37300601010101430602fb74400204686173680602fb7440030110746578745f7061747465726e5f6f70730602fb74400401010602fb744005000000"
    );
}

#[test]
fn an_authority_that_is_not_due_keeps_its_bytes_and_is_refused() {
    let key = Sealed {
        key: 3,
        bytes: vec![4],
    };
    let authority = SealedAuthority {
        certificate: vec![1, 2],
        key,
    };
    let command = Command::Keys(KeyOp::DueAuthority {
        number: 1,
        authority,
    });
    assert_eq!(command.encode(), [1, 0x14, 6, 1, 2, 1, 2, 3, 1, 4]);
    let outcomes = with_tables().apply(3, &command).outcomes;
    assert!(matches!(outcomes[..], [Outcome::Invalid { .. }]));
}

#[test]
fn revisions_of_upstream_columns_keep_their_bytes() {
    use catalog::source::{PostgresRevision, PostgresTable, TableOrigin, UpstreamTable};

    let table = PostgresTable {
        oid: 1,
        published_by: 2,
        schema: "s".into(),
        name: "t".into(),
        columns: vec![],
    };
    let revision = PostgresRevision {
        expression: Some(7),
        rewrites: vec![8, 9],
    };
    let mut alter = txn(token(1, 2, 2));
    alter.catalog_ops = vec![CatalogOp::SetRules {
        table: GlobalId(16384),
        rules: vec![Rule::Declared(DeclaredAttribute {
            part: Part::Table,
            with: Attribute::Upstream(UpstreamTable {
                source: GlobalId(20_001),
                copy: 0,
                origin: TableOrigin::PostgresWithRevisions(table, vec![revision]),
            }),
        })],
    }];
    let command = batch(3000, vec![alter]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let origin = [5, 1, 2, 1, b's', 1, b't', 0, 1, 1, 7, 2, 8, 9];
    assert!(bytes.windows(origin.len()).any(|part| part == origin));
}

#[test]
fn the_tracking_of_migrations_keeps_its_bytes() {
    use catalog::source::tracking::{
        FollowedEnum, InitialValue, MySqlTracking, PostgresPartition, PostgresTracking,
        SourceSettings, TrackedColumn,
    };
    use catalog::source::{MySqlTable, PostgresTable, TableOrigin};

    let column = TrackedColumn {
        is_text: true,
        altered_by: 8,
        expression: Some(9),
        labels: vec![(10, "l".into())],
        earlier: [("e".into(), (11, 0))].into(),
        initial: Some(InitialValue(None)),
    };
    let tracking = PostgresTracking {
        file: 3,
        publication_altered_by: 4,
        partitions: vec![PostgresPartition {
            oid: 5,
            file: 6,
            attached_by: 7,
        }],
        columns: vec![column],
        ignored: vec![(0, "i".into())],
        retired: ["r".into()].into(),
        stops_at_new_columns: true,
        copy_gives_way: false,
        column_count: 0,
        later_names: [("s".into(), "n".into())].into(),
    };
    let table = PostgresTable {
        oid: 1,
        published_by: 2,
        schema: "s".into(),
        name: "t".into(),
        columns: vec![],
    };
    let postgres = repr::codec::encode(0, &TableOrigin::TrackedPostgres(table, Box::new(tracking)));
    assert!(postgres.ends_with(b"\x06\x01\x02\x01s\x01t\0\x03\x04\x01\x05\x06\x07\x01\x01\x08\x01\x09\x01\x0a\x01l\x01\x01e\x0b\0\x01\0\x01\0\x01i\x01\x01r\x01\0\0\x01\x01s\x01n"));
    let table = MySqlTable {
        schema: "s".into(),
        name: "t".into(),
        columns: vec![],
    };
    let tracking = MySqlTracking {
        ignored: vec!["i".into()],
        copy_gives_way: true,
    };
    let mysql = repr::codec::encode(0, &TableOrigin::TrackedMySql(table, tracking));
    assert!(mysql.ends_with(b"\x07\x01s\x01t\0\x01\x01i\x01"));
    let settings = SourceSettings {
        adds_columns: true,
        adds_tables: false,
        keeps_schemas: true,
        keeps_collations: true,
        skipped: [5].into(),
        schemas: vec!["s".into()],
        seen: [("s".into(), "t".into())].into(),
        enums: vec![FollowedEnum {
            ty: GlobalId(2),
            oid: 3,
            schema: "s".into(),
            name: "e".into(),
            labels: vec![4],
        }],
    };
    let settings = repr::codec::encode(0, &Attribute::Source(Box::new(settings)));
    assert!(settings.ends_with(
        b"\x0a\x01\0\x01\x01\x01s\x01\x01s\x01t\x01\x02\x03\x01s\x01e\x01\x04\x01\x05\x01"
    ));
}

#[test]
fn sources_and_their_tables_keep_their_bytes() {
    use catalog::external::{Connection, ConnectionValue, External, ExternalKind, System};
    use catalog::source::{
        PostgresColumn, PostgresSource, PostgresTable, TableOrigin, UpstreamTable,
    };

    let (connection, source) = (GlobalId(20_000), GlobalId(20_001));
    let host = ("host".to_owned(), ConnectionValue::Text("db".into()));
    let external = External {
        id: connection,
        schema: DEFAULT_SCHEMA,
        name: "pg".into(),
        owner: DEFAULT_ROLE,
        kind: ExternalKind::Connection(Connection {
            to: System::Postgres,
            options: [host].into(),
        }),
    };
    let item = Item {
        depends_on: [connection].into(),
        kind: ItemKind::Source(Source {
            shard: ShardId(source.0),
            columns: vec![],
            cluster: *with_tables().catalog().clusters.keys().next().unwrap(),
            origin: Origin::Postgres(PostgresSource {
                connection,
                publication: "p".into(),
            }),
        }),
        ..Item::clone(&table(source.0, "shop", &[]))
    };
    let upstream = UpstreamTable {
        source,
        copy: 5,
        origin: TableOrigin::Postgres(PostgresTable {
            oid: 1,
            published_by: 2,
            schema: "s".into(),
            name: "t".into(),
            columns: vec![PostgresColumn {
                name: "c".into(),
                number: 3,
                ty: (4, -1),
            }],
        }),
    };
    let mut create = txn(token(1, 2, 2));
    create.catalog_ops = vec![
        CatalogOp::PutExternal(Arc::new(external)),
        CatalogOp::CreateItem(Arc::new(item)),
        CatalogOp::SetRules {
            table: GlobalId(16384),
            rules: vec![Rule::Declared(DeclaredAttribute {
                part: Part::Table,
                with: Attribute::Upstream(upstream),
            })],
        },
    ];
    let command = batch(3000, vec![create]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let sent = (bytes.len(), xxh3_64(&bytes));
    let mut state = with_tables();
    let outcomes = state.apply(3, &command).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 3000 }]);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let stored = (bytes.len(), xxh3_64(&bytes));
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
    assert_eq!(
        (sent, stored),
        ((106, 11323509458123819144), (401, 8654856133044565585))
    );
}

#[test]
fn roles_keep_their_bytes() {
    let role = |name: &str| Role {
        id: RoleId(16_500),
        name: name.into(),
        superuser: true,
    };
    let details = RoleDetails {
        sessions_max: Some(3),
        password: Some(Verifier("SCRAM-SHA-256$4096:YQ==$YQ==:YQ==".into())),
        password_until_us: Some(-1),
        settings: [("timezone".into(), "UTC".into())].into(),
        ..RoleDetails::default()
    };
    let mut create = txn(token(1, 2, 2));
    create.catalog_ops = vec![
        CatalogOp::CreateRole(role("ann")),
        CatalogOp::SetRole {
            role: role("bob"),
            details: Arc::new(details),
        },
        CatalogOp::SetMembership {
            member: RoleId(16_500),
            of: DEFAULT_ROLE,
            terms: Some(Membership {
                admin: true,
                grantor: DEFAULT_ROLE,
            }),
        },
    ];
    let command = batch(3000, vec![create]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let sent = (bytes.len(), xxh3_64(&bytes));
    let mut state = with_tables();
    let outcomes = state.apply(3, &command).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 3000 }]);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let stored = (bytes.len(), xxh3_64(&bytes));
    assert_eq!(
        (sent, stored),
        ((101, 10035022356630148051), (390, 1017546178799953155))
    );
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());

    let mut drop = txn(token(1, 3, 3));
    drop.catalog_ops = vec![CatalogOp::DropRole(RoleId(16_500))];
    let outcomes = state.apply(4, &batch(4000, vec![drop])).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 4000 }]);
    assert_eq!(state.catalog().access.memberships().count(), 0);
}

#[test]
fn jwt_rules_keep_their_bytes() {
    for (keys, last) in [
        (JwtKeys::Discovered, &[0][..]),
        (JwtKeys::Jwks("u".into()), &[1, 1, b'u']),
        (JwtKeys::Secret(GlobalId(7)), &[2, 7]),
    ] {
        let method = Method::Jwt(JwtOptions::new("i".into(), Some("a".into()), keys).into());
        assert_eq!(
            repr::codec::encode(0, &method),
            [&[0, 5, 1, b'i', 1, b'a'], last].concat()
        );
    }
}

#[test]
fn jwt_rules_with_options_keep_their_bytes() {
    let mut options = JwtOptions {
        required_claims: [("c".into(), vec!["v".into()])].into(),
        role_claim: None,
        allows_nologin: true,
        function_schemas: Some(vec!["s".into()]),
        ..JwtOptions::new("i".into(), None, JwtKeys::Discovered)
    };
    options.limits.subscriptions = 7;
    let method = Method::Jwt(options.into());
    let bytes = [
        0, 6, 1, b'i', 0, 0, 5, 0, 1, 1, b'c', 1, 1, b'v', 1, 0, 2, 1, 3, 1, 1, 1, b's', 4, 50,
        100, 7, 25,
    ];
    assert_eq!(repr::codec::encode(0, &method), bytes);
}

#[test]
fn authentication_rules_and_access_tokens_keep_their_bytes() {
    let rule = LoginRule {
        role: Some(DEFAULT_ROLE),
        database: Some(DEFAULT_DATABASE),
        from: Some(ClientOrigin::Network("10.0.0.0/8".parse().unwrap())),
        encrypted: Some(true),
        method: Method::Certificate,
    };
    let access_token = AccessToken {
        role: DEFAULT_ROLE,
        name: "web".into(),
        expires_us: Some(7),
    };
    let mut create = txn(token(1, 2, 2));
    create.catalog_ops = vec![
        CatalogOp::SetLoginRule {
            number: 10,
            rule: Some(rule),
        },
        CatalogOp::SetAccessToken {
            hash: [9; 32],
            token: Some(access_token),
        },
        CatalogOp::AllowConnections {
            database: DEFAULT_DATABASE,
            allowed: false,
        },
    ];
    let command = batch(3000, vec![create]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let sent = (bytes.len(), xxh3_64(&bytes));
    let mut state = with_tables();
    let outcomes = state.apply(3, &command).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 3000 }]);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let stored = (bytes.len(), xxh3_64(&bytes));
    assert_eq!(
        (sent, stored),
        ((83, 16282906950581189842), (354, 1808874820225364113))
    );
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
}

#[test]
fn privileges_keep_their_bytes() {
    let role = RoleId(16_500);
    let mut create = txn(token(1, 2, 2));
    create.catalog_ops = vec![CatalogOp::CreateRole(Role {
        id: role,
        name: "ann".into(),
        superuser: false,
    })];
    let grants = vec![Grant {
        to: Some(role),
        by: DEFAULT_ROLE,
        privileges: Privileges::SELECT.and(Privileges::CREATE_CLUSTER),
        grantable: Privileges::SELECT,
    }];
    let public = DEFAULT_SCHEMA;
    let mut grant = txn(token(1, 3, 3));
    grant.checks = vec![Check::RightsUnchanged { version: 0 }];
    grant.catalog_ops = vec![
        CatalogOp::SetGrants {
            on: Subject::Schema(public),
            grants: grants.clone(),
        },
        CatalogOp::SetGrants {
            on: Subject::System,
            grants: grants.clone(),
        },
        CatalogOp::SetOwner {
            on: Subject::Cluster(DEFAULT_CLUSTER),
            owner: role,
        },
        CatalogOp::SetDefaultGrants {
            of: DefaultsOf {
                creator: role,
                database: DEFAULT_DATABASE,
                schema: Some(public),
                kind: DefaultsFor::Schemas,
            },
            grants: Some(grants),
        },
    ];
    let late = grant.clone();
    let command = batch(3000, vec![create, grant]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let sent = (bytes.len(), xxh3_64(&bytes));
    let mut state = with_tables();
    let outcomes = state.apply(3, &command).outcomes;
    assert_eq!(outcomes[1], Outcome::Committed { ts: 3000 });
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let stored = (bytes.len(), xxh3_64(&bytes));
    assert_eq!(
        (sent, stored),
        ((91, 10617362306059925388), (353, 2188665213588316996))
    );
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
    assert_eq!(state.catalog().grants.changed_at(), 3);

    // A transaction that was planned with other rights.
    let late = Txn {
        token: token(1, 4, 4),
        ..late
    };
    let outcomes = state.apply(4, &batch(4000, vec![late])).outcomes;
    assert_eq!(outcomes, [Outcome::CatalogMoved]);
}

#[test]
fn temporary_objects_keep_their_bytes() {
    let schema = SchemaId(16410);
    let on_commit = |table, action| CatalogOp::OnCommit {
        table: GlobalId(table),
        action,
    };
    let mut create = txn(token(1, 2, 2));
    create.catalog_ops = vec![
        CatalogOp::CreateTemporarySchema {
            schema: temporary_schema(schema),
            session: session(1),
        },
        CatalogOp::CreateItem(in_schema(&table(16411, "t", &[]), schema)),
        CatalogOp::CreateItem(in_schema(&table(16412, "u", &[]), schema)),
        on_commit(16411, OnCommit::DeleteRows),
        on_commit(16412, OnCommit::Drop),
    ];
    let command = batch(3000, vec![create]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let sent = (bytes.len(), xxh3_64(&bytes));
    let mut state = with_tables();
    let before = state.catalog().items.clone();
    let outcomes = state.apply(3, &command).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 3000 }]);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let stored = (bytes.len(), xxh3_64(&bytes));
    assert_eq!(
        (sent, stored),
        ((121, 9714867479416207723), (433, 5121718719978346028))
    );
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
    // A backup belongs to no session.
    let backup = state.for_backup();
    assert_eq!(backup.catalog().items, before);
    assert!(backup.catalog().temporary.is_empty());
}

/// At feature level 0, the state must not contain anything that releases without levels cannot
/// read.
#[test]
fn a_level_rises_once_and_is_kept() {
    let mut state = State::new();
    let started = |version: &str| {
        Command::Node(NodeOp::Started {
            node: NodeId(1),
            incarnation: 1,
            mesh_addr: "m".into(),
            sql_addr: "s".into(),
            http_addr: "h".into(),
            version: version.into(),
        })
    };
    let raise = Command::Level(Level(1));
    let before = [init(), admit(NodeId(1), "a", None, 5), started("0.1.0")];
    for (command, index) in before.iter().zip(1..) {
        state.apply(index, command);
    }
    let refused = state.apply(4, &raise);
    assert!(matches!(refused.outcomes[..], [Outcome::Invalid { .. }]));
    assert_eq!(state.catalog().level, Level(0));
    state.apply(5, &started("0.2.0"));
    let snapshot = |state: &State| {
        let mut bytes = vec![];
        state.write_snapshot(&mut bytes).unwrap();
        bytes
    };
    let before = snapshot(&state).len();
    let applied = state.apply(6, &raise);
    assert!(applied.changes.catalog_changed);
    assert_eq!(
        (state.catalog().level, state.catalog().version),
        (Level(1), 6)
    );
    for lower in [Level(0), Level(1)] {
        let index = state.applied() + 1;
        let applied = state.apply(index, &Command::Level(lower));
        assert!(!applied.changes.catalog_changed);
        assert_eq!(state.catalog().level, Level(1));
    }
    let bytes = snapshot(&state);
    // A frame of its own: length, version, variant, level.
    assert_eq!(bytes.len(), before + 4 + 3);
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
}

#[test]
fn outcomes_keep_their_bytes() {
    let outcomes = vec![
        Outcome::Committed { ts: 1 },
        Outcome::Conflict {
            shard: Some(ShardId(2)),
        },
        Outcome::UniqueViolation {
            shard: ShardId(3),
            space: 1,
            key: Row::empty(),
        },
        Outcome::CatalogMoved,
        Outcome::NameTaken { name: "n".into() },
        Outcome::TokenExpired,
        Outcome::Invalid { reason: "r".into() },
        Outcome::TooLarge { limit_bytes: 4 },
        Outcome::NoSpace,
    ];
    let bytes = repr::codec::encode(1, &outcomes);
    let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
    assert_eq!(hex, "01090001010102020301000304016e05060172070408");
    assert_eq!(
        repr::codec::decode::<Vec<Outcome>>(1..=1, 100, &bytes).unwrap(),
        outcomes
    );
}

/// Encodings that are newer than the first release must not change either.
#[test]
fn deletions_by_place_keep_their_bytes() {
    let stage = Command::StageDeletes {
        token: token(2, 1, 2),
        number: 3,
        shard: ShardId(16384),
        at: 2000,
        first: row(3, Some(-3)),
        runs: vec![2, 1, 300],
    };
    let bytes = stage.encode();
    let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
    assert_eq!(hex, "010f010102010203fb0040fbd00704070307fd030201fb2c01");
    assert_eq!(Command::decode(&bytes).unwrap(), stage);
    let mut state = with_tables();
    let mut insert = txn(token(1, 2, 2));
    let rows = (0..9).map(|a| (row(a, Some(-a)), 1)).collect();
    insert.writes = vec![write(ShardId(16384), rows)];
    state.apply(3, &batch(3000, vec![insert]));
    let stage = Command::StageDeletes {
        token: token(2, 1, 2),
        number: 0,
        shard: ShardId(16384),
        at: 3000,
        first: row(3, Some(-3)),
        runs: vec![2, 1, 3],
    };
    assert_eq!(state.apply(4, &stage).outcomes, []);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.hash(), state.hash());
    let mut again = vec![];
    restored.write_snapshot(&mut again).unwrap();
    assert_eq!(again, bytes);
}

#[test]
fn snapshots_and_hashes_keep_their_bytes() {
    let mut state = State::new();
    state.apply(1, &init());
    let mut create = txn(token(1, 1, 1));
    create.catalog_ops = vec![
        CatalogOp::CreateItem(table(16384, "t", &[&[0]])),
        CatalogOp::CreateItem(index(16390, "i", 16384, ClusterId(1))),
    ];
    create.writes = vec![write(
        ShardId(16384),
        (0..9).map(|a| (row(a, Some(-a)), 1)).collect(),
    )];
    state.apply(2, &batch(2000, vec![create]));
    let stage = Command::Stage {
        token: token(2, 1, 2),
        number: 0,
        writes: vec![write(ShardId(16384), vec![(row(7, None), 1)])],
    };
    state.apply(3, &stage);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    // Nodes of different releases compare hashes, so these must not change either.
    assert_eq!(state.hash(), 4303849874348381429);
    assert_eq!((bytes.len(), xxh3_64(&bytes)), (389, 4536710494612729076));
    assert_eq!(
        State::read_snapshot(&mut &bytes[..]).unwrap().hash(),
        state.hash()
    );
}

#[test]
fn sequences_keep_their_bytes() {
    let position = SequencePosition {
        last_value: 7,
        is_called: true,
    };
    let id = GlobalId(3);
    let mut owned = Item::clone(&sequence(16384, "s", &[-2, 1, 9], true));
    if let ItemKind::Sequence(sequence) = &mut owned.kind {
        sequence.owner = Some(SequenceOwner {
            table: GlobalId(4),
            column: 5,
            identity: Some(Identity::ByDefault),
        });
    }
    let mut all = txn(token(1, 2, 3));
    all.catalog_ops = vec![
        CatalogOp::CreateItem(Arc::new(owned)),
        CatalogOp::SetSequence {
            sequence: id,
            to: Some(position),
        },
    ];
    all.checks = vec![Check::SequenceUnchanged {
        sequence: id,
        set_at: 6,
    }];
    let commands = [
        batch(9, vec![all]),
        Command::ReserveNumbers {
            sequence: id,
            wanted: 32,
        },
        Command::ReturnNumbers {
            sequence: id,
            reserved_at: 8,
            position,
        },
    ];
    let mut hex = vec![];
    for command in commands {
        let bytes = command.encode();
        assert_eq!(Command::decode(&bytes).unwrap(), command);
        hex.push(bytes.iter().map(|b| format!("{b:02x}")).collect::<String>());
    }
    let outcomes = vec![
        Outcome::Reserved(ReservedNumbers {
            first: 8,
            increment: 1,
            count: 2,
            before: position,
            set_at: 3,
            reserved_at: 4,
        }),
        Outcome::SequenceMoved { sequence: id },
    ];
    let bytes = repr::codec::encode(1, &outcomes);
    hex.push(bytes.iter().map(|b| format!("{b:02x}")).collect());
    let golden = [
        "010109010101010203000204fb0040fb980801730a0843524541544520730001050312030212020101040501011603010e01010303060000",
        "01100320",
        "011103080e01",
        "0102091002020e0103040a03",
    ];
    assert_eq!(hex, golden);

    let mut state = State::new();
    state.apply(1, &init());
    let mut create = txn(token(1, 1, 1));
    create.catalog_ops = vec![CatalogOp::CreateItem(sequence(16384, "s", &[], false))];
    state.apply(2, &batch(2000, vec![create]));
    let reserve = Command::ReserveNumbers {
        sequence: GlobalId(16384),
        wanted: 32,
    };
    state.apply(3, &reserve);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let golden = (14012886970499283253, 174, 3940570675239668857);
    assert_eq!((state.hash(), bytes.len(), xxh3_64(&bytes)), golden);
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    let value = restored.sequence(GlobalId(16384));
    assert_eq!(value, state.sequence(GlobalId(16384)));
    assert_eq!(value.unwrap().position.last_value, 32);
    // An environment made from a backup must not give the numbers again.
    let new = state.for_backup().for_new_environment(2, 1, 5);
    assert_eq!(new.sequence(GlobalId(16384)), value);
}

#[test]
fn changes_of_tables_keep_their_bytes() {
    let mut wider = Item::clone(&table(16400, "bag", &[]));
    if let ItemKind::Table(table) = &mut wider.kind {
        table.columns[0] = Column::dropped(SqlType::Int32);
        table.columns.push(table.columns[1].clone());
    }
    let mut change = txn(token(1, 2, 2));
    change.catalog_ops = vec![
        CatalogOp::CreateItem(index(16410, "i", 16400, DEFAULT_CLUSTER)),
        CatalogOp::ChangeTable {
            item: Arc::new(wider),
            added: Row::pack_slice(&[Datum::Int32(7)]),
            fills: true,
        },
        CatalogOp::UpdateSchema(Schema {
            id: DEFAULT_SCHEMA,
            database: DEFAULT_DATABASE,
            name: "s".into(),
            owner: DEFAULT_ROLE,
        }),
        CatalogOp::UpdateDatabase(Database {
            id: DEFAULT_DATABASE,
            name: "d".into(),
        }),
    ];
    let command = batch(3000, vec![change]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let sent = (bytes.len(), xxh3_64(&bytes));
    let mut state = with_tables();
    let outcomes = state.apply(3, &command).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 3000 }]);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let stored = (bytes.len(), xxh3_64(&bytes));
    assert_eq!(
        (sent, stored),
        ((116, 15046932246168893555), (365, 12943469858311304395))
    );
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
    let properties = restored.catalog().properties.iter();
    assert_eq!(properties.filter(|(_, of)| of.is_narrow).count(), 1);
}

#[test]
fn comments_keep_their_bytes_and_go_with_their_objects() {
    let column = Subject::Column {
        of: GlobalId(16400),
        column: 1,
    };
    let key = Subject::Constraint(GlobalId(16385));
    let comment = |on, text: Option<&str>| CatalogOp::Comment {
        on,
        text: text.map(str::to_owned),
    };
    let mut change = txn(token(1, 2, 2));
    change.catalog_ops = vec![
        comment(column, Some("a column")),
        comment(key, Some("a key")),
        comment(Subject::Role(DEFAULT_ROLE), Some("a role")),
        comment(Subject::Role(DEFAULT_ROLE), None),
    ];
    let command = batch(3000, vec![change]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let sent = (bytes.len(), xxh3_64(&bytes));
    let mut state = with_tables();
    let outcomes = state.apply(3, &command).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 3000 }]);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let stored = (bytes.len(), xxh3_64(&bytes));
    assert_eq!(
        (sent, stored),
        ((59, 12901857115163831725), (314, 14504579267371664518))
    );
    let mut state = State::read_snapshot(&mut &bytes[..]).unwrap();
    let subjects = |state: &State| state.catalog().comments.keys().copied().collect::<Vec<_>>();
    assert_eq!(subjects(&state), [column, key]);
    let mut drop = txn(token(1, 3, 2));
    drop.catalog_ops = vec![CatalogOp::DropItems(vec![GlobalId(16400)])];
    state.apply(4, &batch(4000, vec![drop]));
    assert_eq!(subjects(&state), [key]);
}

#[test]
fn locks_and_notifications_keep_their_bytes() {
    let row_lock = LockObject::Row {
        shard: ShardId(16384),
        space: 0,
        key: 5,
    };
    let advisory = |key| LockObject::Advisory {
        database: DEFAULT_DATABASE,
        key,
    };
    let target = |object, mode, read| vec![LockTarget { object, mode, read }];
    let read = ReadRow {
        key: row(1, None),
        since: 2000,
    };
    let request = |scope, choices, otherwise| {
        let pid = 7;
        CatalogOp::Lock(Box::new(LockRequest {
            pid,
            scope,
            choices,
            otherwise,
        }))
    };
    let one = advisory(AdvisoryKey::One(-3));
    let two = advisory(AdvisoryKey::Two(1, 2));
    let rows = LockObject::Table {
        shard: ShardId(16400),
    };
    let sent = Notification {
        database: DEFAULT_DATABASE,
        channel: "c".into(),
        payload: "p".into(),
        pid: 7,
    };
    let mut take = txn(token(2, 1, 2));
    take.catalog_ops = vec![
        request(
            LockScope::Session,
            vec![target(one, RowLockMode::Share, None)],
            IfLocked::Refuse,
        ),
        request(
            LockScope::Transaction,
            vec![
                target(row_lock, RowLockMode::NoKeyUpdate, Some(read)),
                target(rows, RowLockMode::KeyShare, None),
            ],
            IfLocked::Skip {
                wanted: 2,
                enough: 1,
            },
        ),
        CatalogOp::Notify(Arc::new(sent)),
    ];
    let mut wait = txn(token(3, 1, 2));
    wait.catalog_ops = vec![request(
        LockScope::Session,
        vec![target(one, RowLockMode::Update, None)],
        IfLocked::Wait,
    )];
    let mut state = with_tables();
    let taken = batch(3000, vec![take, wait]);
    let outcomes = state.apply(3, &taken).outcomes;
    assert_eq!(outcomes, vec![Outcome::Committed { ts: 3000 }; 2]);
    let mut give = txn(token(2, 2, 3));
    give.catalog_ops = vec![
        CatalogOp::Unlock(Unlock::Transaction),
        CatalogOp::Unlock(Unlock::Some(vec![row_lock])),
        CatalogOp::Unlock(Unlock::One(two, RowLockMode::Update)),
        CatalogOp::Unlock(Unlock::Session),
        CatalogOp::Unlock(Unlock::Request),
    ];
    give.checks = vec![Check::LocksHeld {
        session: give.token.session,
        since: 3,
    }];
    let gateway = give.token.session.gateway;
    let commands = [taken, batch(9, vec![give]), Command::EndLocks { gateway }];
    let sent = commands.map(|command| {
        let bytes = command.encode();
        assert_eq!(Command::decode(&bytes).unwrap(), command);
        (bytes.len(), xxh3_64(&bytes))
    });
    let lost = repr::codec::encode(1, &Outcome::NotLocked(NotLocked::Lost));
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let stored = (bytes.len(), xxh3_64(&bytes));
    assert_eq!(
        (lost, sent, stored),
        (
            vec![1, 11, 4],
            [
                (87, 6843598588855537723),
                (42, 5421800715425681391),
                (4, 17746822672525528927)
            ],
            (350, 15720211603820157865)
        )
    );
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    let entries = |state: &State| state.locks().entries().collect::<Vec<_>>();
    assert_eq!(entries(&restored), entries(&state));
    assert_eq!(entries(&state).len(), 4);
    let mut again = vec![];
    restored.write_snapshot(&mut again).unwrap();
    assert_eq!(again, bytes);
}

#[test]
fn user_types_keep_their_bytes() {
    let label = EnumLabel {
        oid: 20_002,
        value: EnumValue::new(&EnumKey::numbered(0).unwrap(), "sad"),
    };
    let mood = EnumType {
        oid: 20_000,
        array_oid: 20_001,
        name: "mood".into(),
        labels: vec![label],
    };
    let of_kind = |id: u64, name: &str, kind| {
        Arc::new(UserType {
            collations: vec![],
            id: GlobalId(id),
            array: GlobalId(id + 1),
            schema: DEFAULT_SCHEMA,
            name: name.into(),
            owner: DEFAULT_ROLE,
            kind,
        })
    };
    let check = DomainCheck {
        id: GlobalId(20_012),
        name: "c".into(),
        sql: "VALUE > 0".into(),
        is_valid: true,
    };
    let domain = |base, over, checks| {
        TypeKind::Domain(DomainType {
            base,
            over,
            not_null: true,
            default: Some("1".into()),
            checks,
        })
    };
    let types = [
        of_kind(20_000, "mood", TypeKind::Enum(Arc::new(mood))),
        of_kind(20_010, "d", domain(SqlType::Int32, None, vec![check])),
        of_kind(
            20_020,
            "e",
            domain(SqlType::Int32, Some(GlobalId(20_010)), vec![]),
        ),
    ];
    let mut change = txn(token(1, 2, 2));
    let create = types.iter().cloned().map(CatalogOp::CreateType);
    change.catalog_ops = create.collect();
    let rule = Rule::Domain {
        column: 1,
        domain: GlobalId(20_010),
    };
    change.catalog_ops.extend([
        CatalogOp::ChangeType(types[1].clone()),
        CatalogOp::DropTypes(vec![GlobalId(20_020)]),
        CatalogOp::Comment {
            on: Subject::Type(GlobalId(20_000)),
            text: Some("a type".into()),
        },
        CatalogOp::SetRules {
            table: GlobalId(16384),
            rules: vec![rule],
        },
    ]);
    let command = batch(3000, vec![change]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let sent = (bytes.len(), xxh3_64(&bytes));
    let mut state = with_tables();
    let outcomes = state.apply(3, &command).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 3000 }]);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let stored = (bytes.len(), xxh3_64(&bytes));
    assert_eq!(
        (sent, stored),
        ((181, 16054195080751328838), (398, 967865123296655755))
    );
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
    assert_eq!(restored.catalog().types.iter().count(), 2);

    // What a column needs stays.
    let mut drop = txn(token(1, 3, 3));
    drop.catalog_ops = vec![CatalogOp::DropTypes(vec![GlobalId(20_010)])];
    let outcomes = state.apply(4, &batch(4000, vec![drop])).outcomes;
    assert_eq!(outcomes, [Outcome::CatalogMoved]);
}

#[test]
fn composite_types_keep_their_bytes() {
    let composite = |name: &str, names: &[&str], types: Vec<SqlType>| {
        Arc::new(UserType {
            collations: vec![],
            id: GlobalId(20_000),
            array: GlobalId(20_001),
            schema: DEFAULT_SCHEMA,
            name: name.into(),
            owner: DEFAULT_ROLE,
            kind: TypeKind::Composite(Arc::new(CompositeType {
                oid: 20_000,
                array_oid: 20_001,
                relation: 20_002,
                name: name.into(),
                names: names.iter().map(|name| (*name).to_owned()).collect(),
                domains: vec![0; types.len()],
                types,
            })),
        })
    };
    let place = composite(
        "place",
        &["street", "zip"],
        vec![SqlType::Text, SqlType::Int32],
    );
    let mut change = txn(token(1, 2, 2));
    change.catalog_ops = vec![
        CatalogOp::CreateType(place),
        CatalogOp::ChangeType(composite(
            "place",
            &["street", "code"],
            vec![SqlType::Text, SqlType::Int64],
        )),
    ];
    let command = batch(3000, vec![change]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let sent = (bytes.len(), xxh3_64(&bytes));
    let mut state = with_tables();
    let outcomes = state.apply(3, &command).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 3000 }]);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let stored = (bytes.len(), xxh3_64(&bytes));
    assert_eq!(
        (sent, stored),
        ((119, 15259957264511488725), (341, 5518880726943846506))
    );
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());

    // Rows have as many fields as the type, so it stays while a column has it.
    let ty = restored.catalog().types.get(GlobalId(20_000)).unwrap();
    let mut item = Item::clone(&table(20_003, "home", &[]));
    if let ItemKind::Table(table) = &mut item.kind {
        table.columns[0].ty = ty.stored();
    }
    let mut use_it = txn(token(1, 3, 3));
    use_it.catalog_ops = vec![CatalogOp::CreateItem(Arc::new(item))];
    let outcomes = state.apply(4, &batch(4000, vec![use_it])).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 4000 }]);
    let ops = [
        CatalogOp::ChangeType(composite("place", &["street"], vec![SqlType::Text])),
        CatalogOp::DropTypes(vec![GlobalId(20_000)]),
    ];
    for (op, n) in ops.into_iter().zip(4..) {
        let mut change = txn(token(1, n, n));
        change.catalog_ops = vec![op];
        let outcomes = state
            .apply(n + 1, &batch(1000 * n + 1000, vec![change]))
            .outcomes;
        assert_eq!(outcomes, [Outcome::CatalogMoved]);
    }
}

#[test]
fn functions_keep_their_bytes() {
    use catalog::functions::{Body, BodyForm, Mode, Options, Parameter, TypeRef, UserFunction};
    let mut state = with_tables();
    let table = state.catalog().item(GlobalId(16384)).unwrap().clone();
    let function = UserFunction {
        id: GlobalId(20_000),
        schema: table.schema,
        name: "f".into(),
        owner: table.owner,
        parameters: vec![Parameter {
            name: "x".into(),
            mode: Mode::In,
            ty: TypeRef::Record,
            default: Some("1".into()),
        }],
        returns: TypeRef::Row(table.id),
        returns_set: true,
        body: Body {
            form: BodyForm::Atomic,
            sql: "q".into(),
        },
        options: Options::default(),
        kind: Default::default(),
        language: Default::default(),
    };
    let (parameters, result) = (b"\x01\x01x\x00\x03\x01\x011", b"\x02\xfb\x00\x40\x01");
    let rest = b"\x02\x01q\x00\x00\x02\x02\x00\x00\x00";
    assert!(repr::codec::encode(1, &function).ends_with(&[&parameters[..], result, rest].concat()));
    let mut change = txn(token(1, 2, 2));
    change.catalog_ops = vec![CatalogOp::PutFunction(Arc::new(function))];
    let outcomes = state.apply(3, &batch(3000, vec![change])).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 3000 }]);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
    assert_eq!(restored.catalog().functions.named("f").count(), 1);
}

#[test]
fn templates_keep_their_bytes() {
    let mut state = with_tables();
    let mut change = txn(token(1, 2, 2));
    change.catalog_ops = vec![CatalogOp::SetTemplate {
        database: DEFAULT_DATABASE,
        is_template: true,
    }];
    assert_eq!(
        repr::codec::encode(1, &change.catalog_ops),
        b"\x01\x018\x01\x01"
    );
    let outcomes = state.apply(3, &batch(3000, vec![change])).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 3000 }]);
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    let templates = &restored.catalog().logins.templates;
    assert_eq!(Vec::from_iter(templates), [&DEFAULT_DATABASE]);
}

#[test]
fn routines_and_triggers_keep_their_bytes() {
    use catalog::functions::{Body, BodyForm, Language, Options, TypeRef, UserFunction};
    use catalog::triggers::{Enabled, Event, Timing, Trigger};
    let mut state = with_tables();
    let table = state.catalog().item(GlobalId(16384)).unwrap().clone();
    let function = UserFunction {
        id: GlobalId(20_000),
        schema: table.schema,
        name: "f".into(),
        owner: table.owner,
        parameters: vec![],
        returns: TypeRef::Trigger,
        returns_set: false,
        body: Body {
            form: BodyForm::String,
            sql: "q".into(),
        },
        options: Options {
            is_definer: true,
            settings: vec![("a.b".into(), "c".into())],
            ..Options::default()
        },
        kind: Default::default(),
        language: Language::Plpgsql,
    };
    let trigger = Trigger {
        id: GlobalId(20_001),
        name: "t".into(),
        function: function.id,
        arguments: vec!["x".into()],
        timing: Timing::After,
        is_for_rows: true,
        events: vec![Event::Insert, Event::Update],
        columns: vec![1],
        condition: Some("w".into()),
        old_table: None,
        new_table: Some("n".into()),
        deferral: Some(catalog::rules::Deferral::InitiallyDeferred),
        enabled: Enabled::Always,
    };
    let mut change = txn(token(1, 2, 2));
    change.catalog_ops = vec![
        CatalogOp::PutFunction(Arc::new(function)),
        CatalogOp::SetTriggers {
            relation: table.id,
            triggers: vec![Arc::new(trigger)],
        },
    ];
    assert_eq!(
        repr::codec::encode(1, &change.catalog_ops)
            .escape_ascii()
            .to_string(),
        r"\x01\x020\xfb N\xfb\x98\x08\x01f\n\x00\x04\x00\x03\x00\x00\x01\x01\x01\x03a.b\x01c\x01q\x00\x00\x02\x02\x00\x00\x007\xfb\x00@\x01\xfb!N\x01t\xfb N\x01\x01x\x01\x01\x02\x00\x02\x01\x01\x01\x01w\x00\x01\x01n\x01\x02\x03"
    );
    let outcomes = state.apply(3, &batch(3000, vec![change])).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 3000 }]);
    assert_eq!(
        state.catalog().item(table.id).unwrap().version,
        table.version + 1
    );
    state.raise_level(Level(4));
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
    assert_eq!(restored.catalog().triggers_of(table.id).len(), 1);
}

#[test]
fn collations_and_configurations_of_users_keep_their_bytes() {
    use catalog::collation::DeclaredCollation;
    use catalog::text_objects::{TextDefinition, TextObject};

    let object = |id, definition| {
        CatalogOp::PutTextObject(Arc::new(TextObject {
            id: GlobalId(id),
            schema: DEFAULT_SCHEMA,
            name: "o".into(),
            owner: DEFAULT_ROLE,
            definition,
        }))
    };
    let collation = DeclaredCollation {
        order: "C".into(),
        object: Some(GlobalId(20_000)),
    };
    let domain = DomainType {
        base: SqlType::Text,
        over: None,
        not_null: false,
        default: None,
        checks: vec![],
    };
    let mut change = txn(token(1, 2, 2));
    change.catalog_ops = vec![
        object(20_000, TextDefinition::Collation("C".into())),
        object(
            20_001,
            TextDefinition::Configuration([(2, vec![7, 8])].into()),
        ),
        CatalogOp::CreateType(Arc::new(UserType {
            id: GlobalId(20_002),
            array: GlobalId(20_003),
            schema: DEFAULT_SCHEMA,
            name: "d".into(),
            owner: DEFAULT_ROLE,
            kind: TypeKind::Domain(domain),
            collations: vec![Some(collation.clone())],
        })),
        CatalogOp::DropTextObjects(vec![]),
    ];
    let stored = (
        &change.catalog_ops,
        collation.into_rule(1),
        Subject::TextObject(GlobalId(9)),
    );
    assert_eq!(
        repr::codec::encode(1, &stored).escape_ascii().to_string(),
        r#"\x01\x049\xfb N\xfb\x98\x08\x01o\n\x00\x01C9\xfb!N\xfb\x98\x08\x01o\n\x01\x01\x04\x02\x07\x08\x1c\xfb\"N\xfb#N\xfb\x98\x08\x01d\n\x03\x07\x00\x00\x00\x00\x01\x01\x01C\x01\xfb N:\x00\x06\x01\x01\x0c\xfb N\x01C\r\t"#
    );
    let mut state = with_tables();
    let outcomes = state.apply(3, &batch(3000, vec![change])).outcomes;
    assert_eq!(outcomes, [Outcome::Committed { ts: 3000 }]);
    state.raise_level(Level(4));
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    assert_eq!(
        State::read_snapshot(&mut &bytes[..]).unwrap().catalog(),
        state.catalog()
    );
}
