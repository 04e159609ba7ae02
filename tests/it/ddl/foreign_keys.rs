//! FOREIGN KEY: no committed row refers to a key that does not exist, whoever writes it.

use futures::SinkExt;
use harness::Sql;

use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, column, refusal, run};

/// Runs statements that end with these SQLSTATEs.
async fn expect(sql: &Sql, statements: &[(&str, &str)]) {
    for (statement, wanted) in statements {
        assert_eq!(sql.state(statement).await, *wanted, "{statement}");
    }
}

const ACTIONS: &str = "create table p (id int primary key, code text unique, unique (id, code)); \
    create table cascades (id int references p on delete cascade on update cascade, n int); \
    create table nulls (id int references p on delete set null on update set null, n int not null); \
    create table defaults (id int default 1 references p on delete set default on update set default); \
    create table keeps (code text, id int, constraint own foreign key (code) references p (code)); \
    create table restricts (id bigint primary key references p on delete restrict on update restrict); \
    create table pairs (id int, code text, foreign key (id, code) references p (id, code) match full on update cascade); \
    create table tree (id int primary key, parent int references tree on delete cascade); \
    insert into p select g, 'c' || g from generate_series(1, 9) g";

#[test]
fn actions_and_errors_are_those_of_postgres() {
    run(async {
        let mut node = Node::start();
        let sql = node.sql_after(ACTIONS).await;
        expect(
            &sql,
            &[
                (
                    "insert into cascades values (2, 1), (2, 2), (3, 3), (9, 4)",
                    "00000",
                ),
                (
                    "insert into nulls values (2, 1), (3, 2), (null, 3)",
                    "00000",
                ),
                ("insert into defaults values (2), (4), (default)", "00000"),
                ("insert into keeps values ('c5', 1), (null, 2)", "00000"),
                ("insert into restricts values (6)", "00000"),
                ("insert into pairs values (7, 'c7'), (null, null)", "00000"),
                ("insert into pairs values (7, null)", "23503"),
                ("insert into pairs values (7, 'c8')", "23503"),
                (
                    "insert into tree values (1, null), (2, 1), (3, 2), (4, 4), (5, 6), (6, 5)",
                    "00000",
                ),
                ("insert into tree values (7, 9)", "23503"),
                ("update cascades set id = 10 where n = 1", "23503"),
                ("update cascades set n = 10 where n = 1", "00000"),
                ("delete from p where id = 5", "23503"),
                ("update p set code = 'x' where id = 5", "23503"),
                ("update p set id = 15 where id = 5", "00000"),
                ("delete from p where id = 6", "23503"),
                ("update p set id = 16 where id = 6", "23503"),
                ("delete from p where id = 1", "23503"),
                ("update p set id = 12 where id = 2", "00000"),
                (
                    "update p set id = id + 50, code = 'new' where id = 7",
                    "00000",
                ),
                ("delete from p where id in (4, 12)", "00000"),
                ("delete from tree where id = 1", "00000"),
                ("delete from tree where id = 5", "00000"),
                ("truncate p", "0A000"),
                ("drop table p", "2BP01"),
            ],
        )
        .await;
        for (table, rows) in [
            ("cascades", "3|3 9|4"),
            ("nulls", "NULL|1 3|2 NULL|3"),
            ("defaults", "1 1 1"),
            ("keeps", "c5|1 NULL|2"),
            ("pairs", "57|new NULL|NULL"),
            ("tree", "4|4"),
        ] {
            let order = if ["cascades", "nulls", "keeps"].contains(&table) {
                2
            } else {
                1
            };
            let all = format!("select * from {table} order by {order}");
            assert_eq!(column(&sql, &all).await, rows, "{table}");
        }
        let told = refusal(&sql, "delete from p where id = 15").await;
        let expected = "23503: update or delete on table \"p\" violates foreign key constraint \"own\" on table \"keeps\"; detail: Key (code)=(c5) is still referenced from table \"keeps\".";
        assert_eq!(told, expected);
        drop(sql);
        node.crash();
        let sql = node.sql().await;
        let error = sql.run("insert into keeps values ('nope', 1)").await;
        let error = error.expect_err("no such key");
        let error = error.as_db_error().expect("a server error");
        assert_eq!(
            error.detail(),
            Some("Key (code)=(nope) is not present in table \"p\".")
        );
        let found = (error.schema(), error.table(), error.constraint());
        assert_eq!(found, (Some("public"), Some("keeps"), Some("own")));
        expect(
            &sql,
            &[
                (
                    "truncate p, cascades, nulls, defaults, keeps, restricts, pairs",
                    "00000",
                ),
                ("insert into cascades values (3, 1)", "23503"),
                ("truncate tree", "00000"),
                ("drop table p cascade", "00000"),
                ("insert into cascades values (77, 1)", "00000"),
            ],
        )
        .await;
    });
}

