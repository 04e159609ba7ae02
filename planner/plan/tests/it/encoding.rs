//! Plans are stored: bytes once written have to decode for ever, to the same plan.

use plan::agg::{AggregateExpr, AggregateFunc, ExactFloat, Percentile, Spread, Statistic, TwoStep};
use plan::lir::{
    Dataflow, DeltaPath, Export, ExportKind, FORMAT_VERSION, IndexImport, JoinPlan, JoinStage,
    Node, ReducePlan, SourceImport, TopKPlan, WindowPlan,
};
use plan::mfp::TemporalBound;
use plan::mir::{ColumnOrder, Id, RecursionLimit};
use plan::scalar::Unmaterializable;
use plan::scalar::func::{JsonRows, RecordColumn};
use plan::table_func::StepCall;
use plan::window::{Bound, Exclude, Frame, FrameUnits, Operand};
use plan::{Func, Mfp, ScalarExpr, TableFunc, WindowExpr, WindowFunc};
use repr::json::parse_jsonb;
use repr::{
    CompositeType, Datum, EnumKey, EnumLabel, EnumType, EnumValue, GlobalId, NumericTypmod, Row,
    RowArena, ShardId, SqlError, SqlState, SqlType,
};
use std::sync::Arc;

const LIMIT_BYTES: usize = 1 << 20;

fn column(c: usize) -> ScalarExpr {
    ScalarExpr::Column(c)
}

/// A block with every kind of expression.
fn block() -> Mfp {
    let numeric = SqlType::Numeric(Some(NumericTypmod {
        precision: 15,
        scale: 2,
    }));
    let error = ScalarExpr::Literal(
        Err(SqlError::division_by_zero()),
        SqlType::Bool.nullable(false),
    );
    let mut block = Mfp::identity(3)
        .map([
            ScalarExpr::call(
                Func::get("numeric_mul"),
                vec![column(0), column(1)],
                numeric,
            ),
            ScalarExpr::If {
                cond: Box::new(error),
                then: Box::new(column(2)),
                els: Box::new(ScalarExpr::null(SqlType::Text)),
            },
            ScalarExpr::Param(0, SqlType::Int32),
            ScalarExpr::Unmaterializable(Unmaterializable::CurrentSchemas {
                include_implicit: true,
            }),
            ScalarExpr::Unmaterializable(Unmaterializable::Setting("search_path".to_owned())),
        ])
        .filter([ScalarExpr::call(
            Func::get("eq"),
            vec![
                column(2),
                ScalarExpr::literal(Datum::String("x"), SqlType::Text),
            ],
            SqlType::Bool,
        )])
        .project([3, 0]);
    block.temporal = vec![
        TemporalBound::From(column(1)),
        TemporalBound::Until(column(1)),
    ];
    block
}

fn stage() -> JoinStage {
    JoinStage {
        lookup: 1,
        lookup_arity: 2,
        lookup_key: vec![column(0)],
        stream_key: vec![column(1)],
        stream_arity: 3,
        closure: Mfp::identity(5),
    }
}

