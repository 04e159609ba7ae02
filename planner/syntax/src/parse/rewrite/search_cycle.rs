//! SEARCH and CYCLE behind a recursive WITH query, in words that the library knows: `FROM name`,
//! where the name, in backticks, holds the clauses.

use super::records::{QUOTE, word};
use crate::ast::position;
use crate::parse::lex::{is_significant, keyword};
use crate::parse::{fold, is_word};
use repr::SqlError;
use sqlparser::ast::Ident;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// `SEARCH DEPTH FIRST BY columns SET set`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Search {
    pub breadth_first: bool,
    pub columns: Vec<String>,
    pub set: String,
}

/// `CYCLE columns SET mark TO value DEFAULT default USING path`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cycle {
    pub columns: Vec<String>,
    pub mark: String,
    /// SQL of a constant.
    pub value: String,
    pub default: String,
    pub path: String,
}

/// Stands between the parts of the name. No identifier has it.
const PART: char = '\0';

/// The clauses that a name holds.
pub fn search_and_cycle(name: &Ident) -> Result<(Option<Search>, Option<Cycle>), SqlError> {
    if name.quote_style != Some(QUOTE) {
        // Somebody wrote FROM behind the WITH query.
        return Err(SqlError::syntax(Some(&name.value)).at(position(name.span)));
    }
    let mut parts = name.value.split(PART).map(str::to_owned);
    let (mut search, mut cycle) = (None, None);
    while let Some(kind) = parts.next() {
        let mut fixed = || parts.next().unwrap_or_default();
        match kind.as_str() {
            "cycle" => {
                let (mark, value, default, path) = (fixed(), fixed(), fixed(), fixed());
                cycle = Some(Cycle {
                    mark,
                    value,
                    default,
                    path,
                    columns: columns(&mut parts),
                });
            }
            kind => {
                search = Some(Search {
                    breadth_first: kind == "breadth",
                    set: fixed(),
                    columns: columns(&mut parts),
                });
            }
        }
    }
    Ok((search, cycle))
}

fn columns(parts: &mut dyn Iterator<Item = String>) -> Vec<String> {
    parts.take_while(|part| !part.is_empty()).collect()
}

/// Replaces the clauses.
pub(crate) fn plain_walks(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, SqlError> {
    let begins = |t: &TokenWithSpan| is_word(t, "search") || is_word(t, "cycle");
    if !tokens.iter().any(begins) {
        return Ok(tokens);
    }
    let mut plain: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let mut at = 0;
    while let Some(token) = tokens.get(at) {
        let mut before = plain.iter().rev().filter(is_significant);
        let is_behind = before.next().is_some_and(|t| t.token == Token::RParen);
        let mut reader = Reader {
            tokens: &tokens,
            at,
        };
        let mut name: Vec<String> = vec![];
        if is_behind && begins(token) {
            name.extend(reader.search().into_iter().flatten());
            name.extend(reader.cycle().into_iter().flatten());
        }
        if name.is_empty() {
            plain.push(token.clone());
            at += 1;
            continue;
        }
        plain.push(TokenWithSpan::new(Token::make_keyword("FROM"), token.span));
        plain.push(word(&name.join(&PART.to_string()), token));
        plain.push(TokenWithSpan::new(
            Token::Whitespace(sqlparser::tokenizer::Whitespace::Space),
            token.span,
        ));
        at = reader.at;
    }
    Ok(plain)
}

struct Reader<'t> {
    tokens: &'t [TokenWithSpan],
    at: usize,
}

impl Reader<'_> {
    fn next(&mut self) -> Option<&TokenWithSpan> {
        loop {
            let token = self.tokens.get(self.at)?;
            self.at += 1;
            if is_significant(&token) {
                return Some(token);
            }
        }
    }

    /// Stays where it is if `read` finds nothing.
    fn attempt<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let start = self.at;
        let found = read(self);
        if found.is_none() {
            self.at = start;
        }
        found
    }

    fn word(&mut self, text: &str) -> Option<()> {
        self.attempt(|own| is_word(own.next()?, text).then_some(()))
    }

    fn name(&mut self) -> Option<String> {
        match &self.next()?.token {
            Token::Word(w) if !w.value.contains(PART) => Some(fold(&Ident {
                value: w.value.clone(),
                quote_style: w.quote_style,
                span: sqlparser::tokenizer::Span::empty(),
            })),
            _ => None,
        }
    }

    /// `a, b SET`
    fn columns(&mut self) -> Option<Vec<String>> {
        let mut columns = vec![self.name()?];
        loop {
            let next = self.next()?;
            match &next.token {
                Token::Comma => columns.push(self.name()?),
                _ if keyword(next) == Some(Keyword::SET) => return Some(columns),
                _ => return None,
            }
        }
    }

    /// The tokens up to a word, as text.
    fn until(&mut self, word: &str) -> Option<String> {
        let mut text = String::new();
        loop {
            let token = self.next()?;
            if is_word(token, word) {
                return Some(text);
            }
            text.push_str(&token.token.to_string());
            text.push(' ');
        }
    }

    /// The parts of the name for SEARCH, if it comes next.
    fn search(&mut self) -> Option<Vec<String>> {
        self.attempt(|own| {
            own.word("search")?;
            let kind = match own.word("breadth") {
                Some(()) => "breadth",
                None => own.word("depth").map(|()| "depth")?,
            };
            own.word("first")?;
            own.word("by")?;
            let columns = own.columns()?;
            let mut parts = vec![kind.to_owned(), own.name()?];
            parts.extend(columns);
            parts.push(String::new());
            Some(parts)
        })
    }

    fn cycle(&mut self) -> Option<Vec<String>> {
        self.attempt(|own| {
            own.word("cycle")?;
            let columns = own.columns()?;
            let mark = own.name()?;
            let (mut value, mut default) = ("true".to_owned(), "false".to_owned());
            if own.word("to").is_some() {
                value = own.until("default")?;
                default = own.until("using")?;
            } else {
                own.word("using")?;
            }
            let mut parts = vec!["cycle".to_owned(), mark, value, default, own.name()?];
            parts.extend(columns);
            parts.push(String::new());
            Some(parts)
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::parse::parse_query;

    #[test]
    fn clauses_are_read_back() {
        let text = "with recursive t(n) as (select 1 union all select n + 1 from t)
            search breadth first by n set o cycle n, \"M\" set c to 'y' default 'n' using p select * from t";
        let query = parse_query(text).expect(text);
        let from = query.with.and_then(|with| with.cte_tables[0].from.clone());
        let (search, cycle) = super::search_and_cycle(&from.expect("a name")).expect(text);
        let (search, cycle) = (search.expect("SEARCH"), cycle.expect("CYCLE"));
        assert!(search.breadth_first && search.columns == ["n"] && search.set == "o");
        assert_eq!(
            (cycle.columns.join(","), cycle.path),
            ("n,M".to_owned(), "p".to_owned())
        );
        assert_eq!((cycle.value.trim(), cycle.default.trim()), ("'y'", "'n'"));
    }
}
