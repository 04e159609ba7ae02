//! COPY with S3.

use std::net::SocketAddr;
use std::sync::{Mutex, mpsc};

use harness::Sql;
use harness::s3::{ACCESS_KEY, S3, SECRET_KEY, Scripted};
use tokio_postgres::NoTls;

use crate::support::copy_checks::{copied, refused};
use crate::support::node::{Node, column, run};

const MANIFEST: &str = "_clusterd_manifest.json";

fn connection(name: &str, secret: &str, address: SocketAddr) -> String {
    format!(
        "create secret {name}_key as '{secret}';
        create connection {name} to aws (access key id '{ACCESS_KEY}', secret access key secret {name}_key, endpoint 'http://{address}') with (validate = false)"
    )
}

#[test]
fn exports_and_loads_with_a_real_server() {
    run(async {
        let (s3, node) = (S3::start(), Node::start());
        let setup = [
            "create table t (k int primary key, v text); create table u (like t)",
            "insert into t select n, md5(n::text) from generate_series(1, 500) n",
            &connection("a", SECRET_KEY, s3.address),
            &connection("wrong", "not-the-key", s3.address),
            "validate connection a",
        ];
        let sql = node.sql_after(&setup.join(";")).await;
        exports_come_back(&sql, &s3).await;
        manifests_decide_what_is_read(&sql, &s3).await;
        keys_and_prefixes_are_selected(&sql, &s3).await;
        access_is_checked(&sql).await;
    });
}

async fn exports_come_back(sql: &Sql, s3: &S3) {
    let digest =
        |table| format!("select count(*), md5(string_agg(k || v, '' order by k)) from {table}");
    let expected = column(sql, &digest("t")).await;
    for (prefix, format) in [
        ("csv", "csv, header"),
        ("json", "json"),
        ("parquet", "parquet"),
    ] {
        let place = format!("'s3://data/out/{prefix}' with (aws connection = a, format {format}");
        let export = format!("copy t to {place}, max file size '8kB')");
        assert_eq!(copied(sql, &export).await, 500);
        let names = s3.names(&format!("out/{prefix}"));
        assert!(names.len() > 3 && names[0] == MANIFEST, "{names:?}");
        refused(sql, &export, "58P02 .. already has an export").await;
        assert_eq!(s3.names(&format!("out/{prefix}")), names);
        assert_eq!(
            copied(sql, &format!("copy into u from {place})")).await,
            500
        );
        assert_eq!(column(sql, &digest("u")).await, expected);
        sql.run("truncate u").await.expect("no rows");
    }
    // It is uploaded in parts, and read in ranges.
    let large = "select k, repeat(v, 600) as v from t";
    copied(
        sql,
        &format!("copy ({large}) to 's3://data/large/' (aws connection a)"),
    )
    .await;
    copied(sql, "copy u from 's3://data/large/' (aws connection a)").await;
    let same = "select count(*) from t join u using (k) where u.v = repeat(t.v, 600)";
    assert_eq!(column(sql, same).await, "500");
    sql.run("truncate u").await.expect("no rows");

    let failing = "select case k when 500 then 'infinity' else date '2024-01-01' end as d, v from t order by k";
    let export = format!(
        "copy ({failing}) to 's3://data/failed' (aws connection a, format parquet, max file size '8kB')"
    );
    refused(sql, &export, "infinite date").await;
    assert_eq!(s3.names("failed"), [""; 0]);
}

async fn manifests_decide_what_is_read(sql: &Sql, s3: &S3) {
    let load = "copy u from 's3://data/out/csv' (aws connection a, format csv, header)";
    refused(
        sql,
        &load.replace(", header", ""),
        "22023 .. Give FORMAT csv and HEADER",
    )
    .await;
    refused(
        sql,
        &load.replace("csv'", &format!("csv/{MANIFEST}'")),
        "not data",
    )
    .await;
    let left_over = format!("out/csv/clusterd-{:032}-00001.csv", 0);
    s3.put(&left_over, "k,v\n1000,left over\n");
    let above =
        "copy u from 's3://data/out' (aws connection a, format csv, header, pattern '**/*.csv')";
    assert_eq!(copied(sql, above).await, 500);
    sql.run("truncate u").await.expect("no rows");
    s3.delete(&format!(
        "out/csv/{}",
        s3.names("out/csv").last().expect("a file")
    ));
    refused(sql, load, "55006 .. is missing or has changed").await;
    s3.delete(&format!("out/csv/{MANIFEST}"));
    refused(sql, load, "55006 .. an export that is not complete").await;
}

