//! DECLARE, FETCH, MOVE, CLOSE.

use crate::ast::{CursorSource, Declare, Fetch, FetchDirection, Statement};
use crate::parse::{Front, Parse};
use sqlparser::tokenizer::Token;

impl Front<'_> {
    pub(crate) fn declare(&mut self) -> Parse<Statement> {
        self.expect("DECLARE")?;
        let name = self.ident()?;
        let (mut binary, mut scroll) = (false, None);
        loop {
            if self.accept(&["BINARY"]) {
                binary = true;
            } else if self.accept(&["NO", "SCROLL"]) {
                scroll = Some(false);
            } else if self.accept(&["SCROLL"]) {
                scroll = Some(true);
            } else if !self.accept(&["INSENSITIVE"]) && !self.accept(&["ASENSITIVE"]) {
                break;
            }
        }
        self.expect("CURSOR")?;
        let hold = self.accept(&["WITH", "HOLD"]);
        self.accept(&["WITHOUT", "HOLD"]);
        self.expect("FOR")?;
        let source = match self.peek_words(&["SUBSCRIBE"]) {
            true => CursorSource::Subscribe(self.subscribe()?),
            false => CursorSource::Query(self.query()?),
        };
        Ok(Statement::Declare(Declare {
            name,
            hold,
            binary,
            scroll,
            source,
        }))
    }

    pub(crate) fn fetch(&mut self) -> Parse<Statement> {
        let is_move = self.accept(&["MOVE"]);
        if !is_move {
            self.expect("FETCH")?;
        }
        let direction = self.fetch_direction()?;
        if !self.accept(&["FROM"]) {
            self.accept(&["IN"]);
        }
        let name = self.ident()?;
        let mut timeout = None;
        if self.accept(&["WITH"]) {
            for option in self.parenthesized_options()? {
                match (option.name.as_str(), option.value) {
                    ("timeout", Some(value)) => timeout = value.as_str().map(str::to_owned),
                    (_, _) => return Err(self.unexpected()),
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

    fn fetch_direction(&mut self) -> Parse<FetchDirection> {
        if let Some(count) = self.count()? {
            return Ok(onward(count));
        }
        // A cursor may be named like a direction: `FETCH next` without a name after it.
        if matches!(self.parser.peek_nth_token_ref(1).token, Token::EOF) {
            return Ok(FetchDirection::Forward(1));
        }
        const SINGLE: [(&str, FetchDirection); 5] = [
            ("ALL", FetchDirection::All),
            ("NEXT", FetchDirection::Forward(1)),
            ("PRIOR", FetchDirection::Backward(1)),
            ("FIRST", FetchDirection::Absolute(1)),
            ("LAST", FetchDirection::Absolute(-1)),
        ];
        if let Some((_, direction)) = SINGLE.iter().find(|(word, _)| self.accept(&[*word])) {
            return Ok(*direction);
        }
        if self.accept(&["FORWARD"]) {
            return match self.accept(&["ALL"]) {
                true => Ok(FetchDirection::All),
                false => Ok(onward(self.count()?.unwrap_or(1))),
            };
        }
        if self.accept(&["BACKWARD"]) {
            return match self.accept(&["ALL"]) {
                true => Ok(FetchDirection::BackwardAll),
                false => Ok(onward(self.count()?.unwrap_or(1).saturating_neg())),
            };
        }
        for (word, direction) in [
            (
                "ABSOLUTE",
                FetchDirection::Absolute as fn(i64) -> FetchDirection,
            ),
            ("RELATIVE", FetchDirection::Relative),
        ] {
            if self.accept(&[word]) {
                let count = self.count()?;
                return Ok(direction(count.ok_or_else(|| self.unexpected())?));
            }
        }
        Ok(FetchDirection::Forward(1))
    }

    /// A number of rows, if one comes next.
    fn count(&mut self) -> Parse<Option<i64>> {
        let negative = self.accept_token(&Token::Minus);
        let Token::Number(digits, _) = &self.parser.peek_token_ref().token else {
            return match negative {
                true => Err(self.unexpected()),
                false => Ok(None),
            };
        };
        let Ok(n) = digits.parse::<i64>() else {
            return Err(self.unexpected());
        };
        self.parser.advance_token();
        Ok(Some(if negative { -n } else { n }))
    }

    pub(crate) fn close(&mut self) -> Parse<Statement> {
        self.expect("CLOSE")?;
        let name = match self.accept(&["ALL"]) {
            true => None,
            false => Some(self.ident()?),
        };
        Ok(Statement::Close { name })
    }
}

/// So many rows forward; a negative number goes back.
fn onward(count: i64) -> FetchDirection {
    match count < 0 {
        true => FetchDirection::Backward(count.unsigned_abs()),
        false => FetchDirection::Forward(count.unsigned_abs()),
    }
}
