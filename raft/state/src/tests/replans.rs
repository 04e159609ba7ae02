//! Replacing an object's dataflow: which dataflow each reader uses, and what keeps history for it.

use super::build::{batch, cluster, index, token, txn, with_tables};
use crate::command::{CatalogOp, Command, Outcome};
use crate::state::State;
use catalog::replan::{NextPlan, Replans};
use catalog::{DEFAULT_CLUSTER, Plan};
use repr::{ClusterId, GlobalId, Level, ShardId};
use std::collections::{BTreeMap, BTreeSet};

const TABLE: GlobalId = GlobalId(16400);
const INDEX: GlobalId = GlobalId(16500);
const SECOND: GlobalId = GlobalId(16600);
const THIRD: GlobalId = GlobalId(16700);

/// Applies one transaction of catalog operations at this time.
pub(super) fn apply(state: &mut State, ts: u64, catalog_ops: Vec<CatalogOp>) -> Outcome {
    let at = state.applied() + 1;
    let mut change = txn(token(1, at, at));
    change.catalog_ops = catalog_ops;
    let mut applied = state.apply(at, &batch(ts, vec![change]));
    applied.outcomes.remove(0)
}

fn want(item: GlobalId) -> CatalogOp {
    CatalogOp::WantReplans {
        items: BTreeMap::from([(item, "why".to_owned())]),
        examined: Level(1),
    }
}

fn begin(item: GlobalId, dataflow: GlobalId, shard: ShardId) -> CatalogOp {
    let plan = Plan {
        cluster: DEFAULT_CLUSTER,
        bytes: vec![1],
        hash: dataflow.0,
        shards: BTreeSet::from([shard]),
        as_of: 0,
    };
    let next = NextPlan {
        dataflow,
        plan,
        arranged_by: vec![],
        unique_keys: vec![],
    };
    CatalogOp::BeginReplan {
        item,
        next: Box::new(next),
    }
}

fn end(item: GlobalId, takes_over: bool) -> CatalogOp {
    CatalogOp::EndReplan { item, takes_over }
}

fn dataflows(state: &State) -> Vec<(GlobalId, u64, u64)> {
    let dataflows = state.catalog().dataflows();
    let mut all: Vec<_> = dataflows
        .map(|(id, plan)| (id, plan.hash, plan.as_of))
        .collect();
    all.sort();
    all
}

/// With an index on the table `bag`, created at 3000.
fn with_index() -> State {
    let mut state = with_tables();
    let create = CatalogOp::CreateItem(index(INDEX.0, "i", TABLE.0, DEFAULT_CLUSTER));
    let committed = apply(&mut state, 3000, vec![create]);
    assert_eq!(committed, Outcome::Committed { ts: 3000 });
    state
}

pub(super) fn committed(outcome: Outcome) {
    assert!(matches!(outcome, Outcome::Committed { .. }), "{outcome:?}");
}

#[test]
fn a_second_dataflow_takes_over_and_the_first_goes_on_for_its_readers() {
    let mut state = with_index();
    committed(apply(&mut state, 4000, vec![want(INDEX)]));
    let other = ShardId(16384);
    committed(apply(&mut state, 5000, vec![begin(INDEX, SECOND, other)]));
    let both = [(INDEX, INDEX.0, 3000), (SECOND, SECOND.0, 5000)];
    assert_eq!(dataflows(&state), both);
    assert_eq!(state.catalog().dataflow_of(INDEX), INDEX);
    assert_eq!(state.catalog().object_of(SECOND), INDEX);
    // The inputs of both dataflows are held from the time at which each starts.
    let held = |state: &State| state.holds().inputs()[&DEFAULT_CLUSTER].frontiers.clone();
    let holds = BTreeMap::from([(ShardId(TABLE.0), 3000), (other, 5000)]);
    assert_eq!(held(&state), holds);

    let version = state.catalog().item(INDEX).unwrap().version;
    committed(apply(&mut state, 6000, vec![end(INDEX, true)]));
    let catalog = state.catalog();
    assert_eq!(dataflows(&state), both);
    assert_eq!(catalog.dataflow_of(INDEX), SECOND);
    assert_eq!(catalog.item(INDEX).unwrap().version, version + 1);
    assert_eq!(catalog.item(INDEX).unwrap().plan().unwrap().hash, SECOND.0);
    assert!(catalog.replans.wanted.is_empty() && catalog.replans.next.is_empty());
    // A dataflow that started earlier keeps reading the same one.
    assert_eq!(catalog.dataflow_at(INDEX, 5999), INDEX);
    assert_eq!(catalog.dataflow_at(INDEX, 6000), SECOND);

    // Replace it again while the first dataflow is still being read.
    committed(apply(&mut state, 7000, vec![begin(INDEX, THIRD, other)]));
    committed(apply(&mut state, 8000, vec![end(INDEX, true)]));
    let reads = [5999, 7999, 8000].map(|as_of| state.catalog().dataflow_at(INDEX, as_of));
    assert_eq!(reads, [INDEX, SECOND, THIRD]);
    committed(apply(
        &mut state,
        9000,
        vec![CatalogOp::ForgetDataflow(INDEX)],
    ));
    assert_eq!(held(&state), BTreeMap::from([(other, 5000)]));

    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
    let drop = CatalogOp::DropItems(vec![INDEX]);
    committed(apply(&mut state, 10_000, vec![drop]));
    let examined = Replans {
        examined: Level(1),
        ..Replans::default()
    };
    assert_eq!(*state.catalog().replans, examined);
    assert!(state.holds().inputs().is_empty());
}

