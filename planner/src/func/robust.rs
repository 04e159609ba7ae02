//! No function, operator or cast panics, whatever values its arguments have.

use super::{Signature, functions, operator, text_search};
use crate::hir::HirScalar;
use crate::params::ParamTypes;
use crate::types::cast::{CastContext, cast_context};
use crate::types::coerce::{Coercer, Typed};
use plan::scalar::EvalCtx;
use repr::RangeKind;
use repr::format::{FormatCtx, parse_datum};
use repr::{Datum, RowArena, SqlError, SqlState, SqlType};
use std::cell::RefCell;

/// The most calls of one overload.
const CALLS_MAX: usize = 3_000;

/// Ordinary values and those at the edges, of every type that a call can have.
fn values(ty: &SqlType) -> Vec<&'static str> {
    use SqlType as T;
    match ty {
        T::Bool => vec!["t", "f"],
        T::Int16 => vec!["0", "1", "-1", "7", "32767", "-32768"],
        T::Int32 => vec!["0", "1", "-1", "3", "100", "2147483647", "-2147483648"],
        T::Int64 => vec![
            "0",
            "1",
            "-1",
            "20",
            "9223372036854775807",
            "-9223372036854775808",
        ],
        T::Float32 => vec![
            "0",
            "-0",
            "1.5",
            "-1",
            "3.4e38",
            "1e-45",
            "NaN",
            "Infinity",
            "-Infinity",
        ],
        T::Float64 => vec![
            "0",
            "-0",
            "0.5",
            "-1.5",
            "710",
            "1e15",
            "1.7e308",
            "-1.7e308",
            "5e-324",
            "NaN",
            "Infinity",
            "-Infinity",
        ],
        T::Numeric(_) => vec![
            "0",
            "1",
            "-1.5",
            "0.00000000000000000001",
            "12345678901234567890.123456789",
            "99999999999999999999999999999999999999",
            "-99999999999999999999999999999999999999",
            "NaN",
            "Infinity",
            "-Infinity",
        ],
        T::Text | T::Varchar(_) | T::Unknown => vec![
            "",
            "a",
            "abc def",
            "é𝄞ß",
            "%s %1$s %-5L %I",
            "%",
            "%*d",
            "%2147483647s",
            "(",
            "[a",
            "a{1000}",
            "(?i)x*?",
            "\\",
            "1",
            "-32769",
            "YYYY-MM-DD HH24:MI:SS.US TZ",
            "FM9G999D99PRSG",
            "9.99EEEE",
            "RN",
            "TH",
            "g",
            "2020-01-31",
            "Europe/Berlin",
            "hex",
            "base64",
            "escape",
            "UTF8",
            "century",
            "month",
            "epoch",
            "infinity",
            "{1,NULL,\"x\"}",
            "J",
            "0000-00-00",
        ],
        T::Char(_) | T::PgChar => vec!["", "a", "x  ", "é"],
        T::Name => vec!["", "a", "pg_class", "utf8"],
        T::Bytea => vec!["", "\\x00", "\\xff00ab", "\\x616263"],
        T::Date => vec![
            "2020-02-29",
            "0001-01-01 BC",
            "4713-01-01 BC",
            "5874897-12-31",
            "infinity",
            "-infinity",
        ],
        T::Time | T::TimeDigits(_) => vec!["00:00:00", "12:34:56.789", "24:00:00"],
        T::Timestamp(_) => vec![
            "2020-02-29 12:34:56.789",
            "0001-01-01 00:00:00 BC",
            "4713-01-01 00:00:00 BC",
            "294276-12-31 23:59:59.999999",
            "infinity",
            "-infinity",
        ],
        T::TimestampTz(_) => vec![
            "2020-02-29 12:34:56.789+01",
            "4713-01-02 00:00:00+00 BC",
            "294276-12-31 23:59:59.999999+00",
            "infinity",
            "-infinity",
        ],
        T::Interval | T::IntervalOf(_) => vec![
            "0",
            "1 day",
            "-1 mon -3 days 04:05:06.789",
            "178000000 years",
            "-178000000 years",
            "2147483647 days",
            "-2147483648 days",
            "2562047788:00:54.775807",
        ],
        T::Uuid => vec![
            "00000000-0000-0000-0000-000000000000",
            "ffffffff-ffff-ffff-ffff-ffffffffffff",
        ],
        T::Oid
        | T::RegClass
        | T::RegType
        | T::RegProc
        | T::RegNamespace
        | T::RegRole
        | T::RegProcedure
        | T::RegOper
        | T::RegOperator
        | T::RegCollation
        | T::RegDictionary
        | T::Xid
        | T::Cid => vec!["0", "23", "4294967295"],
        T::Int2Vector | T::OidVector => vec!["", "1 2"],
        T::Array(element) => match **element {
            T::Bool => vec!["{}", "{t,NULL}"],
            T::Float32 | T::Float64 | T::Numeric(_) => vec!["{}", "{1.5,NULL}", "{{1,2},{3,4}}"],
            T::Text | T::Varchar(_) | T::Char(_) | T::Name | T::PgChar => {
                vec!["{}", "{a,NULL,\"b c\"}", "{{a},{b}}", "[-2:-1]={x,y}"]
            }
            _ => vec![
                "{}",
                "{1,NULL,3}",
                "{{1,2},{3,4}}",
                "[2147483646:2147483647]={1,2}",
                "[-5:-4]={1,2}",
            ],
        },
        T::MzTimestamp => vec!["0", "1", "18446744073709551615"],
        T::Json | T::Jsonb => vec![
            "null",
            "true",
            "-1.50",
            "1e300",
            "\"a\"",
            "[]",
            "[1, [\"a\", null], {\"a\": {}}]",
            "{}",
            "{\"a\": [1, 2], \"1\": null}",
        ],
        T::Inet | T::Cidr => vec![
            "0.0.0.0/0",
            "10.1.2.3/8",
            "255.255.255.255",
            "::/0",
            "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff",
        ],
        T::Bit(_) | T::VarBit(_) => vec!["", "1", "010", "xffffffffffffffff0"],
        T::TimeTz(_) => vec!["00:00+15:59:59", "12:34:56.789+00", "24:00-15:59:59"],
        T::Citext => vec!["", "Ab", "İß", "%("],
        T::RegConfig => vec!["0", "3748", "13164"],
        T::Range(RangeKind::Int32 | RangeKind::Int64 | RangeKind::Numeric) => {
            vec!["empty", "(,)", "[-2147483648,0]", "(5,2147483647)"]
        }
        T::Range(_) => vec![
            "empty",
            "(,)",
            "[-infinity,2000-01-01]",
            "(2001-01-01,infinity]",
        ],
        T::Multirange(RangeKind::Int32 | RangeKind::Int64 | RangeKind::Numeric) => {
            vec!["{}", "{(,)}", "{(,0],[3,4]}"]
        }
        T::Multirange(_) => vec!["{}", "{(,)}", "{(,2000-01-01],[2002-01-01,infinity]}"],
        T::TsVector => vec!["", "a", "a:1A,16383 ab:2,3B é"],
        T::TsQuery => vec!["", "!a", "a:*A <0> !ab | é & a", "!!a <16384> (a <-> ab)"],
        T::JsonPath => vec![
            "$",
            "strict $.a[last]",
            "$[0 to 2].**{1 to last} ? (@ > 1 || exists(@.a)).keyvalue()",
            "-$[*] + $x",
            "$.a.double().datetime()",
        ],
        T::Record(_)
        | T::Composite(_)
        | T::Enum(_)
        | T::Void
        | T::AnyArray
        | T::AnyElement
        | T::Any => vec![],
    }
}

