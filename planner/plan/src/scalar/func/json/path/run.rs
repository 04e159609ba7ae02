//! Following a path. The rules are those of PostgreSQL's executor: in lax mode, arrays are opened
//! where a single value is wanted, and members that are not there are no errors.

use super::super::make;
use super::time::Moment;
use crate::effort::effort;
use crate::scalar::eval::EvalCtx;
use crate::scalar::func::text::regex::like_regex;
use crate::scalar::func::{Func, Kind};
use repr::json::path::{Comparison, JsonPath, LAST_LEVEL, Method, Operator, PathItem, PathKind};
use repr::json::{JsonValue, too_deep};
use repr::{Datum, JsonbRef, Numeric, RowArena, SqlError, SqlState, SqlType};
use std::borrow::Cow;
use std::cmp::Ordering;

/// How far functions may call each other here.
const DEPTH_MAX: usize = 4000;

/// Why there is no result.
#[derive(Debug)]
pub(super) enum Failure {
    /// The value is not as the path expects it: unknown in a condition, and nothing where errors
    /// are silent.
    Path(Box<PathError>),
    /// Always an error.
    Hard(SqlError),
}

#[derive(Debug)]
pub(super) struct PathError {
    sqlstate: SqlState,
    message: Cow<'static, str>,
    hint: Option<&'static str>,
}

impl Failure {
    pub fn path(sqlstate: SqlState, message: impl Into<Cow<'static, str>>) -> Failure {
        Failure::Path(Box::new(PathError {
            sqlstate,
            message: message.into(),
            hint: None,
        }))
    }

    pub fn with_hint(self, hint: &'static str) -> Failure {
        match self {
            Failure::Path(error) => Failure::Path(Box::new(PathError {
                hint: Some(hint),
                ..*error
            })),
            Failure::Hard(error) => Failure::Hard(error),
        }
    }
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Failure {
        Failure::Hard(error)
    }
}

impl From<Failure> for SqlError {
    fn from(failure: Failure) -> SqlError {
        match failure {
            Failure::Path(error) => SqlError::new(error.sqlstate, error.message.into_owned())
                .with_optional_hint(error.hint.map(str::to_owned)),
            Failure::Hard(error) => error,
        }
    }
}

/// A value on the way.
#[derive(Clone, Copy)]
pub(super) enum Item<'e> {
    Json(JsonbRef<'e>),
    Moment(Moment),
}

/// The items that a path has found.
pub(super) type Found<'e> = Vec<Item<'e>>;
/// Where results go; none if only their existence matters.
type Sink<'f, 'e> = Option<&'f mut Found<'e>>;
/// Whether something was found.
type Outcome = Result<bool, Failure>;

impl<'e> Item<'e> {
    pub fn to_jsonb(self, arena: &'e RowArena) -> Result<JsonbRef<'e>, SqlError> {
        match self {
            Item::Json(value) => Ok(value),
            Item::Moment(moment) => {
                let text = moment.text();
                let value = make(arena, |writer| writer.string(&text))?;
                Ok(value.unwrap_jsonb())
            }
        }
    }

    fn value(self) -> Option<JsonValue<'e>> {
        match self {
            Item::Json(value) => Some(value.value()),
            Item::Moment(_) => None,
        }
    }

    fn number(self) -> Option<Datum<'e>> {
        match self.value() {
            Some(JsonValue::Number(number)) => Some(number),
            _ => None,
        }
    }

    fn is_array(self) -> bool {
        matches!(self.value(), Some(JsonValue::Array(_)))
    }
}

struct Run<'e> {
    ctx: &'e EvalCtx,
    arena: &'e RowArena,
    lax: bool,
    root: JsonbRef<'e>,
    vars: Option<JsonbRef<'e>>,
    /// `@`
    current: Item<'e>,
    /// The length of the innermost array whose elements are being chosen.
    array_length: usize,
    /// A member or element that is not there is no error.
    ignores_structure: bool,
    depth: usize,
}

