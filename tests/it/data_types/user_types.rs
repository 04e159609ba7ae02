//! Enums, composite types and domains: in tables, keys, maintained views and parameters, through
//! changes and restarts, and as clients read them.

use std::error::Error;

use bytes::{Buf, BufMut, BytesMut};
use futures::SinkExt;
use harness::Sql;
use tokio_postgres::types::{FromSql, IsNull, Kind, ToSql, Type, to_sql_checked};

use crate::support::node::{Node, column, refusal, run};
use crate::support::wait::{soon, until};

/// A new environment reaches the newest level a moment after its start.
async fn with_types(node: &Node, setup: &str) -> Sql {
    let sql = node.sql().await;
    until("types can be created", async || {
        sql.state("create type probe as enum ()").await == "00000"
    })
    .await;
    sql.run("drop type probe").await.expect("the probe goes");
    node.sql_after(setup).await
}

/// An enum's value as drivers send and read it.
#[derive(Debug, PartialEq)]
struct Label(String);

impl ToSql for Label {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        out.extend_from_slice(self.0.as_bytes());
        Ok(IsNull::No)
    }

    fn accepts(ty: &Type) -> bool {
        matches!(ty.kind(), Kind::Enum(_))
    }

    to_sql_checked!();
}

impl<'a> FromSql<'a> for Label {
    fn from_sql(_: &Type, raw: &'a [u8]) -> Result<Label, Box<dyn Error + Sync + Send>> {
        Ok(Label(std::str::from_utf8(raw)?.to_owned()))
    }

    fn accepts(ty: &Type) -> bool {
        matches!(ty.kind(), Kind::Enum(_))
    }
}

fn label(text: &str) -> Label {
    Label(text.to_owned())
}

#[test]
fn order_of_labels_holds_everywhere() {
    run(async {
        let mut node = Node::start();
        let sql = with_types(
            &node,
            "create type mood as enum ('sad', 'ok', 'happy'); \
             create table person (mood mood, name text, moods mood[], primary key (mood, name)); \
             create index on person (mood); \
             create materialized view best as \
             select max(mood) as best, min(mood) as worst, count(distinct mood) as n from person; \
             create materialized view ranked as \
             select name, mood from person where mood > 'sad' order by mood desc limit 2; \
             insert into person values ('ok', 'ann', '{happy,sad}'), ('sad', 'bob', null), ('happy', 'cid', '{}')",
        )
        .await;
        let sink = sql.client().copy_in("copy person from stdin").await;
        let sink = sink.expect("COPY");
        futures::pin_mut!(sink);
        let data = bytes::Bytes::from_static(b"ok\tdot\t{sad,ok}\n");
        sink.send(data).await.expect("a line");
        assert_eq!(sink.finish().await.expect("COPY"), 1);

        // The new label is between others, whose rows and views stay as they are.
        sql.run("alter type mood add value 'angry' before 'ok'")
            .await
            .expect("a label");
        sql.run("insert into person values ('angry', 'eve', '{angry}')")
            .await
            .expect("a row with it");
        let checks = [
            (
                "select name, mood from person order by mood, name",
                "bob|sad eve|angry ann|ok dot|ok cid|happy",
            ),
            (
                "select name from person where mood < 'ok' order by name",
                "bob eve",
            ),
            ("select name from person where mood = 'angry'", "eve"),
            (
                "select min(mood), max(mood), array_agg(distinct mood) from person",
                "sad|happy|{sad,angry,ok,happy}",
            ),
            (
                "select distinct mood from person order by 1 desc",
                "happy ok angry sad",
            ),
            (
                "select name from person where moods @> '{sad}' order by name",
                "ann dot",
            ),
            ("select enum_range(null::mood)", "{sad,angry,ok,happy}"),
        ];
        for restarted in [false, true] {
            if restarted {
                node.crash();
            }
            let sql = node.sql().await;
            for (query, expected) in checks {
                soon(&sql, query, expected).await;
            }
            soon(&sql, "select * from best", "happy|sad|4").await;
            soon(
                &sql,
                "select name from ranked order by mood desc, name",
                "cid ann",
            )
            .await;
        }
        let sql = node.sql().await;
        for (statement, expected) in [
            (
                "insert into person values ('glad', 'x')",
                "22P02: invalid input value for enum mood: \"glad\"",
            ),
            (
                "create type mood as enum ('a')",
                "42710: type \"mood\" already exists",
            ),
            (
                "drop type mood",
                "2BP01: cannot drop type mood because other objects depend on it",
            ),
        ] {
            let found = refusal(&sql, statement).await;
            assert!(found.starts_with(expected), "{statement}: {found}");
        }
    });
}

