//! Damaged SQL, JSON and jsonpath give a result or an error: no panic, no hang, no flood of memory.

use fuzz::{Capped, Mutator, Unit};
use repr::format::{parse_datum, to_text};
use repr::json::path::parse_path;
use repr::json::{check_text, parse_jsonb};
use repr::{FormatCtx, Row, RowArena, SqlState, SqlType};

#[global_allocator]
static ALLOCATOR: Capped = Capped;

/// They are only parsed.
fn parses(input: &[u8]) -> bool {
    let parsed = syntax::parse::parse(&String::from_utf8_lossy(input));
    if let Err(error) = &parsed {
        assert_ne!(error.sqlstate, SqlState::INTERNAL_ERROR, "{error:?}");
    }
    parsed.is_ok()
}

#[test]
fn statements_with_a_parser_of_our_own() {
    let statements: Vec<&str> = include_str!("statements.sql").lines().collect();
    let refused = statements
        .iter()
        .filter_map(|sql| Some((sql, syntax::parse::parse(sql).err()?)));
    assert_eq!(refused.collect::<Vec<_>>(), []);
    fuzz::run(Mutator::new(Unit::Token, statements), 4000, parses);
}

#[test]
fn bodies_in_plpgsql() {
    let bodies = [
        "#variable_conflict use_column
         <<top>> declare a constant int not null := 1; b t.c%type; r t%rowtype; x alias for a;
         c scroll cursor (k int) for select k; begin b[1:2] := a; r.f = top.a; return; end top",
        "begin if a then null; elsif b then perform f(); else assert a, 'm'; end if;
         case a when 1, 2 then return next a; else return query execute 'q' using a; end case; end",
        "declare a int[]; r record; c cursor (k int) for select k;
         begin <<l>> for i in reverse 9..1 by 2 loop continue l when i > 1; end loop l;
         foreach a slice 1 in array b loop exit; end loop; while a loop end loop;
         for r in select 1 loop end loop; for r in c(k := 1) loop end loop; end",
        "declare a int; b int; c refcursor; r record;
         begin open c no scroll for execute 'q' using 1; fetch absolute 2 from c into a, b; move last in c; close c;
         select 1 into strict a; insert into t values (1) returning * into r; call p(a); commit and chain; end",
        "declare a text; begin get diagnostics a = row_count; raise warning '% %%', a using errcode = '22012', hint = b;
         exception when others or sqlstate '23505' then get stacked diagnostics a := message_text; raise; end",
    ];
    let parse = syntax::parse::plpgsql::parse_body;
    assert_eq!(
        Vec::from_iter(bodies.iter().filter_map(|body| parse(body).err())),
        []
    );
    fuzz::run(Mutator::new(Unit::Token, bodies), 6000, move |input| {
        let parsed = parse(&String::from_utf8_lossy(input));
        let compiled = parsed.and_then(|body| planner::routine::compile_do(&body));
        if let Err(error) = &compiled {
            assert_ne!(error.sqlstate, SqlState::INTERNAL_ERROR, "{error:?}");
        }
        compiled.is_ok()
    });
}

#[test]
fn json() {
    let samples = [
        r#"{"b": [1, -2.50e3, true, null], "a": {"é\n\u00e9\ud83d\ude00": "x"}, "a": []}"#,
        r#"[[{"k": 123456789012345678901234567890123456789012.5}], {}, "\"\\\/", 1E-7]"#,
        " 0 ",
    ];
    fuzz::run(Mutator::new(Unit::Token, samples), 3000, |input| {
        let (text, arena) = (String::from_utf8_lossy(input), RowArena::new());
        let is_json = check_text(&text).is_ok();
        let Ok(value) = parse_jsonb(&text, &arena) else {
            return false;
        };
        assert!(is_json, "jsonb accepts what json refuses");
        let row = Row::pack_slice(&[value]);
        Row::from_bytes(row.as_bytes()).expect("a valid row");
        // Printing long numbers takes long.
        if row.byte_len() < 10_000 {
            let printed = to_text(&SqlType::Jsonb, value, &FormatCtx::default());
            assert_eq!(parse_jsonb(&printed, &arena), Ok(value));
        }
        true
    });
}

#[test]
fn jsonpath() {
    let samples = [
        r#"strict $.a[*].b ? (@ > 1 && !(@.c == "x\u00e9") || exists (@.d)).size()"#,
        r#"lax $.**{1 to last}."k"[0, last - 1 to $n].keyvalue().* ? (@ starts with $p)"#,
        r#"-($[1] + 2.5e1) * 3 % $.x.double().abs()"#,
        r#"$ ? ((@ like_regex "^a(b|c)*" flag "i") is unknown).datetime("HH24:MI")"#,
    ];
    fuzz::run(Mutator::new(Unit::Token, samples), 3000, |input| {
        parse_path(&String::from_utf8_lossy(input)).is_ok()
    });
}

#[test]
fn values_as_text() {
    for (ty, sample) in [
        (
            SqlType::Text.array_of(),
            r#"[0:1][1:2]={{a,"b\"c"},{NULL, d}}"#,
        ),
        (SqlType::Interval, "1 year -2 mons 3.5 days 04:05:06.7 ago"),
        (SqlType::Interval, "P1Y2M3DT4H5M6.5S"),
        (
            SqlType::TimestampTz(None),
            "2020-02-29 23:59:59.5 +05:30 BC",
        ),
        (SqlType::VarBit(Some(12)), "x1f"),
        (
            SqlType::TimeTz(Some(2)),
            "2020-07-01 10:00:00.125 Europe/Paris",
        ),
        (SqlType::Inet, "::ffff:10.0.0.1/120"),
        (
            SqlType::Range(repr::RangeKind::Timestamp),
            r#"("2020-01-01 10:00",infinity]"#,
        ),
        (
            SqlType::Multirange(repr::RangeKind::Int32),
            r#"{[1,3], empty, ("7",)}"#,
        ),
        (
            SqlType::Multirange(repr::RangeKind::Numeric),
            "{(,1.50],[2,NaN)}",
        ),
        (SqlType::TsVector, r"a:1A,2 'b''c\\':16383 é"),
        (SqlType::TsQuery, "!(a:*AB | 'b c') <2> d & e <-> f"),
    ] {
        fuzz::run(Mutator::new(Unit::Token, [sample]), 1000, move |input| {
            let (text, arena) = (String::from_utf8_lossy(input), RowArena::new());
            parse_datum(&ty, &text, &FormatCtx::default(), &arena).is_ok()
        });
    }
}

#[test]
fn documents_and_searches() {
    let samples = [
        "The well-known café, v1.2.3 -1.5e3 http://a.example.com:80/b?c me@example.org ~/a/../b.txt",
        r#"<a href="x\">">b</a> &amp; &#x41; <!-- c --> <script>d</script>"#,
        r#""fat cats" or -rats"#,
        "'fat cats' & (the <-> dogs:*A | !mice)",
    ];
    let english = plan::scalar::func::configuration_named("english")
        .expect("a configuration")
        .into();
    fuzz::run(Mutator::new(Unit::Token, samples), 3000, move |input| {
        let text = String::from_utf8_lossy(input).replace('\0', "");
        _ = text_search::Document::vector_of(english, &text);
        _ = text_search::trigram::of_pattern(&text);
        text_search::query::from_web_search(english, &text).expect("no search is wrong");
        text_search::query::from_syntax(english, &text).is_ok()
    });
}
