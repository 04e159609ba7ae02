//! `json` and `jsonb`: the answers of PostgreSQL, and values in tables, keys and maintained views.

use crate::support::node::{Node, column, refusal, run};
use crate::support::wait::until;
use harness::sql::Sql;
use std::fmt::Write;
use tokio_postgres::SimpleQueryMessage;
use tokio_postgres::types::Type;

const ANSWERS: &str = include_str!("json/postgres.txt");

/// A new environment reaches the newest level a moment after its start.
async fn with_json(node: &Node, setup: &str) -> Sql {
    let sql = node.sql().await;
    until("json is there", async || {
        sql.state("select '1'::jsonb").await == "00000"
    })
    .await;
    node.sql_after(setup).await
}

/// The answer in the form of `postgres.txt`.
async fn answer(sql: &Sql, statement: &str) -> String {
    let messages = match sql.client().simple_query(statement).await {
        Ok(messages) => messages,
        Err(error) => {
            let Some(error) = error.as_db_error() else {
                return format!("{error}\n");
            };
            let mut text = format!("ERROR: {}: {}\n", error.code().code(), error.message());
            let parts = [
                ("DETAIL", error.detail()),
                ("HINT", error.hint()),
                ("CONTEXT", error.where_()),
            ];
            for (name, part) in parts {
                if let Some(part) = part {
                    // The first line says where; psql's others repeat it.
                    let part = part.split('\n').next().unwrap_or_default();
                    let _ = writeln!(text, "{name}: {part}");
                }
            }
            return text;
        }
    };
    let mut rows = vec![];
    for message in messages {
        if let SimpleQueryMessage::Row(row) = message {
            let cells = (0..row.len()).map(|i| row.get(i).unwrap_or("NULL"));
            let cells: Vec<&str> = cells.collect();
            rows.push(cells.join("|").replace('\n', "\\n") + "\n");
        }
    }
    if !statement.contains(" order by ") {
        rows.sort();
    }
    rows.concat()
}

#[test]
fn answers_are_those_of_postgres() {
    let node = Node::start();
    run(async {
        let sql = with_json(
            &node,
            r#"create table json_t (a int, b text, c jsonb);
            insert into json_t values (1,'x','{"k": 1}'),(2,null,null);
            create table json_s (id int primary key, j jsonb);
            insert into json_s values (1,'{"a": 1}'),(2,null),(3,'[1]'),(4,'5')"#,
        )
        .await;
        let mut differences = String::new();
        for case in ANSWERS.split("\n> ").skip(1) {
            let (statement, expected) = case.split_once('\n').unwrap_or((case, ""));
            let expected = expected.trim_end_matches('\n');
            let found = answer(&sql, statement).await;
            let found = found.trim_end_matches('\n');
            if found != expected {
                let _ = write!(
                    differences,
                    "\n> {statement}\nPostgreSQL:\n{expected}\nhere:\n{found}\n"
                );
            }
        }
        assert!(differences.is_empty(), "{differences}");
    });
}

#[test]
fn values_are_keys_and_survive_a_restart() {
    let mut node = Node::start();
    run(async {
        let sql = with_json(
            &node,
            r#"create table t (k jsonb primary key, kept json, many jsonb[]);
            insert into t values ('{"b": 1, "a": [1.50]}', ' {"x":1, "x":2}', array['1', null, '"z"']::jsonb[]);
            insert into t values ('2.0', 'null', '{}'), ('"2"', null, null), ('[]', '[]', '{"{}"}');
            create table u (j jsonb, n int);
            insert into u values ('2', 1), ('{"a": [1.5], "b": 1.0}', 2), ('3', 3);
            create index by_j on u (j);
            create index by_member on u ((j -> 'b'))"#,
        )
        .await;
        // Equal values are the same key, whatever their form.
        let twice = r#"insert into t values ('{"a": [1.5], "b": 1.00}')"#;
        assert!(refusal(&sql, twice).await.starts_with("23505"));
        let refused = refusal(&sql, "create table no (j json primary key)").await;
        assert!(refused.starts_with("42704"), "{refused}");
        for restarted in [false, true] {
            let sql = node.sql().await;
            let found = [
                ("select n from t join u on k = j order by n", "1 2"),
                ("select n from u where j = '2.00'", "1"),
                ("select n from u where j -> 'b' = '1'", "2"),
                (
                    "select k from t order by k",
                    r#"[] "2" 2.0 {"a": [1.50], "b": 1}"#,
                ),
                (
                    "select kept from t where kept is not null and many <> '{}' order by k desc",
                    r#" {"x":1, "x":2} []"#,
                ),
                (
                    "select many from t where many is not null order by k desc",
                    r#"{1,NULL,"\"z\""} {} {"{}"}"#,
                ),
                (
                    "select count(*) from (select k from t union select j from u) x",
                    "5",
                ),
            ];
            for (query, expected) in found {
                assert_eq!(column(&sql, query).await, expected, "{query} {restarted}");
            }
            if !restarted {
                node.crash();
            }
        }
    });
}

