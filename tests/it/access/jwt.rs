//! Logins by JWT: which tokens are accepted, where keys come from, and what such sessions cannot
//! do.

use std::sync::Arc;

use harness::jwt::{self, base64, claims, encode, signed, signed_with_secret, token};
use harness::live::LiveClient;
use harness::{Sql, sqlstate};
use parking_lot::Mutex;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::clients::live::{code, handshake, subscribed};
use crate::support::node::{Node, all, column, refusal, run};
use crate::support::wait::until;

const ORIGIN: &str = "http://127.0.0.1:1";

async fn start() -> (Node, Sql) {
    let node = Node::start_with(|launch| launch.args(&["--http-origins", ORIGIN]));
    let sql = node.sql_after(&jwt::setup().join(";")).await;
    (node, sql)
}

fn claims_with(name: &str, value: impl Into<Value>) -> Value {
    let mut claims = claims(7);
    claims[name] = value.into();
    claims
}

/// The whole response to a request for the session's role and user.
async fn request(node: &Node, method: &str, headers: &str) -> String {
    let (at, body) = (
        node.server.http_addr(),
        r#"{"query": "select current_user || ' ' || coalesce(user_id(), 0)"}"#,
    );
    let mut stream = TcpStream::connect(at).await.expect("connected");
    let text = format!(
        "{method} /sql HTTP/1.0\r\nHost: {at}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n{headers}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(text.as_bytes()).await.expect("sent");
    let mut response = String::new();
    stream
        .read_to_string(&mut response)
        .await
        .expect("a response");
    response
}

async fn assert_answer(node: &Node, token: &str, expected: &str) {
    let response = request(node, "POST", &format!("Authorization: Bearer {token}")).await;
    assert!(response.contains(expected), "not {expected}: {response}");
}

#[test]
fn only_valid_tokens_log_in() {
    run(async {
        let (node, sql) = start().await;
        all(
            &sql,
            &[
                "create role editor login in role app_user",
                "create role auditor login bypassrls in role app_user",
                "create role stranger login",
                "grant app_user to clusterd",
            ],
        )
        .await;
        for (token, expected) in [
            (token(7), "app_user 7"),
            (
                signed(&claims_with("groups", vec!["0".repeat(36); 200])),
                "app_user 7",
            ),
            (
                signed(&claims_with("aud", json!(["other", "app"]))),
                "app_user 7",
            ),
            (signed(&claims_with("role", "editor")), "editor 7"),
            (signed(&claims_with("role", "auditor")), "does not allow"),
            (signed(&claims_with("role", "stranger")), "does not allow"),
            (signed(&claims_with("role", "clusterd")), "does not allow"),
            (signed(&claims_with("exp", jwt::now() - 5)), "has expired"),
            (signed(&claims_with("exp", "never")), "no exp"),
            (
                signed(&claims_with("nbf", jwt::now() + 600)),
                "not valid yet",
            ),
            (signed(&claims_with("aud", "other")), "issuer and audience"),
            (signed(&claims_with("iss", "other")), "issuer and audience"),
            (
                signed(&claims_with("padding", "x".repeat(30_000))),
                "more than 32768",
            ),
            (signed_with_secret(&claims(7), b"a guess"), "signature"),
            (
                encode(&json!({ "alg": "none" }), &claims(7), |_| vec![]),
                "not a signed",
            ),
            (
                encode(&json!({ "alg": "none" }), &claims(7), |_| vec![0]),
                "signature",
            ),
        ] {
            assert_answer(&node, &token, expected).await;
        }
        let target = node.server.target();
        let session = target
            .connect_as("app_user", Some(&token(8)))
            .await
            .expect("a session");
        assert_eq!(
            column(
                &session,
                "select user_id(), current_setting('request.jwt.claims')::jsonb ->> 'sub'"
            )
            .await,
            "8|8"
        );
        for password in [
            "secret".to_owned(),
            signed(&claims_with("padding", "x".repeat(1 << 20))),
        ] {
            assert!(
                target
                    .connect_as("app_user", Some(&password))
                    .await
                    .is_err()
            );
        }
        // Neither the node's trust nor the role's password replaces a token.
        assert_eq!(
            code(LiveClient::connect(node.server.http_addr(), json!({ "user": "app_user" })).await),
            "28000"
        );
        assert!(
            refusal(&sql, "drop secret signing_key cascade")
                .await
                .starts_with("2BP01")
        );
        all(&sql, &["alter role app_user password 'secret'"]).await;
        assert_eq!(
            code(
                LiveClient::connect(
                    node.server.http_addr(),
                    json!({ "user": "app_user", "password": "secret" })
                )
                .await
            ),
            "28000"
        );
    });
}

/// The tokens were made by another implementation, see `tests/data/jwt/README.md`.
#[test]
fn a_malformed_token_is_not_trusted_once_a_rule_expects_tokens() {
    run(async {
        let (node, sql) = start().await;
        for token in ["undefined", ""] {
            assert_answer(&node, token, "28P01").await;
        }
        all(&sql, &["drop authentication rule 100"]).await;
        assert_answer(&node, "undefined", "clusterd 0").await;
    });
}

#[test]
fn public_keys_verify_only_their_own_algorithm() {
    run(async {
        let (node, sql) = start().await;
        let cases: Vec<Value> =
            serde_json::from_str(include_str!("../../data/jwt/tokens.json")).expect("JSON");
        for case in &cases {
            for key in [
                case["pem"].as_str().expect("text").to_owned(),
                case["jwk"].to_string(),
            ] {
                all(&sql, &[&format!("alter secret signing_key as '{key}'")]).await;
                for other in &cases {
                    assert_answer(
                        &node,
                        other["token"].as_str().expect("text"),
                        if other == case {
                            "app_user 7"
                        } else {
                            "signature"
                        },
                    )
                    .await;
                }
                assert_answer(
                    &node,
                    &signed_with_secret(&claims(7), key.as_bytes()),
                    "signature",
                )
                .await;
            }
        }
        all(&sql, &["alter secret signing_key as 'short'"]).await;
        assert_answer(
            &node,
            &signed_with_secret(&claims(7), b"short"),
            "no usable key",
        )
        .await;
    });
}

#[test]
fn a_public_value_is_refused_as_a_key() {
    run(async {
        let (node, sql) = start().await;
        // The point in this certificate has an unknown format, so it is no key.
        let pem = &include_str!("../../data/certificates/root.crt").replacen("QgAE", "QgAF", 1);
        let x5c: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
        for value in [
            format!("'{pem}'"),
            format!("'{x5c}'"),
            format!("decode('{x5c}', 'base64')"),
            "'https://127.0.0.1:1/realms/app/certs'".to_owned(),
        ] {
            let altered = format!("alter secret signing_key as {value}");
            assert_eq!(sql.state(&altered).await, "22023", "{value}");
            // Connections need such secrets.
            all(&sql, &["begin", &format!("create secret other as {value}")]).await;
            let rule = "create authentication rule 101 for role app_user
                method jwt (issuer 'other', audience 'app', key secret other)";
            assert_eq!(sql.state(rule).await, "22023", "{value}");
            all(&sql, &["rollback"]).await;
        }
        assert_answer(&node, &token(7), "app_user 7").await;
    });
}

fn key(id: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[id; 32]).expect("a key")
}

