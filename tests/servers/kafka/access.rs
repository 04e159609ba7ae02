//! Logins, TLS and the guard.

use std::sync::Arc;

use connect::{AddressFilter, FailureKind, Tls};
use harness::kafka::Broker;
use kafka::{Brokers, Sasl, Source};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rdkafka::types::RDKafkaApiKey as Api;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use tokio_rustls::TlsAcceptor;

use crate::cluster::{Clients, fronted, tansu};
use crate::front::{Demands, Front};
use crate::sink::Scene;
use crate::source::{A, database, gets, source, text};
use crate::{Runner, assert_has, plain};

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: Vec<u8>,
}

impl Authority {
    pub fn new() -> Authority {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pem = params.self_signed(&key).expect("a certificate").pem();
        Authority {
            issuer: Issuer::new(params, key),
            pem: pem.into_bytes(),
        }
    }

    /// A certificate and its key.
    fn issue(&self, name: &str) -> (Vec<u8>, Vec<u8>) {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new([name.to_owned()]).expect("a name");
        params.distinguished_name.push(DnType::CommonName, name);
        let certificate = params.signed_by(&key, &self.issuer).expect("signed");
        (certificate.pem().into(), key.serialize_pem().into())
    }

    /// A server that demands certificates of its clients.
    pub fn server(&self, name: &str) -> TlsAcceptor {
        let parse = |pem: &[u8]| CertificateDer::from_pem_slice(pem).expect("a certificate");
        let provider = Arc::new(harness::certificates::crypto_provider());
        let mut roots = rustls::RootCertStore::empty();
        roots.add(parse(&self.pem)).expect("a root");
        let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        let (certificate, key) = self.issue(name);
        let key = PrivateKeyDer::from_pem_slice(&key).expect("a key");
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_client_cert_verifier(clients.build().expect("a verifier"))
            .with_single_cert(vec![parse(&certificate)], key);
        Arc::new(config.expect("settings")).into()
    }

    pub fn client(&self) -> Tls {
        let (certificate, key) = self.issue("client");
        Tls {
            root_certificates: Some(self.pem.clone()),
            client_certificate: Some(certificate),
            client_key: Some(key),
            ..Tls::default()
        }
    }
}

fn sasl(mechanism: &str, password: &str) -> Option<Sasl> {
    Some(Sasl {
        mechanism: mechanism.to_owned(),
        username: "user".to_owned(),
        password: password.to_owned(),
    })
}

