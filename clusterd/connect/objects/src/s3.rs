//! Buckets of S3, and of servers that speak its protocol.

mod export;
mod folder;
mod http;
mod manifest;
mod select;

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use connect::AddressFilter;
use object_store::BackoffConfig;
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsAuthorizer, AwsCredential};
use object_store::aws::{AmazonS3ConfigKey, Checksum};
use object_store::client::{HttpClient, HttpRequest, HttpRequestBody};
use object_store::path::Path;
use object_store::{GetOptions, ObjectStore, RetryConfig};
use reqwest::Url;

use crate::Error;
pub use export::Export;
pub use folder::{Folder, Upload};
use http::{Pinned, code_of, failure, root_cause};
pub use manifest::Layout;
pub use select::{KEYS_MAX, Selection};

/// The most that one request reads or writes.
pub const REQUEST_BYTES_MAX: usize = 8 << 20;
/// As in S3.
const KEY_BYTES_MAX: usize = 1024;
/// The maximum length of an endpoint, a credential, an ETag or the token of a listing. Longer ones
/// do not fit a request.
const WORD_BYTES_MAX: usize = 8192;
/// For a request with its retries.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(4);

/// How to reach S3. Nothing else is used: neither the environment nor a metadata service.
#[derive(Clone, Default)]
pub struct Login {
    /// Without it, requests are not signed.
    pub access_key_id: Option<String>,
    pub secret_access_key: Option<String>,
    pub session_token: Option<String>,
    pub region: Option<String>,
    pub endpoint: Option<String>,
    /// Used if there is no access key.
    pub web_identity: Option<WebIdentity>,
    /// For a request with its retries.
    pub timeout: Option<Duration>,
    pub guard: AddressFilter,
}

/// A token that STS exchanges for keys of a role. The file is read again before these expire.
#[derive(Clone)]
pub struct WebIdentity {
    pub token_file: String,
    pub role_arn: String,
    pub session_name: Option<String>,
    pub sts_endpoint: Option<String>,
}

impl Login {
    /// Asks for the list of buckets, to see that the server knows the keys.
    pub async fn check(&self) -> Result<(), Error> {
        let (endpoint, credential) = (self.endpoint()?, self.credential()?);
        let client = HttpClient::new(Pinned::to(&endpoint, self).await?);
        let url = endpoint.to_string();
        let failed = |cause: String| Error::Request {
            url: url.clone(),
            cause,
        };
        let mut request = HttpRequest::new(HttpRequestBody::empty());
        *request.uri_mut() = url.parse().map_err(|error| failed(root_cause(&error)))?;
        if let Some(credential) = &credential {
            let authorizer = AwsAuthorizer::new(credential, "s3", self.region()?);
            let signed = authorizer.try_authorize(&mut request, None);
            signed.map_err(|error| failed(root_cause(&error)))?;
        }
        let response = client.execute(request).await;
        let response = response.map_err(|error| failed(root_cause(&error)))?;
        let status = response.status();
        let body = response.into_body().bytes().await.unwrap_or_default();
        let code = code_of(&String::from_utf8_lossy(&body)).unwrap_or_else(|| status.to_string());
        match status.as_u16() {
            200..=299 => Ok(()),
            // Keys that are made for one bucket may not list the others.
            403 if code == "AccessDenied" => Ok(()),
            300..=399 => Err(Error::Redirected { url }),
            401 | 403 => Err(Error::Denied { url, code }),
            _ => Err(failed(code)),
        }
    }

    fn region(&self) -> Result<&str, Error> {
        let region = self.region.as_deref().unwrap_or("us-east-1");
        let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"-_".contains(&b);
        if is_word(region) && region.bytes().all(is_plain) {
            Ok(region)
        } else {
            Err(Error::Settings("REGION is not the name of a region"))
        }
    }

    fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(DEFAULT_TIMEOUT)
    }

    /// Keys or a web identity are always set, if only empty keys: else the client would ask a
    /// metadata service.
    fn builder(&self) -> Result<AmazonS3Builder, Error> {
        let builder = AmazonS3Builder::new();
        Ok(match (self.credential()?, &self.web_identity) {
            (Some(keys), _) => keys
                .token
                .into_iter()
                .fold(builder, AmazonS3Builder::with_token)
                .with_access_key_id(keys.key_id)
                .with_secret_access_key(keys.secret_key),
            (None, Some(identity)) => builder
                .with_config(
                    AmazonS3ConfigKey::WebIdentityTokenFile,
                    &identity.token_file,
                )
                .with_config(AmazonS3ConfigKey::RoleArn, &identity.role_arn)
                .with_config(
                    AmazonS3ConfigKey::RoleSessionName,
                    identity.session_name.as_deref().unwrap_or("clusterd"),
                )
                .with_config(
                    AmazonS3ConfigKey::StsEndpoint,
                    self.endpoint_of("sts", identity.sts_endpoint.as_ref())?,
                ),
            (None, None) => builder
                .with_access_key_id("")
                .with_secret_access_key("")
                .with_skip_signature(true),
        })
    }

    fn endpoint(&self) -> Result<Url, Error> {
        self.endpoint_of("s3", self.endpoint.as_ref())
    }

    fn endpoint_of(&self, service: &str, given: Option<&String>) -> Result<Url, Error> {
        let region = self.region()?;
        let text = match given {
            Some(endpoint) => endpoint.clone(),
            None if region.starts_with("cn-") => {
                format!("https://{service}.{region}.amazonaws.com.cn")
            }
            None => format!("https://{service}.{region}.amazonaws.com"),
        };
        let is_plain = |url: &Url| {
            let is_usual = |b: u8| b.is_ascii_alphanumeric() || b"-._~:/[]".contains(&b);
            matches!(url.scheme(), "http" | "https")
                && is_word(url.as_str())
                && url.as_str().bytes().all(is_usual)
        };
        let url = Url::parse(&text).ok().filter(is_plain);
        url.ok_or(Error::Settings(
            "ENDPOINT is not of the form https://host:port",
        ))
    }

    fn credential(&self) -> Result<Option<AwsCredential>, Error> {
        let token = self.session_token.clone();
        match (&self.access_key_id, &self.secret_access_key) {
            (None, None) if token.is_none() => Ok(None),
            (Some(id), Some(secret)) if is_word(id) && token.as_deref().is_none_or(is_word) => {
                Ok(Some(AwsCredential {
                    key_id: id.clone(),
                    secret_key: secret.clone(),
                    token,
                }))
            }
            (Some(_), Some(_)) => Err(Error::Settings(
                "ACCESS KEY ID or SESSION TOKEN is empty, or has a space or a line end",
            )),
            _ => Err(Error::Settings(
                "it needs both ACCESS KEY ID and SECRET ACCESS KEY",
            )),
        }
    }
}

/// Whether a text can stand in an HTTP header. The client panics on those that cannot.
fn is_word(text: &str) -> bool {
    (1..=WORD_BYTES_MAX).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic())
}

/// A bucket, and the key or prefix in it that a statement names.
#[derive(Clone)]
pub struct Bucket {
    store: AmazonS3,
    name: String,
    key: Path,
    /// The address ends with a slash or with the bucket, so it does not name an object.
    is_prefix: bool,
}

/// One version of an object.
#[derive(Clone, Debug)]
pub struct Object {
    pub url: String,
    pub size: u64,
    key: Path,
    e_tag: Option<String>,
}

