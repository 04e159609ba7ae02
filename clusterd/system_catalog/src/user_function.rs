//! The functions of users in pg_proc, pg_depend and information_schema.

use super::class::StoredDefault;
use super::constraint::Dependency;
use super::information_schema::data_type;
use super::object::oid;
use super::proc::INTERNAL_LANGUAGE;
use super::table::{Table, array, attribute_number, vector, yes_or_no};
use super::type_info::language_oid;
use super::{BuiltinCtx, acl, row_type};
use catalog::functions::{
    BodyForm, Language, Mode, Parallel, Parameter, RETURN_PREFIX, RoutineKind, SupportFunction,
    TypeRef, UserFunction, Volatility,
};
use catalog::{Catalog, Schema, Subject};
use planner::builtin::functions::by_name;
use planner::signature::current_type;
use planner::statement::ddl::function::Affected;
use planner::statement::ddl::function::callers::{Caller, callers};
use repr::{Datum, GlobalId, RowArena, SqlType};
use syntax::name::quote;

impl<'a> BuiltinCtx<'a> {
    /// The functions in the database, with their schemas.
    pub(super) fn functions(
        &self,
    ) -> impl Iterator<Item = (&'a Schema, &'a UserFunction)> + use<'a> {
        let catalog = self.catalog;
        let database = catalog.database_by_name(self.database).map(|d| d.id);
        catalog.functions.iter().filter_map(move |function| {
            let schema = catalog.schemas.get(&function.schema)?;
            (Some(schema.database) == database).then_some((&**schema, &**function))
        })
    }

    /// Whether the search path leads to the function.
    pub(super) fn is_function_visible(&self, function: &UserFunction) -> bool {
        let database = self.catalog.database_by_name(self.database);
        let found = self.search_path.iter().find_map(|schema| {
            let schema = self.catalog.schema_by_name(database?.id, schema)?;
            let mut named = self.catalog.functions.named(&function.name);
            named.find(|f| f.schema == schema.id && f.input_types().eq(function.input_types()))
        });
        let types = || function.input_types().map(|ty| type_oid(self.catalog, ty));
        found.is_some_and(|found| found.id == function.id)
            && !by_name(&function.name).any(|f| f.args.iter().map(SqlType::oid).eq(types()))
    }
}

pub(super) fn type_oid(catalog: &Catalog, ty: &TypeRef) -> u32 {
    match ty {
        TypeRef::Row(id) => row_type::FIRST.saturating_add(id.oid()),
        TypeRef::Trigger => row_type::TRIGGER,
        TypeRef::Cursor => row_type::REFCURSOR,
        TypeRef::AnyRange => row_type::ANY_RANGE,
        TypeRef::AnyMultirange => row_type::ANY_MULTIRANGE,
        other => super::user_type::oid_of(&current_type(catalog, other)),
    }
}

/// A body that is not a string.
pub(super) fn sql_body(function: &UserFunction) -> Option<String> {
    let sql = &function.body.sql;
    match function.body.form {
        BodyForm::String => None,
        BodyForm::Return if is_expression(sql) => Some(sql.replacen(RETURN_PREFIX, "RETURN ", 1)),
        BodyForm::Return | BodyForm::Atomic => Some(format!("BEGIN ATOMIC\n {sql};\nEND")),
    }
}

/// A rename may have given the query of RETURN an alias.
fn is_expression(query: &str) -> bool {
    query
        .strip_prefix(RETURN_PREFIX)
        .is_some_and(|sql| syntax::parse::parse_expr(sql).is_ok())
}

fn source(function: &UserFunction) -> &str {
    if function.as_aggregate().is_some() {
        "aggregate_dummy"
    } else if function.body.form == BodyForm::String {
        &function.body.sql
    } else {
        ""
    }
}

