//! Splits a statement of the upstream server into words, as far as it takes to see which tables and
//! columns it names.

/// The parts of `sql_mode` that change how a statement is split.
#[derive(Clone, Copy, Default)]
pub(crate) struct Quoting {
    /// `ANSI_QUOTES`
    pub double_quotes_name: bool,
    /// `NO_BACKSLASH_ESCAPES`
    pub backslash_is_plain: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Token {
    /// A keyword, a number, or a name without quotes.
    Word(String),
    Name(String),
    Text(String),
    Sign(char),
}

impl Token {
    pub(crate) fn is(&self, keyword: &str) -> bool {
        matches!(self, Token::Word(word) if word.eq_ignore_ascii_case(keyword))
    }
}

/// The tokens of a statement, without comments. Comments that the server executes count as part of
/// the statement.
pub(crate) fn tokens(mut rest: &str, quoting: Quoting) -> impl Iterator<Item = Token> {
    let mut is_in_comment = false;
    std::iter::from_fn(move || {
        loop {
            rest = rest.trim_start_matches(|c: char| c.is_ascii_whitespace() || c == '\x0b');
            let is_dashes = rest
                .strip_prefix("--")
                .is_some_and(|after| !after.starts_with(|c| c > ' '));
            if let Some(after) = rest.strip_prefix("/*!").or(rest.strip_prefix("/*M!")) {
                rest = after.trim_start_matches(|c: char| c.is_ascii_digit());
                is_in_comment = true;
            } else if let Some(after) = rest.strip_prefix("/*") {
                rest = after.split_once("*/")?.1;
            } else if let Some(after) = rest.strip_prefix("*/").filter(|_| is_in_comment) {
                rest = after;
                is_in_comment = false;
            } else if is_dashes || rest.starts_with('#') {
                rest = rest.split_once('\n')?.1;
            } else {
                return token(&mut rest, quoting);
            }
        }
    })
}

fn token(rest: &mut &str, quoting: Quoting) -> Option<Token> {
    let is_of_word = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '$' || !c.is_ascii();
    let first = rest.chars().next()?;
    if is_of_word(first) {
        let (word, after) = rest.split_at(rest.find(|c| !is_of_word(c)).unwrap_or(rest.len()));
        *rest = after;
        return Some(Token::Word(word.to_owned()));
    }
    *rest = &rest[1..];
    Some(match first {
        '`' => Token::Name(quoted(rest, first, false)),
        '"' if quoting.double_quotes_name => Token::Name(quoted(rest, first, false)),
        '"' | '\'' => Token::Text(quoted(rest, first, !quoting.backslash_is_plain)),
        sign => Token::Sign(sign),
    })
}

/// Takes what comes before the closing quote.
fn quoted(rest: &mut &str, quote: char, has_escapes: bool) -> String {
    let mut text = String::new();
    let mut characters = rest.chars();
    while let Some(character) = characters.next() {
        let is_doubled = character == quote && characters.as_str().starts_with(quote);
        if is_doubled || (has_escapes && character == '\\') {
            text.extend(characters.next());
        } else if character == quote {
            break;
        } else {
            text.push(character);
        }
    }
    *rest = characters.as_str();
    text
}

/// Whether these keywords follow each other somewhere.
pub(crate) fn has_phrase(tokens: &[Token], phrase: &[&str]) -> bool {
    let is_it = |part: &[Token]| part.iter().zip(phrase).all(|(token, word)| token.is(word));
    tokens.windows(phrase.len()).any(is_it)
}

/// Whether the definition of a table, or a part of it, has a foreign key that changes rows.
pub(crate) fn cascades(tokens: &[Token]) -> bool {
    let has = |event, action| has_phrase(tokens, &["on", event, action]);
    ["delete", "update"]
        .into_iter()
        .any(|event| has(event, "cascade") || has(event, "set"))
}
