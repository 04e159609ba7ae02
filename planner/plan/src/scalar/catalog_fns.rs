//! Functions that look something up in the catalog of the session.
//!
//! An evaluation finds the catalog in its [`EvalCtx`]; dataflows have none, and there these
//! functions raise 0A000. They behave as in PostgreSQL; names are resolved and printed along the
//! session's search path.

use crate::scalar::eval::EvalCtx;
use crate::scalar::func::{EvalResult, FuncDef};
use crate::scalar::pretty::pretty;
use repr::format::{parse_datum, to_text as to_text_form};
use repr::{ArrayDim, Datum, EnumType, FormatCtx, Level, RowArena, SqlError, SqlState, SqlType};
use std::fmt;
use std::sync::Arc;

/// The kind of object that an OID alias type names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegKind {
    Class,
    Type,
    Proc,
    Procedure,
    Namespace,
    Role,
    Oper,
    Operator,
    Collation,
    Configuration,
    Dictionary,
}

impl RegKind {
    /// The kind of object that a type of the reg* family names.
    pub fn of(ty: &SqlType) -> Option<RegKind> {
        Some(match ty {
            SqlType::RegClass => RegKind::Class,
            SqlType::RegType => RegKind::Type,
            SqlType::RegProc => RegKind::Proc,
            SqlType::RegProcedure => RegKind::Procedure,
            SqlType::RegNamespace => RegKind::Namespace,
            SqlType::RegRole => RegKind::Role,
            SqlType::RegOper => RegKind::Oper,
            SqlType::RegOperator => RegKind::Operator,
            SqlType::RegCollation => RegKind::Collation,
            SqlType::RegConfig => RegKind::Configuration,
            SqlType::RegDictionary => RegKind::Dictionary,
            _ => return None,
        })
    }
}

/// Objects on which roles have privileges, as functions like `has_table_privilege` name them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrivilegeOf<'a> {
    /// A setting.
    Parameter,
    Relation,
    /// The column of a relation that has this name or number.
    Column(Datum<'a>),
    AnyColumn,
    Sequence,
    Schema,
    Database,
    Type,
    Function,
    Cluster,
    System,
    /// A role, of which others are members.
    Role,
}

/// Objects whose place in the search path can be asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visible {
    Relation,
    Type,
    Function,
    Collation,
    Configuration,
    Operator,
}

/// Parts of a function's declaration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunctionPart {
    Arguments,
    Result,
    /// The arguments without their defaults.
    IdentityArguments,
    /// The whole CREATE FUNCTION.
    Definition,
    /// RETURN or BEGIN ATOMIC.
    SqlBody,
    /// The default of the parameter with this number, from 1.
    Default(i32),
}

