//! Typed expressions, and bringing them to a type.

use super::cast::{self, CastContext, cast_context};
use super::collation::{Collation, has_collation};
use super::fields::FieldNames;
use crate::hir::HirScalar;
use crate::params::ParamTypes;
use crate::query::expr::operands::Operands;
use crate::query::mentions::{EnumMention, Mentions, TypeMention};
use crate::session::SessionView;
use catalog::text_objects::TextObject;
use plan::KnownFunc;
use plan::scalar::EvalCtx;
use repr::format::{read_datum, to_text};
use repr::{CompositeType, Datum, Row, RowArena, SqlError, SqlState, SqlType};
use std::cell::RefCell;
use std::cmp::Ordering;
use std::sync::Arc;
use syntax::error::unsupported_feature;

/// An expression with its type and its place in the text (0: none).
///
/// An expression with its type. String literals, NULL and parameters are `unknown` until their type
/// is inferred.
#[derive(Clone, Debug, PartialEq)]
pub struct Typed {
    pub expr: HirScalar,
    pub ty: SqlType,
    pub position: usize,
    /// The field names, if the value is a record.
    pub names: FieldNames,
    pub collation: Collation,
}

impl Typed {
    pub fn new(expr: HirScalar, ty: SqlType) -> Typed {
        plan::budget::checkpoint();
        Typed {
            expr,
            names: FieldNames::of_type(&ty),
            ty,
            position: 0,
            collation: Collation::Default,
        }
    }

    /// Gives the value a collation, if its type has one.
    pub fn collated(mut self, collation: Collation) -> Typed {
        if has_collation(&self.ty) {
            self.collation = collation;
        }
        self
    }

    pub fn at(mut self, position: usize) -> Typed {
        if self.position == 0 {
            self.position = position;
        }
        self
    }

    /// Gives the fields of a record these names. A composite type keeps its own.
    pub fn named(mut self, names: FieldNames) -> Typed {
        if !FieldNames::of_type(&self.ty).are_known() {
            self.names = names;
        }
        self
    }

    pub fn bool(expr: HirScalar) -> Typed {
        Typed::new(expr, SqlType::Bool)
    }

    pub fn is_unknown(&self) -> bool {
        self.ty == SqlType::Unknown
    }

    fn is_param(&self) -> bool {
        matches!(self.expr, HirScalar::Param(..))
    }
}

/// The context of coercion: where parameters get their types, and how constants are evaluated.
pub struct Coercer<'a> {
    pub params: &'a RefCell<ParamTypes>,
    pub eval: &'a EvalCtx,
    pub session: &'a SessionView<'a>,
    /// Collects the quoted constants that mean something else under other settings; nobody asks
    /// about those of a statement that only runs.
    pub rewritten: Option<&'a RefCell<Vec<LiteralRewrite>>>,
    /// The text is that of a stored definition: see [`QueryContext::of_stored`].
    ///
    /// [`QueryContext::of_stored`]: crate::query::QueryContext::of_stored
    pub stored: bool,
    /// Collects the constants of enum types, if somebody wants to know.
    pub(crate) mentions: Option<&'a RefCell<Mentions>>,
}

/// A quoted constant that means something else under the default settings, and the text that means
/// there what it means here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiteralRewrite {
    /// 0: not known, as of constants that have their type from another branch of a UNION.
    pub position: usize,
    pub text: String,
}

