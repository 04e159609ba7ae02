//! Syntax of PostgreSQL and Materialize that is not supported and that the parser does not read:
//! its syntax error becomes 0A000.

use crate::error::unsupported_feature;
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// The words that a statement begins with, words that it has, and what is not supported. A `_`
/// stands for any token.
const MISSING: &[(&str, &str, &str)] = &[
    ("CREATE", "PARTITION OF", "a partitioned table"),
    ("CREATE", ") PARTITION BY", "a partitioned table"),
    ("CREATE", ") INHERITS (", "INHERITS"),
    ("CREATE", "TABLE _ OF", "a table of a composite type"),
    ("CREATE", "TABLE _ . _ OF", "a table of a composite type"),
    ("CREATE", "EXISTS _ OF", "a table of a composite type"),
    ("CREATE", "WITH ( OIDS", "a table with OIDs"),
    ("CREATE", "TRUSTED LANGUAGE", "CREATE LANGUAGE"),
    ("CREATE", "PROCEDURAL LANGUAGE", "CREATE LANGUAGE"),
    ("CREATE", "TRANSFORM FOR", "CREATE TRANSFORM"),
    ("", "USER MAPPING", "a user mapping"),
    ("ALTER", "SET LOGGED", "ALTER SEQUENCE ... SET LOGGED"),
    ("ALTER", "SET UNLOGGED", "ALTER SEQUENCE ... SET UNLOGGED"),
    ("MERGE", "OVERRIDING _ VALUE", "OVERRIDING in MERGE"),
    ("", "( TOAST .", "a storage parameter of TOAST"),
    ("", "TABLESAMPLE", "TABLESAMPLE"),
    ("CREATE", "( SIGLEN", "a parameter of an operator class"),
    ("", "COLLATION FOR (", "COLLATION FOR"),
    ("", "FOR READ ONLY", "FOR READ ONLY"),
    ("CREATE", "REFRESH EVERY", "REFRESH EVERY"),
    ("CREATE", "ASSERT NOT NULL", "ASSERT NOT NULL"),
    ("CREATE", "CLUSTER REPLICA", "CREATE CLUSTER REPLICA"),
    ("CREATE", "TO SQL SERVER", "a connection to SQL Server"),
    ("", "INPUT GROUP SIZE", "a hint on the size of groups"),
    ("", "IS DOCUMENT", "type xml"),
    ("", "IS NOT DOCUMENT", "type xml"),
    ("", "XMLELEMENT (", "type xml"),
    ("", "XMLEXISTS (", "type xml"),
    ("", "XMLPI (", "type xml"),
    ("", "XMLROOT (", "type xml"),
    ("", "XMLSERIALIZE (", "type xml"),
];

/// The error of a statement that could not be parsed.
pub(super) fn not_supported(statement: &[TokenWithSpan], error: SqlError) -> SqlError {
    if error.sqlstate != SqlState::SYNTAX_ERROR {
        return error;
    }
    let words: Vec<String> = statement.iter().map(|t| word(&t.token)).collect();
    let found = MISSING.iter().find(|(first, wanted, _)| {
        let wanted: Vec<&str> = wanted.split(' ').collect();
        let fits = |found: &[String]| found.iter().zip(&wanted).all(|(f, w)| *w == "_" || f == w);
        (first.is_empty() || words.first().is_some_and(|word| word == first))
            && words.windows(wanted.len()).any(fits)
    });
    match found {
        Some((.., what)) => unsupported_feature(what),
        None if has_element_target(&words) => {
            unsupported_feature("INSERT into an element of a column")
                .with_hint("Give the whole column a value.")
        }
        None if statement.windows(2).any(is_image_operator) => {
            unsupported_feature("a comparison of the stored forms of rows")
                .with_hint("Use the plain operator, or compare the rows as text.")
        }
        None => error,
    }
}

fn word(token: &Token) -> String {
    match token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_uppercase(),
        Token::LParen | Token::RParen | Token::LBracket | Token::Period => token.to_string(),
        _ => String::new(),
    }
}

/// `*=`, `*<` and the like, which are two tokens for sqlparser.
fn is_image_operator(pair: &[TokenWithSpan]) -> bool {
    use Token::{Eq, Gt, GtEq, Lt, LtEq, Neq};
    pair[0].token == Token::Mul
        && pair[0].span.end == pair[1].span.start
        && matches!(pair[1].token, Eq | Neq | Lt | LtEq | Gt | GtEq)
}

/// `INSERT INTO t (a[1])`
fn has_element_target(words: &[String]) -> bool {
    let words = words.iter().map(String::as_str);
    let mut target = words.skip_while(|word| *word != "INSERT");
    let opens = target.find(|word| matches!(*word, "(" | "VALUES" | "SELECT")) == Some("(");
    opens && target.find(|word| matches!(*word, "[" | "(" | ")" | "SELECT")) == Some("[")
}

/// Whether a statement that is not supported goes on after its semicolon: the body of a rule or a
/// procedure has some.
pub(super) fn continues(statement: &[TokenWithSpan]) -> bool {
    let count = |wanted: Token| statement.iter().filter(|t| t.token == wanted).count();
    count(Token::LParen) > count(Token::RParen)
        || statement.iter().any(|t| super::is_word(t, "atomic"))
}