#[test]
fn prepared_statements_follow_the_labels() {
    run(async {
        let node = Node::start();
        let sql = with_types(
            &node,
            "create type mood as enum ('sad', 'happy'); \
             create table person (name text primary key, mood mood not null default 'sad'); \
             create materialized view happy as select name from person where mood = 'happy'",
        )
        .await;
        let client = sql.client();
        let insert = "insert into person values ($1, $2) returning mood";
        let insert = client.prepare(insert).await.expect("a statement");
        let Kind::Enum(labels) = insert.params()[1].kind() else {
            panic!("{:?} is no enum", insert.params()[1]);
        };
        assert_eq!(labels, &["sad", "happy"]);
        let any = "select name, mood from person where mood = any($1) order by name";
        let any = client.prepare(any).await.expect("a statement");
        let row = client.query_one(&insert, &[&"ann", &label("happy")]).await;
        assert_eq!(row.expect("a row").get::<_, Label>(0), label("happy"));

        // Another session gives a label and takes a name away.
        let other = node.sql().await;
        other
            .run("alter type mood add value 'angry' before 'happy'")
            .await
            .expect("a label");
        let row = client.query_one(&insert, &[&"bob", &label("angry")]).await;
        assert_eq!(row.expect("a row").get::<_, Label>(0), label("angry"));
        other
            .run("alter type mood rename value 'happy' to 'glad'")
            .await
            .expect("a new name");
        let error = client.query_one(&insert, &[&"cid", &label("happy")]).await;
        let error = harness::sql::error_text(&error.expect_err("an old name"));
        assert!(
            error.contains("invalid input value for enum mood: \"happy\""),
            "{error}"
        );
        client
            .query_one(&insert, &[&"cid", &label("glad")])
            .await
            .expect("the new name");
        let rows = client
            .query(&any, &[&vec![label("glad"), label("angry")]])
            .await
            .expect("rows");
        let rows: Vec<(String, Label)> = rows.iter().map(|r| (r.get(0), r.get(1))).collect();
        let expected = [("ann", "glad"), ("bob", "angry"), ("cid", "glad")];
        assert_eq!(
            rows,
            expected.map(|(name, mood)| (name.to_owned(), label(mood)))
        );
        // The view's condition has the new name, too.
        soon(&sql, "select name from happy order by name", "ann cid").await;
        let definition = column(&sql, "select pg_get_viewdef('happy'::regclass)").await;
        assert!(definition.contains("'glad'"), "{definition}");
    });
}

/// The migration with which Prisma removes a label, first without its end and then whole.
#[test]
fn migrations_replace_an_enum() {
    run(async {
        let mut node = Node::start();
        let sql = with_types(
            &node,
            "create type \"Role\" as enum ('USER', 'ADMIN', 'GUEST'); \
             create table users (id int primary key, role \"Role\" not null default 'USER'); \
             insert into users values (1, 'ADMIN'), (2, default)",
        )
        .await;
        // Sequelize and Drizzle create types like this.
        let again = "do $$ begin create type \"public\".\"Role\" as enum ('USER'); exception when duplicate_object then null; end $$";
        assert_eq!(sql.state(again).await, "00000");
        let steps = [
            "begin",
            "create type \"Role_new\" as enum ('ADMIN', 'USER')",
            "alter table users alter column role drop default",
            "alter table users alter column role type \"Role_new\" using (role::text::\"Role_new\")",
            "alter type \"Role\" rename to \"Role_old\"",
            "alter type \"Role_new\" rename to \"Role\"",
            "drop type \"Role_old\"",
            "alter table users alter column role set default 'USER'",
        ];
        for (end, labels, order) in [
            ("rollback", "{USER,ADMIN,GUEST}", "2 1"),
            ("commit", "{ADMIN,USER}", "1 2"),
        ] {
            for step in steps.into_iter().chain([end]) {
                let text = harness::sql::error_text;
                let done = sql.run(step).await;
                done.unwrap_or_else(|error| panic!("{step}: {}", text(&error)));
            }
            let found = column(&sql, "select enum_range(null::\"Role\")").await;
            assert_eq!(found, labels);
            let found = column(&sql, "select id from users order by role").await;
            assert_eq!(found, order);
        }
        node.crash();
        let sql = node.sql().await;
        sql.run("insert into users values (3)")
            .await
            .expect("a row");
        let found = column(&sql, "select id, role from users order by role, id").await;
        assert_eq!(found, "1|ADMIN 2|USER 3|USER");
        let found = refusal(&sql, "insert into users values (4, 'GUEST')").await;
        assert!(found.starts_with("22P02"), "{found}");
        sql.run("create materialized view admins as select id from users where role = 'ADMIN'")
            .await
            .expect("a view");
        for end in ["rollback", "commit"] {
            sql.run("begin; drop type \"Role\" cascade; insert into users values (5)")
                .await
                .expect("the column goes, too");
            sql.run(end).await.expect(end);
        }
        let found = column(&sql, "select * from users order by 1").await;
        assert_eq!(found, "1 2 3 5");
        assert_eq!(sql.state("table admins").await, "42P01");
    });
}

