//! `json` and `jsonb`: text, bytes, order, errors.

use proptest::prelude::*;
use repr::format::{FormatCtx, parse_binary, parse_datum, to_text, write_binary};
use repr::json::{JSON_DEPTH_MAX, JsonValue};
use repr::{Datum, JsonbRef, Row, RowArena, SqlError, SqlState, SqlType};

fn parse<'a>(text: &str, arena: &'a RowArena) -> Result<JsonbRef<'a>, SqlError> {
    let text = arena.push_str(text);
    let datum = parse_datum(&SqlType::Jsonb, text, &FormatCtx::default(), arena)?;
    Ok(datum.unwrap_jsonb())
}

fn show(text: &str) -> String {
    parse(text, &RowArena::new()).unwrap().to_string()
}

/// These bytes are on disks: they must never change.
#[test]
fn golden_bytes() {
    for (text, expected) in [
        ("null", "3d0100"),
        ("true", "3d0102"),
        ("\"é\"", "3d0303c3a9"),
        ("-1.50", "3d0418026aff"),
        ("[]", "3d020400"),
        ("[1,\"a\"]", "3d090417000103610305 02"),
        ("{}", "3d020700"),
        (
            "{\"bb\": [null], \"a\": 0}",
            "3d0f07 61 1600 6262 0400 0101 01 03 05 09 02",
        ),
    ] {
        let arena = RowArena::new();
        let row = Row::pack([Datum::Jsonb(parse(text, &arena).unwrap())]);
        let hex: String = row.as_bytes().iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(hex, expected.replace(' ', ""), "{text}");
    }
}

#[test]
fn text_is_that_of_postgres() {
    for (text, expected) in [
        (
            " { \"bb\" : 1 , \"a\":[ 1.50,-0,1E5 ] } ",
            "{\"a\": [1.50, 0, 100000], \"bb\": 1}",
        ),
        (
            "{\"a\":1,\"b\":2,\"a\":{\"a\":3,\"a\":4}}",
            "{\"a\": {\"a\": 4}, \"b\": 2}",
        ),
        (
            "\"\\u0041\\ud83d\\ude04\\/\\n\\u001f\\\"\"",
            "\"A😄/\\n\\u001f\\\"\"",
        ),
        ("1.5e-3", "0.0015"),
    ] {
        assert_eq!(show(text), expected);
        assert_eq!(show(expected), expected);
    }
    let long = format!("{{\"b\": [{}1], \"a\": 1}}", "\"xyz\", ".repeat(20_000));
    let sorted = format!("{{\"a\": 1, \"b\": [{}1]}}", "\"xyz\", ".repeat(20_000));
    assert_eq!(show(&long), sorted);
}

/// As PostgreSQL 15 answers.
#[test]
fn errors_are_those_of_postgres() {
    for (text, detail, context) in [
        ("", "The input string ended unexpectedly.", ""),
        (
            "{\"a\":1,}",
            "Expected string, but found \"}\".",
            "{\"a\":1,}",
        ),
        ("{\"a\":tru}", "Token \"tru\" is invalid.", "{\"a\":tru..."),
        ("\"\\v\"", "Escape sequence \"\\v\" is invalid.", "\"\\v..."),
        (
            "\"a\nb\"",
            "Character with value 0x0a must be escaped.",
            "\"a",
        ),
        ("01", "Token \"01\" is invalid.", "01"),
        ("1.e5", "Token \"1.e5\" is invalid.", "1.e5"),
        (
            "{1:2}",
            "Expected string or \"}\", but found \"1\".",
            "{1...",
        ),
        (
            "[1 2]",
            "Expected \",\" or \"]\", but found \"2\".",
            "[1 2...",
        ),
        (
            "{\"a\" 1}",
            "Expected \":\", but found \"1\".",
            "{\"a\" 1...",
        ),
        (
            "{\"a\":1 \"b\"}",
            "Expected \",\" or \"}\", but found \"\"b\"\".",
            "{\"a\":1 \"b\"...",
        ),
        ("1 2", "Expected end of input, but found \"2\".", "1 2"),
        (
            "\"\\u12g4\"",
            "\"\\u\" must be followed by four hexadecimal digits.",
            "\"\\u12g...",
        ),
        ("\"abc\\", "Token \"\"abc\\\" is invalid.", "\"abc\\"),
        ("+1", "Token \"+\" is invalid.", "+..."),
        (
            "\"\\ud83d\\ud83d\"",
            "Unicode high surrogate must not follow a high surrogate.",
            "\"\\ud83d\\ud83d...",
        ),
        (
            "\"\\ud83d x\"",
            "Unicode low surrogate must follow a high surrogate.",
            "\"\\ud83d ...",
        ),
        (
            "\"\\ud83d\"",
            "Unicode low surrogate must follow a high surrogate.",
            "\"\\ud83d\"",
        ),
        (
            "\"\\u0000\"",
            "\\u0000 cannot be converted to text.",
            "\"\\u0000...",
        ),
        (
            "[1,\n  \"a long line that is cut at its start\", 12345, falsch, 2]",
            "Token \"falsch\" is invalid.",
            "...ong line that is cut at its start\", 12345, falsch...",
        ),
    ] {
        let error = parse(text, &RowArena::new()).unwrap_err();
        let line = 1 + usize::from(text.starts_with("[1,\n"));
        assert_eq!(error.detail.as_deref(), Some(detail), "{text}");
        let expected = format!("JSON data, line {line}: {context}");
        assert_eq!(error.context, Some(expected), "{text}");
        let state = if text.contains("u0000") {
            SqlState::UNTRANSLATABLE_CHARACTER
        } else {
            SqlState::INVALID_TEXT_REPRESENTATION
        };
        assert_eq!(error.sqlstate, state);
    }
    assert_eq!(
        parse("1e200000", &RowArena::new()).unwrap_err().sqlstate,
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE
    );
}