fn signed_with_key(id: u8, claims: &Value) -> String {
    encode(
        &json!({ "alg": "EdDSA", "kid": id.to_string() }),
        claims,
        |bytes| key(id).sign(bytes).as_ref().to_vec(),
    )
}

/// Answers with a document that is both the configuration and the key set.
async fn answer_as_issuer(client: impl AsyncRead + AsyncWrite + Unpin, url: &str, id: u8) {
    let mut lines = BufReader::new(client).lines();
    while lines
        .next_line()
        .await
        .expect("a line")
        .is_some_and(|line| !line.is_empty())
    {}
    let public = base64(key(id).public_key());
    let keys = [json!({ "kty": "OKP", "crv": "Ed25519", "kid": id.to_string(), "x": public })];
    let body = json!({ "issuer": url, "jwks_uri": format!("{url}/keys"), "keys": keys });
    let client = lines.get_mut();
    client
        .write_all(format!("HTTP/1.0 200 OK\r\n\r\n{body}").as_bytes())
        .await
        .expect("sent");
    client.shutdown().await.expect("closed");
}

#[test]
fn an_issuer_with_https_needs_a_trusted_certificate() {
    run(async {
        let [trusted, other] = [(); 2].map(|()| {
            rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).expect("a certificate")
        });
        let roots = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&roots, trusted.cert.pem()).expect("written");
        let node =
            Node::start_with(|launch| launch.env("SSL_CERT_FILE", &roots.path().to_string_lossy()));
        let sql = node.sql_after(&jwt::setup().join(";")).await;
        for (number, identity, expected) in [(101, trusted, "app_user 7"), (102, other, "57P03")] {
            let config = rustls::ServerConfig::builder_with_provider(Arc::new(
                harness::certificates::crypto_provider(),
            ))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(
                vec![identity.cert.der().clone()],
                identity
                    .signing_key
                    .serialize_der()
                    .try_into()
                    .expect("a key"),
            );
            let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.expect("a server")));
            let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            let url = format!("https://{}", listener.local_addr().expect("an address"));
            let own = url.clone();
            tokio::spawn(async move {
                while let Ok((client, _)) = listener.accept().await {
                    if let Ok(client) = acceptor.accept(client).await {
                        answer_as_issuer(client, &own, 1).await;
                    }
                }
            });
            let rule = format!(
                "create authentication rule {number} for role app_user
                 method jwt (issuer '{url}', audience 'app')"
            );
            all(&sql, &[&rule]).await;
            assert_answer(
                &node,
                &signed_with_key(1, &claims_with("iss", url)),
                expected,
            )
            .await;
        }
    });
}

