//! Where clients connect, and how they log in. An endpoint shows only its address, never a password.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use harness::certificates::AnyCertificate;
use harness::certificates::crypto_provider;
use harness::{Sql, Target};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::{Config, Error};
use tokio_postgres_rustls::MakeRustlsConnect;

const URL_FORM: &str = "expected postgres://USER:PASSWORD@HOST:PORT/DATABASE with one host, and with special characters percent-encoded; sslmode may be disable, prefer or require, and --tls-ca verifies the nodes";

const DEFAULT_PORT: u16 = 6875;

/// A node, or a load balancer.
#[derive(Clone)]
pub struct Endpoint {
    address: String,
    config: Config,
    tls: MakeRustlsConnect,
}

impl Endpoint {
    /// A node that this program has started.
    pub fn local(target: &Target) -> Result<Endpoint> {
        let mut config = target.config();
        config.ssl_mode(SslMode::Disable);
        Endpoint::new(config, None)
    }

    /// `password` is for a URL without one. With an `authority`, TLS is required and verified.
    pub fn parse(url: &str, password: Option<&str>, authority: Option<&Path>) -> Result<Endpoint> {
        // The driver splits at the first `@`, so a part of the password could be shown as the host.
        let is_ambiguous = url
            .rsplit_once('@')
            .is_some_and(|(login, _)| login.contains(['@', '?']));
        ensure!(!is_ambiguous, URL_FORM);
        // The driver's errors quote their input.
        let mut config: Config = with_port(url).parse().ok().context(URL_FORM)?;
        if config.get_ports().is_empty() {
            config.port(DEFAULT_PORT);
        }
        if config.get_user().is_none() {
            config.user("clusterd");
        }
        if config.get_dbname().is_none() {
            config.dbname("clusterd");
        }
        if let (None, Some(password)) = (config.get_password(), password) {
            config.password(password);
        }
        if authority.is_some() {
            ensure!(
                config.get_ssl_mode() != SslMode::Disable,
                "sslmode=disable contradicts --tls-ca"
            );
            config.ssl_mode(SslMode::Require);
        }
        Endpoint::new(config, authority)
    }

    fn new(mut config: Config, authority: Option<&Path>) -> Result<Endpoint> {
        let address = match (config.get_hosts(), config.get_ports()) {
            ([Host::Tcp(host)], [port]) if host.contains(':') => format!("[{host}]:{port}"),
            ([Host::Tcp(host)], [port]) => format!("{host}:{port}"),
            _ => bail!(URL_FORM),
        };
        config.application_name("jepsen");
        let tls = ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
            .with_safe_default_protocol_versions()?;
        let tls = match authority {
            Some(path) => {
                tls.with_root_certificates(roots(path).with_context(|| path.display().to_string())?)
            }
            None => tls
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(AnyCertificate)),
        };
        Ok(Endpoint {
            address,
            config,
            tls: MakeRustlsConnect::new(tls.with_no_client_auth()),
        })
    }

    pub fn with_database(&self, name: &str) -> Endpoint {
        let mut endpoint = self.clone();
        endpoint.config.dbname(name);
        endpoint
    }

    pub async fn connect(&self) -> Result<Sql, Error> {
        let sql = Sql::connect(&self.config, self.tls.clone()).await?;
        // The checks compare views with their queries. Older releases refuse the setting.
        match sql.run("set clusterd.view_matching = off").await {
            Err(error) if error.as_db_error().is_none() => Err(error),
            Ok(()) | Err(_) => Ok(sql),
        }
    }

    /// Removes the password from the output of another program.
    pub fn redact(&self, text: &str) -> String {
        match self.config.get_password() {
            None | Some([]) => text.to_owned(),
            Some(password) => text.replace(&*String::from_utf8_lossy(password), "***"),
        }
    }
}

/// Adds the default port to a host without one, where the driver would add PostgreSQL's.
fn with_port(url: &str) -> String {
    let Some(scheme) = url.find("://") else {
        return url.to_owned();
    };
    let start = url.find('@').map_or(scheme + 3, |at| at + 1);
    let end = url[start..]
        .find(['/', '?'])
        .map_or(url.len(), |at| start + at);
    let host = url[start..end].trim_end_matches(':');
    if host.is_empty() || (host.contains(':') && !host.ends_with(']')) {
        return url.to_owned();
    }
    format!("{}{host}:{DEFAULT_PORT}{}", &url[..start], &url[end..])
}

/// Removes the words of a text that may be URLs with passwords.
pub fn redact_urls(text: &str) -> String {
    let redact = |word: &str| {
        if word.contains("password=")
            || word
                .rsplit_once('@')
                .is_some_and(|(login, _)| login.contains(':'))
        {
            word.replace(word.trim_end(), "***")
        } else {
            word.to_owned()
        }
    };
    text.split_inclusive(char::is_whitespace)
        .map(redact)
        .collect()
}

fn roots(path: &Path) -> Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(path)? {
        roots.add(certificate?)?;
    }
    ensure!(!roots.is_empty(), "it has no certificate in PEM form");
    Ok(roots)
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_port_is_that_of_clusterd() -> Result<()> {
        for (url, address) in [
            ("postgres://db", "db:6875"),
            ("postgres://u:p@db:/d", "db:6875"),
            ("postgres://[::1]?user=u", "[::1]:6875"),
            ("postgres:///d?host=db", "db:6875"),
            ("postgres://db:5432/d", "db:5432"),
        ] {
            assert_eq!(Endpoint::parse(url, None, None)?.to_string(), address);
        }
        Ok(())
    }

    #[test]
    fn no_url_shows_its_password() {
        for (url, shown) in [
            ("postgres://u:a%40secret@localhost:1/d", "localhost:1"),
            ("postgresql://[::1]:1?password=secret", "[::1]:1"),
            ("postgres://u:a@secret@localhost:1/d", URL_FORM),
            ("postgres://localhost:1?password=a@secret", URL_FORM),
            ("postgres://localhost:1?password=a&secret=b", URL_FORM),
            ("u:secret@localhost:1", URL_FORM),
        ] {
            let parsed = Endpoint::parse(url, None, None);
            assert_eq!(
                parsed.map_or_else(|error| format!("{error:#}"), |node| node.to_string()),
                shown
            );
            assert_eq!(
                redact_urls(&format!("unexpected '{url}' found")),
                "unexpected *** found"
            );
        }
    }
}
