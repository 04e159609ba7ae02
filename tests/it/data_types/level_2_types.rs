//! The types bit, timetz and citext on the wire, on disk and beside older nodes. Their files in
//! `tests/sql` have their answers.

use std::error::Error;

use bytes::BytesMut;
use tokio_postgres::types::{FromSql, IsNull, ToSql, Type, to_sql_checked};

use crate::support::node::{Node, column, run};

type Converted<T> = Result<T, Box<dyn Error + Sync + Send>>;

/// A value of any type in its binary format.
#[derive(Debug, PartialEq)]
struct Binary<'a>(&'a [u8]);

impl ToSql for Binary<'_> {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Converted<IsNull> {
        out.extend_from_slice(self.0);
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    to_sql_checked!();
}

impl<'a> FromSql<'a> for Binary<'a> {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Converted<Self> {
        Ok(Binary(raw))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

#[test]
fn values_are_sent_in_binary_and_survive_a_restart() {
    let mut node = Node::start();
    run(async {
        let sql = node
            .sql_after(
                "create table t (b bit(10), z timetz, c citext primary key);
                 create materialized view m as select distinct * from t",
            )
            .await;
        let sent = [
            Binary(&[0, 0, 0, 10, 0xa0, 0x40]),
            Binary(&[0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 60]),
            Binary(b"Ab"),
        ];
        let [b, z, c] = &sent;
        let insert = "insert into t values ($1, $2, $3) returning *";
        let row = sql.client().query_one(insert, &[b, z, c]).await;
        let row = row.expect("a row");
        assert_eq!(
            [0, 1, 2].map(|at: usize| row.get::<_, Binary<'_>>(at)),
            sent
        );
        for (query, bytes, state) in [
            ("select $1::varbit", &[0x7f, 0, 0, 0, 1][..], "08P01"),
            ("select $1::varbit", &[0xff; 4], "22P03"),
            (
                "select $1::timetz",
                &[0, 0, 0, 0, 0, 0, 0, 0, 0x80, 0, 0, 0],
                "22009",
            ),
        ] {
            let answer = sql.client().query(query, &[&Binary(bytes)]).await;
            let error = answer.expect_err("a malformed value");
            assert_eq!(error.code().map(|code| code.code()), Some(state));
        }
    });
    node.server.kill9();
    node.server.restart().expect("a restart");
    run(async {
        let sql = node.sql().await;
        let row = column(&sql, "select * from m where c = 'aB'").await;
        assert_eq!(row, "1010000001|00:00:00.000001-00:01|Ab");
        assert_eq!(sql.state("insert into t (c) values ('AB')").await, "23505");
    });
}

#[test]
fn types_and_functions_wait_for_all_nodes_to_know_them() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--hold-level", "1"]));
        let sql = node.sql_after("create table t (a text)").await;
        for statement in [
            "create table u (a bit(8))",
            "create table u as select current_time",
            "create domain d as citext",
            "create function f() returns int return 1",
            "create unique index on t (a) nulls not distinct where a > ''",
            "create type c as (a timetz[])",
            "create view v as values (B'1')",
            "create materialized view m as select unaccent(a) from t",
            "create view v as select unaccent(a) from t",
            "alter table t add check (unaccent(a) = a)",
            "alter table t add check (a::citext = 'a')",
            "alter table t alter a set default gen_salt('bf')",
            "alter table t alter a set default unaccent('é')",
            "create table u (a text, b text generated always as (unaccent(a)) stored)",
            "create unique index on t (unaccent(a))",
            "create index on t (a) where unaccent(a) = a",
            "create domain d as text check (unaccent(value) = value)",
            "create domain d as text default gen_salt('bf')",
        ] {
            assert_eq!(sql.state(statement).await, "0A000", "{statement}");
        }
        let older = "create sequence s; create table u (a int default nextval('s') + 1,
            b float default nullif(random(), 0) check (b + a between 0 and 9))";
        sql.run(older).await.expect("expressions of level 1");
        assert_eq!(column(&sql, "select 'x1f'::bit(8)::int").await, "31");
    });
}