#[test]
fn deferred_keys_are_checked_at_commit() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table a (id int primary key, b int); \
                 create table b (id int primary key, a int references a deferrable initially deferred); \
                 alter table a add constraint to_b foreign key (b) references b deferrable",
            )
            .await;
        expect(
            &sql,
            &[
                ("insert into b values (1, 1)", "23503"),
                (
                    "begin; insert into b values (1, 1); insert into a values (1, 1); commit",
                    "00000",
                ),
                ("begin; insert into b values (2, 2)", "00000"),
                ("commit", "23503"),
                ("begin; insert into a values (3, 3)", "23503"),
                ("rollback", "00000"),
                (
                    "begin; set constraints to_b deferred; insert into a values (3, 3)",
                    "00000",
                ),
                ("set constraints all immediate", "23503"),
                ("rollback", "00000"),
                ("begin; delete from a", "00000"),
                ("insert into a values (1, 1)", "00000"),
                ("set constraints all immediate", "00000"),
                ("delete from a", "23503"),
                ("rollback", "00000"),
                (
                    "begin; insert into b values (5, 5); delete from b where id = 5; commit",
                    "00000",
                ),
                ("begin; set constraints nope deferred", "42704"),
                ("rollback", "00000"),
                // What satisfied the check may be undone after it.
                ("begin; insert into b values (9, 9)", "00000"),
                ("savepoint s; insert into a values (9, 1)", "00000"),
                ("set constraints all immediate", "00000"),
                ("rollback to s", "00000"),
                ("commit", "23503"),
            ],
        )
        .await;
        assert_eq!(column(&sql, "select * from a, b").await, "1|1|1|1");
        // A migration of Django.
        expect(
            &sql,
            &[
                (
                    "begin; alter table b add column \"x_id\" integer null constraint \"b_x_fk\" references a (id) deferrable initially deferred; set constraints \"b_x_fk\" immediate; commit",
                    "00000",
                ),
                ("update b set x_id = 7", "23503"),
                ("update b set x_id = 1", "00000"),
                ("alter table a drop constraint a_pkey", "2BP01"),
                ("alter table a drop column id cascade", "00000"),
                ("update b set a = 7, x_id = 7", "00000"),
            ],
        )
        .await;
    });
}

#[test]
#[ignore = "slow"]
fn copies_large_changes_and_new_constraints_are_checked() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table p (id bigint primary key, pad text); insert into p select g, repeat('x', 100) from generate_series(1, 20000) g; \
                 create table c (id int primary key, p int references p on delete cascade on update cascade)",
            )
            .await;
        let lines = |from: u32| -> String {
            (0..20_000)
                .map(|n| format!("{}\t{}\n", from + n, n + 1))
                .collect()
        };
        for (from, more, wanted) in [(1, "30000\t20001\n", false), (1, "", true)] {
            let sink = sql.client().copy_in("copy c from stdin").await;
            let sink = sink.expect("a copy");
            futures::pin_mut!(sink);
            let data = bytes::Bytes::from(lines(from) + more);
            sink.send(data).await.expect("lines");
            assert_eq!(sink.finish().await.is_ok(), wanted);
        }
        expect(
            &sql,
            &[
                ("update p set id = id + 100000", "00000"),
                ("delete from p where id > 110000", "00000"),
                ("update p set pad = 'y'", "00000"),
                (
                    "alter table c add constraint small check (p < 110000)",
                    "23514",
                ),
                (
                    "alter table c add constraint small check (p <= 110000)",
                    "00000",
                ),
                ("alter table c drop constraint c_p_fkey", "00000"),
                ("insert into c values (0, 1)", "00000"),
                ("alter table c add foreign key (p) references p", "23503"),
                (
                    "alter table c add constraint k foreign key (p) references p not valid",
                    "00000",
                ),
                ("insert into c values (-1, 1)", "23503"),
                ("alter table c validate constraint k", "23503"),
                ("delete from c where id = 0", "00000"),
                ("alter table c validate constraint k", "00000"),
                ("delete from p where id = 100001", "23503"),
            ],
        )
        .await;
        let sums = "select count(*), min(c.p), max(c.p) from c join p on p.id = c.p";
        assert_eq!(column(&sql, sums).await, "10000|100001|110000");
    });
}