pub(super) fn pg_aggregate(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    let oid_of = |function: &SupportFunction| match function {
        SupportFunction::User(id) => id.oid(),
        SupportFunction::Builtin { name, .. } => {
            by_name(name).next().map_or(0, |builtin| builtin.oid)
        }
    };
    for (_, function) in ctx.functions() {
        let Some(aggregate) = function.as_aggregate() else {
            continue;
        };
        table.add(&[
            ("aggfnoid", Datum::Oid(function.id.oid())),
            ("aggkind", Datum::String("n")),
            ("aggtransfn", Datum::Oid(oid_of(&aggregate.transition))),
            (
                "aggfinalfn",
                Datum::Oid(aggregate.finish.as_ref().map_or(0, oid_of)),
            ),
            ("aggfinalextra", Datum::Bool(aggregate.passes_extra)),
            ("aggfinalmodify", Datum::String("r")),
            ("aggmfinalmodify", Datum::String("r")),
            (
                "aggtranstype",
                Datum::Oid(type_oid(ctx.catalog, &aggregate.state)),
            ),
            (
                "agginitval",
                aggregate
                    .initial
                    .as_deref()
                    .map_or(Datum::Null, Datum::String),
            ),
        ]);
    }
}

pub(super) fn pg_proc(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, function) in ctx.functions() {
        let (arena, options, all) = (RowArena::new(), &function.options, || {
            function.parameters.iter()
        });
        let type_of = |ty| Datum::Oid(type_oid(ctx.catalog, ty));
        let count = |n: usize| Datum::Int16(i16::try_from(n).unwrap_or(i16::MAX));
        let text = |text: Option<String>| {
            text.map_or(Datum::Null, |text| Datum::String(arena.push_string(text)))
        };
        let defaults: Vec<&str> = all().filter_map(|p| p.default.as_deref()).collect();
        let variadic = all().find(|p| p.mode == Mode::Variadic).map(|p| {
            match current_type(ctx.catalog, &p.ty).ty {
                SqlType::Array(element) => element.oid(),
                _ => SqlType::AnyElement.oid(),
            }
        });
        let volatility = match options.volatility {
            Volatility::Immutable => "i",
            Volatility::Stable => "s",
            Volatility::Volatile => "v",
        };
        let parallel = match options.parallel {
            Parallel::Safe => "s",
            Parallel::Restricted => "r",
            Parallel::Unsafe => "u",
        };
        let (kind, language, volatility) = match function.kind {
            RoutineKind::Function => ("f", language_oid(function.language), volatility),
            RoutineKind::Procedure => ("p", language_oid(function.language), volatility),
            RoutineKind::Aggregate(_) => ("a", INTERNAL_LANGUAGE, "i"),
        };
        let rows = if function.returns_set { 1000.0 } else { 0.0 };
        let mut row = vec![
            ("oid", Datum::Oid(function.id.oid())),
            ("proname", Datum::String(&function.name)),
            ("pronamespace", Datum::Oid(oid(schema.id.0))),
            ("proowner", Datum::Oid(oid(function.owner.0))),
            ("prolang", Datum::Oid(language)),
            ("procost", Datum::Float32(options.cost.unwrap_or(100.0))),
            ("prorows", Datum::Float32(options.rows.unwrap_or(rows))),
            ("provariadic", Datum::Oid(variadic.unwrap_or(0))),
            ("prokind", Datum::String(kind)),
            ("prosecdef", Datum::Bool(options.is_definer)),
            ("proleakproof", Datum::Bool(options.is_leakproof)),
            ("proisstrict", Datum::Bool(options.is_strict)),
            ("proretset", Datum::Bool(function.returns_set)),
            ("provolatile", Datum::String(volatility)),
            ("proparallel", Datum::String(parallel)),
            ("pronargs", count(function.inputs().count())),
            ("pronargdefaults", count(defaults.len())),
            ("prorettype", type_of(&function.returns)),
            (
                "proargtypes",
                vector(function.input_types().map(type_of), &arena),
            ),
            (
                "proargdefaults",
                text((!defaults.is_empty()).then(|| defaults.join(", "))),
            ),
            ("prosrc", Datum::String(source(function))),
            ("prosqlbody", text(sql_body(function))),
            (
                "proacl",
                acl::acl(ctx.catalog, &Subject::Function(function.id), &arena),
            ),
        ];
        if all().any(|p| p.mode != Mode::In) {
            let modes = all().map(|p| match p.mode {
                Mode::In => "i",
                Mode::Out => "o",
                Mode::InOut => "b",
                Mode::Variadic => "v",
                Mode::Table => "t",
            });
            row.push(("proargmodes", array(modes.map(Datum::String), &arena)));
            row.push((
                "proallargtypes",
                array(all().map(|p| type_of(&p.ty)), &arena),
            ));
        }
        if all().any(|p| !p.name.is_empty()) {
            row.push((
                "proargnames",
                array(all().map(|p| Datum::String(&p.name)), &arena),
            ));
        }
        let path = (options.search_path.iter()).map(|path| {
            format!(
                "search_path={}",
                Vec::from_iter(path.iter().map(|of| quote(of))).join(", ")
            )
        });
        let others = options
            .settings
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        let settings = Vec::from_iter(path.chain(others).map(|setting| text(Some(setting))));
        if !settings.is_empty() {
            row.push(("proconfig", array(settings, &arena)));
        }
        table.add(&row);
    }
}

