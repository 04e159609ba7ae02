//! A compiled MFP agrees with the interpreter.

use super::*;
use plan::Func;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use repr::{Date, Decimal, Numeric, SqlType};

fn call(name: &str, args: Vec<ScalarExpr>, ty: &SqlType) -> ScalarExpr {
    ScalarExpr::call(Func::get(name), args, ty.clone())
}

fn literal(datum: Datum<'_>, ty: &SqlType) -> ScalarExpr {
    ScalarExpr::literal(datum, ty.clone())
}

/// Compares bytes, so that scales and the signs of zeros count. Returns whether the MFP was also
/// evaluated by column.
fn assert_agrees(
    expressions: Vec<ScalarExpr>,
    filter: Option<ScalarExpr>,
    values: &[Datum<'_>],
) -> bool {
    let mfp = Mfp {
        projection: (1..2 + expressions.len()).collect(),
        predicates: filter.into_iter().map(|p| (2, p)).collect(),
        expressions,
        ..Mfp::identity(2)
    };
    let mut compiled = RowMfp::new(&mfp, &[1, 1]);
    for x in values {
        for y in values {
            let expected = mfp.eval_temporal(&EvalCtx::default(), &[*x, *y]);
            let expected = expected.map(|found| found.map(|(row, _)| row));
            assert!(expected.is_ok() || compiled.can_fail(), "{mfp:?}");
            let rows = [x, y].map(|datum| Row::pack_slice(&[*datum]));
            let parts = [rows[0].as_ref(), rows[1].as_ref()];
            let packed = compiled.evaluate(&parts, 0);
            let packed = packed.map(|found| found.map(|(row, _)| row));
            assert_eq!(packed, expected, "{mfp:?} of {x:?} and {y:?}");
            let viewed = compiled.view(&parts, |view| {
                let mut packer = repr::RowPacker::new();
                view.pack(0..view.arity(), &mut packer);
                packer.finish_row()
            });
            assert_eq!(viewed, expected, "{mfp:?} of {x:?} and {y:?}");
        }
    }
    let suits_blocks = RowMfp::new(&mfp, &[2]).suits_blocks();
    if suits_blocks {
        assert_blocks_agree(&mfp, values);
    }
    suits_blocks
}

/// Each block has a pair of values with NULLs and now and then another value, so that most have vectors.
fn assert_blocks_agree(mfp: &Mfp, values: &[Datum<'_>]) {
    let (mut compiled, mut random) = (RowMfp::new(mfp, &[2]), StdRng::seed_from_u64(3));
    for pair in values.iter().flat_map(|x| values.iter().map(|y| [*x, *y])) {
        let mut rows = [pair; repr::BLOCK_ROWS];
        let other = (random.random_range(..3usize) == 0)
            .then(|| values[random.random_range(..values.len())]);
        for value in [Datum::Null; 2].into_iter().chain(other) {
            rows[random.random_range(..repr::BLOCK_ROWS)][random.random_range(..2usize)] = value;
        }
        let (mut block, mut found) = (Block::new(0), vec![None; rows.len()]);
        for row in rows {
            block.push(Row::pack(row).as_ref(), 1);
        }
        let left_out = compiled.view_block(&block, |view| {
            view.for_each(view.arity(), |index, row| {
                let mut packer = repr::RowPacker::new();
                row.pack(0..row.arity(), &mut packer);
                found[index] = Some(packer.finish_row());
            })
        });
        assert!(rows_in(left_out).all(|index| found[index].is_none()));
        for index in rows_in(!left_out) {
            let expected = mfp.eval_temporal(&EvalCtx::default(), &rows[index]);
            let expected = expected.map(|found| found.map(|(row, _)| row));
            assert_eq!(
                Ok(found[index].take()),
                expected,
                "{mfp:?} of {:?}",
                rows[index]
            );
        }
    }
}

#[test]
fn a_block_leaves_out_only_the_rows_that_fail() {
    let (x, ty) = (ScalarExpr::Column(0), &SqlType::Int32);
    let quotient = call("int4div", vec![literal(Datum::Int32(1), ty), x], ty);
    let mut compiled = RowMfp::new(&Mfp::identity(1).map([quotient]), &[1]);
    assert!(compiled.suits_blocks());
    let mut block = Block::new(0);
    for divisor in (-5..).take(repr::BLOCK_ROWS) {
        block.push(Row::pack([Datum::Int32(divisor)]).as_ref(), 1);
    }
    assert_eq!(compiled.view_block(&block, |_| {}), 1 << 5);
}

fn assert_arithmetic_agrees(prefix: &str, names: &[&str], ty: &SqlType, values: &[Datum<'_>]) {
    let values = [values, &[Datum::Null]].concat();
    let [x, y] = [0, 1].map(ScalarExpr::Column);
    for name in names.iter().map(|name| format!("{prefix}{name}")) {
        let once = call(&name, vec![x.clone(), y.clone()], ty);
        let nested = call(&name, vec![literal(values[1], ty), once.clone()], ty);
        let less = call("lt", vec![once.clone(), y.clone()], &SqlType::Bool);
        let choice = |cond: &ScalarExpr, then: &ScalarExpr| ScalarExpr::If {
            cond: Box::new(cond.clone()),
            then: Box::new(then.clone()),
            els: Box::new(y.clone()),
        };
        let has_kernel = assert_agrees(vec![once.clone()], None, &values);
        assert_eq!(has_kernel, name != "float8div", "{name}");
        assert_agrees(vec![nested.clone()], Some(less.clone()), &values);
        assert_agrees(
            vec![choice(&less, &x), choice(&less, &nested)],
            None,
            &values,
        );
        assert_agrees(vec![choice(&less, &x)], None, &values);
    }
}

const INTEGERS: [i64; 10] = [
    0,
    1,
    -1,
    7,
    -50_000,
    i32::MAX as i64,
    i32::MIN as i64,
    (1 << 53) + 1,
    i64::MAX,
    i64::MIN,
];

#[test]
fn arithmetic_of_integers_and_floats() {
    let names = ["pl", "mi", "mul", "div", "mod"];
    let int4 = INTEGERS.map(|n| Datum::Int32(n as i32));
    assert_arithmetic_agrees("int4", &names, &SqlType::Int32, &int4);
    assert_arithmetic_agrees("int8", &names, &SqlType::Int64, &INTEGERS.map(Datum::Int64));
    let floats = [0.0, 1.5, -0.0, -1e-300, 1e308, f64::INFINITY, f64::NAN].map(Datum::Float64);
    assert_arithmetic_agrees("float8", &names[..4], &SqlType::Float64, &floats);
}

#[test]
fn arithmetic_of_numerics() {
    let wide = [i128::from(i64::MAX) + 1, -Numeric::MANTISSA_MAX];
    let mantissas = [0, 1, -25, i64::MAX, i64::MIN].map(i128::from);
    let mut values = vec![];
    for mantissa in mantissas.into_iter().chain(wide) {
        let at_scale = |scale| Datum::Numeric(Numeric::from_parts(mantissa, scale).unwrap());
        values.extend([0, 2, 18, 19].map(at_scale));
    }
    values.extend([Numeric::NAN, Numeric::INFINITY, Numeric::NEG_INFINITY].map(Datum::Numeric));
    let arena = RowArena::new();
    let large = Decimal::from(Numeric::from_parts(Numeric::MANTISSA_MAX, 0).unwrap());
    values.push(large.checked_mul(&large).unwrap().to_datum(&arena));
    for prefix in ["numeric_", "decimal_"] {
        let ty = SqlType::Numeric(None);
        assert_arithmetic_agrees(prefix, &["add", "sub", "mul"], &ty, &values);
    }
}

#[test]
fn arithmetic_of_timestamps() {
    let ty = &SqlType::Timestamp(None);
    let times = INTEGERS.map(|micros| Datum::Timestamp(repr::PgTimestamp(micros)));
    for (months, days, micros) in [
        (0, 1, -1),
        (-1, 0, 0),
        (i32::MIN, 0, 0),
        (0, i32::MAX, i64::MIN),
    ] {
        let span = literal(
            Datum::Interval(repr::Interval::new(months, days, micros)),
            &SqlType::Interval,
        );
        for name in ["timestamp_pl_interval", "timestamp_mi_interval"] {
            let moved = call(name, vec![ScalarExpr::Column(0), span.clone()], ty);
            assert!(assert_agrees(vec![moved], None, &times));
        }
    }
}

#[test]
fn casts_of_integers() {
    let int4 = INTEGERS.map(|n| Datum::Int32(n as i32));
    for (from, values) in [("int4", int4), ("int8", INTEGERS.map(Datum::Int64))] {
        let mut targets = vec![
            ("float8", SqlType::Float64),
            ("numeric", SqlType::Numeric(None)),
        ];
        targets.extend((from == "int4").then_some(("int8", SqlType::Int64)));
        for (to, ty) in targets {
            let name = format!("cast_{from}_to_{to}");
            let cast = call(&name, vec![ScalarExpr::Column(0)], &ty);
            assert_agrees(vec![cast], None, &[&values[..], &[Datum::Null]].concat());
        }
    }
    let cast = call(
        "cast_int2_to_int4",
        vec![ScalarExpr::Column(0)],
        &SqlType::Int32,
    );
    let int2 = [i16::MIN, -1, 0, i16::MAX].map(Datum::Int16);
    assert_agrees(vec![cast], None, &[&int2[..], &[Datum::Null]].concat());
}

/// The slots keep the literals, whatever earlier rows left in the others.
#[test]
fn literals_outlive_rows() {
    let long = "long enough not to be inline in a row";
    let texts = ["", "a", long].map(Datum::String);
    let dates = [-1, 0, 9].map(|day| Datum::Date(Date(day)));
    for (values, ty) in [(texts, SqlType::Text), (dates, SqlType::Date)] {
        for value in values {
            let args = vec![ScalarExpr::Column(0), literal(value, &ty)];
            let filter = call("ge", args, &SqlType::Bool);
            let output = vec![literal(value, &ty), ScalarExpr::Column(0)];
            assert_agrees(output, Some(filter), &values);
        }
    }
}

#[test]
fn operands_are_read_without_the_reference() {
    let ty = SqlType::Int32;
    let zero = || literal(Datum::Int32(0), &ty);
    let operand = || call("operand", vec![zero()], &ty);
    let square = call("int4mul", vec![operand(), operand()], &ty);
    let body = call("int4pl", vec![square, zero()], &ty);
    let expr = call("with_operands", vec![ScalarExpr::Column(0), body], &ty);
    let mut compiled = RowMfp::new(&Mfp::identity(1).map([expr]).project([1]), &[1]);
    // The result shows if the reference is asked.
    compiled.reference = Mfp::identity(1);
    let row = |n| Row::pack_slice(&[Datum::Int32(n)]);
    let (found, _) = compiled.evaluate(&[row(3).as_ref()], 0).unwrap().unwrap();
    assert_eq!(found, row(9));
}

/// Each row takes another arm than the one before, whose text has been freed.
#[test]
fn branches_run_only_where_they_are_needed() {
    let (int, text, x) = (&SqlType::Int32, &SqlType::Text, || ScalarExpr::Column(0));
    let number = |n| literal(Datum::Int32(n), int);
    let quotient = || call("int4div", vec![number(60), x()], int);
    let is = |value, n| call("eq", vec![value, number(n)], &SqlType::Bool);
    let repeated = |letter, count| {
        call(
            "repeat",
            vec![literal(Datum::String(letter), text), count],
            text,
        )
    };
    let case = |cond, then, els| ScalarExpr::If {
        cond: Box::new(cond),
        then: Box::new(then),
        els: Box::new(els),
    };
    let either = call("or", vec![is(x(), 0), is(quotient(), 30)], &SqlType::Bool);
    let inner = case(
        is(x(), 1),
        repeated("b", quotient()),
        literal(Datum::String("c"), text),
    );
    let mfp = Mfp::identity(1).map([
        case(either, repeated("a", x()), inner),
        case(is(x(), 1), x(), number(7)),
    ]);
    let mut compiled = RowMfp::new(&mfp, &[1]);
    // The result shows if the reference is asked.
    compiled.reference = Mfp::identity(1);
    for value in [1, 0, 3, 2, 1]
        .map(Datum::Int32)
        .into_iter()
        .chain([Datum::Null])
    {
        let (expected, _) = mfp
            .eval_temporal(&EvalCtx::default(), &[value])
            .unwrap()
            .unwrap();
        let (found, _) = compiled
            .evaluate(&[Row::pack([value]).as_ref()], 0)
            .unwrap()
            .unwrap();
        assert_eq!(found, expected);
    }
}

#[test]
fn bounds_may_be_null_or_fail() {
    let [from, until] = [0, 1].map(|column| {
        call(
            "cast_timestamp_to_mz_timestamp",
            vec![ScalarExpr::Column(column)],
            &SqlType::MzTimestamp,
        )
    });
    let mfp = Mfp {
        temporal: vec![
            super::TemporalBound::From(from),
            super::TemporalBound::Until(until),
        ],
        ..Mfp::identity(2)
    };
    let mut compiled = RowMfp::new(&mfp, &[2]);
    let mut times = vec![Datum::Null];
    times.extend([-1 << 55, 0, 1].map(|micros| Datum::Timestamp(repr::PgTimestamp(micros))));
    for row in times
        .iter()
        .flat_map(|from| times.iter().map(|until| [*from, *until]))
    {
        let expected = mfp.eval_temporal(&EvalCtx::default(), &row);
        let expected = expected.map(|found| {
            found
                .map(|(_, times)| (times.lower, times.upper))
                .filter(|(from, until)| Some(*from) < *until)
        });
        let found = compiled.evaluate(&[Row::pack(row).as_ref()], 0);
        assert_eq!(
            found.map(|found| found.map(|(_, times)| (times.from, times.until))),
            expected,
            "{row:?}"
        );
    }
}

/// Runs of copied columns, around a value for which the interpreter is asked if the divisor is zero.
#[test]
fn random_projections_agree_with_the_interpreter() {
    let call = |name, args| call(name, args, &SqlType::Int64);
    let quotient = call(
        "or_null",
        vec![call("int8div", [0, 1].map(ScalarExpr::Column).into())],
    );
    let mut random = StdRng::seed_from_u64(1);
    for round in 0..2000 {
        let mut column = 0;
        let projection = Vec::from_iter((0..random.random_range(..9usize)).map(|_| {
            column =
                (column + [1, random.random_range(..6usize)][random.random_range(..2usize)]) % 6;
            column
        }));
        let mfp = Mfp::identity(5)
            .map([quotient.clone()])
            .project(projection.clone());
        let datums = [
            Datum::Int64(700),
            Datum::Int64(round % 2),
            Datum::Null,
            Datum::String("text"),
            Datum::TRUE,
        ];
        let (expected, _) = mfp
            .eval_temporal(&EvalCtx::default(), &datums)
            .unwrap()
            .unwrap();

        let (left, right) = datums.split_at(random.random_range(..6usize));
        let parts = [Row::pack(left), Row::pack(right)];
        let found = RowMfp::new(&mfp, &[left.len(), right.len()])
            .evaluate(&parts.each_ref().map(Row::as_ref), 0);
        assert_eq!(found.unwrap().unwrap().0, expected, "{projection:?}");

        let end = random.random_range(..projection.len() + 1);
        let start = random.random_range(..end + 1);
        let viewed =
            RowMfp::with_values(&mfp, start..end).view(&[Row::pack(datums).as_ref()], |view| {
                let mut packer = repr::RowPacker::new();
                view.pack(0..start, &mut packer);
                packer.extend((start..end).map(|column| view.value(column)));
                view.pack(end..view.arity(), &mut packer);
                packer.finish_row()
            });
        assert_eq!(
            viewed.unwrap(),
            Some(expected),
            "{projection:?} with values {start}..{end}"
        );
    }
}

fn random_number(random: &mut StdRng, columns: usize, depth: usize) -> ScalarExpr {
    let ty = &SqlType::Int64;
    if depth == 0 || random.random_range(..4usize) == 0 {
        return match random.random_range(..3usize) {
            0 => literal(
                Datum::Int64(INTEGERS[random.random_range(..INTEGERS.len())]),
                ty,
            ),
            _ => ScalarExpr::Column(random.random_range(..columns)),
        };
    }
    let [x, y] = [(); 2].map(|()| random_number(random, columns, depth - 1));
    match random.random_range(..9usize) {
        0 => ScalarExpr::If {
            cond: Box::new(random_condition(random, columns, depth - 1)),
            then: Box::new(x),
            els: Box::new(y),
        },
        1 => call("or_null", vec![x], ty),
        2 => call(
            "unless_failed",
            vec![call("error_of", vec![x], &SqlType::Bytea), y],
            ty,
        ),
        n => call(
            [
                "int8pl", "int8mi", "int8mul", "int8div", "int8mod", "coalesce",
            ][n - 3],
            vec![x, y],
            ty,
        ),
    }
}

fn random_condition(random: &mut StdRng, columns: usize, depth: usize) -> ScalarExpr {
    let name = ["lt", "ge", "eq", "ne", "and", "or"]
        [random.random_range(..if depth == 0 { 4usize } else { 6 })];
    let operands = [(); 2].map(|()| match name {
        "and" | "or" => random_condition(random, columns, depth - 1),
        _ => random_number(random, columns, depth),
    });
    call(name, operands.into(), &SqlType::Bool)
}

#[test]
fn random_expressions_fail_for_the_same_rows() {
    let values = [&INTEGERS.map(Datum::Int64)[..], &[Datum::Null]].concat();
    let random = &mut StdRng::seed_from_u64(2);
    let mut by_column = 0;
    for round in 0..1000 {
        let expressions = [2, 3].map(|columns| random_number(random, columns, round % 4));
        let filter = (round % 3 > 0).then(|| random_condition(random, 2, round % 4));
        by_column += usize::from(assert_agrees(expressions.into(), filter, &values));
    }
    assert!(
        by_column >= 200,
        "only {by_column} MFPs were evaluated by column"
    );
}