#[test]
fn keys_of_an_issuer_are_discovered_rotated_and_outlast_an_outage() {
    run(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        // The id of the published key, and the number of requests.
        let published = Arc::new(Mutex::new((1, 0)));
        let (state, own) = (Arc::clone(&published), url.clone());
        let issuer = tokio::spawn(async move {
            loop {
                let (client, _) = listener.accept().await.expect("a client");
                state.lock().1 += 1;
                let id = state.lock().0;
                answer_as_issuer(client, &own, id).await;
            }
        });
        let (node, sql) = start().await;
        let rule = |number, audience| {
            format!(
                "create authentication rule {number} for role app_user method jwt (issuer '{url}', audience '{audience}')"
            )
        };
        let mut claims = claims_with("iss", url.as_str());
        all(&sql, &[&rule(101, "app")]).await;
        assert_answer(&node, &signed_with_key(1, &claims), "app_user 7").await;
        assert_answer(
            &node,
            &signed_with_secret(&claims, key(1).public_key().as_ref()),
            "signature",
        )
        .await;
        published.lock().0 = 2;
        assert_answer(&node, &signed_with_key(2, &claims), "app_user 7").await;
        for id in [1, 3, 4] {
            assert_answer(&node, &signed_with_key(id, &claims), "signature").await;
        }
        assert_eq!(
            published.lock().1,
            4,
            "two fetches of configuration and keys"
        );
        issuer.abort();
        assert!(issuer.await.is_err());
        assert_answer(&node, &signed_with_key(2, &claims), "app_user 7").await;
        all(&sql, &[&rule(102, "new")]).await;
        claims["aud"] = "new".into();
        assert_answer(&node, &signed_with_key(2, &claims), "57P03").await;
    });
}

