//! How to reach an upstream server.

use std::fmt;

use crate::{AddressFilter, Tls};

/// An upstream server and the login to it.
#[derive(Clone)]
pub struct Upstream {
    pub host: String,
    pub port: u16,
    pub database: String,
    pub user: String,
    pub password: Option<String>,
    pub tls: Tls,
    pub guard: AddressFilter,
}

impl Upstream {
    /// A server without password and TLS.
    pub fn new(host: &str, port: u16, database: &str, user: &str) -> Upstream {
        Upstream {
            host: host.to_owned(),
            port,
            database: database.to_owned(),
            user: user.to_owned(),
            password: None,
            tls: Tls::default(),
            guard: AddressFilter::default(),
        }
    }

    /// Another name of the same host is not recognized.
    pub fn is_same_database(&self, other: &Upstream) -> bool {
        (&self.host, self.port, &self.database) == (&other.host, other.port, &other.database)
    }
}

impl fmt::Debug for Upstream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Upstream {
            host,
            port,
            database,
            user,
            password: _,
            tls,
            guard: _,
        } = self;
        write!(f, "{user}@{host}:{port}/{database} ({:?})", tls.mode)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_not_printed() {
        let mut upstream = Upstream::new("db", 5432, "shop", "cdc");
        upstream.password = Some("geheim".to_owned());
        assert_eq!(format!("{upstream:?}"), "cdc@db:5432/shop (Disable)");
    }
}