/// One catalog as one session sees it.
///
/// OIDs that name nothing give `None`, which becomes NULL (or the bare number, where a name is
/// printed).
pub trait CatalogFns: fmt::Debug + Send + Sync {
    /// The object that a name means, as written in SQL: folded, quoted, qualified.
    ///
    /// # Errors
    /// If the text is not a name, or names nothing (42P01, 42704, 42883).
    fn lookup(&self, kind: RegKind, name: &str) -> Result<u32, SqlError>;
    /// The name as SQL would have to write it: quoted, and qualified where the search path does not
    /// lead to it.
    fn display(&self, kind: RegKind, oid: u32) -> Option<String>;
    fn is_visible(&self, kind: Visible, oid: u32) -> Option<bool>;
    fn role_name(&self, oid: u32) -> Option<String>;
    /// `CREATE INDEX`, or with a `column` from 1 on that key's expression.
    fn index_definition(&self, index: u32, column: i32, pretty: bool) -> Option<String>;
    /// `pretty`: without parentheses that only a parser needs.
    fn constraint_definition(&self, constraint: u32, pretty: bool) -> Option<String>;
    /// `CREATE TRIGGER`. `pretty`: as for constraints, and without the schemas of visible names.
    fn trigger_definition(&self, trigger: u32, pretty: bool) -> Option<String>;
    /// The query of a view or materialized view.
    fn view_definition(&self, view: u32) -> Option<String>;
    /// `CREATE RULE` of a view.
    fn rule_definition(&self, rule: u32) -> Option<String>;
    fn function_part(&self, function: u32, part: FunctionPart) -> Option<String>;
    /// The comment on an object, or on its column of this number. `class` is the catalog that lists
    /// the object.
    fn comment(&self, class: Option<&str>, object: u32, column: i32) -> Option<String>;
    /// An enum type with the labels that it has now.
    fn enum_type(&self, oid: u32) -> Option<Arc<EnumType>>;
    /// Whether a role has one of the privileges `wanted`; without a role, that of the session.
    /// Roles and objects are given by OID or name.
    ///
    /// # Errors
    /// If a name or privilege does not exist.
    fn has_privilege(
        &self,
        of: PrivilegeOf<'_>,
        role: Option<Datum<'_>>,
        object: Datum<'_>,
        wanted: &str,
    ) -> Result<Option<bool>, SqlError>;
    /// The privileges on a new object of a role, by `acldefault`'s letter for its kind.
    fn default_privileges(&self, kind: &str, owner: u32) -> Option<Vec<String>>;
    /// The value of a session setting.
    fn setting(&self, name: &str) -> Option<String>;
    /// The full name of the sequence that belongs to a column. The table is written as in SQL, the
    /// column as it is.
    ///
    /// # Errors
    /// If there is no such table or column.
    fn serial_sequence(&self, table: &str, column: &str) -> Result<Option<String>, SqlError>;
    /// Asks the session to change a setting once the statement has its rows.
    ///
    /// # Errors
    /// There is no session.
    fn set(&self, _name: &str, _value: &str, _local: bool) -> Result<(), SqlError> {
        let message = "settings cannot be changed where there is no session";
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
    }
}

/// The text of a value of a reg* type.
pub fn display(catalog: &dyn CatalogFns, kind: RegKind, oid: u32) -> String {
    match oid {
        0 if matches!(kind, RegKind::Oper | RegKind::Operator) => "0".to_owned(),
        0 => "-".to_owned(),
        oid => catalog
            .display(kind, oid)
            .unwrap_or_else(|| oid.to_string()),
    }
}

/// The value of a reg* type that a text means: a name, a number, or `-` for none.
///
/// # Errors
/// Those of [`CatalogFns::lookup`]; 22003 if a number is too large.
pub fn parse(catalog: &dyn CatalogFns, kind: RegKind, text: &str) -> Result<u32, SqlError> {
    match number(text)? {
        Some(oid) => Ok(oid),
        None => catalog.lookup(kind, text),
    }
}

/// Whether values of a type are written with names of the catalog: a reg* type, also within arrays
/// and rows.
pub fn has_names(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(element) => has_names(element),
        SqlType::Record(fields) => fields.iter().any(has_names),
        other => RegKind::of(other).is_some(),
    }
}

