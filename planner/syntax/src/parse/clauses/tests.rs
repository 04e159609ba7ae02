use crate::ast::Statement;
use crate::ast::sql::{Expr, SelectItem, Spanned};
use crate::parse::{parse, parse_expr, parse_generated_query, parse_query};
use plan::window::Exclude;

#[test]
fn a_window_is_recorded_at_its_function() {
    for (call, exclude) in [
        ("f(x) over ()", Exclude::NoOthers),
        (
            "f(x) over (Data rows 2 preceding exclude no others)",
            Exclude::NoOthers,
        ),
        (
            "s.f(g(x)) over (order by x groups current row Exclude Group)",
            Exclude::Group,
        ),
        (
            "f(x) filter (where g(x)) over (w range '2' preceding exclude current row)",
            Exclude::CurrentRow,
        ),
        (
            "f(g(x) ignore nulls) over (partition by (a) rows current row exclude ties)",
            Exclude::Ties,
        ),
    ] {
        let text = format!("select {call}");
        let (query, clauses) = parse_query(&text).expect(call);
        let item = &query.body.as_select().expect(call).projection[0];
        let SelectItem::UnnamedExpr(Expr::Function(function)) = item else {
            panic!("{call}")
        };
        let options = clauses.window(function.name.span());
        assert_eq!(options.exclude, exclude, "{call}");
        assert!(text[..options.position].ends_with("over ("), "{call}");
    }
}

#[test]
fn misplaced_clauses_are_syntax_errors() {
    for text in [
        "select f(x) over (order by x exclude ties)",
        "select f(x) over (rows 1 preceding exclude all)",
        "select a for update from t",
        "select a from t for update nowait skip locked",
        "select a from t for update of s.t",
        "select (1) search depth first by a set b",
        "with t as (select 1) cycle a set b using c cycle a set d using e table t",
        "with t as (select 1) from x select 1",
        "select a from t order by a fetch first 1 + rows with ties",
        "insert into t values (1) on conflict (a) x do nothing",
        "select 1, ()",
    ] {
        let error = parse(text).expect_err(text);
        assert_eq!(error.sqlstate, repr::SqlState::SYNTAX_ERROR, "{text}");
    }
}

#[test]
fn respellings_are_plain_sql() {
    for (text, tree) in [
        ("table only (t)", "SELECT * FROM t"),
        (
            "table t * fetch next a + 1 rows only",
            "SELECT * FROM t LIMIT (a + 1)",
        ),
        (
            "select * from s.f(1) as (a int)",
            "SELECT * FROM s.f(1) AS f (a INT)",
        ),
        (
            "select a, rows from (table t)",
            "SELECT a, rows FROM (SELECT * FROM t)",
        ),
    ] {
        let (query, clauses) = parse_query(text).expect(text);
        assert_eq!(
            (query.to_string().as_str(), clauses),
            (tree, Default::default())
        );
    }
}

/// The catalog stores defaults, checks and index keys as the text of their trees.
#[test]
fn expressions_are_printed_as_they_were_written() {
    for text in ["f(a, VARIADIC b)", "ROW((r).*)", "ROW(a[1].*)"] {
        assert_eq!(parse_expr(text).expect(text).to_string(), text);
    }
}

#[test]
fn a_generated_query_finds_no_clause_of_the_statement() {
    let (own, clauses) = parse_query("select a from t group by distinct a").unwrap();
    let generated = parse_generated_query("select a from t group by a").unwrap();
    let found =
        [own, generated].map(|query| clauses.is_group_by_distinct(query.body.as_select().unwrap()));
    assert_eq!(found, [true, false]);
}

#[test]
fn the_text_of_a_view_ends_with_its_last_clause() {
    for query in [
        "table only (t)",
        "table t for share of t",
        "table t for share limit 1",
    ] {
        for end in ["", " -- x", "; select 1"] {
            let parsed = parse(&format!("create view v as {query}{end}")).expect(query);
            let Statement::CreateView(view) = &*parsed[0].statement else {
                panic!("{query}")
            };
            assert_eq!(view.query_text, query);
        }
    }
}