const TYPES: [fn() -> SqlType; 37] = [
    || SqlType::Bool,
    || SqlType::Int16,
    || SqlType::Int32,
    || SqlType::Int64,
    || SqlType::Float32,
    || SqlType::Float64,
    || SqlType::Numeric(None),
    || SqlType::Text,
    || SqlType::Varchar(None),
    || SqlType::Char(Some(3)),
    || SqlType::PgChar,
    || SqlType::Name,
    || SqlType::Bytea,
    || SqlType::Date,
    || SqlType::Time,
    || SqlType::Timestamp(None),
    || SqlType::TimestampTz(None),
    || SqlType::Interval,
    || SqlType::Uuid,
    || SqlType::Oid,
    || SqlType::RegClass,
    || SqlType::RegType,
    || SqlType::MzTimestamp,
    || SqlType::Json,
    || SqlType::Jsonb,
    || SqlType::JsonPath,
    || SqlType::Inet,
    || SqlType::Cidr,
    || SqlType::Bit(None),
    || SqlType::VarBit(None),
    || SqlType::TimeTz(None),
    || SqlType::Citext,
    || SqlType::TsVector,
    || SqlType::TsQuery,
    || SqlType::Int32.array_of(),
    || SqlType::Text.array_of(),
    || SqlType::Float64.array_of(),
];

/// The concrete types to try for a declared argument type.
fn concrete(declared: &SqlType) -> Vec<SqlType> {
    let elements = || TYPES.iter().map(|t| t()).filter(|t| t.element().is_none());
    match declared {
        SqlType::Any => TYPES.iter().map(|t| t()).collect(),
        SqlType::AnyElement => vec![SqlType::Int32, SqlType::Text, SqlType::Float64],
        SqlType::AnyArray => elements()
            .filter(|t| matches!(t, SqlType::Int32 | SqlType::Text | SqlType::Float64))
            .map(SqlType::array_of)
            .collect(),
        other => vec![other.clone()],
    }
}

fn literals(ty: &SqlType) -> Vec<Typed> {
    let arena = RowArena::new();
    let mut literals = vec![Typed::new(HirScalar::null(ty.clone()), ty.clone())];
    for text in values(ty) {
        // Not every spelling is one of every type: an array of dates takes no numbers.
        if let Ok(datum) = parse_datum(ty, text, &FormatCtx::default(), &arena) {
            literals.push(Typed::new(
                HirScalar::literal(datum, ty.clone()),
                ty.clone(),
            ));
        }
    }
    literals
}

