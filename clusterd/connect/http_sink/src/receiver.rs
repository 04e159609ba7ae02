//! The server that gets the requests. Errors quote neither its URL, which may be a secret, nor the
//! bodies of its answers, which the sink's owner could not read otherwise.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use connect::http::{HttpConnection, HttpError, HttpUrl};
use connect::{AddressFilter, Failure, FailureKind};
use host::{Clock, within};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, RETRY_AFTER};
use hyper::http::request::Builder;
use hyper::{Method, StatusCode};
use repr::{SqlError, SqlState};
use ring::hmac;

/// The time for connecting, sending, and the head of the answer.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(15);
/// The body of an answer is read only to use the connection again.
const BODY_WITHIN: Duration = Duration::from_millis(250);
/// Well below the time for which unsent changes are kept.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// The least size that the specification allows.
const KEY_BYTES_MIN: usize = 24;
/// Headers that frame or identify a request.
const RESERVED_HEADERS: [&str; 9] = [
    "connection",
    "content-length",
    "expect",
    "host",
    "transfer-encoding",
    "upgrade",
    "webhook-id",
    "webhook-signature",
    "webhook-timestamp",
];

/// The options of a connection, with its secrets in plain text.
pub struct ReceiverOptions {
    pub url: String,
    /// A JSON object of strings.
    pub headers: Option<String>,
    /// `whsec_` and Base64. During a rotation there are several, with spaces between them.
    pub signing_keys: Option<String>,
    /// In PEM form.
    pub authorities: Option<String>,
    pub guard: AddressFilter,
}

pub struct Receiver {
    url: HttpUrl,
    headers: HeaderMap,
    keys: Vec<hmac::Key>,
    authorities: Option<String>,
    guard: AddressFilter,
}

/// Why a request was not delivered.
pub(crate) struct Rejection {
    pub cause: Cause,
    pub failure: Failure,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// There was no connection, or it broke.
    Unreachable,
    /// The request was sent, and no answer came in time.
    Timeout,
    TooLarge,
    /// The receiver objects to at least one of the changes.
    BadContent,
    OtherStatus,
}

impl Receiver {
    /// # Errors
    /// 22023 if an option is not valid.
    pub fn new(options: ReceiverOptions) -> Result<Receiver, SqlError> {
        let ReceiverOptions {
            url,
            headers,
            signing_keys,
            authorities,
            guard,
        } = options;
        let keys = signing_keys.iter().flat_map(|keys| keys.trim().split(' '));
        Ok(Receiver {
            url: HttpUrl::parse(&url).map_err(|_| {
                invalid(
                    "URL",
                    "Write 'https://host/path', without a user or a password.",
                )
            })?,
            headers: parse_headers(headers.as_deref().unwrap_or("{}"))?,
            keys: keys.map(parse_key).collect::<Result<_, _>>()?,
            authorities,
            guard,
        })
    }

    /// Connects, and sends no request.
    pub async fn try_connect(&self, clock: &dyn Clock) -> Result<(), Failure> {
        limited(clock, DEFAULT_TIMEOUT, self.connect())
            .await
            .map(drop)
            .map_err(|rejection| rejection.failure)
    }

    /// Succeeds if the receiver answers with 2xx. `kept` is the connection of the last request.
    pub(crate) async fn post(
        &self,
        kept: &mut Option<HttpConnection>,
        id: &str,
        body: &Bytes,
        timeout: Duration,
        clock: &dyn Clock,
    ) -> Result<(), Rejection> {
        let mut is_connecting = false;
        let exchange = async {
            // The server may have closed an idle connection.
            if let Some(mut connection) = kept.take()
                && let Ok(response) = connection
                    .send(self.request(id, body, clock), body.clone())
                    .await
            {
                return Ok((response, connection));
            }
            is_connecting = true;
            let mut connection = self.connect().await?;
            is_connecting = false;
            Ok((
                connection
                    .send(self.request(id, body, clock), body.clone())
                    .await?,
                connection,
            ))
        };
        let mut answer = limited(clock, timeout, exchange).await;
        if is_connecting && let Err(rejection) = &mut answer {
            rejection.cause = Cause::Unreachable;
        }
        let (response, mut connection) = answer?;
        if !response.status().is_success() {
            return Err(refusal(response.status(), response.headers(), clock));
        }
        if let Some(Ok(_)) = within(clock, BODY_WITHIN, connection.read_body(response)).await {
            *kept = Some(connection);
        }
        Ok(())
    }

    async fn connect(&self) -> Result<HttpConnection, HttpError> {
        let addresses = self.url.addresses(&self.guard).await?;
        self.url
            .connect(&addresses, self.authorities.as_deref().map(str::as_bytes))
            .await
    }