/// A value with names in place of its OIDs, and the type that it has then. Others stay as they are.
pub fn with_names<'a>(
    catalog: &dyn CatalogFns,
    ty: &SqlType,
    datum: Datum<'a>,
    arena: &'a RowArena,
) -> (SqlType, Datum<'a>) {
    match (ty, datum) {
        (SqlType::Array(element), Datum::Array(array)) if has_names(element) => {
            let dims: Vec<ArrayDim> = array.dims().collect();
            let mut named = SqlType::Text;
            let mut elements = vec![];
            for datum in array.iter() {
                let (ty, datum) = with_names(catalog, element, datum, arena);
                named = if datum.is_null() { named } else { ty };
                elements.push(datum);
            }
            let array = arena.make_datum(|packer| packer.push_array(&dims, elements));
            (named.array_of(), array)
        }
        (SqlType::Record(types), Datum::Record(record)) if has_names(ty) => {
            let fields = record.iter().zip(types);
            let fields = fields.map(|(datum, ty)| with_names(catalog, ty, datum, arena));
            let (types, datums): (Vec<SqlType>, Vec<Datum<'_>>) = fields.unzip();
            let record = arena.make_datum(|packer| packer.push_record(datums));
            (SqlType::Record(types), record)
        }
        (_, Datum::Oid(oid)) => match RegKind::of(ty) {
            Some(kind) => {
                let name = arena.push_string(display(catalog, kind, oid));
                (SqlType::Text, Datum::String(name))
            }
            None => (ty.clone(), datum),
        },
        (_, _) => (ty.clone(), datum),
    }
}

/// The value that a text means in a type that [`has_names`], or in an enum type with the labels
/// that it has now.
///
/// # Errors
/// Those of [`parse`], and of texts that are no arrays.
pub fn parse_named<'a>(
    catalog: &dyn CatalogFns,
    ty: &SqlType,
    text: &'a str,
    arena: &'a RowArena,
) -> EvalResult<'a> {
    if ty.as_enum().is_some() {
        let mut current = ty.clone();
        for known in ty.enums() {
            let missing = || {
                SqlError::new(
                    SqlState::UNDEFINED_OBJECT,
                    format!("type {ty} does not exist"),
                )
            };
            let newer = catalog.enum_type(known.oid).ok_or_else(missing)?;
            current = current.with_definition(&SqlType::Enum(newer));
        }
        let ty = current;
        return parse_datum(&ty, text, &FormatCtx::default(), arena);
    }
    let names_none = || SqlError::new(SqlState::INTERNAL_ERROR, format!("type {ty} has no names"));
    let SqlType::Array(element) = ty else {
        let kind = RegKind::of(ty).ok_or_else(names_none)?;
        return parse(catalog, kind, text).map(Datum::Oid);
    };
    let kind = RegKind::of(element).ok_or_else(names_none)?;
    let names = SqlType::Text.array_of();
    let names = parse_datum(&names, text, &FormatCtx::default(), arena)?.unwrap_array();
    let dims: Vec<ArrayDim> = names.dims().collect();
    let mut oids = vec![];
    for name in names.iter() {
        oids.push(match name {
            Datum::Null => Datum::Null,
            name => Datum::Oid(parse(catalog, kind, name.unwrap_str())?),
        });
    }
    Ok(arena.make_datum(|packer| packer.push_array(&dims, oids)))
}

/// The name of the function that reads a value of this type from text.
pub fn from_text(kind: RegKind) -> &'static str {
    match kind {
        RegKind::Class => "regclassin",
        RegKind::Type => "regtypein",
        RegKind::Proc => "regprocin",
        RegKind::Procedure => "regprocedurein",
        RegKind::Namespace => "regnamespacein",
        RegKind::Role => "regrolein",
        RegKind::Oper => "regoperin",
        RegKind::Operator => "regoperatorin",
        RegKind::Collation => "regcollationin",
        RegKind::Configuration => "ts_configuration_in",
        RegKind::Dictionary => "ts_dictionary_in",
    }
}

/// The name of the function that writes a value of this type as text.
pub fn to_text(kind: RegKind) -> &'static str {
    match kind {
        RegKind::Class => "regclassout",
        RegKind::Type => "regtypeout",
        RegKind::Proc => "regprocout",
        RegKind::Procedure => "regprocedureout",
        RegKind::Namespace => "regnamespaceout",
        RegKind::Role => "regroleout",
        RegKind::Oper => "regoperout",
        RegKind::Operator => "regoperatorout",
        RegKind::Collation => "regcollationout",
        RegKind::Configuration => "ts_configuration_out",
        RegKind::Dictionary => "ts_dictionary_out",
    }
}

/// The name of the function that writes an array of this type as text.
pub fn array_to_text(kind: RegKind) -> &'static str {
    match kind {
        RegKind::Class => "regclass_array_out",
        RegKind::Type => "regtype_array_out",
        RegKind::Proc => "regproc_array_out",
        RegKind::Procedure => "regprocedure_array_out",
        RegKind::Namespace => "regnamespace_array_out",
        RegKind::Role => "regrole_array_out",
        RegKind::Oper => "regoper_array_out",
        RegKind::Operator => "regoperator_array_out",
        RegKind::Collation => "regcollation_array_out",
        RegKind::Configuration => "ts_configuration_array_out",
        RegKind::Dictionary => "ts_dictionary_array_out",
    }
}

