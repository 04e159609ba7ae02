//! Parses `INSERT ... VALUES` with many rows of literals without making a tree of them.
//!
//! Tokens and nodes for each value would take several times as long as storing the rows. So the lexer of
//! `scan` finds the literals, and the parser reads the text as if all rows but the first were white space.
//!
//! ```text
//! text        INSERT INTO t VALUES (1, 'a'), (2, NULL), (3, 'c') RETURNING id
//! sqlparser   INSERT INTO t VALUES (1, 'a')                      RETURNING id
//! recorded    behind INSERT: LiteralRows (1, 'a'), (2, NULL), (3, 'c')
//! ```
//!
//! Whatever is unusual, errors included, is left to the ordinary parser.

use super::{Parsed, parse, parse_without};
use crate::ast::Statement;
use crate::ast::clauses::Clause;
use crate::ast::literal_rows::{Cell, LiteralRows};
use crate::ast::sql::{Insert, SetExpr};
use crate::scan::{Kind, Token, Tokens};
use repr::{SqlError, SqlType};
use std::ops::Range;

/// Fewer rows are not worth a second lexer.
const ROWS_MIN: usize = 8;

/// The types to which drivers cast their strings.
static CASTS: [(&str, SqlType); 8] = [
    ("timestamptz", SqlType::TimestampTz(None)),
    ("timestamp", SqlType::Timestamp(None)),
    ("date", SqlType::Date),
    ("uuid", SqlType::Uuid),
    ("jsonb", SqlType::Jsonb),
    ("numeric", SqlType::Numeric(None)),
    ("bytea", SqlType::Bytea),
    ("text", SqlType::Text),
];

/// As [`parse`], but the tree of an INSERT may have only the first of its rows. So a statement must not be
/// printed, nor planned without its clauses.
pub fn parse_for_planning(sql: &str) -> Result<Vec<Parsed>, SqlError> {
    match with_literal_rows(sql) {
        Some(parsed) => Ok(parsed),
        None => parse(sql),
    }
}

/// The statement of these rows, with all of them in its tree.
pub fn whole_insert(rows: &LiteralRows) -> Result<Insert, SqlError> {
    let first = parse(rows.text())?.swap_remove(0).statement;
    let Statement::Insert(insert) = &*first else {
        unreachable!("the text begins with an INSERT");
    };
    Ok((**insert).clone())
}

fn with_literal_rows(sql: &str) -> Option<Vec<Parsed>> {
    let (rows, later_rows) = scan(sql)?;
    let mut parsed = parse_without(sql, later_rows.clone()).ok()?;
    let first = parsed.first_mut()?;
    let Statement::Insert(insert) = &*first.statement else {
        return None;
    };
    let query = insert.source.as_deref()?;
    let is_plain = matches!(&*query.body, SetExpr::Values(values) if values.rows.len() == 1)
        && query.with.is_none()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none()
        && query.locks.is_empty();
    if !is_plain {
        return None;
    }
    first.span.end = first.span.end.max(later_rows.end);
    sql[first.span.clone()].clone_into(&mut first.text);
    let rows = Clause::LiteralRows(Box::new(rows));
    first.clauses.record(insert.insert_token.0.span.end, rows);
    Some(parsed)
}

/// The rows of the text's first statement, and the bytes of all but the first of them.
fn scan(sql: &str) -> Option<(LiteralRows, Range<usize>)> {
    let mut tokens = Tokens::new(sql);
    if !tokens.next()?.is("insert") {
        return None;
    }
    // VALUES may also stand in a query, but only behind one of these words.
    let begins_source =
        |token: &Token<'_>| token.is_any(&["values", "select", "with", "table", ";"]);
    let mut depth = 0_i32;
    let source = tokens.find(|token| {
        depth += i32::from(token.text == "(") - i32::from(token.text == ")");
        begins_source(token)
    })?;
    if !source.is("values") || depth != 0 {
        return None;
    }
    let mut cells = vec![];
    let start = row(&mut tokens, &mut cells)?;
    let (width, mut end, mut height) = (cells.len(), start, 1);
    while tokens.next().is_some_and(|token| token.text == ",") {
        plan::budget::checkpoint();
        (end, height) = (row(&mut tokens, &mut cells)?, height + 1);
        if cells.len() != height * width {
            return None;
        }
    }
    (height >= ROWS_MIN).then(|| (LiteralRows::new(sql, width, cells), start..end))
}

