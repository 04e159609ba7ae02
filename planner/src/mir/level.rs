//! Puts a plan in terms that every node understands.
//!
//! The planner always uses the newest functions. While nodes of an older release are members, a
//! plan names those of theirs: replicas agree then, whatever they run.

use crate::mir::visit_scalars_mut;
use plan::{Func, KnownFunc, Mir, ScalarExpr};
use repr::{Feature, Level, NumericError, Row, SqlError, SqlState, SqlType};

/// Replaces the functions of the plan by those of the level.
///
/// # Errors
/// 0A000 if there is none for one of them.
pub fn at_level(mir: &mut Mir, level: Level) -> Result<(), SqlError> {
    if level.has_all_expressions() {
        return Ok(());
    }
    let mut done = Ok(());
    mir.visit_mut_post(&mut |node| {
        match node {
            Mir::Reduce { aggregates, .. } => {
                for aggregate in aggregates {
                    aggregate.func = aggregate.func.clone().at_level(level);
                }
            }
            Mir::Constant { rows, .. } => {
                let mut values = rows.iter().flatten().flat_map(|(row, _)| row);
                if values.any(|value| value.level() > level) {
                    *rows = Err(NumericError::Overflow.into());
                }
            }
            Mir::FlatMap { func, .. }
                if !level.has(Feature::MoreTableFunctions) && !func.is_of_level_0() =>
            {
                match func.at_level_0() {
                    Some(older) => *func = older,
                    None => {
                        let name = plan::explain::table_func_name(func);
                        done = Err(not_yet(&format!("function {name}")));
                    }
                }
            }
            Mir::Window { .. } if !level.has(Feature::WindowFunctions) => {
                done = Err(not_yet("a window function"))
            }
            Mir::Get { .. }
            | Mir::Let { .. }
            | Mir::Project { .. }
            | Mir::Map { .. }
            | Mir::FlatMap { .. }
            | Mir::Filter { .. }
            | Mir::Join { .. }
            | Mir::TopK { .. }
            | Mir::Negate { .. }
            | Mir::Threshold { .. }
            | Mir::Union { .. }
            | Mir::ArrangeBy { .. }
            | Mir::Barrier { .. }
            | Mir::Recursive { .. }
            | Mir::Window { .. } => {}
        }
        visit_scalars_mut(node, &mut |scalar| {
            if done.is_ok() {
                done = scalar_at_level(scalar, level);
            }
        });
    });
    done
}

/// Fails with 0A000 if the plan uses something that some nodes lack. It does not detect new syntax
/// in the text of the query.
pub(crate) fn check_definition(mir: &Mir, level: Level) -> Result<(), SqlError> {
    let mut relations = mir
        .depends_on()
        .into_iter()
        .filter_map(crate::builtin::by_id);
    match relations.find(|relation| relation.since > level) {
        Some(relation) => Err(not_yet(&format!("relation {} in a view", relation.name))),
        None if level.has_all_expressions() => Ok(()),
        None => at_level(&mut mir.clone(), level),
    }
}

/// Fails if some nodes do not know the type.
///
/// # Errors
/// 0A000.
pub fn check_type(ty: &SqlType, level: Level) -> Result<(), SqlError> {
    if ty.level() <= level {
        Ok(())
    } else {
        Err(not_yet(&format!("type {ty}")))
    }
}

/// A substitute for `func` that gives the same answers while there are no user-defined functions.
fn of_builtins(func: Func) -> Option<Func> {
    Func::by_name(match func.name() {
        "function_identity" => "pg_get_function_arguments",
        "function_privilege" => "has_privilege",
        "ts_object_is_visible" | "pg_ts_config_is_visible" => "no_such_object",
        "function_definition" | "function_sql_body" | "function_default" => "no_such_object",
        _ => return None,
    })
}

const VERSIONS: &str = "SHOW NODES lists the version that each node runs.";

/// The same for one expression.
///
/// # Errors
/// As [`at_level`].
pub fn scalar_at_level(scalar: &mut ScalarExpr, level: Level) -> Result<(), SqlError> {
    if !level.has(Feature::SharedOperands) && !scalar.copy_operands() {
        let detail = "Until all nodes run this release, operands that are used twice are copied.";
        return Err(SqlError::too_complex().with_detail(detail));
    }
    let mut missing = None;
    let mut types = Ok(());
    scalar.visit(&mut |expr| {
        let ty = match expr {
            ScalarExpr::Call { ty, .. } | ScalarExpr::Param(_, ty) => ty,
            ScalarExpr::Literal(_, ty) => &ty.ty,
            ScalarExpr::Column(_) | ScalarExpr::Unmaterializable(_) | ScalarExpr::If { .. } => {
                return;
            }
        };
        if types.is_ok() {
            types = check_type(ty, level);
        }
    });
    types?;
    scalar.visit_mut_post(&mut |expr| match expr {
        // The first release casts arrays through their text.
        ScalarExpr::Call { func, args, ty }
            if !level.has(Feature::ArrayElementCasts) && func.is(KnownFunc::CastElements) =>
        {
            let text = ScalarExpr::call(
                Func::get("cast_to_text"),
                vec![args.remove(0)],
                SqlType::Text,
            );
            *expr = ScalarExpr::call(Func::get("cast_from_text"), vec![text], ty.clone());
        }
        ScalarExpr::Call { func, .. } => match func
            .at_level(level)
            .or_else(|| of_whole_relations(*func, level))
            .or_else(|| by_text(*func))
            .or_else(|| of_builtins(*func))
        {
            Some(older) => *func = older,
            None => missing = Some(func.name()),
        },
        // A numeric of more than 38 digits is out of range for older nodes.
        ScalarExpr::Literal(value, _) => {
            let newer = |row: &Row| row.iter().any(|datum| datum.level() > level);
            if value.as_ref().is_ok_and(newer) {
                *value = Err(NumericError::Overflow.into());
            }
        }
        ScalarExpr::Column(_)
        | ScalarExpr::Param(..)
        | ScalarExpr::Unmaterializable(_)
        | ScalarExpr::If { .. } => {}
    });
    match missing {
        None => Ok(()),
        Some(name) => Err(not_yet(&format!("function {name}"))),
    }
}

