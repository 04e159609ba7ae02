//! The functions that look into the catalog, over one catalog as one session sees it.

mod declaration;
mod privilege;
mod text_object;

use super::comment::descriptions;
use super::object::{IndexInfo, Kind, Object, oid};
use super::type_info::all_types;
use super::{BuiltinCtx, acl, operator, proc, row_type, sql_text, user_type};
use catalog::item::keys_of;
use catalog::text_objects::TextObjectKind;
use catalog::{Catalog, ItemKind, Schema};
use declaration::Declaration;
use plan::scalar::EvalCtx;
use plan::scalar::catalog_fns::{CatalogFns, FunctionPart, PrivilegeOf, RegKind, Visible};
use plan::scalar::func::{configuration_named, dictionary_named};
use planner::builtin::{by_id, lookup, schema_oid};
use planner::names::{PathEntry, search_entries};
use planner::session::{MZ_CATALOG, NoSettings, PG_CATALOG, PG_TEMP, SessionView, Settings};
use planner::statement::ddl::sequence::text::{full_name, owner_column};
use planner::statement::rights::check_lookup;
use repr::{Datum, EnumType, GlobalId, RoleId, SchemaId, SqlError, SqlState, SqlType};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};
use syntax::ast::sql;
use syntax::name::{invalid_name, quote, split_name};
use syntax::parse::ddl::function::parse_function_name;
use text_search::{BuiltInConfiguration, Dictionary, UNACCENT};

/// PostgreSQL's OID of a type that nothing has here. PostgREST compares parameter types with it.
const XML: u32 = 142;

/// Cheap to make: keys are indexed when the first one is asked for.
pub struct CatalogFunctions {
    catalog: Arc<Catalog>,
    database: String,
    /// The schemas that unqualified names are looked up in, in order.
    path: Vec<String>,
    /// The schema of the session's temporary objects.
    temporary: Option<String>,
    /// mz_catalog is searched without being listed; then what it holds does not count as visible,
    /// so that `\d` lists users' objects.
    hides_own: bool,
    settings: Option<Arc<dyn Settings + Send + Sync>>,
    keys: OnceLock<Keys>,
    /// The session's role.
    user: String,
}

/// The indexes of key constraints: parts of tables, not items of the catalog.
#[derive(Default)]
struct Keys {
    /// The table of each OID.
    tables: BTreeMap<u32, GlobalId>,
    by_name: BTreeMap<(SchemaId, String), u32>,
}

