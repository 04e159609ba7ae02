//! "Did you mean" for the words that say which statement it is.

use crate::similar::closest_of_many;
use repr::SqlError;
use sqlparser::tokenizer::{Token, TokenWithSpan};

const VERBS: &str = "SELECT INSERT UPDATE DELETE MERGE VALUES WITH CREATE ALTER DROP TRUNCATE COPY SUBSCRIBE EXPLAIN SHOW SET RESET BEGIN START COMMIT ROLLBACK SAVEPOINT RELEASE DECLARE FETCH CLOSE PREPARE EXECUTE DEALLOCATE DISCARD LISTEN UNLISTEN NOTIFY COMMENT LOCK GRANT REVOKE REFRESH ANALYZE VACUUM BACKUP";

/// Keywords that may follow CREATE, ALTER and DROP.
const KINDS: &str = "TABLE VIEW MATERIALIZED INDEX UNIQUE TEMPORARY SEQUENCE SCHEMA DATABASE TYPE DOMAIN ROLE USER CLUSTER SOURCE SECRET CONNECTION EXTENSION";

/// A syntax error at `token`, with a hint if that resembles a keyword that may follow the tokens
/// `before` it.
pub(super) fn with_hint(
    error: SqlError,
    before: &[&TokenWithSpan],
    token: &TokenWithSpan,
) -> SqlError {
    let keywords = match before {
        [] => VERBS,
        [verb] if matches!(word(verb).as_deref(), Some("CREATE" | "ALTER" | "DROP")) => KINDS,
        _ => return error,
    };
    let similar = word(token).and_then(|word| {
        closest_of_many(&word, keywords.split(' ')).filter(|similar| *similar != word)
    });
    match similar {
        Some(similar) => error.with_hint(format!("Perhaps you meant {similar}.")),
        None => error,
    }
}

fn word(token: &TokenWithSpan) -> Option<String> {
    match &token.token {
        Token::Word(word) if word.quote_style.is_none() => Some(word.value.to_uppercase()),
        _ => None,
    }
}
