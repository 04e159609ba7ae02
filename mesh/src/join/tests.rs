//! Join endpoints and their clients, over loopback.

#![allow(
    clippy::disallowed_methods,
    reason = "these run on the real network and the real clock"
)]

use super::frame::{Status, encode};
use super::*;
use crate::ca::{Authority, Credentials, NodeKey};
use crate::logged::{self, until_logged};
use crate::quic::{CLOSED_MALFORMED, CLOSED_REJECTED};
use crate::{EnvironmentId, Identity, NodeName, QuicConfig, QuicTransport, Transport, Versions};
use host::Host;
use quinn::{ConnectionError, Endpoint};
use repr::{Level, NodeId};
use std::net::UdpSocket;
use std::sync::{Arc, Mutex};

const PATIENCE: Duration = Duration::from_secs(20);

fn socket() -> UdpSocket {
    UdpSocket::bind("127.0.0.1:0").unwrap()
}

fn listener(handler: Arc<dyn JoinHandler>) -> (JoinListener, SocketAddr) {
    let socket = socket();
    let address = socket.local_addr().unwrap();
    let key = NodeKey::generate().unwrap();
    let listener = JoinListener::start(socket, &key, &Host::real(), handler);
    (listener.unwrap(), address)
}

/// Echoes a request if it begins with a proof of the secret, and adds a proof of its own.
fn proving(secret: &'static [u8]) -> Arc<dyn JoinHandler> {
    Arc::new(
        move |request: JoinRequest| -> BoxFuture<'static, Result<Bytes, String>> {
            let JoinRequest { binding, body, .. } = request;
            Box::pin(async move {
                let (proof, said) = body.split_first_chunk::<32>().ok_or("too short")?;
                if !binding.verify(secret, Role::Asking, said, proof) {
                    return Err("another secret".to_owned());
                }
                let proof = binding.prove(secret, Role::Answering, said);
                Ok(Bytes::from([&proof[..], said].concat()))
            })
        },
    )
}

