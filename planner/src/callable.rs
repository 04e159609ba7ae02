//! Functions that a client calls by name, without SQL text.
//!
//! A name has to stand for one function whose types are known without a call, so that the arguments can be
//! checked, and a client's types generated. The call then becomes a query with parameters.

use crate::routine::ValueType;
use crate::session::SessionView;
use catalog::functions::{Mode, RoutineKind, TypeRef, UserFunction, Volatility};
use repr::error::Result;
use repr::{SqlError, SqlState, SqlType};
use syntax::name::quote;

/// Errors quote only so much of a name that a client has sent.
const SHOWN_BYTES_MAX: usize = 128;

pub struct Callable {
    /// Qualified, and quoted for SQL.
    name: String,
    pub parameters: Vec<CallParameter>,
    pub may_write: bool,
}

pub struct CallParameter {
    /// Empty if it has none.
    pub name: String,
    pub ty: SqlType,
    pub has_default: bool,
    is_variadic: bool,
}

/// The start of a name from a client, for a message.
pub fn shown_name(name: &str) -> String {
    name[..name.floor_char_boundary(SHOWN_BYTES_MAX)].replace('\0', "")
}

fn reads_catalog(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(element) => reads_catalog(element),
        SqlType::Record(fields) => fields.iter().any(reads_catalog),
        _ => matches!(
            ty,
            SqlType::RegClass
                | SqlType::RegType
                | SqlType::RegProc
                | SqlType::RegProcedure
                | SqlType::RegNamespace
                | SqlType::RegRole
                | SqlType::RegOper
                | SqlType::RegOperator
        ),
    }
}

impl Callable {
    /// Finds `name` or `schema.name`, as they are stored. With `offered`, only those schemas exist.
    /// Otherwise the search path applies.
    pub fn resolve(
        session: &SessionView<'_>,
        offered: Option<&[String]>,
        name: &str,
    ) -> Result<Callable> {
        let (catalog, database) = (session.catalog, session.database()?.id);
        let path = offered.map_or_else(|| session.current_schemas(false), <[String]>::to_vec);
        let qualified = name
            .split_once('.')
            .filter(|(schema, _)| offered.is_none_or(|all| all.iter().any(|of| of == schema)));
        let places = path
            .iter()
            .map(|schema| (schema.as_str(), name))
            .chain(qualified);
        for (schema, name) in places {
            let id = catalog
                .schema_by_name(database, schema)
                .map(|schema| schema.id);
            let named = Vec::from_iter(
                catalog
                    .functions
                    .named(name)
                    .filter(|of| Some(of.schema) == id),
            );
            let Some(function) = named.iter().find(|of| of.kind == RoutineKind::Function) else {
                continue;
            };
            if named.len() > 1 {
                return Err(SqlError::new(
                    SqlState::AMBIGUOUS_FUNCTION,
                    format!("function name \"{name}\" is not unique"),
                )
                .with_hint("A function that is called by name must not be overloaded."));
            }
            let callable = Callable::of(session, schema, function)?;
            if offered.is_some() && callable.parameters.iter().any(|of| reads_catalog(&of.ty)) {
                return Err(SqlError::unsupported(
                    &format!("a call of \"{name}\" with this token"),
                    "An argument of a type such as regclass would look up names in the catalog. Declare it as text.",
                ));
            }
            return Ok(callable);
        }
        Err(SqlError::new(
            SqlState::UNDEFINED_FUNCTION,
            format!("function \"{}\" does not exist", shown_name(name)),
        ))
    }

    fn of(session: &SessionView<'_>, schema: &str, function: &UserFunction) -> Result<Callable> {
        let is_open =
            |ty: &TypeRef| ty.is_polymorphic() || matches!(ty, TypeRef::Trigger | TypeRef::Cursor);
        let has_unknown_fields = function.returns == TypeRef::Record
            && function.outputs().next().is_none()
            || function.input_types().any(|ty| *ty == TypeRef::Record);
        if has_unknown_fields || function.types().any(is_open) {
            return Err(SqlError::unsupported(
                &format!("a call of \"{}\" by name", function.name),
                "Its parameters and its result must not be polymorphic, nor of type record, refcursor or trigger.",
            ));
        }
        let parameters = function.inputs().map(|of| CallParameter {
            name: of.name.clone(),
            ty: ValueType::of_signature(session.catalog, &of.ty, &SqlType::Text).ty,
            has_default: of.default.is_some(),
            is_variadic: of.mode == Mode::Variadic,
        });
        Ok(Callable {
            name: format!("{}.{}", quote(schema), quote(&function.name)),
            parameters: parameters.collect(),
            may_write: function.options.volatility == Volatility::Volatile,
        })
    }

    /// The query with a parameter for each of these positions, which ascend. An argument after one that is
    /// left out is passed by its name.
    pub fn query(&self, given: &[usize]) -> String {
        let arguments = given.iter().enumerate().map(|(at, position)| {
            let CallParameter {
                name, is_variadic, ..
            } = &self.parameters[*position];
            let variadic = if *is_variadic { "VARIADIC " } else { "" };
            let name = if at == *position {
                String::new()
            } else {
                format!("{} => ", quote(name))
            };
            format!("{variadic}{name}${}", at + 1)
        });
        format!(
            "SELECT * FROM {}({})",
            self.name,
            Vec::from_iter(arguments).join(", ")
        )
    }
}
