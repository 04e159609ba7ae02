//! The options that each kind of connection has.

use catalog::external::{Connection, ConnectionValue, System};
use repr::{SqlError, SqlState};
use syntax::error::unsupported_feature;

/// The kind of value that a connection option takes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OptionKind {
    /// Text, or a secret that has it.
    Text,
    /// Only a secret: everybody can read the definitions of connections.
    Secret,
    /// Only text.
    Plain,
    Port,
    /// `host:port`, several with commas.
    Addresses,
    Url,
    /// In any case.
    OneOf(&'static [&'static str]),
}

type Options = &'static [(&'static str, OptionKind)];

const SERVER: Options = &[
    ("host", OptionKind::Text),
    ("port", OptionKind::Port),
    ("user", OptionKind::Text),
    ("password", OptionKind::Secret),
];
const CERTIFICATES: Options = &[
    ("ssl certificate authority", OptionKind::Text),
    ("ssl certificate", OptionKind::Text),
    ("ssl key", OptionKind::Secret),
];
const POSTGRES: Options = &[
    ("database", OptionKind::Text),
    (
        "ssl mode",
        OptionKind::OneOf(&["disable", "require", "verify-ca", "verify-full"]),
    ),
];
const MYSQL: Options = &[(
    "ssl mode",
    OptionKind::OneOf(&["disabled", "required", "verify_ca", "verify_identity"]),
)];
const KAFKA: Options = &[
    ("broker", OptionKind::Addresses),
    ("brokers", OptionKind::Addresses),
    (
        "security protocol",
        OptionKind::OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]),
    ),
    (
        "sasl mechanisms",
        OptionKind::OneOf(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]),
    ),
    ("sasl username", OptionKind::Text),
    ("sasl password", OptionKind::Secret),
    ("progress topic", OptionKind::Plain),
];
const REGISTRY: Options = &[
    ("url", OptionKind::Url),
    ("username", OptionKind::Text),
    ("password", OptionKind::Secret),
];
const AWS: Options = &[
    ("access key id", OptionKind::Text),
    ("secret access key", OptionKind::Secret),
    ("session token", OptionKind::Secret),
    ("region", OptionKind::Plain),
    ("endpoint", OptionKind::Url),
];

const HTTP: Options = &[
    ("url", OptionKind::Text),
    ("headers", OptionKind::Text),
    ("signing key", OptionKind::Secret),
    ("ssl certificate authority", OptionKind::Text),
];

const SYSTEMS: [System; 6] = [
    System::Postgres,
    System::MySql,
    System::Kafka,
    System::SchemaRegistry,
    System::Aws,
    System::Http,
];

fn options_of(system: System) -> impl Iterator<Item = &'static (&'static str, OptionKind)> {
    let lists: &[Options] = match system {
        System::Postgres => &[SERVER, POSTGRES, CERTIFICATES],
        System::MySql => &[SERVER, MYSQL, CERTIFICATES],
        System::Kafka => &[KAFKA, CERTIFICATES],
        System::SchemaRegistry => &[REGISTRY, CERTIFICATES],
        System::Aws => &[AWS],
        System::Http => &[HTTP],
    };
    lists.iter().copied().flatten()
}

/// As SHOW CONNECTIONS calls it.
pub fn system_name(system: System) -> &'static str {
    match system {
        System::Postgres => "postgres",
        System::MySql => "mysql",
        System::Kafka => "kafka",
        System::SchemaRegistry => "confluent-schema-registry",
        System::Aws => "aws",
        System::Http => "http",
    }
}

/// As CREATE CONNECTION calls it.
pub(super) fn system_words(system: System) -> String {
    system_name(system).replace('-', " ").to_uppercase()
}

pub(super) fn system(name: &str) -> Result<System, SqlError> {
    let words = name.to_uppercase();
    let found = SYSTEMS
        .into_iter()
        .find(|system| system_words(*system) == words);
    found.ok_or_else(|| {
        let error = match name {
            "ssh" | "iceberg" => unsupported_feature(format!("CREATE CONNECTION TO {words}")),
            _ => SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("unrecognized kind of connection \"{name}\""),
            ),
        };
        error.with_hint(format!(
            "Connections can be made TO {}.",
            SYSTEMS.map(system_words).join(", ")
        ))
    })
}

