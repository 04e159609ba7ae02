//! The order of the rows of `\live`. Changes arrive in no order, so the shell sorts by the terms of the
//! query's ORDER BY, and then by all columns.

use crate::command::{outer_tokens, unquoted};
use crate::connection::{Column, Row};
use crate::error::{Error, Result};
use repr::format::parse_datum;
use repr::{Datum, FormatCtx, RowArena, SqlType};
use syntax::scan::{Kind, Token, Tokens};

#[derive(Default)]
pub struct RowOrder {
    terms: Vec<Term>,
    /// How many of the terms the query has asked for.
    requested: usize,
}

struct Term {
    column: usize,
    /// `None` for types that users have defined.
    ty: Option<SqlType>,
    is_descending: bool,
    nulls_first: bool,
}

impl RowOrder {
    pub fn new(query: &str, columns: &[Column]) -> Result<RowOrder> {
        let mut tokens = outer_tokens(query).skip_while(|token| !token.is("order"));
        let clause = tokens.by_ref().skip(2);
        let clause = clause.take_while(|token| !token.is_any(&["limit", "offset", "fetch", "for"]));
        let clause: Vec<Token<'_>> = clause.collect();
        let terms = clause
            .split(|token| token.is(","))
            .filter(|t| !t.is_empty());
        let terms = terms.map(|term| Term::parse(query, term, columns).ok_or_else(unsupported));
        let mut terms = terms.collect::<Result<Vec<Term>>>()?;
        let requested = terms.len();
        terms.extend((0..columns.len()).map(|column| Term::ascending(column, columns)));
        Ok(RowOrder { terms, requested })
    }

    /// Bytes that sort as the rows do.
    pub fn key(&self, row: &Row) -> Result<Vec<u8>> {
        let (mut key, arena, context) = (vec![], RowArena::new(), FormatCtx::default());
        for (index, term) in self.terms.iter().enumerate() {
            let value = row.get(term.column).and_then(Option::as_deref);
            key.push(u8::from(value.is_none() != term.nulls_first));
            let Some(text) = value else { continue };
            let parse = |ty| parse_datum(ty, text, &context, &arena).ok();
            let datum = match term.ty.as_ref().and_then(parse) {
                Some(datum) => datum,
                None if index < self.requested => return Err(unsupported()),
                None => Datum::String(text),
            };
            let start = key.len();
            sort_key::push(datum, &mut key);
            if term.is_descending {
                // No encoding is a prefix of another, so this reverses their order.
                key[start..].iter_mut().for_each(|byte| *byte = !*byte);
            }
        }
        Ok(key)
    }
}

impl Term {
    fn ascending(column: usize, columns: &[Column]) -> Term {
        Term {
            column,
            ty: SqlType::from_oid(columns[column].type_oid, -1),
            is_descending: false,
            nulls_first: false,
        }
    }

    /// `expression [ASC | DESC] [NULLS {FIRST | LAST}]`
    fn parse(query: &str, tokens: &[Token<'_>], columns: &[Column]) -> Option<Term> {
        let options = tokens
            .iter()
            .position(|t| t.is_any(&["asc", "desc", "nulls"]));
        let (expression, rest) = tokens.split_at(options.unwrap_or(tokens.len()));
        let named = |name| {
            let name = unquoted(name)?;
            let mut named = (0..columns.len()).filter(|index| columns[*index].name == name);
            named.next().filter(|_| named.next().is_none())
        };
        let column = match (expression, select_list(query)) {
            ([number], _) if number.kind == Kind::Number => {
                number.text.parse::<usize>().ok()?.checked_sub(1)
            }
            ([name], _) if named(name).is_some() => named(name),
            ([_, dot, name], None) if dot.is(".") => named(name),
            (_, items) => {
                let wanted = words(query, expression);
                items?.iter().position(|item| *item == wanted)
            }
        };
        let column = column.filter(|column| *column < columns.len())?;
        let has = |word| rest.iter().any(|token| token.is(word));
        Some(Term {
            is_descending: has("desc"),
            nulls_first: has("first") || has("desc") && !has("last"),
            ..Term::ascending(column, columns)
        })
    }
}

/// The expressions of the outermost SELECT, without `AS name`. `None` if a star hides their positions.
fn select_list(query: &str) -> Option<Vec<Vec<String>>> {
    let tokens = outer_tokens(query).skip_while(|token| !token.is("select"));
    let tokens = tokens.skip_while(|token| token.is_any(&["select", "distinct", "all"]));
    let list: Vec<Token<'_>> = tokens.take_while(|token| !token.is("from")).collect();
    let items = list.split(|token| token.is(",")).map(|item| match item {
        [.., last] if last.is("*") => None,
        [expression @ .., keyword, _] if keyword.is("as") => Some(words(query, expression)),
        expression => Some(words(query, expression)),
    });
    items.collect()
}

/// All tokens from the first of these to the last, with names in lower case.
fn words(query: &str, outer: &[Token<'_>]) -> Vec<String> {
    let (Some(first), Some(last)) = (outer.first(), outer.last()) else {
        return vec![];
    };
    let word = |token: Token<'_>| match token.kind {
        Kind::Word => token.text.to_ascii_lowercase(),
        _ => token.text.to_owned(),
    };
    Tokens::new(&query[first.start..last.end()])
        .map(word)
        .collect()
}

fn unsupported() -> Error {
    let text = r"\live sorts only by columns of the result that have a built-in type: select each term of ORDER BY";
    Error::Input(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted(query: &str) -> Result<String> {
        let column = |name: &str, type_oid| Column {
            name: name.to_owned(),
            type_oid,
        };
        let columns = [column("n", 1700), column("T", 25), column("mood", 99_999)];
        let order = RowOrder::new(query, &columns)?;
        let mut keyed = vec![];
        for (n, t) in [(Some("10"), "a"), (None, "ab"), (Some("9.5"), "b")] {
            let row = [n, Some(t), Some("sad")].map(|value| value.map(str::to_owned));
            keyed.push((order.key(&row.to_vec())?, t));
        }
        keyed.sort();
        Ok(keyed.iter().map(|(_, t)| *t).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn rows_follow_the_outermost_order_by() {
        for (query, expected) in [
            ("v", "b a ab"),
            (
                "select count(*), max(t) as t, 1 from v order by MAX( t )",
                "a ab b",
            ),
            ("select a.n, b.n as t, 1 from a, b order by b.n", "a ab b"),
            ("select * from (select * from v order by 2) s", "b a ab"),
            ("select * from v order by v.N desc limit 3", "ab a b"),
            ("select * from v order by 1 desc nulls last, 2", "a b ab"),
            ("select * from v order by \"T\" desc", "b ab a"),
        ] {
            assert_eq!(sorted(query).unwrap(), expected, "{query}");
        }
    }

    #[test]
    fn an_order_that_the_shell_cannot_follow_is_refused() {
        for term in ["n + 1", "n(1)", "other", "t", "0", "4", "mood"] {
            assert!(
                sorted(&format!("table v order by {term}")).is_err(),
                "{term}"
            );
        }
    }
}
