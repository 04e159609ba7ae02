//! Keeps passwords and the values of secrets out of system relations and error messages.
//!
//! Redaction works on the text, because an invalid statement has no syntax tree. In doubt it hides
//! more.

use repr::{SqlError, SqlState};

const ROLES: [&str; 3] = ["role", "user", "group"];

/// The part of a statement that may be shown: up to a password, or to the value of a secret.
pub(crate) fn shown(text: &str) -> &str {
    let is_definition = || ends_of("create", text).chain(ends_of("alter", text)).next();
    let secret = ends_of("secret", text).next();
    let secret = secret.filter(|_| is_definition().is_some());
    let password = ends_of("password", text).next();
    // The word may be misspelled.
    let literal = defined(text, &ROLES).and_then(|at| Some(at + text[at..].find(['\'', '$'])?));
    let end = password.into_iter().chain(secret).chain(literal).min();
    &text[..end.unwrap_or(text.len())]
}

/// The same for a statement that its own session looks at: a column may be called `password`.
pub fn stored(text: &str) -> &str {
    match defined(text, &ROLES).or_else(|| defined(text, &["secret"])) {
        Some(_) => shown(text),
        None => text,
    }
}

/// An error of the statements in `text`, without what it quotes of a password or secret.
pub fn without_secrets(error: SqlError, text: &str) -> SqlError {
    let is_of_role = error.sqlstate == SqlState::SYNTAX_ERROR
        && defined(text, &ROLES).is_some()
        && (error.message.contains("\"'") || ends_of("password", text).next().is_some());
    let quotes_input = error.sqlstate.class() == SqlState::DATA_EXCEPTION
        || [
            SqlState::SYNTAX_ERROR,
            SqlState::UNDEFINED_COLUMN,
            SqlState::UNDEFINED_TABLE,
        ]
        .contains(&error.sqlstate);
    if is_of_role || quotes_input && defined(text, &["secret"]).is_some() {
        without_quoted(error)
    } else {
        error
    }
}

/// An error without the input that it quotes. Its position stays, so that psql can point there.
pub fn without_quoted(mut error: SqlError) -> SqlError {
    if let Some((before, _)) = error.message.split_once('"') {
        error.message = format!("{before}[hidden]");
        (error.detail, error.hint, error.context) = (None, None, None);
    }
    error
}

/// The first place behind CREATE or ALTER that one of `kinds` follows.
fn defined(text: &str, kinds: &[&str]) -> Option<usize> {
    let is_of_kind = |at: &usize| {
        let word = text[*at..].split_ascii_whitespace().next();
        word.is_some_and(|word| kinds.iter().any(|kind| word.eq_ignore_ascii_case(kind)))
    };
    let verbs = ends_of("create", text).chain(ends_of("alter", text));
    verbs.filter(is_of_kind).min()
}

/// The places behind a word, in upper or lower case.
fn ends_of(word: &str, text: &str) -> impl Iterator<Item = usize> {
    let (word, bytes) = (word.as_bytes(), text.as_bytes());
    let first = word.first().copied().unwrap_or_default();
    let starts = memchr::memchr2_iter(first, first.to_ascii_uppercase(), bytes);
    starts.filter_map(move |at| {
        let end = at + word.len();
        let found = bytes.get(at..end)?;
        found.eq_ignore_ascii_case(word).then_some(end)
    })
}