pub(super) fn known_option(system: System, name: &str) -> Result<OptionKind, SqlError> {
    let known = options_of(system).find(|(known, _)| *known == name);
    let unknown = || {
        let names: Vec<String> = options_of(system)
            .map(|(name, _)| name.to_uppercase())
            .collect();
        SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("unrecognized {} option \"{name}\"", system_words(system)),
        )
        .with_hint(format!("The options are {}.", names.join(", ")))
    };
    known.map(|(_, allowed)| *allowed).ok_or_else(unknown)
}

/// The value as it is stored.
pub(super) fn checked_value(
    name: &str,
    allowed: OptionKind,
    value: ConnectionValue,
) -> Result<ConnectionValue, SqlError> {
    let invalid = |hint: &str| {
        let message = format!("invalid value for the option {name}");
        Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_hint(hint))
    };
    let ConnectionValue::Text(text) = &value else {
        return if matches!(allowed, OptionKind::Text | OptionKind::Secret) {
            Ok(value)
        } else {
            invalid("It cannot be a secret.")
        };
    };
    match allowed {
        OptionKind::Secret => invalid(&format!(
            "CREATE SECRET s AS '...', and name it: {name} SECRET s."
        )),
        OptionKind::Port if !is_port(text) => invalid("A port is a number from 1 to 65535."),
        OptionKind::Addresses if !text.split(',').all(is_address) => invalid("Write 'host:port'."),
        OptionKind::Url if !is_url(text) => {
            invalid("Write 'https://host' or 'http://host:port', without a user or a password.")
        }
        OptionKind::OneOf(all) => match all.iter().find(|one| one.eq_ignore_ascii_case(text)) {
            Some(one) => Ok(ConnectionValue::Text((*one).to_owned())),
            None => invalid(&format!("Available values: {}.", all.join(", "))),
        },
        OptionKind::Text | OptionKind::Plain if text.is_empty() => invalid("It cannot be empty."),
        OptionKind::Text
        | OptionKind::Plain
        | OptionKind::Port
        | OptionKind::Addresses
        | OptionKind::Url => Ok(value),
    }
}

fn is_port(text: &str) -> bool {
    text.parse::<u16>().is_ok_and(|port| port > 0)
}

fn is_address(text: &str) -> bool {
    let is_host = |host: &str| !host.is_empty() && !host.contains(['/', ' ', '@']);
    text.trim()
        .rsplit_once(':')
        .is_some_and(|(host, port)| is_host(host) && is_port(port))
}

fn is_url(text: &str) -> bool {
    let rest = text
        .strip_prefix("https://")
        .or_else(|| text.strip_prefix("http://"));
    rest.is_some_and(|rest| !rest.is_empty() && !rest.contains(['@', ' ', '?', '#']))
}

/// Whether the connection has all options that it needs, and none that contradict each other.
pub(super) fn check_complete(connection: &Connection) -> Result<(), SqlError> {
    let has = |name: &str| connection.options.contains_key(name);
    let required: &[&str] = match connection.to {
        System::Postgres => &["host", "user", "database"],
        System::MySql => &["host", "user"],
        System::Kafka => return check_kafka(connection),
        System::SchemaRegistry if has("password") => &["url", "username"],
        System::SchemaRegistry | System::Http => &["url"],
        System::Aws => &["access key id", "secret access key"],
    };
    check_has(connection, required)
}

fn check_has(connection: &Connection, required: &[&str]) -> Result<(), SqlError> {
    match required
        .iter()
        .find(|name| !connection.options.contains_key(**name))
    {
        None => Ok(()),
        Some(name) => Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("{} option is required", name.to_uppercase()),
        )),
    }
}

fn check_kafka(connection: &Connection) -> Result<(), SqlError> {
    let options = &connection.options;
    if options.contains_key("broker") == options.contains_key("brokers") {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "one of the options BROKER and BROKERS is required",
        ));
    }
    let has_any = |prefix: &str| options.keys().any(|name| name.starts_with(prefix));
    let (uses_sasl, uses_tls) = match options.get("security protocol") {
        Some(ConnectionValue::Text(protocol)) => {
            (protocol.starts_with("SASL"), protocol.ends_with("SSL"))
        }
        Some(ConnectionValue::Secret(_)) | None => (has_any("sasl "), true),
    };
    for (kind, is_used) in [("sasl ", uses_sasl), ("ssl ", uses_tls)] {
        if has_any(kind) && !is_used {
            let message = format!(
                "this SECURITY PROTOCOL does not use the {}options",
                kind.to_uppercase()
            );
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
    }
    if uses_sasl {
        check_has(
            connection,
            &["sasl mechanisms", "sasl username", "sasl password"],
        )
    } else {
        Ok(())
    }
}