/// Appends the literals of one row, and returns the byte behind it.
fn row(tokens: &mut Tokens<'_>, cells: &mut Vec<Cell>) -> Option<usize> {
    if tokens.next()?.text != "(" {
        return None;
    }
    loop {
        let mut cell = cell(&tokens.next()?)?;
        let mut next = tokens.next()?;
        if let (Cell::String { cast, .. }, ":") = (&mut cell, next.text) {
            tokens
                .next()
                .filter(|t| t.text == ":" && t.space.is_empty())?;
            let name = tokens.next()?;
            *cast = Some(&CASTS.iter().find(|(known, _)| name.is(known))?.1);
            next = tokens.next()?;
        }
        cells.push(cell);
        match next.text {
            "," => {}
            ")" => return Some(next.end()),
            _ => return None,
        }
    }
}

fn cell(token: &Token<'_>) -> Option<Cell> {
    Some(match token.kind {
        Kind::Number if is_decimal(token.text) => Cell::Number(token.start..token.end()),
        // A string without its closing quote ends the text, so no parenthesis follows it.
        Kind::String => Cell::String {
            has_quotes: token.text.get(1..token.text.len() - 1)?.contains('\''),
            bytes: token.start + 1..token.end() - 1,
            cast: None,
        },
        Kind::Word if token.is("null") => Cell::Null,
        Kind::Word if token.is("true") => Cell::Bool(true),
        Kind::Word if token.is("false") => Cell::Bool(false),
        Kind::Word if token.is("default") => Cell::Default,
        _ => return None,
    })
}

/// Whether the text is digits, perhaps with a sign, a fraction and an exponent.
fn is_decimal(text: &str) -> bool {
    let behind_digits = |bytes| {
        let mut rest: &[u8] = bytes;
        while let [b'0'..=b'9', later @ ..] = rest {
            rest = later;
        }
        (rest.len() < bytes.len()).then_some(rest)
    };
    let mut rest = behind_digits(text.strip_prefix('-').unwrap_or(text).as_bytes());
    if let Some([b'.', fraction @ ..]) = rest {
        rest = behind_digits(fraction);
    }
    if let Some([b'e' | b'E', b'+' | b'-', exponent @ ..] | [b'e' | b'E', exponent @ ..]) = rest {
        rest = behind_digits(exponent);
    }
    rest.is_some_and(<[u8]>::is_empty)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ast::literal_rows::Literal;

    fn insert(row: &str, tail: &str) -> String {
        let rows = [row; ROWS_MIN].join(",\n");
        format!("insert into t (a, \"é\") values {rows}{tail}")
    }

    #[test]
    fn rows_of_literals_stay_out_of_the_tree() {
        let row = "(-1.5e3, /* , */ 'ü''s'::text, NULL, true, default)";
        let sql = insert(row, " returning a; select 2");
        let (parsed, whole) = (with_literal_rows(&sql).unwrap(), parse(&sql).unwrap());
        assert_eq!(parsed[1], whole[1]);
        assert_eq!(parsed[0].text, whole[0].text);
        let Statement::Insert(short) = &*parsed[0].statement else {
            panic!("{parsed:?}");
        };
        let rows = parsed[0].clauses.literal_rows(short).unwrap();
        let last = Vec::from_iter((0..rows.width()).map(|c| rows.get(ROWS_MIN - 1, c)));
        let text = Literal::String("ü's".into(), Some(&SqlType::Text));
        let words = [Literal::Null, Literal::Bool(true), Literal::Default];
        assert_eq!(last[..2], [Literal::Number("-1.5e3"), text]);
        assert_eq!(last[2..], words);
        let tree = whole_insert(rows).unwrap();
        assert_eq!(
            format!("{:?}", short.returning),
            format!("{:?}", tree.returning)
        );

        let sql = insert("(1)", " ;");
        let [short, whole] = [with_literal_rows(&sql).unwrap(), parse(&sql).unwrap()];
        assert_eq!(
            (&short[0].span, &short[0].text),
            (&whole[0].span, &whole[0].text)
        );
    }

    #[test]
    fn anything_else_is_left_to_the_parser() {
        let rows = [
            "(1 + 1)",
            "($1)",
            "(1x)",
            "(1_0)",
            "('a'\n'b')",
            "(E'a')",
            "('a'::mood)",
            "()",
        ];
        let tails = [
            ", (1, 2)",
            ", (f())",
            ", ('a",
            " limit 1",
            " union select 1",
            " x y",
            " /*",
        ];
        let texts = rows.map(|row| insert(row, "")).into_iter();
        let texts = texts.chain(tails.map(|tail| insert("(1)", tail)));
        let query = insert("(1)", ") v").replace("values", "select * from (values");
        for sql in texts.chain([query]) {
            assert!(with_literal_rows(&sql).is_none(), "{sql}");
        }
    }
}
