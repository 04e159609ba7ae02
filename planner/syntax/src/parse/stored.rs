//! The text of expressions that the catalog stores, changed by its tokens.

use super::{fold, lex};
use repr::SqlError;
use sqlparser::ast::Ident;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Span, Token};

/// Whether an expression has a subquery in it. Planning may have replaced it by its value.
pub fn has_subquery(sql: &str) -> Result<bool, SqlError> {
    let (source, tokens) = lex::tokenize(sql)?;
    let tokens = super::StatementParser::of_written(&source, &tokens)?.tokens;
    Ok(tokens.iter().any(|t| super::is_keyword(t, Keyword::SELECT)))
}

/// An expression over the columns of a table without the table's name: `t.a` becomes `a`. So it
/// keeps its meaning when the table is renamed.
pub fn without_table(sql: &str, table: &str) -> Result<String, SqlError> {
    let (source, tokens) = lex::tokenize(sql)?;
    let token = |at: usize| tokens.get(at).map(|t| &t.token);
    let (mut text, mut copied, mut at) = (String::new(), 0, 0);
    while at < tokens.len() {
        // The name of the column is the last one.
        let mut last = at;
        while name(token(last)).is_some() && token(last + 1) == Some(&Token::Period) {
            last += 2;
        }
        let is_column = last > at && token(last + 1) != Some(&Token::LParen);
        if is_column && name(token(last - 2)).as_deref() == Some(table) {
            text.push_str(&sql[copied..source.byte_range(&tokens[at]).start]);
            copied = source.byte_range(&tokens[last]).start;
        }
        at = last + 1;
    }
    text.push_str(&sql[copied..]);
    Ok(text)
}

fn name(token: Option<&Token>) -> Option<String> {
    match token {
        Some(Token::Word(word)) => {
            let ident: Ident = word.to_ident(Span::empty());
            Some(fold(&ident))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_lose_the_name_of_their_table_and_nothing_else_does() {
        let sql = "T.a > 0 AND public.t.\"B\" < t.t(1) OR t = 't.a' OR x.t.b IS NULL AND tt.a";
        let plain = "a > 0 AND \"B\" < t.t(1) OR t = 't.a' OR b IS NULL AND tt.a";
        assert_eq!(without_table(sql, "t").as_deref(), Ok(plain));
        assert_eq!(has_subquery("a > (SELECT 1)"), Ok(true));
        assert_eq!(has_subquery("\"select\" > 'select'"), Ok(false));
    }
}
