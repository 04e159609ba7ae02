//! pg_class, pg_attribute, pg_attrdef, pg_rewrite.

use super::constraint_views::rule_counts;
use super::object::{Kind, Object};
use super::table::{Table, array, attribute_number};
use super::type_info::{BTREE, HEAP, collation, index_method};
use super::{BuiltinCtx, acl, row_type};
use catalog::collation::DeclaredCollation;
use catalog::item::keys_of;
use catalog::rules::{Part, Rule};
use catalog::{Identity, ItemKind, Subject, is_dropped};
use planner::builtin::types::storage;
use planner::statement::ddl::index::index_column_names;
use planner::statement::ddl::ttl::ttl_options;
use planner::statement::definition::declared::{index_form, parameters_of};
use planner::statement::definition::shown::shown_expr;
use planner::statement::definition::stored::origins_of_query;
use repr::{ColumnOrigin, Datum, GlobalId, RowArena, SqlType};
use std::collections::BTreeSet;

pub(super) fn pg_class(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let (indexed, arena) = (indexed(ctx), RowArena::new());
    for object in ctx.objects() {
        let kind = object.relkind();
        let columns = object.columns(ctx.catalog).len();
        let (checks, linked) = rule_counts(ctx, &object);
        let (rules, part) = match object.kind {
            Kind::Item(item) => match &item.kind {
                ItemKind::Index(index) => (ctx.catalog.rules.of(index.on), Part::Index(item.id)),
                ItemKind::Table(_)
                | ItemKind::View(_)
                | ItemKind::MaterializedView(_)
                | ItemKind::Source(_)
                | ItemKind::Sink(_)
                | ItemKind::Sequence(_) => (ctx.catalog.rules.of(item.id), Part::Table),
            },
            Kind::Key(on, key) => (ctx.catalog.rules.of(on.id), Part::Index(key.id)),
            Kind::Builtin(_) | Kind::Composite(..) => (&[][..], Part::Table),
        };
        let access = match (kind, part) {
            ("r" | "m", _) => HEAP,
            ("i", Part::Index(index)) => index_method(index_form(rules, index).method),
            ("i", _) => BTREE,
            _ => 0,
        };
        let on = Subject::Item(GlobalId(object.oid.into()));
        let security = ctx.catalog.security_of(GlobalId(object.oid.into()));
        let ttl = ctx
            .catalog
            .item(GlobalId(object.oid.into()))
            .into_iter()
            .flat_map(|item| ttl_options(ctx.catalog, item));
        let ttl = Vec::from_iter(ttl.map(|(name, value)| format!("{name}={value}")));
        let mut options = Vec::from_iter(
            parameters_of(rules, part)
                .iter()
                .chain(&ttl)
                .map(String::as_str),
        );
        if matches!(kind, "v" | "m") {
            options.extend(security.view_options());
        }
        let options = (!options.is_empty()).then(|| {
            let options = options.iter().map(|option| Datum::String(option));
            array(options, &arena)
        });
        table.add(&[
            ("oid", Datum::Oid(object.oid)),
            ("relname", Datum::String(object.name)),
            ("relnamespace", Datum::Oid(object.schema)),
            ("reltype", Datum::Oid(row_type::of(&object).unwrap_or(0))),
            ("relowner", Datum::Oid(object.owner)),
            ("relacl", acl::acl(ctx.catalog, &on, &arena)),
            ("relam", Datum::Oid(access)),
            ("reloptions", options.unwrap_or(Datum::Null)),
            (
                "relfilenode",
                Datum::Oid(if matches!(kind, "v" | "c") {
                    0
                } else {
                    object.oid
                }),
            ),
            (
                "reltuples",
                Datum::Float32(super::size::tuples(ctx, &object)),
            ),
            ("relhasindex", Datum::Bool(has_index(&indexed, &object))),
            (
                "relpersistence",
                Datum::String(if object.is_temporary() { "t" } else { "p" }),
            ),
            ("relkind", Datum::String(kind)),
            (
                "relnatts",
                Datum::Int16(i16::try_from(columns).unwrap_or(i16::MAX)),
            ),
            ("relchecks", Datum::Int16(checks)),
            // PostgreSQL has triggers for foreign keys, and psql asks for those only if there are
            // any.
            ("relhastriggers", Datum::Bool(linked)),
            ("relhasrules", Datum::Bool(matches!(kind, "v" | "m"))),
            ("relrowsecurity", Datum::Bool(security.is_enabled)),
            ("relforcerowsecurity", Datum::Bool(security.is_forced)),
            ("relispopulated", Datum::TRUE),
            (
                "relreplident",
                Datum::String(if object.is_user() && matches!(kind, "r" | "m") {
                    "d"
                } else {
                    "n"
                }),
            ),
        ]);
    }
}

