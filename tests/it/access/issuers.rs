//! The tokens and keys of real issuers, and what a proxy in front of a node changes.

use crate::clients::live::{code, handshake};
use crate::support::node::{Node, all, column, refusal, run};
use crate::support::wait::until;
use harness::http::{Response, post, post_as};
use harness::jwt::{self, claims, signed, token};
use harness::live::LiveClient;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

const REFUSED: &str = "28P01";

async fn role_of(node: &Node, token: &str) -> Response {
    let body = json!({ "query": "select current_user" });
    post_as(node.server.http_addr(), "/sql", token, &body)
        .await
        .expect("an answer")
}

fn keys() -> Vec<Value> {
    serde_json::from_str(include_str!("../../data/jwt/algorithms.json")).expect("JSON")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("text")
}

#[test]
fn each_relaxation_is_an_option_of_its_rule() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(&jwt::setup().join(";")).await;
        all(
            &sql,
            &[
                "create role authenticated nologin",
                "create role editor login in role app_user",
            ],
        )
        .await;
        for (number, role, options) in [
            (
                1,
                "app_user",
                "issuer 'cognito', audience none, require claim ('client_id', 'web', 'phone'), require claim ('token_use', 'access')",
            ),
            (
                2,
                "authenticated",
                "issuer 'supabase', audience 'app', allow nologin",
            ),
            (3, "authenticated", "issuer 'strict', audience 'app'"),
            (
                4,
                "app_user",
                "issuer 'own', audience 'app', role claim none",
            ),
            (
                5,
                "app_user",
                "issuer 'named', audience 'app', role claim 'db_role'",
            ),
        ] {
            let rule = format!(
                "create authentication rule {number} for role {role} method jwt ({options}, key secret signing_key)"
            );
            all(&sql, &[&rule]).await;
        }
        let logout = json!({ "http://schemas.openid.net/event/backchannel-logout": {} });
        for (mut claims, expected) in [
            (
                json!({ "iss": "cognito", "client_id": "phone", "token_use": "access" }),
                "app_user",
            ),
            (
                json!({ "iss": "cognito", "client_id": "other", "token_use": "access" }),
                REFUSED,
            ),
            (json!({ "iss": "cognito", "client_id": "web" }), REFUSED),
            (
                json!({ "iss": "cognito", "client_id": "web", "token_use": "access", "aud": "other" }),
                REFUSED,
            ),
            (json!({ "iss": "tests" }), REFUSED),
            (
                json!({ "iss": "supabase", "aud": "app", "role": "authenticated" }),
                "authenticated",
            ),
            (
                json!({ "iss": "strict", "aud": "app", "role": "authenticated" }),
                "28000",
            ),
            (
                json!({ "iss": "own", "aud": "app", "role": "editor" }),
                "app_user",
            ),
            (
                json!({ "iss": "named", "aud": "app", "role": "admin", "db_role": "editor" }),
                "editor",
            ),
            (
                json!({ "iss": "named", "aud": "app", "db_role": "clusterd" }),
                REFUSED,
            ),
            (
                json!({ "iss": "tests", "aud": "app", "events": logout }),
                REFUSED,
            ),
        ] {
            claims["exp"] = (jwt::now() + 600).into();
            assert_eq!(
                role_of(&node, &signed(&claims)).await.shown(),
                expected,
                "{claims}"
            );
        }
        assert_eq!(
            column(
                &sql,
                "select options from pg_hba_file_rules where line_number = 2"
            )
            .await,
            "{issuer=supabase,audience=app,key=signing_key,allow_nologin=1}"
        );
        for (options, expected) in [
            ("", "22023"),
            (", audience none", "22023"),
            (", audience none, require claim ('client_id')", "22023"),
            (", audience 'a', functions in (public)", "22023"),
            (", audience 'a', max requests -1", "22023"),
            (", audience 'a', role claim none, role claim 'r'", "22023"),
        ] {
            let rule = format!(
                "create authentication rule 9 for role app_user method jwt (issuer 'i', key secret signing_key{options})"
            );
            assert!(
                refusal(&sql, &rule).await.starts_with(expected),
                "{options}"
            );
        }
    });
}

#[test]
fn keys_and_certificates_verify_all_their_algorithms() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(&jwt::setup().join(";")).await;
        let keys = keys();
        for key in &keys {
            let x5c = String::from_iter(
                text(&key["certificate"])
                    .lines()
                    .filter(|line| !line.starts_with('-')),
            );
            let wrapped = json!({ "kty": key["jwk"]["kty"], "x5c": [x5c] }).to_string();
            for value in [
                text(&key["certificate"]),
                text(&key["pem"]),
                &key["jwk"].to_string(),
                &x5c,
                &wrapped,
            ] {
                all(&sql, &[&format!("alter secret signing_key as '{value}'")]).await;
                for signer in &keys {
                    for (algorithm, token) in signer["tokens"].as_object().expect("tokens") {
                        let expected = if signer == key { "app_user" } else { REFUSED };
                        assert_eq!(
                            role_of(&node, text(token)).await.shown(),
                            expected,
                            "{algorithm} {value}"
                        );
                    }
                }
                let forged = jwt::signed_with_secret(&claims(7), value.as_bytes());
                assert_eq!(role_of(&node, &forged).await.shown(), REFUSED);
            }
        }
        let mut pinned = keys[0]["jwk"].clone();
        pinned["alg"] = "PS256".into();
        all(&sql, &[&format!("alter secret signing_key as '{pinned}'")]).await;
        for (algorithm, expected) in [("PS256", "app_user"), ("RS256", REFUSED)] {
            assert_eq!(
                role_of(&node, text(&keys[0]["tokens"][algorithm]))
                    .await
                    .shown(),
                expected
            );
        }
    });
}