#[test]
fn maintained_views_follow_changes_inside_of_values() {
    let node = Node::start();
    run(async {
        let sql = with_json(
            &node,
            r#"create table orders (id int, doc jsonb);
            create materialized view lines as select id, l ->> 'sku' as sku, (l -> 'n')::int as n from orders, jsonb_array_elements(doc -> 'lines') l;
            create materialized view totals as select doc -> 'who' as who, count(*) as orders, jsonb_agg(id order by id desc) as ids, jsonb_object_agg(id, doc -> 'paid') as paid from orders group by 1;
            create materialized view whole as select json_agg(o order by id) filter (where doc @? '$.lines[*] ? (@.n > 1)') as many from orders o;
            insert into orders values (1, '{"who": "a", "paid": true, "lines": [{"sku": "x", "n": 1}, {"sku": "y", "n": 2}]}');
            insert into orders values (2, '{"who": "a", "lines": [{"sku": "x", "n": 1}]}'), (3, '{"who": {"b": 1.0}, "paid": null}'), (4, '{"who": {"b": 1}}')"#,
        )
        .await;
        // What this means could change with the relation.
        let view = "create view no as select * from jsonb_populate_record(null::orders, '{}')";
        assert_eq!(sql.state(view).await, "0A000");
        let lines = "select id || sku || n from lines order by 1";
        let totals = "select concat(who, orders, ids, paid) from totals order by orders, who, 1";
        assert_eq!(column(&sql, lines).await, "1x1 1y2 2x1");
        assert_eq!(
            column(&sql, totals).await,
            r#""a"2[2, 1]{"1": true, "2": null} {"b": 1}2[4, 3]{"3": null, "4": null}"#
        );
        assert_eq!(
            column(&sql, "select many from whole").await,
            r#"[{"id":1,"doc":{"who": "a", "paid": true, "lines": [{"n": 1, "sku": "x"}, {"n": 2, "sku": "y"}]}}]"#
        );
        sql.run("update orders set doc['lines'][0]['n'] = '5' where id = 2")
            .await
            .expect("an update");
        sql.run("delete from orders where id = 1 or id = 3")
            .await
            .expect("a deletion");
        assert_eq!(column(&sql, lines).await, "2x5");
        assert_eq!(
            column(&sql, totals).await,
            r#""a"1[2]{"2": null} {"b": 1}1[4]{"4": null}"#
        );
        assert_eq!(
            column(&sql, "select many from whole").await,
            r#"[{"id":2,"doc":{"who": "a", "lines": [{"n": 5, "sku": "x"}]}}]"#
        );
    });
}

