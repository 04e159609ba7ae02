//! UNIQUE indexes: keys of their tables, also on expressions and for some of the rows only.

use crate::support::node::{Node, column, refusal, run};

#[test]
fn a_unique_index_is_a_key_of_its_table() {
    run(async {
        let mut node = Node::start();
        let sql = node
            .sql_after(
                "create table t (a int, b text); insert into t select g, 'x' || g from generate_series(1, 5000) g; insert into t values (7, null), (null, null), (null, null)",
            )
            .await;
        let told = refusal(&sql, "create unique index i on t (a)").await;
        let expected =
            "23505: could not create unique index \"i\"; detail: Key (a)=(7) is duplicated.";
        assert_eq!(told, expected);
        for (statement, wanted) in [
            // The block sees its own rows.
            ("begin", "00000"),
            ("delete from t where b is null and a = 7", "00000"),
            ("create unique index i on t (a)", "00000"),
            ("insert into t values (0, 'a')", "00000"),
            ("insert into t values (0, 'b')", "23505"),
            ("rollback", "00000"),
            ("begin", "00000"),
            ("delete from t where b is null and a = 7", "00000"),
            ("create unique index i on t (a)", "00000"),
            ("insert into t values (0, 'a')", "00000"),
            ("commit", "00000"),
            ("insert into t values (null, null), (5001, null)", "00000"),
            ("insert into t values (4000, null)", "23505"),
            ("update t set a = 1 where a = 2", "23505"),
            ("update t set a = a + 1", "00000"),
            (
                "create unique index n on t (a, b) nulls not distinct",
                "23505",
            ),
            ("delete from t where a is null", "00000"),
            (
                "create unique index n on t (a, b) nulls not distinct",
                "00000",
            ),
            ("insert into t values (null, null)", "00000"),
            ("insert into t values (null, null)", "23505"),
        ] {
            assert_eq!(sql.state(statement).await, wanted, "{statement}");
        }
        drop(sql);
        node.crash();
        let sql = node.sql().await;
        let told = refusal(&sql, "insert into t values (null, null)").await;
        let expected = "23505: duplicate key value violates unique constraint \"n\"; detail: Key (a, b)=(null, null) already exists.";
        assert_eq!(told, expected);
        let found = "select count(*), min(b) from t where a = 4001";
        assert_eq!(column(&sql, found).await, "1|x4000");
        for (statement, wanted) in [
            ("insert into t values (4001, 'z')", "23505"),
            ("alter index i rename to j", "00000"),
            ("drop index i", "42704"),
            ("drop index j", "00000"),
            ("insert into t values (4001, 'z')", "00000"),
            ("create unique index i on t (a)", "23505"),
            ("drop index n", "00000"),
            ("insert into t values (null, null)", "00000"),
        ] {
            assert_eq!(sql.state(statement).await, wanted, "{statement}");
        }
        assert_eq!(column(&sql, found).await, "2|x4000");
    });
}

/// Rows that arrive while the index is created are checked or come before it.
#[test]
fn no_row_slips_past_a_new_unique_index() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after("create table t (a int)").await;
        let writers = (0..4).map(|_| {
            let target = node.server.target();
            tokio::spawn(async move {
                let session = target.connect().await.expect("a session");
                for n in 0..50 {
                    let text = format!("insert into t values ({n})");
                    let state = session.state(&text).await;
                    assert!(["00000", "23505"].contains(&state.as_str()), "{state}");
                }
            })
        });
        let writers: Vec<_> = writers.collect();
        let unique = "select count(*) = count(distinct a) from t";
        let mut is_created = false;
        while !is_created {
            sql.run("delete from t").await.expect("a delete");
            is_created = sql.state("create unique index i on t (a)").await == "00000";
        }
        assert_eq!(column(&sql, unique).await, "t");
        for writer in writers {
            writer.await.expect("a writer");
        }
        assert_eq!(column(&sql, unique).await, "t");
    });
}