fn proven(binding: Binding, secret: &[u8], said: &[u8]) -> Vec<u8> {
    let proof = binding.prove(secret, Role::Asking, said);
    [&proof[..], said].concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn both_sides_prove_the_secret() {
    let (_server, address) = listener(proving(b"one"));
    let (client, _) = listener(proving(b""));
    let connection = client.dial(address).await.unwrap();
    let binding = connection.binding();
    let answer = connection.ask(&proven(binding, b"one", b"hi")).await;
    let answer = answer.unwrap();
    let (proof, said) = answer.split_first_chunk::<32>().unwrap();
    assert!(binding.verify(b"one", Role::Answering, said, proof));
    // Role, statement and secret have to be the same.
    assert!(!binding.verify(b"one", Role::Asking, said, proof));
    assert!(!binding.verify(b"one", Role::Answering, b"ho", proof));
    assert!(!binding.verify(b"two", Role::Answering, said, proof));
    let refused = connection.ask(&proven(binding, b"two", b"hi")).await;
    assert_eq!(
        refused,
        Err(JoinError::Refused("another secret".to_owned()))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_man_in_the_middle_cannot_relay_a_proof() {
    let (_server, address) = listener(proving(b"one"));
    let (out, _) = listener(proving(b""));
    let out = Arc::new(out);
    let heard = Arc::new(Mutex::new(Vec::new()));
    let (to, record) = (address, heard.clone());
    let relay = move |request: JoinRequest| -> BoxFuture<'static, Result<Bytes, String>> {
        let (out, record) = (out.clone(), record.clone());
        Box::pin(async move {
            record.lock().unwrap().push(request.body.clone());
            let connection = out.dial(to).await.map_err(|error| error.to_string())?;
            let passed = connection.ask(&request.body).await;
            passed.map_err(|error| format!("passed on: {error}"))
        })
    };
    let (_middle, middle) = listener(Arc::new(relay));
    let (client, _) = listener(proving(b""));
    let connection = client.dial(middle).await.unwrap();
    let request = proven(connection.binding(), b"one", b"hi");
    let refused = connection.ask(&request).await.unwrap_err();
    assert!(refused.to_string().contains("another secret"), "{refused}");
    // A recorded proof cannot be used again either.
    let recorded = heard.lock().unwrap()[0].clone();
    let connection = client.dial(address).await.unwrap();
    let refused = connection.ask(&recorded).await;
    assert_eq!(
        refused,
        Err(JoinError::Refused("another secret".to_owned()))
    );
}

/// A member of an environment.
fn member() -> (QuicTransport, Authority, NodeName) {
    let name = NodeName {
        environment: EnvironmentId(1),
        node: NodeId(1),
    };
    let authority = Authority::create(name.environment).unwrap();
    let key = NodeKey::generate().unwrap();
    let certificate = authority.issue(name, key.public_key()).unwrap();
    let identity = Identity {
        name,
        generation: crate::Generation::FIRST,
        incarnation: 1,
        process: 1,
    };
    let credentials = Credentials::new(authority.certificate(), &certificate, &key);
    let bind = "127.0.0.1:0".parse().unwrap();
    let config = QuicConfig::new(bind, identity, credentials);
    let transport = QuicTransport::start_on(socket(), config, Host::real());
    (transport.unwrap(), authority, name)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_serves_the_join_endpoint_and_shows_its_certificate() {
    let (member, authority, name) = member();
    let address = member.local_address();
    let (client, _) = listener(proving(b""));
    let connection = client.dial(address).await.unwrap();
    let closed = connection.ask(b"hi").await.unwrap_err();
    assert!(closed.to_string().contains("try again"), "{closed}");
    member.serve_joins(proving(b"one"));
    let connection = client.dial(address).await.unwrap();
    let certificate = connection.certificate().unwrap();
    let certified = crate::ca::verify(&certificate, authority.certificate());
    assert_eq!(certified.unwrap().name, name);
    let binding = connection.binding();
    assert!(
        connection
            .ask(&proven(binding, b"one", b"hi"))
            .await
            .is_ok()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_certificate_shows_its_key() {
    let key = NodeKey::generate().unwrap();
    let socket = socket();
    let address = socket.local_addr().unwrap();
    let host = Host::real();
    let _server = JoinListener::start(socket, &key, &host, proving(b"")).unwrap();
    let (client, _) = listener(proving(b""));
    let certificate = client.dial(address).await.unwrap().certificate().unwrap();
    let shown = webpki::EndEntityCert::try_from(&certificate.as_slice().into())
        .unwrap()
        .subject_public_key_info();
    assert!(shown.ends_with(key.public_key()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_port_is_free_for_the_transport_when_the_listener_has_closed() {
    let (client, _) = listener(proving(b""));
    let socket = socket();
    let address = socket.local_addr().unwrap();
    let key = NodeKey::generate().unwrap();
    let host = Host::real();
    let early = socket.try_clone().unwrap();
    let early = JoinListener::start(early, &key, &host, proving(b"one")).unwrap();
    let before = client.dial(address).await.unwrap();
    early.close().await;
    drop(early);
    let asked = before.ask(b"x").await;
    assert!(matches!(asked, Err(JoinError::Unreachable(_))), "{asked:?}");
    let late = JoinListener::start(socket, &key, &host, proving(b"two")).unwrap();
    let connection = client.dial(address).await.unwrap();
    let binding = connection.binding();
    assert!(
        connection
            .ask(&proven(binding, b"two", b"hi"))
            .await
            .is_ok()
    );
    late.close().await;
}

#[test]
fn a_listener_that_closes_during_the_handshake_is_unreachable() {
    let closed_with = |error_code| {
        JoinError::from(ConnectionError::ConnectionClosed(quinn::ConnectionClose {
            error_code,
            frame_type: None,
            reason: Bytes::new(),
        }))
    };
    let closed = closed_with(quinn::TransportErrorCode::APPLICATION_ERROR);
    assert!(matches!(closed, JoinError::Unreachable(_)), "{closed}");
    let violated = closed_with(quinn::TransportErrorCode::PROTOCOL_VIOLATION);
    assert!(matches!(violated, JoinError::Malformed(_)), "{violated}");
}

#[tokio::test(flavor = "multi_thread")]
async fn another_version_is_refused_in_words_on_both_sides() {
    logged::listen();
    let (_server, address) = listener(proving(b"one"));
    let key = NodeKey::generate().unwrap();
    let old = JoinListener::start_versions(
        socket(),
        &key,
        &Host::real(),
        proving(b""),
        Versions::known(0..=0),
    );
    let old = old.unwrap();
    let connection = old.dial(address).await.unwrap();
    let refused = connection.ask(b"hi").await;
    let Err(JoinError::Refused(reason)) = refused else {
        panic!("{refused:?}");
    };
    assert!(reason.contains("speaks version 0"), "{reason}");
    until_logged(&["a node that wants to join was refused", "speaks version 0"]).await;
}

/// A join endpoint of the release that brought level `release`, in an environment at `level`.
fn listener_of(release: u32, level: u32) -> (JoinListener, SocketAddr) {
    let (socket, key) = (socket(), NodeKey::generate().unwrap());
    let address = socket.local_addr().unwrap();
    let versions = Versions::of_release(release);
    versions.use_level(Level(level));
    let (host, handler) = (Host::real(), proving(b"one"));
    let listener = JoinListener::start_versions(socket, &key, &host, handler, versions);
    (listener.unwrap(), address)
}

/// How often `client` is refused for its version before it gets an answer; `None` if in each
/// version that it knows.
async fn refusals(client: &JoinListener, address: SocketAddr) -> Option<u32> {
    for refusals in 0..=Level::NEWEST.0 {
        let connection = client.dial(address).await.unwrap();
        let request = proven(connection.binding(), b"one", b"hi");
        match connection.ask(&request).await {
            Ok(_) => return Some(refusals),
            Err(JoinError::Refused(reason)) if reason.contains("another version") => {}
            Err(error) => panic!("{error:?}"),
        }
    }
    None
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_of_older_releases_are_asked_in_their_version() {
    let newest = Level::NEWEST.0;
    for release in 0..=newest {
        let (_server, address) = listener_of(release, release);
        let (client, _) = listener_of(newest, 0);
        assert_eq!(refusals(&client, address).await, Some(newest - release));
        assert_eq!(refusals(&client, address).await, Some(0));
        let held = listener_of(newest, 0).0.held_at(Some(Level(release)));
        assert_eq!(refusals(&held, address).await, Some(0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_release_can_join_until_the_level_is_above_its_own() {
    let newest = Level::NEWEST.0;
    for level in 0..=newest {
        let (_server, address) = listener_of(newest, level);
        for release in 0..=newest {
            let (client, _) = listener_of(release, 0);
            let expected = (release >= level).then_some(0);
            assert_eq!(
                refusals(&client, address).await,
                expected,
                "{release} at {level}"
            );
        }
        // A node that is held back knows the newer levels all the same.
        let held = listener_of(newest, 0).0.held_at(Some(Level(0)));
        assert!(refusals(&held, address).await.is_some(), "held, at {level}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reason_that_follows_the_end_of_the_stream_is_reported() {
    let certificate = crate::ca::self_signed(&NodeKey::generate().unwrap()).unwrap();
    let crypto = crate::quic::tls::join_server_config(certificate).unwrap();
    let config = quinn::ServerConfig::with_crypto(Arc::new(crypto));
    let server = Endpoint::server(config, "127.0.0.1:0".parse().unwrap()).unwrap();
    let refuse = async {
        let connection = server.accept().await.unwrap().await.unwrap();
        let (mut send, _recv) = connection.accept_bi().await.unwrap();
        send.finish().unwrap();
        // The client has acknowledged the end of the stream.
        let _ = send.stopped().await;
        connection.close(CLOSED_REJECTED, b"not you");
    };
    let (client, _) = listener(proving(b""));
    let ask = async {
        let connection = client.dial(server.local_addr().unwrap()).await.unwrap();
        connection.ask(b"x").await
    };
    let ((), asked) = tokio::join!(refuse, ask);
    assert!(
        matches!(&asked, Err(JoinError::Refused(reason)) if reason == "not you"),
        "{asked:?}"
    );
}

/// A client that sends arbitrary bytes.
async fn raw(address: SocketAddr) -> (Endpoint, quinn::Connection) {
    let endpoint = Endpoint::client("127.0.0.1:0".parse().unwrap()).unwrap();
    let client = super::dial::client_config().unwrap();
    let connecting = endpoint.connect_with(client, address, "x");
    let connection = connecting.unwrap().await.unwrap();
    (endpoint, connection)
}

async fn close_of(connection: &quinn::Connection) -> (u64, String) {
    let closed = tokio::time::timeout(PATIENCE, connection.closed()).await;
    match closed.expect("closed") {
        ConnectionError::ApplicationClosed(close) => {
            let reason = String::from_utf8_lossy(&close.reason).into_owned();
            (close.error_code.into_inner(), reason)
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_oversized_and_foreign_frames_end_the_connection_only() {
    let (_server, address) = listener(proving(b"one"));
    let version = crate::PROTOCOL_VERSION;
    let good = encode(version, Status::Request, b"0123456789");
    let mut large = good.clone();
    large[11..15].copy_from_slice(&u32::MAX.to_le_bytes());
    let answer = encode(version, Status::Answer, b"");
    let mut status = good.clone();
    status[10] = 9;
    let cases = [
        (good[..good.len() - 1].to_vec(), "ends before it should"),
        (good[..4].to_vec(), "ends before it should"),
        (large, "longer than"),
        (answer, "unknown kind"),
        (status, "unknown kind"),
        (b"GET / HTTP/1.1\r\n\r\n".to_vec(), "no clusterd node"),
        (encode(version + 1, Status::Request, b""), "another version"),
    ];
    for (bytes, words) in cases {
        let (_endpoint, connection) = raw(address).await;
        let (mut send, _recv) = connection.open_bi().await.unwrap();
        send.write_all(&bytes).await.unwrap();
        let _ = send.finish();
        let (code, reason) = close_of(&connection).await;
        let codes = [CLOSED_REJECTED, CLOSED_MALFORMED].map(|code| code.into_inner());
        assert!(codes.contains(&code), "{code}");
        assert!(reason.contains(words), "{reason}");
    }
    let (client, _) = listener(proving(b""));
    let connection = client.dial(address).await.unwrap();
    let request = proven(connection.binding(), b"one", b"hi");
    assert!(connection.ask(&request).await.is_ok());
}

/// Idle connections, more than there are places, do not delay a node that wants to join.
async fn enters_past_idle_ones(address: SocketAddr) {
    let (client, _) = listener(proving(b""));
    let mut idle = Vec::new();
    for _ in 0..UNAUTHENTICATED_MAX + 6 {
        idle.push(client.dial(address).await.unwrap());
    }
    let began = std::time::Instant::now();
    let connection = client.dial(address).await.unwrap();
    let request = proven(connection.binding(), b"one", b"hi");
    let answer = connection.ask(&request).await;
    assert!(answer.is_ok(), "{answer:?}");
    assert!(began.elapsed() < ASK_WITHIN, "{:?}", began.elapsed());
    // The oldest has lost its place.
    let first = &idle[0];
    let request = proven(first.binding(), b"one", b"hi");
    assert!(first.ask(&request).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_strangers_do_not_hold_up_a_founder() {
    let (_server, address) = listener(proving(b"one"));
    enters_past_idle_ones(address).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_strangers_do_not_hold_up_a_newcomer() {
    let (member, ..) = member();
    member.serve_joins(proving(b"one"));
    enters_past_idle_ones(member.local_address()).await;
}

/// Clients that are being served keep their places, and their number is limited.
#[tokio::test(flavor = "multi_thread")]
async fn served_strangers_are_limited() {
    let never = |_: JoinRequest| -> BoxFuture<'static, Result<Bytes, String>> {
        Box::pin(std::future::pending())
    };
    let (_server, address) = listener(Arc::new(never));
    let (client, _) = listener(proving(b""));
    let refused = Arc::new(Mutex::new(None));
    let mut asking = Vec::new();
    for _ in 0..=UNAUTHENTICATED_MAX {
        let connection = client.dial(address).await.unwrap();
        let refused = refused.clone();
        asking.push(tokio::spawn(async move {
            let error = connection.ask(b"hi").await.unwrap_err();
            refused.lock().unwrap().get_or_insert(error);
        }));
    }
    let one_refused = async {
        while refused.lock().unwrap().is_none() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(PATIENCE, one_refused).await.unwrap();
    let reason = refused.lock().unwrap().take().unwrap().to_string();
    assert!(reason.contains("too many"), "{reason}");
    asking.iter().for_each(|task| task.abort());
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_on_one_connection_are_limited() {
    let (_server, address) = listener(proving(b"one"));
    let (client, _) = listener(proving(b""));
    let connection = client.dial(address).await.unwrap();
    let request = proven(connection.binding(), b"one", b"hi");
    for _ in 0..REQUESTS_MAX {
        assert!(connection.ask(&request).await.is_ok());
    }
    let refused = connection.ask(&request).await.unwrap_err();
    assert!(
        refused.to_string().contains("too many requests"),
        "{refused}"
    );
}

/// Nodes without a certificate cannot use the mesh itself.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_certificate_does_not_speak_the_mesh() {
    let (_server, address) = listener(proving(b"one"));
    let (one, ..) = member();
    one.set_peer(NodeId(2), &address.to_string());
    let message = crate::Message::new(protocol::Lane::Control, protocol::Kind::PING, Bytes::new());
    let called = one.call(NodeId(2), message, PATIENCE).await;
    // The node may be about to join an environment, so this is no refusal.
    let why = called.unwrap_err().to_string();
    assert!(why.contains("it is in no environment yet"), "{why}");
}
