//! The extensions of PostgreSQL that are built in. CREATE EXTENSION accepts them and changes
//! nothing.

/// Name, version, description, whether PostgreSQL trusts it.
pub const AVAILABLE: [(&str, &str, &str, bool); 9] = [
    ("btree_gin", "1.3", "GIN indexes on scalar types", true),
    ("btree_gist", "1.7", "GiST indexes on scalar types", true),
    ("citext", "1.6", "case-insensitive text", true),
    (
        "pg_stat_statements",
        "1.10",
        "statistics of statements",
        false,
    ),
    ("pg_trgm", "1.6", "text similarity by trigrams", true),
    ("pgcrypto", "1.3", "cryptographic functions", true),
    ("plpgsql", "1.0", "PL/pgSQL procedural language", true),
    ("unaccent", "1.1", "removes accents from text", true),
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
    matches!(
        name,
        "digest"
            | "hmac"
            | "crypt"
            | "gen_salt"
            | "gen_random_bytes"
            | "unaccent"
            | "gen_random_uuid"
            | "uuid_nil"
            | "similarity"
            | "word_similarity"
            | "strict_word_similarity"
            | "show_trgm"
            | "show_limit"
            | "pg_stat_statements_reset"
    ) || name.starts_with("uuid_generate_")
        || name.starts_with("uuid_ns_")
}

/// The same for types.
pub fn has_type(name: &str) -> bool {
    matches!(name, "citext" | "_citext")
}