#[test]
fn domains_guard_every_write() {
    run(async {
        let mut node = Node::start();
        with_types(
            &node,
            "create domain email as text constraint has_at check (value like '%@%'); \
             create domain amount as numeric(6,2) default 1 not null check (value >= 0); \
             create table account (id int primary key, email email, balance amount); \
             create materialized view total as select sum(balance) as total from account; \
             insert into account values (1, 'a@b', 10), (2, null, default)",
        )
        .await;
        let bad_email = "23514: value for domain email violates check constraint \"has_at\"";
        let refused = [
            ("insert into account values (3, 'x', 1)", bad_email),
            ("update account set email = 'x'", bad_email),
            (
                "insert into account values (1) on conflict (id) do update set email = 'x'",
                bad_email,
            ),
            ("select 'x'::email", bad_email),
            (
                "insert into account values (3, null, -1)",
                "23514: value for domain amount violates check constraint \"amount_check\"",
            ),
            (
                "update account set balance = null",
                "23502: domain amount does not allow null values",
            ),
            (
                "alter domain amount add constraint small check (value < 5)",
                "23514: column \"balance\" of table \"account\" contains values that violate the new constraint",
            ),
        ];
        for restarted in [false, true] {
            if restarted {
                node.crash();
            }
            let sql = node.sql().await;
            for (statement, expected) in refused {
                let found = refusal(&sql, statement).await;
                assert!(found.starts_with(expected), "{statement}: {found}");
            }
        }
        let sql = node.sql().await;
        let client = sql.client();
        let insert = "insert into account (id, email) values ($1, $2)";
        let insert = client.prepare(insert).await.expect("a statement");
        client
            .execute(&insert, &[&3, &"c@d"])
            .await
            .expect("a good value");
        let error = client.execute(&insert, &[&4, &"cd"]).await;
        let error = harness::sql::error_text(&error.expect_err("a bad value"));
        assert!(error.starts_with(bad_email), "{error}");

        // A condition that all rows meet holds from then on, also in statements prepared before.
        sql.run("alter domain email add constraint short check (length(value) < 5)")
            .await
            .expect("a condition");
        let error = client.execute(&insert, &[&4, &"long@er"]).await;
        let error = harness::sql::error_text(&error.expect_err("a long value"));
        assert!(error.contains("\"short\""), "{error}");
        sql.run(
            "alter domain email drop constraint short; alter domain email drop constraint has_at",
        )
        .await
        .expect("no conditions");
        client
            .execute(&insert, &[&4, &"longer"])
            .await
            .expect("any value");
        soon(&sql, "select total from total", "13.00").await;
    });
}