#[test]
fn nesting_has_a_limit() {
    let deep = |n: usize| "[".repeat(n) + &"]".repeat(n);
    let test = move || {
        let arena = RowArena::new();
        let text = deep(JSON_DEPTH_MAX);
        let value = parse(&text, &arena).unwrap();
        let row = Row::pack([Datum::Jsonb(value)]);
        assert_eq!(Row::from_bytes(row.as_bytes()), Ok(row.clone()));
        assert_eq!(value.cmp(&value), std::cmp::Ordering::Equal);
        assert_eq!(value.to_string(), text);
        for ty in [SqlType::Json, SqlType::Jsonb] {
            for text in [deep(JSON_DEPTH_MAX + 1), "{\"a\":".repeat(10_000)] {
                let error = parse_datum(&ty, &text, &FormatCtx::default(), &arena);
                assert_eq!(error.unwrap_err().sqlstate, SqlState::STATEMENT_TOO_COMPLEX);
            }
        }
    };
    let thread = std::thread::Builder::new().stack_size(16 << 20);
    thread.spawn(test).unwrap().join().unwrap();
}

/// From the least on; equal ones side by side.
#[test]
fn order_is_that_of_postgres() {
    let ascending: [&[&str]; 14] = [
        &["[]"],
        &["null"],
        &["\"\""],
        &["\"a\""],
        &["-1"],
        &["1.0", "1", "1.00"],
        &["false"],
        &["true"],
        &["[5]", "[5.0]"],
        &["[1, 1]"],
        &["[1, [1.0]]", "[1, [1]]"],
        &["{}"],
        &["{\"b\": 2}", "{\"b\": 2.0}"],
        &["{\"a\": 1, \"b\": 0}"],
    ];
    let arena = RowArena::new();
    let key = |text: &str| {
        let value = Datum::Jsonb(parse(text, &arena).unwrap());
        Row::pack([value.key_canonical(&SqlType::Jsonb, &arena)])
    };
    for (i, left) in ascending.iter().enumerate() {
        for (j, right) in ascending.iter().enumerate() {
            for (l, r) in left.iter().flat_map(|l| right.iter().map(move |r| (l, r))) {
                let order = parse(l, &arena).unwrap().cmp(&parse(r, &arena).unwrap());
                assert_eq!(order, i.cmp(&j), "{l} {r}");
                assert_eq!(key(l) == key(r), i == j, "{l} {r}");
            }
        }
    }
}

/// Texts of JSON, not in the form in which `jsonb` shows them.
fn json() -> impl Strategy<Value = String> {
    let scalar = prop_oneof![
        Just("null".to_owned()),
        any::<bool>().prop_map(|b| b.to_string()),
        "-?(0|[1-9][0-9]{0,50})(\\.[0-9]{1,9})?(e[+-]?[0-9]{1,2})?",
        "\"[a-c é😄]{0,6}\"",
    ];
    scalar.prop_recursive(4, 40, 6, |inner| {
        let member = ("\"[ab]{0,3}\"", inner.clone()).prop_map(|(k, v)| format!("{k} :{v}"));
        prop_oneof![
            prop::collection::vec(inner, 0..6).prop_map(|v| format!("[{}]", v.join(" ,"))),
            prop::collection::vec(member, 0..6).prop_map(|v| format!("{{{}}}", v.join(","))),
        ]
    })
}

/// Looks at every part.
fn walk(value: JsonbRef<'_>) -> usize {
    match value.value() {
        JsonValue::Array(array) => array.iter().map(walk).sum::<usize>() + 1,
        JsonValue::Object(object) => {
            for (key, value) in object.iter() {
                assert_eq!(object.get(key), Some(value));
            }
            object.iter().map(|(k, v)| k.len() + walk(v)).sum::<usize>() + 1
        }
        JsonValue::String(text) => text.chars().count(),
        JsonValue::Null | JsonValue::Bool(_) | JsonValue::Number(_) => 1,
    }
}

proptest! {
    #[test]
    fn every_value_has_one_form(text in json()) {
        let arena = RowArena::new();
        let value = parse(&text, &arena).unwrap();
        walk(value);
        let datum = Datum::Jsonb(value);
        let row = Row::pack([datum]);
        prop_assert_eq!(Row::from_bytes(row.as_bytes()).unwrap(), row.clone());
        let shown = to_text(&SqlType::Jsonb, datum, &FormatCtx::default());
        prop_assert_eq!(Row::pack([Datum::Jsonb(parse(&shown, &arena).unwrap())]), row);
        let mut binary = bytes::BytesMut::new();
        write_binary(&SqlType::Jsonb, datum, &mut binary);
        prop_assert_eq!(binary[0], 1);
        prop_assert_eq!(parse_binary(&SqlType::Jsonb, &binary, &arena).unwrap(), datum);
    }

    #[test]
    fn bytes_from_outside_are_refused_or_can_be_read(
        text in json(),
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let arena = RowArena::new();
        let row = Row::pack([Datum::Jsonb(parse(&text, &arena).unwrap())]);
        let mut bytes = row.as_bytes().to_vec();
        for (at, byte) in changes {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        if let Ok(row) = Row::from_bytes(&bytes) {
            for datum in row.iter() {
                if let Datum::Jsonb(value) = datum {
                    walk(value);
                    let again = parse(&value.to_string(), &arena).unwrap();
                    prop_assert_eq!(Row::pack([Datum::Jsonb(again)]), Row::pack([datum]));
                }
            }
        }
    }
}
