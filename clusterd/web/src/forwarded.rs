//! `X-Forwarded-For` and `X-Forwarded-Proto`: a reverse proxy reports the client's address and
//! protocol.
//!
//! Each proxy appends the address that it has got the request from, and the client may have written
//! anything before that. So the list is read from its end, as long as the writer of an entry is in
//! `--forwarded-headers-from`.

use crate::serve::OverTls;
use axum::Router;
use axum::extract::Request;
use axum::middleware::map_request;
use frontend::proxy::Endpoints;
use repr::Network;
use std::net::SocketAddr;
use std::sync::Arc;

/// Has all routes see the clients of these proxies.
pub fn believe(router: Router, proxies: Arc<[Network]>) -> Router {
    router.layer(map_request(move |request| {
        std::future::ready(as_of_client(request, &proxies))
    }))
}

fn as_of_client(mut request: Request, proxies: &[Network]) -> Request {
    let is_proxy = |ends: &Endpoints| proxies.iter().any(|from| from.contains(ends.client.ip()));
    let Some(mut ends) = request.extensions().get().copied().filter(is_proxy) else {
        return request;
    };
    let mut addresses = entries(&request, "x-forwarded-for");
    while is_proxy(&ends)
        && let Some(client) = addresses.pop().and_then(address)
    {
        ends.client = client;
    }
    let schemes = entries(&request, "x-forwarded-proto");
    if schemes
        .iter()
        .any(|scheme| !scheme.eq_ignore_ascii_case(b"https"))
    {
        request.extensions_mut().remove::<OverTls>();
    } else if !schemes.is_empty() {
        request.extensions_mut().insert(OverTls);
    }
    request.extensions_mut().insert(ends);
    request
}

/// As bytes: an invalid entry of the client must not hide those after it.
fn entries<'r>(request: &'r Request, name: &str) -> Vec<&'r [u8]> {
    let lists = request.headers().get_all(name).into_iter();
    lists
        .flat_map(|list| list.as_bytes().split(|byte| *byte == b','))
        .map(<[u8]>::trim_ascii)
        .collect()
}

/// Some proxies add the port.
fn address(entry: &[u8]) -> Option<SocketAddr> {
    let text = str::from_utf8(entry).ok()?;
    text.parse()
        .or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, 0)))
        .ok()
}
