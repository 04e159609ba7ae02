//! The heads of window specifications.
//!
//! The library knows no EXCLUDE, no window whose name is a word of some database, and takes a
//! string in a frame for an interval. So each specification begins with a name in brackets, which
//! no text for PostgreSQL has: it says what is excluded and which window is extended, and stands
//! where the parenthesis does.

use crate::ast::position;
use crate::parse::fold;
use crate::parse::lex::keyword;
use plan::window::Exclude;
use sqlparser::ast::{Ident, WindowSpec};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

/// What a specification says before PARTITION BY, and after its frame.
pub struct WindowHead<'a> {
    /// The window that it extends.
    pub extends: Option<&'a str>,
    pub exclude: Exclude,
    /// Of its parenthesis.
    pub position: usize,
}

const EXCLUDES: [(&[&str], &str, Exclude); 4] = [
    (&["NO", "OTHERS"], "", Exclude::NoOthers),
    (&["CURRENT", "ROW"], "current row", Exclude::CurrentRow),
    (&["GROUP"], "group", Exclude::Group),
    (&["TIES"], "ties", Exclude::Ties),
];

pub fn window_head(spec: &WindowSpec) -> WindowHead<'_> {
    let (text, position) = match &spec.window_name {
        None => ("", 0),
        Some(ident) if ident.quote_style != Some('[') => {
            return WindowHead {
                extends: Some(&ident.value),
                exclude: Exclude::NoOthers,
                position: position(ident.span),
            };
        }
        Some(ident) => (ident.value.as_str(), position(ident.span)),
    };
    let (exclude, extends) = match text.split_once(':') {
        None => (text, None),
        Some((exclude, name)) => (exclude, Some(name)),
    };
    let exclude = EXCLUDES.iter().find(|(_, text, _)| *text == exclude);
    WindowHead {
        extends,
        exclude: exclude.map_or(Exclude::NoOthers, |(_, _, exclude)| *exclude),
        position,
    }
}

/// A specification that is being read.
struct Spec {
    /// Where its head is among the tokens.
    head: usize,
    exclude: &'static str,
    extends: Option<String>,
    has_frame: bool,
    /// It is one of a WINDOW clause.
    is_named: bool,
}

/// The tokens with the heads of window specifications.
pub(crate) fn with_window_heads(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let concerned = |t: &TokenWithSpan| matches!(keyword(t), Some(Keyword::OVER | Keyword::WINDOW));
    if !tokens.iter().any(concerned) {
        return tokens;
    }
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len() + 8);
    // One for each open parenthesis.
    let mut open: Vec<Option<Spec>> = vec![];
    // The end of the last specification of a WINDOW clause.
    let mut last_named = None;
    let mut at = 0;
    while let Some(token) = tokens.get(at) {
        at += 1;
        match &token.token {
            Token::LParen => {
                let spec = begins_spec(&out, last_named);
                out.push(token.clone());
                open.push(spec.map(|is_named| Spec {
                    head: out.len(),
                    exclude: "",
                    extends: None,
                    has_frame: false,
                    is_named,
                }));
                if spec.is_some() {
                    let head = Word {
                        value: String::new(),
                        quote_style: Some('['),
                        keyword: Keyword::NoKeyword,
                    };
                    out.push(TokenWithSpan {
                        token: Token::Word(head),
                        span: token.span,
                    });
                }
                continue;
            }
            Token::RParen => {
                if let Some(Some(spec)) = open.pop() {
                    if let Token::Word(head) = &mut out[spec.head].token {
                        head.value = spec.exclude.to_owned();
                        if let Some(name) = spec.extends {
                            head.value += &format!(":{name}");
                        }
                    }
                    if spec.is_named {
                        last_named = Some(out.len());
                    }
                }
            }
            Token::Word(word) => {
                if let Some(Some(spec)) = open.last_mut() {
                    let is_first = before(&out).next().is_some_and(|(i, _)| i == spec.head);
                    match keyword(token) {
                        Some(Keyword::PARTITION | Keyword::ORDER) => {}
                        Some(Keyword::ROWS | Keyword::RANGE | Keyword::GROUPS) => {
                            spec.has_frame = true;
                        }
                        _ if is_first => {
                            let span = token.span;
                            spec.extends = Some(fold(&Ident {
                                value: word.value.clone(),
                                quote_style: word.quote_style,
                                span,
                            }));
                            continue;
                        }
                        _ if spec.has_frame && is_word(token, "EXCLUDE") => {
                            if let Some((exclude, end)) = excluded(&tokens, at) {
                                spec.exclude = exclude;
                                at = end;
                                continue;
                            }
                        }
                        _ => {}
                    }
                }
            }
            Token::SingleQuotedString(text) => {
                let in_frame = matches!(open.last(), Some(Some(spec)) if spec.has_frame);
                let begins_bound = before(&out).next().is_some_and(|(_, last)| {
                    matches!(
                        keyword(last),
                        Some(
                            Keyword::ROWS
                                | Keyword::RANGE
                                | Keyword::GROUPS
                                | Keyword::BETWEEN
                                | Keyword::AND
                        )
                    )
                });
                if in_frame && begins_bound {
                    out.push(TokenWithSpan {
                        token: Token::EscapedStringLiteral(text.clone()),
                        span: token.span,
                    });
                    continue;
                }
            }
            _ => {}
        }
        out.push(token.clone());
    }
    out
}