/// Callers also depend on what the bodies name, so that a dump creates that before them.
pub(super) fn dependencies(
    ctx: &BuiltinCtx<'_>,
    defaults: &[StoredDefault<'_>],
) -> Vec<Dependency> {
    let catalog = ctx.catalog;
    let locate = |id: GlobalId| {
        let function = catalog.functions.get(id).map(|f| ("pg_proc", f.schema));
        let ty = catalog.types.get(id).map(|ty| ("pg_type", ty.schema));
        let (class, schema) = function
            .or(ty)
            .or(catalog.item(id).map(|item| ("pg_class", item.schema)))?;
        ctx.schemas()
            .any(|here| here.id == schema)
            .then_some((class, id.oid(), 0))
    };
    let in_schemas = ctx.functions().map(|(schema, f)| {
        (
            ("pg_proc", f.id.oid()),
            ("pg_namespace", oid(schema.id.0), 0),
            "n",
        )
    });
    let mut found: Vec<Dependency> = in_schemas.collect();
    for (caller, bindings) in callers(catalog, &Affected::everything(catalog)) {
        let dependent = match caller {
            Caller::View(id) => ("pg_rewrite", id.oid()),
            Caller::Index(id) | Caller::Key { id, .. } => ("pg_class", id.oid()),
            Caller::Check { id, .. } => ("pg_constraint", id.oid()),
            Caller::Domain(id) => ("pg_type", id.oid()),
            Caller::Function(id) => ("pg_proc", id.oid()),
            Caller::Default { table, column } | Caller::Generated { table, column } => {
                let place = (table.oid(), attribute_number(column));
                let Some(default) = defaults.iter().find(|d| (d.table, d.column) == place) else {
                    continue;
                };
                ("pg_attrdef", default.oid)
            }
        };
        // Other callers are listed with their relations already.
        let used = bindings
            .objects
            .into_iter()
            .filter_map(locate)
            .filter(|on| on.0 != "pg_class" || matches!(dependent.0, "pg_proc" | "pg_attrdef"));
        found.extend(used.map(|on| (dependent, on, "n")));
    }
    found
}

fn specific_name(function: &UserFunction) -> String {
    format!("{}_{}", function.name, function.id.oid())
}

/// The functions on which the reader has a privilege: the standard hides the others.
fn known_functions<'a>(
    ctx: &BuiltinCtx<'a>,
) -> impl Iterator<Item = (&'a Schema, &'a UserFunction)> {
    ctx.functions()
        .filter(|(_, f)| ctx.has_any_privilege(&Subject::Function(f.id)))
}

fn is_owner(ctx: &BuiltinCtx<'_>, function: &UserFunction) -> bool {
    let owns = |rights| ctx.catalog.owns(rights, &Subject::Function(function.id));
    ctx.reader.is_none_or(owns)
}

pub(super) fn shown_default(ctx: &BuiltinCtx<'_>, parameter: &Parameter) -> Option<String> {
    let sql = parameter.default.as_ref()?;
    if parameter.ty.is_polymorphic() {
        return Some(sql.clone());
    }
    let ty = current_type(ctx.catalog, &parameter.ty).ty;
    Some(ctx.shown_default(sql, &ty).into_owned())
}

/// A type in a signature, as information_schema shows it.
struct TypeNames<'a> {
    data_type: String,
    schema: &'a str,
    name: String,
}

