//! Requests to the API server, with the pod's service account.

use crate::object::{Kind, Object, items, text};
use crate::{Cause, Result, error, variable};
use http_body_util::{BodyExt, Limited};
use hyper::client::conn::http1;
use hyper::{Method, Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};
use tokio::{net::TcpStream, task::JoinSet};

const ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// More than the 10 s of an admission webhook, less than the leader's limit for a whole call.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(12);
/// A list of several thousand pods.
const RESPONSE_BYTES_MAX: usize = 64 << 20;

type Attempt<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Clone)]
pub struct Api {
    host: String,
    port: u16,
    namespace: String,
}

impl Api {
    pub fn of_this_pod() -> Result<Api> {
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?.parse::<u16>();
        let path = format!("{ACCOUNT_DIR}/namespace");
        let namespace =
            std::fs::read_to_string(&path).map_err(|e| error(format!("read {path}"), e))?;
        Ok(Api {
            host,
            port: port.map_err(|e| error("read the variable KUBERNETES_SERVICE_PORT", e))?,
            namespace: namespace.trim().to_owned(),
        })
    }

    pub async fn connect(&self) -> Result<Connection> {
        let action = format!("connect to the Kubernetes API at {}", self.address());
        within(CONNECT_TIMEOUT, action, self.handshake()).await
    }

    async fn handshake(&self) -> Attempt<Connection> {
        let mut roots = rustls::RootCertStore::empty();
        let authorities = account_file("ca.crt").await?;
        for certificate in CertificateDer::pem_slice_iter(authorities.as_bytes()) {
            roots.add(certificate?)?;
        }
        #[expect(
            deprecated,
            reason = "the post-quantum provider, aws-lc-rs, would lengthen every first build"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let name = ServerName::try_from(self.host.clone())?;
        let stream = TcpStream::connect(self.address()).await?;
        stream.set_nodelay(true)?;
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        let stream = connector.connect(name, stream).await?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        Ok(Connection {
            api: self.clone(),
            sender,
            _io: JoinSet::from_iter([connection]),
        })
    }

    fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

pub struct Connection {
    api: Api,
    sender: http1::SendRequest<String>,
    /// Aborted on drop, so a cancelled call leaves no socket.
    _io: JoinSet<hyper::Result<()>>,
}

impl Connection {
    pub async fn get(&mut self, kind: Kind, name: &str) -> Result<Option<Object>> {
        let (action, path) = (format!("get {kind}/{name}"), format!("/{name}"));
        self.request(action, Method::GET, kind, &path, None).await
    }

    /// `query` has selectors, which must need no escaping.
    pub async fn list(&mut self, kind: Kind, query: &str) -> Result<Vec<Object>> {
        let (action, path) = (format!("list {kind}"), format!("?{query}"));
        let list = self.request(action, Method::GET, kind, &path, None).await?;
        let objects = list.iter().flat_map(|list| items(&list.0["items"]));
        Ok(objects.cloned().map(Object).collect())
    }

    pub async fn create(&mut self, kind: Kind, object: Value) -> Result<Object> {
        let action = format!("create {kind}/{}", text(&object["metadata"]["name"]));
        let created = self.request(action.clone(), Method::POST, kind, "", Some(object));
        created.await?.ok_or_else(|| error(action, Cause::Missing))
    }

    /// A strategic merge patch. It fails for a later object of the same name.
    pub async fn patch(&mut self, kind: Kind, object: &Object, mut patch: Value) -> Result<Object> {
        patch["metadata"]["uid"] = object.uid().into();
        let path = format!("/{}", object.name());
        let action = format!("patch {kind}{path}");
        let patched = self.request(action.clone(), Method::PATCH, kind, &path, Some(patch));
        patched.await?.ok_or_else(|| error(action, Cause::Missing))
    }

    /// Deletes the object. Fails if a newer object has taken its name.
    pub async fn delete(&mut self, kind: Kind, object: &Object) -> Result<()> {
        if object.is_terminating() {
            return Ok(());
        }
        let options = json!({"preconditions": {"uid": object.uid()}});
        let path = format!("/{}", object.name());
        let action = format!("delete {kind}{path}");
        let deleted = self.request(action, Method::DELETE, kind, &path, Some(options));
        deleted.await.map(drop)
    }