async fn keys_and_prefixes_are_selected(sql: &Sql, s3: &S3) {
    s3.put("in/a%20%2B%25.csv", "1,a\n");
    s3.put("in/more/b.csv", "2,b\n");
    s3.put("in/c.txt", "3,c\nx,d\n");
    s3.put("input.csv", "4,d\n");
    let load = |key: &str, options: &str| {
        format!("copy u from 's3://data/{key}' (format csv, aws connection a{options})")
    };
    for (key, options, expected) in [
        ("input.csv", "", "d"),
        ("in/a +%.csv", "", "a"),
        ("in", ", pattern '*.csv'", "a b"),
        ("", ", files ('input.csv', 'in/more/b.csv')", "b d"),
    ] {
        copied(sql, &load(key, options)).await;
        assert_eq!(column(sql, "select v from u order by k").await, expected);
        sql.run("truncate u").await.expect("no rows");
    }
    refused(
        sql,
        &load("in", ""),
        "22P02 .. COPY u, file \"s3://data/in/c.txt\", line 2, column k",
    )
    .await;
    refused(
        sql,
        &load("inp", ""),
        "58P01: no object at \"s3://data/inp\" matches",
    )
    .await;
    refused(
        sql,
        &load("in", ", files ('nope')"),
        "58P01: object \"s3://data/in/nope\"",
    )
    .await;
    refused(
        sql,
        &load("in", "").replace("data", "nope"),
        "58P01: the bucket",
    )
    .await;
    assert_eq!(column(sql, "select count(*) from u").await, "0");
}

async fn access_is_checked(sql: &Sql) {
    let load = "copy u from 's3://data/input.csv' (format csv, aws connection a)";
    refused(sql, "validate connection wrong", "SignatureDoesNotMatch").await;
    refused(
        sql,
        &load.replace("connection a", "connection wrong"),
        "42501 .. SignatureDoesNotMatch",
    )
    .await;
    refused(sql, "copy u to 'file'", "55000 .. --files-dir").await;
    for setup in [
        "create role loader",
        "grant all on u to loader",
        "set role loader",
    ] {
        sql.run(setup).await.expect(setup);
    }
    refused(sql, load, "42501: permission denied for connection").await;
    refused(
        sql,
        "copy u to 's3://data/u' (aws connection a)",
        "42501: permission denied for connection",
    )
    .await;
    for setup in [
        "reset role",
        "grant usage on connection a to loader",
        "set role loader",
    ] {
        sql.run(setup).await.expect(setup);
    }
    assert_eq!(copied(sql, load).await, 1);
    refused(
        sql,
        "copy t to 's3://data/t' (aws connection a)",
        "42501: permission denied for table t",
    )
    .await;
}

#[test]
fn a_cancelled_export_ends_at_once_and_removes_its_files() {
    run(async {
        let (asked, mut requests) = tokio::sync::mpsc::unbounded_channel();
        let (release, held) = mpsc::channel::<()>();
        let held = Mutex::new(held);
        let server = Scripted::start(move |request| {
            let _ = asked.send(format!("{} {}", request.method, request.target));
            if request.method == "PUT" && request.target.ends_with("-00002.txt") {
                let _ = held.lock().expect("a lock").recv();
            }
            let status = if request.method == "HEAD" { 404 } else { 200 };
            (status, "ETag: \"1\"\r\n".to_owned(), String::new())
        });
        let node = Node::start();
        let sql = node
            .sql_after(&connection("a", "key", server.address))
            .await;
        let mut next = async || requests.recv().await.expect("a request");
        let export = "copy (select generate_series(1, 1000)) to 's3://b/p' (aws connection a, max file size '1kB')";
        let cancel = async {
            assert_eq!(next().await, format!("HEAD /b/p/{MANIFEST}"));
            let files = [next().await, next().await];
            sql.cancel_token()
                .cancel_query(NoTls)
                .await
                .expect("a cancel");
            files
        };
        let ((), files) = tokio::join!(refused(&sql, export, "57014"), cancel);
        for file in files.iter().rev() {
            assert_eq!(next().await, file.replace("PUT", "DELETE"));
        }
        drop(release);
    });
}