impl<'a> TypeNames<'a> {
    fn of(ctx: &BuiltinCtx<'a>, ty: &TypeRef) -> TypeNames<'a> {
        let catalog = ctx.catalog;
        let declared = match ty {
            TypeRef::User {
                id,
                is_array: false,
            } => catalog.types.get(*id).map(|ty| (ty.schema, &ty.name)),
            TypeRef::Row(id) => catalog.item(*id).map(|item| (item.schema, &item.name)),
            TypeRef::Trigger | TypeRef::Cursor | TypeRef::AnyRange | TypeRef::AnyMultirange => {
                let name = row_type::pseudo_name(type_oid(catalog, ty)).unwrap_or_default();
                return TypeNames {
                    data_type: name.to_owned(),
                    schema: planner::session::PG_CATALOG,
                    name: name.to_owned(),
                };
            }
            TypeRef::User { .. } | TypeRef::Builtin(_) | TypeRef::Record => None,
        };
        if let Some((schema, name)) = declared
            && let Some(schema) = catalog.schemas.get(&schema)
        {
            return TypeNames {
                data_type: "USER-DEFINED".to_owned(),
                schema: &schema.name,
                name: name.clone(),
            };
        }
        let ty = current_type(catalog, ty).ty;
        TypeNames {
            data_type: data_type(&ty),
            schema: ctx.schema_of_type(&ty),
            name: ty.typname(),
        }
    }
}

pub(super) fn routines(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, function) in known_functions(ctx) {
        let (ty, options) = (TypeNames::of(ctx, &function.returns), &function.options);
        let of_function = |value| {
            if function.is_procedure() {
                Datum::Null
            } else {
                value
            }
        };
        let (is_sql, routine_type) = (
            function.language == Language::Sql,
            function.kind.name().to_uppercase(),
        );
        table.add(&[
            ("specific_catalog", Datum::String(ctx.database)),
            ("specific_schema", Datum::String(&schema.name)),
            ("specific_name", Datum::String(&specific_name(function))),
            ("routine_catalog", Datum::String(ctx.database)),
            ("routine_schema", Datum::String(&schema.name)),
            ("routine_name", Datum::String(&function.name)),
            (
                "routine_type",
                match function.as_aggregate() {
                    Some(_) => Datum::Null,
                    None => Datum::String(&routine_type),
                },
            ),
            ("data_type", of_function(Datum::String(&ty.data_type))),
            ("type_udt_catalog", of_function(Datum::String(ctx.database))),
            ("type_udt_schema", of_function(Datum::String(ty.schema))),
            ("type_udt_name", of_function(Datum::String(&ty.name))),
            (
                "routine_body",
                Datum::String(if is_sql { "SQL" } else { "EXTERNAL" }),
            ),
            (
                "routine_definition",
                if is_owner(ctx, function) {
                    Datum::String(source(function))
                } else {
                    Datum::Null
                },
            ),
            (
                "external_language",
                Datum::String(&function.language.name().to_uppercase()),
            ),
            (
                "is_deterministic",
                yes_or_no(options.volatility == Volatility::Immutable),
            ),
            ("is_null_call", of_function(yes_or_no(options.is_strict))),
            (
                "security_type",
                Datum::String(if options.is_definer {
                    "DEFINER"
                } else {
                    "INVOKER"
                }),
            ),
        ]);
    }
}

pub(super) fn parameters(ctx: &BuiltinCtx<'_>, table: &mut Table) {
    for (schema, function) in known_functions(ctx) {
        for (parameter, number) in function.parameters.iter().zip(1..) {
            let ty = TypeNames::of(ctx, &parameter.ty);
            let mode = match parameter.mode {
                Mode::In | Mode::Variadic => "IN",
                Mode::Out | Mode::Table => "OUT",
                Mode::InOut => "INOUT",
            };
            let default = shown_default(ctx, parameter).filter(|_| is_owner(ctx, function));
            let name = Some(parameter.name.as_str()).filter(|name| !name.is_empty());
            table.add(&[
                ("specific_catalog", Datum::String(ctx.database)),
                ("specific_schema", Datum::String(&schema.name)),
                ("specific_name", Datum::String(&specific_name(function))),
                ("ordinal_position", Datum::Int32(number)),
                ("parameter_mode", Datum::String(mode)),
                ("parameter_name", name.map_or(Datum::Null, Datum::String)),
                (
                    "parameter_default",
                    default.as_deref().map_or(Datum::Null, Datum::String),
                ),
                ("data_type", Datum::String(&ty.data_type)),
                ("udt_catalog", Datum::String(ctx.database)),
                ("udt_schema", Datum::String(ty.schema)),
                ("udt_name", Datum::String(&ty.name)),
            ]);
        }
    }
}