/// A dataflow with every kind of node. Append to it; what is there has stored bytes.
fn dataflow() -> Dataflow {
    let get = |n: u64| {
        Box::new(Node::Get {
            id: Id::Global(GlobalId(n)),
        })
    };
    let order = ColumnOrder {
        column: 1,
        desc: true,
        nulls_last: false,
    };
    let aggregates = [
        AggregateFunc::Count,
        AggregateFunc::SumInt,
        AggregateFunc::SumInt8,
        AggregateFunc::SumNumeric { scale: Some(2) },
        AggregateFunc::SumFloat32,
        AggregateFunc::SumFloat64,
        AggregateFunc::SumInterval,
        AggregateFunc::Min(SqlType::Date),
        AggregateFunc::Max(SqlType::Varchar(Some(10))),
        AggregateFunc::BoolAnd,
        AggregateFunc::BoolOr,
        AggregateFunc::ArrayAgg {
            element: SqlType::Int32,
        },
        AggregateFunc::StringAgg,
    ];
    let aggregates = aggregates.map(|func| AggregateExpr {
        func,
        expr: column(1),
        distinct: false,
    });
    let nodes = vec![
        Node::Constant {
            rows: Ok(vec![(Row::pack_slice(&[Datum::Int32(1), Datum::Null]), 2)]),
        },
        Node::Constant {
            rows: Err(SqlError::out_of_range("integer")),
        },
        Node::GetArrangement {
            id: Id::Global(GlobalId(7)),
            key: vec![column(0)],
            lookup: Some(vec![Row::pack_slice(&[Datum::Int64(5)])]),
            mfp: block(),
        },
        Node::Let {
            id: 1,
            value: get(1),
            body: Box::new(Node::Get { id: Id::Local(1) }),
        },
        Node::Mfp {
            input: get(1),
            mfp: block(),
        },
        Node::FlatMap {
            input: get(1),
            func: TableFunc::Unnest {
                element: SqlType::Text,
            },
            args: vec![column(0)],
            mfp: Mfp::identity(2),
        },
        Node::Join {
            inputs: vec![*get(1), *get(2)],
            plan: JoinPlan::Linear {
                start: 0,
                initial: Mfp::identity(3),
                stages: vec![stage()],
            },
        },
        Node::Join {
            inputs: vec![*get(1), *get(2)],
            plan: JoinPlan::Delta {
                paths: vec![DeltaPath {
                    source: 0,
                    source_key: vec![column(0)],
                    initial: Mfp::identity(3),
                    stages: vec![stage()],
                }],
            },
        },
        Node::Reduce {
            input: get(1),
            plan: ReducePlan {
                input_arity: 2,
                group_key: vec![column(0)],
                aggregates: aggregates.to_vec(),
                mfp: Mfp::identity(14),
            },
        },
        Node::TopK {
            input: get(1),
            plan: TopKPlan {
                arity: 2,
                group_key: vec![0],
                order_key: vec![order],
                limit: None,
                offset: 3,
            },
        },
        Node::Negate { input: get(1) },
        Node::Threshold {
            input: get(1),
            arity: 2,
        },
        Node::Union {
            inputs: vec![*get(1), *get(2)],
        },
        Node::ArrangeBy {
            input: get(1),
            keys: vec![vec![column(0)], vec![]],
            arity: 2,
        },
    ];
    let types = vec![
        SqlType::TimestampTz(Some(3)).nullable(true),
        SqlType::Int32.array_of().nullable(false),
    ];
    Dataflow {
        name: "every kind".to_owned(),
        sources: [(
            GlobalId(1),
            SourceImport {
                shard: ShardId(3),
                types: types.clone(),
                mfp: Mfp::identity(2),
            },
        )]
        .into(),
        indexes: [(
            GlobalId(9),
            IndexImport {
                on: GlobalId(7),
                key: vec![column(0)],
                types: types.clone(),
            },
        )]
        .into(),
        objects: nodes
            .into_iter()
            .enumerate()
            .map(|(i, node)| (Id::Local(i as u64), node))
            .collect(),
        exports: vec![
            Export {
                id: GlobalId(20_000),
                from: Id::Local(4),
                kind: ExportKind::Index {
                    key: vec![column(0)],
                    types: types.clone(),
                },
            },
            Export {
                id: GlobalId(20_001),
                from: Id::Global(GlobalId(1)),
                kind: ExportKind::Subscribe {
                    types,
                    with_snapshot: true,
                },
            },
        ],
        as_of: Some(17),
        until: None,
    }
}