/// The relations that have an index, besides those with key constraints.
pub(super) fn indexed(ctx: &BuiltinCtx<'_>) -> BTreeSet<GlobalId> {
    let indexes = ctx.items().filter_map(|(_, item)| match &item.kind {
        ItemKind::Index(index) => Some(index.on),
        ItemKind::Table(_)
        | ItemKind::View(_)
        | ItemKind::MaterializedView(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Sequence(_) => None,
    });
    indexes.collect()
}

pub(super) fn has_index(indexed: &BTreeSet<GlobalId>, object: &Object<'_>) -> bool {
    match object.kind {
        Kind::Item(item) => !keys_of(item).is_empty() || indexed.contains(&item.id),
        Kind::Builtin(_) | Kind::Key(..) | Kind::Composite(..) => false,
    }
}

pub(super) fn pg_attribute(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for object in ctx.objects() {
        let columns = object.columns(ctx.catalog);
        let mut names: Vec<String> = columns.iter().map(|c| c.name.to_owned()).collect();
        if let Some(index) = object.index(ctx.catalog) {
            let keys = index.keys.iter().zip(&columns);
            let keys = keys.map(|((column, sql), named)| match column {
                Some(_) => Ok(named.name),
                None => Err(sql.as_str()),
            });
            let included = columns[index.keys.len()..].iter();
            names = index_column_names(keys.chain(included.map(|column| Ok(column.name))));
        }
        for (i, (column, name)) in columns.iter().zip(names).enumerate() {
            let dropped = is_dropped(column.name);
            let name = if dropped {
                format!("........pg.dropped.{}........", i + 1)
            } else {
                name
            };
            let domain = match object.kind {
                Kind::Composite(_, ty) => ty.domain(i).and_then(|oid| ctx.user_type(oid)),
                _ => ctx.domain_of(object.oid, i).map(|domain| (domain, false)),
            };
            let (ty, typmod) = match domain {
                Some((domain, _)) => (domain.id.oid(), -1),
                None => (column.ty.oid(), column.ty.typmod()),
            };
            let declared = match object.kind {
                Kind::Item(item) => DeclaredCollation::of_column(ctx.catalog.rules.of(item.id), i),
                Kind::Composite(ty, _) => ty.collation(i).cloned(),
                Kind::Builtin(_) | Kind::Key(..) => None,
            };
            let declared = declared
                .as_ref()
                .and_then(crate::collation::oid_of_declared);
            let collation = declared.unwrap_or_else(|| collation(&column.ty));
            let storage = storage(&column.ty);
            let dims = i32::from(column.ty.category() == 'A');
            let identity = ctx.identity(object.oid, column.default);
            let identity = identity.map_or("", |(_, identity)| match identity {
                Identity::Always => "a",
                Identity::ByDefault => "d",
            });
            let (on, arena) = (
                Subject::Column {
                    of: GlobalId(object.oid.into()),
                    column: i as u32,
                },
                RowArena::new(),
            );
            table.add(&[
                ("attrelid", Datum::Oid(object.oid)),
                ("attname", Datum::String(&name)),
                ("attisdropped", Datum::Bool(dropped)),
                ("atttypid", Datum::Oid(if dropped { 0 } else { ty })),
                ("attstattarget", Datum::Int32(-1)),
                ("attlen", Datum::Int16(column.ty.typlen())),
                ("attnum", Datum::Int16(attribute_number(i))),
                ("attndims", Datum::Int32(dims)),
                ("attcacheoff", Datum::Int32(-1)),
                ("atttypmod", Datum::Int32(typmod)),
                ("attbyval", Datum::Bool(storage.by_value)),
                ("attalign", Datum::String(storage.align)),
                ("attstorage", Datum::String(storage.storage)),
                ("attnotnull", Datum::Bool(!column.nullable)),
                (
                    "atthasdef",
                    Datum::Bool(
                        column.default.or(column.generation).is_some() && identity.is_empty(),
                    ),
                ),
                ("attidentity", Datum::String(identity)),
                (
                    "attgenerated",
                    Datum::String(if column.generation.is_some() { "s" } else { "" }),
                ),
                ("attacl", acl::acl(ctx.catalog, &on, &arena)),
                ("attislocal", Datum::TRUE),
                ("attcollation", Datum::Oid(collation)),
            ]);
        }
    }
}

/// OIDs of defaults: objects of their own in PostgreSQL, parts of a table here. Numbered above all
/// other objects.
const FIRST_DEFAULT: u32 = 1 << 31;

/// The default of a column, or the expression of a generated one.
pub(super) struct StoredDefault<'a> {
    pub oid: u32,
    pub table: u32,
    /// The number of the column.
    pub column: i16,
    pub ty: &'a SqlType,
    /// As it is stored.
    pub sql: &'a str,
    pub is_generated: bool,
}