/// The tokens from the last one back, without space, and their places.
fn before(tokens: &[TokenWithSpan]) -> impl Iterator<Item = (usize, &TokenWithSpan)> {
    let tokens = tokens.iter().enumerate().rev();
    tokens.filter(|(_, t)| !matches!(t.token, Token::Whitespace(_)))
}

/// Whether a parenthesis behind these tokens begins a window specification, and if so, whether one
/// with a name.
fn begins_spec(tokens: &[TokenWithSpan], last_named: Option<usize>) -> Option<bool> {
    let mut before = before(tokens);
    let (_, last) = before.next()?;
    let (_, second) = before.next()?;
    match keyword(last) {
        Some(Keyword::OVER) => {
            let follows_call = second.token == Token::RParen || is_word(second, "NULLS");
            follows_call.then_some(false)
        }
        Some(Keyword::AS) if matches!(second.token, Token::Word(_)) => {
            let (_, third) = before.next()?;
            let mut follows_another = || {
                let fourth = before.next().map(|(place, _)| place);
                third.token == Token::Comma && fourth.is_some() && fourth == last_named
            };
            let is_one = keyword(third) == Some(Keyword::WINDOW) || follows_another();
            is_one.then_some(true)
        }
        _ => None,
    }
}

fn is_word(token: &TokenWithSpan, word: &str) -> bool {
    matches!(&token.token, Token::Word(w) if w.quote_style.is_none() && w.value.eq_ignore_ascii_case(word))
}

/// What is excluded, if these tokens say it and end the specification; and where they end.
fn excluded(tokens: &[TokenWithSpan], start: usize) -> Option<(&'static str, usize)> {
    let mut rest = tokens.iter().enumerate().skip(start);
    let mut next = || rest.find(|(_, t)| !matches!(t.token, Token::Whitespace(_)));
    let mut words: Vec<&TokenWithSpan> = vec![];
    let end = loop {
        match next()? {
            (place, t) if t.token == Token::RParen => break place,
            (_, t) if words.len() < 2 => words.push(t),
            _ => return None,
        }
    };
    let mut known = EXCLUDES.iter();
    let said = known.find(|(said, ..)| {
        said.len() == words.len() && said.iter().zip(&words).all(|(word, t)| is_word(t, word))
    });
    said.map(|(_, text, _)| (*text, end))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ast::sql::{Expr, WindowType};
    use crate::parse::parse_expr;

    fn spec(text: &str) -> WindowSpec {
        match parse_expr(&format!("f(x) over {text}")) {
            Ok(Expr::Function(function)) => match function.over {
                Some(WindowType::WindowSpec(spec)) => spec,
                other => panic!("{text}: {other:?}"),
            },
            other => panic!("{text}: {other:?}"),
        }
    }

    #[test]
    fn heads_say_what_is_extended_and_excluded() {
        for (text, extends, exclude) in [
            ("()", None, Exclude::NoOthers),
            ("(w)", Some("w"), Exclude::NoOthers),
            ("(\"a:B\" order by x)", Some("a:B"), Exclude::NoOthers),
            ("(Data partition by x)", Some("data"), Exclude::NoOthers),
            (
                "(rows 2 preceding exclude no others)",
                None,
                Exclude::NoOthers,
            ),
            (
                "(order by x groups current row Exclude Group)",
                None,
                Exclude::Group,
            ),
            (
                "(w range between '1 day'::interval preceding and '2' following exclude current row)",
                Some("w"),
                Exclude::CurrentRow,
            ),
            (
                "(partition by (a) rows current row exclude ties)",
                None,
                Exclude::Ties,
            ),
        ] {
            let spec = spec(text);
            let head = window_head(&spec);
            assert_eq!((head.extends, head.exclude), (extends, exclude), "{text}");
            assert_eq!(head.position, 11, "{text}");
        }
        for wrong in [
            "(order by x exclude ties)",
            "(rows 1 preceding exclude all)",
        ] {
            assert!(
                parse_expr(&format!("f(x) over {wrong}")).is_err(),
                "{wrong}"
            );
        }
    }

    #[test]
    fn windows_with_names_are_told_from_queries_with_names() {
        let text = "with a as (select 1), b as (select 2)
            select f(x) over (v) from b window v as (w order by x), w as (rows current row exclude ties) order by 1";
        let query = crate::parse::parse_query(text).expect("a query");
        let crate::ast::sql::SetExpr::Select(select) = *query.body else {
            panic!("a select")
        };
        assert_eq!(select.named_window.len(), 2);
    }
}
