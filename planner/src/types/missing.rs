//! Types and functions of PostgreSQL, its common extensions and Materialize that are not supported,
//! and what to use in their place.

use repr::SqlError;
use syntax::error::unsupported_feature;

/// The names of types, the functions that only make or read them, and a hint.
const MISSING: &[(&str, &str, &str)] = &[
    ("money", "money cash_words", "Use numeric."),
    (
        "macaddr macaddr8",
        "macaddr macaddr8 macaddr8_set7bit",
        "Use text.",
    ),
    (
        "point line lseg box path polygon circle",
        "point line lseg box path polygon circle area center diagonal diameter height width isclosed isopen npoints pclose popen radius slope bound_box ishorizontal isvertical isparallel isperp",
        "Use columns of type double precision.",
    ),
    (
        "xml",
        "xml xmlexists xmlagg xmlcomment xmlconcat xpath xpath_exists xml_is_well_formed xml_is_well_formed_document xml_is_well_formed_content table_to_xml query_to_xml cursor_to_xml schema_to_xml database_to_xml table_to_xmlschema query_to_xmlschema cursor_to_xmlschema schema_to_xmlschema database_to_xmlschema table_to_xml_and_xmlschema query_to_xml_and_xmlschema schema_to_xml_and_xmlschema database_to_xml_and_xmlschema",
        "Use text.",
    ),
    (
        "tid",
        "currtid2",
        "Rows have no place of their own. Use the primary key.",
    ),
    (
        "xid8 txid_snapshot pg_snapshot pg_lsn",
        "pg_lsn",
        "Use mz_timestamp. mz_now() is the time of the transaction.",
    ),
    (
        "unknown anycompatible anycompatiblearray anycompatiblemultirange anycompatiblenonarray anycompatiblerange anymultirange anynonarray anyrange gtsvector pg_dependencies pg_mcv_list pg_ndistinct pg_node_tree",
        "",
        "Use the type that the values have, such as text.",
    ),
    (
        "cardinal_number character_data sql_identifier time_stamp yes_or_no",
        "",
        "Use the base type of this domain of information_schema.",
    ),
    ("refcursor", "", "Use text for the name of a cursor."),
    // From extensions.
    (
        "hstore",
        "hstore akeys avals skeys svals hstore_to_json hstore_to_jsonb",
        "Use jsonb.",
    ),
    (
        "ltree lquery ltxtquery",
        "nlevel subpath",
        "Use an array of text.",
    ),
    (
        "vector halfvec geometry geography",
        "",
        "Use an array of real, or columns of type double precision.",
    ),
    // From Materialize.
    (
        "uint2 uint4 uint8",
        "",
        "Use a signed integer or numeric, with a CHECK constraint.",
    ),
    (
        "list map",
        "list_agg list_append list_prepend list_cat list_length list_length_max list_n_layers list_remove map_agg map_build map_length",
        "Use an array in place of a list, and jsonb in place of a map.",
    ),
];

const OF_TRANSACTIONS: &str = "txid_current txid_current_if_assigned txid_current_snapshot txid_status txid_visible_in_snapshot txid_snapshot_xip txid_snapshot_xmax txid_snapshot_xmin pg_current_xact_id pg_current_xact_id_if_assigned pg_current_snapshot pg_snapshot_xip pg_snapshot_xmax pg_snapshot_xmin pg_visible_in_snapshot pg_xact_status pg_xact_commit_timestamp pg_last_committed_xact";

/// The names in `pg_proc` of PostgreSQL 15 that are not in this server's. Most implement an
/// operator or a type, or are about PostgreSQL's storage.
const OF_POSTGRES: &str = include_str!("missing/functions.txt");

/// The same of the relations in `pg_catalog` and `information_schema`.
const RELATIONS: &str = include_str!("missing/relations.txt");

/// How the names of whole families of such functions begin.
const FAMILIES_OF_POSTGRES: &str = "brin_ gin_ pg_control_ pg_copy_ pg_create_ pg_current_wal_ pg_event_trigger_ pg_extension_ pg_get_wal_ pg_logical_ pg_ls_ pg_replication_ pg_stat_ pg_wal";