/// Identity columns have no default in PostgreSQL.
pub(super) fn defaults<'a>(ctx: &BuiltinCtx<'a>) -> Vec<StoredDefault<'a>> {
    let mut found = vec![];
    for (object, item) in ctx.user_relations() {
        if let ItemKind::Table(table) = &item.kind {
            let has_identity = |sql| ctx.identity(object.oid, Some(sql)).is_some();
            let columns = item.columns().unwrap_or_default();
            let defaults = table.defaults.iter();
            let defaults = defaults.filter(|default| !has_identity(&default.sql));
            let defaults = defaults.map(|default| (default.column, &default.sql));
            let rules = ctx.catalog.rules.of(item.id).iter();
            let generated = rules.filter_map(|rule| match rule {
                Rule::Generated(g) => Some((g.column, &g.sql)),
                Rule::Check(_)
                | Rule::ForeignKey(_)
                | Rule::IndexPredicate { .. }
                | Rule::IndexOrder { .. }
                | Rule::Declared(_)
                | Rule::Domain { .. } => None,
            });
            let generated = generated.filter(|(column, _)| !columns[*column].is_dropped());
            let defaults = defaults.map(|(column, sql)| (column, sql, false));
            let generated = generated.map(|(column, sql)| (column, sql, true));
            for (column, sql, is_generated) in defaults.chain(generated) {
                found.push(StoredDefault {
                    oid: FIRST_DEFAULT + found.len() as u32,
                    table: object.oid,
                    column: attribute_number(column),
                    ty: &columns[column].ty,
                    sql,
                    is_generated,
                });
            }
        }
    }
    found
}

pub(super) fn pg_attrdef(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for default in defaults(ctx) {
        let shown = if default.is_generated {
            shown_expr(ctx.catalog, GlobalId(default.table.into()), default.sql)
        } else {
            None
        };
        let sql = match shown {
            Some(shown) => ctx.with_short_types(shown).into(),
            None => ctx.shown_default(default.sql, default.ty),
        };
        table.add(&[
            ("oid", Datum::Oid(default.oid)),
            ("adrelid", Datum::Oid(default.table)),
            ("adnum", Datum::Int16(default.column)),
            ("adbin", Datum::String(&sql)),
        ]);
    }
}

/// A view is a rule in PostgreSQL; here it has the OID of its view.
pub(super) fn pg_rewrite(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (object, item) in ctx.user_relations() {
        let Some(query) = item.query_sql() else {
            continue;
        };
        let origins = origins_of_query(ctx.catalog, item.id, query).unwrap_or_default();
        table.add(&[
            ("oid", Datum::Oid(object.oid)),
            ("rulename", Datum::String("_RETURN")),
            ("ev_class", Datum::Oid(object.oid)),
            ("ev_type", Datum::String("1")),
            ("ev_enabled", Datum::String("O")),
            ("is_instead", Datum::TRUE),
            ("ev_action", Datum::String(&query_tree(&origins))),
        ]);
    }
}

/// The part of PostgreSQL's query tree from which PostgREST finds the keys of a view.
fn query_tree(origins: &[Option<ColumnOrigin>]) -> String {
    let entries = origins.iter().zip(1..).map(|(origin, number)| {
        let (table, column) = origin.map_or((0, 0), |of| (of.relation.oid(), of.number));
        format!("{{TARGETENTRY :resno {number} :resorigtbl {table} :resorigcol {column}}}")
    });
    format!(
        "({{QUERY :targetList ({})}})",
        entries.collect::<Vec<_>>().join(" ")
    )
}
