//! Logs that end, begin anew, or have what a source cannot read.

use connect::FailureKind;
use mysql::BinlogPosition;

use crate::*;

const TABLES: &str = "create table t (id int primary key, v text); create table u (id int primary key, j json); insert into t values (1, 'a')";

#[test]
fn the_text_of_a_position_stays_as_it_is() {
    let text = "3e11fa47-71ca-11e1-9e33-c80aa9429562/1766700000/db:1-bin.1000000:157";
    let position = Position {
        server: "3e11fa47-71ca-11e1-9e33-c80aa9429562".to_owned(),
        created: 1_766_700_000,
        place: BinlogPosition {
            file: "db:1-bin.1000000".to_owned(),
            offset: 157,
        },
    };
    assert_eq!(position.to_string(), text);
    assert_eq!(text.parse(), Ok(position.clone()));
    let earlier: Position = "1/2/db:1-bin.999999:900".parse().expect("a position");
    assert!(earlier.place.order() < position.place.order());
    for wrong in ["", "1/2/file", "1/x/file:4", "1/file:4"] {
        assert!(wrong.parse::<Position>().is_err(), "{wrong}");
    }
}

/// Deletes all files of the log but the last. The server keeps those that it still needs for a
/// moment.
async fn purge(server: &MariaDb) {
    let purged = async {
        while let [_, .., last] = &server.rows("show binary logs")[..] {
            server.execute(&format!(
                "purge binary logs to '{}'",
                last[0].as_ref().expect("a name")
            ));
            tokio::task::yield_now().await;
        }
    };
    soon("a purge", purged).await;
}

#[tokio::test]
async fn a_source_goes_on_only_in_the_log_that_it_has_read() {
    let mut server = own_server(&[]);
    let source = Schema::create(&server, "s", TABLES).source().await;
    let (runner, database) = Runner::streaming(&source).await;

    server.stop();
    runner
        .until("stalled", |status| {
            status.state == State::Stalled && status.behind_since_us.is_some()
        })
        .await;
    server.boot();
    let schema = Schema {
        server: &server,
        name: "s",
    };
    schema.execute("insert into t values (2, 'b')");
    schema.until_equal(&source, &database, "t").await;

    // Without changes the position leaves old files, also those with other checksums.
    let before = position_of(&database).place.order().0;
    schema.execute("set global binlog_checksum = none; create table other (id int); set global binlog_checksum = crc32");
    soon(
        "a new file",
        database.until(|| position_of(&database).place.order().0 == before + 2),
    )
    .await;
    drop(runner);
    purge(&server).await;
    let runner = Runner::start(&source, database.access());
    schema.execute("insert into t values (3, 'c')");
    schema.until_equal(&source, &database, "t").await;
    drop(runner);

    let failure = async || Runner::start(&source, database.access()).failure().await;
    let hint = "ALTER SOURCE ... REFRESH";
    let position = position_of(&database);
    let mut other = position.clone();
    other.server = "7".to_owned();
    database.set_position(other.to_string());
    assert_failure(
        &failure().await,
        FailureKind::Final,
        "has followed server 7",
        hint,
    );
    other = position.clone();
    other.place.offset += 1_000_000;
    database.set_position(other.to_string());
    assert_failure(
        &failure().await,
        FailureKind::Final,
        "cannot send its binary log",
        hint,
    );
    database.set_position(position.to_string());
    schema.execute("insert into t values (4, 'd'); flush binary logs");
    purge(&server).await;
    assert_failure(
        &failure().await,
        FailureKind::Final,
        "cannot send its binary log",
        hint,
    );

    // After a reset the place is there again, in a file of a later second.
    let is_later = format!("select unix_timestamp() > {}", position.created);
    while server.rows(&is_later) != [[Some("1".to_owned())]] {}
    if server.try_rows("reset master").is_err() {
        server.execute("reset binary logs and gtids");
    }
    server.execute(&"flush binary logs;".repeat(position.place.order().0 as usize - 1));
    schema.execute("insert into t values (5, repeat('x', 5000))");
    assert_failure(
        &failure().await,
        FailureKind::Final,
        "the binary log was reset",
        hint,
    );
    assert_eq!(database.text(id_of(&source, "t")).len(), 3);

    // A table that waits for its copy gets it, and the old position does not matter then.
    let mut more = source.clone();
    more.tables.retain(|_, table| table.name == "u");
    let database = database_of(&source);
    let runner = Runner::start(&more, database.access());
    schema.until_equal(&source, &database, "u").await;
    drop(runner);
    database.set_position(position.to_string());
    let _runner = Runner::start(&source, database.access());
    schema.until_equal(&source, &database, "t").await;
    assert_has(&failure_of(&source, &database, "u").await, "was reset");
}

