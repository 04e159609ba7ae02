//! Peers that violate the protocol.

use super::*;
use crate::logged::{self, until_logged};
use crate::quic::frame::Frame;
use crate::quic::hello::{CLOSED_MALFORMED, CLOSED_REJECTED, Hello};
use bytes::BytesMut;
use host::Rng;
use host::sim::SimRng;
use quinn::{Connection, ConnectionError, RecvStream, SendStream};

/// A client with node 1's credentials that sends arbitrary bytes.
struct Raw {
    _endpoint: Endpoint,
    connection: Connection,
    send: SendStream,
    recv: RecvStream,
}

impl Raw {
    async fn connect(config: &QuicConfig, to: &QuicTransport) -> Raw {
        let tls = tls::client_config(&config.credentials, &Arc::default()).unwrap();
        let endpoint = Endpoint::client(config.bind).unwrap();
        let client = ClientConfig::new(Arc::new(tls));
        let connecting = endpoint.connect_with(client, to.local_address(), "x");
        let connection = connecting.unwrap().await.unwrap();
        let (send, recv) = connection.open_bi().await.unwrap();
        Raw {
            _endpoint: endpoint,
            connection,
            send,
            recv,
        }
    }

    /// A client that has done the handshake.
    async fn greeted(config: &QuicConfig, to: &QuicTransport, lane: Lane) -> Raw {
        let mut raw = Raw::connect(config, to).await;
        let hello = Hello {
            version: config.versions.spoken(),
            identity: config.identity,
            lane,
        };
        raw.send.write_all(&hello.encode()).await.unwrap();
        hello::read(&mut raw.recv, &config.versions).await.unwrap();
        raw
    }

    async fn close_code(&self) -> (u64, String) {
        let closed = tokio::time::timeout(PATIENCE, self.connection.closed()).await;
        match closed.expect("closed") {
            ConnectionError::ApplicationClosed(close) => {
                let reason = String::from_utf8_lossy(&close.reason).into_owned();
                (close.error_code.into_inner(), reason)
            }
            other => panic!("{other:?}"),
        }
    }
}

fn bytes(frame: Frame) -> Vec<u8> {
    let mut out = BytesMut::new();
    frame.encode(&mut out);
    out.to_vec()
}

