//! Short constructors for commands and catalog entries.

use crate::command::{Batch, CatalogOp, Check, Command, NodeOp, Token, Txn, Write};
use crate::state::{DEFAULT_DATABASE, DEFAULT_SCHEMA, State};
use catalog::rules::{Action, Deferral, ForeignKey, Rule};
use catalog::session::{Gateway, Session};
use catalog::{
    ClusterDefinition, Column, DEFAULT_CLUSTER, DEFAULT_ROLE, Index, Item, ItemKind, KeyConstraint,
    KeyConstraintKind, Plan, Schema, Sequence, Table,
};
use repr::{ClusterId, Datum, Diff, GlobalId, NodeId, ReplicaId, Row, SchemaId, ShardId, SqlType};
use std::collections::BTreeSet;
use std::sync::Arc;

pub fn gateway(node: u64, incarnation: u64) -> Gateway {
    Gateway {
        node: NodeId(node),
        incarnation,
    }
}

pub fn session(number: u64) -> Session {
    Session {
        gateway: gateway(1, 1),
        number,
    }
}

pub fn token(number: u64, seq: u64, base: u64) -> Token {
    Token {
        session: session(number),
        seq,
        base,
    }
}

pub fn txn(token: Token) -> Txn {
    Txn {
        token,
        schema: vec![],
        catalog_ops: vec![],
        checks: vec![],
        writes: vec![],
        staged: 0,
    }
}

pub fn batch(wall_us: u64, txns: Vec<Txn>) -> Command {
    Command::Batch(Batch { wall_us, txns })
}

pub fn row(a: i32, b: Option<i32>) -> Row {
    Row::pack_slice(&[Datum::Int32(a), b.map_or(Datum::Null, Datum::Int32)])
}

pub fn key(a: i32) -> Row {
    Row::pack_slice(&[Datum::Int32(a)])
}

pub fn write(shard: ShardId, updates: Vec<(Row, Diff)>) -> Write {
    Write {
        shard,
        updates,
        truncate: false,
    }
}

/// Table (a int4, b int4); key `i` is on the columns `keys[i]`.
pub fn table(id: u64, name: &str, keys: &[&[usize]]) -> Arc<Item> {
    let column = |name: &str| Column {
        name: name.into(),
        ty: SqlType::Int32,
        nullable: true,
    };
    let constraint = |(i, columns): (usize, &&[usize])| KeyConstraint {
        name: format!("{name}_key{i}"),
        id: GlobalId(id + 1 + i as u64),
        kind: KeyConstraintKind::Unique,
        columns: columns.to_vec(),
    };
    let table = Table {
        shard: ShardId(id),
        columns: vec![column("a"), column("b")],
        defaults: vec![],
        keys: keys.iter().enumerate().map(constraint).collect(),
    };
    item(id, name, BTreeSet::new(), ItemKind::Table(table))
}

/// A foreign key from the first column to the first one of another table.
pub fn foreign_key(id: u64, references: GlobalId, key: GlobalId) -> Rule {
    Rule::ForeignKey(ForeignKey {
        id: GlobalId(id),
        name: format!("f{id}"),
        columns: vec![0],
        references,
        key,
        referenced: vec![0],
        match_full: false,
        on_delete: Action::NoAction,
        on_update: Action::NoAction,
        set_columns: vec![],
        deferral: Deferral::NotDeferrable,
        is_valid: true,
    })
}

/// An index with a plan that reads these tables' shards.
pub fn index(id: u64, name: &str, on: u64, cluster: ClusterId) -> Arc<Item> {
    let plan = Plan {
        cluster,
        bytes: vec![id as u8],
        hash: id,
        shards: BTreeSet::from([ShardId(on)]),
        as_of: 0,
    };
    let kind = ItemKind::Index(Index {
        on: GlobalId(on),
        keys: vec![],
        plan,
    });
    item(id, name, BTreeSet::from([GlobalId(on)]), kind)
}

