//! Expressions of definitions as PostgreSQL shows them: operators in parentheses, constants with
//! their types, conversions written out.
//!
//! Syntax that this module does not handle is shown as stored, which has the same meaning.

use super::stored::stored_session;
use crate::func;
use crate::names::Relation;
use crate::query::{self, QueryContext, desc_scope, relation_hir};
use crate::scope::{Scope, ScopeColumn};
pub use crate::types::declared::type_sql;
use catalog::Catalog;
use plan::scalar::func::quote_literal;
use repr::{GlobalId, RelationDesc, SqlType};
use syntax::ast::sql::{
    BinaryOperator, CastKind, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, InTarget,
    UnaryOperator, Value, ValueWithSpan,
};
use syntax::name::quote;
use syntax::parse::fold;

/// An expression over the columns of a relation.
pub fn shown_expr(catalog: &Catalog, on: GlobalId, sql: &str) -> Option<String> {
    let (_, scope) = relation_hir(&Relation::Item(catalog.item(on)?), "").ok()?;
    shown(catalog, &scope, sql, false)
}

/// A condition of a domain over this type.
pub fn shown_condition(catalog: &Catalog, base: &SqlType, sql: &str) -> Option<String> {
    let desc = RelationDesc::from_columns([("value".to_owned(), base.clone().nullable(true))]);
    shown(catalog, &desc_scope(&desc, None, ""), sql, true)
}

/// A constant that is cast to a type, with the name that PostgreSQL has for the type.
pub fn shown_constant(catalog: &Catalog, sql: &str) -> Option<String> {
    match syntax::parse::parse_expr(sql).ok()? {
        Expr::Value(value) if matches!(value.value, Value::SingleQuotedByteStringLiteral(_)) => {
            shown(catalog, &Scope::default(), sql, false)
        }
        Expr::Cast { expr, .. } if matches!(*expr, Expr::Value(_)) => {
            shown(catalog, &Scope::default(), sql, false)
        }
        _ => None,
    }
}

pub(crate) fn shown_in(catalog: &Catalog, scope: &Scope, sql: &str) -> Option<String> {
    shown(catalog, scope, sql, false)
}

fn shown(catalog: &Catalog, scope: &Scope, sql: &str, of_domain: bool) -> Option<String> {
    let expr = syntax::parse::parse_expr(sql).ok()?;
    let text = stored_session(catalog, "", |session| {
        let planner = QueryContext::of_stored(session);
        let shown = DefinitionPrinter {
            catalog,
            planner: &planner,
            scope,
            of_domain,
        };
        Ok(shown.expr(&expr).map(|part| part.text))
    });
    text.ok()?
}

struct DefinitionPrinter<'p> {
    catalog: &'p Catalog,
    planner: &'p QueryContext<'p>,
    scope: &'p Scope,
    /// Whether the expression belongs to a domain, whose only column is VALUE.
    of_domain: bool,
}

/// An expression, which may be a constant that has no type yet: then `text` is without quotes.
struct Part {
    text: String,
    ty: SqlType,
}

impl Part {
    fn new(text: String, ty: SqlType) -> Part {
        Part { text, ty }
    }

    fn bool(text: String) -> Part {
        Part::new(text, SqlType::Bool)
    }
}

fn is_integer(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Int16 | SqlType::Int32 | SqlType::Int64)
}

fn is_float(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Float32 | SqlType::Float64)
}

fn is_text(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_))
}

/// The type for which PostgreSQL has an operator: it has none for varchar.
fn with_operators(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Varchar(_) => SqlType::Text,
        SqlType::Char(_) => SqlType::Char(None),
        ty => ty.without_typmod(),
    }
}

/// The types that the operands of a comparison or of arithmetic are converted to.
fn operands(left: &SqlType, right: &SqlType) -> Option<(SqlType, SqlType)> {
    use SqlType::{Date, Float64, Numeric, Text, Timestamp, TimestampTz, Unknown};
    let both = |ty: SqlType| Some((ty.clone(), ty));
    let is_time = |ty: &SqlType| matches!(ty, Date | Timestamp(_) | TimestampTz(_));
    match (left, right) {
        (Unknown, Unknown) => both(Text),
        (Unknown, other) | (other, Unknown) => both(with_operators(other)),
        (l, r) if l.same_base(r) => both(with_operators(l)),
        (l, r) if is_text(l) && is_text(r) => both(Text),
        // There are operators for these pairs.
        (l, r) if is_integer(l) && is_integer(r) || is_float(l) && is_float(r) => {
            Some((l.clone(), r.clone()))
        }
        (l, r) if is_time(l) && is_time(r) => Some((l.without_typmod(), r.without_typmod())),
        (Numeric(_), r) if is_integer(r) => both(Numeric(None)),
        (l, Numeric(_)) if is_integer(l) => both(Numeric(None)),
        (l, r) if is_float(l) && (is_integer(r) || matches!(r, Numeric(_))) => both(Float64),
        (l, r) if is_float(r) && (is_integer(l) || matches!(l, Numeric(_))) => both(Float64),
        _ => None,
    }
}