#[test]
fn a_plan_on_trial_is_given_up_for_a_drop_or_another_request() {
    for op in [want(INDEX), CatalogOp::DropItems(vec![GlobalId(16501)])] {
        let mut state = with_index();
        let another = index(16501, "j", TABLE.0, DEFAULT_CLUSTER);
        let create = CatalogOp::CreateItem(another);
        committed(apply(&mut state, 3500, vec![create, want(INDEX)]));
        let shard = ShardId(16384);
        committed(apply(&mut state, 4000, vec![begin(INDEX, SECOND, shard)]));
        committed(apply(&mut state, 5000, vec![op]));
        let replans = &state.catalog().replans;
        assert!(replans.next.is_empty() && replans.wanted.contains_key(&INDEX));
        assert_eq!(state.holds().inputs()[&DEFAULT_CLUSTER].frontiers.len(), 1);
        assert_eq!(
            apply(&mut state, 6000, vec![end(INDEX, true)]),
            Outcome::CatalogMoved
        );
        committed(apply(&mut state, 7000, vec![end(INDEX, false)]));
        assert!(state.catalog().replans.wanted.is_empty());
        assert_eq!(state.catalog().dataflow_of(INDEX), INDEX);
    }
}

#[test]
fn a_drop_in_another_cluster_leaves_a_plan_on_trial() {
    let mut state = with_index();
    let create = vec![
        CatalogOp::CreateCluster(cluster(16501, vec![])),
        CatalogOp::CreateItem(index(16502, "j", TABLE.0, ClusterId(16501))),
    ];
    committed(apply(&mut state, 3500, create));
    let begun = vec![want(INDEX), begin(INDEX, SECOND, ShardId(16384))];
    committed(apply(&mut state, 4000, begun));
    let drop = CatalogOp::DropItems(vec![GlobalId(16502)]);
    committed(apply(&mut state, 5000, vec![drop]));
    committed(apply(&mut state, 6000, vec![end(INDEX, true)]));
    assert_eq!(state.catalog().dataflow_of(INDEX), SECOND);
}

#[test]
fn what_is_not_there_is_not_planned_again() {
    let mut state = with_index();
    let elsewhere = |mut op: CatalogOp| {
        if let CatalogOp::BeginReplan { next, .. } = &mut op {
            next.plan.cluster = ClusterId(99);
        }
        op
    };
    let shard = ShardId(TABLE.0);
    for op in [
        want(TABLE),
        want(GlobalId(20_000)),
        begin(TABLE, SECOND, shard),
        begin(INDEX, SECOND, ShardId(1)),
        begin(INDEX, INDEX, shard),
        elsewhere(begin(INDEX, SECOND, shard)),
        end(GlobalId(20_000), false),
        CatalogOp::ForgetDataflow(INDEX),
    ] {
        let refused = apply(&mut state, 4000, vec![op.clone()]);
        assert_eq!(refused, Outcome::CatalogMoved, "{op:?}");
        assert_eq!(*state.catalog().replans, Replans::default());
    }
}

/// These bytes are in existing logs, so they must always decode.
#[test]
fn operations_keep_their_bytes() {
    let plan = Plan {
        cluster: ClusterId(1),
        bytes: vec![5],
        hash: 6,
        shards: BTreeSet::from([ShardId(7)]),
        as_of: 0,
    };
    let next = NextPlan {
        dataflow: GlobalId(300),
        plan,
        arranged_by: vec![0],
        unique_keys: vec![vec![0]],
    };
    let mut all = txn(token(1, 1, 1));
    all.catalog_ops = vec![
        CatalogOp::WantReplans {
            items: BTreeMap::from([(TABLE, "w".to_owned())]),
            examined: Level(1),
        },
        CatalogOp::BeginReplan {
            item: TABLE,
            next: Box::new(next),
        },
        end(TABLE, true),
        CatalogOp::ForgetDataflow(GlobalId(300)),
    ];
    let command = batch(2000, vec![all]);
    let bytes = command.encode();
    assert_eq!(Command::decode(&bytes).unwrap(), command);
    let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
    let ops = [
        "0f01fb1040017701",
        "10fb1040fb2c01010105060107000100010100",
        "11fb104001",
        "12fb2c01",
    ];
    let expected = format!("0101fbd0070101010101010004{}000000", ops.concat());
    assert_eq!(hex, expected);
}