impl Coercer<'_> {
    /// The expression as one of type `to`, cast if the context allows.
    pub fn coerce(
        &self,
        typed: Typed,
        to: &SqlType,
        context: CastContext,
    ) -> Result<HirScalar, SqlError> {
        self.try_coerce(typed, to, context).map_err(|e| match e {
            CoerceError::NoCast {
                from: SqlType::Record(_),
                position,
            } if matches!(to, SqlType::Record(_)) => different_rows().at(position),
            CoerceError::NoCast { from, position } => {
                let (from, to) = (from.base_name(), to.base_name());
                SqlError::new(
                    SqlState::CANNOT_COERCE,
                    format!("cannot cast type {from} to {to}"),
                )
                .at(position)
            }
            CoerceError::Other(error) => error,
        })
    }

    pub fn try_coerce(
        &self,
        typed: Typed,
        to: &SqlType,
        context: CastContext,
    ) -> Result<HirScalar, CoerceError> {
        let Typed {
            expr, ty, position, ..
        } = typed;
        if ty == SqlType::Unknown {
            return Ok(self
                .coerce_unknown(expr, to, context, position)
                .map_err(|e| e.at(position))?);
        }
        if matches!(to, SqlType::Any | SqlType::AnyElement | SqlType::AnyArray) {
            return Ok(expr);
        }
        match cast_context(&ty, to) {
            Some(needed) if needed <= context => {}
            Some(_) | None => return Err(CoerceError::NoCast { from: ty, position }),
        }
        if let (SqlType::Record(types), SqlType::Composite(composite)) = (&ty, to) {
            return Ok(self.record(expr, types, composite, context, position)?);
        }
        if let (Some(Datum::String(text)), SqlType::RegConfig) = (expr.as_literal(), to)
            && let Some(object) = self.session.user_configuration(text)?
        {
            return Ok(self.user_configuration(object, position));
        }
        let is_literal = matches!(expr, HirScalar::Literal(..));
        let mut base = cast::apply(expr, &ty, to)?;
        if [&ty, to].contains(&&SqlType::RegConfig) {
            crate::func::configuration::add_names(self.session, &mut base);
        }
        let from = if ty.same_base(to) {
            ty
        } else {
            to.without_typmod()
        };
        let cast = cast::apply_typmod(base, &from, to, context)?;
        if is_literal {
            Ok(self.fold(cast).map_err(|e| e.at(position))?)
        } else {
            Ok(cast)
        }
    }

    /// A record as a value of a composite type: each field is cast.
    fn record(
        &self,
        record: HirScalar,
        types: &[SqlType],
        to: &Arc<CompositeType>,
        context: CastContext,
        position: usize,
    ) -> Result<HirScalar, SqlError> {
        let mut operands = Operands::default();
        let record = match &record {
            HirScalar::Call { func, .. } if func.is(KnownFunc::MakeRecord) => record,
            _ => operands.add(record, &SqlType::Record(types.to_vec())),
        };
        let (fields, is_whole) = match &record {
            HirScalar::Call { func, args, .. } if func.is(KnownFunc::MakeRecord) => {
                (args.clone(), true)
            }
            record => {
                let field = |(i, ty): (i32, &SqlType)| {
                    let index = HirScalar::literal(Datum::Int32(i), SqlType::Int32);
                    cast::call("record_get", vec![record.clone(), index], ty.clone())
                };
                let fields: Result<_, _> = (0i32..).zip(types).map(field).collect();
                (fields?, false)
            }
        };
        let fields = fields.into_iter().zip(types);
        let fields = fields.map(|(field, ty)| Typed::new(field, ty.clone()));
        let row = self.composite(fields.collect(), to, context, position)?;
        if is_whole {
            return Ok(row);
        }
        let ty = SqlType::Composite(Arc::clone(to));
        let value = HirScalar::If {
            cond: Box::new(HirScalar::call("is_null", vec![record], SqlType::Bool)),
            then: Box::new(HirScalar::null(ty.clone())),
            els: Box::new(row),
        };
        Ok(operands.around(value, &ty))
    }

    /// The value of a composite type with these fields.
    pub fn composite(
        &self,
        fields: Vec<Typed>,
        to: &Arc<CompositeType>,
        context: CastContext,
        position: usize,
    ) -> Result<HirScalar, SqlError> {
        let mismatch = |detail: String| {
            let message = format!("cannot cast type record to {}", to.quoted_name());
            SqlError::new(SqlState::CANNOT_COERCE, message)
                .at(position)
                .with_detail(detail)
        };
        match fields.len().cmp(&to.types.len()) {
            Ordering::Less => return Err(mismatch("Input has too few columns.".to_owned())),
            Ordering::Greater => return Err(mismatch("Input has too many columns.".to_owned())),
            Ordering::Equal => {}
        }
        let mut args = vec![];
        for (i, (field, ty)) in fields.into_iter().zip(&to.types).enumerate() {
            let field = self.try_coerce(field, ty, context).map_err(|e| match e {
                CoerceError::NoCast { from, .. } => mismatch(format!(
                    "Cannot cast type {} to {} in column {}.",
                    from.base_name(),
                    ty.base_name(),
                    i + 1
                )),
                CoerceError::Other(error) => error,
            })?;
            args.push(field);
        }
        cast::call("make_record", args, SqlType::Composite(Arc::clone(to)))
    }

    fn coerce_unknown(
        &self,
        expr: HirScalar,
        to: &SqlType,
        context: CastContext,
        position: usize,
    ) -> Result<HirScalar, SqlError> {
        let concrete = match to {
            SqlType::Unknown | SqlType::Any | SqlType::AnyElement => SqlType::Text,
            other => other.clone(),
        };
        match expr {
            HirScalar::Param(n, _) => {
                // A parameter has no modifier: the cast applies it.
                let base = concrete.without_typmod();
                let mut params = self.params.borrow_mut();
                params.infer(n, base.clone());
                let known = params.get(n).cloned().unwrap_or(base);
                drop(params);
                let typed = Typed::new(HirScalar::Param(n, known.clone()), known);
                self.coerce(typed, &concrete, context)
            }
            HirScalar::Literal(Ok(row), _) => match row.iter().next() {
                Some(Datum::String(text)) => {
                    if concrete == SqlType::RegConfig
                        && let Some(object) = self.session.user_configuration(text)?
                    {
                        return Ok(self.user_configuration(object, position));
                    }
                    let value = self.parse_literal(text, &concrete, context)?;
                    self.note_meaning(text, &value, &concrete, context, position);
                    self.note_enum(&value, &concrete, position);
                    Ok(value)
                }
                Some(_) | None => Ok(HirScalar::null(concrete)),
            },
            // An unknown-typed column: a text in all but name.
            other => self.coerce(
                Typed::new(other, SqlType::Text),
                &concrete,
                CastContext::Explicit,
            ),
        }
    }

    /// The value that a quoted constant is in a type.
    fn parse_literal(
        &self,
        text: &str,
        to: &SqlType,
        context: CastContext,
    ) -> Result<HirScalar, SqlError> {
        let base = to.without_typmod();
        let literal = HirScalar::literal(Datum::String(text), SqlType::Text);
        let value = match &base {
            SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) => {
                HirScalar::literal(Datum::String(text), base.clone())
            }
            // The fields say what a number alone means.
            SqlType::Interval => {
                return self.evaluate(cast::call("text_to_value", vec![literal], to.clone())?);
            }
            SqlType::MzTimestamp => {
                let arena = RowArena::new();
                let value = read_datum(&base, text, &self.eval.format, &arena)?;
                HirScalar::literal(value, base.clone())
            }
            _ => cast::apply(literal, &SqlType::Text, &base)?,
        };
        // Text that is too long for a column is an error even in a literal.
        let value = cast::apply_typmod(value, &base, to, context)?;
        self.evaluate(value)
    }

    /// Remembers the text that stands for this value under the default settings, if the constant's
    /// own does not.
    fn note_meaning(
        &self,
        text: &str,
        value: &HirScalar,
        to: &SqlType,
        context: CastContext,
        position: usize,
    ) {
        let (Some(rewritten), Some(datum)) = (self.rewritten, value.as_literal()) else {
            return;
        };
        let plain = Coercer {
            params: self.params,
            eval: &EvalCtx::default(),
            session: self.session,
            rewritten: None,
            stored: self.stored,
            mentions: None,
        };
        if plain.parse_literal(text, to, context).ok().as_ref() != Some(value) {
            let text = to_text(to, datum, &plain.eval.format);
            rewritten
                .borrow_mut()
                .push(LiteralRewrite { position, text });
        }
    }

    /// The value of a constant that names a user's configuration. A stored text gets its full name.
    fn user_configuration(&self, object: &TextObject, position: usize) -> HirScalar {
        if let Some(rewritten) = self.rewritten {
            let text = super::text_object::full_name(self.session.catalog, object);
            rewritten
                .borrow_mut()
                .push(LiteralRewrite { position, text });
        }
        if let Some(mentions) = self.mentions {
            mentions.borrow_mut().types.push(TypeMention {
                id: object.id,
                place: position..position,
            });
        }
        HirScalar::literal(Datum::Oid(object.id.oid()), SqlType::RegConfig)
    }

    fn note_enum(&self, value: &HirScalar, ty: &SqlType, position: usize) {
        if let Some(mentions) = self.mentions
            && ty.as_enum().is_some()
            && let HirScalar::Literal(Ok(value), _) = value
        {
            mentions.borrow_mut().constants.push(EnumMention {
                position,
                ty: ty.clone(),
                value: value.clone(),
            });
        }
    }

    /// Evaluates an expression without columns, parameters and session values; an error is the
    /// statement's. An expression that depends on settings is not folded: it must use those of the
    /// session that runs the plan.
    pub fn fold(&self, expr: HirScalar) -> Result<HirScalar, SqlError> {
        if depends_on_settings(&expr) {
            Ok(expr)
        } else {
            self.evaluate(expr)
        }
    }

    fn evaluate(&self, expr: HirScalar) -> Result<HirScalar, SqlError> {
        // Without a catalog the call stays, and fails when it is evaluated.
        if !is_constant(&expr) || (reads_catalog(&expr) && self.eval.catalog.is_none()) {
            return Ok(expr);
        }
        let lowered = crate::lower::lower_scalar(expr.clone(), &[])?;
        let ty = lowered.typ(&[]);
        let arena = RowArena::new();
        let datum = plan::guarded(|| lowered.eval(self.eval, &[], &arena))?;
        let nullable = datum.is_null();
        Ok(HirScalar::Literal(
            Ok(Row::pack_slice(&[datum])),
            ty.ty.nullable(nullable),
        ))
    }

    /// An expression that still is of unknown type as text.
    pub fn concrete(&self, typed: Typed) -> Result<Typed, SqlError> {
        if typed.is_unknown() {
            let (position, collation) = (typed.position, typed.collation.clone());
            let expr = self.coerce(typed, &SqlType::Text, CastContext::Implicit)?;
            Ok(Typed::new(expr, SqlType::Text)
                .collated(collation)
                .at(position))
        } else {
            Ok(typed)
        }
    }

    /// A condition: `place` names the clause in the error.
    pub fn boolean(&self, typed: Typed, place: &str) -> Result<HirScalar, SqlError> {
        let (ty, position) = (typed.ty.clone(), typed.position);
        self.try_coerce(typed, &SqlType::Bool, CastContext::Implicit)
            .map_err(|e| match e {
                CoerceError::NoCast { .. } => {
                    SqlError::wrong_type(place, &SqlType::Bool, &ty).at(position)
                }
                CoerceError::Other(error) => error,
            })
    }

    /// All expressions as ones of their common type; `place` names the construct in the error:
    /// `CASE`, `UNION`.
    pub fn unify(
        &self,
        exprs: Vec<Typed>,
        place: &str,
    ) -> Result<(Vec<HirScalar>, SqlType), SqlError> {
        let types: Vec<SqlType> = exprs.iter().map(|e| e.ty.clone()).collect();
        let ty = common_type(&types).ok_or_else(|| {
            if (types.iter()).all(|ty| matches!(ty, SqlType::Record(_) | SqlType::Unknown)) {
                return different_rows();
            }
            let first = types.iter().find(|t| **t != SqlType::Unknown);
            let first = first.cloned().unwrap_or(SqlType::Text);
            let other = exprs
                .iter()
                .find(|e| e.ty.category() != first.category() && !e.is_unknown())
                .or_else(|| exprs.iter().rev().find(|e| !e.ty.same_base(&first)));
            let (name, position) = match other {
                Some(e) => (e.ty.base_name(), e.position),
                None => (first.base_name(), 0),
            };
            let message = format!(
                "{place} types {} and {name} cannot be matched",
                first.base_name()
            );
            SqlError::new(SqlState::DATATYPE_MISMATCH, message).at(position)
        })?;
        let mut coerced = vec![];
        for expr in exprs {
            coerced.push(self.coerce(expr, &ty, CastContext::Implicit)?);
        }
        Ok((coerced, ty))
    }
}