/// All combinations of one of each list, or about `CALLS_MAX` of them, spread evenly.
fn combinations(lists: &[Vec<Typed>]) -> impl Iterator<Item = Vec<Typed>> {
    let total: usize = lists.iter().map(Vec::len).product();
    // An odd step meets all values of every list sooner or later.
    let step = (total / CALLS_MAX) | 1;
    (0..total).step_by(step).map(move |mut n| {
        lists
            .iter()
            .map(|list| {
                let value = list[n % list.len()].clone();
                n /= list.len();
                value
            })
            .collect()
    })
}

fn check(
    what: &dyn Fn() -> String,
    outcome: Result<HirScalar, SqlError>,
    failures: &mut Vec<String>,
) {
    if let Err(error) = outcome
        && error.sqlstate == SqlState::INTERNAL_ERROR
    {
        failures.push(format!(
            "{}: {} ({:?})",
            what(),
            error.message,
            error.detail
        ));
    }
}

fn shown(args: &[Typed]) -> String {
    let args: Vec<String> = args
        .iter()
        .map(|a| match &a.expr {
            HirScalar::Literal(Ok(row), _) => {
                let datum = row.iter().next().unwrap_or(Datum::Null);
                format!("{datum:?}::{}", a.ty)
            }
            other => format!("{other:?}"),
        })
        .collect();
    args.join(", ")
}

/// Replaces an argument that a setting gives by a constant, so that the call is evaluated.
fn give_setting(expr: &mut HirScalar) {
    if let HirScalar::Call { args, ty, .. } = expr {
        match (&args[..], &*ty) {
            ([HirScalar::Unmaterializable(_)], ty) => {
                *expr = literals(ty).pop().expect("a value").expr
            }
            (_, _) => args.iter_mut().for_each(give_setting),
        }
    }
}

#[test]
fn no_function_panics() {
    let params = RefCell::new(ParamTypes::default());
    let eval = EvalCtx::default();
    let catalog = catalog::Catalog::default();
    let coercer = Coercer {
        session: &crate::session::SessionView::of_stored(&catalog, "", &eval),
        params: &params,
        eval: &eval,
        rewritten: None,
        stored: false,
        mentions: None,
    };
    let mut failures = vec![];
    let mut signatures: Vec<&Signature> = functions()
        .values()
        .chain(operator::all().values())
        .flatten()
        .collect();
    signatures.sort_by_key(|s| (s.name, s.func));
    let mut calls = 0;
    for signature in signatures {
        let mut declared = signature.args.clone();
        if signature.variadic {
            declared.extend(signature.args.last().cloned());
        }
        let lists: Vec<Vec<Typed>> = declared
            .iter()
            .map(|ty| concrete(ty).iter().flat_map(literals).collect())
            .collect();
        for args in combinations(&lists) {
            calls += 1;
            let args_shown = || format!("{}({})", signature.name, shown(&args));
            let mut exprs = args.iter().map(|a| a.expr.clone()).collect();
            text_search::complete(coercer.session, signature, &mut exprs);
            for expr in &mut exprs {
                give_setting(expr);
            }
            let ret = match &signature.ret {
                SqlType::AnyElement | SqlType::AnyArray | SqlType::Any => args
                    .iter()
                    .map(|a| a.ty.clone())
                    .next()
                    .unwrap_or(SqlType::Text),
                other => other.clone(),
            };
            let called = crate::types::cast::call(signature.func, exprs, ret)
                .and_then(|expr| coercer.fold(expr));
            check(&args_shown, called, &mut failures);
        }
    }
    assert!(calls > 100_000, "{calls} calls are not the whole table");
    let count = failures.len();
    failures.truncate(40);
    assert!(count == 0, "{count} panics:\n{}", failures.join("\n"));
}

#[test]
fn no_cast_panics() {
    let params = RefCell::new(ParamTypes::default());
    let eval = EvalCtx::default();
    let catalog = catalog::Catalog::default();
    let coercer = Coercer {
        session: &crate::session::SessionView::of_stored(&catalog, "", &eval),
        params: &params,
        eval: &eval,
        rewritten: None,
        stored: false,
        mentions: None,
    };
    let mut failures = vec![];
    let narrow = [
        SqlType::Varchar(Some(2)),
        SqlType::Char(Some(1)),
        SqlType::Timestamp(Some(0)),
        SqlType::TimestampTz(Some(3)),
    ];
    for from in TYPES.iter().map(|t| t()) {
        for to in TYPES.iter().map(|t| t()).chain(narrow.clone()) {
            if cast_context(&from, &to).is_none() {
                continue;
            }
            for value in literals(&from) {
                let what = || format!("{} as {to}", shown(std::slice::from_ref(&value)));
                let cast = coercer
                    .coerce(value.clone(), &to, CastContext::Explicit)
                    .and_then(|expr| coercer.fold(expr));
                check(&what, cast, &mut failures);
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
