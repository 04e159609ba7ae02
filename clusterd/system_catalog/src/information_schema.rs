//! information_schema.

use super::object::{Kind, Object, oid};
use super::sql_text::view_definition;
use super::table::{Table, yes_or_no};
use super::{BuiltinCtx, acl, constraint_views, usage};
use catalog::access::predefined_roles;
use catalog::security::CheckOption;
use catalog::triggers::Event;
use catalog::{Identity, Item, Subject, is_dropped};
use planner::statement::dml::writable::WritableRelations;
use repr::{Datum, GlobalId, NumericTypmod, SqlType};

/// Relations that are not listed here describe objects that do not exist in this system; they are
/// empty.
pub(super) fn fill(name: &str, ctx: &BuiltinCtx<'_>, table: &mut Table) {
    match name {
        "tables" => tables(ctx, table),
        "columns" => columns(ctx, table),
        "schemata" => schemata(ctx, table),
        "views" => views(ctx, table),
        "triggers" => super::trigger::triggers(ctx, table),
        "triggered_update_columns" => super::trigger::triggered_update_columns(ctx, table),
        "sequences" => super::sequence::information_schema(ctx, table),
        "domains" => super::user_type::standard_domains(ctx, table),
        "domain_constraints" => super::user_type::standard_constraints(ctx, table),
        "table_constraints" => constraint_views::table_constraints(ctx, table),
        "check_constraints" => constraint_views::check_constraints(ctx, table),
        "referential_constraints" => constraint_views::referential_constraints(ctx, table),
        "key_column_usage" => constraint_views::key_column_usage(ctx, table),
        "constraint_column_usage" => constraint_views::constraint_column_usage(ctx, table),
        "constraint_table_usage" => usage::constraint_tables(ctx, table),
        "view_table_usage" => usage::view_usage(ctx, false, table),
        "view_column_usage" => usage::view_usage(ctx, true, table),
        "column_udt_usage" => usage::column_types(ctx, false, table),
        "column_domain_usage" => usage::column_types(ctx, true, table),
        "column_column_usage" => usage::generated_columns(ctx, table),
        "domain_udt_usage" => usage::domain_types(ctx, table),
        "element_types" => usage::element_types(ctx, table),
        "table_privileges" => acl::table_privileges(ctx, true, table),
        "role_table_grants" => acl::table_privileges(ctx, false, table),
        "column_privileges" => acl::column_privileges(ctx, true, table),
        "role_column_grants" => acl::column_privileges(ctx, false, table),
        "routines" => usage::routines(ctx, table),
        "parameters" => usage::parameters(ctx, table),
        "usage_privileges" => acl::usage_privileges(ctx, true, table),
        "role_usage_grants" => acl::usage_privileges(ctx, false, table),
        "enabled_roles" => {
            let roles = ctx.catalog.roles.values().chain(predefined_roles());
            for role in roles.filter(|role| ctx.has_role(role.id)) {
                table.add(&[("role_name", Datum::String(&role.name))]);
            }
        }
        "applicable_roles" => applicable_roles(ctx, table),
        "information_schema_catalog_name" => {
            table.add(&[("catalog_name", Datum::String(ctx.database))]);
        }
        _ => {}
    }
}

/// Tables and views: the standard knows neither indexes nor materialized views.
fn standard_relations<'a>(ctx: &BuiltinCtx<'a>) -> impl Iterator<Item = Object<'a>> {
    ctx.objects()
        .into_iter()
        .filter(|o| matches!(o.relkind(), "r" | "v") && !ctx.is_foreign(o))
        .filter(|o| may_know(ctx, o))
}

/// Whether the reader has any privilege on a relation: the standard hides the others.
fn may_know(ctx: &BuiltinCtx<'_>, object: &Object<'_>) -> bool {
    match object.kind {
        Kind::Item(item) => ctx.has_any_privilege(&Subject::Item(item.id)),
        Kind::Builtin(_) | Kind::Key(..) | Kind::Composite(..) => true,
    }
}

fn applicable_roles(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let memberships = ctx.catalog.access.memberships();
    for (member, of, terms) in memberships.filter(|(member, ..)| ctx.has_role(*member)) {
        table.add(&[
            ("grantee", Datum::String(ctx.role_name(oid(member.0)))),
            ("role_name", Datum::String(ctx.role_name(oid(of.0)))),
            ("is_grantable", yes_or_no(terms.admin)),
        ]);
    }
}

/// Whether the reader has the rights of the owner, who alone sees definitions.
fn is_owner(ctx: &BuiltinCtx<'_>, item: &Item) -> bool {
    let owns = |rights| ctx.catalog.owns(rights, &Subject::Item(item.id));
    ctx.reader.is_none_or(owns)
}

/// Whether rows can be inserted.
fn is_writable(ctx: &BuiltinCtx<'_>, object: &Object<'_>, known: &mut WritableRelations) -> bool {
    match object.kind {
        Kind::Item(item) => known.contains(ctx.catalog, item),
        Kind::Builtin(_) | Kind::Key(..) | Kind::Composite(..) => false,
    }
}

