//! Which nodes to connect to, and as whom. Flags win over the URL, and the URL over variables.

use crate::ConnectionArgs;
use crate::error::{Error, Result};
use crate::password;
use connect::tls::{Tls, TlsMode};
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::time::Duration;

const HOST: &str = "127.0.0.1";
const PORT: u16 = 6875;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The parameters of a URL, and their variables.
const PARAMETERS: [(&str, &str); 12] = [
    ("host", "PGHOST"),
    ("port", "PGPORT"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("dbname", "PGDATABASE"),
    ("options", "PGOPTIONS"),
    ("application_name", "PGAPPNAME"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
];

/// Variables that set a session's settings.
const SETTINGS: [(&str, &str); 2] = [("TimeZone", "PGTZ"), ("DateStyle", "PGDATESTYLE")];

/// To ignore one of these would connect to another server, or with less protection than was asked for.
const UNSUPPORTED: [&str; 5] = [
    "PGSERVICE",
    "PGHOSTADDR",
    "PGSSLCRL",
    "PGCHANNELBINDING",
    "PGREQUIREAUTH",
];

/// The address of a node. A host that begins with a slash is the directory of a Unix socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub host: String,
    pub port: u16,
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

#[derive(Clone)]
pub struct Target {
    /// At least one.
    pub nodes: Vec<Node>,
    pub user: String,
    pub database: String,
    pub password: Option<String>,
    /// Further parameters of the startup message.
    pub settings: Vec<(&'static str, String)>,
    pub tls: Tls,
    /// A server that offers no TLS is accepted.
    pub is_tls_optional: bool,
    pub connect_timeout: Duration,
}

impl Target {
    pub fn new(args: &ConnectionArgs, variable: &dyn Fn(&str) -> Option<String>) -> Result<Target> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        if let Some(name) = UNSUPPORTED.iter().find(|name| variable(name).is_some()) {
            return Err(invalid(format!("{name} is not supported: unset it")));
        }
        let with_values = |names: &[(&'static str, &str)]| -> Vec<_> {
            let value = |&(key, name): &(&'static str, &str)| Some((key, variable(name)?));
            names.iter().filter_map(value).collect()
        };
        let mut given = Parameters(with_values(&PARAMETERS).into_iter().collect());
        given.set_addresses(variable("CLUSTERD_SQL_ADDR").as_deref())?;
        if let Some(url) = &args.url {
            given.set_url(url)?;
        }
        given.set_addresses(args.sql_addr.as_deref())?;
        given.set("host", args.host.clone().unwrap_or_default());
        given.set("port", args.port.clone().unwrap_or_default());
        let name = |flag: &Option<String>, key| {
            let name = flag.as_deref().or(given.get(key));
            name.unwrap_or("clusterd").to_owned()
        };
        let mut settings = with_values(&SETTINGS);
        settings.extend(given.get("options").map(|text| ("options", text.into())));
        let application = given.get("application_name").unwrap_or("clusterd sql");
        settings.push(("application_name", application.to_owned()));
        let (tls, is_tls_optional) = given.tls(args.tls_ca.as_deref())?;
        Ok(Target {
            nodes: given.nodes()?,
            user: name(&args.user, "user"),
            database: checked_database(name(&args.database, "dbname"))?,
            password: given.get("password").map(str::to_owned),
            settings,
            tls,
            is_tls_optional,
            connect_timeout: given.connect_timeout()?,
        })
    }

    pub fn password_for(&self, node: &Node) -> Result<Option<String>> {
        if self.password.is_some() {
            return Ok(self.password.clone());
        }
        let found = password::find(&password::Login {
            host: &node.host,
            port: node.port,
            database: &self.database,
            user: &self.user,
        });
        found.map_err(|error| invalid(error.to_string()))
    }
}

/// Values by the keys of [`PARAMETERS`]. As in libpq, `host` and `port` are lists.
struct Parameters(BTreeMap<&'static str, String>);

impl Parameters {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    fn set(&mut self, key: &'static str, value: String) {
        if value.chars().any(|char| char != ',') {
            self.0.insert(key, value);
        }
    }

    /// No error quotes the URL, because it may contain a password.
    fn set_url(&mut self, url: &str) -> Result<()> {
        let schemes = ["postgres://", "postgresql://"];
        let rest = schemes.iter().find_map(|scheme| url.strip_prefix(scheme));
        let rest = rest.ok_or_else(|| {
            invalid("a URL begins with postgres://; give a database with -d, and SQL with -c")
        })?;
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (login, addresses) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        self.set("user", decode(user)?);
        self.set("password", decode(password)?);
        self.set("dbname", decode(database)?);
        self.set_addresses(Some(&decode(addresses)?))?;
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            let keys = PARAMETERS.map(|(key, _)| key);
            let known = keys.iter().find(|known| **known == key).ok_or_else(|| {
                let keys = keys.join(", ");
                invalid(format!("a URL may have only these parameters: {keys}"))
            })?;
            self.set(known, decode(value)?);
        }
        Ok(())
    }

    /// Takes `host:port,[::1]:port,host`.
    fn set_addresses(&mut self, addresses: Option<&str>) -> Result<()> {
        let (mut hosts, mut ports) = (vec![], vec![]);
        for address in addresses.unwrap_or_default().split(',') {
            let (host, port) = match address.strip_prefix('[') {
                Some(rest) => rest
                    .split_once(']')
                    .map(|(host, port)| (host, port.trim_start_matches(':')))
                    .ok_or_else(|| invalid("an IPv6 address lacks its closing bracket"))?,
                None => address.split_once(':').unwrap_or((address, "")),
            };
            hosts.push(host);
            ports.push(port);
        }
        self.set("host", hosts.join(","));
        self.set("port", ports.join(","));
        Ok(())
    }

    fn nodes(&self) -> Result<Vec<Node>> {
        let list = |key| self.get(key).unwrap_or_default().split(',').map(str::trim);
        let (hosts, ports): (Vec<_>, Vec<_>) = (list("host").collect(), list("port").collect());
        if ports.len() != 1 && ports.len() != hosts.len() {
            return Err(invalid("give one port, or as many ports as hosts"));
        }
        let node = |(host, port): (&str, &&str)| {
            let port = match *port {
                "" => Ok(PORT),
                port => port.parse(),
            };
            Ok(Node {
                host: if host.is_empty() { HOST } else { host }.to_owned(),
                port: port.map_err(|_| invalid("a port is a number up to 65535"))?,
            })
        };
        let addresses = hosts.into_iter().zip(ports.iter().cycle());
        addresses.map(node).collect()
    }

    /// The settings, and whether a server without TLS is accepted.
    fn tls(&self, tls_ca: Option<&Path>) -> Result<(Tls, bool)> {
        let (mode, is_optional) = match self.get("sslmode").unwrap_or("prefer") {
            _ if tls_ca.is_some() => (TlsMode::VerifyFull, false),
            "disable" => (TlsMode::Disable, true),
            "allow" | "prefer" => (TlsMode::Require, true),
            "require" => (TlsMode::Require, false),
            "verify-ca" => (TlsMode::VerifyCa, false),
            "verify-full" => (TlsMode::VerifyFull, false),
            other => {
                return Err(invalid(format!(
                    "sslmode must be disable, prefer, require, verify-ca or verify-full, not {other:?}"
                )));
            }
        };
        let read = |path: &Path| {
            let content = std::fs::read(path);
            content.map_err(|error| invalid(format!("cannot read {}: {error}", path.display())))
        };
        let path = |key| self.get(key).map(Path::new);
        let tls = Tls {
            mode,
            root_certificates: tls_ca.or(path("sslrootcert")).map(read).transpose()?,
            client_certificate: path("sslcert").map(read).transpose()?,
            client_key: path("sslkey").map(read).transpose()?,
        };
        Ok((tls, is_optional))
    }

    fn connect_timeout(&self) -> Result<Duration> {
        match self.get("connect_timeout").map(str::parse::<u32>) {
            None => Ok(CONNECT_TIMEOUT),
            Some(Ok(0)) => Ok(Duration::MAX),
            Some(Ok(seconds)) => Ok(Duration::from_secs(seconds.into())),
            Some(Err(_)) => Err(invalid("connect_timeout is a number of seconds")),
        }
    }
}

/// psql takes a URL in place of a database's name. As a name, it would go to another server, with its password.
pub fn checked_database(name: String) -> Result<String> {
    if name.contains("://") || name.contains("password=") {
        return Err(invalid(
            "a database has a plain name: give a URL as the first argument",
        ));
    }
    Ok(name)
}

fn decode(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded.map_err(|_| invalid("the URL is not UTF-8"))?.into())
}

fn invalid(text: impl Into<String>) -> Error {
    Error::Target(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args, Command, FromArgMatches};

    fn target(args: &str, variables: &[(&str, &str)]) -> String {
        let command = ConnectionArgs::augment_args(Command::new("sql").disable_help_flag(true))
            .no_binary_name(true);
        let matches = command.get_matches_from(args.split_whitespace());
        let variable = |name: &str| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        match Target::new(
            &ConnectionArgs::from_arg_matches(&matches).unwrap(),
            &variable,
        ) {
            Err(error) => error.to_string(),
            Ok(target) => {
                let nodes: Vec<_> = target.nodes.iter().map(Node::to_string).collect();
                let (nodes, password) = (nodes.join(","), target.password.unwrap_or_default());
                format!("{}:{password}@{nodes}/{}", target.user, target.database)
            }
        }
    }

    #[test]
    fn flags_win_over_the_url_and_the_url_over_variables() {
        assert_eq!(target("", &[]), "clusterd:@127.0.0.1:6875/clusterd");
        let variables = [("PGHOST", "a,b"), ("PGPORT", "1"), ("PGUSER", "u")];
        for (args, expected) in [
            ("", "u:@a:1,b:1/clusterd"),
            ("-h c -p 2", "u:@c:2/clusterd"),
            ("postgres:///d", "u:@a:1,b:1/d"),
            ("postgres://v:p%40:@c/", "v:p@:@c:1/clusterd"),
            ("postgres://c:2,[::1]:3,d", "u:@c:2,[::1]:3,d:6875/clusterd"),
            ("postgresql://c/d?host=%2Ftmp&user=v", "v:@/tmp:1/d"),
            ("postgres://v@c/d -U w -d e --sql-addr f:4", "w:@f:4/e"),
        ] {
            assert_eq!(target(args, &variables), expected, "{args}");
        }
    }

    #[test]
    fn errors_do_not_quote_passwords() {
        for url in [
            "mysql://u:secret@h",
            "postgres://u:secret/x@h",
            "-d postgres://u:secret@h",
            "postgres://u:x?secret@h",
            "postgres://u:secret@[::1",
            "postgres://u:secret@h?port=1,2",
            "postgres://u:secret@h?sslmode=maybe",
        ] {
            let message = target(url, &[]);
            assert!(!message.contains("secret"), "{url}: {message}");
        }
        let refused = target("", &[("PGSERVICE", "production")]);
        assert_eq!(refused, "PGSERVICE is not supported: unset it");
    }
}