impl DefinitionPrinter<'_> {
    /// Types of users have their schema: readers take it off where the search path leads there.
    fn type_name(&self, ty: &SqlType) -> String {
        match ty {
            SqlType::Char(None) => "bpchar".to_owned(),
            SqlType::Bit(_) | SqlType::Enum(_) | SqlType::Composite(_) | SqlType::Array(_) => {
                type_sql(self.catalog, &ty.without_typmod())
            }
            ty => ty.base_name(),
        }
    }

    /// The value in another type, as an implicit conversion shows.
    fn converted(&self, part: Part, to: &SqlType) -> String {
        match part.ty == SqlType::Unknown {
            true => format!("{}::{}", quote_literal(&part.text), self.type_name(to)),
            false if part.ty.same_base(to) => part.text,
            false => format!("({})::{}", part.text, self.type_name(to)),
        }
    }

    fn type_of(&self, expr: &Expr) -> Option<SqlType> {
        let typed = query::scalar(self.planner, expr, self.scope, "index expressions");
        typed.ok().map(|typed| typed.ty)
    }

    fn expr(&self, expr: &Expr) -> Option<Part> {
        Some(match expr {
            Expr::Nested(inner) => self.expr(inner)?,
            Expr::Identifier(ident) => {
                let text = if self.of_domain {
                    "VALUE".to_owned()
                } else {
                    quote(&fold(ident))
                };
                Part::new(text, self.type_of(expr)?)
            }
            Expr::CompoundIdentifier(names) => {
                // A column is qualified only where there are several rows, such as OLD and NEW.
                let relation_of =
                    |column: &ScopeColumn| column.relation.as_ref().map(|of| of.name.clone());
                let first = self.scope.columns.first().map(relation_of);
                let is_qualified = self.scope.columns.last().map(relation_of) != first;
                let shown = &names[names.len().checked_sub(1 + usize::from(is_qualified))?..];
                let shown = Vec::from_iter(shown.iter().map(|name| quote(&fold(name))));
                Part::new(shown.join("."), self.type_of(expr)?)
            }
            Expr::Value(value) => self.constant(value, expr)?,
            Expr::UnaryOp { op, expr: inner } => self.unary(op, inner, expr)?,
            Expr::BinaryOp { left, op, right } => self.binary(left, op, right, expr)?,
            Expr::IsNull(inner) => self.test(inner, "IS NULL")?,
            Expr::IsNotNull(inner) => self.test(inner, "IS NOT NULL")?,
            Expr::IsTrue(inner) => self.test(inner, "IS TRUE")?,
            Expr::IsNotTrue(inner) => self.test(inner, "IS NOT TRUE")?,
            Expr::IsFalse(inner) => self.test(inner, "IS FALSE")?,
            Expr::IsNotFalse(inner) => self.test(inner, "IS NOT FALSE")?,
            Expr::Between {
                expr: inner,
                negated: false,
                low,
                high,
            } => {
                let low = self.compared(inner, ">=", low)?;
                let high = self.compared(inner, "<=", high)?;
                Part::bool(format!("({low} AND {high})"))
            }
            Expr::Like {
                negated,
                any: false,
                expr: inner,
                pattern,
                escape_char: None,
            } => self.matched(inner, if *negated { "!~~" } else { "~~" }, pattern)?,
            Expr::ILike {
                negated,
                any: false,
                expr: inner,
                pattern,
                escape_char: None,
            } => self.matched(inner, if *negated { "!~~*" } else { "~~*" }, pattern)?,
            Expr::In {
                expr: inner,
                target: InTarget::List(list),
                negated,
                global: false,
            } => self.in_list(inner, list, *negated)?,
            Expr::Cast {
                kind: CastKind::Cast | CastKind::DoubleColon,
                expr: inner,
                data_type,
                ..
            } => {
                let ty = crate::types::resolve_type(data_type).ok()?;
                // A user's type may have the name of an extension's.
                if ty.element().as_ref().unwrap_or(&ty) == &SqlType::Citext
                    && self.type_of(expr)? != ty
                {
                    return None;
                }
                let inner = self.expr(inner)?;
                let text = match inner.ty == SqlType::Unknown {
                    true => format!(
                        "{}::{}",
                        quote_literal(&inner.text),
                        type_sql(self.catalog, &ty)
                    ),
                    false if inner.ty == ty => inner.text,
                    false => format!("({})::{}", inner.text, type_sql(self.catalog, &ty)),
                };
                Part::new(text, ty)
            }
            Expr::Function(function) => self.call(function, expr)?,
            _ => return None,
        })
    }

    fn constant(&self, value: &ValueWithSpan, expr: &Expr) -> Option<Part> {
        Some(match &value.value {
            Value::SingleQuotedString(text) => Part::new(text.clone(), SqlType::Unknown),
            Value::SingleQuotedByteStringLiteral(bits) => {
                Part::new(format!("'{bits}'::\"bit\""), SqlType::Bit(None))
            }
            Value::Boolean(value) => Part::bool(value.to_string()),
            Value::Number(digits, _) => match self.type_of(expr)? {
                ty @ SqlType::Int32 => Part::new(digits.clone(), ty),
                ty @ SqlType::Int64 => Part::new(format!("'{digits}'::bigint"), ty),
                ty @ SqlType::Numeric(_) if digits.contains('.') && !digits.starts_with('.') => {
                    Part::new(digits.clone(), ty)
                }
                _ => return None,
            },
            _ => return None,
        })
    }

    fn unary(&self, op: &UnaryOperator, inner: &Expr, whole: &Expr) -> Option<Part> {
        match op {
            UnaryOperator::Not => {
                let inner = self.expr(inner)?;
                Some(Part::bool(format!("(NOT {})", inner.text)))
            }
            UnaryOperator::Minus => match inner {
                Expr::Value(_) => {
                    let inner = self.expr(inner)?;
                    let is_plain = !inner.text.starts_with('\'');
                    let text = format!("'-{}'::{}", inner.text, self.type_name(&inner.ty));
                    is_plain.then(|| Part::new(text, inner.ty))
                }
                _ => {
                    let text = format!("(- {})", self.expr(inner)?.text);
                    Some(Part::new(text, self.type_of(whole)?))
                }
            },
            _ => None,
        }
    }

    fn binary(&self, left: &Expr, op: &BinaryOperator, right: &Expr, whole: &Expr) -> Option<Part> {
        let symbol = match op {
            BinaryOperator::And | BinaryOperator::Or => {
                let mut terms = vec![];
                self.terms(left, op, true, &mut terms)?;
                self.terms(right, op, false, &mut terms)?;
                return Some(Part::bool(format!("({})", terms.join(&format!(" {op} ")))));
            }
            BinaryOperator::Eq => "=",
            BinaryOperator::NotEq => "<>",
            BinaryOperator::Lt => "<",
            BinaryOperator::LtEq => "<=",
            BinaryOperator::Gt => ">",
            BinaryOperator::GtEq => ">=",
            BinaryOperator::PGRegexMatch => return self.matched(left, "~", right),
            BinaryOperator::PGRegexIMatch => return self.matched(left, "~*", right),
            BinaryOperator::PGRegexNotMatch => return self.matched(left, "!~", right),
            BinaryOperator::PGRegexNotIMatch => return self.matched(left, "!~*", right),
            BinaryOperator::PGLikeMatch => return self.matched(left, "~~", right),
            BinaryOperator::PGNotLikeMatch => return self.matched(left, "!~~", right),
            BinaryOperator::PGILikeMatch => return self.matched(left, "~~*", right),
            BinaryOperator::PGNotILikeMatch => return self.matched(left, "!~~*", right),
            BinaryOperator::Plus
            | BinaryOperator::Minus
            | BinaryOperator::Multiply
            | BinaryOperator::Divide
            | BinaryOperator::Modulo => {
                let (l, r) = (self.expr(left)?, self.expr(right)?);
                let is_number = |ty: &SqlType| {
                    is_integer(ty) || is_float(ty) || matches!(ty, SqlType::Numeric(_))
                };
                // Dates and intervals have operators for many pairs.
                if !is_number(&l.ty) || !is_number(&r.ty) {
                    return None;
                }
                let (to_left, to_right) = operands(&l.ty, &r.ty)?;
                let text = format!(
                    "({} {op} {})",
                    self.converted(l, &to_left),
                    self.converted(r, &to_right)
                );
                return Some(Part::new(text, self.type_of(whole)?));
            }
            BinaryOperator::StringConcat => {
                let (l, r) = (self.expr(left)?, self.expr(right)?);
                let is_string = |ty: &SqlType| is_text(ty) || *ty == SqlType::Unknown;
                let text = &SqlType::Text;
                return (is_string(&l.ty) && is_string(&r.ty)).then(|| {
                    let sum = format!(
                        "({} || {})",
                        self.converted(l, text),
                        self.converted(r, text)
                    );
                    Part::new(sum, SqlType::Text)
                });
            }
            _ => return None,
        };
        Some(Part::bool(self.compared(left, symbol, right)?))
    }

    /// The terms of `a AND b AND c`. PostgreSQL keeps parentheses around all but the first.
    fn terms(
        &self,
        term: &Expr,
        of: &BinaryOperator,
        is_first: bool,
        terms: &mut Vec<String>,
    ) -> Option<()> {
        match term {
            Expr::Nested(inner) if is_first => self.terms(inner, of, true, terms),
            Expr::BinaryOp { left, op, right } if op == of => {
                self.terms(left, of, is_first, terms)?;
                self.terms(right, of, false, terms)
            }
            _ => {
                terms.push(self.expr(term)?.text);
                Some(())
            }
        }
    }

    fn compared(&self, left: &Expr, symbol: &str, right: &Expr) -> Option<String> {
        let (left, right) = (self.expr(left)?, self.expr(right)?);
        let (to_left, to_right) = operands(&left.ty, &right.ty)?;
        let (left, right) = (
            self.converted(left, &to_left),
            self.converted(right, &to_right),
        );
        Some(format!("({left} {symbol} {right})"))
    }

    /// LIKE and regular expressions.
    fn matched(&self, left: &Expr, symbol: &str, pattern: &Expr) -> Option<Part> {
        let (left, pattern) = (self.expr(left)?, self.expr(pattern)?);
        let to = match &left.ty {
            SqlType::Char(_) => SqlType::Char(None),
            SqlType::Text | SqlType::Varchar(_) => SqlType::Text,
            _ => return None,
        };
        let pattern = self.converted(pattern, &SqlType::Text);
        Some(Part::bool(format!(
            "({} {symbol} {pattern})",
            self.converted(left, &to)
        )))
    }

    fn test(&self, inner: &Expr, words: &str) -> Option<Part> {
        let inner = self.expr(inner)?;
        let is_known = inner.ty != SqlType::Unknown;
        is_known.then(|| Part::bool(format!("({} {words})", inner.text)))
    }

    /// `a IN (1, 2)` is `a = ANY (ARRAY[1, 2])`.
    fn in_list(&self, inner: &Expr, list: &[Expr], negated: bool) -> Option<Part> {
        let symbol = if negated { "<>" } else { "=" };
        if let [only] = list {
            return Some(Part::bool(self.compared(inner, symbol, only)?));
        }
        let inner = self.expr(inner)?;
        let (mut items, ty) = (vec![], inner.ty.without_typmod());
        for item in list {
            let item = self.expr(item)?;
            if item.ty != SqlType::Unknown && !item.ty.same_base(&ty) {
                return None;
            }
            items.push(self.converted(item, &ty));
        }
        let mut array = format!("ARRAY[{}]", items.join(", "));
        let to = with_operators(&ty);
        if !to.same_base(&ty) {
            array = format!("({array})::{}[]", self.type_name(&to));
        }
        let quantifier = if negated { "ALL" } else { "ANY" };
        let inner = self.converted(inner, &to);
        Some(Part::bool(format!(
            "({inner} {symbol} {quantifier} ({array}))"
        )))
    }

    fn call(&self, function: &syntax::ast::sql::Function, whole: &Expr) -> Option<Part> {
        let name = function.name.0.last()?.as_ident().map(fold)?;
        let FunctionArguments::List(list) = &function.args else {
            return None;
        };
        let is_plain = function.over.is_none()
            && function.filter.is_none()
            && function.within_group.is_empty()
            && list.clauses.is_empty()
            && list.duplicate_treatment.is_none();
        let mut args = vec![];
        for arg in &list.args {
            let FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) = arg else {
                return None;
            };
            args.push(self.expr(arg)?);
        }
        let ty = self.type_of(whole)?;
        if !is_plain {
            return None;
        }
        if name == "coalesce" {
            let known = args.iter().map(|arg| &arg.ty);
            let mut known = known.filter(|ty| **ty != SqlType::Unknown);
            let first = known.next()?.without_typmod();
            if !known.all(|ty| ty.same_base(&first)) {
                return None;
            }
            let args: Vec<String> = args
                .into_iter()
                .map(|a| self.converted(a, &first))
                .collect();
            return Some(Part::new(format!("COALESCE({})", args.join(", ")), ty));
        }
        let types: Vec<SqlType> = args.iter().map(|arg| arg.ty.clone()).collect();
        let wanted = func::argument_types(&name, &types)?;
        let args = args.into_iter().zip(&wanted);
        let args = args.map(|(arg, wanted)| match wanted {
            SqlType::Any | SqlType::AnyElement | SqlType::AnyArray
                if arg.ty != SqlType::Unknown =>
            {
                arg.text
            }
            wanted => self.converted(arg, wanted),
        });
        let args: Vec<String> = args.collect();
        Some(Part::new(
            format!("{}({})", quote(&name), args.join(", ")),
            ty,
        ))
    }
}
