//! COPY with files of the node.

use std::os::unix::fs::symlink;

use crate::support::copy_checks::{copied, refused};
use crate::support::copy_files::{Place, check_every_type, shown};
use crate::support::node::{Node, column, run};

#[test]
fn every_type_comes_back_from_every_format() {
    run(async {
        let place = Place::start();
        let sql = check_every_type(&place, &["text", "csv", "csv, header", "binary", "json"]).await;
        sql.run("set datestyle = german").await.expect("a style");
        let query = "select k, instant, n, p, array[[1], [2]] as grid, e'[1,\n2]'::json as j from every where k = 1";
        copied(&sql, &format!("copy ({query}) to 'one' (format json)")).await;
        assert_eq!(
            place.read("one"),
            r#"{"k":1,"instant":"2024-02-29T12:34:56.789+05:30","n":-123456789.125,"p":{"n":1,"words":["x","y z"]},"grid":[[1],[2]],"j":[1, 2]}"#.to_owned() + "\n"
        );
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