fn tables(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let mut known = WritableRelations::default();
    for object in standard_relations(ctx) {
        let kind = if object.is_temporary() {
            "LOCAL TEMPORARY"
        } else if object.relkind() == "v" {
            "VIEW"
        } else {
            "BASE TABLE"
        };
        let writable = is_writable(ctx, &object, &mut known);
        table.add(&[
            ("table_catalog", Datum::String(ctx.database)),
            ("table_schema", Datum::String(object.schema_name)),
            ("table_name", Datum::String(object.name)),
            ("table_type", Datum::String(kind)),
            ("is_insertable_into", yes_or_no(writable)),
            ("is_typed", yes_or_no(false)),
        ]);
    }
}

fn views(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let mut known = WritableRelations::default();
    let views = ctx.user_relations();
    let views = views.filter(|(o, _)| o.relkind() == "v" && !ctx.is_foreign(o));
    for (object, item) in views.filter(|(o, _)| may_know(ctx, o)) {
        let definition = view_definition(item).filter(|_| is_owner(ctx, item));
        let writable = yes_or_no(is_writable(ctx, &object, &mut known));
        let by_trigger = |event| yes_or_no(ctx.catalog.has_instead_of(item.id, event));
        table.add(&[
            ("table_catalog", Datum::String(ctx.database)),
            ("table_schema", Datum::String(object.schema_name)),
            ("table_name", Datum::String(object.name)),
            (
                "view_definition",
                definition.as_deref().map_or(Datum::Null, Datum::String),
            ),
            (
                "check_option",
                Datum::String(match ctx.catalog.security_of(item.id).check_option {
                    None => "NONE",
                    Some(CheckOption::Local) => "LOCAL",
                    Some(CheckOption::Cascaded) => "CASCADED",
                }),
            ),
            ("is_updatable", writable),
            ("is_insertable_into", writable),
            ("is_trigger_updatable", by_trigger(Event::Update)),
            ("is_trigger_deletable", by_trigger(Event::Delete)),
            ("is_trigger_insertable_into", by_trigger(Event::Insert)),
        ]);
    }
}

fn schemata(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let hidden = ctx
        .schemas()
        .filter(|schema| !ctx.has_any_privilege(&Subject::Schema(schema.id)));
    let hidden: Vec<u32> = hidden.map(|schema| oid(schema.id.0)).collect();
    for (_, name, owner) in ctx
        .namespaces()
        .into_iter()
        .filter(|(id, ..)| !hidden.contains(id))
    {
        table.add(&[
            ("catalog_name", Datum::String(ctx.database)),
            ("schema_name", Datum::String(name)),
            ("schema_owner", Datum::String(ctx.role_name(owner))),
        ]);
    }
}

fn columns(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let mut known = WritableRelations::default();
    let materialized = ctx
        .user_objects()
        .into_iter()
        .filter(|o| ctx.lists_materialized && o.relkind() == "m" && may_know(ctx, o));
    for object in standard_relations(ctx).chain(materialized) {
        let columns = object.columns(ctx.catalog);
        let writable = is_writable(ctx, &object, &mut known);
        let columns = columns.iter().zip(1..);
        for (column, number) in columns.filter(|(column, _)| !is_dropped(column.name)) {
            let place = usize::try_from(number - 1).unwrap_or_default();
            let on = Subject::Column {
                of: GlobalId(object.oid.into()),
                column: place as u32,
            };
            if matches!(object.kind, Kind::Item(_)) && !ctx.has_any_privilege(&on) {
                continue;
            }
            let domain = ctx.domain_of(object.oid, place);
            let domain_schema = domain.and_then(|domain| ctx.catalog.schemas.get(&domain.schema));
            let domain_schema = domain_schema.map(|schema| schema.name.as_str());
            let identifier = number.to_string();
            let (type_name, data_type) = (column.ty.typname(), data_type(&column.ty));
            let measures = Measures::of(&column.ty);
            let count = |n: Option<i32>| n.map_or(Datum::Null, Datum::Int32);
            let identity = ctx.identity(object.oid, column.default);
            let default = column.default.filter(|_| identity.is_none());
            let default = default.map(|sql| ctx.shown_default(sql, &column.ty));
            let on = GlobalId(object.oid.into());
            let collation =
                catalog::collation::DeclaredCollation::of_column(ctx.catalog.rules.of(on), place);
            let [collation_catalog, collation_schema, collation_name] =
                super::collation::standard_names(ctx, collation.as_ref());
            let generation_text = column.generation.map(|sql| {
                let shown = planner::statement::definition::shown::shown_expr(ctx.catalog, on, sql);
                ctx.with_short_types(shown.unwrap_or_else(|| sql.to_owned()))
            });
            let generation = identity.map(|(_, identity)| match identity {
                Identity::Always => "ALWAYS",
                Identity::ByDefault => "BY DEFAULT",
            });
            let numbers = identity.map(|(sequence, _)| super::sequence::texts(sequence));
            let option = |n: usize| numbers.as_ref().map(|numbers| numbers[n].as_str());
            table.add(&[
                ("table_catalog", Datum::String(ctx.database)),
                ("table_schema", Datum::String(object.schema_name)),
                ("table_name", Datum::String(object.name)),
                ("column_name", Datum::String(column.name)),
                ("ordinal_position", Datum::Int32(number)),
                ("column_default", text(default.as_deref())),
                ("is_nullable", yes_or_no(column.nullable)),
                ("data_type", Datum::String(&data_type)),
                ("character_maximum_length", count(measures.characters)),
                ("character_octet_length", count(measures.bytes)),
                ("numeric_precision", count(measures.precision)),
                ("numeric_precision_radix", count(measures.radix)),
                ("numeric_scale", count(measures.scale)),
                ("datetime_precision", count(measures.subsecond)),
                collation_catalog,
                collation_schema,
                collation_name,
                ("domain_catalog", text(domain.map(|_| ctx.database))),
                ("domain_schema", text(domain_schema)),
                (
                    "domain_name",
                    text(domain.map(|domain| domain.name.as_str())),
                ),
                ("udt_catalog", Datum::String(ctx.database)),
                ("udt_schema", Datum::String(ctx.schema_of_type(&column.ty))),
                ("udt_name", Datum::String(&type_name)),
                ("dtd_identifier", Datum::String(&identifier)),
                ("is_self_referencing", yes_or_no(false)),
                ("is_identity", yes_or_no(identity.is_some())),
                ("identity_generation", text(generation)),
                ("identity_start", text(option(0))),
                ("identity_minimum", text(option(1))),
                ("identity_maximum", text(option(2))),
                ("identity_increment", text(option(3))),
                (
                    "identity_cycle",
                    yes_or_no(identity.is_some_and(|(sequence, _)| sequence.cycle)),
                ),
                (
                    "is_generated",
                    Datum::String(match column.generation {
                        Some(_) => "ALWAYS",
                        None => "NEVER",
                    }),
                ),
                ("generation_expression", text(generation_text.as_deref())),
                ("is_updatable", yes_or_no(writable)),
            ]);
        }
    }
}

