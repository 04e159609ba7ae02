//! JSON text, read piece by piece.

use crate::SqlError;
use std::borrow::Cow;

use super::lex::{Lexer, Problem, Token};
use super::{JSON_DEPTH_MAX, too_deep};

/// A piece of a JSON text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    Null,
    Bool(bool),
    Number(&'a str),
    String(Cow<'a, str>),
    ArrayStart,
    ArrayEnd,
    ObjectStart,
    Key(Cow<'a, str>),
    ObjectEnd,
}

/// The token that the parser expects next.
#[derive(Clone, Copy)]
enum State {
    Value,
    FirstElement,
    FirstKey,
    Key,
    AfterValue,
    Done,
}

/// Reads a JSON text. Nothing here recurses.
pub struct Events<'a> {
    lexer: Lexer<'a>,
    state: State,
    /// For each open container, whether it is an object.
    open: Vec<bool>,
}

impl<'a> Events<'a> {
    /// Reads strings with their escapes resolved, which fails for some.
    pub fn new(text: &'a str) -> Events<'a> {
        Events::with(Lexer::new(text, true))
    }

    /// Leaves strings and keys empty: for who only wants to know what is where.
    pub fn plain(text: &'a str) -> Events<'a> {
        Events::with(Lexer::new(text, false))
    }

    fn with(lexer: Lexer<'a>) -> Events<'a> {
        Events {
            lexer,
            state: State::Value,
            open: Vec::new(),
        }
    }

    /// The whole text.
    pub fn text(&self) -> &'a str {
        self.lexer.text()
    }

    /// Where the last piece starts. Not of a key.
    pub fn start(&self) -> usize {
        self.lexer.start
    }

    /// Where the last piece ends. Not of a key.
    pub fn end(&self) -> usize {
        self.lexer.end
    }

    /// How many arrays and objects are open.
    pub fn depth(&self) -> usize {
        self.open.len()
    }

    /// The next piece; none at the end.
    ///
    /// # Errors
    /// If the text is no JSON, or nests too deeply.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Result<Option<Event<'a>>, SqlError> {
        loop {
            let token = match self.state {
                State::Done => return Ok(None),
                _ => self.lexer.next()?,
            };
            let event = match (self.state, token) {
                (State::FirstElement, Token::ArrayEnd) => self.close(Event::ArrayEnd),
                (State::Value | State::FirstElement, token) => self.value(token)?,
                (State::FirstKey, Token::ObjectEnd) => self.close(Event::ObjectEnd),
                (State::FirstKey | State::Key, Token::String) => {
                    let key = std::mem::take(&mut self.lexer.string);
                    if self.lexer.next()? != Token::Colon {
                        return Err(self.lexer.error(Problem::ExpectedColon));
                    }
                    self.state = State::Value;
                    Event::Key(key)
                }
                (State::FirstKey, _) => {
                    return Err(self.lexer.error(Problem::ExpectedObjectFirst));
                }
                (State::Key, _) => return Err(self.lexer.error(Problem::ExpectedString)),
                (State::AfterValue, token) => match (self.open.last(), token) {
                    (None, Token::End) => {
                        self.state = State::Done;
                        continue;
                    }
                    (None, _) => return Err(self.lexer.error(Problem::ExpectedEnd)),
                    (Some(is_object), Token::Comma) => {
                        self.state = if *is_object { State::Key } else { State::Value };
                        continue;
                    }
                    (Some(true), Token::ObjectEnd) => self.close(Event::ObjectEnd),
                    (Some(false), Token::ArrayEnd) => self.close(Event::ArrayEnd),
                    (Some(true), _) => {
                        return Err(self.lexer.error(Problem::ExpectedObjectNext));
                    }
                    (Some(false), _) => {
                        return Err(self.lexer.error(Problem::ExpectedArrayNext));
                    }
                },
                (State::Done, _) => return Ok(None),
            };
            return Ok(Some(event));
        }
    }

    /// Reads on to the end of the array or object that has just begun, and returns where that is.
    ///
    /// # Errors
    /// As [`Events::next`].
    pub fn skip_open(&mut self) -> Result<usize, SqlError> {
        let outside = self.depth() - 1;
        while self.depth() > outside {
            self.next()?;
        }
        Ok(self.end())
    }

    fn value(&mut self, token: Token) -> Result<Event<'a>, SqlError> {
        let (event, next) = match token {
            Token::Null => (Event::Null, State::AfterValue),
            Token::True => (Event::Bool(true), State::AfterValue),
            Token::False => (Event::Bool(false), State::AfterValue),
            Token::Number => {
                let digits = &self.text()[self.start()..self.end()];
                (Event::Number(digits), State::AfterValue)
            }
            Token::String => {
                let string = std::mem::take(&mut self.lexer.string);
                (Event::String(string), State::AfterValue)
            }
            Token::ArrayStart => (Event::ArrayStart, State::FirstElement),
            Token::ObjectStart => (Event::ObjectStart, State::FirstKey),
            Token::None
            | Token::ObjectEnd
            | Token::ArrayEnd
            | Token::Comma
            | Token::Colon
            | Token::End => return Err(self.lexer.error(Problem::ExpectedValue)),
        };
        if matches!(event, Event::ArrayStart | Event::ObjectStart) {
            if self.open.len() == JSON_DEPTH_MAX {
                return Err(too_deep());
            }
            self.open.push(event == Event::ObjectStart);
        }
        self.state = next;
        Ok(event)
    }

    fn close(&mut self, event: Event<'a>) -> Event<'a> {
        self.open.pop();
        self.state = State::AfterValue;
        event
    }
}
