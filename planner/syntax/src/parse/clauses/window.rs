//! Window specifications, and IGNORE NULLS.

use super::ClausePass;
use super::scope::Brackets;
use crate::ast::clauses::{Clause, WindowOptions};
use crate::ast::position;
use plan::window::Exclude;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

const EXCLUSIONS: [(&str, Exclude); 4] = [
    ("EXCLUDE NO OTHERS", Exclude::NoOthers),
    ("EXCLUDE CURRENT ROW", Exclude::CurrentRow),
    ("EXCLUDE GROUP", Exclude::Group),
    ("EXCLUDE TIES", Exclude::Ties),
];

/// Records the specification that a bracket opens, if it opens one.
pub(super) fn begin_specification(
    pass: &mut ClausePass<'_>,
    bracket: &TokenWithSpan,
) -> Option<Brackets> {
    let output = &pass.output;
    let follows_call =
        output.back(1).token == Token::RParen || output.keyword_back(1) == Some(Keyword::NULLS);
    let follows_window = output.back(2).token == Token::Comma
        && matches!(
            pass.scope.last_closed,
            Brackets::Window { is_named: true, .. }
        );
    let (owner, is_named) = match output.keyword_back(0)? {
        Keyword::OVER if follows_call => (output.get(pass.scope.call?).span, false),
        Keyword::AS if follows_window || output.keyword_back(2) == Some(Keyword::WINDOW) => {
            (output.back(1).span, true)
        }
        _ => return None,
    };
    let options = WindowOptions {
        exclude: Exclude::NoOthers,
        position: position(bracket.span),
    };
    pass.record(owner, Clause::Window(options));
    Some(Brackets::Window {
        owner,
        is_named,
        has_frame: false,
    })
}

/// Whether the next word names the window that a specification extends. sqlparser accepts no
/// keyword of any database there.
pub(super) fn is_at_extended_window(pass: &ClausePass<'_>) -> bool {
    use Keyword::{GROUPS, ORDER, PARTITION, RANGE, ROWS};
    matches!(pass.scope.brackets, Brackets::Window { .. })
        && pass.output.back(0).token == Token::LParen
        && !matches!(
            pass.input.keyword(0),
            Some(PARTITION | ORDER | ROWS | RANGE | GROUPS)
        )
}

/// EXCLUDE at the end of a frame.
pub(super) fn exclusion(pass: &mut ClausePass<'_>) {
    let Brackets::Window {
        owner,
        has_frame: true,
        ..
    } = pass.scope.brackets
    else {
        return;
    };
    let input = &mut pass.input;
    let found = EXCLUSIONS.into_iter().find(|(words, _)| {
        *input.token(words.split(' ').count()) == Token::RParen && input.accept(words)
    });
    if let Some((_, exclude)) = found
        && let Some(Clause::Window(options)) = pass.clauses.get_mut(&owner.start)
    {
        options.exclude = exclude;
    }
}

/// `'2' PRECEDING` becomes `E'2' PRECEDING`, because sqlparser takes a plain string there for an
/// interval.
pub(super) fn frame_offset(pass: &mut ClausePass<'_>, text: &str) {
    use Keyword::{AND, BETWEEN, GROUPS, RANGE, ROWS};
    if matches!(
        pass.scope.brackets,
        Brackets::Window {
            has_frame: true,
            ..
        }
    ) && matches!(
        pass.output.keyword_back(0),
        Some(ROWS | RANGE | GROUPS | BETWEEN | AND)
    ) {
        let string = Token::EscapedStringLiteral(text.to_owned());
        pass.output.generated([string], pass.input.advance().span);
    }
}

/// `lag(abs(x) IGNORE NULLS) OVER w` becomes `lag(abs(x)) IGNORE NULLS OVER w`, because sqlparser
/// would give the words to `abs`.
pub(super) fn null_treatment(pass: &mut ClausePass<'_>) {
    let input = &mut pass.input;
    if pass.output.back(0).token == Token::RParen
        && input.is_word(1, "nulls")
        && *input.token(2) == Token::RParen
        && input.is_word(3, "over")
    {
        let reordered = [2, 0, 1].map(|n| input.peek(n).clone());
        input.skip(3);
        reordered.into_iter().for_each(|token| pass.emit(token));
    }
}