/// The queries of clients that load what they must know about types.
#[test]
fn clients_read_types() {
    run(async {
        let node = Node::start();
        let sql = with_types(
            &node,
            "create type mood as enum ('sad', 'ok', 'happy'); \
             alter type mood add value 'angry' after 'sad'; \
             alter type mood owner to clusterd; \
             comment on type mood is 'how it is'; \
             create domain small as int not null constraint low check (value < 9) constraint also_high check (value > 1)",
        )
        .await;
        let labels = "{sad,angry,ok,happy}";
        let asked = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../tests/data/introspection.txt"
        );
        let asked = std::fs::read_to_string(asked).expect("the questions of clients");
        let tree = asked.lines().find(|line| line.contains("typeinfo_tree"));
        let tree = tree.expect("asyncpg's question").replace(
            "'{1003}'::oid[]",
            "array['mood[]'::regtype::oid, 'small'::regtype::oid]",
        );
        let tree = format!(
            "select ns, name, kind, basetype_name, elemtype_name from ({tree}) t order by name"
        );
        assert_eq!(
            column(&sql, &tree).await,
            "public|_mood|b|NULL|mood pg_catalog|int4|b|NULL|- public|mood|e|NULL|- public|small|d|integer|-"
        );
        for (client, query, expected) in [
            (
                "psycopg",
                "SELECT name, regtype, array_agg(label) AS labels \
                 FROM (SELECT t.typname AS name, t.oid AS oid, t.typarray AS array_oid, t.oid::regtype::text AS regtype, \
                 e.enumlabel AS label FROM pg_type t LEFT JOIN pg_enum e ON e.enumtypid = t.oid \
                 WHERE t.oid = to_regtype('mood') ORDER BY e.enumsortorder) x GROUP BY name, oid, array_oid, regtype",
                format!("mood|mood|{labels}"),
            ),
            (
                "SQLAlchemy, enums",
                "SELECT t.typname, pg_type_is_visible(t.oid), n.nspname, l.labels FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace \
                 LEFT OUTER JOIN (SELECT enumtypid, array_agg(CAST(enumlabel AS TEXT) ORDER BY enumsortorder) AS labels \
                 FROM pg_enum GROUP BY enumtypid) AS l ON t.oid = l.enumtypid WHERE t.typtype = 'e'::VARCHAR",
                format!("mood|t|public|{labels}"),
            ),
            (
                "SQLAlchemy, domains",
                "SELECT t.typname, format_type(t.typbasetype, t.typtypmod), NOT t.typnotnull, c.condefs, c.connames FROM pg_type t \
                 LEFT OUTER JOIN (SELECT contypid, array_agg(pg_get_constraintdef(pg_constraint.oid, 't')) AS condefs, \
                 array_agg(CAST(conname AS TEXT)) AS connames FROM pg_constraint WHERE contypid != '0'::INTEGER GROUP BY contypid) c \
                 ON t.oid = c.contypid WHERE t.typtype = 'd'::VARCHAR AND t.typname = 'small'",
                "small|integer|f|{\"CHECK (VALUE < 9)\",\"CHECK (VALUE > 1)\"}|{low,also_high}".to_owned(),
            ),
            (
                "psql \\dT+",
                "SELECT format_type(t.oid, NULL), CASE WHEN t.typlen < 0 THEN 'var' ELSE t.typlen::text END, \
                 array_to_string(ARRAY(SELECT e.enumlabel FROM pg_enum e WHERE e.enumtypid = t.oid ORDER BY e.enumsortorder), ' '), \
                 obj_description(t.oid, 'pg_type') \
                 FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace \
                 WHERE (t.typrelid = 0 OR (SELECT c.relkind = 'c' FROM pg_class c WHERE c.oid = t.typrelid)) \
                 AND NOT EXISTS (SELECT 1 FROM pg_type el WHERE el.oid = t.typelem AND el.typarray = t.oid) AND n.nspname = 'public' ORDER BY 1",
                "mood|4|sad angry ok happy|how it is small|4||NULL".to_owned(),
            ),
            (
                "npgsql",
                "SELECT t.typname, t.typtype, e.typname, e.typtype, b.typname FROM pg_type t LEFT JOIN pg_type e ON e.oid = t.typelem \
                 LEFT JOIN pg_type b ON b.oid = t.typbasetype JOIN pg_namespace n ON n.oid = t.typnamespace \
                 WHERE n.nspname = 'public' ORDER BY 1",
                "_mood|b|mood|e|NULL _small|b|small|d|NULL mood|e|NULL|NULL|NULL small|d|NULL|NULL|int4".to_owned(),
            ),
        ] {
            assert_eq!(column(&sql, query).await, expected, "{client}");
        }
    });
}

/// A value of `place` as drivers send and read it.
#[derive(Clone, Debug, PartialEq)]
struct Place(Option<String>, Option<i32>);

fn place(street: &str, zip: i32) -> Place {
    Place(Some(street.to_owned()), Some(zip))
}

impl ToSql for Place {
    fn to_sql(
        &self,
        ty: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        let Kind::Composite(fields) = ty.kind() else {
            return Err("no composite type".into());
        };
        out.put_i32(fields.len() as i32);
        let values: [&dyn ToSql; 2] = [&self.0, &self.1];
        for (field, value) in fields.iter().zip(values) {
            let mut bytes = BytesMut::new();
            out.put_u32(field.type_().oid());
            // Values of a domain are sent as those of its type.
            let mut ty = field.type_();
            while let Kind::Domain(base) = ty.kind() {
                ty = base;
            }
            match value.to_sql_checked(ty, &mut bytes)? {
                IsNull::Yes => out.put_i32(-1),
                IsNull::No => {
                    out.put_i32(bytes.len() as i32);
                    out.extend_from_slice(&bytes);
                }
            }
        }
        Ok(IsNull::No)
    }