#[test]
fn a_session_cannot_change_its_identity_or_reach_the_others() {
    run(async {
        let (node, sql) = start().await;
        all(&sql, &["create role other", "grant other to app_user"]).await;
        let target = node.server.target();
        let connect = async |user| {
            target
                .connect_as("app_user", Some(&token(user)))
                .await
                .expect("a session")
        };
        let (session, other) = (connect(7).await, connect(8).await);
        let cancel = format!(
            "select pg_terminate_backend({})",
            column(&other, "select pg_backend_pid()").await
        );
        for statement in [
            "set request.jwt.claims = '{}'",
            "select set_config('request.jwt.claim.sub', '8', false)",
            "select set_config('REQUEST.jwt.claims', x, true) from (values ('{}')) v (x)",
            "set clusterd.claims = '{}'",
            "set role other",
            "set statement_timeout = 0",
            "set clusterd.memory_limit = 0",
            "alter role app_user password 'mine'",
            "create access token mine",
            "create temp table t (a int)",
            "do $$ begin alter role app_user set search_path = 'x'; end $$",
            "listen news",
            "select pg_notify('news', '')",
            "select pg_advisory_lock(1)",
            &cancel,
        ] {
            assert_eq!(session.state(statement).await, "42501", "{statement}");
        }
        all(
            &session,
            &[
                "set statement_timeout = '9s'",
                "set timezone = 'Europe/Paris'",
                "reset request.jwt.claims",
                "reset all",
                "discard all",
            ],
        )
        .await;
        assert_eq!(column(&session, "select user_id(), (select count(*) from pg_stat_activity), (select count(*) from pg_stat_statements)").await, "7|1|0");
        let mut config = target.config();
        config
            .user("app_user")
            .password(token(7))
            .options("-c request.jwt.claim.sub=8");
        assert_eq!(
            Sql::connect(&config, tokio_postgres::NoTls)
                .await
                .err()
                .as_ref()
                .map(sqlstate)
                .as_deref(),
            Some("42501")
        );
        all(&sql, &["drop authentication rule 100"]).await;
        until("the session ends", async || session.is_closed()).await;
    });
}

#[test]
fn a_socket_renews_its_token_and_ends_with_it() {
    run(async {
        let (node, _sql) = start().await;
        let at = node.server.http_addr();
        let mut client = subscribed(
            at,
            json!({ "token": token(7) }),
            &["select user_id()", "select 1"],
            json!([]),
        )
        .await;
        for (token, starts, user) in [(signed(&claims_with("iat", 1)), 0, "7"), (token(8), 1, "8")]
        {
            client
                .send(json!({ "type": "auth", "token": token }))
                .await
                .expect("sent");
            assert_eq!(client.sync().await.expect("progress").starts.len(), starts);
            assert_eq!(client.rows(0).line(), user);
        }
        // The resume token of one user does not fit the rows of another.
        client
            .reconnect(at, json!({ "token": token(9) }))
            .await
            .expect("a socket");
        assert!(!client.sync().await.expect("progress").starts[0]);
        assert_eq!(client.rows(0).line(), "9");
        client
            .send(json!({ "type": "auth", "token": signed(&claims_with("exp", jwt::now() + 4)) }))
            .await
            .expect("sent");
        let end = loop {
            if let ended @ Err(_) = client.progress().await {
                break ended;
            }
        };
        assert_eq!(code(end), "28000");
    });
}

#[test]
fn pages_of_other_origins_must_be_listed_and_have_a_token() {
    run(async {
        let (node, sql) = start().await;
        let (at, allowed) = (
            node.server.http_addr(),
            format!("access-control-allow-origin: {ORIGIN}"),
        );
        let with_token = format!("Origin: {ORIGIN}\r\nAuthorization: Bearer {}", token(7));
        for (method, headers, expected) in [
            ("OPTIONS", &format!("Origin: {ORIGIN}"), "204 No Content"),
            ("POST", &format!("Origin: {ORIGIN}"), "needs a token"),
            ("POST", &with_token, "app_user 7"),
        ] {
            let response = request(&node, method, headers).await;
            assert!(
                response.contains(expected) && response.contains(&allowed),
                "{response}"
            );
        }
        assert!(
            !request(&node, "OPTIONS", "Origin: http://127.0.0.1:2")
                .await
                .contains("access-control")
        );
        assert!(
            handshake(at, "/live", &[("origin", "http://127.0.0.1:2")])
                .await
                .is_err()
        );
        let open = async |auth| {
            LiveClient::over(handshake(at, "/live", &[("origin", ORIGIN)]).await?, auth).await
        };
        assert_eq!(code(open(json!({})).await), "28P01");
        open(json!({ "token": token(7) })).await.expect("a socket");
        // Without a rule, a token that a proxy passes on is ignored, but that gives a page no
        // trust.
        all(&sql, &["drop authentication rule 100"]).await;
        assert_answer(&node, &token(7), "clusterd 0").await;
        assert!(request(&node, "POST", &with_token).await.contains("28P01"));
        assert_eq!(code(open(json!({ "token": token(7) })).await), "28P01");
    });
}