fn text(text: Option<&str>) -> Datum<'_> {
    text.map_or(Datum::Null, Datum::String)
}

pub(super) fn data_type(ty: &SqlType) -> String {
    match ty {
        SqlType::Enum(_) | SqlType::Composite(_) | SqlType::Citext => "USER-DEFINED".to_owned(),
        SqlType::Array(_) | SqlType::Int2Vector | SqlType::OidVector => "ARRAY".to_owned(),
        other => other.base_name(),
    }
}

/// The sizes of a type, as the standard measures them.
#[derive(Default)]
struct Measures {
    characters: Option<i32>,
    bytes: Option<i32>,
    precision: Option<i32>,
    radix: Option<i32>,
    scale: Option<i32>,
    subsecond: Option<i32>,
}

impl Measures {
    fn of(ty: &SqlType) -> Measures {
        let binary = |bits: i32, scale: Option<i32>| Measures {
            precision: Some(bits),
            radix: Some(2),
            scale,
            ..Measures::default()
        };
        let time = |digits: Option<u8>| Measures {
            subsecond: Some(digits.map_or(6, i32::from)),
            ..Measures::default()
        };
        match ty {
            SqlType::Int16 => binary(16, Some(0)),
            SqlType::Int32 => binary(32, Some(0)),
            SqlType::Int64 => binary(64, Some(0)),
            SqlType::Float32 => binary(24, None),
            SqlType::Float64 => binary(53, None),
            SqlType::Numeric(typmod) => Measures {
                precision: typmod.map(|NumericTypmod { precision, .. }| i32::from(precision)),
                radix: Some(10),
                scale: typmod.map(|NumericTypmod { scale, .. }| i32::from(scale)),
                ..Measures::default()
            },
            // A character has up to 4 bytes; without a limit of its own a string is limited by the
            // size of a value.
            SqlType::Varchar(length) | SqlType::Char(length) => {
                let characters = length.and_then(|n| i32::try_from(n).ok());
                let bytes = characters.map_or(1 << 30, |n| n.saturating_mul(4));
                Measures {
                    characters,
                    bytes: Some(bytes),
                    ..Measures::default()
                }
            }
            SqlType::Text => Measures {
                bytes: Some(1 << 30),
                ..Measures::default()
            },
            SqlType::Date => Measures {
                subsecond: Some(0),
                ..Measures::default()
            },
            SqlType::Time | SqlType::Interval => time(None),
            SqlType::TimeDigits(digits) => time(Some(*digits)),
            SqlType::IntervalOf(typmod) => time(typmod.digits),
            SqlType::Timestamp(digits) | SqlType::TimestampTz(digits) | SqlType::TimeTz(digits) => {
                time(*digits)
            }
            SqlType::Bit(Some(_)) | SqlType::VarBit(Some(_)) => Measures {
                characters: Some(ty.typmod()),
                ..Measures::default()
            },
            _ => Measures::default(),
        }
    }
}
