//! CREATE FUNCTION: checks the signature and the body.

use super::{FunctionPlan, duplicate, replace, set_options, with_function};
use crate::params::ParamTypes;
use crate::query::QueryContext;
use crate::query::function::sequence_fn::sequence_use;
use crate::query::inline::{InlineMode, body};
use crate::routine::{Operation, Signature, StatementSource, ValueType, compile};
use crate::session::{NoSettings, SessionView};
use crate::signature::current_type;
use crate::statement::StatementContext;
use crate::statement::ddl::temporary::are_temporary;
use crate::statement::ddl::view::independent_text;
use catalog::Subject;
use catalog::functions::{
    Body, BodyForm, Language, Mode, Options, Parameter, RoutineKind, TypeRef, UserFunction,
};
use repr::{Feature, GlobalId, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::sql::ObjectName;
use syntax::ast::{CreateFunction, FunctionParameter, Statement};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::ddl::function::invalid;
use syntax::parse::fold;
use syntax::parse::stored::has_subquery;

/// As in PostgreSQL.
const INPUTS_MAX: usize = 100;

pub(super) fn create(
    scx: &StatementContext<'_>,
    create: &CreateFunction,
) -> Result<FunctionPlan, SqlError> {
    let session = scx.session;
    if !session.catalog.level.has(Feature::SqlFunctions) {
        return Err(SqlError::needs_upgrade("CREATE FUNCTION"));
    }
    let named = with_parameters(session, &create.name, &create.parameters)?;
    let mut function = UserFunction {
        returns: result_type(session, create, &named.parameters)?,
        returns_set: create.returns_set,
        body: create.body.clone(),
        kind: create.kind.clone(),
        language: create.language,
        ..named
    };
    check_pseudo_types(&function)?;
    set_options(session, &mut function, &create.options)?;
    define(scx, function, create.or_replace, |function| {
        // Positions would count from the beginning of the body.
        function.body.sql = checked_body(session, function).map_err(SqlError::without_position)?;
        Ok(())
    })
}

/// A new function that has no body and no result yet.
pub(super) fn with_parameters(
    session: &SessionView<'_>,
    name: &ObjectName,
    written: &[FunctionParameter],
) -> Result<UserFunction, SqlError> {
    let name = Name::new(name)?;
    if session.creates_temporary(&name) {
        return Err(unsupported_feature("a temporary function")
            .with_hint("Create it in another schema, and drop it afterwards."));
    }
    let schema = session.schema_for(&name)?.id;
    session.guard()?.check_creates_in(schema)?;
    let mut parameters = vec![];
    for written in written {
        plan::budget::checkpoint();
        parameters.push(parameter(session, written, &parameters)?);
    }
    Ok(UserFunction {
        id: GlobalId(session.catalog.next_id),
        schema,
        name: name.name,
        owner: session.role()?.id,
        returns: TypeRef::Builtin(SqlType::Void),
        parameters,
        returns_set: false,
        body: Body {
            form: BodyForm::String,
            sql: String::new(),
        },
        options: Options::default(),
        kind: RoutineKind::Function,
        language: Language::Sql,
    })
}

/// Adds the function, or replaces the one with its signature. `complete` gets it with its final id.
pub(super) fn define(
    scx: &StatementContext<'_>,
    mut function: UserFunction,
    or_replace: bool,
    complete: impl FnOnce(&mut UserFunction) -> Result<(), SqlError>,
) -> Result<FunctionPlan, SqlError> {
    let (session, catalog, guard) = (scx.session, scx.session.catalog, scx.session.guard()?);
    if function.inputs().count() > INPUTS_MAX {
        let message = format!("functions cannot have more than {INPUTS_MAX} arguments");
        return Err(SqlError::new(SqlState::TOO_MANY_ARGUMENTS, message));
    }
    guard.check_uses(function.types().filter_map(TypeRef::object))?;
    check_not_temporary(session, function.types().filter_map(TypeRef::object))?;
    let old = catalog.functions.with_signature_of(&function);
    if let Some(old) = old {
        if !or_replace {
            return Err(duplicate(catalog, &function));
        }
        guard.check_owner(Subject::Function(old.id))?;
        replace::check_signature(catalog, old, &function)?;
        (function.id, function.owner) = (old.id, old.owner);
    }
    let lacks_input =
        |is: fn(&TypeRef) -> bool| function.types().any(is) && !function.input_types().any(is);
    if lacks_input(TypeRef::is_polymorphic) || lacks_input(TypeRef::is_any_range) {
        return Err(invalid("cannot determine result data type"));
    }
    complete(&mut function)?;
    match old {
        Some(old) => replace::replace(scx, old, function),
        None => Ok(FunctionPlan::put(function)),
    }
}

fn parameter(
    session: &SessionView<'_>,
    written: &FunctionParameter,
    before: &[Parameter],
) -> Result<Parameter, SqlError> {
    let (mode, ty) = (written.mode, session.type_ref(&written.ty)?);
    let name = written.name.as_ref().map(fold).unwrap_or_default();
    let meets =
        |other: Mode| other.is_input() && mode.is_input() || other.is_output() && mode.is_output();
    if !name.is_empty() && before.iter().any(|p| p.name == name && meets(p.mode)) {
        return Err(invalid(format!(
            "parameter name \"{name}\" used more than once"
        )));
    }
    let last = before
        .iter()
        .rfind(|p| p.mode.is_input() && mode.is_input());
    let is_array = matches!(
        current_type(session.catalog, &ty).ty,
        SqlType::Array(_) | SqlType::AnyArray
    );
    let has_default = written.default.is_some();
    let problem = if matches!(ty, TypeRef::Trigger | TypeRef::Builtin(SqlType::Void)) {
        "functions cannot have arguments of type trigger or void"
    } else if last.is_some_and(|last| last.mode == Mode::Variadic) {
        "VARIADIC parameter must be the last input parameter"
    } else if mode == Mode::Variadic && !is_array {
        "VARIADIC parameter must be an array"
    } else if has_default && !mode.is_input() {
        "only input parameters can have default values"
    } else if !has_default && last.is_some_and(|last| last.default.is_some()) {
        "input parameters after one with a default value must also have defaults"
    } else {
        let default = written
            .default
            .as_ref()
            .map(|sql| checked_default(session, sql, &ty));
        let default = default.transpose().map_err(SqlError::without_position)?;
        return Ok(Parameter {
            name,
            mode,
            ty,
            default,
        });
    };
    Err(invalid(problem))
}

fn checked_default(session: &SessionView<'_>, sql: &str, ty: &TypeRef) -> Result<String, SqlError> {
    if has_subquery(sql)? {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot use subquery in DEFAULT expression",
        ));
    }
    let mut planner = QueryContext::of_definition(session);
    planner.inlining.mode = InlineMode::Validation;
    body::plan_default(&planner, sql, &current_type(session.catalog, ty))?;
    canonical(sql, &planner)
}

