//! The syntax of backslash commands.

use crate::error::{Error, Result};
use std::path::PathBuf;
use syntax::scan::{Kind, Token, Tokens};

pub const HELP: &str = r"SQL statements end with a semicolon. Ctrl-C cancels one, and Tab completes names.

  \d [NAME]                 describe a relation, or list all
  \dt, \dv, \dm [PATTERN]   list tables, views, materialized views; * matches any text
  \live QUERY               show the result of a query, and keep it current until Ctrl-C
  \copy TABLE from FILE     COPY with a file of this machine; also TABLE or (QUERY) to FILE
  \l, \c DATABASE           list the databases; connect to one
  \x [on|off]               print each column on a line of its own
  \timing [on|off]          print the time of each statement
  \q                        quit
";

/// The commands that completion offers.
pub const NAMES: [&str; 11] = [
    "c", "copy", "d", "dm", "dt", "dv", "l", "live", "q", "timing", "x",
];

#[derive(Debug, PartialEq, Eq)]
pub enum Command<'a> {
    Help,
    Quit,
    Describe(&'a str),
    /// The relations of these values of `pg_class.relkind` that match a pattern.
    List(&'static str, &'a str),
    Databases,
    Live(&'a str),
    Copy(ClientCopy),
    Connect(String),
    /// `None` toggles.
    Expanded(Option<bool>),
    Timing(Option<bool>),
    /// pg_dump brackets its output with these two, so that names in it cannot run commands.
    Restrict(&'a str),
    Unrestrict(&'a str),
}

/// A COPY whose file is on this machine.
#[derive(Debug, PartialEq, Eq)]
pub struct ClientCopy {
    /// The statement, with STDIN or STDOUT in place of the file.
    pub sql: String,
    pub is_from: bool,
    /// `None` for STDIN and STDOUT.
    pub file: Option<PathBuf>,
}

impl Command<'_> {
    /// `text` follows the backslash.
    pub fn parse(text: &str) -> Result<Command<'_>> {
        let text = text.trim().trim_end_matches(';');
        let (name, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        let rest = rest.trim();
        Ok(match (name, rest) {
            ("?" | "h" | "help", _) => Command::Help,
            ("q" | "quit", _) => Command::Quit,
            ("d" | "d+", _) if rest.is_empty() || rest.contains('*') => {
                Command::List("rpvmfS", rest)
            }
            ("d" | "d+", _) => Command::Describe(rest),
            ("dt" | "dt+", _) => Command::List("rp", rest),
            ("dv" | "dv+", _) => Command::List("v", rest),
            ("dm" | "dm+", _) => Command::List("m", rest),
            ("l", "") => Command::Databases,
            ("live", "") => return Err(usage(r"\live QUERY")),
            ("live", _) => Command::Live(rest),
            ("copy" | "COPY", _) => Command::Copy(ClientCopy::parse(rest)?),
            ("c" | "connect", _) => match argument(rest) {
                Some((database, "")) => Command::Connect(database),
                _ => return Err(usage(r"\c DATABASE")),
            },
            ("x", _) => Command::Expanded(switch(name, rest)?),
            ("timing", _) => Command::Timing(switch(name, rest)?),
            ("restrict", _) => Command::Restrict(rest),
            ("unrestrict", _) => Command::Unrestrict(rest),
            _ => {
                let text = format!(r"there is no command \{name}; \? lists the commands");
                return Err(Error::Input(text));
            }
        })
    }
}

impl ClientCopy {
    fn parse(text: &str) -> Result<ClientCopy> {
        let wrong = || usage(r"\copy {TABLE [(COLUMNS)] | (QUERY)} {from | to} FILE [OPTIONS]");
        let direction = outer_tokens(text).find(|token| token.is_any(&["from", "to"]));
        let direction = direction.ok_or_else(wrong)?;
        let (subject, place) = text.split_at(direction.end());
        let place = place.trim_start();
        let (file, options) = argument(place).ok_or_else(wrong)?;
        let is = |word: &str| !place.starts_with(['\'', '"']) && file.eq_ignore_ascii_case(word);
        if is("program") {
            let text =
                r"\copy runs no programs: pipe the data into clusterd sql -c 'COPY ... FROM STDIN'";
            return Err(Error::Input(text.to_owned()));
        }
        if file == "-" || is("pstdin") || is("pstdout") {
            return Err(usage(r"\copy TABLE from stdin, or \copy TABLE to stdout"));
        }
        let is_from = direction.is("from");
        let stream = if is_from { "STDIN" } else { "STDOUT" };
        let path = match (file.strip_prefix("~/"), std::env::home_dir()) {
            (Some(rest), Some(home)) => home.join(rest),
            _ => PathBuf::from(&file),
        };
        Ok(ClientCopy {
            sql: format!("COPY {subject} {stream} {options}"),
            is_from,
            file: (!is("stdin") && !is("stdout")).then_some(path),
        })
    }
}

/// The tokens outside of parentheses, and the outermost parentheses themselves.
pub fn outer_tokens(sql: &str) -> impl Iterator<Item = Token<'_>> {
    let mut depth = 0;
    Tokens::new(sql).filter(move |token| {
        depth -= i32::from(token.is(")"));
        let is_outer = depth <= 0;
        depth += i32::from(token.is("("));
        is_outer
    })
}

/// The text of a token: a name in lower case, or the content of its quotes.
pub fn unquoted(token: &Token<'_>) -> Option<String> {
    match token.kind {
        Kind::Word => Some(token.text.to_ascii_lowercase()),
        Kind::String | Kind::QuotedName => {
            let (quote, rest) = token.text.split_at(1);
            Some(rest.strip_suffix(quote)?.replace(&quote.repeat(2), quote))
        }
        Kind::Number | Kind::OtherConstant | Kind::Symbol => None,
    }
}

/// The first word, which may be in quotes, and the text after it.
fn argument(text: &str) -> Option<(String, &str)> {
    if text.starts_with(['\'', '"']) {
        let token = Tokens::new(text).next()?;
        return Some((unquoted(&token)?, text[token.end()..].trim()));
    }
    let word = text.split_whitespace().next()?;
    Some((word.to_owned(), text[word.len()..].trim()))
}

fn switch(name: &str, value: &str) -> Result<Option<bool>> {
    match value {
        "" => Ok(None),
        "on" => Ok(Some(true)),
        "off" => Ok(Some(false)),
        _ => Err(usage(&format!(r"\{name} [on|off]"))),
    }
}

fn usage(syntax: &str) -> Error {
    Error::Input(format!("usage: {syntax}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_a_copy_becomes_a_stream() {
        for (text, sql, file) in [
            ("t (a) from a/b.csv csv", "t (a) from STDIN csv", "a/b.csv"),
            (
                "(select a from t) TO 'it''s'",
                "(select a from t) TO STDOUT ",
                "it's",
            ),
            ("\"from\" from 'stdin'", "\"from\" from STDIN ", "stdin"),
            ("t to stdout with (header)", "t to STDOUT with (header)", ""),
        ] {
            let copy = ClientCopy::parse(text).unwrap();
            assert_eq!(copy.sql, format!("COPY {sql}"));
            assert_eq!(copy.file.unwrap_or_default(), PathBuf::from(file));
        }
        for wrong in [
            "",
            "t",
            "t from",
            "t from 'a",
            "t from -",
            "t from program 'ls'",
        ] {
            assert!(ClientCopy::parse(wrong).is_err(), "{wrong}");
        }
    }
}