impl CatalogFunctions {
    #[expect(
        clippy::new_ret_no_self,
        reason = "only ever used as an evaluation's catalog"
    )]
    pub fn new(
        catalog: Arc<Catalog>,
        database: &str,
        search_path: &[String],
        user: &str,
    ) -> Arc<dyn CatalogFns> {
        Arc::new(CatalogFunctions::build(
            catalog,
            database,
            search_path,
            user,
            None,
            None,
        ))
    }

    /// Also answers `current_setting` of names that are not constant.
    pub fn with_settings(
        catalog: Arc<Catalog>,
        database: &str,
        search_path: &[String],
        user: &str,
        temporary: Option<&Arc<Schema>>,
        settings: Arc<dyn Settings + Send + Sync>,
    ) -> Arc<dyn CatalogFns> {
        Arc::new(CatalogFunctions::build(
            catalog,
            database,
            search_path,
            user,
            temporary,
            Some(settings),
        ))
    }

    fn build(
        catalog: Arc<Catalog>,
        database: &str,
        search_path: &[String],
        user: &str,
        temporary: Option<&Arc<Schema>>,
        settings: Option<Arc<dyn Settings + Send + Sync>>,
    ) -> CatalogFunctions {
        let entries = search_entries(&catalog, database, search_path, user, temporary);
        let path = entries.into_iter().map(|entry| match entry {
            PathEntry::System(name) => name.to_owned(),
            PathEntry::User(schema) | PathEntry::Temporary(schema) => schema.name.clone(),
        });
        let path = path.collect();
        let hides_own = !search_path.iter().any(|s| s == MZ_CATALOG);
        CatalogFunctions {
            catalog,
            database: database.to_owned(),
            path,
            temporary: temporary.map(|schema| schema.name.clone()),
            hides_own,
            settings,
            keys: OnceLock::new(),
            user: user.to_owned(),
        }
    }

    fn ctx(&self) -> BuiltinCtx<'_> {
        BuiltinCtx {
            catalog: &self.catalog,
            reader: None,
            database: &self.database,
            search_path: &self.path,
            state: None,
            lists_materialized: false,
        }
    }

    fn keys(&self) -> &Keys {
        self.keys.get_or_init(|| {
            let mut keys = Keys::default();
            for (schema, item) in self.ctx().items() {
                for key in keys_of(item) {
                    let id = oid(key.id.0);
                    keys.tables.insert(id, item.id);
                    keys.by_name.insert((schema.id, key.name.clone()), id);
                }
            }
            keys
        })
    }

    fn object(&self, id: u32) -> Option<Object<'_>> {
        let (ctx, item) = (self.ctx(), GlobalId(id.into()));
        if let Some(relation) = by_id(item) {
            return Some(Object::builtin(relation));
        }
        if let Some((schema, item)) = ctx.item(item) {
            return Some(Object::item(schema, item));
        }
        if let Some(composite) = ctx.composites().find(|object| object.oid == id) {
            return Some(composite);
        }
        let (schema, table) = ctx.item(*self.keys().tables.get(&id)?)?;
        let key = keys_of(table).iter().find(|key| oid(key.id.0) == id)?;
        Some(Object::key(schema, table, key))
    }

    /// The relation or index of this name.
    fn named(&self, schema: &str, name: &str) -> Option<u32> {
        if schema_oid(schema).is_some() {
            return lookup(schema, name).map(|relation| relation.id.oid());
        }
        let ctx = self.ctx();
        let schema = ctx.schemas().find(|s| s.name == schema)?;
        if let Some(item) = self.catalog.item_by_name(schema.id, name) {
            return Some(oid(item.id.0));
        }
        let is_it = |object: &Object<'_>| object.schema == oid(schema.id.0) && object.name == name;
        if let Some(composite) = ctx.composites().find(is_it) {
            return Some(composite.oid);
        }
        let name = (schema.id, name.to_owned());
        self.keys().by_name.get(&name).copied()
    }

    fn index(&self, id: u32) -> Option<IndexInfo<'_>> {
        self.object(id)?.index(&self.catalog)
    }

    /// The first relation of this name along the search path.
    fn visible_relation(&self, name: &str) -> Option<u32> {
        self.path.iter().find_map(|schema| self.named(schema, name))
    }

    fn is_relation_visible(&self, id: u32, schema: &str, name: &str) -> bool {
        !(self.hides_own && schema == MZ_CATALOG) && self.visible_relation(name) == Some(id)
    }

    fn relation(&self, text: &str) -> Result<u32, SqlError> {
        let parts = split_name(text)?;
        let found = match parts.as_slice() {
            [name] => self.visible_relation(name),
            [schema, name] => self.qualified_relation(schema, name)?,
            [database, schema, name] if *database == self.database => {
                self.qualified_relation(schema, name)?
            }
            [_, _, _] => {
                let message = format!("cross-database references are not implemented: \"{text}\"");
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
            }
            _ => {
                let message = format!("improper relation name (too many dotted names): {text}");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
        };
        found.ok_or_else(|| {
            SqlError::new(
                SqlState::UNDEFINED_TABLE,
                format!("relation \"{}\" does not exist", parts.join(".")),
            )
        })
    }

    fn qualified_relation(&self, schema: &str, name: &str) -> Result<Option<u32>, SqlError> {
        let schema = match &self.temporary {
            Some(own) if schema == PG_TEMP => own.as_str(),
            Some(_) | None => schema,
        };
        if !self.ctx().namespaces().iter().any(|(_, n, _)| *n == schema) {
            return Err(SqlError::new(
                SqlState::INVALID_SCHEMA_NAME,
                format!("schema \"{schema}\" does not exist"),
            ));
        }
        if let Some(schema) = self.ctx().schemas().find(|known| known.name == schema) {
            check_lookup(&self.catalog, &self.user, schema)?;
        }
        Ok(self.named(schema, name))
    }

    /// The OID of the type that a text names, one of a user included.
    fn type_named(&self, text: &str) -> Result<u32, SqlError> {
        let data_type = type_syntax(text)?;
        let declared = self.with_session(|session| session.declared_type(&data_type));
        let declared = declared.map_err(|error| error.without_position())?;
        Ok(user_type::oid_of(&declared))
    }

    /// The user's function that a text names, where `builtin` says that no built-in one is meant.
    fn user_function(&self, text: &str, builtin: SqlError) -> Result<u32, SqlError> {
        let is_final = matches!(
            builtin.sqlstate,
            SqlState::AMBIGUOUS_FUNCTION | SqlState::INVALID_TEXT_REPRESENTATION
        );
        match parse_function_name(text) {
            Ok(name) if !is_final => self
                .with_session(|session| Ok(session.function(&name)?.id.oid()))
                .map_err(|error: SqlError| {
                    if error.sqlstate == builtin.sqlstate {
                        builtin
                    } else {
                        error.without_position()
                    }
                }),
            _ => Err(builtin),
        }
    }

    fn with_session<T>(&self, f: impl FnOnce(&SessionView<'_>) -> T) -> T {
        let eval = EvalCtx::default();
        let session = SessionView {
            catalog: &self.catalog,
            database: &self.database,
            search_path: &self.path,
            // The temporary schema is already named in the search path.
            temporary: None,
            current_user: &self.user,
            session_user: "",
            cluster: "",
            backend_pid: 0,
            version: "",
            eval: &eval,
            settings: &NoSettings,
        };
        f(&session)
    }

    fn role(&self, name: &str) -> Option<u32> {
        self.catalog.role_by_name(name).map(|r| oid(r.id.0))
    }

    fn namespace(&self, name: &str) -> Option<u32> {
        self.ctx()
            .namespaces()
            .iter()
            .find(|(_, n, _)| *n == name)
            .map(|(id, _, _)| *id)
    }
}

impl fmt::Debug for CatalogFunctions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CatalogFunctions {
            catalog,
            database,
            path,
            temporary: _,
            hides_own: _,
            settings: _,
            keys: _,
            user: _,
        } = self;
        f.debug_struct("CatalogFunctions")
            .field("version", &catalog.version)
            .field("database", database)
            .field("path", path)
            .finish()
    }
}

