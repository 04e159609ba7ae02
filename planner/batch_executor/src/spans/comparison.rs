//! The values that a condition allows one part of a key.

use super::values::ValueSet;
use crate::expressions::{as_call, is_constant, peeled, reads_only};
use fault_injection::Bug;
use plan::scalar::ScalarExpr;
use plan::scalar::eval::EvalCtx;
use plan::scalar::widening::Widening;
use repr::{ColumnType, Datum, RowArena, SqlType};

/// The values of the first columns that conditions read, when an index is searched for each row of
/// a join's other input.
#[derive(Clone, Copy)]
pub(crate) struct OuterRow<'a>(Option<(&'a [Datum<'a>], &'a EvalCtx)>);

impl<'a> OuterRow<'a> {
    pub const NONE: OuterRow<'static> = OuterRow(None);

    pub fn new(values: &'a [Datum<'a>], ctx: &'a EvalCtx) -> OuterRow<'a> {
        OuterRow(Some((values, ctx)))
    }

    /// The value of an expression that does not read the indexed relation. An expression that fails
    /// has none: the rows that need it raise its error.
    fn value(self, e: &'a ScalarExpr, arena: &'a RowArena) -> Option<Datum<'a>> {
        e.as_literal().or_else(|| {
            let (values, ctx) = self.0?;
            let is_known = reads_only(e, &|column| column < values.len()) && !is_constant(e);
            is_known.then(|| e.eval(ctx, values, arena).ok())?
        })
    }
}

/// The values that a part has in the rows that satisfy a condition.
pub(super) struct AllowedValues<'a> {
    pub values: ValueSet<'a>,
    /// Whether the condition also holds for each of the values.
    pub is_exact: bool,
}

fn exactly(values: ValueSet<'_>) -> Option<AllowedValues<'_>> {
    Some(AllowedValues {
        values,
        is_exact: true,
    })
}

fn at_most(values: ValueSet<'_>) -> Option<AllowedValues<'_>> {
    Some(AllowedValues {
        values,
        is_exact: false,
    })
}

fn any_of<'a>(each: impl Iterator<Item = Option<AllowedValues<'a>>>) -> Option<AllowedValues<'a>> {
    let each: Vec<AllowedValues<'a>> = each.collect::<Option<_>>()?;
    Some(AllowedValues {
        is_exact: each.iter().all(|of| of.is_exact),
        values: ValueSet::union(each.into_iter().map(|of| of.values)),
    })
}

/// One expression of a key.
pub(super) struct KeyPart<'k> {
    expr: &'k ScalarExpr,
    ty: SqlType,
}