    fn accepts(ty: &Type) -> bool {
        matches!(ty.kind(), Kind::Composite(fields) if fields.len() == 2)
    }

    to_sql_checked!();
}

impl<'a> FromSql<'a> for Place {
    fn from_sql(ty: &Type, raw: &'a [u8]) -> Result<Place, Box<dyn Error + Sync + Send>> {
        let Kind::Composite(fields) = ty.kind() else {
            return Err("no composite type".into());
        };
        let mut raw = raw;
        assert_eq!(raw.get_i32(), 2);
        let mut next = || {
            let oid = raw.get_u32();
            assert!(fields.iter().any(|field| field.type_().oid() == oid));
            let length = usize::try_from(raw.get_i32()).ok()?;
            let (value, rest) = raw.split_at(length);
            raw = rest;
            Some(value)
        };
        let (street, zip) = (next(), next());
        let street = street.map(|raw| String::from_sql(&Type::TEXT, raw));
        let zip = zip.map(|raw| i32::from_sql(&Type::INT4, raw));
        Ok(Place(street.transpose()?, zip.transpose()?))
    }

    fn accepts(ty: &Type) -> bool {
        matches!(ty.kind(), Kind::Composite(_))
    }
}

#[test]
fn composite_values_are_stored_sent_and_maintained() {
    run(async {
        let mut node = Node::start();
        let sql = with_types(
            &node,
            "create domain zip as int check (value > 0); \
             create type place as (street text, zip zip); \
             create table home (id int primary key, place place unique, former place default '(here,1)'); \
             create index on home (((place).street)); \
             create materialized view streets as \
             select (place).street, count(*) n, max((place).zip) last from home where place < row('x', 1)::place group by 1; \
             create materialized view places as select distinct place, row_to_json(place)::text as json from home; \
             insert into home values (1, row('Main', '7'), null), (2, '(\"a \"\"b\"\"\",)', null), (3, row(null, 3), null)",
        )
        .await;
        let client = sql.client();
        let insert = "insert into home (id, place) values ($1, $2) returning place, former";
        let insert = client.prepare(insert).await.expect("a statement");
        let row = client.query_one(&insert, &[&4, &place("Elm", 5)]).await;
        let row = row.expect("a row");
        assert_eq!(row.get::<_, Place>(0), place("Elm", 5));
        assert_eq!(row.get::<_, Place>(1), place("here", 1));
        let nothing = Place(None, None);
        client
            .query_one(&insert, &[&5, &nothing])
            .await
            .expect("a row of NULLs");
        let any = "select id from home where place = any($1) order by id";
        let found = client.query(any, &[&vec![place("Elm", 5), nothing]]).await;
        let found: Vec<i32> = found.expect("rows").iter().map(|row| row.get(0)).collect();
        assert_eq!(found, [4, 5]);

        let sink = client.copy_in("copy home (id, place) from stdin").await;
        let sink = sink.expect("COPY");
        futures::pin_mut!(sink);
        let data = bytes::Bytes::from_static(b"6\t(Main,9)\n7\t\\N\n");
        sink.send(data).await.expect("two lines");
        assert_eq!(sink.finish().await.expect("COPY"), 2);

        let domain = "23514: value for domain zip violates check constraint \"zip_check\"";
        let refused = [
            ("insert into home values (8, row('x', -1))", domain),
            ("update home set place.zip = 0 where id = 1", domain),
            (
                "insert into home values (8, '(Elm,5)')",
                "23505: duplicate key value violates unique constraint \"home_place_key\"",
            ),
            (
                "insert into home values (8, 'Elm')",
                "22P02: malformed record literal: \"Elm\"",
            ),
            (
                "alter type place add attribute town text",
                "0A000: cannot alter type place because column \"home.place\" uses it",
            ),
            (
                "drop type place",
                "2BP01: cannot drop type place because other objects depend on it",
            ),
        ];
        let checks = [
            (
                "select id from home order by place desc, id",
                "7 5 3 2 6 1 4",
            ),
            (
                "select place from home where (place).street = 'Main' order by 1",
                "(Main,7) (Main,9)",
            ),
            ("select id from home where place = '(Main,9)'", "6"),
            (
                "select street, n, last from streets order by street",
                "Elm|1|5 Main|2|9 a \"b\"|1|NULL",
            ),
            (
                "select json from places where (place).zip = 5",
                "{\"street\":\"Elm\",\"zip\":5}",
            ),
            ("select count(*) from places", "7"),
        ];
        for restarted in [false, true] {
            if restarted {
                node.crash();
            }
            let sql = node.sql().await;
            for (query, expected) in checks {
                soon(&sql, query, expected).await;
            }
            for (statement, expected) in refused {
                let found = refusal(&sql, statement).await;
                assert!(found.starts_with(expected), "{statement}: {found}");
            }
        }

        // A new name of a field reaches definitions and what views contain.
        let sql = node.sql().await;
        sql.run("alter type place rename attribute street to road; update home set place.road = 'Oak' where id = 4")
            .await
            .expect("a new name");
        soon(&sql, "select street from streets where last = 9", "Main").await;
        let json = "select json from places where (place).zip = 5";
        soon(&sql, json, "{\"road\":\"Oak\",\"zip\":5}").await;
        let definition = column(&sql, "select pg_get_viewdef('streets'::regclass)").await;
        assert!(
            definition.contains("(place).road AS street"),
            "{definition}"
        );
    });
}