impl CatalogFns for CatalogFunctions {
    fn has_privilege(
        &self,
        of: PrivilegeOf<'_>,
        role: Option<Datum<'_>>,
        object: Datum<'_>,
        wanted: &str,
    ) -> Result<Option<bool>, SqlError> {
        privilege::held(self, of, role, object, wanted)
    }

    fn default_privileges(&self, kind: &str, owner: u32) -> Option<Vec<String>> {
        acl::default_items(&self.catalog, kind, owner)
    }

    fn lookup(&self, kind: RegKind, name: &str) -> Result<u32, SqlError> {
        let missing = |sqlstate: SqlState, what: &str| {
            SqlError::new(sqlstate, format!("{what} \"{name}\" does not exist"))
        };
        match kind {
            RegKind::Class => self.relation(name),
            RegKind::Type => self.type_named(name).or_else(|error| {
                let pseudo = unqualified(name).ok().and_then(|n| row_type::pseudo(&n));
                let of_rows = || {
                    let relation = self.object(self.relation(name).ok()?)?;
                    row_type::of(&relation)
                };
                let xml = (name == "xml").then_some(XML);
                pseudo.or(xml).or_else(of_rows).ok_or(error)
            }),
            RegKind::Proc => function_named(name).or_else(|e| self.user_function(name, e)),
            RegKind::Procedure => {
                function_with_arguments(name).or_else(|e| self.user_function(name, e))
            }
            RegKind::Namespace => self
                .namespace(&single(name)?)
                .ok_or_else(|| missing(SqlState::INVALID_SCHEMA_NAME, "schema")),
            RegKind::Role => self
                .role(&single(name)?)
                .ok_or_else(|| missing(SqlState::UNDEFINED_OBJECT, "role")),
            RegKind::Oper | RegKind::Operator => Err(SqlError::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("operator does not exist: {name}"),
            )),
            RegKind::Configuration => configuration_named(name)
                .map(BuiltInConfiguration::oid)
                .or_else(|error| {
                    self.text_object_named(TextObjectKind::Configuration, name)
                        .ok_or(error)
                }),
            RegKind::Dictionary => dictionary_named(name),
            RegKind::Collation => {
                let wanted = unqualified(name).unwrap_or_else(|_| name.to_owned());
                self.text_object_named(TextObjectKind::Collation, name)
                    .filter(|_| !planner::types::collation::is_reserved(&wanted))
                    .or_else(|| crate::collation::oid_of(&wanted))
                    .ok_or_else(|| {
                        SqlError::new(
                            SqlState::UNDEFINED_OBJECT,
                            format!("collation \"{wanted}\" for encoding \"UTF8\" does not exist"),
                        )
                    })
            }
        }
    }

    fn display(&self, kind: RegKind, id: u32) -> Option<String> {
        match kind {
            RegKind::Class => {
                let Object {
                    schema_name: schema,
                    name,
                    ..
                } = self.object(id)?;
                Some(if self.is_relation_visible(id, schema, name) {
                    quote(name)
                } else {
                    format!("{}.{}", quote(schema), quote(name))
                })
            }
            RegKind::Type => match SqlType::from_oid(id, -1) {
                Some(ty) => Some(ty.base_name()),
                None => match (self.ctx().type_name(id), row_type::pseudo_name(id)) {
                    (Some(name), _) => Some(name),
                    (None, Some(name)) => Some(name.to_owned()),
                    (None, None) => self.display(RegKind::Class, row_type::relation(id)?),
                },
            },
            RegKind::Proc | RegKind::Procedure if proc::by_oid(id).is_none() => {
                Some(Declaration::of(self, id)?.reference(kind))
            }
            RegKind::Proc => {
                let function = proc::by_oid(id)?;
                let unique = function_named(function.name).is_ok_and(|oid| oid == function.oid);
                Some(if unique {
                    quote(function.name)
                } else {
                    format!("{PG_CATALOG}.{}", quote(function.name))
                })
            }
            RegKind::Procedure => Some(proc::by_oid(id)?.signature()),
            RegKind::Namespace => {
                let namespaces = self.ctx().namespaces();
                namespaces
                    .iter()
                    .find(|(n, _, _)| *n == id)
                    .map(|(_, name, _)| quote(name))
            }
            RegKind::Role => self.role_name(id).map(|name| quote(&name)),
            RegKind::Oper | RegKind::Operator => None,
            RegKind::Configuration => BuiltInConfiguration::by_oid(id)
                .map(|of| of.name().to_owned())
                .or_else(|| self.text_object_name(TextObjectKind::Configuration, id)),
            RegKind::Dictionary if id == UNACCENT.0 => Some(UNACCENT.1.to_owned()),
            RegKind::Dictionary => Dictionary::by_oid(id).map(Dictionary::name),
            RegKind::Collation => crate::collation::listed(self.ctx().catalog)
                .find(|(oid, _)| *oid == id)
                .map(|(_, name)| quote(&name))
                .or_else(|| self.text_object_name(TextObjectKind::Collation, id)),
        }
    }

    fn is_visible(&self, kind: Visible, id: u32) -> Option<bool> {
        match kind {
            Visible::Relation => {
                let object = self.object(id)?;
                Some(self.is_relation_visible(id, object.schema_name, object.name))
            }
            // Other types and collations are in schemas that are always searched.
            Visible::Type => match row_type::relation(id) {
                Some(relation) => self.is_visible(Visible::Relation, relation),
                None => {
                    if let Some((ty, _)) = self.ctx().user_type(id) {
                        return Some(self.ctx().is_type_visible(ty));
                    }
                    let is_known = all_types().any(|ty| ty.oid() == id);
                    (is_known || row_type::pseudo_name(id).is_some()).then_some(true)
                }
            },
            Visible::Function => match self.catalog.functions.get(GlobalId(id.into())) {
                Some(function) => Some(self.ctx().is_function_visible(function)),
                None => proc::by_oid(id).map(|_| true),
            },
            Visible::Operator => operator::is_operator(id).then_some(true),
            Visible::Collation => crate::collation::listed(self.ctx().catalog)
                .any(|(oid, _)| oid == id)
                .then_some(true)
                .or_else(|| self.is_text_object_visible(TextObjectKind::Collation, id)),
            Visible::Configuration => BuiltInConfiguration::by_oid(id)
                .map(|_| true)
                .or_else(|| self.is_text_object_visible(TextObjectKind::Configuration, id)),
        }
    }

    fn role_name(&self, id: u32) -> Option<String> {
        let role = self.catalog.role(RoleId(id.into()));
        role.map(|role| role.name.clone())
    }

    fn index_definition(&self, index: u32, column: i32, pretty: bool) -> Option<String> {
        let index = self.index(index)?;
        let Some(key) = usize::try_from(column).ok()?.checked_sub(1) else {
            let table = oid(index.table.id.0);
            let is_visible = self.is_visible(Visible::Relation, table) == Some(true);
            let with_schema = !(pretty && is_visible);
            let definition = sql_text::index_definition(&index, pretty, with_schema);
            return Some(self.ctx().with_short_types(definition));
        };
        let key = index.keys.get(key);
        key.map(|(_, sql)| {
            self.ctx()
                .with_short_types(sql_text::shown_key(sql, pretty))
        })
    }

    fn constraint_definition(&self, constraint: u32, pretty: bool) -> Option<String> {
        if let Some(index) = self.index(constraint) {
            return sql_text::constraint_definition(&index, pretty);
        }
        let ctx = self.ctx();
        if let Some(found) = ctx.rule_constraints().find(|c| c.oid == constraint) {
            return Some(found.definition(&ctx, pretty, |item| {
                self.is_visible(Visible::Relation, oid(item.id.0)) == Some(true)
            }));
        }
        user_type::constraint_definition(&ctx, constraint, pretty)
    }

    fn trigger_definition(&self, trigger: u32, pretty: bool) -> Option<String> {
        let ctx = self.ctx();
        let found = crate::trigger::listed(&ctx).find(|of| of.trigger.id.oid() == trigger)?;
        let is_visible = self.is_visible(Visible::Relation, found.table.id.oid()) == Some(true);
        Some(found.definition(&ctx, pretty, !pretty || !is_visible))
    }

    fn view_definition(&self, view: u32) -> Option<String> {
        match self.object(view)?.kind {
            Kind::Item(item) => sql_text::view_definition(item),
            Kind::Builtin(_) | Kind::Key(..) | Kind::Composite(..) => None,
        }
    }

    fn rule_definition(&self, rule: u32) -> Option<String> {
        let object = self.object(rule)?;
        match object.kind {
            Kind::Item(item) => sql_text::rule_definition(&object, item),
            Kind::Builtin(_) | Kind::Key(..) | Kind::Composite(..) => None,
        }
    }

    fn function_part(&self, function: u32, part: FunctionPart) -> Option<String> {
        if let Some(declaration) = Declaration::of(self, function) {
            return declaration.part(part);
        }
        let function = proc::by_oid(function)?;
        Some(match part {
            FunctionPart::Definition | FunctionPart::SqlBody | FunctionPart::Default(_) => {
                return None;
            }
            FunctionPart::Arguments | FunctionPart::IdentityArguments => function.arguments(),
            FunctionPart::Result => function.ret.base_name(),
        })
    }

    fn comment(&self, class: Option<&str>, object: u32, column: i32) -> Option<String> {
        let ctx = self.ctx();
        let mut found = descriptions(&ctx).filter(|found| {
            found.object == object
                && i32::from(found.part) == column
                && class.is_none_or(|class| class == found.class)
        });
        found.next().map(|found| found.text.to_owned())
    }

    fn enum_type(&self, id: u32) -> Option<Arc<EnumType>> {
        let ty = self.catalog.types.get(GlobalId(u64::from(id)))?;
        ty.as_enum().cloned()
    }

    fn setting(&self, name: &str) -> Option<String> {
        self.settings.as_ref()?.get(name)
    }

    fn serial_sequence(&self, table: &str, column: &str) -> Result<Option<String>, SqlError> {
        let id = GlobalId(u64::from(self.relation(table)?));
        let item = self.catalog.item(id);
        let columns = item.and_then(|item| item.columns()).unwrap_or_default();
        let Some(place) = columns.iter().position(|c| c.name == column) else {
            let table = item.map_or(table, |item| &item.name);
            let message = format!("column \"{column}\" of relation \"{table}\" does not exist");
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        };
        let Some(ItemKind::Table(table)) = item.map(|item| &item.kind) else {
            return Ok(None);
        };
        let mut owned = self.catalog.sequences_of(id);
        let of_column =
            owned.find(|(item, _, owner)| owner_column(table, item.id, *owner) == place);
        Ok(of_column.map(|(item, ..)| full_name(&self.catalog, item)))
    }

    fn set(&self, name: &str, value: &str, local: bool) -> Result<(), SqlError> {
        let settings = self.settings.as_ref();
        if settings.map_or(Ok(false), |settings| settings.set_later(name, value, local))? {
            return Ok(());
        }
        let message = "settings cannot be changed where there is no session";
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    }
}

