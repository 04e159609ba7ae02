//! The client of a schema registry with Confluent's HTTP interface.

use std::collections::BTreeSet;
use std::time::Duration;

use connect::{AddressFilter, Failure, FailureKind, Tls};
use formats::Registered;
use reqwest::{Certificate, Client, Identity, Method, StatusCode, Url, header, redirect};
use serde_json::{Value, json};

use crate::{permanent, transient};

const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// Maximum size of one response, and of a schema with all its references.
const BYTES_MAX: usize = 8 << 20;
const REFERENCES_MAX: usize = 200;
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// A connection to a schema registry.
#[derive(Clone)]
pub struct Registry {
    pub url: String,
    /// User name and password.
    pub login: Option<(String, String)>,
    /// For `https`. Without root certificates those of the system count. The name is always
    /// verified, whatever the mode says.
    pub tls: Tls,
    pub guard: AddressFilter,
}

impl Registry {
    /// Makes one request that needs a login.
    pub async fn try_login(&self) -> Result<(), Failure> {
        let session = self.session().await?;
        let mut url = session.url(&["subjects"]);
        // The list of all subjects can be long.
        url.set_query(Some("subjectPrefix=clusterd-login&limit=1"));
        let answer = session.send(Method::GET, url, None).await?;
        match answer.found()? {
            Value::Array(_) => Ok(()),
            _ => Err(not_a_registry()),
        }
    }

    /// The newest schema of a subject.
    pub async fn latest(&self, subject: &str) -> Result<Registered, Failure> {
        let session = self.session().await?;
        let path = ["subjects", subject, "versions", "latest"];
        match session.get(&path).await?.found_or_missing()? {
            Some(schema) => session.with_references(&schema).await,
            None => Err(permanent(format!(
                "the schema registry has no subject \"{subject}\""
            ))),
        }
    }

    /// The schema with an id. `None`: the registry is sure that there is none.
    pub(crate) async fn schema(&self, id: u32) -> Result<Option<Registered>, Failure> {
        let session = self.session().await?;
        let answer = session.get(&["schemas", "ids", &id.to_string()]).await?;
        match answer.found_or_missing()? {
            Some(schema) => session.with_references(&schema).await.map(Some),
            None => Ok(None),
        }
    }

    /// The id of an Avro schema under a subject. The same schema gets the same id again.
    pub(crate) async fn register(&self, subject: &str, schema: &str) -> Result<u32, Failure> {
        let session = self.session().await?;
        let url = session.url(&["subjects", subject, "versions"]);
        let body = Some(json!({ "schema": schema }));
        let answer = session.send(Method::POST, url, body).await?;
        if let StatusCode::CONFLICT | StatusCode::UNPROCESSABLE_ENTITY = answer.status {
            let message = format!(
                "the schema registry refuses the schema for subject \"{subject}\": {}",
                answer.words()
            );
            return Err(permanent(message).with_hint(
                "Use another topic, delete the subject, or change its compatibility level.",
            ));
        }
        let id = answer.found()?["id"].as_u64();
        id.and_then(|id| id.try_into().ok())
            .ok_or_else(not_a_registry)
    }

    /// A client that reaches only the addresses that the guard has just seen.
    async fn session(&self) -> Result<Session<'_>, Failure> {
        let (base, host, port) = self.base()?;
        let addresses = self.guard.addresses(&host, port).await?;
        // reqwest takes the provider of the process. If there is one already, it is the same.
        drop(connect::tls::crypto_provider().install_default());
        let mut client = Client::builder()
            .resolve_to_addrs(&host, &addresses)
            .redirect(redirect::Policy::none())
            .no_proxy()
            .timeout(ANSWER_TIME_MAX);
        let not_pem = || permanent("a certificate or key is not in PEM form");
        if let Some(pem) = &self.tls.root_certificates {
            let roots = Certificate::from_pem_bundle(pem).ok();
            let roots = roots.filter(|roots| !roots.is_empty());
            client = client.tls_certs_only(roots.ok_or_else(not_pem)?);
        } else if base.scheme() == "http" {
            // The system may have none.
            client = client.tls_certs_only([]);
        }
        match (&self.tls.client_certificate, &self.tls.client_key) {
            (None, None) => {}
            (Some(certificate), Some(key)) => {
                let pem = [&certificate[..], b"\n", key].concat();
                client = client.identity(Identity::from_pem(&pem).map_err(|_| not_pem())?);
            }
            (Some(_), None) | (None, Some(_)) => {
                return Err(permanent(
                    "a client's certificate and its key belong together",
                ));
            }
        }
        let client = client.build();
        Ok(Session {
            client: client.map_err(|error| Failure::of(FailureKind::Final, &error))?,
            base,
            login: self.login.as_ref(),
        })
    }

    /// The URL, its host and its port. Errors do not show it, because it may contain a password.
    fn base(&self) -> Result<(Url, String, u16), Failure> {
        let parts = Url::parse(&self.url).ok().and_then(|url| {
            let host = url.host_str()?.trim_matches(['[', ']']).to_owned();
            let port = url.port_or_known_default()?;
            let is_plain = matches!(url.scheme(), "http" | "https")
                && (url.username(), url.password()) == ("", None)
                && (url.query(), url.fragment()) == (None, None);
            is_plain.then_some((url, host, port))
        });
        parts.ok_or_else(|| {
            permanent("the URL of the schema registry is not valid").with_hint(
                "Write http://host:port or https://host:port, perhaps with a path. A login goes into USERNAME and PASSWORD.",
            )
        })
    }
}

