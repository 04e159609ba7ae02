//! COPY with Parquet files of the node.

use crate::support::copy_checks::{copied, refused};
use crate::support::copy_files::{Place, check_every_type};
use crate::support::node::{column, run};

#[test]
fn files_of_this_server_and_of_arrow_are_read() {
    run(async {
        let place = Place::start();
        let sql = check_every_type(&place, &["parquet"]).await;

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
        place.write("text", "1\ta\n2\tb\n3\tc\n");
        refused(
            &sql,
            "copy narrow from 'text' (format parquet)",
            "22P04: invalid Parquet file",
        )
        .await;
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
