//! Unauthenticated clients cannot tell roles apart, and get few login attempts.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use harness::wire::{Raw, cstr, startup};
use harness::{Target, sqlstate};
use tokio::net::TcpSocket;
use tokio_postgres::NoTls;

use crate::support::mesh::{form, sessions};
use crate::support::node::{Node, run};
use crate::support::wait::{said, until};

/// Logs in from this address, and returns the SQLSTATE of the refusal if there is one.
async fn enter_from(source: [u8; 4], at: SocketAddr, password: &str) -> Result<(), String> {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket
        .bind(SocketAddr::from((source, 0)))
        .expect("an address");
    let stream = socket.connect(at).await.expect("a connection");
    let mut config = Target::clusterd(at).config();
    let entered = config.password(password).connect_raw(stream, NoTls).await;
    entered.map(drop).map_err(|error| sqlstate(&error))
}

#[test]
#[cfg(target_os = "linux")]
fn wrong_passwords_slow_down_their_own_address() {
    const BAD: [u8; 4] = [127, 0, 0, 2];
    const GOOD: [u8; 4] = [127, 0, 0, 3];
    run(async {
        let node = Node::start();
        let at = node.server.sql_addr();
        let sql = node.sql().await;
        sql.run("alter role clusterd password 'x'")
            .await
            .expect("a password");
        for _ in 0..11 {
            let refused = enter_from(BAD, at, "wrong").await;
            assert_eq!(refused.err().as_deref(), Some("28P01"));
        }
        let many = (0..20).map(|_| enter_from(BAD, at, "wrong"));
        let many = tokio::spawn(futures::future::join_all(many));
        for _ in 0..20 {
            assert_eq!(enter_from(GOOD, at, "x").await, Ok(()));
        }
        assert!(!many.is_finished(), "they take turns");
        let refused: Vec<_> = many.await.expect("answers");
        let refused: BTreeSet<_> = refused.into_iter().filter_map(Result::err).collect();
        let wanted = ["28P01", "53300"].map(str::to_owned);
        assert_eq!(refused, BTreeSet::from(wanted));
    });
}

#[test]
fn names_of_strangers_neither_fill_nor_forge_the_log() {
    run(async {
        let node = Node::start();
        let sql = node.sql().await;
        sql.run("alter role clusterd password 'x'")
            .await
            .expect("a password");
        let before = node.server.output().len();
        let long = "y".repeat(3_000);
        for number in 0..11 {
            let user = format!("{number}\nERROR forged: {long}");
            let entered = node.server.target().connect_as(&user, Some("x")).await;
            assert!(entered.is_err());
        }
        said(&node.server, "there is no such role");
        let wrong = node.server.target().connect_as("clusterd", Some("y")).await;
        assert!(wrong.is_err());
        until("the lines have come through the pipe", async || {
            let output = node.server.output();
            output[before..].matches("a login failed").count() >= 8
        })
        .await;
        let output = node.server.output();
        let lines: Vec<&str> = output[before..].lines().collect();
        assert!(!lines.iter().any(|line| line.starts_with("ERROR forged")));
        let failed = lines.iter().filter(|line| line.contains("a login failed"));
        let lengths: Vec<usize> = failed.map(|line| line.len()).collect();
        assert_eq!(lengths.len(), 8, "{lines:?}");
        assert!(lengths.iter().all(|length| *length < 400), "{lengths:?}");
    });
}

/// The server's first message of an exchange, without the nonce.
fn salt(at: SocketAddr, user: &str) -> String {
    let mut raw = Raw::open(at).expect("a connection");
    raw.bytes(&startup(&[("user", user), ("database", "clusterd")]))
        .expect("sent");
    assert_eq!(raw.read().expect("mechanisms").body[..4], [0, 0, 0, 10]);
    let first = b"n,,n=,r=nonce";
    let mut body = cstr("SCRAM-SHA-256");
    body.extend((first.len() as u32).to_be_bytes());
    body.extend(first);
    raw.send(b'p', &body).expect("sent");
    let answer = raw.read().expect("an answer").body.split_off(4);
    let answer = String::from_utf8(answer).expect("text");
    let (_nonce, rest) = answer.split_once(',').expect("a salt");
    rest.to_owned()
}

#[test]
fn an_unknown_role_looks_like_a_known_one_at_every_node() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        sql[0]
            .run("create role ann superuser login; alter role clusterd password 'x'")
            .await
            .expect("a password");
        let at: Vec<_> = (0..3).map(|place| mesh.node(place).sql_addr()).collect();
        let mut seen = BTreeSet::new();
        // The second has no password.
        for user in ["clusterd", "ann", "nobody", "somebody"] {
            let salts = [0, 1, 2, 0].map(|place| salt(at[place], user));
            let salts = BTreeSet::from(salts);
            assert_eq!(salts.len(), 1, "{user}: {salts:?}");
            seen.extend(salts);
        }
        assert_eq!(seen.len(), 4);
        let shape = |salt: &String| (salt.len(), salt.ends_with(",i=4096"));
        assert_eq!(seen.iter().map(shape).collect::<BTreeSet<_>>().len(), 1);
        // Without a majority the others may know better.
        mesh.node_mut(1).kill9();
        mesh.node_mut(2).kill9();
        let target = mesh.node(0).target();
        for (user, password, state) in [
            ("clusterd", "x", None),
            ("clusterd", "wrong", Some("57P03")),
            ("nobody", "x", Some("57P03")),
        ] {
            let entered = target.connect_as(user, Some(password)).await;
            let refused = entered.err().map(|error| sqlstate(&error));
            assert_eq!(refused.as_deref(), state, "{user} {password}");
        }
    });
}