const OF_MATERIALIZE: &str = "mz_version mz_version_num mz_uptime mz_environment_id mz_row_size csv_extract regexp_extract crc32 seahash kafka_murmur2 constant_time_eq date_bin_hopping timezone_offset try_parse_monotonic_iso8601_timestamp has_role has_secret_privilege has_connection_privilege";

const OF_PGCRYPTO: &str = "encrypt decrypt encrypt_iv decrypt_iv armor dearmor pgp_sym_encrypt pgp_sym_decrypt pgp_pub_encrypt pgp_pub_decrypt";

const OF_LARGE_OBJECTS: &str = "lo_from_bytea lo_get lo_put lo_create lo_creat lo_open lo_close lo_unlink lo_import lo_export loread lowrite lo_lseek lo_lseek64 lo_tell lo_tell64 lo_truncate lo_truncate64";

fn has(names: &str, name: &str) -> bool {
    names.split_whitespace().any(|one| one == name)
}

pub(super) fn is_missing(ty: &str) -> bool {
    MISSING.iter().any(|(types, _, _)| has(types, ty))
}

/// For a type that PostgreSQL has, named as it was written.
pub(super) fn unsupported_type(name: &str) -> SqlError {
    let error = unsupported_feature(format!("type {name}"));
    let base = name.split('(').next().unwrap_or(name).trim();
    match MISSING.iter().find(|(types, _, _)| has(types, base)) {
        Some((_, _, hint)) => error.with_hint(*hint),
        None => error,
    }
}

/// 0A000, if it is a system relation that PostgreSQL has.
pub(crate) fn unsupported_relation(schema: Option<&str>, name: &str) -> Option<SqlError> {
    let name = match schema {
        None | Some("pg_catalog") => name.to_owned(),
        Some(schema) => format!("{schema}.{name}"),
    };
    has(RELATIONS, &name).then(|| {
        unsupported_feature(format!("the system relation {name}"))
            .with_hint("SELECT relname FROM pg_class lists the relations that there are.")
    })
}

/// 0A000 with a hint, if it is a function that others have.
pub(crate) fn unsupported_function(name: &str) -> Option<SqlError> {
    let hint = instead_of_function(name)?;
    Some(unsupported_feature(format!("function {name}")).with_hint(hint))
}

fn instead_of_function(name: &str) -> Option<&'static str> {
    if has(OF_PGCRYPTO, name) {
        return Some(
            "Compute the value in the program. Of pgcrypto there are digest, hmac, crypt, gen_salt, gen_random_bytes and gen_random_uuid.",
        );
    }
    match name {
        "levenshtein" | "soundex" => return Some("Use similarity."),
        "set_limit" => return Some("Use SET pg_trgm.similarity_threshold."),
        "ts_stat" => return Some("Group the rows of unnest(tsvector) by their lexeme."),
        _ => {}
    }
    if name.starts_with("uuid_generate_v1") {
        return Some("Use gen_random_uuid().");
    }
    if has(OF_LARGE_OBJECTS, name) {
        return Some("Use a column of type bytea in place of large objects.");
    }
    if has(OF_TRANSACTIONS, name) {
        return Some("Transactions have no numbers. mz_now() is the time of the one that runs.");
    }
    if crate::builtin::types::is_io_function(name) {
        return Some(
            "Use a cast to or from text, or the binary format of the protocol or of COPY.",
        );
    }
    let family = MISSING
        .iter()
        .find(|(types, functions, _)| has(types, name) || has(functions, name));
    if let Some((_, _, hint)) = family {
        return Some(hint);
    }
    let mut families = FAMILIES_OF_POSTGRES.split(' ');
    let is_known = has(OF_POSTGRES, name)
        || has(OF_MATERIALIZE, name)
        || families.any(|begin| name.starts_with(begin));
    is_known.then_some("SELECT proname FROM pg_proc lists the functions that there are.")
}
