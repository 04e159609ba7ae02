//! DECLARE, FETCH, MOVE, CLOSE.

use crate::ast::{CursorSource, Declare, Fetch, FetchDirection, Statement};
use crate::parse::option::parenthesized_options;
use crate::parse::{Parse, StatementParser, query};
use sqlparser::tokenizer::Token;

pub(crate) fn declare(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("DECLARE")?;
    let name = parser.ident()?;
    let (mut binary, mut scroll) = (false, None);
    loop {
        if parser.accept(&["BINARY"]) {
            binary = true;
        } else if parser.accept(&["NO", "SCROLL"]) {
            scroll = Some(false);
        } else if parser.accept(&["SCROLL"]) {
            scroll = Some(true);
        } else if !parser.accept(&["INSENSITIVE"]) && !parser.accept(&["ASENSITIVE"]) {
            break;
        }
    }
    parser.expect("CURSOR")?;
    let hold = parser.accept(&["WITH", "HOLD"]);
    parser.accept(&["WITHOUT", "HOLD"]);
    parser.expect("FOR")?;
    let source = if parser.peek_words(&["SUBSCRIBE"]) {
        CursorSource::Subscribe(query::subscribe(parser)?)
    } else {
        CursorSource::Query(query::query(parser)?)
    };
    Ok(Statement::Declare(Declare {
        name,
        hold,
        binary,
        scroll,
        source,
    }))
}

pub(crate) fn fetch(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    let is_move = parser.accept(&["MOVE"]);
    if !is_move {
        parser.expect("FETCH")?;
    }
    let direction = fetch_direction(parser)?;
    if !parser.accept(&["FROM"]) {
        parser.accept(&["IN"]);
    }
    let name = parser.ident()?;
    let mut timeout = None;
    if parser.accept(&["WITH"]) {
        for option in parenthesized_options(parser)? {
            match (option.name.as_str(), option.value) {
                ("timeout", Some(value)) => timeout = value.as_str().map(str::to_owned),
                (_, _) => return Err(parser.unexpected()),
            }
        }
    }
    Ok(Statement::Fetch(Fetch {
        name,
        direction,
        is_move,
        timeout,
    }))
}

fn fetch_direction(parser: &mut StatementParser<'_>) -> Parse<FetchDirection> {
    if let Some(count) = fetch_count(parser)? {
        return Ok(onward(count));
    }
    // A cursor may be named like a direction: `FETCH next` without a name after it.
    if matches!(parser.sqlparser.peek_nth_token_ref(1).token, Token::EOF) {
        return Ok(FetchDirection::Forward(1));
    }
    const SINGLE: [(&str, FetchDirection); 5] = [
        ("ALL", FetchDirection::All),
        ("NEXT", FetchDirection::Forward(1)),
        ("PRIOR", FetchDirection::Backward(1)),
        ("FIRST", FetchDirection::Absolute(1)),
        ("LAST", FetchDirection::Absolute(-1)),
    ];
    if let Some((_, direction)) = SINGLE.iter().find(|(word, _)| parser.accept(&[*word])) {
        return Ok(*direction);
    }
    if parser.accept(&["FORWARD"]) {
        return if parser.accept(&["ALL"]) {
            Ok(FetchDirection::All)
        } else {
            Ok(onward(fetch_count(parser)?.unwrap_or(1)))
        };
    }
    if parser.accept(&["BACKWARD"]) {
        return if parser.accept(&["ALL"]) {
            Ok(FetchDirection::BackwardAll)
        } else {
            Ok(onward(fetch_count(parser)?.unwrap_or(1).saturating_neg()))
        };
    }
    for (word, direction) in [
        (
            "ABSOLUTE",
            FetchDirection::Absolute as fn(i64) -> FetchDirection,
        ),
        ("RELATIVE", FetchDirection::Relative),
    ] {
        if parser.accept(&[word]) {
            let count = fetch_count(parser)?;
            return Ok(direction(count.ok_or_else(|| parser.unexpected())?));
        }
    }
    Ok(FetchDirection::Forward(1))
}

/// A number of rows, if one comes next.
fn fetch_count(parser: &mut StatementParser<'_>) -> Parse<Option<i64>> {
    let negative = parser.accept_token(&Token::Minus);
    let Token::Number(digits, _) = &parser.sqlparser.peek_token_ref().token else {
        return if negative {
            Err(parser.unexpected())
        } else {
            Ok(None)
        };
    };
    let Ok(n) = digits.parse::<i64>() else {
        return Err(parser.unexpected());
    };
    parser.sqlparser.advance_token();
    Ok(Some(if negative { -n } else { n }))
}

pub(crate) fn close(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("CLOSE")?;
    let name = if parser.accept(&["ALL"]) {
        None
    } else {
        Some(parser.ident()?)
    };
    Ok(Statement::Close { name })
}

/// Forward by `count` rows, or backward if `count` is negative.
fn onward(count: i64) -> FetchDirection {
    if count < 0 {
        FetchDirection::Backward(count.unsigned_abs())
    } else {
        FetchDirection::Forward(count.unsigned_abs())
    }
}