/// Follows the path. Returns whether something was found.
pub(super) fn run<'e>(
    ctx: &'e EvalCtx,
    path: &'e JsonPath,
    value: Datum<'e>,
    vars: Option<Datum<'e>>,
    found: Sink<'_, 'e>,
    arena: &'e RowArena,
) -> Outcome {
    let root = value.unwrap_jsonb();
    let vars = vars.map(Datum::unwrap_jsonb);
    if vars.is_some_and(|vars| !matches!(vars.value(), JsonValue::Object(_))) {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "\"vars\" argument is not an object",
        )
        .with_detail("Jsonpath parameters should be encoded as key-value pairs of \"vars\" object.")
        .into());
    }
    let mut run = Run {
        ctx,
        arena,
        lax: !path.strict,
        root,
        vars,
        current: Item::Json(root),
        array_length: 0,
        ignores_structure: !path.strict,
        depth: 0,
    };
    match found {
        // In strict mode all results are needed to know that there is no error.
        None if path.strict => {
            let mut all = vec![];
            run.item(&path.root, Item::Json(root), Some(&mut all), run.lax)?;
            Ok(!all.is_empty())
        }
        found => run.item(&path.root, Item::Json(root), found, run.lax),
    }
}

/// How far into a value its parts are looked for.
#[derive(Clone, Copy)]
struct Levels {
    first: u32,
    last: u32,
}

const NEXT_LEVEL: Levels = Levels { first: 1, last: 1 };

impl<'e> Run<'e> {
    /// Guards recursion, and work that takes long.
    fn nested<T>(&mut self, f: impl FnOnce(&mut Self) -> Result<T, Failure>) -> Result<T, Failure> {
        if self.depth == DEPTH_MAX {
            return Err(too_deep().into());
        }
        effort(64)?;
        self.depth += 1;
        let result = f(self);
        self.depth -= 1;
        result
    }

    /// Goes on with a result of `path`.
    fn next(&mut self, path: &'e PathItem, value: Item<'e>, found: Sink<'_, 'e>) -> Outcome {
        match (&path.next, found) {
            (Some(next), found) => self.item(next, value, found, self.lax),
            (None, Some(found)) => {
                found.push(value);
                Ok(true)
            }
            (None, None) => Ok(true),
        }
    }

    fn made(
        &mut self,
        path: &'e PathItem,
        value: Result<Datum<'e>, SqlError>,
        found: Sink<'_, 'e>,
    ) -> Outcome {
        let value = Item::Json(value?.unwrap_jsonb());
        self.next(path, value, found)
    }

    fn number(&mut self, path: &'e PathItem, number: Datum<'e>, found: Sink<'_, 'e>) -> Outcome {
        let value = make(self.arena, |writer| {
            writer.number(number);
            Ok(())
        });
        self.made(path, value, found)
    }

    /// Applies an item to a value; `unwrap`: to each element, if the value is an array and the item
    /// wants no array.
    fn item(
        &mut self,
        path: &'e PathItem,
        value: Item<'e>,
        found: Sink<'_, 'e>,
        unwrap: bool,
    ) -> Outcome {
        self.nested(|run| run.item_unguarded(path, value, found, unwrap))
    }

