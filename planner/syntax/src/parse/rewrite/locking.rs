//! FOR UPDATE and its like.
//!
//! The library knows two of the four kinds, one table after OF, and such a clause only behind
//! LIMIT. So each clause is written anew: it stands at the end of its query, and what the library
//! does not know is in the name after OF. `FOR KEY SHARE OF a, b` becomes
//! `FOR SHARE OF "FOR KEY SHARE".a.b`.

use crate::ast::sql::{LockClause, NonBlock, ObjectNamePart};
use crate::parse::lex::{is_significant, keyword};
use catalog::lock_mode::RowLockMode;
use sqlparser::ast::Ident;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Word};

/// The clauses as PostgreSQL writes them, and their words after FOR.
const KINDS: [(&str, &[Keyword], RowLockMode); 4] = [
    ("FOR UPDATE", &[Keyword::UPDATE], RowLockMode::Update),
    (
        "FOR NO KEY UPDATE",
        &[Keyword::NO, Keyword::KEY, Keyword::UPDATE],
        RowLockMode::NoKeyUpdate,
    ),
    ("FOR SHARE", &[Keyword::SHARE], RowLockMode::Share),
    (
        "FOR KEY SHARE",
        &[Keyword::KEY, Keyword::SHARE],
        RowLockMode::KeyShare,
    ),
];

/// A clause as it was written.
pub struct WrittenLock<'a> {
    /// For messages.
    pub kind: &'static str,
    pub mode: RowLockMode,
    /// The tables after OF; none means all.
    pub of: Vec<&'a Ident>,
    pub nowait: bool,
    pub skips: bool,
}

pub fn written_lock(clause: &LockClause) -> Option<WrittenLock<'_>> {
    let names = clause.of.iter().flat_map(|name| &name.0);
    let mut names = names.filter_map(|part| match part {
        ObjectNamePart::Identifier(ident) => Some(ident),
        ObjectNamePart::Function(_) => None,
    });
    let written = names.next()?;
    let (kind, _, mode) = KINDS.iter().find(|(kind, ..)| *kind == written.value)?;
    Some(WrittenLock {
        kind,
        mode: *mode,
        of: names.collect(),
        nowait: clause.nonblock == Some(NonBlock::Nowait),
        skips: clause.nonblock == Some(NonBlock::SkipLocked),
    })
}

/// The tokens with such clauses as the library reads them.
pub(crate) fn plain_locks(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !(0..tokens.len()).any(|at| kind_at(&tokens, at).is_some()) {
        return tokens;
    }
    let mut out: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len() + 8);
    // Clauses that wait for the end of their query, with its depth.
    let mut late: Vec<(usize, Vec<TokenWithSpan>)> = vec![];
    let (mut depth, mut at) = (0usize, 0);
    while let Some(token) = tokens.get(at) {
        if let Some((clause, end)) = clause_at(&tokens, at) {
            let span = tokens[end - 1].span;
            let clause = clause
                .into_iter()
                .map(|token| TokenWithSpan { token, span })
                .collect();
            let next = tokens[end..].iter().find(is_significant).and_then(keyword);
            let is_early = matches!(
                next,
                Some(Keyword::LIMIT | Keyword::OFFSET | Keyword::FETCH)
            );
            if is_early || late.iter().any(|(of, _)| *of == depth) {
                late.push((depth, clause))
            } else {
                put(&mut out, clause)
            }
            at = end;
            continue;
        }
        let ends_query = matches!(token.token, Token::RParen | Token::SemiColon)
            || matches!(keyword(token), Some(Keyword::RETURNING | Keyword::ON));
        if ends_query {
            put_late(&mut out, &mut late, depth);
        }
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        out.push(token.clone());
        at += 1;
    }
    put_late(&mut out, &mut late, 0);
    out
}

fn put_late(
    out: &mut Vec<TokenWithSpan>,
    late: &mut Vec<(usize, Vec<TokenWithSpan>)>,
    depth: usize,
) {
    let first = late.iter().position(|(of, _)| *of >= depth);
    let clauses = first.map_or_else(Vec::new, |first| late.split_off(first));
    clauses.into_iter().for_each(|(_, clause)| put(out, clause));
}

/// Adds a clause, at the place of the last token if that is later: the text of a statement ends
/// with its last token.
fn put(out: &mut Vec<TokenWithSpan>, mut clause: Vec<TokenWithSpan>) {
    let Some(last) = out.iter().rfind(is_significant) else {
        return;
    };
    for token in &mut clause {
        token.span = token.span.max(last.span);
    }
    out.extend(clause);
}

/// The kind of the clause that begins here, and the number of the token after its words.
fn kind_at(tokens: &[TokenWithSpan], at: usize) -> Option<(usize, usize)> {
    if keyword(&tokens[at]) != Some(Keyword::FOR) {
        return None;
    }
    KINDS.iter().enumerate().find_map(|(kind, (_, words, _))| {
        let end = accept(tokens, at + 1, words)?;
        Some((kind, end))
    })
}

/// The number of the token after these words, if they come next.
fn accept(tokens: &[TokenWithSpan], mut at: usize, words: &[Keyword]) -> Option<usize> {
    for word in words {
        let (next, token) = significant(tokens, at)?;
        if keyword(token) != Some(*word) {
            return None;
        }
        at = next + 1;
    }
    Some(at)
}

fn significant(tokens: &[TokenWithSpan], at: usize) -> Option<(usize, &TokenWithSpan)> {
    let mut rest = tokens.iter().enumerate().skip(at);
    rest.find(|(_, token)| is_significant(token))
}

/// The clause that begins here as the library reads it, and the number of the token after it.
fn clause_at(tokens: &[TokenWithSpan], at: usize) -> Option<(Vec<Token>, usize)> {
    let (kind, mut end) = kind_at(tokens, at)?;
    let (name, words, _) = KINDS[kind];
    let word = |value: &str, quote_style, keyword| {
        Token::Word(Word {
            value: value.to_owned(),
            quote_style,
            keyword,
        })
    };
    let known = match words.last() {
        Some(Keyword::SHARE) => word("SHARE", None, Keyword::SHARE),
        _ => word("UPDATE", None, Keyword::UPDATE),
    };
    let mut clause = vec![
        word("FOR", None, Keyword::FOR),
        known,
        word("OF", None, Keyword::OF),
        word(name, Some('"'), Keyword::NoKeyword),
    ];
    if let Some(after) = accept(tokens, end, &[Keyword::OF]) {
        end = after;
        while let Some((table, token)) = significant(tokens, end)
            && matches!(token.token, Token::Word(_))
        {
            clause.extend([Token::Period, token.token.clone()]);
            end = table + 1;
            match significant(tokens, end) {
                Some((comma, token)) if token.token == Token::Comma => end = comma + 1,
                _ => break,
            }
        }
    }
    if let Some(after) = accept(tokens, end, &[Keyword::NOWAIT]) {
        clause.push(word("NOWAIT", None, Keyword::NOWAIT));
        end = after;
    } else if let Some(after) = accept(tokens, end, &[Keyword::SKIP, Keyword::LOCKED]) {
        clause.push(word("SKIP", None, Keyword::SKIP));
        clause.push(word("LOCKED", None, Keyword::LOCKED));
        end = after;
    }
    Some((clause, end))
}