/// The function that writes an array of a reg* type as text.
macro_rules! array_out {
    ($ty:ident, $name:literal) => {
        FuncDef::fallible($name, |ctx, _, a, arena| {
            let ty = SqlType::$ty.array_of();
            let (ty, names) = with_names(catalog(ctx)?, &ty, a[0], arena);
            let text = to_text_form(&ty, names, &ctx.format);
            Ok(Datum::String(arena.push_string(text)))
        })
        .reading_catalog()
    };
}

macro_rules! reg {
    ($kind:ident, $ty:ident, $input:literal, $output:literal, $array_output:literal) => {
        [
            array_out!($ty, $array_output),
            FuncDef::fallible($input, |ctx, _, a, _| {
                input(ctx, RegKind::$kind, a[0].unwrap_str())
            })
            .reading_catalog(),
            FuncDef::fallible($output, |ctx, _, a, arena| {
                let text = display(catalog(ctx)?, RegKind::$kind, a[0].unwrap_oid());
                Ok(Datum::String(arena.push_string(text)))
            })
            .reading_catalog(),
        ]
    };
}

macro_rules! to_reg {
    ($kind:ident, $name:literal) => {
        FuncDef::fallible($name, |ctx, _, a, _| {
            Ok(catalog(ctx)?
                .lookup(RegKind::$kind, a[0].unwrap_str())
                .map_or(Datum::Null, Datum::Oid))
        })
        .nullable()
        .reading_catalog()
    };
}

macro_rules! visible {
    ($kind:ident, $name:literal) => {
        FuncDef::fallible($name, |ctx, _, a, _| {
            let visible = catalog(ctx)?.is_visible(Visible::$kind, a[0].unwrap_oid());
            Ok(visible.map_or(Datum::Null, Datum::Bool))
        })
        .nullable()
        .reading_catalog()
    };
}

/// A function of an OID whose text the catalog gives.
macro_rules! text_of {
    ($name:literal, $f:expr) => {
        FuncDef::fallible($name, |ctx, _, a, arena| {
            Ok(optional_text($f(catalog(ctx)?, a), arena))
        })
        .nullable()
        .reading_catalog()
    };
}

