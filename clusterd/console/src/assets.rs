//! The files of the page.

use axum::extract::Path;
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG,
    IF_NONE_MATCH, VARY,
};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::response::{Html, IntoResponse, Response};
use flate2::{Compression, read::GzEncoder};
use std::io::Read;
use std::sync::OnceLock;
use web::Ready;

struct Asset {
    name: &'static str,
    content_type: &'static str,
    bytes: &'static [u8],
    /// The entity tag and the bytes in gzip, from the first request on.
    prepared: OnceLock<(String, Vec<u8>)>,
}

macro_rules! asset {
    ($name:literal, $content_type:literal) => {
        Asset {
            name: $name,
            content_type: $content_type,
            bytes: include_bytes!(concat!("../dist/", $name)),
            prepared: OnceLock::new(),
        }
    };
}

static ASSETS: [Asset; 4] = [
    asset!("app.js", "text/javascript; charset=utf-8"),
    asset!("app.css", "text/css; charset=utf-8"),
    asset!("icon.svg", "image/svg+xml"),
    asset!("licenses.txt", "text/plain; charset=utf-8"),
];

/// The nonce is for the style sheet that the editor generates.
pub async fn page(Ready(adapter): Ready) -> Response {
    let rng = &adapter.host().rng;
    let nonce = format!("{:016x}{:016x}", rng.next_u64(), rng.next_u64());
    let policy = format!(
        "default-src 'none'; script-src 'self'; style-src 'self' 'nonce-{nonce}'; img-src 'self' data:; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    );
    let page = include_str!("../dist/index.html").replace("{{nonce}}", &nonce);
    ([(CONTENT_SECURITY_POLICY, policy)], Html(page)).into_response()
}

/// Names do not change with the content, so that any node has them during a rolling upgrade.
pub async fn file(Path(name): Path<String>, request: HeaderMap) -> Response {
    let Some(asset) = ASSETS.iter().find(|asset| asset.name == name) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let first = || host::block_in_place(|| asset.prepared.get_or_init(|| prepare(asset.bytes)));
    let (tag, gzipped) = asset.prepared.get().unwrap_or_else(first);
    let head = [
        (CONTENT_TYPE, asset.content_type),
        (CACHE_CONTROL, "no-cache"),
        (VARY, "accept-encoding"),
        (ETAG, tag),
    ];
    if lists(&request, IF_NONE_MATCH, tag) {
        (StatusCode::NOT_MODIFIED, head).into_response()
    } else if lists(&request, ACCEPT_ENCODING, "gzip") {
        (head, [(CONTENT_ENCODING, "gzip")], &gzipped[..]).into_response()
    } else {
        (head, asset.bytes).into_response()
    }
}

fn prepare(bytes: &[u8]) -> (String, Vec<u8>) {
    let mut gzipped = vec![];
    GzEncoder::new(bytes, Compression::default())
        .read_to_end(&mut gzipped)
        .expect("reading memory cannot fail");
    (
        format!("W/\"{:x}\"", xxhash_rust::xxh3::xxh3_64(bytes)),
        gzipped,
    )
}

fn lists(headers: &HeaderMap, name: HeaderName, item: &str) -> bool {
    let list = headers.get(name).and_then(|list| list.to_str().ok());
    list.is_some_and(|list| list.split(',').any(|listed| listed.trim() == item))
}