async fn refused(brokers: Brokers, kind: FailureKind, part: &str) {
    let failure = brokers.try_login().await.expect_err(part);
    assert_has(&failure.message, part);
    assert_eq!(failure.kind, kind, "{failure:?}");
    assert!(!format!("{failure:?}").contains("secret"), "{failure:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn asking_for_a_topic_does_not_create_it() {
    let (_broker, clients) = tansu();
    let brokers = plain(&clients.address);
    assert_eq!(brokers.try_login().await, Ok(()));
    let missing = brokers.partitions("t").await.expect_err("no topic");
    assert_eq!(missing.message, "topic \"t\" does not exist");
    clients.create("t", 3).await;
    assert_eq!(brokers.partitions("t").await, Ok(3));
    for name in ["", "^t.*", "a\0b"] {
        let failure = brokers.partitions(name).await.expect_err(name);
        assert_eq!(failure.kind, FailureKind::Final);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_and_a_source_work_with_tls_and_a_password() {
    let authority = Authority::new();
    let (broker, front) = fronted(Demands {
        tls: Some(authority.server("127.0.0.1")),
        login: Some(("PLAIN", "user", "secret")),
    });
    let with = |password| Brokers {
        tls: Some(authority.client()),
        sasl: sasl("plain", password),
        ..plain(&front.address())
    };
    let scene = Scene::new(Clients::new(&broker.address()));
    scene.history.change(&[(1, "a", 1)]);
    let sink = scene.run(kafka::Sink {
        brokers: with("secret"),
        ..scene.sink()
    });
    scene.settles(&sink).await;

    let reading = |password| Source {
        brokers: with(password),
        ..source("", [(A, text())])
    };
    let database = database(&reading(""));
    let wrong = Runner::start(reading("other secret"), database.access());
    let status = wrong.stalled_with("wrong password").await;
    assert_has(&status.hint.expect("a hint"), "SASL PASSWORD");
    wrong.kill().await;
    let runner = Runner::start(reading("secret"), database.access());
    gets(&runner, &database, A, &[r#"{"id":1,"name":"a"}"#]).await;

    let scram = Brokers {
        sasl: sasl("SCRAM-SHA-512", "secret"),
        ..with("")
    };
    refused(scram, FailureKind::Transient, "supported mechanisms: PLAIN").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_has_to_prove_its_name() {
    let authority = Authority::new();
    let (broker, front) = fronted(Demands {
        tls: Some(authority.server("127.0.0.1")),
        login: None,
    });
    let impostor = Front::bind();
    let tls = Some(authority.server("elsewhere.invalid"));
    impostor.serve(broker.address(), Demands { tls, login: None });
    let with = |front: &Front, tls| Brokers {
        tls: Some(tls),
        ..plain(&front.address())
    };
    assert_eq!(with(&front, authority.client()).try_login().await, Ok(()));
    let by_the_system = Tls {
        root_certificates: None,
        ..authority.client()
    };
    let anonymous = Tls {
        client_certificate: None,
        client_key: None,
        ..authority.client()
    };
    let passing = |brokers, part| refused(brokers, FailureKind::Transient, part);
    tokio::join!(
        passing(with(&impostor, authority.client()), "verify failed"),
        passing(with(&front, Authority::new().client()), "verify failed"),
        passing(with(&front, by_the_system), "verify failed"),
        passing(with(&front, anonymous), "cannot log in"),
        passing(plain(&front.address()), "cannot log in"),
    );
}

/// The relay of a consumer does its own TLS. The other clients stay connected, so only it sees the
/// new certificate.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_has_to_prove_its_name_to_a_consumer() {
    let authority = Authority::new();
    for (impostor, why) in [
        (authority.server("elsewhere.invalid"), "IP address mismatch"),
        (Authority::new().server("127.0.0.1"), "certificate"),
    ] {
        let (broker, front) = fronted(Demands {
            tls: Some(authority.server("127.0.0.1")),
            login: None,
        });
        let brokers = || Brokers {
            tls: Some(authority.client()),
            ..plain(&front.address())
        };
        let scene = Scene::new(Clients::new(&broker.address()));
        scene.history.change(&[(1, "a", 1)]);
        let sink = scene.run(kafka::Sink {
            brokers: brokers(),
            ..scene.sink()
        });
        scene.settles(&sink).await;
        sink.kill().await;
        let source = Source {
            brokers: brokers(),
            ..source("", [(A, text())])
        };
        let database = database(&source);
        let runner = Runner::start(source, database.access());
        gets(&runner, &database, A, &[r#"{"id":1,"name":"a"}"#]).await;
        let held = runner.awaits(front.trap(Api::Fetch, 0, false)).await;
        front.replace_tls(impostor);
        drop(held);
        let status = runner
            .stalled_with("failed: certificate verify failed")
            .await;
        assert_has(&status.error.expect("an error"), why);
    }
}

/// The front checks the password: a tansu that demands logins has no first user.
#[tokio::test(flavor = "multi_thread")]
async fn a_sink_and_a_source_log_in_by_scram() {
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let (broker, front) = fronted(Demands {
            tls: None,
            login: Some((mechanism, "user", "secret")),
        });
        let with = |password| Brokers {
            sasl: sasl(mechanism, password),
            ..plain(&front.address())
        };
        let scene = Scene::new(Clients::new(&broker.address()));
        scene.history.change(&[(1, "a", 1)]);
        let sink = scene.run(kafka::Sink {
            brokers: with("secret"),
            ..scene.sink()
        });
        scene.settles(&sink).await;
        let source = Source {
            brokers: with("secret"),
            ..source("", [(A, text())])
        };
        let database = database(&source);
        let runner = Runner::start(source, database.access());
        gets(&runner, &database, A, &[r#"{"id":1,"name":"a"}"#]).await;
        refused(
            with("other secret"),
            FailureKind::Transient,
            "wrong password",
        )
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tansu_refuses_an_unknown_user_of_scram() {
    let broker = Broker::start_with(&["--authentication"], None);
    let brokers = Brokers {
        sasl: sasl("SCRAM-SHA-256", "secret"),
        ..plain(&broker.address())
    };
    refused(brokers, FailureKind::Transient, "SASL").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_guard_refuses_given_and_advertised_addresses() {
    let (broker, node) = fronted(Demands::default());
    let guarded = |address: &str, own: &str| Brokers {
        guard: AddressFilter {
            own: vec![(own.to_owned(), node.socket().port())],
        },
        ..plain(address)
    };
    let kind = connect::Failure::from(connect::Error::ForbiddenAddress {
        host: String::new(),
        address: node.socket(),
    });
    for own in ["127.0.0.1", "localhost"] {
        for address in [node.address(), broker.address()] {
            let failure = guarded(&address, own).partitions("t").await;
            let failure = failure.expect_err("a refusal");
            assert_has(&failure.message, &node.address());
            assert_eq!((&failure.kind, &failure.hint), (&kind.kind, &kind.hint));
        }
    }
    assert_eq!(node.connections(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_settings_are_refused_without_showing_secrets() {
    let unused = Front::bind();
    let good = || plain(&unused.address());
    let (address, port) = (unused.address(), unused.socket().port());
    for address in [
        String::new(),
        format!(":{port}"),
        format!("{address},{address}"),
        format!("ssl://{address}"),
    ] {
        refused(plain(&address), FailureKind::Final, "not the address").await;
    }
    let with = |sasl| Brokers { sasl, ..good() };
    let other = with(sasl("GSSAPI", "secret"));
    refused(other, FailureKind::Unsupported, "not supported").await;
    let zero = with(sasl("PLAIN", "secret\0"));
    refused(zero, FailureKind::Final, "zero byte").await;
    let tls = Some(Tls {
        client_key: Some(b"-----BEGIN secret".to_vec()),
        ..Authority::new().client()
    });
    refused(Brokers { tls, ..good() }, FailureKind::Final, "ssl.key.pem").await;
}