/// A name that has no schema.
fn single(text: &str) -> Result<String, SqlError> {
    match <[String; 1]>::try_from(split_name(text)?) {
        Ok([name]) => Ok(name),
        Err(_) => Err(invalid_name()),
    }
}

/// The name of something of pg_catalog, which may be qualified.
fn unqualified(text: &str) -> Result<String, SqlError> {
    let mut parts = split_name(text)?;
    match parts.as_slice() {
        [_] => Ok(parts.remove(0)),
        [schema, _] if schema == PG_CATALOG => Ok(parts.remove(1)),
        [schema, _] => Err(SqlError::new(
            SqlState::INVALID_SCHEMA_NAME,
            format!("schema \"{schema}\" does not exist"),
        )),
        _ => Err(invalid_name()),
    }
}

/// The built-in type that a text names.
fn type_named(text: &str) -> Result<SqlType, SqlError> {
    let found = planner::types::resolve_type(&type_syntax(text)?);
    let found = found.map_err(|error| error.without_position())?;
    Ok(found.without_typmod())
}

/// A type as SQL's grammar has it: `timestamp(3) with time zone`, `int4[]`.
fn type_syntax(text: &str) -> Result<sql::DataType, SqlError> {
    // The only place where the grammar has nothing but a type is behind `::`.
    match syntax::parse::parse_expr(&format!("NULL::{text}")) {
        Ok(sql::Expr::Cast {
            expr, data_type, ..
        }) if matches!(*expr, sql::Expr::Value(_)) => Ok(data_type),
        Ok(_) | Err(_) => Err(SqlError::type_not_found(text)),
    }
}