struct Session<'a> {
    client: Client,
    base: Url,
    login: Option<&'a (String, String)>,
}

/// Where a schema is that another one uses under a name.
struct Reference {
    name: String,
    subject: String,
    version: i64,
}

impl Session<'_> {
    /// Follows references, each name once, so that a cycle ends.
    async fn with_references(&self, schema: &Value) -> Result<Registered, Failure> {
        let (text, wanted) = parts(schema)?;
        let (mut bytes, mut seen, mut references) = (text.len(), BTreeSet::new(), vec![]);
        // Each schema on the way down, with its references that are still to be fetched.
        let mut path = vec![(String::new(), text, wanted.into_iter())];
        loop {
            let (_, _, wanted) = path.last_mut().expect("the first one stays");
            let Some(reference) = wanted.next() else {
                let (name, text, _) = path.pop().expect("it was there");
                if path.is_empty() {
                    return Ok(Registered { text, references });
                }
                references.push((name, text));
                continue;
            };
            if !seen.insert(reference.name.clone()) {
                continue;
            }
            let version = reference.version.to_string();
            let mut url = self.url(&["subjects", &reference.subject, "versions", &version]);
            // Old messages may use a version that is hidden by now.
            url.set_query(Some("deleted=true"));
            let answer = self.send(Method::GET, url, None).await?;
            let (text, wanted) = parts(&answer.found()?)?;
            bytes += text.len();
            if bytes > BYTES_MAX || seen.len() > REFERENCES_MAX {
                let message = format!(
                    "a schema has more than {REFERENCES_MAX} references, or more than 8 MiB with them"
                );
                return Err(Failure::new(FailureKind::TooLarge, message));
            }
            path.push((reference.name, text, wanted.into_iter()));
        }
    }

    fn url(&self, path: &[&str]) -> Url {
        let mut url = self.base.clone();
        let mut segments = url.path_segments_mut().expect("an HTTP URL has a path");
        segments.pop_if_empty().extend(path);
        drop(segments);
        url
    }

    async fn get(&self, path: &[&str]) -> Result<Answer, Failure> {
        self.send(Method::GET, self.url(path), None).await
    }

    async fn send(&self, method: Method, url: Url, body: Option<Value>) -> Result<Answer, Failure> {
        let mut request = self.client.request(method, url);
        request = request.header(header::ACCEPT, format!("{MEDIA_TYPE}, application/json"));
        if let Some((user, password)) = self.login {
            request = request.basic_auth(user, Some(password));
        }
        if let Some(body) = body {
            request = request.header(header::CONTENT_TYPE, MEDIA_TYPE);
            request = request.body(body.to_string());
        }
        let unreachable = |error: reqwest::Error| {
            let cause = Failure::of(FailureKind::Transient, &error.without_url());
            transient(format!("cannot reach the schema registry: {cause}"))
        };
        let mut response = request.send().await.map_err(unreachable)?;
        let mut body = vec![];
        while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
            if body.len() + chunk.len() > BYTES_MAX {
                let message = "an answer of the schema registry is larger than 8 MiB";
                return Err(Failure::new(FailureKind::TooLarge, message));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Answer {
            status: response.status(),
            body: serde_json::from_slice(&body).unwrap_or_default(),
        })
    }
}

/// The text of a schema and what it refers to.
fn parts(schema: &Value) -> Result<(String, Vec<Reference>), Failure> {
    let reference = |value: &Value| {
        Some(Reference {
            name: value["name"].as_str()?.to_owned(),
            subject: value["subject"].as_str()?.to_owned(),
            version: value["version"].as_i64()?,
        })
    };
    let references = schema["references"].as_array().into_iter().flatten();
    let references: Option<Vec<Reference>> = references.map(reference).collect();
    let text = schema["schema"].as_str().map(str::to_owned);
    text.zip(references).ok_or_else(not_a_registry)
}

struct Answer {
    status: StatusCode,
    /// Null if it is not JSON.
    body: Value,
}

impl Answer {
    /// Only the registry's own codes mean that something is missing. A proxy or a wrong URL can
    /// answer 404, too.
    fn found_or_missing(self) -> Result<Option<Value>, Failure> {
        match (self.status, self.body["error_code"].as_u64()) {
            (StatusCode::NOT_FOUND, Some(40401..=40403)) => Ok(None),
            _ => self.found().map(Some),
        }
    }

    fn found(self) -> Result<Value, Failure> {
        if self.status.is_success() {
            return Ok(self.body);
        }
        let failure = transient(format!("the schema registry answers {}", self.words()));
        Err(match self.status.as_u16() {
            401 | 403 => failure.with_hint("Check the connection's USERNAME and PASSWORD."),
            300..=399 => {
                failure.with_hint("Redirects are not followed. Change the connection's URL.")
            }
            404 => failure.with_hint("Check the connection's URL."),
            _ => failure,
        })
    }

    fn words(&self) -> String {
        const CHARS_MAX: usize = 500;
        let message = self.body["message"].as_str().unwrap_or_default();
        let message = message.chars().filter(|c| !c.is_control());
        match message.take(CHARS_MAX).collect::<String>() {
            message if message.is_empty() => self.status.to_string(),
            message => format!("{} ({message})", self.status),
        }
    }
}

fn not_a_registry() -> Failure {
    transient("the answer is not that of a schema registry")
        .with_hint("Check the connection's URL.")
}