#[tokio::test]
async fn changes_in_another_form_are_never_skipped() {
    let server = own_server(&["--binlog-ignore-db=ignored"]);
    let ignored = Schema::create(&server, "ignored", TABLES).found().await;
    let refusal = ignored[0].select(&[], &[]).expect_err("a refusal");
    assert_failure(
        &refusal,
        FailureKind::Final,
        "leaves out its database",
        "binlog_ignore_db",
    );
    let schema = Schema::create(&server, "s", TABLES);
    let source = schema.source().await;
    let mut of_source = vec![
        (
            "set binlog_format = statement; update t set v = 'b'",
            "as a statement",
            "binlog_format = ROW",
        ),
        (
            "xa start 'x'; update t set v = 'c'; xa end 'x'; xa prepare 'x'; xa commit 'x'",
            "XA",
            "not supported",
        ),
    ];
    let mut of_table = vec![(
        "binlog_row_metadata",
        "minimal",
        "full",
        "update u set id = id + 1",
    )];
    if server.is_mysql() {
        of_table.push((
            "binlog_row_value_options",
            "partial_json",
            "''",
            "update u set j = json_replace(j, '$[0]', 2)",
        ))
    } else {
        server.execute("set global log_bin_compress_min_len = 10");
        of_table.push(("log_bin_compress", "on", "off", "update u set id = id + 1"));
        of_source.push((
            "set global log_bin_compress = on; truncate table t; set global log_bin_compress = off",
            "compressed",
            "log_bin_compress",
        ));
    }
    for (sql, message, hint) in of_source {
        let (runner, database) = Runner::streaming(&source).await;
        let before = database.text(id_of(&source, "t"));
        schema.execute(sql);
        assert_failure(&runner.failure().await, FailureKind::Final, message, hint);
        assert_eq!(database.text(id_of(&source, "t")), before);
    }
    schema.execute("insert into u values (1, json_array(1, repeat('x', 500)))");
    for (name, wrong, right, sql) in of_table {
        let (_runner, database) = Runner::streaming(&source).await;
        server.execute(&format!("set global {name} = {wrong}"));
        schema.execute(sql);
        assert_has(&failure_of(&source, &database, "u").await, name);
        let refusal = inspect(&source.server, &clock())
            .await
            .expect_err("a refusal");
        assert_failure(&refusal, FailureKind::Transient, name, name);
        server.execute(&format!("set global {name} = {right}"));
    }
    for (name, wrong, right) in [
        ("binlog_format", "MIXED", "ROW"),
        ("binlog_row_image", "MINIMAL", "FULL"),
    ] {
        server.execute(&format!("set global {name} = {wrong}"));
        let refusal = inspect(&source.server, &clock())
            .await
            .expect_err("a refusal");
        assert_failure(
            &refusal,
            FailureKind::Transient,
            wrong,
            &format!("Set {name} = {right}"),
        );
        server.execute(&format!("set global {name} = {right}"));
    }

    let (runner, database) = Runner::streaming(&source).await;
    schema
        .execute("set binlog_format = statement; delete from mysql.help_topic where name = 'none'");
    if server.is_mysql() {
        server.execute("set global binlog_transaction_compression = on");
    }
    schema.execute(
        "insert into t values (7, repeat('z', 5000)); insert into t values (8, repeat('z', 5000))",
    );
    schema.until_equal(&source, &database, "t").await;
    drop(runner);
    let _runner = Runner::start(&source, database.access());
    schema.execute("delete from t where id = 7");
    schema.until_equal(&source, &database, "t").await;
}
