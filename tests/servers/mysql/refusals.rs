//! What is refused before anything is copied.

use connect::FailureKind::{Final, TooLarge, Transient, Unsupported};
use mysql::{Column, check_copy, try_login};
use repr::SqlType;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

use crate::*;

#[tokio::test]
async fn tables_and_columns_that_cannot_be_followed_say_why() {
    let server = shared_server();
    let schema = Schema::create(
        &server,
        "refused",
        "create table a (id int unsigned primary key, g point, s varchar(5) character set sjis, l varchar(5) character set latin1 comment 'on delete cascade');
         create table b (id int unique); create table c (id int primary key) engine = MyISAM;
         create table d (id int unsigned primary key, foreign key (id) references a (id) on delete cascade);
         create view e as select 1",
    );
    let found = schema.found().await;
    assert_eq!(
        Vec::from_iter(found.iter().map(|table| &table.name)),
        ["a", "b", "c", "d"]
    );
    let refusal = |at: usize, text: &[&str], excluded: &[&str]| {
        found[at].select(text, excluded).expect_err("a refusal")
    };
    assert_failure(
        &refusal(0, &[], &[]),
        Unsupported,
        "column \"g\" has type point",
        "TEXT COLUMNS",
    );
    assert_failure(
        &refusal(0, &["g", "s"], &[]),
        Unsupported,
        "varchar(5) character set sjis",
        "EXCLUDE COLUMNS",
    );
    assert_failure(&refusal(0, &["x"], &[]), Final, "no column \"x\"", "");
    assert_failure(&refusal(0, &["g"], &["g"]), Final, "both", "");
    assert_failure(
        &refusal(0, &[], &["id", "g", "s"]),
        Final,
        "part of the primary key",
        "",
    );
    assert_failure(
        &refusal(1, &[], &[]),
        Final,
        "refused.b: it has no primary key",
        "Add a primary key",
    );
    assert_failure(&refusal(2, &[], &[]), Unsupported, "MyISAM", "InnoDB");
    if server
        .rows("show variables like 'innodb_native_foreign_keys'")
        .is_empty()
    {
        assert_failure(&refusal(3, &[], &[]), Unsupported, "CASCADE", "RESTRICT");
    } else {
        found[3].select(&[], &[]).expect("MySQL 9.6 logs the rows");
    }
    let table = found[0].select(&[], &["g", "s"]).expect("a table");
    let last = Column {
        name: "l".to_owned(),
        ty: SqlType::Text,
        upstream_type: "varchar(5) character set latin1".to_owned(),
    };
    assert_eq!(
        (&table.columns[0].ty, &table.columns[1..]),
        (&SqlType::Int64, &[last][..])
    );
}

#[tokio::test]
async fn a_copy_above_the_limit_is_refused() {
    let server = shared_server();
    // The rows at both ends are large, so the table seems to be.
    let doubling = String::from_iter(
        (0..17).map(|bit| format!("insert into t select id + {}, null from t;", 1 << bit)),
    );
    let sql = format!(
        "set sql_log_bin = 0; create table t (id int primary key, v text) stats_sample_pages = 2000; insert into t values (0, null); {doubling}
         update t set v = repeat('x', 15000) where id < 500 or id >= 130572; analyze table t"
    );
    let schema = Schema::create(&server, "huge", &sql);
    let source = schema.source().await;
    let refusal = check_copy(&source, &clock()).await.expect_err("a refusal");
    assert_failure(
        &refusal,
        TooLarge,
        "at most 1073741824",
        "one after another",
    );
    let database = database_of(&source);
    assert_eq!(
        Runner::start(&source, database.access())
            .failure()
            .await
            .kind,
        TooLarge
    );
    assert_eq!(database.position(), None);
    let narrow = schema.source_of([schema.found().await[0]
        .select(&[], &["v"])
        .expect("a table")]);
    check_copy(&narrow, &clock()).await.expect("a small copy");
    let (runner, _) = Runner::streaming(&narrow).await;
    assert!(runner.status.borrow().rows >= 1 << 17);
}

#[tokio::test]
async fn a_wrong_password_or_a_missing_privilege_says_what_to_do() {
    let server = shared_server();
    let schema = Schema::create(
        &server,
        "rights",
        "create table t (id int primary key); create user few@'127.0.0.1' identified by 'battery'",
    );
    let mut source = schema.source().await;
    source.server.user = "few".to_owned();
    let refusal = try_login(&source.server, &clock())
        .await
        .expect_err("a refusal");
    assert_failure(&refusal, Transient, "Access denied", "PASSWORD");
    assert!(!format!("{refusal:?}").contains("horse"));
    let runner = Runner::start(&source, database_of(&source).access());
    runner
        .until("stalled", |status| {
            status.state == State::Stalled && status.hint == refusal.hint
        })
        .await;
    drop(runner);

    source.server.password = Some("battery".to_owned());
    try_login(&source.server, &clock()).await.expect("a login");
    let mut steps = vec![
        ("REPLICATION CLIENT", "replication client on *.*"),
        ("REPLICATION SLAVE", "replication slave on *.*"),
        ("may not read", "select on rights.t"),
    ];
    steps.extend(server.is_mysql().then_some(("RELOAD", "reload on *.*")));
    for (missing, grant) in steps {
        let refusal = check_copy(&source, &clock()).await.expect_err("a refusal");
        assert_has(&format!("{refusal:?}"), missing);
        server.execute(&format!("grant {grant} to few@'127.0.0.1'"));
    }
    check_copy(&source, &clock()).await.expect("all privileges");
    Runner::streaming(&source).await;
}

#[tokio::test]
async fn only_a_server_that_the_guard_allows_and_that_speaks_the_protocol_is_used() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let mut server = Server {
        host: "127.0.0.1".to_owned(),
        port: listener.local_addr().expect("an address").port(),
        user: "cdc".to_owned(),
        password: None,
        tls: connect::Tls::default(),
        guard: connect::AddressFilter::default(),
    };
    let clock = clock();
    let answer = async {
        let (mut client, _) = listener.accept().await.expect("a client");
        client
            .write_all(b"\x03\0\0\0abc")
            .await
            .expect("a client that reads");
    };
    let (refusal, ()) = tokio::join!(try_login(&server, &clock), answer);
    assert_eq!(refusal.expect_err("a refusal").kind, Transient);

    server.guard.own.push((server.host.clone(), server.port));
    let refusal = try_login(&server, &clock).await.expect_err("a refusal");
    let forbidden = server
        .guard
        .addresses(&server.host, server.port)
        .await
        .expect_err("a node's address");
    assert_eq!(refusal, forbidden.into());
    assert!(futures::FutureExt::now_or_never(listener.accept()).is_none());
}
