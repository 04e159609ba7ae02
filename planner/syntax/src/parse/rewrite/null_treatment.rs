//! IGNORE NULLS and RESPECT NULLS behind an argument that ends with a call. The library would give
//! them to that call, so they move behind the parenthesis of the window function:
//!
//! ```text
//! lag(abs(x) IGNORE NULLS) OVER w      lag(abs(x)) IGNORE NULLS OVER w
//! ```

use crate::parse::is_word;
use crate::parse::lex::is_significant;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// Rewrites the tokens of a text.
pub(crate) fn behind_parenthesis(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|t| is_word(t, "nulls")) {
        return tokens;
    }
    let places = (0..tokens.len()).filter(|at| is_significant(&&tokens[*at]));
    let places: Vec<usize> = places.collect();
    for &[inner, treatment, nulls, outer, over] in places.array_windows() {
        if tokens[inner].token == Token::RParen
            && (is_word(&tokens[treatment], "ignore") || is_word(&tokens[treatment], "respect"))
            && is_word(&tokens[nulls], "nulls")
            && tokens[outer].token == Token::RParen
            && is_word(&tokens[over], "over")
        {
            tokens[treatment..=outer].rotate_right(1);
        }
    }
    tokens
}