/// A part of the declaration of a user's function.
macro_rules! function_part {
    ($name:literal, $part:ident) => {
        text_of!($name, |c: &dyn CatalogFns, a: &[Datum<'_>]| c
            .function_part(a[0].unwrap_oid(), FunctionPart::$part))
    };
}

/// `has_..._privilege([role,] object, privileges)`.
macro_rules! privilege_on {
    ($name:literal, $of:expr) => {
        FuncDef::fallible($name, |ctx, _, a, _| {
            let [role @ .., object, wanted] = a else {
                return Ok(Datum::Null);
            };
            privilege(
                ctx,
                $of,
                role.first().copied(),
                *object,
                wanted.unwrap_str(),
            )
        })
        .nullable()
        .reading_catalog()
        .since(Level(1))
    };
}

pub(super) static REG: &[[FuncDef; 3]] = &[
    reg!(
        Class,
        RegClass,
        "regclassin",
        "regclassout",
        "regclass_array_out"
    ),
    reg!(
        Type,
        RegType,
        "regtypein",
        "regtypeout",
        "regtype_array_out"
    ),
    reg!(
        Proc,
        RegProc,
        "regprocin",
        "regprocout",
        "regproc_array_out"
    ),
    reg!(
        Procedure,
        RegProcedure,
        "regprocedurein",
        "regprocedureout",
        "regprocedure_array_out"
    ),
    reg!(
        Namespace,
        RegNamespace,
        "regnamespacein",
        "regnamespaceout",
        "regnamespace_array_out"
    ),
    reg!(
        Role,
        RegRole,
        "regrolein",
        "regroleout",
        "regrole_array_out"
    ),
    reg!(
        Oper,
        RegOper,
        "regoperin",
        "regoperout",
        "regoper_array_out"
    ),
    reg!(
        Operator,
        RegOperator,
        "regoperatorin",
        "regoperatorout",
        "regoperator_array_out"
    ),
    reg!(
        Collation,
        RegCollation,
        "regcollationin",
        "regcollationout",
        "regcollation_array_out"
    ),
];

pub(super) static TABLE: &[FuncDef] = &[
    // An array of the call's type.
    FuncDef::fallible("reg_array_in", |ctx, ty, a, arena| {
        parse_named(catalog(ctx)?, ty, a[0].unwrap_str(), arena)
    })
    .reading_catalog(),
    array_out!(RegConfig, "ts_configuration_array_out").since(Level(4)),
    array_out!(RegDictionary, "ts_dictionary_array_out").since(Level(4)),
    // All objects of text search are in pg_catalog.
    visible!(Configuration, "pg_ts_config_is_visible").since(Level(4)),
    FuncDef::strict("ts_object_is_visible", |_, _, _, _| Ok(Datum::TRUE)).since(Level(4)),
    to_reg!(Class, "to_regclass"),
    to_reg!(Type, "to_regtype"),
    to_reg!(Proc, "to_regproc"),
    to_reg!(Procedure, "to_regprocedure"),
    to_reg!(Namespace, "to_regnamespace"),
    to_reg!(Role, "to_regrole"),
    to_reg!(Collation, "to_regcollation"),
    visible!(Relation, "pg_table_is_visible"),
    visible!(Type, "pg_type_is_visible"),
    visible!(Function, "pg_function_is_visible"),
    visible!(Collation, "pg_collation_is_visible"),
    visible!(Operator, "pg_operator_is_visible"),
    text_of!("pg_get_indexdef", |c: &dyn CatalogFns, a: &[Datum<'_>]| c
        .index_definition(a[0].unwrap_oid(), 0, false)),
    text_of!(
        "pg_get_indexdef_ext",
        |c: &dyn CatalogFns, a: &[Datum<'_>]| {
            // A key that is not there has an empty definition.
            let (index, column) = (a[0].unwrap_oid(), a[1].unwrap_int32());
            let pretty = a.get(2).is_some_and(|pretty| pretty.unwrap_bool());
            c.index_definition(index, 0, pretty)?;
            let definition = c.index_definition(index, column, pretty);
            Some(definition.unwrap_or_default())
        }
    ),
    text_of!(
        "pg_get_constraintdef",
        |c: &dyn CatalogFns, a: &[Datum<'_>]| {
            let pretty = a.get(1).is_some_and(|pretty| pretty.unwrap_bool());
            c.constraint_definition(a[0].unwrap_oid(), pretty)
        }
    ),
    text_of!(
        "trigger_definition",
        |c: &dyn CatalogFns, a: &[Datum<'_>]| {
            let pretty = a.get(1).is_some_and(|pretty| pretty.unwrap_bool());
            c.trigger_definition(a[0].unwrap_oid(), pretty)
        }
    )
    .since(repr::Level(4)),
    text_of!("pg_get_viewdef", |c: &dyn CatalogFns, a: &[Datum<'_>]| c
        .view_definition(a[0].unwrap_oid())),
    FuncDef::fallible("pg_get_viewdef_name", view_definition_by_name)
        .nullable()
        .reading_catalog(),
    text_of!("pg_get_ruledef", |c: &dyn CatalogFns, a: &[Datum<'_>]| c
        .rule_definition(a[0].unwrap_oid())),
    text_of!(
        "pg_get_function_arguments",
        |c: &dyn CatalogFns, a: &[Datum<'_>]| c
            .function_part(a[0].unwrap_oid(), FunctionPart::Arguments)
    ),
    text_of!(
        "pg_get_function_result",
        |c: &dyn CatalogFns, a: &[Datum<'_>]| c
            .function_part(a[0].unwrap_oid(), FunctionPart::Result)
    ),
    function_part!("function_identity", IdentityArguments).since(Level(2)),
    function_part!("function_definition", Definition).since(Level(2)),
    function_part!("function_sql_body", SqlBody).since(Level(2)),
    text_of!("function_default", |c: &dyn CatalogFns, a: &[Datum<'_>]| {
        c.function_part(
            a[0].unwrap_oid(),
            FunctionPart::Default(a[1].unwrap_int32()),
        )
    })
    .since(Level(2)),
    privilege_on!("function_privilege", PrivilegeOf::Function).since(Level(2)),
    text_of!("pg_get_userbyid", |c: &dyn CatalogFns, a: &[Datum<'_>]| {
        let oid = a[0].unwrap_oid();
        Some(
            c.role_name(oid)
                .unwrap_or_else(|| format!("unknown (OID={oid})")),
        )
    }),
    FuncDef::fallible("pg_get_serial_sequence", |ctx, _, a, arena| {
        let (table, column) = (a[0].unwrap_str(), a[1].unwrap_str());
        let sequence = catalog(ctx)?.serial_sequence(table, column)?;
        Ok(optional_text(sequence, arena))
    })
    .nullable()
    .reading_catalog()
    .since(Level(1)),
    FuncDef::fallible("show_config_by_name", setting).reading_catalog(),
    FuncDef::fallible("show_config_by_name_missing_ok", |ctx, _, a, arena| {
        let value = catalog(ctx)?.setting(&a[0].unwrap_str().to_lowercase());
        match value {
            None if !a[1].unwrap_bool() => Err(no_setting(a[0].unwrap_str())),
            value => Ok(optional_text(value, arena)),
        }
    })
    .nullable()
    .reading_catalog(),
    // Expressions are kept as SQL, so that there is nothing to decompile.
    FuncDef::strict("pg_get_expr", |_, _, a, _| Ok(a[0])),
    FuncDef::strict("pg_get_expr_ext", |_, _, a, arena| {
        Ok(if a[2].unwrap_bool() {
            Datum::String(arena.push_string(pretty(a[0].unwrap_str())))
        } else {
            a[0]
        })
    })
    .since(Level(1)),
    // For objects that everybody may use, such as languages.
    FuncDef::strict("has_privilege", |_, _, _, _| Ok(Datum::TRUE)),
    privilege_on!("parameter_access", PrivilegeOf::Parameter).since(Level(2)),
    privilege_on!("relation_privilege", PrivilegeOf::Relation),
    privilege_on!("sequence_privilege", PrivilegeOf::Sequence),
    privilege_on!("schema_privilege", PrivilegeOf::Schema),
    privilege_on!("database_privilege", PrivilegeOf::Database),
    privilege_on!("type_privilege", PrivilegeOf::Type),
    privilege_on!("cluster_privilege", PrivilegeOf::Cluster),
    privilege_on!("role_membership", PrivilegeOf::Role),
    FuncDef::fallible("system_privilege", |ctx, _, a, _| {
        let [role @ .., wanted] = a else {
            return Ok(Datum::Null);
        };
        let (of, role) = (PrivilegeOf::System, role.first().copied());
        privilege(ctx, of, role, Datum::Null, wanted.unwrap_str())
    })
    .nullable()
    .reading_catalog()
    .since(Level(1)),
    privilege_on!("any_column_privilege", PrivilegeOf::AnyColumn).since(Level(4)),
    FuncDef::fallible("column_privilege", |ctx, _, a, _| {
        let [role @ .., table, column, wanted] = a else {
            return Ok(Datum::Null);
        };
        let (of, role) = (PrivilegeOf::Column(*column), role.first().copied());
        privilege(ctx, of, role, *table, wanted.unwrap_str())
    })
    .nullable()
    .reading_catalog()
    .since(Level(1)),
    FuncDef::fallible("acldefault", |ctx, _, a, arena| {
        let items = catalog(ctx)?.default_privileges(a[0].unwrap_str(), a[1].unwrap_oid());
        let Some(items) = items else {
            return Ok(Datum::Null);
        };
        let items: Vec<Datum<'_>> = items.iter().map(|item| Datum::String(item)).collect();
        Ok(arena.make_datum(|packer| packer.push_list(&items)))
    })
    .nullable()
    .reading_catalog()
    .since(Level(1)),
    // After the object may come the name of its catalog, or the number of a column; column 0 is the
    // table.
    text_of!("comment_on", |c: &dyn CatalogFns, a: &[Datum<'_>]| {
        let object = a[0].unwrap_oid();
        match a.get(1) {
            Some(Datum::Int32(0)) => None,
            Some(Datum::Int32(column)) => c.comment(Some("pg_class"), object, *column),
            Some(class) => c.comment(Some(class.unwrap_str()), object, 0),
            None => c.comment(None, object, 0),
        }
    })
    .corrects("description", Level(1)),
    // The version of release 0.1.0, which has no comments.
    FuncDef::strict("description", |_, _, _, _| Ok(Datum::Null)).nullable(),
    // Definitions of kinds of objects that do not exist: partitions, extended statistics,
    // grants.
    FuncDef::strict("no_such_object", |_, _, _, _| Ok(Datum::Null)).nullable(),
    // Kinds of relations that do not exist: published ones, those of other sessions.
    FuncDef::strict("never", |_, _, _, _| Ok(Datum::FALSE)),
    // Releases before 0.3.0 use this function for all sizes.
    FuncDef::strict("size_on_disk", |_, _, _, _| Ok(Datum::Int64(0))),
    FuncDef::strict("tablespace_location", |_, _, _, _| Ok(Datum::String(""))),
    FuncDef::null_aware("set_config_by_name", set_config)
        .erring()
        .reading_catalog()
        .since(Level(1)),
    FuncDef::strict("client_encoding", |_, _, _, _| Ok(Datum::String("UTF8"))),
    FuncDef::strict("no_oid", |_, _, _, _| Ok(Datum::Oid(0))),
];

fn privilege<'a>(
    ctx: &EvalCtx,
    of: PrivilegeOf<'_>,
    role: Option<Datum<'a>>,
    object: Datum<'a>,
    wanted: &str,
) -> EvalResult<'a> {
    let held = catalog(ctx)?.has_privilege(of, role, object, wanted)?;
    Ok(held.map_or(Datum::Null, Datum::Bool))
}

/// The catalog that an evaluation has.
///
/// # Errors
/// 0A000 if it has none.
pub(crate) fn catalog(ctx: &EvalCtx) -> Result<&dyn CatalogFns, SqlError> {
    ctx.catalog.as_deref().ok_or_else(|| {
        SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "functions of the system catalog cannot be used in maintained views",
        )
    })
}

fn optional_text(text: Option<String>, arena: &RowArena) -> Datum<'_> {
    text.map_or(Datum::Null, |text| Datum::String(arena.push_string(text)))
}

fn input<'a>(ctx: &EvalCtx, kind: RegKind, text: &str) -> EvalResult<'a> {
    match number(text)? {
        Some(oid) => Ok(Datum::Oid(oid)),
        None => catalog(ctx)?.lookup(kind, text).map(Datum::Oid),
    }
}

/// The OID that a text gives as a number, or `-` for none.
pub(super) fn number(text: &str) -> Result<Option<u32>, SqlError> {
    let text = text.trim();
    if text == "-" {
        return Ok(Some(0));
    }
    if text.is_empty() || !text.bytes().all(|b| b.is_ascii_digit()) {
        return Ok(None);
    }
    let number = text.parse().map(Some);
    number.map_err(|_| {
        SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("value \"{text}\" is out of range for type oid"),
        )
    })
}

fn view_definition_by_name<'a>(
    ctx: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let catalog = catalog(ctx)?;
    let oid = catalog.lookup(RegKind::Class, a[0].unwrap_str())?;
    Ok(optional_text(catalog.view_definition(oid), arena))
}

fn setting<'a>(ctx: &EvalCtx, _: &SqlType, a: &[Datum<'a>], arena: &'a RowArena) -> EvalResult<'a> {
    let name = a[0].unwrap_str();
    let value = catalog(ctx)?
        .setting(&name.to_lowercase())
        .ok_or_else(|| no_setting(name))?;
    Ok(Datum::String(arena.push_string(value)))
}

/// `set_config(name, value, is_local)` for a row of a query.
fn set_config<'a>(ctx: &EvalCtx, _: &SqlType, a: &[Datum<'a>], _: &'a RowArena) -> EvalResult<'a> {
    let Datum::String(name) = a[0] else {
        return Err(SqlError::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            "SET requires parameter name",
        ));
    };
    let value = match a[1] {
        Datum::String(value) => value,
        _ => "",
    };
    catalog(ctx)?.set(&name.to_lowercase(), value, a[2].is_true())?;
    Ok(Datum::String(value))
}

fn no_setting(name: &str) -> SqlError {
    SqlError::new(
        SqlState::UNDEFINED_OBJECT,
        format!("unrecognized configuration parameter \"{name}\""),
    )
}