impl<'k> KeyPart<'k> {
    pub fn new(expr: &'k ScalarExpr, types: &[ColumnType]) -> KeyPart<'k> {
        let ty = expr.typ(types).ty;
        KeyPart { expr, ty }
    }

    fn is(&self, e: &ScalarExpr) -> bool {
        peeled(e) == self.expr
    }

    /// `None` if the condition is not about this part alone.
    pub fn values<'a>(
        &self,
        condition: &'a ScalarExpr,
        outer: OuterRow<'a>,
        arena: &'a RowArena,
    ) -> Option<AllowedValues<'a>> {
        if self.is(condition) {
            return exactly(ValueSet::point(Datum::TRUE));
        }
        if matches!(condition.as_literal(), Some(value) if value != Datum::TRUE) {
            return exactly(ValueSet::default());
        }
        let ScalarExpr::Call { func, args, .. } = condition else {
            return None;
        };
        let of = |condition| self.values(condition, outer, arena);
        match (func.name(), &args[..]) {
            ("or", arms) => any_of(arms.iter().map(of)),
            ("and", args) => {
                let each: Vec<_> = args.iter().map(of).collect::<Option<_>>()?;
                each.into_iter().reduce(|l, r| AllowedValues {
                    values: l.values.intersect(&r.values),
                    is_exact: l.is_exact && r.is_exact,
                })
            }
            (name, [arg]) => self.tested(name, arg),
            (name, [left, right]) => match outer.value(right, arena) {
                Some(value) => self.compared(name, left, value, arena),
                None => {
                    let value = outer.value(left, arena)?;
                    self.compared(func.commuted()?.name(), right, value, arena)
                }
            },
            _ => None,
        }
    }

    fn tested<'a>(&self, name: &str, arg: &ScalarExpr) -> Option<AllowedValues<'a>> {
        let name = match (name, as_call(arg)) {
            ("not", Some(("is_null", [arg]))) => return self.tested("is_not_null", arg),
            ("is_null" | "is_not_null", _) if self.trims(arg) => name,
            _ => self.is(arg).then_some(name)?,
        };
        exactly(match name {
            "is_null" => ValueSet::point(Datum::Null),
            "is_not_null" => ValueSet::not_null(),
            "is_true" => ValueSet::point(Datum::TRUE),
            "not" | "is_false" => ValueSet::point(Datum::FALSE),
            _ => return None,
        })
    }

    /// Whether this part is the `char(n)` expression without its trailing blanks.
    fn trims(&self, e: &ScalarExpr) -> bool {
        matches!(as_call(self.expr), Some(("key_canonical", [of])) if peeled(of) == peeled(e))
    }

    /// For `name(side, value)`.
    fn compared<'a>(
        &self,
        name: &str,
        side: &ScalarExpr,
        value: Datum<'a>,
        arena: &'a RowArena,
    ) -> Option<AllowedValues<'a>> {
        if let Some(name) = name.strip_prefix("any_") {
            // An empty list tells nothing about which expression is compared.
            self.compared(name, side, Datum::Null, arena)?;
            let Datum::Array(list) = value else {
                return exactly(ValueSet::default());
            };
            let each = list.iter();
            return any_of(each.map(|value| self.compared(name, side, value, arena)));
        }
        if let Some(name) = name.strip_prefix("bpchar") {
            return self.compared_trimmed(name, side, value, arena);
        }
        if !self.is(side) {
            return self.compared_widened(name, side, value, arena);
        }
        let is_text = matches!(
            self.ty,
            SqlType::Text | SqlType::Varchar(_) | SqlType::Name | SqlType::Char(_)
        );
        match (name, value) {
            ("is_not_distinct_from", value) => exactly(ValueSet::point(value)),
            ("textlike", Datum::String(pattern)) if is_text => at_most(like(pattern, arena)?),
            ("starts_with", Datum::String(prefix)) if is_text => {
                at_most(starting_with(prefix, arena))
            }
            // psql looks for names with such patterns.
            ("regex_match", Datum::String(pattern)) if is_text => at_most(regex(pattern, arena)?),
            (name, value) => exactly(comparison(name, value)?),
        }
    }

    /// Drivers often send values in a wider type than the column's, and the plan, which cannot know
    /// that they fit, widens the column. The cast back may round, so its result is included.
    fn compared_widened<'a>(
        &self,
        name: &str,
        side: &ScalarExpr,
        value: Datum<'a>,
        arena: &'a RowArena,
    ) -> Option<AllowedValues<'a>> {
        let ScalarExpr::Call { func, args, ty } = peeled(side) else {
            return None;
        };
        // The second argument of another function, such as `= ALL`, may have another type.
        let is_comparison = ["eq", "ne", "lt", "le", "gt", "ge"].contains(&name);
        let widening = Widening::of(*func).filter(|_| is_comparison && self.is(&args[0]))?;
        let value = vec![ScalarExpr::literal(value, ty.clone())];
        let narrowed = ScalarExpr::call(widening.inverse(), value, widening.from.clone());
        let temporary = RowArena::new();
        let narrowed = narrowed.eval(&EvalCtx::default(), &[], &temporary);
        let narrowed = narrowed.map(|value| arena.copy_datum(value));
        match (name, narrowed) {
            (_, Ok(value)) if Widening::of_integers(*func).is_some() => {
                exactly(comparison(name, value)?)
            }
            ("eq", Ok(value)) => at_most(comparison("eq", value)?),
            ("lt" | "le", Ok(value)) => at_most(comparison("le", value)?),
            ("gt" | "ge", Ok(value)) => at_most(comparison("ge", value)?),
            ("eq", Err(_)) if Widening::of_integers(*func).is_some() => {
                at_most(ValueSet::default())
            }
            _ => None,
        }
    }

    /// Comparisons of `char(n)` ignore trailing blanks, but only the keys of arrangements lack them.
    fn compared_trimmed<'a>(
        &self,
        name: &str,
        side: &ScalarExpr,
        value: Datum<'a>,
        arena: &'a RowArena,
    ) -> Option<AllowedValues<'a>> {
        let is_trimmed = self.trims(side);
        let Datum::String(text) = value else {
            return (is_trimmed || self.is(side)).then(|| exactly(comparison(name, value)?))?;
        };
        let text = text.trim_end_matches(' ');
        if is_trimmed || self.is(side) && Bug::SpansIgnorePadding.is_active() {
            return exactly(comparison(name, Datum::String(text))?);
        }
        if !self.is(side) {
            return None;
        }
        let string = |text: String| Datum::String(arena.push_string(text));
        // The text with any number of blanks is less than this.
        let below_end = || ValueSet::below(string(format!("{text}!")), false);
        let from_text = ValueSet::above(Datum::String(text), true);
        at_most(match (name, &self.ty) {
            ("eq", SqlType::Char(Some(length))) => {
                let missing = (*length as usize).saturating_sub(text.chars().count());
                ValueSet::point(string(text.to_owned() + &" ".repeat(missing)))
            }
            ("eq", _) => from_text.intersect(&below_end()),
            ("gt" | "ge", _) => from_text,
            // With its blanks, a prefix of the text would sort after a control character.
            ("lt" | "le", _) if !text.contains(|c| c < ' ') => below_end(),
            _ => return None,
        })
    }
}