/// Sessions insert rows and delete those that they refer to, all at the same time.
#[test]
fn many_writers_leave_no_row_without_its_parent() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(
                "create table p (id int primary key); create table c (p int references p); create table d (p int references p on delete cascade); \
                 insert into p select generate_series(0, 4)",
            )
            .await;
        let writers = (0..8).map(|writer| {
            let target = node.server.target();
            tokio::spawn(async move {
                let session = target.connect().await.expect("a session");
                let mut done = 0;
                for n in 0..60 {
                    let id = (n * 7 + writer * 3) % 5;
                    let text = match (n + writer) % 6 {
                        0 => format!("delete from p where id = {id}"),
                        1 => format!("insert into p values ({id}) on conflict do nothing"),
                        2 => format!("delete from c where p = {id}"),
                        3 => format!("insert into d values ({id})"),
                        4 => format!("update c set p = {id}"),
                        _ => format!("insert into c values ({id})"),
                    };
                    let state = session.state(&text).await;
                    assert!(
                        ["00000", "23503"].contains(&state.as_str()),
                        "{text}: {state}"
                    );
                    done += usize::from(state == "00000");
                }
                done
            })
        });
        let writers: Vec<_> = writers.collect();
        for writer in writers {
            assert!(writer.await.expect("a writer") > 10);
        }
        let dangling = "select (select count(*) from c where p not in (select id from p)) + (select count(*) from d where p not in (select id from p))";
        assert_eq!(column(&sql, dangling).await, "0");
    });
}

/// Rows are inserted on one node while their parents are deleted on another.
#[test]
#[ignore = "slow"]
fn a_child_and_the_deletion_of_its_parent_never_both_commit() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        let (one, other) = (&sql[0], &sql[1]);
        one.run(
            "create table p (id int primary key); create table c (p int references p); create table d (p int references p on delete cascade)",
        )
        .await
        .expect("tables");
        let dangling = "select (select count(*) from c where p not in (select id from p)) + (select count(*) from d where p not in (select id from p))";
        let (mut inserted, mut deleted) = (0, 0);
        for round in 0..40 {
            one.run("delete from c; delete from p; insert into p select generate_series(1, 5)")
                .await
                .expect("parents");
            let insert = match round % 4 {
                0 => "insert into c select generate_series(1, 5)",
                1 => "begin; insert into c values (3); insert into d values (3); commit",
                _ => "insert into c values (3)",
            };
            let delete = match round % 3 {
                0 => "begin; delete from p where id = 3; commit",
                1 => "update p set id = 7 where id = 3",
                _ => "delete from p where id = 3",
            };
            let (child, parent) = tokio::join!(other.state(insert), one.state(delete));
            assert!(
                ["00000", "23503", "40001"].contains(&child.as_str()),
                "{child}"
            );
            assert!(
                ["00000", "23503", "40001"].contains(&parent.as_str()),
                "{parent}"
            );
            assert!(child != "00000" || parent != "00000", "round {round}");
            for (session, state) in [(other, &child), (one, &parent)] {
                if state != "00000" {
                    session.state("rollback").await;
                }
            }
            inserted += usize::from(child == "00000");
            deleted += usize::from(parent == "00000");
            assert_eq!(column(one, dangling).await, "0");
        }
        assert!(inserted > 0 && deleted > 0, "{inserted} {deleted}");
    });
}

#[test]
fn a_rewritten_child_and_the_deletion_of_its_new_parent_never_both_commit() {
    run(async {
        let node = Node::without_table_locks();
        let tables = "create table p (id int primary key); create table c (p int references p)";
        let one = node.sql_after(tables).await;
        let other = node
            .sql_after("insert into p values (1), (2), (3); insert into c values (1)")
            .await;
        let rewrite = "alter table c alter p type int using p + 1";
        for (open, meanwhile) in [
            ("delete from p where id = 2", rewrite),
            (rewrite, "delete from p where id = 3"),
        ] {
            expect(&one, &[("begin", "00000"), (open, "00000")]).await;
            expect(&other, &[(meanwhile, "00000")]).await;
            expect(&one, &[("commit", "40001")]).await;
        }
    });
}