/// As Django, Rails and Prisma make them: soft deletion, and names that differ in more than case.
#[test]
fn a_unique_index_can_have_expressions_and_a_condition() {
    run(async {
        let mut node = Node::start();
        let sql = node
            .sql_after(
                "create table users (id serial primary key, email text, team int, gone timestamp); \
                 insert into users (email, team) select 'u' || g, g from generate_series(1, 5000) g; \
                 insert into users (email, team, gone) values ('U1', 1, now()), ('U1', 1, now())",
            )
            .await;
        let told = refusal(&sql, "create unique index e on users (lower(email))").await;
        let expected = "23505: could not create unique index \"e\"; detail: Key (lower(email))=(u1) is duplicated.";
        assert_eq!(told, expected);
        for (statement, wanted) in [
            (
                "create unique index e on users (team, lower(email)) where gone is null",
                "00000",
            ),
            (
                "create unique index one on users (team) where gone is null and email = 'boss'",
                "00000",
            ),
            ("insert into users (email, team) values ('U2', 2)", "23505"),
            (
                "insert into users (email, team, gone) values ('U2', 2, now())",
                "00000",
            ),
            ("insert into users (email, team) values ('U2', 3)", "00000"),
            (
                "update users set gone = null where email = 'U2' and team = 2",
                "23505",
            ),
            (
                "update users set email = upper(email) where id < 100",
                "00000",
            ),
            (
                "update users set email = 'boss' where id in (7, 8)",
                "00000",
            ),
            ("update users set team = 7 where id = 8", "23505"),
            // Columns that the indexes use follow them, and go with them.
            (
                "alter table users rename column gone to deleted_at",
                "00000",
            ),
            ("insert into users (email, team) values ('u9', 9)", "23505"),
        ] {
            assert_eq!(sql.state(statement).await, wanted, "{statement}");
        }
        // They find rows, too.
        for (condition, wanted) in [
            (
                "team = 2 and lower(email) = 'u2' and deleted_at is null",
                "2|U2",
            ),
            (
                "deleted_at is null and lower(email) = any (array['u3', 'x']) and team in (3, 4)",
                "3|U3",
            ),
            (
                "deleted_at is null and lower(email) = 'u2' and team = 5",
                "",
            ),
        ] {
            let query = format!("select id, email from users where {condition}");
            let plan = column(&sql, &format!("explain physical plan for {query}")).await;
            assert!(plan.contains("Table lookup"), "{plan}");
            assert_eq!(column(&sql, &query).await, wanted);
        }
        let upsert = |name: &str| {
            format!(
                "insert into users (email, team) values ('{name}', 50) on conflict (lower(email), team) where deleted_at is null do update set email = excluded.email || '!' returning email, id > 5000"
            )
        };
        assert_eq!(column(&sql, &upsert("u50")).await, "u50!|f");
        assert_eq!(column(&sql, &upsert("new")).await, "new|t");
        let none = upsert("new").replace("where deleted_at is null", "");
        assert_eq!(sql.state(&none).await, "42P10");
        drop(sql);
        node.crash();
        let sql = node.sql().await;
        let told = refusal(&sql, "insert into users (email, team) values ('NEW', 50)").await;
        let expected = "23505: duplicate key value violates unique constraint \"e\"; detail: Key (team, lower(email))=(50, new) already exists.";
        assert_eq!(told, expected);
        let columns = "select count(*) from information_schema.columns where table_name = 'users'";
        assert_eq!(column(&sql, columns).await, "4");
        assert_eq!(
            column(&sql, "select * from users where id = 7").await,
            "7|boss|7|NULL"
        );
        for (statement, wanted) in [
            ("create table copy (like users including all)", "00000"),
            (
                "insert into copy (email, team) values ('a', 1), ('A', 1)",
                "23505",
            ),
            ("drop index e", "00000"),
            (
                "insert into users (email, team) values ('NEW', 50)",
                "00000",
            ),
            (
                "insert into users (email, team) values ('boss', 7)",
                "23505",
            ),
            ("alter table users drop column deleted_at", "00000"),
            (
                "insert into users (email, team) values ('boss', 7)",
                "00000",
            ),
        ] {
            assert_eq!(sql.state(statement).await, wanted, "{statement}");
        }
    });
}

#[test]
fn a_duplicate_in_a_view_names_its_index() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        crate::concurrency::savepoints::play(
            &sql,
            "create table t (a int, b int)
             create materialized view m as select * from t
             create unique index on m (a)
             create unique index on m (b)
             alter index m_b_idx rename to renamed
             insert into t values (1, 1), (2, 1)",
        )
        .await;
        let error = sql.run("select * from m").await.expect_err("a duplicate");
        let message = error.as_db_error().expect("the server's error").message();
        assert!(message.ends_with("index \"renamed\""), "{message}");
    });
}