#[test]
fn a_key_set_of_certificates_is_fetched_again_after_its_max_age() {
    run(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let (keys, published) = (keys(), Arc::new(Mutex::new(0)));
        let (served, which) = (keys.clone(), Arc::clone(&published));
        let issuer = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let mut lines = BufReader::new(client).lines();
                while lines
                    .next_line()
                    .await
                    .expect("a line")
                    .is_some_and(|line| !line.is_empty())
                {}
                let body = json!({ "k": served[*which.lock()]["certificate"] });
                let answer =
                    format!("HTTP/1.0 200 OK\r\nCache-Control: public, max-age=1\r\n\r\n{body}");
                lines
                    .get_mut()
                    .write_all(answer.as_bytes())
                    .await
                    .expect("sent");
            }
        });
        let node = Node::start();
        let rule = |issuer| {
            format!(
                "create authentication rule 1 for role app_user method jwt (issuer '{issuer}', audience 'app', jwks '{url}')"
            )
        };
        let sql = node
            .sql_after(&format!("create role app_user login; {}", rule("tests")))
            .await;
        let old = text(&keys[0]["tokens"]["RS256"]);
        assert_eq!(role_of(&node, old).await.shown(), "app_user");
        // The key id stays, so only the age can cause a fetch.
        *published.lock() = 1;
        until("the old key is gone", async || {
            role_of(&node, old).await.shown() == REFUSED
        })
        .await;

        issuer.abort();
        assert!(issuer.await.is_err());
        all(&sql, &["drop authentication rule 1", &rule("down")]).await;
        let down = role_of(&node, &signed(&json!({ "iss": "down", "aud": "app" }))).await;
        assert_eq!((down.status, down.shown().as_str()), (503, "57P03"));
        assert!(down.head.contains("retry-after: 5"));
    });
}

#[test]
fn a_refused_token_asks_for_no_password() {
    run(async {
        let node = Node::start();
        node.sql_after(&jwt::setup().join(";")).await;
        let mut expired = claims(7);
        expired["exp"] = 1.into();
        let refused = role_of(&node, &signed(&expired)).await;
        assert_eq!(refused.status, 401);
        assert!(
            refused.head.contains("www-authenticate: bearer") && !refused.head.contains("basic")
        );
    });
}

#[test]
fn a_jwt_rule_ends_the_trust_in_proxied_requests_and_lets_tokens_name_any_host() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--http-hosts", "db.example"]));
        let (sql, at) = (node.sql().await, node.server.http_addr());
        let ask = async |headers: &[&str]| {
            let body = json!({ "query": "select current_user" });
            post(at, "/sql", headers, &body)
                .await
                .expect("an answer")
                .shown()
        };
        let proxied = [
            "X-Forwarded-For: 10.0.0.1",
            "Forwarded: for=10.0.0.1",
            "X-Real-IP: 10.0.0.1",
            "Host: db.example",
            "Host: 10.0.0.2",
        ];
        let bearer = format!("Authorization: Bearer {}", token(7));
        for header in proxied {
            assert_eq!(ask(&[header]).await, "clusterd");
        }
        assert_eq!(ask(&["Host: app.example", &bearer]).await, "403");

        all(&sql, &[&jwt::setup().join(";")]).await;
        for header in proxied {
            assert_eq!(ask(&[header]).await, REFUSED, "{header}");
        }
        assert_eq!(ask(&[]).await, "clusterd");
        assert_eq!(ask(&["Host: app.example"]).await, "403");
        assert_eq!(ask(&["Host: app.example", &bearer]).await, "app_user");
        let open = async |host, auth| {
            LiveClient::over(handshake(at, "/live", &[("host", host)]).await?, auth).await
        };
        for host in ["app.example", "db.example"] {
            assert_eq!(code(open(host, json!({})).await), REFUSED);
            open(host, json!({ "token": token(7) }))
                .await
                .expect("a socket");
        }
    });
}

#[test]
fn each_result_over_http_has_the_settings_of_its_statement() {
    run(async {
        let node = Node::start();
        let moment = "select timestamptz '2026-01-01 00:00+00'";
        let body = json!({ "query": format!("set timezone = 'Asia/Tokyo'; {moment}; reset timezone; {moment}") });
        let results = &post(node.server.http_addr(), "/sql", &[], &body)
            .await
            .expect("an answer")
            .body["results"];
        assert_eq!(results[1]["rows"][0][0], "2026-01-01 09:00:00+09");
        assert_eq!(results[3]["rows"][0][0], "2026-01-01 00:00:00+00");
    });
}