/// The queries of clients that look composite types up.
#[test]
fn clients_read_composite_types() {
    run(async {
        let node = Node::start();
        let sql = with_types(
            &node,
            "create type mood as enum ('sad'); create type place as (street varchar(9), zip int, moods mood[]); \
             create table home (place place)",
        )
        .await;
        let asked = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../tests/data/introspection.txt"
        );
        let asked = std::fs::read_to_string(asked).expect("the questions of clients");
        let tree = asked.lines().find(|line| line.contains("typeinfo_tree"));
        let tree = tree
            .expect("asyncpg's question")
            .replace("'{1003}'::oid[]", "array['place[]'::regtype::oid]");
        let tree = format!(
            "select name, kind, attrtypoids::regtype[], attrnames from ({tree}) t where ns = 'public' order by name"
        );
        for (client, query, expected) in [
            (
                "asyncpg",
                tree.as_str(),
                "_mood|b|NULL|NULL _place|b|NULL|NULL mood|e|NULL|NULL \
                 place|c|{\"character varying\",integer,mood[]}|{street,zip,moods}",
            ),
            (
                "psycopg",
                "SELECT t.typname AS name, t.oid::regtype::text AS regtype, coalesce(a.fnames, '{}') AS field_names, \
                 coalesce(a.ftypes, '{}')::regtype[] AS field_types FROM pg_type t \
                 LEFT JOIN (SELECT attrelid, array_agg(attname) AS fnames, array_agg(atttypid) AS ftypes \
                 FROM (SELECT a.attrelid, a.attname, a.atttypid FROM pg_attribute a JOIN pg_type t ON t.typrelid = a.attrelid \
                 WHERE t.oid = to_regtype('place') AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum) x \
                 GROUP BY attrelid) a ON a.attrelid = t.typrelid WHERE t.oid = to_regtype('place')",
                "place|place|{street,zip,moods}|{\"character varying\",integer,mood[]}",
            ),
            (
                "psql \\dT+",
                "SELECT format_type(t.oid, NULL), CASE WHEN t.typrelid != 0 THEN CAST('tuple' AS text) \
                 WHEN t.typlen < 0 THEN 'var' ELSE t.typlen::text END \
                 FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace \
                 WHERE (t.typrelid = 0 OR (SELECT c.relkind = 'c' FROM pg_class c WHERE c.oid = t.typrelid)) \
                 AND NOT EXISTS (SELECT 1 FROM pg_type el WHERE el.oid = t.typelem AND el.typarray = t.oid) AND n.nspname = 'public' ORDER BY 1",
                "mood|4 place|tuple",
            ),
            (
                "pg_dump",
                "SELECT a.attname, a.attnum, format_type(a.atttypid, a.atttypmod) FROM pg_type ct \
                 JOIN pg_attribute a ON a.attrelid = ct.typrelid WHERE ct.oid = 'place'::regtype ORDER BY a.attnum",
                "street|1|character varying(9) zip|2|integer moods|3|mood[]",
            ),
            (
                "information_schema",
                "select column_name, data_type, udt_name from information_schema.columns where table_schema = 'public'",
                "place|USER-DEFINED|place",
            ),
        ] {
            assert_eq!(column(&sql, query).await, expected, "{client}");
        }
    });
}