    fn item_unguarded(
        &mut self,
        path: &'e PathItem,
        value: Item<'e>,
        found: Sink<'_, 'e>,
        unwrap: bool,
    ) -> Outcome {
        let opens = matches!(
            path.kind,
            PathKind::Filter(_) | PathKind::Key(_) | PathKind::AnyKey | PathKind::Datetime(_)
        ) || matches!(path.kind, PathKind::Method(m) if !matches!(m, Method::Type | Method::Size));
        if opens && unwrap && value.is_array() {
            return self.parts(Some(path), value, found, NEXT_LEVEL, false);
        }
        match &path.kind {
            PathKind::Literal(row) => {
                self.next(path, Item::Json(row.column(0).unwrap_jsonb()), found)
            }
            PathKind::Variable(name) => {
                let value = self.variable(name)?;
                self.next(path, value, found)
            }
            PathKind::Root => self.next(path, Item::Json(self.root), found),
            PathKind::Current => self.next(path, self.current, found),
            PathKind::Last => {
                let last = Numeric::from(self.array_length as i64 - 1);
                self.number(path, Datum::Numeric(last), found)
            }
            PathKind::And(..)
            | PathKind::Or(..)
            | PathKind::Not(_)
            | PathKind::IsUnknown(_)
            | PathKind::Exists(_)
            | PathKind::Compare(..)
            | PathKind::StartsWith(..)
            | PathKind::LikeRegex { .. } => {
                let truth = self.condition(path, value)?;
                let truth = make(self.arena, |writer| {
                    match truth {
                        Some(truth) => writer.bool(truth),
                        None => writer.null(),
                    }
                    Ok(())
                });
                self.made(path, truth, found)
            }
            PathKind::Calculate(operator, left, right) => {
                let number = self.calculate(*operator, left, right, value)?;
                self.number(path, number, found)
            }
            PathKind::Plus(operand) => self.signed(path, operand, value, found, "+"),
            PathKind::Minus(operand) => self.signed(path, operand, value, found, "-"),
            PathKind::Key(key) => match value.value() {
                Some(JsonValue::Object(object)) => match object.get(key) {
                    Some(member) => self.next(path, Item::Json(member), found),
                    None if self.ignores_structure => Ok(false),
                    None => {
                        let message = format!("JSON object does not contain key \"{key}\"");
                        Err(Failure::path(SqlState::SQL_JSON_MEMBER_NOT_FOUND, message))
                    }
                },
                _ => self.missing(
                    SqlState::SQL_JSON_MEMBER_NOT_FOUND,
                    "jsonpath member accessor can only be applied to an object",
                ),
            },
            PathKind::AnyKey => match value.value() {
                Some(JsonValue::Object(_)) => {
                    self.parts(path.next.as_deref(), value, found, NEXT_LEVEL, self.lax)
                }
                _ => self.missing(
                    SqlState::SQL_JSON_OBJECT_NOT_FOUND,
                    "jsonpath wildcard member accessor can only be applied to an object",
                ),
            },
            PathKind::AnyElement if value.is_array() => {
                self.parts(path.next.as_deref(), value, found, NEXT_LEVEL, self.lax)
            }
            PathKind::AnyElement if self.lax => self.next(path, value, found),
            PathKind::AnyElement => self.missing(
                SqlState::SQL_JSON_ARRAY_NOT_FOUND,
                "jsonpath wildcard array accessor can only be applied to an array",
            ),
            PathKind::Elements(elements) if value.is_array() || self.lax => {
                self.elements(path, elements, value, found)
            }
            PathKind::Elements(_) => self.missing(
                SqlState::SQL_JSON_ARRAY_NOT_FOUND,
                "jsonpath array accessor can only be applied to an array",
            ),
            PathKind::AnyLevel { first, last } => self.any_level(path, value, found, *first, *last),
            PathKind::Filter(condition) => {
                let outer = std::mem::replace(&mut self.current, value);
                let truth = self.condition(condition, value);
                self.current = outer;
                match truth? {
                    Some(true) => self.next(path, value, found),
                    Some(false) | None => Ok(false),
                }
            }
            PathKind::Method(method) => self.method(path, *method, value, found),
            PathKind::Datetime(Some(_)) => Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "a template of jsonpath item method .datetime() is not supported",
            )
            .into()),
            PathKind::Datetime(None) => match value.value() {
                Some(JsonValue::String(text)) => {
                    let moment = Item::Moment(Moment::parse(text)?);
                    self.next(path, moment, found)
                }
                _ => Err(Failure::path(
                    SqlState::INVALID_ARGUMENT_FOR_SQL_JSON_DATETIME_FUNCTION,
                    "jsonpath item method .datetime() can only be applied to a string",
                )),
            },
        }
    }

    /// Nothing in lax mode; else an error.
    fn missing(&self, sqlstate: SqlState, message: &'static str) -> Outcome {
        if self.ignores_structure {
            Ok(false)
        } else {
            Err(Failure::path(sqlstate, message))
        }
    }

    fn variable(&self, name: &str) -> Result<Item<'e>, Failure> {
        let vars = self.vars.map(JsonbRef::value);
        let value = match vars {
            Some(JsonValue::Object(vars)) => vars.get(name),
            _ => None,
        };
        value.map(Item::Json).ok_or_else(|| {
            let message = format!("could not find jsonpath variable \"{name}\"");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message).into()
        })
    }

    /// Applies an item to the parts of an array or object, or returns these.
    fn parts(
        &mut self,
        path: Option<&'e PathItem>,
        value: Item<'e>,
        found: Sink<'_, 'e>,
        levels: Levels,
        unwrap: bool,
    ) -> Outcome {
        self.level(path, value, found, 1, levels, unwrap)
    }

    fn level(
        &mut self,
        path: Option<&'e PathItem>,
        value: Item<'e>,
        mut found: Sink<'_, 'e>,
        level: u32,
        levels: Levels,
        unwrap: bool,
    ) -> Outcome {
        if level > levels.last {
            return Ok(false);
        }
        let parts: Vec<JsonbRef<'e>> = match value.value() {
            Some(JsonValue::Array(array)) => array.iter().collect(),
            Some(JsonValue::Object(object)) => object.iter().map(|(_, value)| value).collect(),
            _ => return Ok(false),
        };
        self.nested(|run| {
            let mut any = false;
            let only_leaves = levels.first == LAST_LEVEL && levels.last == LAST_LEVEL;
            for part in parts {
                let item = Item::Json(part);
                if level >= levels.first || (only_leaves && !part.is_container()) {
                    any = match (path, found.as_deref_mut()) {
                        (Some(path), found) => run.item(path, item, found, unwrap)?,
                        (None, Some(found)) => {
                            found.push(item);
                            true
                        }
                        (None, None) => true,
                    };
                    if any && found.is_none() {
                        return Ok(true);
                    }
                }
                if level < levels.last && part.is_container() {
                    let found = found.as_deref_mut();
                    let exists = found.is_none();
                    any = run.level(path, item, found, level + 1, levels, unwrap)?;
                    if any && exists {
                        return Ok(true);
                    }
                }
            }
            Ok(any)
        })
    }

    fn any_level(
        &mut self,
        path: &'e PathItem,
        value: Item<'e>,
        mut found: Sink<'_, 'e>,
        first: u32,
        last: u32,
    ) -> Outcome {
        // Most of what is inside has not the members that come next.
        let outside = std::mem::replace(&mut self.ignores_structure, true);
        let result = match first {
            0 => self.next(path, value, found.as_deref_mut()),
            _ => Ok(false),
        };
        let result = match result {
            Ok(true) if found.is_none() => Ok(true),
            Ok(before) => {
                let levels = Levels { first, last };
                let inside = self.parts(path.next.as_deref(), value, found, levels, self.lax);
                inside.map(|inside| inside || before)
            }
            failed => failed,
        };
        self.ignores_structure = outside;
        result
    }

    fn elements(
        &mut self,
        path: &'e PathItem,
        elements: &'e [(PathItem, Option<PathItem>)],
        value: Item<'e>,
        mut found: Sink<'_, 'e>,
    ) -> Outcome {
        let array = match value.value() {
            Some(JsonValue::Array(array)) => Some(array),
            _ => None,
        };
        let length = array.map_or(1, |array| array.len());
        let outer = std::mem::replace(&mut self.array_length, length);
        let mut choose = || {
            let mut any = false;
            for (from, to) in elements {
                let from = self.subscript(from, value)?;
                let to = match to {
                    Some(to) => self.subscript(to, value)?,
                    None => from,
                };
                let length = length as i64;
                if !self.ignores_structure && (from < 0 || from > to || to >= length) {
                    let message = "jsonpath array subscript is out of bounds";
                    return Err(Failure::path(SqlState::INVALID_SQL_JSON_SUBSCRIPT, message));
                }
                any = false;
                for index in from.max(0)..=to.min(length - 1) {
                    let element = match array {
                        Some(array) => array.get(index as usize).map(Item::Json),
                        None => Some(value),
                    };
                    if let Some(element) = element {
                        any = self.next(path, element, found.as_deref_mut())?;
                    }
                    if any && found.is_none() {
                        return Ok(true);
                    }
                }
            }
            Ok(any)
        };
        let result = choose();
        self.array_length = outer;
        result
    }

    fn subscript(&mut self, path: &'e PathItem, value: Item<'e>) -> Result<i64, Failure> {
        let mut found = vec![];
        self.item(path, value, Some(&mut found), self.lax)?;
        let [Item::Json(index)] = found.as_slice() else {
            let message = "jsonpath array subscript is not a single numeric value";
            return Err(Failure::path(SqlState::INVALID_SQL_JSON_SUBSCRIPT, message));
        };
        let JsonValue::Number(number) = index.value() else {
            let message = "jsonpath array subscript is not a single numeric value";
            return Err(Failure::path(SqlState::INVALID_SQL_JSON_SUBSCRIPT, message));
        };
        let whole = number.to_decimal().trunc(0).map_err(SqlError::from)?;
        let whole = whole.to_whole();
        whole.to_i32().map(i64::from).map_err(|_| {
            Failure::path(
                SqlState::INVALID_SQL_JSON_SUBSCRIPT,
                "jsonpath array subscript is out of integer range",
            )
        })
    }

    /// All results of an operand; `unwrap`: elements in place of arrays, in lax mode.
    fn operand(
        &mut self,
        path: &'e PathItem,
        value: Item<'e>,
        unwrap: bool,
    ) -> Result<Found<'e>, Failure> {
        let mut found = vec![];
        self.item(path, value, Some(&mut found), self.lax)?;
        if !unwrap || !self.lax || !found.iter().any(|item| item.is_array()) {
            return Ok(found);
        }
        let mut all = vec![];
        for item in found {
            match item.value() {
                Some(JsonValue::Array(array)) => all.extend(array.iter().map(Item::Json)),
                _ => all.push(item),
            }
        }
        Ok(all)
    }

    fn calculate(
        &mut self,
        operator: Operator,
        left: &'e PathItem,
        right: &'e PathItem,
        value: Item<'e>,
    ) -> Result<Datum<'e>, Failure> {
        let mut numbers = vec![];
        let sides = [
            (self.operand(left, value, true)?, "left"),
            (self.operand(right, value, true)?, "right"),
        ];
        for (found, side) in sides {
            let number = match found.as_slice() {
                [item] => item.number(),
                _ => None,
            };
            numbers.push(number.ok_or_else(|| {
                let symbol = operator.symbol();
                let message = format!(
                    "{side} operand of jsonpath operator {symbol} is not a single numeric value"
                );
                Failure::path(SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED, message)
            })?);
        }
        let func = match operator {
            Operator::Add => "decimal_add",
            Operator::Subtract => "decimal_sub",
            Operator::Multiply => "decimal_mul",
            Operator::Divide => "decimal_div",
            Operator::Modulo => "decimal_mod",
        };
        self.call(func, &numbers)
    }

    /// Calls a function of numerics. An arithmetic error is an error of the path.
    fn call(&self, func: &str, numbers: &[Datum<'e>]) -> Result<Datum<'e>, Failure> {
        let ty = SqlType::Numeric(None);
        let result = match Func::get(func).def().kind {
            Kind::Strict(f) => f(self.ctx, &ty, numbers, self.arena),
            Kind::NullAware(_) | Kind::Lazy(_) => {
                Err(SqlError::new(SqlState::INTERNAL_ERROR, "no calculation"))
            }
        };
        result.map_err(|error| match error.sqlstate {
            SqlState::DIVISION_BY_ZERO | SqlState::NUMERIC_VALUE_OUT_OF_RANGE => {
                Failure::path(error.sqlstate, error.into_diagnostic().message)
            }
            _ => error.into(),
        })
    }

    fn signed(
        &mut self,
        path: &'e PathItem,
        operand: &'e PathItem,
        value: Item<'e>,
        mut found: Sink<'_, 'e>,
        sign: &str,
    ) -> Outcome {
        let mut any = false;
        for item in self.operand(operand, value, true)? {
            let Some(JsonValue::Number(number)) = item.value() else {
                if found.is_none() && path.next.is_none() {
                    continue;
                }
                let message =
                    format!("operand of unary jsonpath operator {sign} is not a numeric value");
                return Err(Failure::path(SqlState::SQL_JSON_NUMBER_NOT_FOUND, message));
            };
            let number = match sign {
                "-" => self.call("numeric_uminus", &[number])?,
                _ => number,
            };
            any |= self.number(path, number, found.as_deref_mut())?;
            if any && found.is_none() {
                break;
            }
        }
        Ok(any)
    }

    fn method(
        &mut self,
        path: &'e PathItem,
        method: Method,
        value: Item<'e>,
        found: Sink<'_, 'e>,
    ) -> Outcome {
        let refused = |what: &str| {
            let name = method.name();
            format!("jsonpath item method .{name}() can only be applied to {what}")
        };
        match method {
            Method::Type => {
                let name = match value {
                    Item::Moment(moment) => moment.type_name(),
                    Item::Json(value) => match value.value() {
                        JsonValue::Null => "null",
                        JsonValue::Bool(_) => "boolean",
                        JsonValue::Number(_) => "number",
                        JsonValue::String(_) => "string",
                        JsonValue::Array(_) => "array",
                        JsonValue::Object(_) => "object",
                    },
                };
                let name = make(self.arena, |writer| writer.string(name));
                self.made(path, name, found)
            }
            Method::Size => {
                let size = match value.value() {
                    Some(JsonValue::Array(array)) => array.len() as i64,
                    _ if self.lax => 1,
                    _ if self.ignores_structure => return Ok(false),
                    _ => {
                        return Err(Failure::path(
                            SqlState::SQL_JSON_ARRAY_NOT_FOUND,
                            refused("an array"),
                        ));
                    }
                };
                self.number(path, Datum::Numeric(size.into()), found)
            }
            Method::Abs | Method::Floor | Method::Ceiling => {
                let Some(JsonValue::Number(number)) = value.value() else {
                    return Err(Failure::path(
                        SqlState::NON_NUMERIC_SQL_JSON_ITEM,
                        refused("a numeric value"),
                    ));
                };
                let func = match method {
                    Method::Abs => "numeric_abs",
                    Method::Floor => "decimal_floor",
                    _ => "decimal_ceil",
                };
                let number = self.call(func, &[number])?;
                self.number(path, number, found)
            }
            Method::Double => {
                let (text, kind) = match value.value() {
                    Some(JsonValue::Number(number)) => (number.to_decimal().to_string(), "numeric"),
                    Some(JsonValue::String(text)) => (text.to_owned(), "string"),
                    _ => {
                        return Err(Failure::path(
                            SqlState::NON_NUMERIC_SQL_JSON_ITEM,
                            refused("a string or numeric value"),
                        ));
                    }
                };
                let double = text.trim().parse::<f64>().ok().filter(|d| d.is_finite());
                match (double, kind) {
                    (Some(_), "numeric") => self.next(path, value, found),
                    (Some(double), _) => {
                        let number = repr::Decimal::from_f64(double).to_datum(self.arena);
                        self.number(path, number, found)
                    }
                    (None, "numeric") => Err(Failure::path(
                        SqlState::NON_NUMERIC_SQL_JSON_ITEM,
                        "numeric argument of jsonpath item method .double() is out of range for type double precision",
                    )),
                    (None, _) => Err(Failure::path(
                        SqlState::NON_NUMERIC_SQL_JSON_ITEM,
                        "string argument of jsonpath item method .double() is not a valid representation of a double precision number",
                    )),
                }
            }
            Method::KeyValue => self.key_values(path, value, found),
        }
    }

    /// An object with `id`, `key` and `value` for each member. The id tells the object.
    fn key_values(
        &mut self,
        path: &'e PathItem,
        value: Item<'e>,
        mut found: Sink<'_, 'e>,
    ) -> Outcome {
        let (Item::Json(whole), Some(JsonValue::Object(object))) = (value, value.value()) else {
            return Err(Failure::path(
                SqlState::SQL_JSON_OBJECT_NOT_FOUND,
                "jsonpath item method .keyvalue() can only be applied to an object",
            ));
        };
        // Where the object is in the value that the path began with.
        let id = whole.offset_in(self.root).unwrap_or(0) as i64;
        let mut any = false;
        for (key, member) in object.iter() {
            let entry = make(self.arena, |writer| {
                writer.begin_object()?;
                writer.key("id")?;
                writer.number(Datum::Numeric(id.into()));
                writer.key("key")?;
                writer.string(key)?;
                writer.key("value")?;
                writer.value(member)?;
                writer.end()
            });
            any |= self.made(path, entry, found.as_deref_mut())?;
            if any && found.is_none() {
                break;
            }
        }
        Ok(any)
    }

    /// A predicate: true, false, or none for unknown.
    fn condition(&mut self, path: &'e PathItem, value: Item<'e>) -> Result<Option<bool>, Failure> {
        self.nested(|run| run.condition_unguarded(path, value))
    }

    fn condition_unguarded(
        &mut self,
        path: &'e PathItem,
        value: Item<'e>,
    ) -> Result<Option<bool>, Failure> {
        match &path.kind {
            PathKind::And(left, right) => Ok(match self.condition(left, value)? {
                Some(false) => Some(false),
                left => match self.condition(right, value)? {
                    Some(true) => left,
                    right => right,
                },
            }),
            PathKind::Or(left, right) => Ok(match self.condition(left, value)? {
                Some(true) => Some(true),
                left => match self.condition(right, value)? {
                    Some(false) => left,
                    right => right,
                },
            }),
            PathKind::Not(inner) => Ok(self.condition(inner, value)?.map(|truth| !truth)),
            PathKind::IsUnknown(inner) => Ok(Some(self.condition(inner, value)?.is_none())),
            PathKind::Exists(inner) => {
                let result = if self.lax {
                    self.item(inner, value, None, true)
                } else {
                    // There might be an error after the first result.
                    let mut all = vec![];
                    self.item(inner, value, Some(&mut all), false)
                        .map(|_| !all.is_empty())
                };
                known(result)
            }
            PathKind::Compare(comparison, left, right) => {
                let (left, right) = match self.sides(left, Some(right), value, true)? {
                    Some(sides) => sides,
                    None => return Ok(None),
                };
                self.test(&left, &right, |l, r| compare(*comparison, l, r))
            }
            PathKind::StartsWith(left, right) => {
                let (left, right) = match self.sides(left, Some(right), value, false)? {
                    Some(sides) => sides,
                    None => return Ok(None),
                };
                self.test(&left, &right, |l, r| {
                    Ok(match (l.value(), r.value()) {
                        (Some(JsonValue::String(l)), Some(JsonValue::String(r))) => {
                            Some(l.starts_with(r))
                        }
                        (_, _) => None,
                    })
                })
            }
            PathKind::LikeRegex {
                value: operand,
                pattern,
                flags,
            } => {
                let Some((texts, _)) = self.sides(operand, None, value, false)? else {
                    return Ok(None);
                };
                // The right side is there to be paired with.
                let one = [value];
                self.test(&texts, &one, |text, _| match text.value() {
                    Some(JsonValue::String(text)) => Ok(Some(like_regex(text, pattern, *flags)?)),
                    _ => Ok(None),
                })
            }
            _ => {
                let message = "a value of a jsonpath stands for a condition";
                Err(SqlError::new(SqlState::INTERNAL_ERROR, message).into())
            }
        }
    }

    /// The results of both sides of a predicate; none if one of them is an error.
    #[allow(clippy::type_complexity)]
    fn sides(
        &mut self,
        left: &'e PathItem,
        right: Option<&'e PathItem>,
        value: Item<'e>,
        unwrap_right: bool,
    ) -> Result<Option<(Found<'e>, Found<'e>)>, Failure> {
        let Some(left) = known(self.operand(left, value, true))? else {
            return Ok(None);
        };
        let right = match right {
            Some(right) => known(self.operand(right, value, unwrap_right))?,
            None => Some(vec![]),
        };
        Ok(right.map(|right| (left, right)))
    }

    /// Whether the test holds for some pair.
    fn test(
        &self,
        left: &[Item<'e>],
        right: &[Item<'e>],
        test: impl Fn(Item<'e>, Item<'e>) -> Result<Option<bool>, Failure>,
    ) -> Result<Option<bool>, Failure> {
        let (mut found, mut unknown) = (false, false);
        for l in left {
            for r in right {
                effort(16)?;
                match test(*l, *r)? {
                    None if !self.lax => return Ok(None),
                    None => unknown = true,
                    Some(true) if self.lax => return Ok(Some(true)),
                    Some(true) => found = true,
                    Some(false) => {}
                }
            }
        }
        Ok(match (found, unknown) {
            (true, _) => Some(true),
            (false, true) => None,
            (false, false) => Some(false),
        })
    }
}

/// In a condition, an error of the path is unknown.
fn known<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(Failure::Path(_)) => Ok(None),
        Err(failure @ Failure::Hard(_)) => Err(failure),
    }
}

fn compare(
    comparison: Comparison,
    left: Item<'_>,
    right: Item<'_>,
) -> Result<Option<bool>, Failure> {
    let order = match (left, right) {
        (Item::Moment(l), Item::Moment(r)) => l.compare(r)?,
        (Item::Json(l), Item::Json(r)) => match (l.value(), r.value()) {
            (JsonValue::Null, JsonValue::Null) => Some(Ordering::Equal),
            (JsonValue::Null, _) | (_, JsonValue::Null) => {
                return Ok(Some(comparison == Comparison::NotEqual));
            }
            (JsonValue::Bool(l), JsonValue::Bool(r)) => Some(l.cmp(&r)),
            (JsonValue::Number(l), JsonValue::Number(r)) => Some(l.cmp(&r)),
            (JsonValue::String(l), JsonValue::String(r)) => Some(l.cmp(r)),
            (_, _) => None,
        },
        (Item::Json(json), Item::Moment(_)) | (Item::Moment(_), Item::Json(json)) => {
            match json.value() {
                JsonValue::Null => return Ok(Some(comparison == Comparison::NotEqual)),
                _ => None,
            }
        }
    };
    Ok(order.map(|order| match comparison {
        Comparison::Equal => order.is_eq(),
        Comparison::NotEqual => order.is_ne(),
        Comparison::Less => order.is_lt(),
        Comparison::LessOrEqual => order.is_le(),
        Comparison::Greater => order.is_gt(),
        Comparison::GreaterOrEqual => order.is_ge(),
    }))
}
