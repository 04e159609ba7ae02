//! Restricts the host names under which POST /sql, GET /subscribe and the console answer.
//!
//! A web page can let its own host name resolve to 127.0.0.1 (DNS rebinding). The visitor's browser
//! then treats the database on the visitor's machine as part of the page's site, and lets the page
//! read its answers. The Host header shows the name that the browser used.

use axum::extract::Request;
use axum::http::header::{HOST, HeaderName};
use axum::http::uri::Authority;
use frontend::proxy::Endpoints;
use std::net::IpAddr;

/// The names that are accepted on loopback addresses, and on all addresses if some were given: in
/// a container, connections of the machine's own user arrive at another address than loopback.
pub(super) struct Hosts {
    names: Vec<String>,
    everywhere: bool,
}

impl Hosts {
    /// Accepts `localhost` and `more`.
    pub fn new(more: Vec<String>) -> Hosts {
        let names = more.iter().map(|name| plain(name));
        Hosts {
            names: names.chain(["localhost".to_owned()]).collect(),
            everywhere: !more.is_empty(),
        }
    }

    /// Refuses requests for another host name, with a reason. Requests
    /// with an IP address or without a Host header are accepted, because they cannot result from
    /// DNS rebinding.
    pub fn check<B>(&self, request: &Request<B>) -> Result<(), String> {
        let arrived = request.extensions().get::<Endpoints>();
        let is_checked = self.everywhere
            || arrived.is_none_or(|ends| ends.server.ip().to_canonical().is_loopback());
        let of_headers = request.headers().get_all(HOST).into_iter();
        let of_headers = of_headers.filter(|value| !value.is_empty()).map(|value| {
            let authority = Authority::try_from(value.as_bytes());
            authority.map(|authority| authority.host().to_owned())
        });
        let of_uri = request.uri().host().map(|host| Ok(host.to_owned()));
        for host in of_headers.chain(of_uri).filter(|_| is_checked) {
            let host = host.map_err(|_| "the Host header cannot be read\n".to_owned())?;
            if !self.answers_to(&host) {
                return Err(format!(
                    "this node does not accept the host name {host}: use an IP address or localhost, or start the node with --http-hosts {host}\n"
                ));
            }
        }
        Ok(())
    }

    fn answers_to(&self, host: &str) -> bool {
        let address = host.trim_start_matches('[').trim_end_matches(']');
        address.parse::<IpAddr>().is_ok() || self.names.contains(&plain(host))
    }
}

/// Whether a request shows that it comes from elsewhere than a program on this machine.
pub(super) fn is_proxied<B>(request: &Request<B>) -> bool {
    let forwards = |name: &HeaderName| {
        name.as_str().starts_with("x-forwarded-")
            || ["forwarded", "via", "x-real-ip"].contains(&name.as_str())
    };
    let is_local = |host: &str| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        address.map_or_else(
            |_| plain(host) == "localhost",
            |address| address.to_canonical().is_loopback(),
        )
    };
    let mut hosts = request.headers().get_all(HOST).into_iter();
    request.headers().keys().any(forwards)
        || hosts
            .any(|value| !Authority::try_from(value.as_bytes()).is_ok_and(|of| is_local(of.host())))
}

/// Normalizes a name: case and a trailing dot are ignored.
fn plain(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;

    fn request(host: Option<&str>, at: &str) -> Request {
        let mut request = Request::builder().uri("/sql");
        if let Some(host) = host {
            request = request.header(HOST, host);
        }
        let ends = Endpoints {
            client: "127.0.0.1:1".parse().unwrap(),
            server: at.parse().unwrap(),
        };
        request.extension(ends).body(Body::empty()).unwrap()
    }

    #[test]
    fn only_names_of_this_machine_are_answered_on_loopback() {
        let hosts = Hosts::new(vec!["Db.Example".to_owned()]);
        let allows = |host, at| hosts.check(&request(host, at)).is_ok();
        let here = "127.0.0.1:6876";
        for host in [
            "localhost",
            "LocalHost.:6876",
            "127.0.0.1:6876",
            "10.0.0.7",
            "[::1]:6876",
            "db.example:1",
        ] {
            assert!(allows(Some(host), here), "{host}");
        }
        assert!(allows(None, here));
        for host in [
            "evil.example",
            "evil.example:6876",
            "localhost.evil.example",
            "127.0.0.1.evil.example",
            "a b",
        ] {
            for at in [here, "[::1]:6876", "[::ffff:127.0.0.1]:6876"] {
                assert!(!allows(Some(host), at), "{host}");
            }
        }
        let elsewhere = request(Some("node-1.internal:6876"), "10.0.0.7:6876");
        assert!(Hosts::new(vec![]).check(&elsewhere).is_ok());
        assert!(hosts.check(&elsewhere).is_err(), "names were given");
    }
}