/// The functions that return rows and came with level 1.
fn table_functions() -> Dataflow {
    let unnest = TableFunc::Unnest {
        element: SqlType::Text,
    };
    let in_step = TableFunc::InStep {
        calls: vec![
            StepCall {
                func: TableFunc::GenerateSeriesNumeric,
                args: 3,
            },
            StepCall {
                func: TableFunc::Once { width: 1 },
                args: 1,
            },
        ],
        ordinality: true,
    };
    let functions = [
        in_step,
        TableFunc::Record {
            of: Box::new(unnest),
        },
        TableFunc::ExpandArray {
            element: SqlType::Int32,
        },
        TableFunc::OptionsToTable,
        TableFunc::AclExplode,
    ];
    flat_maps(functions)
}

fn flat_maps(functions: impl IntoIterator<Item = TableFunc>) -> Dataflow {
    let node = |func: TableFunc| Node::FlatMap {
        input: Box::new(Node::Get {
            id: Id::Global(GlobalId(1)),
        }),
        args: vec![column(0)],
        mfp: Mfp::identity(1 + func.width()),
        func,
    };
    Dataflow {
        objects: functions
            .into_iter()
            .zip(0..)
            .map(|(func, i)| (Id::Local(i), node(func)))
            .collect(),
        ..dataflow()
    }
}

/// A routine with every instruction, and the last variant of each enum in it.
fn routine() -> Dataflow {
    use plan::routine::Instruction::*;
    use plan::routine::{
        Activity, Condition, Diagnostic, Handler, InlineRoutine, Place, Program, Severity,
    };
    let instructions = [
        Assign {
            to: 4,
            expression: 0,
        },
        AssignRow {
            to: 5,
            expression: 1,
        },
        Jump(3),
        JumpUnless {
            expression: 2,
            to: 4,
        },
        BeginRange {
            bounds: 6,
            is_reverse: true,
        },
        BeginArray { array: 4, slice: 1 },
        Next {
            to: 5,
            otherwise: 7,
        },
        EndLoop,
        Try(0),
        EndTry,
        EndHandler,
        Diagnose {
            to: 4,
            item: Diagnostic::Schema,
        },
        Raise(plan::routine::Raise {
            severity: Severity::Exception,
            sqlstate: Some(SqlState::NO_DATA_FOUND),
            options: 2,
            values: 6,
        }),
        RaiseAgain,
        Operate(0),
        Emit,
        Return,
    ];
    let place = Place {
        line: 2,
        activity: Activity::Rollback,
    };
    let program = Program {
        name: "f".to_owned(),
        variables: 9,
        returns_set: true,
        instructions: instructions.map(|instruction| (instruction, place)).into(),
        handlers: vec![vec![Handler {
            conditions: vec![
                Condition::Sqlstate(SqlState::NO_DATA_FOUND),
                Condition::Others,
            ],
            address: 10,
        }]],
    };
    let code = InlineRoutine::encode(program, 1);
    let args = vec![
        ScalarExpr::literal(Datum::Bytes(&code), SqlType::Bytea),
        column(0),
    ];
    let node = Node::FlatMap {
        input: Box::new(Node::Get {
            id: Id::Global(GlobalId(1)),
        }),
        args: vec![ScalarExpr::call(Func::get("routine"), args, SqlType::Int32)],
        mfp: Mfp::identity(1 + TableFunc::Periods.width()),
        func: TableFunc::Periods,
    };
    Dataflow {
        objects: vec![(Id::Local(0), node)],
        ..dataflow()
    }
}

