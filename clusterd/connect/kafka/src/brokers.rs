//! How to reach the brokers of a cluster.

use connect::{AddressFilter, Failure, Tls};
use rdkafka::ClientConfig;

use crate::native::{Client, Role, Settings};
use crate::worker::Worker;
use crate::{permanent, transient};

/// A connection to Kafka.
#[derive(Clone)]
pub struct Brokers {
    /// Each is `host:port`.
    pub addresses: Vec<String>,
    /// `None`: plain text. Without root certificates those of the system count. The broker's name
    /// is always verified, whatever the mode says.
    pub tls: Option<Tls>,
    pub sasl: Option<Sasl>,
    /// Also applies to the addresses that brokers advertise.
    pub guard: AddressFilter,
}

/// A login by password.
#[derive(Clone)]
pub struct Sasl {
    /// PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512.
    pub mechanism: String,
    pub username: String,
    pub password: String,
}

const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// Settings common to all clients.
const COMMON: [(&str, &str); 7] = [
    ("client.id", "clusterd"),
    ("allow.auto.create.topics", "false"),
    ("enable.metrics.push", "false"),
    ("socket.keepalive.enable", "true"),
    ("socket.nagle.disable", "true"),
    ("socket.connection.setup.timeout.ms", "8000"),
    ("reconnect.backoff.max.ms", "1000"),
];

impl Brokers {
    /// Logs in, and asks for the brokers of the cluster.
    pub async fn try_login(&self) -> Result<(), Failure> {
        let client = self.inspector().await?;
        client.call(|client| client.try_login()).await
    }

    /// How many partitions a topic has. It never creates the topic.
    pub async fn partitions(&self, topic: &str) -> Result<usize, Failure> {
        let (client, topic) = (self.inspector().await?, topic.to_owned());
        let found = client.call(move |client| client.topic(&topic)?.ok_or_else(|| missing(&topic)));
        Ok(found.await?.partitions)
    }

    /// A client that only asks questions.
    pub(crate) async fn inspector(&self) -> Result<Worker<Client>, Failure> {
        let settings = self.settings().await?;
        let create = move |abandoned| Client::new(settings, Role::Inspector, abandoned);
        Worker::start("kafka-inspector", create).await
    }

    pub(crate) async fn settings(&self) -> Result<Settings, Failure> {
        if self.addresses.is_empty() {
            return Err(permanent("the connection has no brokers"));
        }
        for address in &self.addresses {
            let (host, port) = split(address)?;
            match self.guard.addresses(host, port).await {
                // Another broker may answer. Each address is checked again when it is used.
                Ok(_) | Err(connect::Error::Resolve { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Settings {
            config: self.config()?,
            guard: resolved(&self.guard).await,
            tls: self.tls.clone(),
            runtime: tokio::runtime::Handle::current(),
        })
    }

    fn config(&self) -> Result<ClientConfig, Failure> {
        let mut config = ClientConfig::new();
        for (name, value) in COMMON {
            config.set(name, value);
        }
        config.set("bootstrap.servers", self.addresses.join(","));
        let protocol = match (&self.tls, &self.sasl) {
            (None, None) => "plaintext",
            (Some(_), None) => "ssl",
            (None, Some(_)) => "sasl_plaintext",
            (Some(_), Some(_)) => "sasl_ssl",
        };
        config.set("security.protocol", protocol);
        if let Some(tls) = &self.tls {
            set_tls(&mut config, tls)?;
        }
        if let Some(sasl) = &self.sasl {
            let mechanism = sasl.mechanism.to_ascii_uppercase();
            // Others would read files or start programs on this machine.
            if !MECHANISMS.contains(&mechanism.as_str()) {
                let message = format!("SASL mechanism \"{}\" is not supported", sasl.mechanism);
                return Err(Failure::new(connect::FailureKind::Unsupported, message)
                    .with_hint("Use PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512."));
            }
            config.set("sasl.mechanisms", mechanism);
            config.set("sasl.username", &sasl.username);
            config.set("sasl.password", &sasl.password);
        }
        Ok(config)
    }
}

/// A transient failure: somebody may create the topic, and a broker that has just started may not
/// know it yet.
pub(crate) fn missing(topic: &str) -> Failure {
    transient(format!("topic \"{topic}\" does not exist"))
}

fn set_tls(config: &mut ClientConfig, tls: &Tls) -> Result<(), Failure> {
    if tls.client_certificate.is_some() != tls.client_key.is_some() {
        return Err(permanent(
            "a client's certificate and its key belong together",
        ));
    }
    config.set("enable.ssl.certificate.verification", "true");
    config.set("ssl.endpoint.identification.algorithm", "https");
    for (name, pem) in [
        ("ssl.ca.pem", &tls.root_certificates),
        ("ssl.certificate.pem", &tls.client_certificate),
        ("ssl.key.pem", &tls.client_key),
    ] {
        match pem.as_deref().map(str::from_utf8) {
            None => {}
            // An empty text would count as no setting.
            Some(Ok(pem)) if pem.contains("-----BEGIN ") => drop(config.set(name, pem)),
            Some(_) => return Err(permanent("a certificate or key is not in PEM form")),
        }
    }
    Ok(())
}

fn split(address: &str) -> Result<(&str, u16), Failure> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._:".contains(c);
    let parts = address.rsplit_once(':').and_then(|(host, port)| {
        let host = match host.strip_prefix('[') {
            Some(rest) => rest.strip_suffix(']')?,
            None if host.contains(':') => return None,
            None => host,
        };
        let port = port.parse().ok().filter(|port| *port != 0)?;
        (!host.is_empty() && host.chars().all(is_plain)).then_some((host, port))
    });
    parts.ok_or_else(|| {
        permanent(format!("\"{address}\" is not the address of a broker"))
            .with_hint("Write host:port. Several brokers go into BROKERS ('a:9092', 'b:9092').")
    })
}

/// The same guard with addresses instead of names, because librdkafka asks it where it cannot wait.
async fn resolved(guard: &AddressFilter) -> AddressFilter {
    let mut own = vec![];
    for (host, port) in &guard.own {
        let found = tokio::net::lookup_host((host.as_str(), *port)).await;
        let found = found.into_iter().flatten();
        own.extend(found.map(|address| (address.ip().to_string(), *port)));
    }
    AddressFilter { own }
}