fn function_named(text: &str) -> Result<u32, SqlError> {
    let name = unqualified(text)?;
    let mut found = Vec::from_iter(planner::builtin::functions::by_name(&name));
    // Releases without ranges read `lower` and `upper` as the functions of text.
    let is_of_text =
        |function: &&planner::builtin::functions::Function| function.args == [SqlType::Text];
    if matches!(&*name, "lower" | "upper") {
        found.retain(is_of_text);
    }
    let mut found = found.into_iter();
    match (found.next(), found.next()) {
        (Some(function), None) => Ok(function.oid),
        (None, _) => Err(SqlError::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function \"{text}\" does not exist"),
        )),
        (Some(_), Some(_)) => Err(SqlError::new(
            SqlState::AMBIGUOUS_FUNCTION,
            format!("more than one function named \"{text}\""),
        )),
    }
}

/// `lower(text)`.
fn function_with_arguments(text: &str) -> Result<u32, SqlError> {
    let missing = || {
        SqlError::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function \"{text}\" does not exist"),
        )
    };
    let Some((name, args)) = text
        .trim()
        .strip_suffix(')')
        .and_then(|t| t.split_once('('))
    else {
        return Err(SqlError::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            "expected a left parenthesis",
        ));
    };
    let name = unqualified(name)?;
    // The functions that read and write values of types are listed without arguments, which only
    // the system can pass.
    let internal = args.split(',').next().map(str::trim);
    if let Some("cstring" | "internal") = internal
        && let Some(function) =
            planner::builtin::functions::by_name(&name).find(|f| f.is_for_values())
    {
        return Ok(function.oid);
    }
    let types = args.split(',').map(str::trim).filter(|a| !a.is_empty());
    let types: Vec<SqlType> = types.map(type_named).collect::<Result<_, _>>()?;
    let mut candidates = planner::builtin::functions::by_name(&name);
    candidates
        .find(|f| f.args == types)
        .map(|f| f.oid)
        .ok_or_else(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dotted_names_split_at_dots_outside_of_quotes() {
        let split = |text| split_name(text).map_err(|e| e.message.clone());
        assert_eq!(
            split("A . \"B.\"\"c\""),
            Ok(vec!["a".to_owned(), "B.\"c".to_owned()])
        );
        for bad in ["", "a.", "a b", "\"a", ".a", "\"\""] {
            assert!(split(bad).is_err(), "{bad:?} was taken for a name");
        }
    }

    #[test]
    fn a_type_name_is_nothing_but_a_type() {
        let oid = |text| type_named(text).map(|t| t.oid()).ok();
        assert_eq!(oid("timestamp(3) with time zone"), Some(1184));
        assert_eq!(oid("pg_catalog.int4[]"), Some(1007));
        assert_eq!(oid("\"char\""), Some(18));
        for bad in ["int + 1", "int::text", "nosuch", "int) + (1", ""] {
            assert_eq!(oid(bad), None, "{bad:?} was taken for a type");
        }
    }
}