/// Every window function, every kind of frame.
fn windows() -> Dataflow {
    let column = || vec![Operand::Column(1)];
    let rows = || Operand::constant(Datum::Int64(2), SqlType::Int64);
    let plain = [
        (WindowFunc::RowNumber, vec![]),
        (WindowFunc::Rank, vec![]),
        (WindowFunc::DenseRank, vec![]),
        (WindowFunc::PercentRank, vec![]),
        (WindowFunc::CumeDist, vec![]),
        (WindowFunc::Ntile, column()),
        (WindowFunc::Lag, column()),
        (WindowFunc::Lead, column()),
    ];
    let plain = plain.map(|(func, args)| (func, args, Frame::default()));
    let frames = [
        (
            FrameUnits::Rows,
            Bound::Preceding(rows()),
            Exclude::CurrentRow,
        ),
        (
            FrameUnits::Range,
            Bound::Reach(Operand::Column(0)),
            Exclude::Group,
        ),
        (FrameUnits::Groups, Bound::Following(rows()), Exclude::Ties),
        (FrameUnits::Rows, Bound::CurrentRow, Exclude::NoOthers),
    ];
    let frames = frames.map(|(units, start, exclude)| Frame {
        units,
        start,
        end: Bound::Unbounded,
        exclude,
    });
    let framed = [
        WindowFunc::FirstValue,
        WindowFunc::LastValue,
        WindowFunc::NthValue,
        WindowFunc::Aggregate(AggregateFunc::Count),
    ];
    let framed = framed
        .into_iter()
        .zip(frames)
        .map(|(func, frame)| (func, column(), frame));
    let functions = plain
        .into_iter()
        .chain(framed)
        .map(|(func, args, frame)| WindowExpr { func, args, frame });
    let plan = WindowPlan {
        arity: 2,
        partition_key: vec![0],
        order_key: vec![ColumnOrder {
            column: 1,
            desc: true,
            nulls_last: true,
        }],
        functions: functions.collect(),
    };
    let input = Box::new(Node::Get { id: Id::Local(0) });
    Dataflow {
        objects: vec![(Id::Local(1), Node::Window { input, plan })],
        ..dataflow()
    }
}

/// The window functions that came with level 2.
fn windows_of_level_2() -> Dataflow {
    let functions = plan::window::ValueFunc::ALL.map(|func| WindowExpr {
        func: WindowFunc::IgnoreNulls(func),
        args: vec![Operand::Column(0)],
        frame: Frame::default(),
    });
    let plan = WindowPlan {
        arity: 1,
        partition_key: vec![],
        order_key: vec![],
        functions: functions.to_vec(),
    };
    let input = Box::new(Node::Get { id: Id::Local(0) });
    Dataflow {
        objects: vec![(Id::Local(1), Node::Window { input, plan })],
        ..dataflow()
    }
}

/// A recursion with each kind of limit.
fn recursions() -> Dataflow {
    let limits = [
        RecursionLimit::Unlimited,
        RecursionLimit::ReturnAt(3),
        RecursionLimit::ErrorAt(4),
        RecursionLimit::Implicit {
            rounds: 5,
            bytes: 6,
            input_factor: 7,
        },
    ];
    let recursion = |limit| Node::Recursive {
        id: 2,
        step: Box::new(Node::Get { id: Id::Local(2) }),
        limit,
    };
    let inputs = limits.map(recursion).into();
    Dataflow {
        objects: vec![(Id::Local(1), Node::Union { inputs })],
        ..dataflow()
    }
}

fn range_join() -> Dataflow {
    let join = plan::lir::RangeJoin {
        arities: [2, 3],
        keys: [vec![column(0)], vec![column(1)]],
        first: Some(plan::lir::Comparison {
            operands: [column(1), column(2)],
            left_is_lesser: true,
            is_strict: false,
            null_passes: [false, true],
        }),
        second: None,
        closure: Mfp::identity(5),
    };
    let node = Node::Join {
        inputs: vec![Node::Get { id: Id::Local(0) }; 2],
        plan: JoinPlan::Range(Box::new(join)),
    };
    Dataflow {
        objects: vec![(Id::Local(1), node)],
        ..dataflow()
    }
}