#[tokio::test(flavor = "multi_thread")]
async fn breaches_of_the_protocol_end_the_connection_and_nothing_else() {
    logged::listen();
    let world = World::new(1);
    let two = world.start(2);
    let three = world.start(3);
    introduce(&three, &two);
    let config = world.config(1);
    let oversized = vec![0xff, 0xff, 0xff, 0x00, 1, 2, 3];
    let unknown = vec![1, 0, 0, 0, 77];
    let misplaced = bytes(Frame::Answer {
        id: 1,
        body: Bytes::new(),
    });
    let short = vec![2, 0, 0, 0, 1, 1];
    for (frame, reason) in [
        (oversized, "longer than"),
        (unknown, "unknown tag 77"),
        (misplaced, "unexpected frame: answer"),
        (short, "ends inside its fields"),
    ] {
        let mut raw = Raw::greeted(&config, &two, Lane::Control).await;
        raw.send.write_all(&frame).await.unwrap();
        let (code, text) = raw.close_code().await;
        assert_eq!(code, CLOSED_MALFORMED.into_inner());
        assert!(text.contains(reason), "{text}");
        until_logged(&["a peer violates the mesh protocol", reason]).await;
        assert!(echo(&three, NodeId(2), Lane::Control).await.is_ok());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_frames_and_streams_are_checked_too() {
    logged::listen();
    let world = World::new(1);
    let mut config = world.config(2);
    config.limits.message_bytes_max = 100_000;
    let two = start(config);
    let config = world.config(1);
    let claim = |length: u32| {
        let mut frame = length.to_le_bytes().to_vec();
        frame.extend([1; 100]);
        frame
    };
    // A length above the limit; more bytes than the length says; fewer; and a frame without end.
    let endless = vec![0; 200_000];
    for frame in [claim(1 << 30), claim(50), claim(101), endless] {
        let raw = Raw::greeted(&config, &two, Lane::Bulk).await;
        let mut alone = raw.connection.open_uni().await.unwrap();
        // The peer may stop the stream before all is written.
        let _ = alone.write_all(&frame).await;
        let _ = alone.finish();
        let (code, text) = raw.close_code().await;
        assert_eq!(code, CLOSED_MALFORMED.into_inner(), "{text}");
        until_logged(&["a peer violates the mesh protocol", &text]).await;
    }
    let item = bytes(Frame::Item { body: Bytes::new() });
    let mut cut = bytes(Frame::Open {
        kind: Kind(1),
        body: Bytes::from_static(b"body"),
    });
    cut.pop();
    for opening in [item, cut] {
        let raw = Raw::greeted(&config, &two, Lane::Bulk).await;
        let (mut send, _recv) = raw.connection.open_bi().await.unwrap();
        send.write_all(&opening).await.unwrap();
        send.finish().unwrap();
        let (code, text) = raw.close_code().await;
        assert_eq!(code, CLOSED_MALFORMED.into_inner(), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn noise_after_the_hello_never_harms_the_node() {
    let world = World::new(1);
    let two = world.start(2);
    let config = world.config(1);
    let rng = SimRng::new(7);
    for _ in 0..30 {
        let mut raw = Raw::greeted(&config, &two, Lane::Peek).await;
        let mut noise = vec![0; 1 + rng.below(3000) as usize];
        rng.fill(&mut noise);
        noise[3] = 0;
        noise[2] = 0;
        let _ = raw.send.write_all(&noise).await;
        let _ = raw.send.finish();
        // Whatever the node took it for: a call, a violation, or half a frame.
        raw.connection.close(0u32.into(), b"");
    }
    let three = world.start(3);
    introduce(&three, &two);
    assert!(echo(&three, NodeId(2), Lane::Peek).await.is_ok());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hello_that_is_none_is_answered_in_words() {
    let world = World::new(1);
    let two = world.start(2);
    let config = world.config(1);
    let hello = Hello {
        version: 999,
        identity: config.identity,
        lane: Lane::Raft,
    };
    let liar = Hello {
        version: config.versions.spoken(),
        identity: world.config(5).identity,
        lane: Lane::Raft,
    };
    let mut lane = Hello { ..liar }.encode().to_vec();
    *lane.last_mut().unwrap() = 9;
    for (said, reason) in [
        (
            b"GET / HTTP/1.1\r\n\r\n".to_vec(),
            "the peer is not a clusterd node",
        ),
        (hello.encode().to_vec(), "speaks version 999"),
        (liar.encode().to_vec(), "its certificate says"),
        (lane, "cannot be read"),
    ] {
        let mut raw = Raw::connect(&config, &two).await;
        raw.send.write_all(&said).await.unwrap();
        let (code, text) = raw.close_code().await;
        assert_eq!(code, CLOSED_REJECTED.into_inner(), "{text}");
        assert!(text.contains(reason), "{text}");
    }
}

/// A connection without its lane's stream would accept requests for ever and answer none.
#[tokio::test(flavor = "multi_thread")]
async fn whoever_ends_the_stream_of_the_lane_ends_the_connection() {
    let world = World::new(1);
    let two = world.start(2);
    let config = world.config(1);
    for stop in [false, true] {
        let mut raw = Raw::greeted(&config, &two, Lane::Control).await;
        if stop {
            raw.recv.stop(0u32.into()).unwrap();
            let call = Frame::Call {
                id: 1,
                kind: Kind::PING,
                timeout_ms: 1000,
                body: Bytes::new(),
            };
            raw.send.write_all(&bytes(call)).await.unwrap();
        } else {
            raw.send.finish().unwrap()
        }
        let (_, text) = raw.close_code().await;
        assert_eq!(text, "the stream of the lane ended");
    }
}

/// A client without a certificate, which would resume sessions and send early data if it could.
fn nameless(credentials: &Credentials) -> ClientConfig {
    let provider = crate::quic::tls::provider();
    let mut bare = rustls::ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(tls::any_of(credentials))
        .with_no_client_auth();
    bare.alpn_protocols = vec![b"clusterd-mesh".to_vec()];
    bare.enable_early_data = true;
    let crypto = quinn::crypto::rustls::QuicClientConfig::try_from(bare).unwrap();
    ClientConfig::new(Arc::new(crypto))
}

/// Early data can be replayed by whoever has seen it (RFC 8446, section 8): no session is resumed,
/// so there is none.
#[tokio::test(flavor = "multi_thread")]
async fn nobody_can_send_early_data() {
    let world = World::new(1);
    let two = world.start(2);
    let config = world.config(1);
    let mut endpoint = Endpoint::client(config.bind).unwrap();
    endpoint.set_default_client_config(nameless(&config.credentials));
    for _ in 0..2 {
        let connecting = endpoint.connect(two.local_address(), "x").unwrap();
        let Err(connecting) = connecting.into_0rtt() else {
            panic!("early data would be sent");
        };
        // A ticket would have come before the refusal.
        connecting.await.unwrap().closed().await;
    }
}

/// A client without a certificate of the authority is refused before its hello is read.
#[tokio::test(flavor = "multi_thread")]
async fn without_a_certificate_there_is_no_hello() {
    let world = World::new(1);
    let two = world.start(2);
    let config = world.config(1);
    let endpoint = Endpoint::client(config.bind).unwrap();
    let client = nameless(&config.credentials);
    let connecting = endpoint.connect_with(client, two.local_address(), "x");
    let closed = match connecting.unwrap().await {
        Ok(connection) => connection.closed().await,
        Err(error) => error,
    };
    let ConnectionError::ApplicationClosed(close) = closed else {
        panic!("{closed:?}");
    };
    assert_eq!(close.error_code, CLOSED_REJECTED);
    let reason = String::from_utf8_lossy(&close.reason);
    assert!(
        reason.contains("certificate cannot be used: there is none"),
        "{reason}"
    );
}

/// A certificate of the authority is not enough if it is not a node's, but a client's, for example.
#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_for_a_client_is_refused_in_words() {
    let world = World::new(1);
    let two = world.start(2);
    let mut config = world.config(1);
    let key = NodeKey::generate().unwrap();
    let certificate = client_certificate(&world.authority, &key);
    config.credentials = Credentials::new(world.authority.certificate(), &certificate, &key);
    let tls = tls::client_config(&config.credentials, &Arc::default()).unwrap();
    let endpoint = Endpoint::client(config.bind).unwrap();
    let client = ClientConfig::new(Arc::new(tls));
    let connecting = endpoint.connect_with(client, two.local_address(), "x");
    let closed = match connecting.unwrap().await {
        Ok(connection) => connection.closed().await,
        Err(error) => error,
    };
    // Refused by TLS, or by the node with a reason: either way the user learns that the certificate
    // is the problem.
    let heard = match closed {
        ConnectionError::ApplicationClosed(close) => {
            assert_eq!(close.error_code, CLOSED_REJECTED);
            String::from_utf8_lossy(&close.reason).into_owned()
        }
        ConnectionError::ConnectionClosed(close) => close.to_string(),
        other => panic!("{other:?}"),
    };
    assert!(heard.contains("certificate"), "{heard}");
    let log_limit = &two.shared.peers.log_limit;
    until(|| log_limit.has_logged(two.local_address().ip(), "certificate")).await;
    // No node counts as connected.
    assert!(two.stats().is_empty());
}

fn client_certificate(authority: &Authority, key: &NodeKey) -> Vec<u8> {
    let issuer_key = rcgen::KeyPair::from_pem(&authority.key_pem()).unwrap();
    let own = rcgen::KeyPair::from_pem(&key.to_pem()).unwrap();
    let mut issuer = rcgen::CertificateParams::default();
    issuer.distinguished_name.push(
        rcgen::DnType::CommonName,
        "clusterd 00000000000000000000000000000001",
    );
    issuer.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Constrained(0));
    let issuer = rcgen::Issuer::new(issuer, issuer_key);
    let mut params = rcgen::CertificateParams::default();
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth];
    params.signed_by(&own, &issuer).unwrap().der().to_vec()
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_peers_are_bounded_and_do_not_hold_up_others() {
    let world = World::new(1);
    let mut config = world.config(2);
    config.limits.unauthenticated_max = 4;
    let two = start(config);
    let config = world.config(1);
    let mut silent = Vec::new();
    for _ in 0..4 {
        // The last of them have to validate their address, and do.
        silent.push(Raw::connect(&config, &two).await);
    }
    let three = world.start(3);
    introduce(&three, &two);
    assert!(echo(&three, NodeId(2), Lane::Control).await.is_ok());
    let first = tokio::time::timeout(PATIENCE, silent[0].connection.closed()).await;
    assert!(first.is_ok(), "it has lost its place");
    assert!(silent[3].connection.close_reason().is_none());
}