    fn request(&self, id: &str, body: &[u8], clock: &dyn Clock) -> Builder {
        let seconds = clock.wall_us() / 1_000_000;
        let mut request = self
            .url
            .request(Method::POST)
            .header(CONTENT_TYPE, "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds);
        if let Some(headers) = request.headers_mut() {
            headers.extend(self.headers.clone());
        }
        if self.keys.is_empty() {
            return request;
        }
        let signatures = self.keys.iter().map(|key| {
            let mut signed = hmac::Context::with_key(key);
            signed.update(format!("{id}.{seconds}.").as_bytes());
            signed.update(body);
            format!("v1,{}", STANDARD.encode(signed.sign()))
        });
        request.header("webhook-signature", Vec::from_iter(signatures).join(" "))
    }
}

async fn limited<T>(
    clock: &dyn Clock,
    timeout: Duration,
    work: impl Future<Output = Result<T, HttpError>>,
) -> Result<T, Rejection> {
    let (cause, message) = match within(clock, timeout, work).await {
        Some(Ok(done)) => return Ok(done),
        Some(Err(error)) => (
            Cause::Unreachable,
            format!(
                "cannot reach the receiver: {}",
                Failure::of(FailureKind::Transient, &error)
            ),
        ),
        None => (
            Cause::Timeout,
            format!(
                "the receiver did not answer within {} s",
                timeout.as_secs_f64()
            ),
        ),
    };
    let failure = Failure::new(FailureKind::Transient, message)
        .with_hint("Check the URL of the connection, and that every node can reach it.");
    Err(Rejection { cause, failure })
}

fn refusal(status: StatusCode, headers: &HeaderMap, clock: &dyn Clock) -> Rejection {
    let pause = headers.get(RETRY_AFTER).and_then(|value| {
        let (text, now) = (
            value.to_str().ok()?,
            UNIX_EPOCH + Duration::from_micros(clock.wall_us()),
        );
        text.parse().ok().map(Duration::from_secs).or_else(|| {
            httpdate::parse_http_date(text)
                .ok()?
                .duration_since(now)
                .ok()
        })
    });
    let hint = if status.is_redirection() {
        "Redirects are not followed. Give the connection the new URL."
    } else if status == StatusCode::GONE {
        "Give the connection another URL, or drop the sink."
    } else {
        "The sink repeats the request until it gets a status from 200 to 299."
    };
    let kind = FailureKind::RetryAfter(pause.unwrap_or_default().min(RETRY_AFTER_MAX));
    let failure =
        Failure::new(kind, format!("the receiver answers with status {status}")).with_hint(hint);
    let cause = match status {
        StatusCode::PAYLOAD_TOO_LARGE => Cause::TooLarge,
        StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY => Cause::BadContent,
        StatusCode::REQUEST_TIMEOUT | StatusCode::GATEWAY_TIMEOUT => Cause::Timeout,
        _ => Cause::OtherStatus,
    };
    Rejection { cause, failure }
}

fn parse_headers(json: &str) -> Result<HeaderMap, SqlError> {
    let headers: BTreeMap<String, String> = serde_json::from_str(json).map_err(|_| {
        invalid(
            "HEADERS",
            r#"Write a JSON object of strings: '{"X-Team": "billing"}'."#,
        )
    })?;
    let mut parsed = HeaderMap::new();
    for (name, value) in headers {
        let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value))
        else {
            return Err(invalid(
                "HEADERS",
                "A header cannot have line breaks or other control characters, and its name no spaces or colons.",
            ));
        };
        if RESERVED_HEADERS.contains(&name.as_str()) {
            return Err(invalid(
                "HEADERS",
                &format!("The header {name} is reserved."),
            ));
        }
        parsed
            .try_insert(name, value)
            .map_err(|_| invalid("HEADERS", "There are too many."))?;
    }
    Ok(parsed)
}

fn parse_key(text: &str) -> Result<hmac::Key, SqlError> {
    let bytes = STANDARD
        .decode(text.strip_prefix("whsec_").unwrap_or(text))
        .ok()
        .filter(|bytes| bytes.len() >= KEY_BYTES_MIN);
    let bytes = bytes.ok_or_else(|| {
        invalid(
            "SIGNING KEY",
            "Write whsec_ and the Base64 of at least 24 random bytes.",
        )
    })?;
    Ok(hmac::Key::new(hmac::HMAC_SHA256, &bytes))
}

fn invalid(option: &str, hint: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("invalid value for the option {option}"),
    )
    .with_hint(hint)
}