/// The aggregates that came with level 2.
fn aggregates_of_level_2() -> Dataflow {
    let spread = ExactFloat::Spread(Spread {
        sample: true,
        root: false,
    });
    let exact = [ExactFloat::Sum32, ExactFloat::Sum64, spread].map(AggregateFunc::ExactFloat);
    let statistics = [
        Statistic::Percentile(Percentile {
            fraction: 0.95f64.to_bits(),
            continuous: true,
            backwards: false,
        }),
        Statistic::Mode { backwards: true },
        Statistic::Nth {
            order: "dlaf".to_owned(),
            index: 2,
        },
    ];
    let statistics = statistics.map(|of| AggregateFunc::OrderStatistic(of, SqlType::Float64));
    let variance = TwoStep::Spread(Spread {
        sample: false,
        root: false,
    });
    let steps = [
        AggregateFunc::Partial(TwoStep::Float(ExactFloat::Sum64)),
        AggregateFunc::Partial(TwoStep::SumInterval),
        AggregateFunc::Merged(variance),
    ];
    let aggregates = exact
        .into_iter()
        .chain(statistics)
        .chain(steps)
        .map(|func| AggregateExpr {
            func,
            expr: column(1),
            distinct: false,
        });
    let plan = ReducePlan {
        input_arity: 2,
        group_key: vec![],
        aggregates: aggregates.collect(),
        mfp: Mfp::identity(9),
    };
    let input = Box::new(Node::Get { id: Id::Local(0) });
    Dataflow {
        objects: vec![(Id::Local(1), Node::Reduce { input, plan })],
        ..dataflow()
    }
}

/// With functions and values of the JSON types.
fn json_dataflow() -> Dataflow {
    let column_of = |name: &str, ty: SqlType| RecordColumn {
        name: name.to_owned(),
        ty,
    };
    let record = JsonRows::Record {
        columns: vec![
            column_of("a", SqlType::Json),
            column_of("b", SqlType::Jsonb.array_of()),
        ],
        set: true,
    };
    let kinds = [
        JsonRows::Each { text: true },
        JsonRows::Elements { text: false },
        JsonRows::Keys,
        record,
        JsonRows::Path,
    ];
    let arena = RowArena::new();
    let value = parse_jsonb("{\"a\": [1.50, null]}", &arena).expect("valid JSON");
    let objects = kinds.into_iter().enumerate().map(|(i, rows)| {
        let node = Node::FlatMap {
            input: Box::new(Node::Get { id: Id::Local(0) }),
            func: TableFunc::Json(rows),
            args: vec![
                ScalarExpr::literal(value, SqlType::Jsonb),
                ScalarExpr::null(SqlType::JsonPath),
            ],
            mfp: Mfp::identity(2),
        };
        (Id::Local(1 + i as u64), node)
    });
    Dataflow {
        objects: objects.collect(),
        ..dataflow()
    }
}

/// With values of an enum type, which plans contain with its labels.
fn enum_dataflow() -> Dataflow {
    let label = |number: usize, name: &str| EnumLabel {
        oid: 20_010,
        value: EnumValue::new(&EnumKey::numbered(number).expect("few"), name),
    };
    let ty = EnumType {
        oid: 20_000,
        array_oid: 20_001,
        name: "mood".to_owned(),
        labels: vec![label(0, "sad"), label(1, "ok")],
    };
    let value = ty.labels[1].value.clone();
    let ty = SqlType::Enum(Arc::new(ty));
    let is_ok = ScalarExpr::call(
        Func::get("eq"),
        vec![
            column(0),
            ScalarExpr::literal(Datum::Enum(value.get()), ty.clone()),
        ],
        SqlType::Bool,
    );
    let node = Node::Mfp {
        input: Box::new(Node::Get { id: Id::Local(0) }),
        mfp: Mfp::identity(1)
            .map([ScalarExpr::null(ty.array_of())])
            .filter([is_ok]),
    };
    Dataflow {
        objects: vec![(Id::Local(1), node)],
        ..dataflow()
    }
}

