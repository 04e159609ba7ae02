//! The functions of text search that return rows.

use super::names::{UserConfiguration, missing, unqualified};
use super::{array_of, configuration};
use crate::effort::hold_row;
use repr::{Datum, Row, RowArena, SqlError};
use serde::{Deserialize, Serialize};
use text_search::parser::{PARSER_OID, TokenKind, Tokens};
use text_search::{UNACCENT, unaccent};

/// Append only. From level 4 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SearchRows {
    /// `unnest(vector)`: lexeme, positions, weights.
    Lexemes,
    /// `ts_token_type(parser)`: number, alias, description.
    TokenKinds,
    /// `ts_parse(parser, text)`: the number of the kind, and the token.
    Tokens,
    /// `ts_debug(configuration, text)`: alias, description, token, dictionaries, dictionary, lexemes.
    Analysis,
}

impl SearchRows {
    pub fn name(self) -> &'static str {
        match self {
            SearchRows::Lexemes => "unnest",
            SearchRows::TokenKinds => "ts_token_type",
            SearchRows::Tokens => "ts_parse",
            SearchRows::Analysis => "ts_debug",
        }
    }

    pub fn arity(self) -> usize {
        match self {
            SearchRows::Tokens => 2,
            SearchRows::Lexemes | SearchRows::TokenKinds => 3,
            SearchRows::Analysis => 6,
        }
    }

    pub(crate) fn eval(self, args: &[Datum<'_>]) -> Result<Vec<Row>, SqlError> {
        let (mut rows, mut bytes, mut arena) = (vec![], 0, RowArena::new());
        let mut push = |columns: &[Datum<'_>]| {
            let row = Row::pack_slice(columns);
            bytes += size_of::<Row>() + row.byte_len();
            rows.push(row);
            hold_row(bytes)
        };
        match self {
            SearchRows::Lexemes => {
                for lexeme in args[0].unwrap_tsvector().iter() {
                    let numbers = lexeme
                        .positions()
                        .map(|at| Datum::Int16(at.number().cast_signed()));
                    let weights = lexeme
                        .positions()
                        .map(|at| Datum::String(arena.push_string(at.weight().letter().into())));
                    let [numbers, weights] = match lexeme.is_stripped() {
                        true => [Datum::Null; 2],
                        false => [array_of(numbers, &arena), array_of(weights, &arena)],
                    };
                    push(&[lexeme.text().into(), numbers, weights])?;
                    arena.clear();
                }
            }
            SearchRows::TokenKinds => {
                check_parser(args[0])?;
                for kind in TokenKind::all() {
                    push(&[
                        kind.number().into(),
                        kind.alias().into(),
                        kind.description().into(),
                    ])?;
                }
            }
            SearchRows::Tokens => {
                check_parser(args[0])?;
                for token in Tokens::new(args[1].unwrap_str()) {
                    let token = token?;
                    push(&[token.kind.number().into(), token.text.into()])?;
                }
            }
            SearchRows::Analysis => {
                let of_user = UserConfiguration::by_oid(args[0], args.get(2));
                let configuration = configuration(of_user.map_or(args[0], |of| of.mapping))?;
                for token in Tokens::new(args[1].unwrap_str()) {
                    let (kind, text) = token.map(|token| (token.kind, token.text))?;
                    let dictionary = configuration.dictionary(kind);
                    let filter = configuration
                        .removes_accents(kind)
                        .then_some(Datum::Oid(UNACCENT.0));
                    let listed = filter
                        .into_iter()
                        .chain(dictionary.map(|of| Datum::Oid(of.oid())));
                    // As in PostgreSQL, the first dictionary with a result is shown, even if it only filters.
                    let plain = filter.map(|_| unaccent(text)).filter(|plain| plain != text);
                    let (oid, lexemes) = match (&plain, dictionary) {
                        (Some(plain), _) => {
                            (filter, Some(array_of([Datum::String(plain)], &arena)))
                        }
                        (None, Some(of)) => {
                            let lexemes =
                                array_of(of.lexeme(text).as_deref().map(Datum::String), &arena);
                            (Some(Datum::Oid(of.oid())), Some(lexemes))
                        }
                        (None, None) => (None, None),
                    };
                    let (alias, description) = (kind.alias().into(), kind.description().into());
                    push(&[
                        alias,
                        description,
                        text.into(),
                        array_of(listed, &arena),
                        oid.into(),
                        lexemes.into(),
                    ])?;
                    arena.clear();
                }
            }
        }
        Ok(rows)
    }
}

/// There is one parser. It is given by its name or its OID.
fn check_parser(parser: Datum<'_>) -> Result<(), SqlError> {
    match parser {
        Datum::Oid(PARSER_OID) => Ok(()),
        Datum::Oid(oid) => Err(missing("parser", &oid.to_string())),
        name => match &*unqualified(name.unwrap_str()) {
            "default" => Ok(()),
            name => Err(missing("parser", name)),
        },
    }
}