/// The values for which `name(value, with)` is true.
fn comparison<'a>(name: &str, with: Datum<'a>) -> Option<ValueSet<'a>> {
    let values = match name {
        "eq" => ValueSet::point(with),
        "ne" => ValueSet::union([ValueSet::below(with, false), ValueSet::above(with, false)]),
        "lt" | "le" => ValueSet::below(with, name == "le"),
        "gt" | "ge" => ValueSet::above(with, name == "ge"),
        _ => return None,
    };
    Some(if with.is_null() {
        ValueSet::default()
    } else {
        values
    })
}

fn starting_with<'a>(prefix: &str, arena: &'a RowArena) -> ValueSet<'a> {
    let string = |text: String| Datum::String(arena.push_string(text));
    let from = ValueSet::above(string(prefix.to_owned()), true);
    let mut end = prefix.to_owned();
    while let Some(last) = end.pop() {
        if let Some(next) = (last..=char::MAX).nth(1) {
            end.push(next);
            return from.intersect(&ValueSet::below(string(end), false));
        }
    }
    from
}

/// The texts that begin as a pattern of LIKE does, up to its first wildcard.
fn like<'a>(pattern: &str, arena: &'a RowArena) -> Option<ValueSet<'a>> {
    let (mut prefix, mut chars) = (String::new(), pattern.chars());
    while let Some(next) = chars.next() {
        match next {
            '%' | '_' => return (!prefix.is_empty()).then(|| starting_with(&prefix, arena)),
            '\\' => prefix.push(chars.next()?),
            plain => prefix.push(plain),
        }
    }
    Some(ValueSet::point(Datum::String(arena.push_string(prefix))))
}

/// The texts that a regular expression matches, if it is plain text after `^`.
fn regex<'a>(pattern: &'a str, arena: &'a RowArena) -> Option<ValueSet<'a>> {
    let is_plain = |text: &str| {
        let mut chars = text.chars();
        chars.all(|c| c.is_alphanumeric() || matches!(c, '_' | ' '))
    };
    let rest = pattern.strip_prefix('^')?;
    let Some(text) = rest.strip_suffix('$') else {
        return (is_plain(rest) && !rest.is_empty()).then(|| starting_with(rest, arena));
    };
    let in_parentheses = text.strip_prefix('(').and_then(|t| t.strip_suffix(')'));
    let text = in_parentheses.unwrap_or(text);
    is_plain(text).then(|| ValueSet::point(Datum::String(text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contains(values: &ValueSet<'_>, text: &str) -> bool {
        let point = ValueSet::point(Datum::String(text));
        !point.intersect(values).is_empty()
    }

    #[test]
    fn only_plain_text_after_an_anchor_narrows_a_regular_expression() {
        let arena = RowArena::new();
        for pattern in ["^t1$", "^(t1)$"] {
            let only = ValueSet::point(Datum::String("t1"));
            assert_eq!(regex(pattern, &arena), Some(only));
        }
        assert_eq!(regex("^t1", &arena), Some(starting_with("t1", &arena)));
        for pattern in [
            "t1", "^t1*", "^t.$", "^(a|b)$", "^(t1$", "^t1\\$", "^a|b", "(?i)^t1$",
        ] {
            assert_eq!(regex(pattern, &arena), None, "{pattern}");
        }
    }

    #[test]
    fn a_pattern_of_like_narrows_up_to_its_first_wildcard() {
        let arena = RowArena::new();
        let values = like("a\\%b_c", &arena).unwrap();
        assert!(contains(&values, "a%bxc") && contains(&values, "a%b\u{10ffff}c"));
        assert!(!contains(&values, "a%c") && !contains(&values, "a%a"));
        let values = like("a\u{10ffff}%", &arena).unwrap();
        assert!(contains(&values, "a\u{10ffff}z") && !contains(&values, "b"));
        let values = like("\u{d7ff}%", &arena).unwrap();
        assert!(contains(&values, "\u{d7ff}z") && !contains(&values, "\u{e000}"));
        assert_eq!(like("%a", &arena), None);
        assert_eq!(like("a\\", &arena), None);
    }
}
