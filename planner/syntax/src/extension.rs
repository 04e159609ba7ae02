//! The extensions of PostgreSQL that are built in. CREATE EXTENSION accepts them and changes
//! nothing.

/// Name, version, description, whether PostgreSQL trusts it.
pub const AVAILABLE: [(&str, &str, &str, bool); 4] = [
    (
        "pg_trgm",
        "1.6",
        "operator classes of trigram indexes",
        true,
    ),
    ("pgcrypto", "1.3", "cryptographic functions", true),
    ("plpgsql", "1.0", "PL/pgSQL procedural language", true),
    (
        "uuid-ossp",
        "1.1",
        "generate universally unique identifiers (UUIDs)",
        true,
    ),
];

pub(crate) fn is_built_in(extension: &str) -> bool {
    AVAILABLE.iter().any(|(name, ..)| *name == extension)
}

/// Whether PostgreSQL has this function in the schema into which its extension was installed. Dumps
/// name that schema.
pub fn has_function(name: &str) -> bool {
    matches!(name, "digest" | "hmac" | "gen_random_uuid" | "uuid_nil")
        || name.starts_with("uuid_generate_")
        || name.starts_with("uuid_ns_")
}