fn result_type(
    session: &SessionView<'_>,
    create: &CreateFunction,
    parameters: &[Parameter],
) -> Result<TypeRef, SqlError> {
    let mut outputs = parameters.iter().filter(|p| p.mode.is_output());
    let first = outputs.next().map(|p| p.ty.clone());
    if create.kind == RoutineKind::Procedure {
        return Ok(first.map_or(TypeRef::Builtin(SqlType::Void), |_| TypeRef::Record));
    }
    let implied = outputs.next().map(|_| TypeRef::Record).or(first);
    let declared = create
        .returns
        .as_ref()
        .map(|ty| session.type_ref(ty))
        .transpose()?;
    match (declared, implied) {
        (Some(declared), Some(implied)) if declared != implied => Err(invalid(
            "function result type does not match its OUT parameters",
        )),
        (Some(ty), _) | (None, Some(ty)) => Ok(ty),
        (None, None) => Err(invalid("function result type must be specified")),
    }
}

fn check_pseudo_types(function: &UserFunction) -> Result<(), SqlError> {
    let is_trigger = function.returns == TypeRef::Trigger;
    let takes_record = function.parameters.iter().any(|p| p.ty == TypeRef::Record);
    Err(invalid(match function.language {
        Language::Sql if is_trigger => "SQL functions cannot return type trigger",
        Language::Sql if takes_record => "SQL functions cannot have arguments of type record",
        Language::Plpgsql if is_trigger && !function.parameters.is_empty() => {
            "trigger functions cannot have declared arguments"
        }
        Language::Plpgsql if is_trigger && function.returns_set => {
            "trigger functions cannot return a set"
        }
        Language::Sql | Language::Plpgsql => return Ok(()),
    }))
}

