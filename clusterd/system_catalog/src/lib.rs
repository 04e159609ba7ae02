//! The rows of `pg_catalog`, `information_schema` and the `mz_` schemas, and the functions that
//! look into the catalog.
//!
//! What this is not: the columns of these relations are defined in `planner::builtin`, and their
//! rows are not stored anywhere.
//!
//! The life of one read: the planner resolves a name to a built-in relation. When the query runs,
//! [`rows`] computes that relation's rows from the catalog. Relations that only a session or a node
//! can fill (`pg_settings`, `mz_frontiers`, most of `mz_internal`) are filled by their reader, with
//! [`table::Table`].

#![forbid(unsafe_code)]

pub mod acl;
mod class;
mod class_view;
mod collation;
mod comment;
mod constraint;
mod constraint_views;
mod deployment;
pub mod environment;
mod extension;
pub mod functions;
mod information_schema;
mod login;
mod mz_catalog;
mod mz_internal;
mod mz_relations;
mod object;
mod operator;
mod policy;
mod proc;
mod role;
mod row_type;
mod rules;
pub mod sequence;
pub mod size;
mod sql_text;
pub mod table;
mod terraform;
mod text_object;
mod text_search;
mod trigger;
mod type_info;
mod usage;
mod user_function;
mod user_type;

use catalog::Catalog;
use catalog::grants::Rights;
use planner::builtin::by_id;
use planner::session::{INFORMATION_SCHEMA, MZ_CATALOG, MZ_INTERNAL, PG_CATALOG};
use repr::{Datum, GlobalId, Row};
use state::State;
use table::Table;

/// The source of the rows of built-in relations: one catalog, seen from one database.
#[derive(Clone, Copy, Debug)]
pub struct BuiltinCtx<'a> {
    pub catalog: &'a Catalog,
    pub database: &'a str,
    /// The rights of the reading role. `None`: unrestricted.
    pub reader: Option<&'a Rights>,
    /// The schemas whose objects are shown without them.
    pub search_path: &'a [String],
    /// State outside the catalog: nodes, placements, holds. Without it, relations about these are
    /// empty.
    pub state: Option<&'a State>,
    /// information_schema has the columns of materialized views, as in Materialize.
    pub lists_materialized: bool,
}

/// Whether the rows follow from the catalog alone: until it changes, they are the same. The rows of
/// pg_class also follow from [`size::row_counts`].
pub fn is_cached_per_catalog(id: GlobalId) -> bool {
    by_id(id).is_some_and(|relation| match relation.schema {
        PG_CATALOG => !of_session(relation.name) && !relation.name.starts_with("pg_stat"),
        schema => schema == INFORMATION_SCHEMA,
    })
}

/// Relations of pg_catalog that only a session or a node can fill.
fn of_session(name: &str) -> bool {
    matches!(
        name,
        "pg_settings"
            | "pg_stat_ssl"
            | "pg_stat_gssapi"
            | "pg_stat_activity"
            | "pg_stat_statements"
            | "pg_stat_progress_copy"
            | "pg_locks"
            | "pg_sequences"
            | "pg_timezone_names"
            | "pg_timezone_abbrevs"
            | "pg_prepared_statements"
            | "pg_cursors"
    )
}

/// The rows of a built-in relation. `None` if there is no such relation, or only a session can know
/// its rows.
pub fn rows(id: GlobalId, ctx: &BuiltinCtx<'_>) -> Option<Vec<Row>> {
    let relation = by_id(id)?;
    let mut table = Table::new(relation);
    match (relation.schema, relation.name) {
        (PG_CATALOG, name) if of_session(name) => return None,
        (MZ_CATALOG, "mz_frontiers" | "mz_cluster_replica_sizes") => return None,
        (MZ_INTERNAL, "mz_cluster_schedules") => deployment::schedules(ctx, &mut table),
        (MZ_INTERNAL, "mz_show_default_privileges") => {
            deployment::default_privileges(ctx, &mut table)
        }
        (MZ_INTERNAL, "mz_show_my_database_privileges") => {
            deployment::database_privileges(ctx, &mut table)
        }
        (MZ_INTERNAL, "mz_comments") => mz_relations::comments(ctx, &mut table),
        (MZ_INTERNAL, name) if name.starts_with(planner::builtin::terraform::PREFIX) => {
            terraform::fill(name, ctx, &mut table);
        }
        (MZ_INTERNAL, name) if !mz_internal::fill(name, ctx, &mut table) => return None,
        (MZ_INTERNAL, _) => {}
        (PG_CATALOG, name) => pg_catalog(name, ctx, &mut table),
        (INFORMATION_SCHEMA, name) => information_schema::fill(name, ctx, &mut table),
        (_, name) => mz_catalog::fill(name, ctx, &mut table),
    }
    Some(table.into_rows())
}

