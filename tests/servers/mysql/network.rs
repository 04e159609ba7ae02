//! A proxy between a source and its server, which acts at exact moments.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use connect::FailureKind;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};

use crate::*;

const TABLES: &str = "create table t (id int primary key, v text); create table u like t; insert into t values (1, 'a'), (2, 'b'), (3, 'c'), (4, 'd'); insert into u select * from t";

/// Sees the bytes of a connection with this number, in both directions, and may change them. It
/// returns whether they are passed on.
type Tap = Arc<dyn Fn(u32, &mut [u8]) -> bool + Send + Sync>;

/// Leads a source through a proxy. Returns the number of its connections so far.
async fn proxy(source: &mut Source, tap: Tap) -> Arc<AtomicU32> {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = source.server.port;
    source.server.port = listener.local_addr().expect("an address").port();
    let connections = Arc::new(AtomicU32::new(0));
    let counted = connections.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let number = counted.fetch_add(1, Ordering::Relaxed);
            let server = TcpStream::connect(("127.0.0.1", port))
                .await
                .expect("a server");
            let ((from_client, to_client), (from_server, to_server)) =
                (client.into_split(), server.into_split());
            tokio::spawn(forward(from_client, to_server, number, tap.clone()));
            tokio::spawn(forward(from_server, to_client, number, tap.clone()));
        }
    });
    connections
}

async fn forward(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, number: u32, tap: Tap) {
    let mut buffer = vec![0; 1 << 16];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        if tap(number, &mut buffer[..count]) && to.write_all(&buffer[..count]).await.is_err() {
            break;
        }
    }
}

fn find(bytes: &[u8], text: &str) -> Option<usize> {
    bytes
        .windows(text.len())
        .position(|part| part == text.as_bytes())
}

#[tokio::test]
async fn a_connection_that_falls_silent_is_replaced() {
    let server = shared_server();
    let schema = Schema::create(&server, "silent", TABLES);
    let mut source = schema.source().await;
    let silent_below = Arc::new(AtomicU32::new(0));
    let below = silent_below.clone();
    let connections = proxy(
        &mut source,
        Arc::new(move |number, _| number >= below.load(Ordering::Relaxed)),
    )
    .await;
    let (runner, database) = Runner::streaming(&source).await;
    silent_below.store(connections.load(Ordering::Relaxed), Ordering::Relaxed);
    schema.execute("delete from t where id = 1");
    schema.until_equal(&source, &database, "t").await;
    assert!(runner.status.borrow().errors > 0);
}

#[tokio::test]
async fn writes_while_a_snapshot_begins_are_in_the_copy_once() {
    let server = shared_server();
    let schema = Schema::create(&server, "overlay", TABLES);
    let mut source = schema.source().await;
    let (upstream, step) = (server.clone(), Arc::new(AtomicU32::new(0)));
    let reached = step.clone();
    let script = [
        (
            "start transaction",
            "update t set id = 5 where id = 1; insert into t values (6, 'e'); delete from t where id = 2",
        ),
        // The question for the end of the log, after the snapshot has begun.
        (
            if server.is_mysql() {
                " status"
            } else {
                "master status"
            },
            "update t set id = 1, v = 'f' where id = 3; delete from t where id = 6; insert into t values (7, 'g')",
        ),
    ];
    let tap: Tap = Arc::new(move |_, bytes| {
        let next = script.get(step.load(Ordering::Relaxed) as usize);
        if let Some((_, sql)) = next.filter(|(text, _)| find(bytes, text).is_some()) {
            Schema {
                server: &upstream,
                name: "overlay",
            }
            .execute(sql);
            step.fetch_add(1, Ordering::Relaxed);
        }
        true
    });
    proxy(&mut source, tap).await;
    let (runner, database) = Runner::streaming(&source).await;
    assert_eq!(reached.load(Ordering::Relaxed), 2);
    assert_eq!(
        database.text(id_of(&source, "t")),
        schema.rows("select * from t order by id")
    );
    schema.execute("delete from t where id = 7");
    schema.until_equal(&source, &database, "t").await;
    assert_eq!(runner.status.borrow().rows, 9);
}

#[tokio::test]
async fn a_damaged_event_is_not_applied() {
    let server = shared_server();
    let schema = Schema::create(&server, "damaged", TABLES);
    let mut source = schema.source().await;
    let is_done = AtomicBool::new(false);
    let tap: Tap = Arc::new(move |_, bytes| {
        if let Some(at) = find(bytes, "a needle").filter(|_| !is_done.swap(true, Ordering::Relaxed))
        {
            bytes[at] ^= 2;
        }
        true
    });
    proxy(&mut source, tap).await;
    let (runner, database) = Runner::streaming(&source).await;
    schema.execute("update t set v = concat('a nee', 'dle')");
    assert_failure(
        &runner.failure().await,
        FailureKind::Final,
        "an event is damaged",
        "REFRESH",
    );
    assert_eq!(
        database.text(id_of(&source, "t")),
        database.text(id_of(&source, "u"))
    );
}