#[test]
fn json_works_with_windows_steps_and_all_forms_of_update() {
    let node = Node::start();
    run(async {
        let sql = with_json(
            &node,
            r#"create table t (id int primary key, j jsonb);
            insert into t values (1, '{"a": [1, 2]}'), (2, '{"a": [3]}');
            create table u (k json)"#,
        )
        .await;
        let found = [
            (
                "select json_agg(id) over (order by id desc) from t order by id",
                "[2, 1] [2]",
            ),
            (
                "select concat(id, e, n) from t, jsonb_array_elements(j -> 'a') with ordinality x(e, n) order by id, n",
                "111 122 231",
            ),
            (
                "select concat(k, n) from rows from (jsonb_each('{\"a\": 1, \"b\": 2}'), generate_series(1, 3)) x(k, v, n) order by n",
                "a1 b2 3",
            ),
            (
                "select concat((jsonb_populate_record(null::t, '{\"id\": 7}')).id, generate_series(1, 2)) order by 1",
                "71 72",
            ),
            (
                "select jsonb_agg(id order by id) from t group by rollup (j -> 'a' -> 0) order by count(*), 1",
                "[1] [2] [1, 2]",
            ),
            ("select (t).j['a'][0] from t order by id", "1 3"),
        ];
        for (query, expected) in found {
            assert_eq!(column(&sql, query).await, expected, "{query}");
        }
        for change in [
            "insert into t values (1, '0') on conflict (id) do update set j['a'][0] = excluded.j",
            "merge into t using (values (2)) s(n) on id = n when matched then update set j['b'] = '5'",
            "with w as (update t set j['c'] = '1' where id = 1 returning id) select id from w",
        ] {
            sql.run(change).await.expect(change);
        }
        assert_eq!(
            column(&sql, "select j from t order by id").await,
            r#"{"a": [0, 2], "c": 1} {"a": [3], "b": 5}"#
        );
        for (refused, state) in [
            ("alter table u add unique (k)", "42704"),
            ("select count(*) over (partition by k) from u", "42883"),
            ("select count(*) over (order by k) from u", "42883"),
            (
                "with recursive r(k) as (select '1'::json union select k from r) select k from r",
                "42883",
            ),
        ] {
            assert_eq!(sql.state(refused).await, state, "{refused}");
        }
    });
}

#[test]
fn deep_nesting_is_refused() {
    let node = Node::start();
    run(async {
        let sql = with_json(&node, "create table t (j jsonb, k json)").await;
        let deep = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
        let (kept, refused) = (deep(2000), deep(10_000));
        for ty in ["json", "jsonb"] {
            let state = sql.state(&format!("select '{refused}'::{ty}")).await;
            assert_eq!(state, "54001");
            let object = "{\"a\":".repeat(10_000);
            let state = sql.state(&format!("select '{object}'::{ty}")).await;
            assert_eq!(state, "54001");
        }
        let insert = format!("insert into t values ('{kept}', '{kept}')");
        sql.run(&insert).await.expect("a deep value");
        for query in [
            "select j::text = k::text from t",
            "select j = k::jsonb from t",
            "select j @> j from t",
            "select not jsonb_path_exists(j, '$.** ? (@ == 1)') from t",
        ] {
            assert_eq!(column(&sql, query).await, "t", "{query}");
        }
        let deeper = "select jsonb_build_array(j) from t";
        assert_eq!(sql.state(deeper).await, "54001");
        let path = format!("select '{}$'::jsonpath", "(".repeat(10_000));
        assert_eq!(sql.state(&path).await, "54001");
        assert_eq!(column(&sql, "select count(*) from t").await, "1");
    });
}

#[test]
fn drivers_see_the_types_of_postgres() {
    let node = Node::start();
    run(async {
        let sql = with_json(&node, "create table t (j jsonb, k json)").await;
        let client = sql.client();
        let insert = client.prepare("insert into t values ($1, $2)").await;
        let insert = insert.expect("a statement");
        assert_eq!(insert.params(), [Type::JSONB, Type::JSON]);
        let query = "select j, k, array[j], array[k], '$.a'::jsonpath from t";
        let types = client.prepare(query).await.expect("a statement");
        let types: Vec<Type> = types.columns().iter().map(|c| c.type_().clone()).collect();
        let expected = [
            Type::JSONB,
            Type::JSON,
            Type::JSONB_ARRAY,
            Type::JSON_ARRAY,
            Type::JSONPATH,
        ];
        assert_eq!(types, expected);
        let explained = client.prepare("explain (format json) select 1").await;
        let explained = explained.expect("a statement");
        assert_eq!(explained.columns()[0].type_(), &Type::JSON);
    });
}