/// Relations that are not listed here describe objects that do not exist in this system; they are
/// empty.
fn pg_catalog(name: &str, ctx: &BuiltinCtx<'_>, table: &mut Table) {
    match name {
        "pg_class" => class::pg_class(ctx, table),
        "pg_attribute" => class::pg_attribute(ctx, table),
        "pg_attrdef" => class::pg_attrdef(ctx, table),
        "pg_rewrite" => class::pg_rewrite(ctx, table),
        "pg_sequence" => sequence::pg_sequence(ctx, table),
        "pg_description" => comment::pg_description(ctx, table),
        "pg_shdescription" => comment::pg_shdescription(ctx, table),
        "pg_index" => constraint::pg_index(ctx, table),
        "pg_constraint" => {
            constraint::pg_constraint(ctx, table);
            user_type::pg_constraint(ctx, table);
        }
        "pg_depend" => constraint::pg_depend(ctx, table),
        "pg_trigger" => trigger::pg_trigger(ctx, table),
        "pg_policy" => policy::pg_policy(ctx, table),
        "pg_policies" => policy::pg_policies(ctx, table),
        "pg_tables" => class_view::pg_tables(ctx, table),
        "pg_views" => class_view::pg_views(ctx, table),
        "pg_matviews" => class_view::pg_matviews(ctx, table),
        "pg_indexes" => class_view::pg_indexes(ctx, table),
        "pg_stat_all_indexes"
        | "pg_stat_user_indexes"
        | "pg_statio_all_indexes"
        | "pg_statio_user_indexes" => class_view::pg_stat_indexes(ctx, table),
        "pg_statio_all_tables" | "pg_statio_user_tables" => {
            class_view::pg_statio_tables(ctx, table);
        }
        "pg_stat_all_tables" | "pg_stat_user_tables" => class_view::pg_stat_tables(ctx, table),
        "pg_stat_database" => class_view::pg_stat_database(ctx, table),
        // One row, as in PostgreSQL. There is no such writer, so it has done nothing.
        "pg_stat_bgwriter" => table.add(&[
            ("checkpoints_timed", Datum::Int64(0)),
            ("checkpoints_req", Datum::Int64(0)),
            ("checkpoint_write_time", Datum::from(0.0)),
            ("checkpoint_sync_time", Datum::from(0.0)),
            ("buffers_checkpoint", Datum::Int64(0)),
            ("buffers_clean", Datum::Int64(0)),
            ("maxwritten_clean", Datum::Int64(0)),
            ("buffers_backend", Datum::Int64(0)),
            ("buffers_backend_fsync", Datum::Int64(0)),
            ("buffers_alloc", Datum::Int64(0)),
        ]),
        "pg_type" => {
            type_info::pg_type(table);
            row_type::pg_type(ctx, table);
            user_type::pg_type(ctx, table);
        }
        "pg_enum" => user_type::pg_enum(ctx, table),
        "pg_opclass" => {
            type_info::pg_opclass(table);
            user_type::pg_opclass(table);
        }
        "pg_opfamily" => type_info::pg_opfamily(table),
        "pg_operator" => operator::pg_operator(table),
        "pg_cast" => operator::pg_cast(table),
        "pg_range" if ctx.catalog.level.has(repr::Feature::Ranges) => type_info::pg_range(table),
        "pg_collation" => collation::pg_collation(ctx, table),
        "pg_am" => type_info::pg_am(table),
        name if name.starts_with("pg_ts_") && ctx.catalog.level.has(repr::Feature::TextSearch) => {
            text_search::fill(ctx, name, table)
        }
        "pg_language" => type_info::pg_language(table),
        "pg_proc" => {
            proc::pg_proc(table);
            user_function::pg_proc(ctx, table);
        }
        "pg_aggregate" => {
            proc::pg_aggregate(table);
            user_function::pg_aggregate(ctx, table);
        }
        "pg_namespace" => environment::pg_namespace(ctx, table),
        "pg_database" => environment::pg_database(ctx, table),
        "pg_authid" => role::pg_authid(ctx, table),
        "pg_db_role_setting" => role::pg_db_role_setting(ctx, table),
        "pg_auth_members" => role::pg_auth_members(ctx, table),
        "pg_default_acl" => acl::pg_default_acl(ctx, table),
        "pg_hba_file_rules" => login::pg_hba_file_rules(ctx, table),
        "pg_roles" => role::pg_roles(ctx, table),
        "pg_shadow" => role::pg_shadow(ctx, table),
        "pg_user" => role::pg_user(ctx, table),
        "pg_tablespace" => environment::pg_tablespace(table),
        "pg_extension" => extension::pg_extension(table),
        "pg_available_extensions" => extension::pg_available_extensions(table),
        "pg_available_extension_versions" => extension::pg_available_extension_versions(table),
        _ => {}
    }
}