/// With a value of a composite type, which plans contain with its fields.
fn composite_dataflow() -> Dataflow {
    let ty = SqlType::Composite(Arc::new(CompositeType {
        oid: 20_000,
        array_oid: 20_001,
        relation: 20_002,
        name: "place".to_owned(),
        names: vec!["street".to_owned(), "zip".to_owned()],
        types: vec![SqlType::Text, SqlType::Int32],
        domains: vec![0, 20_010],
    }));
    let arena = RowArena::new();
    let fields = [Datum::String("Main"), Datum::Null];
    let value = arena.make_datum(|packer| packer.push_record(fields));
    let literal = ScalarExpr::literal(value, ty.clone());
    let node = Node::Mfp {
        input: Box::new(Node::Get { id: Id::Local(0) }),
        mfp: Mfp::identity(1).map([literal, ScalarExpr::null(ty.array_of())]),
    };
    Dataflow {
        objects: vec![(Id::Local(1), node)],
        ..dataflow()
    }
}

#[test]
fn stored_plans_decode_to_the_same_plan() {
    decodes_for_ever("dataflow_v1.bin", &dataflow());
    decodes_for_ever("table_functions_v1.bin", &table_functions());
    decodes_for_ever("windows_v1.bin", &windows());
    decodes_for_ever("windows_level_2.bin", &windows_of_level_2());
    decodes_for_ever("aggregates_level_2.bin", &aggregates_of_level_2());
    decodes_for_ever("recursions_level_2.bin", &recursions());
    decodes_for_ever("range_join_level_2.bin", &range_join());
    decodes_for_ever("periods_level_3.bin", &flat_maps([TableFunc::Periods]));
    decodes_for_ever("routine_level_4.bin", &routine());
    decodes_for_ever("dataflow_json.bin", &json_dataflow());
    decodes_for_ever("dataflow_enum.bin", &enum_dataflow());
    decodes_for_ever("dataflow_composite.bin", &composite_dataflow());
}

#[expect(
    clippy::disallowed_methods,
    reason = "a golden file is read, and written when its version is new"
)]
fn decodes_for_ever(file: &str, dataflow: &Dataflow) {
    let golden = std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden"));
    let path = golden.join(file);
    let encoded = repr::codec::encode(FORMAT_VERSION, dataflow);
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() && !path.exists() {
        std::fs::write(&path, &encoded).expect("the golden file can be written");
    }
    let stored = std::fs::read(&path).expect("the golden file is checked in");
    let decoded: Dataflow =
        repr::codec::decode(1..=FORMAT_VERSION, LIMIT_BYTES, &stored).expect("old bytes decode");
    assert_eq!(&decoded, dataflow);
    assert_eq!(
        encoded, stored,
        "equal plans have equal bytes: their hashes are compared"
    );
}

/// A binary that lacks a function refuses the plan instead of computing something else.
#[test]
fn unknown_functions_do_not_decode() {
    let encoded = repr::codec::encode(1, &Func::get("int4pl"));
    assert_eq!(
        repr::codec::decode::<Func>(1..=1, LIMIT_BYTES, &encoded).ok(),
        Some(Func::get("int4pl"))
    );
    let unknown = repr::codec::encode(1, "int4pl_of_the_future");
    assert!(repr::codec::decode::<Func>(1..=1, LIMIT_BYTES, &unknown).is_err());
}

/// What could not be read again is not stored: a client may nest expressions, and the optimizer
/// puts them into one another.
#[test]
fn plans_that_nest_too_deeply_are_refused() {
    let nested = |depth: usize| {
        let mut deep = column(0);
        for _ in 0..depth {
            deep = ScalarExpr::call(Func::get("int4pl"), vec![deep, column(1)], SqlType::Int32);
        }
        let node = Node::Mfp {
            input: Box::new(Node::Get { id: Id::Local(0) }),
            mfp: Mfp::identity(2).map([deep]),
        };
        Dataflow {
            objects: vec![(Id::Local(0), node)],
            ..dataflow()
        }
    };
    let plain = nested(200);
    let bytes = plain.to_bytes().expect("as deep as SQL may nest");
    assert_eq!(
        Dataflow::from_bytes(&bytes).expect("stored plans decode"),
        plain
    );
    assert_eq!(
        nested(400).to_bytes().expect_err("too deep").sqlstate,
        SqlState::STATEMENT_TOO_COMPLEX
    );
}
