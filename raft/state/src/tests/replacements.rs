//! Replacing definitions: all dataflows take over at one entry, or none does.

use super::build::{batch, gateway, index, session, token, txn, with_tables};
use super::replans::{apply, committed};
use crate::command::{CatalogOp, Command, Outcome};
use crate::state::State;
use catalog::replacement::{Replacement, Replacements, Switches};
use catalog::replan::NextPlan;
use catalog::sink::Topic;
use catalog::topic::{Encoding, Envelope, SinkFormat};
use catalog::{DEFAULT_CLUSTER, Item, ItemKind, Plan, Sink};
use repr::{GlobalId, ShardId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const OLD_INPUT: ShardId = ShardId(16400);
const NEW_INPUT: ShardId = ShardId(16384);
const VIEW: GlobalId = GlobalId(16500);
const READER: GlobalId = GlobalId(16501);
const NEW_VIEW: GlobalId = GlobalId(16600);
const NEW_READER: GlobalId = GlobalId(16601);

fn replacement(objects: &[(GlobalId, GlobalId)]) -> Replacement {
    let next = |dataflow: GlobalId| NextPlan {
        dataflow,
        plan: Plan {
            cluster: DEFAULT_CLUSTER,
            bytes: vec![5],
            hash: 6,
            shards: BTreeSet::from([NEW_INPUT]),
            as_of: 0,
        },
        arranged_by: vec![],
        unique_keys: vec![],
    };
    let objects = objects.iter();
    Replacement {
        statement: 7,
        plans: objects.clone().map(|(of, id)| (*of, next(*id))).collect(),
        versions: objects.map(|(of, _)| (*of, 1)).collect(),
    }
}

fn begin(objects: &[(GlobalId, GlobalId)]) -> CatalogOp {
    CatalogOp::BeginReplacement {
        session: session(2),
        replacement: Box::new(replacement(objects)),
    }
}

fn end(statement: u64, takes_over: bool) -> CatalogOp {
    CatalogOp::EndReplacement {
        session: session(2),
        statement,
        takes_over,
    }
}

/// Two objects from 3000 on, whose new dataflows are being built from 4000 on.
fn building() -> State {
    let mut state = with_tables();
    let create =
        |id: GlobalId, name| CatalogOp::CreateItem(index(id.0, name, OLD_INPUT.0, DEFAULT_CLUSTER));
    committed(apply(
        &mut state,
        3000,
        vec![create(VIEW, "v"), create(READER, "r")],
    ));
    let both = begin(&[(VIEW, NEW_VIEW), (READER, NEW_READER)]);
    committed(apply(&mut state, 4000, vec![both]));
    state
}

fn held(state: &State) -> Vec<(ShardId, u64)> {
    let holds = state.holds().inputs()[&DEFAULT_CLUSTER].frontiers.clone();
    holds.into_iter().collect()
}

/// The dataflow of the view that this one reads.
fn import(state: &State, reader: GlobalId) -> GlobalId {
    let catalog = state.catalog();
    let (_, plan) = catalog.dataflows().find(|(id, _)| *id == reader).unwrap();
    catalog.import_of(reader, plan, VIEW)
}

fn survives_a_snapshot(state: &State) {
    let mut bytes = vec![];
    state.write_snapshot(&mut bytes).unwrap();
    let restored = State::read_snapshot(&mut &bytes[..]).unwrap();
    assert_eq!(restored.catalog(), state.catalog());
}

#[test]
fn new_dataflows_read_each_other_and_take_over_together() {
    let mut state = building();
    for (ts, serving) in [(5000, [VIEW, READER]), (6000, [NEW_VIEW, NEW_READER])] {
        let catalog = state.catalog();
        assert_eq!([VIEW, READER].map(|id| catalog.dataflow_of(id)), serving);
        assert_eq!(catalog.object_of(NEW_READER), READER);
        assert_eq!(import(&state, READER), VIEW);
        assert_eq!(import(&state, NEW_READER), NEW_VIEW);
        assert_eq!(held(&state), [(NEW_INPUT, 4000), (OLD_INPUT, 3000)]);
        survives_a_snapshot(&state);
        let outcome = apply(&mut state, ts, vec![end(7, true)]);
        assert_eq!(outcome == Outcome::CatalogMoved, ts == 6000);
    }
    let rows_from = |ts| Some(state.catalog().dataflow_from(VIEW, ts)?.0);
    let found = [2999, 4999, 5000].map(rows_from);
    assert_eq!(found, [None, Some(VIEW), Some(NEW_VIEW)]);
    let drop = CatalogOp::DropItems(vec![VIEW, READER]);
    committed(apply(&mut state, 7000, vec![drop]));
    assert_eq!(*state.catalog().replacements, Replacements::default());
}

#[test]
fn a_replacement_ends_with_its_statement_its_session_or_a_change_of_its_objects() {
    let change = |op| {
        let mut change = txn(token(3, 1, 1));
        change.catalog_ops = vec![op];
        batch(5000, vec![change])
    };
    let (id, name) = (READER, "other".to_owned());
    for (command, ends) in [
        (change(end(8, false)), false),
        (
            Command::EndSession {
                session: session(4),
            },
            false,
        ),
        (change(end(7, false)), true),
        (change(CatalogOp::RenameItem { id, name }), true),
        (change(CatalogOp::DropItems(vec![READER])), true),
        (
            Command::EndSession {
                session: session(2),
            },
            true,
        ),
        (
            Command::GatewayStarted {
                gateway: gateway(1, 2),
            },
            true,
        ),
    ] {
        let mut state = building();
        let applied = state.apply(state.applied() + 1, &command);
        let catalog = state.catalog();
        assert_eq!(catalog.replacements.pending.is_empty(), ends, "{command:?}");
        assert_eq!(applied.changes.catalog_changed, ends, "{command:?}");
        assert_eq!(held(&state).len() == 1, ends, "{command:?}");
        assert_eq!(catalog.dataflow_of(VIEW), VIEW);
    }
    let backup = building().for_backup();
    assert!(backup.catalog().replacements.pending.is_empty());
}

#[test]
fn a_sink_keeps_the_old_dataflow_until_it_has_passed_the_switch() {
    let sink = |id: u64| {
        let kind = ItemKind::Sink(Box::new(Sink {
            shard: ShardId(id),
            cluster: DEFAULT_CLUSTER,
            from: VIEW,
            sent: vec![],
            connection: VIEW,
            registry: None,
            topic: Topic::default(),
            encoding: Encoding {
                key: vec![],
                format: SinkFormat::Json,
                envelope: Envelope::Debezium,
            },
            options: catalog::sink::SinkOptions::with_snapshot(),
            as_of: 0,
        }));
        let like = index(id, &format!("s{id}"), VIEW.0, DEFAULT_CLUSTER);
        CatalogOp::CreateItem(Arc::new(Item {
            kind,
            ..Item::clone(&like)
        }))
    };
    let mut state = building();
    committed(apply(&mut state, 4500, vec![sink(16700)]));
    committed(apply(&mut state, 5000, vec![end(7, true)]));
    committed(apply(&mut state, 6000, vec![sink(16701)]));
    let unsent = [VIEW, READER, NEW_VIEW].map(|id| state.unsent_from(id));
    assert_eq!(unsent, [Some(4500), None, None]);
    assert_eq!(state.retained_from(VIEW), Some(5000));
    let drop = CatalogOp::DropItems(vec![GlobalId(16700)]);
    committed(apply(&mut state, 7000, vec![drop]));
    assert_eq!(state.unsent_from(VIEW), None);
}

#[test]
fn a_switch_is_forgotten_after_the_dataflow_before_it() {
    let mut state = building();
    committed(apply(&mut state, 5000, vec![end(7, true)]));
    let mut again = replacement(&[(VIEW, GlobalId(16700))]);
    again.versions.insert(VIEW, 2);
    let begin = CatalogOp::BeginReplacement {
        session: session(2),
        replacement: Box::new(again),
    };
    committed(apply(
        &mut state,
        6000,
        vec![CatalogOp::ForgetDataflow(VIEW), begin],
    ));
    committed(apply(&mut state, 7000, vec![end(7, true)]));
    let replacements = &state.catalog().replacements;
    assert_eq!(replacements.switches[&VIEW].times, [7000]);
    assert!(replacements.has_forgotten(VIEW, 4999) && !replacements.has_forgotten(VIEW, 5000));
    assert_eq!(state.catalog().dataflow_from(VIEW, 4999), None);
}

/// These bytes are in existing logs and snapshots, so they must always decode.
#[test]
fn replacements_keep_their_bytes() {
    let hex = |bytes: Vec<u8>| -> String { bytes.iter().map(|b| format!("{b:02x}")).collect() };
    let objects = [(GlobalId(8), GlobalId(9))];
    let built = "070108090101050601fb0040000000010801";
    let ops = repr::codec::encode(0, &[begin(&objects), end(7, true)]);
    assert_eq!(hex(ops), format!("002e010102{built}2f0101020701"));
    let switches = Switches {
        times: vec![4],
        forgotten: 3,
    };
    let all = Replacements {
        pending: BTreeMap::from([(session(2), replacement(&objects))]),
        switches: BTreeMap::from([(GlobalId(8), switches)]),
    };
    let all = hex(repr::codec::encode(0, &all));
    assert_eq!(all, format!("0001010102{built}0108010403"));
}