/// For PostgreSQL all rows without a named type have one type, whatever their fields are.
fn different_rows() -> SqlError {
    unsupported_feature("a mix of rows whose fields have different types")
        .with_hint("Cast the fields to the same types.")
}

/// Why an expression cannot be coerced.
#[derive(Debug)]
pub enum CoerceError {
    NoCast { from: SqlType, position: usize },
    Other(SqlError),
}

impl CoerceError {
    /// The error of an assignment. `message` gets the name of the value's type.
    pub fn of_assignment(self, message: impl FnOnce(String) -> String) -> SqlError {
        match self {
            CoerceError::NoCast { from, position } => {
                SqlError::new(SqlState::DATATYPE_MISMATCH, message(from.base_name()))
                    .at(position)
                    .with_hint("You will need to rewrite or cast the expression.")
            }
            CoerceError::Other(error) => error,
        }
    }
}

impl From<SqlError> for CoerceError {
    fn from(error: SqlError) -> Self {
        CoerceError::Other(error)
    }
}

impl From<CoerceError> for SqlError {
    fn from(error: CoerceError) -> Self {
        match error {
            CoerceError::NoCast { from, position } => {
                let message = format!("cannot cast type {}", from.base_name());
                SqlError::new(SqlState::CANNOT_COERCE, message).at(position)
            }
            CoerceError::Other(error) => error,
        }
    }
}