/// A sequence; `numbers` are its increment, least and greatest number: 1, 1 and 100 if there are
/// none.
pub fn sequence(id: u64, name: &str, numbers: &[i64], cycle: bool) -> Arc<Item> {
    let (increment, min, max) = match numbers {
        [increment, min, max] => (*increment, *min, *max),
        _ => (1, 1, 100),
    };
    let sequence = Sequence {
        ty: SqlType::Int64,
        start: if increment > 0 { min } else { max },
        increment,
        min,
        max,
        cache: 1,
        cycle,
        owner: None,
    };
    item(id, name, BTreeSet::new(), ItemKind::Sequence(sequence))
}

fn item(id: u64, name: &str, depends_on: BTreeSet<GlobalId>, kind: ItemKind) -> Arc<Item> {
    Arc::new(Item {
        id: GlobalId(id),
        schema: DEFAULT_SCHEMA,
        name: name.into(),
        owner: DEFAULT_ROLE,
        create_sql: format!("CREATE {name}"),
        depends_on,
        version: 1,
        kind,
    })
}

pub fn temporary_schema(id: SchemaId) -> Schema {
    Schema {
        id,
        database: DEFAULT_DATABASE,
        name: Schema::temporary_name(id),
        owner: DEFAULT_ROLE,
    }
}

/// The same item in another schema.
pub fn in_schema(item: &Item, schema: SchemaId) -> Arc<Item> {
    Arc::new(Item {
        schema,
        ..item.clone()
    })
}

pub fn cluster(id: u64, replicas: Vec<ReplicaId>) -> ClusterDefinition {
    ClusterDefinition {
        id: ClusterId(id),
        name: format!("c{id}"),
        incarnation: 1,
        workers: 1,
        memory_limit_bytes: None,
        replicas,
    }
}

/// The token's hash consists of this byte, repeated.
pub fn admit(node: NodeId, key: &str, token: Option<u8>, wall_us: u64) -> Command {
    Command::Node(NodeOp::Admit {
        node,
        public_key: key.into(),
        mesh_addr: format!("{key}:2100"),
        token_hash: token.map(|byte| [byte; 32]),
        wall_us,
    })
}

pub fn init() -> Command {
    Command::Init {
        environment: 1,
        generation: 0,
        wall_us: 1000,
        superusers: vec!["clusterd".into()],
    }
}

/// An initialized state with `keyed` (16384: keys a, b) and `bag` (16400: none).
pub fn with_tables() -> State {
    let mut state = State::new();
    state.apply(1, &init());
    let mut create = txn(token(1, 1, 1));
    create.catalog_ops = vec![
        CatalogOp::CreateItem(table(16384, "keyed", &[&[0], &[1]])),
        CatalogOp::CreateItem(table(16400, "bag", &[])),
    ];
    create.checks = vec![Check::CatalogUnchanged { version: 1 }];
    let applied = state.apply(2, &batch(2000, vec![create]));
    assert_eq!(applied.outcomes, [crate::Outcome::Committed { ts: 2000 }]);
    assert!(state.catalog().clusters.contains_key(&DEFAULT_CLUSTER));
    state
}

/// An index on a column of [`table`], for the rows whose first column is below a bound.
pub fn partial_index(column: usize, bound: i32) -> Arc<plan::ComputedIndex> {
    use plan::{ComputedIndex, Func, ScalarExpr};
    let bound = ScalarExpr::literal(Datum::Int32(bound), SqlType::Int32);
    let args = vec![ScalarExpr::Column(0), bound];
    let filter = vec![ScalarExpr::call(Func::get("lt"), args, SqlType::Bool)];
    let table = table(0, "", &[]);
    let columns = table.columns().into_iter().flatten();
    let types = Vec::from_iter(columns.map(|of| of.ty.clone().nullable(true)));
    Arc::new(ComputedIndex::ordered(
        vec![ScalarExpr::Column(column)],
        filter,
        &types,
    ))
}