/// Checks the syntax of a body that is not inlined. Its statements are planned when they run.
fn check_routine(session: &SessionView<'_>, function: &UserFunction) -> Result<(), SqlError> {
    let (catalog, element) = (session.catalog, SqlType::Text);
    let arguments = function.called_with();
    let arguments = arguments
        .map(|p| ValueType::of_signature(catalog, &p.ty, &element))
        .collect();
    let signature = Signature::new(catalog, function, arguments, element, None);
    let routine = compile(catalog, function, &signature)?;
    let gives_rows = |operation: &Operation| match operation {
        Operation::Run {
            source: StatementSource::Written(query),
            ..
        } => gives_rows(&query.parsed.statement),
        _ => false,
    };
    let is_void = function.returns == TypeRef::Builtin(SqlType::Void);
    if function.language == Language::Sql
        && !is_void
        && !routine.operations.last().is_some_and(gives_rows)
    {
        return Err(invalid("return type mismatch in function").with_detail(
            "Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.",
        ));
    }
    Ok(())
}

fn gives_rows(statement: &Statement) -> bool {
    match statement {
        Statement::Query(_) => true,
        Statement::Insert(insert) => insert.returning.is_some(),
        Statement::Update(update) => update.returning.is_some(),
        Statement::Delete(delete) => delete.returning.is_some(),
        Statement::With(with) => gives_rows(&with.statement),
        _ => false,
    }
}

/// The text of the body as it is stored.
fn checked_body(session: &SessionView<'_>, function: &UserFunction) -> Result<String, SqlError> {
    let (sql, shared) = (&function.body.sql, Arc::new(function.clone()));
    let is_polymorphic = function.input_types().any(TypeRef::is_polymorphic);
    let is_checked = session
        .settings
        .get("check_function_bodies")
        .is_none_or(|value| value != "off");
    // The settings that it reads need not exist yet.
    let session = SessionView {
        settings: &NoSettings,
        ..*session
    };
    let is_query = function.language == Language::Sql && body::parse(sql).is_ok();
    if session.catalog.level.has(Feature::Routines) && (!is_query || function.is_procedure()) {
        if function.body.form != BodyForm::String {
            return Err(unsupported_feature(
                "BEGIN ATOMIC in a procedure, or with anything but one query",
            )
            .with_hint("Write the body as a string."));
        }
        if is_checked {
            check_routine(&session, function)?;
        }
        return Ok(sql.clone());
    }
    if function.body.form != BodyForm::String {
        if is_polymorphic {
            return Err(invalid(
                "SQL function with unquoted function body cannot have polymorphic arguments",
            ));
        }
        let mut planner = QueryContext::of_definition(&session).with_mentions();
        body::validate(&mut planner, &shared)?;
        check_not_temporary(
            &session,
            planner.take_mentions().relations.iter().map(|of| of.id),
        )?;
        return canonical(sql, &planner);
    }
    if is_checked && !is_polymorphic {
        let catalog = &with_function(session.catalog, function);
        let search_path = function
            .options
            .search_path
            .as_deref()
            .unwrap_or(session.search_path);
        let session = SessionView {
            catalog,
            search_path,
            ..session
        };
        match body::validate(
            &mut QueryContext::new(&session, ParamTypes::forbidden()),
            &shared,
        ) {
            // Some of that is possible only in a statement of its own.
            Err(error)
                if error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED
                    && catalog.level.has(Feature::Routines) => {}
            checked => checked?,
        }
    } else if let Err(error) = body::parse(sql)
        && (is_checked || error.sqlstate == SqlState::FEATURE_NOT_SUPPORTED)
    {
        return Err(error);
    }
    Ok(sql.clone())
}

fn canonical(sql: &str, planner: &QueryContext<'_>) -> Result<String, SqlError> {
    // The text would have the sequence's OID, which a dump cannot keep.
    if sequence_use(planner).calls > 0 {
        return Err(unsupported_feature("a sequence in this part of a function")
            .with_hint("Use it in a body that is a string."));
    }
    independent_text(sql, 1, planner)
}

fn check_not_temporary(
    session: &SessionView<'_>,
    used: impl Iterator<Item = GlobalId>,
) -> Result<(), SqlError> {
    if are_temporary(session, &used.collect::<Vec<_>>()) {
        return Err(
            unsupported_feature("a function that depends on a temporary relation")
                .with_hint("Name the relation only in a body that is a string."),
        );
    }
    Ok(())
}
