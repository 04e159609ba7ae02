//! Schemas from a registry.

use std::time::Duration;

use catalog::topic::{Envelope, SinkFormat};
use connect::{AddressFilter, FailureKind, Tls};
use formats::Registered;
use harness::registry::Registry as Server;
use kafka::{Registry, Sink, Table};
use tokio::net::{TcpListener, TcpStream};

use crate::access::Authority;
use crate::cluster::{Mock, tansu};
use crate::sink::Scene;
use crate::source::{A, ERRORS, database, gets, rows, source, table};
use crate::{Runner, assert_has};

fn client(url: String) -> Registry {
    Registry {
        url,
        login: None,
        tls: Tls::default(),
        guard: AddressFilter::default(),
    }
}

async fn refused(registry: &Registry, kind: FailureKind, part: &str) {
    let failure = registry.latest("s").await.expect_err(part);
    assert_has(&failure.message, part);
    assert_eq!(failure.kind, kind, "{failure:?}");
    assert!(!format!("{failure:?}").contains("secret"), "{failure:?}");
}

#[tokio::test]
async fn references_come_once_and_before_those_that_use_them() {
    let server = Server::start();
    // The first one closes a cycle.
    server.register_with("base", "PROTOBUF", "b", &[("left.proto", "left", 1)]);
    server.register("base", "PROTOBUF", "newer");
    let base = ("base.proto", "base", 1);
    server.register_with("left", "PROTOBUF", "l", &[base]);
    server.register_with("right", "PROTOBUF", "r", &[base]);
    let both = [("left.proto", "left", 1), ("right.proto", "right", 1)];
    server.register("s", "PROTOBUF", "older");
    server.register_with("s", "PROTOBUF", "top", &both);
    let references = [
        ("base.proto", "b"),
        ("left.proto", "l"),
        ("right.proto", "r"),
    ];
    let wanted = Registered {
        text: "top".to_owned(),
        references: (references.map(|(name, text)| (name.to_owned(), text.to_owned()))).into(),
    };
    assert_eq!(client(server.url()).latest("s").await, Ok(wanted));
}

#[tokio::test]
async fn bad_answers_and_settings_are_named() {
    let server = Server::start();
    let mut registry = client(server.url());
    refused(&registry, FailureKind::Final, "no subject \"s\"").await;
    server.require_authorization("Basic dXNlcjpzZWNyZXQ=");
    registry.login = Some(("user".to_owned(), "other secret".to_owned()));
    refused(&registry, FailureKind::Transient, "401").await;
    assert!(registry.try_login().await.is_err());
    registry.login = Some(("user".to_owned(), "secret".to_owned()));
    assert_eq!(registry.try_login().await, Ok(()));

    let huge = " ".repeat(9 << 20);
    for (status, body, kind, part) in [
        (404, "<html>", FailureKind::Transient, "404"),
        (302, "", FailureKind::Transient, "302"),
        (200, "<html>", FailureKind::Transient, "not that of a"),
        (200, &huge, FailureKind::TooLarge, "8 MiB"),
    ] {
        server.force_answer(Some((status, body)));
        refused(&registry, kind, part).await;
    }
    for start in ["ftp://", "http://user:secret@", ""] {
        let other = client(server.url().replace("http://", start));
        refused(&other, FailureKind::Final, "not valid").await;
    }
    let url = server.url();
    let (_, port) = url.rsplit_once(':').expect("a port");
    registry.guard.own = vec![("127.0.0.1".to_owned(), port.parse().expect("a port"))];
    let failure = registry.try_login().await.expect_err("a refusal");
    assert_has(&failure.hint.expect("a hint"), "are refused");
}

#[tokio::test]
async fn a_registry_has_to_prove_its_name() {
    let (server, authority) = (Server::start(), Authority::new());
    let behind = |name| {
        let (tls, address) = (authority.server(name), server.url().replace("http://", ""));
        async move {
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let url = format!("https://{}", listener.local_addr().expect("an address"));
            tokio::spawn(async move {
                while let Ok((client, _)) = listener.accept().await {
                    let Ok(mut client) = tls.accept(client).await else {
                        continue;
                    };
                    let mut server = TcpStream::connect(&address).await.expect("a registry");
                    drop(tokio::io::copy_bidirectional(&mut client, &mut server).await);
                }
            });
            url
        }
    };
    let with = |url: &String, tls| Registry {
        tls,
        ..client(url.clone())
    };
    let (right, wrong) = (behind("127.0.0.1").await, behind("other.invalid").await);
    assert_eq!(with(&right, authority.client()).try_login().await, Ok(()));
    let by_the_system = Tls {
        root_certificates: None,
        ..authority.client()
    };
    for registry in [
        with(&wrong, authority.client()),
        with(&right, by_the_system),
    ] {
        refused(&registry, FailureKind::Transient, "certificate").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn avro_goes_from_a_sink_to_a_source_and_waits_for_the_registry() {
    let (server, (_broker, clients)) = (Server::start(), tansu());
    let registry = || Some(client(server.url()));
    let scene = Scene::new(clients);
    let avro_sink = || {
        let mut sink = Sink {
            registry: registry(),
            ..scene.sink()
        };
        sink.encoding.format = SinkFormat::Avro;
        sink
    };
    server.force_answer(Some((409, r#"{"message":"incompatible"}"#)));
    let sink = scene.run(avro_sink());
    sink.fails_with("incompatible", "compatibility level").await;
    server.force_answer(None);
    scene.history.change(&[(1, "a", 1), (2, "b", 1)]);
    scene
        .history
        .change(&[(1, "a", -1), (2, "b", -1), (2, "c", 1)]);
    let sink = scene.run(avro_sink());
    scene.settles(&sink).await;
    scene.clients.write("t", 0, [b"\0\0\0\0\x63"]);

    let mut formats = vec![];
    for subject in ["t-key", "t-value"] {
        let schema = client(server.url()).latest(subject).await.expect(subject);
        formats.push(formats::avro_format(&schema, true).expect("a format"));
    }
    let mut table = Table {
        key_registry: registry(),
        value_registry: registry(),
        errors_into: Some(ERRORS),
        ..table(formats.remove(1), Envelope::Upsert, &[])
    };
    table.decoding.key = formats.pop();
    let source = source(&scene.clients.address, [(A, table)]);
    let database = database(&source);
    server.force_answer(Some((503, "")));
    let runner = Runner::start(source, database.access());
    runner.stalled_with("503").await;
    assert_eq!(rows(&database, ERRORS), [""; 0]);
    server.force_answer(None);
    gets(&runner, &database, A, &["2|c"]).await;
    let has_error = || !rows(&database, ERRORS).is_empty();
    runner.awaits(database.until(has_error)).await;
    let errors = rows(&database, ERRORS);
    assert_eq!(errors.len(), 1);
    assert_has(&errors[0], "the schema registry has no schema 99");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_may_take_longer_than_a_survey() {
    let (server, (mock, clients)) = (Server::start(), Mock::start());
    server.register("t-value", "AVRO", "\"int\"");
    let registry = client(server.url());
    let schema = registry.latest("t-value").await.expect("a schema");
    let format = formats::avro_format(&schema, true).expect("a format");
    let table = Table {
        value_registry: Some(registry),
        ..table(format, Envelope::None, &[])
    };
    mock.create("t", 1);
    clients.write("t", 0, [b"\0\0\0\0\x01\x0e"]);
    server.delay_answers(Duration::from_millis(2500));
    let source = source(&clients.address, [(A, table)]);
    let database = database(&source);
    let runner = Runner::start(source, database.access());
    gets(&runner, &database, A, &["7"]).await;
}
