//! The collations and text search configurations of users in pg_depend, by which a dump orders its statements.

use super::BuiltinCtx;
use super::constraint::Dependency;
use super::object::oid;
use catalog::text_objects::TextObjectKind;
use planner::statement::text_object_users;

/// The system catalog that lists the objects of a kind.
pub(super) fn class(kind: TextObjectKind) -> &'static str {
    match kind {
        TextObjectKind::Collation => "pg_collation",
        TextObjectKind::Configuration => "pg_ts_config",
    }
}

pub(super) fn dependencies(ctx: &BuiltinCtx<'_>) -> Vec<Dependency> {
    let (catalog, mut found) = (ctx.catalog, vec![]);
    for (_, object) in catalog.text_objects_in(ctx.database) {
        let (own_class, id) = (class(object.kind()), object.id.oid());
        found.push((
            (own_class, id),
            ("pg_namespace", oid(object.schema.0), 0),
            "n",
        ));
        for user in text_object_users(catalog, object) {
            let function = catalog.functions.get(user).map(|_| "pg_proc");
            let ty = catalog.types.get(user).map(|_| "pg_type");
            found.push((
                (function.or(ty).unwrap_or("pg_class"), user.oid()),
                (own_class, id, 0),
                "n",
            ));
        }
    }
    found
}