    /// Creates the object, or merges its owners and `data` into the existing one, whose `spec` stays.
    ///
    /// Server-side apply would take over an object of somebody else that has the same name.
    pub async fn ensure(&mut self, kind: Kind, wanted: Value) -> Result<Object> {
        let mut wanted = Object(wanted);
        let Some(found) = self.get(kind, wanted.name()).await? else {
            // Null deletes a key in a patch, but would be stored as empty here.
            if let Some(Value::Object(data)) = wanted.0.get_mut("data") {
                data.retain(|_, value| !value.is_null());
            }
            return self.create(kind, wanted.0).await;
        };
        if !found.has_identity_of(&wanted) {
            let action = format!("create {kind}/{}", wanted.name());
            return Err(error(action, Cause::Foreign));
        }
        let owners = &wanted.0["metadata"]["ownerReferences"];
        let mut patch = json!({"metadata": {"ownerReferences": owners}});
        if let Some(data) = wanted.0.get("data") {
            patch["data"] = data.clone();
        }
        self.patch(kind, &found, patch).await
    }

    /// Makes the kubelet mount this version of the Secret now. Without a change of the pod it takes
    /// about a minute, so a failure here is only a delay.
    pub async fn refresh_mount(&mut self, set: &Object, pod: &str, secret: &Object) {
        if let Ok(Some(pod)) = self.get(Kind::Pod, pod).await
            && pod.is_owned_by(set)
        {
            let version = &secret.0["metadata"]["resourceVersion"];
            let patch = json!({"metadata": {"annotations": {"clusterd/token-version": version}}});
            let _ = self.patch(Kind::Pod, &pod, patch).await;
        }
    }

    /// `None` if the API server says that the named object does not exist.
    async fn request(
        &mut self,
        action: String,
        method: Method,
        kind: Kind,
        suffix: &str,
        body: Option<Value>,
    ) -> Result<Option<Object>> {
        let content_type = match method {
            Method::PATCH => "application/strategic-merge-patch+json",
            _ => "application/json",
        };
        let (group, namespace) = (kind.group_path(), &self.api.namespace);
        let path = if kind == Kind::Node {
            format!("{group}/{kind}{suffix}")
        } else {
            format!("{group}/namespaces/{namespace}/{kind}{suffix}")
        };
        within(REQUEST_TIMEOUT, action, async {
            // The kubelet replaces the token before it expires.
            let token = account_file("token").await?;
            let request = Request::builder()
                .method(method)
                .uri(path)
                .header(header::HOST, self.api.address())
                .header(header::AUTHORIZATION, format!("Bearer {}", token.trim()))
                .header(header::USER_AGENT, "clusterd")
                .header(header::ACCEPT, "application/json")
                .header(header::CONTENT_TYPE, content_type)
                .body(body.map(|body| body.to_string()).unwrap_or_default())?;
            self.sender.ready().await?;
            let (head, body) = self.sender.send_request(request).await?.into_parts();
            let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?;
            parse_response(head.status, &body.to_bytes())
        })
        .await
    }
}

fn parse_response(status: StatusCode, body: &[u8]) -> Attempt<Option<Object>> {
    if status.is_success() {
        return Ok(Some(Object(serde_json::from_slice(body)?)));
    }
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    match status {
        // A proxy's 404 says nothing about the object.
        StatusCode::NOT_FOUND if body["details"]["name"].is_string() => Ok(None),
        StatusCode::UNAUTHORIZED => Err(Cause::Unauthorized.into()),
        _ => {
            let message = body["message"].as_str().unwrap_or("refused").to_owned();
            Err(Cause::Refused { status, message }.into())
        }
    }
}

async fn account_file(name: &str) -> Result<String> {
    let path = format!("{ACCOUNT_DIR}/{name}");
    let content = tokio::fs::read_to_string(&path).await;
    content.map_err(|e| error(format!("read {path}"), e))
}

async fn within<T>(
    limit: Duration,
    action: String,
    attempt: impl Future<Output = Attempt<T>>,
) -> Result<T> {
    match tokio::time::timeout(limit, attempt).await {
        Ok(result) => result.map_err(|source| error(action, source)),
        Err(_) => Err(error(action, Cause::Timeout)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_api_server_can_say_that_an_object_is_missing() {
        let missing = parse_response(StatusCode::NOT_FOUND, br#"{"details": {"name": "x"}}"#);
        assert!(missing.unwrap().is_none());
        assert!(parse_response(StatusCode::NOT_FOUND, b"<html>").is_err());
        assert!(parse_response(StatusCode::OK, b"<html>").is_err());
    }
}