pub fn not_yet(what: &str) -> SqlError {
    let message = format!("{what} cannot be used until all nodes run this release");
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(VERSIONS)
}

/// Releases without privileges on columns ask for those of the relation.
fn of_whole_relations(func: Func, level: Level) -> Option<Func> {
    (func.name() == "any_column_privilege")
        .then(|| Func::get("relation_privilege").at_level(level))?
}

/// The first release's substitute for a function that is not a corrected version of another. That
/// release used the code of a `"char"` as its text, had no user-defined types, and did not look up
/// relation names.
fn by_text(func: Func) -> Option<Func> {
    match func.name() {
        "cast_char_to_int4" => Func::by_name("cast_from_text"),
        "cast_int4_to_char" => Func::by_name("cast_to_text"),
        "format_type_named" => Func::by_name("format_type"),
        name if name.ends_with("_privilege") || name == "role_membership" => {
            Func::by_name("has_privilege")
        }
        "acldefault" | "trigger_definition" => Func::by_name("no_such_object"),
        "pg_get_expr_ext" => Func::by_name("pg_get_expr"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Functions that the first release did not have.
    const ABOVE_LEVEL_0: [&str; 94] = [
        "advisory_lock_int4",
        "advisory_lock_int8",
        "all_texticlike",
        "all_texticnlike",
        "any_texticlike",
        "any_texticnlike",
        "array_assign",
        "array_assign_slice",
        "array_fill",
        "array_mode",
        "array_percentile_cont",
        "array_percentile_disc",
        "band_bucket",
        "byteaGetBit",
        "byteaSetBit",
        "byteaSetByte",
        "bytea_bit_count",
        "bytealtrim",
        "byteanlike",
        "byteaoverlay",
        "byteartrim",
        "bytes_ordered",
        "call_routine",
        "cast_elements",
        "constant_time_eq",
        "currval_oid",
        "dacosd",
        "dacosh",
        "dasind",
        "dasinh",
        "datan2d",
        "datand",
        "datanh",
        "dcosd",
        "dcotd",
        "dsind",
        "dtand",
        "enum_end",
        "enum_range",
        "error_of",
        "frame_reach",
        "frame_reach_timestamptz",
        "hashtext",
        "hashtextextended",
        "hypothetical",
        "lastval",
        "name_get",
        "nextval_oid",
        "or_null",
        "parameter_access",
        "parse_ident",
        "pg_advisory_unlock_all",
        "gen_random_bytes",
        "pg_convert",
        "pg_crypt",
        "pg_digest",
        "pg_get_serial_sequence",
        "pg_hmac",
        "pg_cancel_backend",
        "pg_notify",
        "pg_terminate_backend",
        "pg_sequence_last_value",
        "pg_size_bytes",
        "pg_stat_statements_reset",
        "read_routine",
        "regression",
        "routine",
        "routine_again",
        "salt_of_random",
        "set_config_by_name",
        "setval3_oid",
        "setval_oid",
        "sha224_bytea",
        "sha256_bytea",
        "sha384_bytea",
        "sha512_bytea",
        "similar_to_escape",
        "text_format_array",
        "textsimilarsubstr",
        "unaccent",
        "unaccent_dict",
        "unicode_is_normalized",
        "unicode_normalize",
        "unistr",
        "unless_failed",
        "uuid_generate_v3",
        "uuid_generate_v5",
        "uuid_nil",
        "uuid_ns_dns",
        "uuid_ns_oid",
        "uuid_ns_url",
        "uuid_ns_x500",
        "variable",
        "uuid_of_random",
    ];

    /// Every statement that the first release could plan can still be planned while its nodes
    /// remain.
    #[test]
    fn every_function_has_one_that_the_first_release_knows() {
        let unexpected: Vec<&str> = plan::scalar::func::all()
            .map(|def| def.name)
            // Operands are copied instead.
            .filter(|name| !matches!(*name, "with_operands" | "operand"))
            .filter(|name| {
                let func = Func::get(name);
                let older = func
                    .at_level(Level(0))
                    .or_else(|| by_text(func))
                    .or_else(|| of_builtins(func));
                let mut new_types = [
                    "json",
                    "inet",
                    "cidr",
                    "network_",
                    "bits_",
                    "timetz",
                    "citext",
                    "tsvector",
                    "tsquery",
                    "trigram_",
                    "range_",
                    "_by_range",
                    "collation_key",
                    "collation_pair",
                ]
                .iter();
                let is_search = name.starts_with("ts_") && *name != "ts_object_is_visible";
                older.is_none()
                    != (ABOVE_LEVEL_0.contains(name)
                        || is_search
                        || new_types.any(|ty| name.contains(ty)))
            })
            .collect();
        assert!(unexpected.is_empty(), "{unexpected:?}");
    }
}