/// Whether the expression has the same value in every row and every session that shares the
/// evaluation settings.
fn is_constant(expr: &HirScalar) -> bool {
    !expr.any(&mut |e| match e {
        HirScalar::Call { func, .. } => !func.folds(),
        other => !matches!(other, HirScalar::Literal(..) | HirScalar::If { .. }),
    })
}

/// Whether the value of the expression is another one under other settings.
fn depends_on_settings(expr: &HirScalar) -> bool {
    expr.any(&mut |e| match e {
        HirScalar::Call { func, args, ty } => {
            let varies = match (func.name(), args.as_slice()) {
                ("text_to_value", _) => ty.text_depends_on_settings(),
                ("cast_to_text", [HirScalar::Literal(_, from)]) => {
                    from.ty.text_depends_on_settings()
                }
                _ => true,
            };
            func.session_dependent() && !func.reads_catalog && varies
        }
        _ => false,
    })
}

/// Whether the expression looks something up in the catalog.
fn reads_catalog(expr: &HirScalar) -> bool {
    expr.any(&mut |e| matches!(e, HirScalar::Call { func, .. } if func.def().reads_catalog))
}

/// The type to which UNION, CASE, VALUES, ARRAY and the like bring all of their inputs; `None` if
/// there is none.
///
/// All of one type: that type, modifier included. Otherwise PostgreSQL's rule: start from the first
/// type that is not unknown, and change to a later one of the same category if the former converts
/// to it implicitly and not the other way round.
pub fn common_type(types: &[SqlType]) -> Option<SqlType> {
    let mut known = types.iter().filter(|t| **t != SqlType::Unknown);
    let Some(first) = known.next() else {
        return Some(SqlType::Text);
    };
    if types.iter().all(|t| t == first) {
        return Some(first.clone());
    }
    let mut chosen = first.without_typmod();
    for ty in known {
        let ty = ty.without_typmod();
        if ty.same_base(&chosen) {
            continue;
        }
        if ty.category() != chosen.category() {
            // Types that PostgreSQL does not have convert across categories.
            let here = cast_context(&ty, &chosen) == Some(CastContext::Implicit);
            let there = cast_context(&chosen, &ty) == Some(CastContext::Implicit);
            match (here, there) {
                (true, _) if chosen == SqlType::MzTimestamp => continue,
                (_, true) if ty == SqlType::MzTimestamp => chosen = ty,
                _ => return None,
            }
            continue;
        }
        let forth = cast_context(&chosen, &ty) == Some(CastContext::Implicit);
        let back = cast_context(&ty, &chosen) == Some(CastContext::Implicit);
        if !chosen.is_preferred() && forth && !back {
            chosen = ty;
        }
    }
    let convertible = |t: &SqlType| cast_context(t, &chosen) == Some(CastContext::Implicit);
    if !types.iter().all(convertible) {
        return None;
    }
    // Literals of unknown type do not take the modifier of the others away.
    let all_equal = types
        .iter()
        .filter(|t| **t != SqlType::Unknown)
        .all(|t| t == first);
    Some(if all_equal {
        first.without_typmod()
    } else {
        chosen
    })
}

impl Typed {
    /// The value of a constant string, for options and field names.
    pub fn constant_text(&self) -> Option<&str> {
        match self.expr.as_literal() {
            Some(Datum::String(s)) if !self.is_param() => Some(s),
            _ => None,
        }
    }
}
