//! COPY with files of the node.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::support::copy_checks::{copied, refused};
use crate::support::node::{Node, column, run};

/// A node with a directory for files.
struct Place {
    node: Node,
    dir: TempDir,
}

impl Place {
    fn start() -> Place {
        let dir = tempfile::tempdir().expect("a directory");
        let node = Node::start_with(|launch| launch.args(&["--files-dir", &shown(dir.path())]));
        Place { node, dir }
    }

    fn write(&self, name: &str, data: impl AsRef<[u8]>) -> PathBuf {
        let path = self.dir.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(&path, data).expect("a file");
        path
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.dir.path().join(name)).expect(name)
    }
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}

const EVERY_TYPE: &str = r#"create type mood as enum ('sad', 'ok');
    create type pair as (n int, words text[]);
    create table every (k int primary key, b bool, s smallint, l bigint, r real, d float8, n numeric(12,3), free numeric, t text, bytes bytea,
        day date, clock time, local timestamp, instant timestamptz, span interval, u uuid, j json, jb jsonb, ints int[], texts text[], docs jsonb[],
        m mood, moods mood[], p pair, ip inet, class regclass, o oid);
    insert into every values
        (1, true, -32768, 9223372036854775807, 0.1, 1e300, -123456789.125, 1e40, e'a,"b"\n\\.\té', '\x00ff', '2024-02-29', '23:59:59.999999',
            '0044-03-15 12:00 BC', '2024-02-29 12:34:56.789+05:30', '1 year -2 days 3 s', '00000000-0000-0000-0000-000000000001', '{"a":  [1]}',
            '{"a": [1.50, null]}', '{1,NULL}', array['a,"b"\', 'NULL', null], array['[1]'::jsonb, '"s"'], 'ok', '{sad,ok}', '(1,"{x,""y z""}")',
            '10.0.0.0/8', 'pg_class', 4294967295),
        (2, false, 0, 0, 'NaN', '-Infinity', 0, 'NaN', '', '', '1969-12-31', '00:00', '1970-01-01', '1969-12-31 23:59:59.999999+00', '0',
            null, '"s"', '"s"', '{}', '{}', '{}', null, '{}', '(,)', null, null, 0);
    insert into every (k) values (3);
    create table again (like every)"#;

#[test]
fn every_type_comes_back_from_every_format() {
    run(async {
        let place = Place::start();
        let sql = place.node.sql_after(EVERY_TYPE).await;
        sql.run("set timezone = 'Asia/Kolkata'")
            .await
            .expect("a zone");
        let rows = column(&sql, "select * from every order by k").await;
        for format in ["text", "csv", "csv, header", "binary", "json", "parquet"] {
            let path = shown(&place.dir.path().join("every"));
            assert_eq!(
                copied(&sql, &format!("copy every to '{path}' (format {format})")).await,
                3
            );
            let load = format!("copy into again from 'every' with (format {format})");
            assert_eq!(copied(&sql, &load).await, 3);
            assert_eq!(
                column(&sql, "select * from again order by k").await,
                rows,
                "{format}"
            );
            sql.run("truncate again").await.expect("no rows");
            let none = format!("copy (select * from again) to 'none' (format {format})");
            assert_eq!(copied(&sql, &none).await, 0);
            assert_eq!(copied(&sql, &load.replace("every", "none")).await, 0);
        }
        sql.run("set datestyle = german").await.expect("a style");
        let query = "select k, instant, n, p, array[[1], [2]] as grid, e'[1,\n2]'::json as j from every where k = 1";
        copied(&sql, &format!("copy ({query}) to 'one' (format json)")).await;
        assert_eq!(
            place.read("one"),
            r#"{"k":1,"instant":"2024-02-29T12:34:56.789+05:30","n":-123456789.125,"p":{"n":1,"words":["x","y z"]},"grid":[[1],[2]],"j":[1, 2]}"#.to_owned() + "\n"
        );

        place.write(
            "types",
            include_bytes!("../../../clusterd/connect/objects/tests/it/types.parquet"),
        );
        let table = "create table arrow (points jsonb, id bigint, grid int[], price numeric(5,1), more text default 'd')";
        sql.run(table).await.expect("a table");
        let load = "copy arrow from 'types' (format parquet)";
        refused(
            &sql,
            load,
            "42703: the Parquet file has no column \"more\" .. context: COPY arrow, file \"types\"",
        )
        .await;
        copied(
            &sql,
            "copy arrow (points, id, grid, price) from 'types' (format parquet) where id <> 2",
        )
        .await;
        assert_eq!(
            column(
                &sql,
                "select points -> 0, id, grid, price, more from arrow order by id"
            )
            .await,
            r#"{"x": 1, "tags": ["a", null]}|1|{{1,2},{3,4}}|12.3|d NULL|3|{{5}}|-0.1|d"#
        );
        sql.run("create table narrow (big int)")
            .await
            .expect("a table");
        let load = "copy narrow from 'types' (format parquet)";
        refused(
            &sql,
            load,
            "22003 .. COPY narrow, file \"types\", row 1, column big: \"18446744073709551615\"",
        )
        .await;
    });
}

#[test]
fn a_load_is_one_transaction_and_errors_name_file_line_and_column() {
    run(async {
        let place = Place::start();
        let setup = "create table t (id serial, k int primary key, v text not null check (v <> 'bad'), r float8 default random())";
        let sql = place.node.sql_after(setup).await;
        place.write("in/a.csv", "k,v\r\n1,a\r\n2,b");
        place.write("in/.hidden.csv", "x");
        place.write("in/deeper/c.csv", "k,v\n9,z\n");
        place.write("in/notes.txt", "x\nx\n");
        let load = "copy t (k, v) from 'in' (format csv, header match, pattern '[!c-z]*.cs?')";
        for (data, expected) in [
            (
                "k,v\n3,c\nx,d\n",
                "22P02 .. context: COPY t, file \"in/b.csv\", line 3, column k: \"x\"",
            ),
            ("k,v\n3,bad\n", "23514 .. file \"in/b.csv\", line 2"),
            ("k,v\n3,\n", "23502 .. file \"in/b.csv\", line 2"),
            ("k,v\n3,c\n1,d\n", "23505 .. file \"in/b.csv\", line 3"),
            (
                "v,k\n",
                "22P04: column name mismatch .. file \"in/b.csv\", line 1",
            ),
            (
                "k,v\n\\.\n3,c\n",
                "22P04: missing data .. file \"in/b.csv\", line 2",
            ),
        ] {
            place.write("in/b.csv", data);
            refused(&sql, load, expected).await;
        }
        place.write("in/b.csv", "k,v\n3,c\n");
        sql.run("begin").await.expect("a block");
        assert_eq!(copied(&sql, load).await, 3);
        sql.run("rollback").await.expect("no block");
        assert_eq!(column(&sql, "select count(*) from t").await, "0");
        assert_eq!(copied(&sql, load).await, 3);
        let named = "copy t (k, v) from 'in' (format csv, header, files ('deeper/c.csv'))";
        assert_eq!(
            sql.client().execute(named, &[]).await.expect("by Execute"),
            1
        );
        let counts =
            "select count(distinct id), count(distinct r), string_agg(v, '' order by k) from t";
        assert_eq!(column(&sql, counts).await, "4|4|abcz");

        let json = "copy t (k, v) from 'j' (format json)";
        for (data, expected) in [
            (
                "{\"k\": 10, \"v\": \"a\"}\n\n{\"k\": 1.5}",
                "22P02 .. file \"j\", line 3, column k",
            ),
            (
                "{\"k\": 10",
                "22P02: invalid input syntax for type json .. file \"j\", line 1",
            ),
            ("10", "22P04: a line is not a JSON object"),
            ("{\"key\": 10}", "22P04: no key of the JSON object"),
            ("{\"k\": 10}", "23502"),
        ] {
            place.write("j", data);
            refused(&sql, json, expected).await;
        }
        place.write("j", "\u{feff}{\"v\": \"\\u00e9\\\\\", \"other\": 1, \"K\": \"10\"}\r\n{\"k\": 11, \"K\": 0, \"v\": [1]}\n");
        sql.run(&format!("do $$ begin {json}; end $$"))
            .await
            .expect("in DO");
        assert_eq!(
            column(&sql, "select k, v from t where k > 9 order by k").await,
            "10|é\\ 11|[1]"
        );

        place.write("marked", "20\ta\n\\.\n21\tb\n");
        place.write("zipped", b"\x1f\x8b\x08\0");
        for (statement, expected) in [
            (
                "copy t (k, v) from 'marked'",
                "22P04: data after the end-of-data marker .. line 3",
            ),
            ("copy t from 'zipped'", "0A000: COPY from a compressed file"),
            (
                "copy t from 'marked' (format parquet)",
                "22P04: invalid Parquet file",
            ),
            ("copy t from 'nope'", "58P01"),
            (
                "copy t from 'in' (pattern '*.json')",
                "58P01: no file in \"in\" matches",
            ),
            ("copy t from 'in' (pattern '[a')", "22023: invalid PATTERN"),
            ("copy t from 'in' (files ('a', 'a'))", "22023"),
            (
                "copy t from 'j' (format json, header)",
                "42601: cannot specify HEADER in JSON mode",
            ),
            ("copy t from 'https://localhost/x'", "0A000"),
            (
                "copy t from 's3://b/k'",
                "22023: COPY with S3 needs the option AWS CONNECTION",
            ),
            (
                "copy t to 'x' (max file size '1MB')",
                "0A000: COPY MAX FILE SIZE available only with",
            ),
            ("copy t to stdout (format parquet)", "0A000"),
            ("copy (select 1 as a, 2 as a) to 'x' (format json)", "42701"),
            ("copy (subscribe t) to 'x'", "0A000"),
            ("prepare p as copy t to 'x'", "0A000"),
        ] {
            refused(&sql, statement, expected).await;
        }
    });
}

#[test]
fn a_failed_export_leaves_the_old_file_and_the_deleted_rows() {
    run(async {
        let place = Place::start();
        let setup = "create table t (d date); insert into t values ('2024-01-01'), ('infinity')";
        let sql = place.node.sql_after(setup).await;
        place.write("out", "old");
        let export = "copy (delete from t returning d) to 'out'";
        refused(
            &sql,
            &format!("{export} (format parquet)"),
            "0A000: column \"d\" has an infinite date",
        )
        .await;
        assert_eq!(place.read("out"), "old");
        assert_eq!(place.dir.path().read_dir().expect("entries").count(), 1);
        assert_eq!(copied(&sql, export).await, 2);
        assert_eq!(place.read("out").lines().count(), 2);
        assert_eq!(
            column(&place.node.sql().await, "select count(*) from t").await,
            "0"
        );
    });
}

#[test]
fn a_directory_of_parquet_files_may_have_an_empty_marker() {
    run(async {
        let place = Place::start();
        place.write("job/_SUCCESS", "");
        let sql = place.node.sql_after("create table t (a int)").await;
        let export = "copy (select 1 as a) to 'job/part-0.parquet' (format parquet)";
        assert_eq!(copied(&sql, export).await, 1);
        assert_eq!(copied(&sql, "copy t from 'job' (format parquet)").await, 1);
        // An underscore hides no file with an extension. Integers that are no durations of Arrow
        // count seconds.
        let export = "copy (select 90::bigint as a) to 'job/_more.parquet' (format parquet)";
        assert_eq!(copied(&sql, export).await, 1);
        sql.run("create table i (a interval)")
            .await
            .expect("a table");
        assert_eq!(copied(&sql, "copy i from 'job' (format parquet)").await, 2);
        let sum = sql.one("select sum(a) from i").await.expect("a sum");
        assert_eq!(sum, "00:01:31");
    });
}

#[test]
fn only_superusers_reach_files_and_only_below_the_directory() {
    run(async {
        let outer = tempfile::tempdir().expect("a directory");
        let (files, beside) = (
            outer.path().join("files"),
            outer.path().join("files-beside"),
        );
        for dir in [&files, &beside] {
            std::fs::create_dir(dir).expect("a directory");
            std::fs::write(dir.join("f"), "1\n").expect("a file");
        }
        symlink(&beside, files.join("door")).expect("a link");
        symlink(beside.join("f"), files.join("link")).expect("a link");
        let node = Node::start_with(|launch| {
            launch
                .over(files.join("data"))
                .args(&["--files-dir", &shown(&files)])
        });
        let setup = "create table t (v text); create role reader; grant all on t to reader";
        let sql = node.sql_after(setup).await;
        for (path, expected) in [
            (shown(&beside.join("f")), "is outside of --files-dir"),
            (
                shown(&files.join("../files-beside/f")),
                "is outside of --files-dir",
            ),
            ("../files-beside/f".to_owned(), "is outside of --files-dir"),
            ("door/f".to_owned(), "symbolic link"),
            ("link".to_owned(), "symbolic link"),
            ("data/f".to_owned(), "data directory"),
        ] {
            for direction in ["from", "to"] {
                let statement = format!("copy t {direction} '{path}'");
                refused(&sql, &statement, &format!("42501 .. {expected}")).await;
            }
        }
        refused(
            &sql,
            "copy t from '.' (files ('../files-beside/f'))",
            "42501",
        )
        .await;
        refused(&sql, "copy t from '.' (pattern 'link')", "42501").await;
        refused(&sql, "copy t to 'data'", "42809").await;
        assert_eq!(std::fs::read(beside.join("f")).expect("the file"), b"1\n");
        assert_eq!(copied(&sql, "copy t from 'f'").await, 1);
        sql.run("set role reader").await.expect("a role");
        refused(
            &sql,
            "copy t from 'f'",
            "42501: permission denied to COPY from a file",
        )
        .await;
        refused(
            &sql,
            "copy t to 'f'",
            "42501: permission denied to COPY to a file",
        )
        .await;
    });
}