impl Bucket {
    /// Resolves the endpoint's name. `url`: `s3://bucket/key-or-prefix`.
    pub async fn open(login: &Login, url: &str) -> Result<Bucket, Error> {
        let invalid = |problem| Error::Url {
            url: url.to_owned(),
            problem,
        };
        let rest = url.strip_prefix("s3://");
        let rest = rest.ok_or_else(|| invalid("it does not begin with s3://"))?;
        let (name, key) = rest.split_once('/').unwrap_or((rest, ""));
        let is_plain = |b: u8| b.is_ascii_alphanumeric() || b".-_".contains(&b);
        if !(1..=255).contains(&name.len()) || name.starts_with('.') || !name.bytes().all(is_plain)
        {
            return Err(invalid("that is not the name of a bucket"));
        }
        let path = path_of(key).map_err(invalid)?;
        let endpoint = login.endpoint()?;
        let builder = login
            .builder()?
            // Buckets with Object Lock refuse uploads without a checksum.
            .with_checksum_algorithm(Checksum::SHA256)
            .with_region(login.region()?)
            .with_endpoint(endpoint.as_str())
            .with_bucket_name(name)
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig {
                max_retries: usize::MAX,
                // The last attempt ends in time, so that its error is reported.
                retry_timeout: login.timeout() * 4 / 5,
                backoff: BackoffConfig {
                    max_backoff: RETRY_PAUSE_MAX,
                    ..BackoffConfig::default()
                },
            })
            .with_http_connector(Pinned::to(&endpoint, login).await?);
        Ok(Bucket {
            store: builder.build().map_err(|e| failure(&e, url.to_owned()))?,
            name: name.to_owned(),
            key: path,
            is_prefix: key.is_empty() || key.ends_with('/'),
        })
    }

    /// Reads a range of the version that was selected.
    pub async fn read(&self, object: &Object, range: Range<u64>) -> Result<Bytes, Error> {
        let mut bytes = Vec::with_capacity((range.end - range.start) as usize);
        for start in range.clone().step_by(REQUEST_BYTES_MAX) {
            let end = range.end.min(start + REQUEST_BYTES_MAX as u64);
            bytes.extend_from_slice(&self.read_once(object, start..end).await?);
        }
        Ok(bytes.into())
    }

    async fn read_once(&self, object: &Object, range: Range<u64>) -> Result<Bytes, Error> {
        let url = || object.url.clone();
        let failed = |error: object_store::Error| match error {
            object_store::Error::Precondition { .. } | object_store::Error::NotFound { .. } => {
                Error::Changed { url: url() }
            }
            error => failure(&error, url()),
        };
        let options = GetOptions {
            if_match: object.e_tag.clone(),
            range: Some(range.clone().into()),
            ..GetOptions::default()
        };
        let got = self.store.get_opts(&object.key, options).await;
        let got = got.map_err(failed)?;
        // Not every server looks at If-Match, and some leave the quotes out of listings.
        let bare = |tag: &Option<String>| Some(tag.as_ref()?.trim_matches('"').to_owned());
        let is_same = got.meta.size == object.size
            && (object.e_tag.is_none() || bare(&got.meta.e_tag) == bare(&object.e_tag));
        let bytes = got.bytes().await.map_err(failed)?;
        if is_same && bytes.len() as u64 == range.end - range.start {
            Ok(bytes)
        } else {
            Err(Error::Changed { url: url() })
        }
    }

    fn url(&self, key: &Path) -> String {
        format!("s3://{}/{key}", self.name)
    }

    /// The statement's key as a prefix: empty, or with a slash at its end.
    fn prefix(&self) -> String {
        match self.key.as_ref() {
            "" => String::new(),
            key => format!("{key}/"),
        }
    }

    fn prefix_url(&self) -> String {
        format!("s3://{}/{}", self.name, self.prefix())
    }

    /// A key below the prefix.
    fn below(&self, name: &str) -> Result<Path, Error> {
        path_of(&format!("{}{name}", self.prefix())).map_err(|problem| Error::Url {
            url: format!("{}{name}", self.prefix_url()),
            problem,
        })
    }
}

fn path_of(key: &str) -> Result<Path, &'static str> {
    if key.len() > KEY_BYTES_MAX {
        return Err("the key is longer than 1024 bytes");
    }
    let path = Path::parse(key).ok().filter(|_| !key.starts_with('/'));
    path.ok_or("a part of the key is empty, is . or .., or has a control character")
}
