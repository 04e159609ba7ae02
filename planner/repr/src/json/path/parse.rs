//! From the text of a path to its items.

use super::lex::{Lexer, Token, error_at};
use super::{Comparison, JsonPath, LAST_LEVEL, Method, Operator, PathItem, PathKind, RegexFlags};
use crate::arena::RowArena;
use crate::json::{Event, JsonbWriter, too_deep};
use crate::row::Row;
use crate::{SqlError, SqlState};

/// How deep expressions may nest, and how many items a path may have: items are walked by
/// recursion.
const DEPTH_MAX: usize = 200;
const ITEMS_MAX: usize = 2000;

struct Parser<'a> {
    lexer: Lexer<'a>,
    /// The next token.
    token: Token,
    /// The text that error messages quote for the previous token.
    before: &'a str,
    depth: usize,
    items: usize,
    in_filter: bool,
    in_subscript: bool,
}

/// An expression; a predicate is true, false or unknown.
struct Parsed {
    item: PathItem,
    is_predicate: bool,
}

type Parse<T> = Result<T, SqlError>;

impl JsonPath {
    /// Reads a path.
    ///
    /// # Errors
    /// In PostgreSQL's words. Regular expressions are not looked into.
    pub fn parse(text: &str) -> Parse<JsonPath> {
        let mut lexer = Lexer::new(text);
        let token = lexer.next()?;
        if token == Token::End {
            let message = format!("invalid input syntax for type jsonpath: \"{text}\"");
            return Err(SqlError::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                message,
            ));
        }
        let mut parser = Parser {
            lexer,
            token,
            before: "",
            depth: 0,
            items: 0,
            in_filter: false,
            in_subscript: false,
        };
        let strict = parser.accept_word("strict")?;
        if !strict {
            parser.accept_word("lax")?;
        }
        let root = parser.any()?.item;
        match parser.token {
            Token::End => Ok(JsonPath { strict, root }),
            _ => Err(parser.unexpected()),
        }
    }
}

impl<'a> Parser<'a> {
    fn unexpected(&self) -> SqlError {
        self.lexer.error("syntax error")
    }

    /// An error at the token that `advance` has returned.
    fn refused(&self) -> SqlError {
        error_at(self.before, "syntax error")
    }

    fn advance(&mut self) -> Parse<Token> {
        self.before = self.lexer.near;
        let next = self.lexer.next()?;
        Ok(std::mem::replace(&mut self.token, next))
    }

    fn accept(&mut self, symbol: &str) -> Parse<bool> {
        let found = matches!(self.token, Token::Symbol(s) if s == symbol);
        if found {
            self.advance()?;
        }
        Ok(found)
    }

    fn expect(&mut self, symbol: &str) -> Parse<()> {
        if self.accept(symbol)? {
            Ok(())
        } else {
            Err(self.unexpected())
        }
    }

    /// Whether the next token is this keyword. JSON's literals have to be in lower case.
    fn is_word(&self, word: &str) -> bool {
        let exact = matches!(word, "null" | "true" | "false");
        matches!(&self.token, Token::Word(w) if w == word || !exact && w.eq_ignore_ascii_case(word))
    }

    fn accept_word(&mut self, word: &str) -> Parse<bool> {
        let found = self.is_word(word);
        if found {
            self.advance()?;
        }
        Ok(found)
    }

    fn string(&mut self) -> Parse<String> {
        match self.advance()? {
            Token::String(text) => Ok(text),
            _ => Err(self.refused()),
        }
    }

    fn item(&mut self, kind: PathKind) -> Parse<PathItem> {
        self.items += 1;
        if self.items > ITEMS_MAX {
            Err(too_deep())
        } else {
            Ok(PathItem::new(kind))
        }
    }

    fn boxed(&mut self, kind: PathKind) -> Parse<Parsed> {
        Ok(Parsed {
            item: self.item(kind)?,
            is_predicate: false,
        })
    }

    fn predicate(&mut self, kind: PathKind) -> Parse<Parsed> {
        Ok(Parsed {
            is_predicate: true,
            ..self.boxed(kind)?
        })
    }

    /// Unwraps a value expression; a predicate is a syntax error.
    fn value_of(&self, parsed: Parsed) -> Parse<Box<PathItem>> {
        if parsed.is_predicate {
            Err(self.unexpected())
        } else {
            Ok(Box::new(parsed.item))
        }
    }

    fn predicate_of(&self, parsed: Parsed) -> Parse<Box<PathItem>> {
        if parsed.is_predicate {
            Ok(Box::new(parsed.item))
        } else {
            Err(self.unexpected())
        }
    }

    /// An expression or a predicate.
    fn any(&mut self) -> Parse<Parsed> {
        if self.depth == DEPTH_MAX {
            return Err(too_deep());
        }
        self.depth += 1;
        let mut left = self.conjunction()?;
        while matches!(self.token, Token::Symbol("||")) {
            let l = self.predicate_of(left)?;
            self.advance()?;
            let right = self.conjunction()?;
            let r = self.predicate_of(right)?;
            left = self.predicate(PathKind::Or(l, r))?;
        }
        self.depth -= 1;
        Ok(left)
    }

    fn conjunction(&mut self) -> Parse<Parsed> {
        let mut left = self.comparison()?;
        while matches!(self.token, Token::Symbol("&&")) {
            let l = self.predicate_of(left)?;
            self.advance()?;
            let right = self.comparison()?;
            let r = self.predicate_of(right)?;
            left = self.predicate(PathKind::And(l, r))?;
        }
        Ok(left)
    }

    fn comparison(&mut self) -> Parse<Parsed> {
        if self.accept("!")? {
            let is_delimited = matches!(self.token, Token::Symbol("(")) || self.is_word("exists");
            if !is_delimited {
                return Err(self.unexpected());
            }
            let inner = self.primary()?;
            let inner = self.predicate_of(inner)?;
            return self.predicate(PathKind::Not(inner));
        }
        let left = self.sum()?;
        let comparison = match self.token {
            Token::Symbol("==") => Comparison::Equal,
            Token::Symbol("!=" | "<>") => Comparison::NotEqual,
            Token::Symbol("<") => Comparison::Less,
            Token::Symbol("<=") => Comparison::LessOrEqual,
            Token::Symbol(">") => Comparison::Greater,
            Token::Symbol(">=") => Comparison::GreaterOrEqual,
            Token::Word(_) if !left.is_predicate => return self.text_test(left),
            _ => return Ok(left),
        };
        let l = self.value_of(left)?;
        self.advance()?;
        let right = self.sum()?;
        let r = self.value_of(right)?;
        self.predicate(PathKind::Compare(comparison, l, r))
    }

    /// `starts with` and `like_regex`.
    fn text_test(&mut self, left: Parsed) -> Parse<Parsed> {
        if self.accept_word("starts")? {
            if !self.accept_word("with")? {
                return Err(self.unexpected());
            }
            let initial = match self.advance()? {
                Token::String(text) => self.literal(Event::String(text.into()))?,
                Token::Variable(name) => self.item(PathKind::Variable(name))?,
                _ => return Err(self.refused()),
            };
            let value = self.value_of(left)?;
            return self.predicate(PathKind::StartsWith(value, Box::new(initial)));
        }
        if !self.accept_word("like_regex")? {
            return Ok(left);
        }
        let pattern = self.string()?;
        let flags = if self.accept_word("flag")? {
            regex_flags(&self.string()?)?
        } else {
            RegexFlags::default()
        };
        let value = self.value_of(left)?;
        self.predicate(PathKind::LikeRegex {
            value,
            pattern,
            flags,
        })
    }

    fn sum(&mut self) -> Parse<Parsed> {
        let mut left = self.product()?;
        loop {
            let operator = match self.token {
                Token::Symbol("+") => Operator::Add,
                Token::Symbol("-") => Operator::Subtract,
                _ => return Ok(left),
            };
            let l = self.value_of(left)?;
            self.advance()?;
            let right = self.product()?;
            let r = self.value_of(right)?;
            left = self.boxed(PathKind::Calculate(operator, l, r))?;
        }
    }

    fn product(&mut self) -> Parse<Parsed> {
        let mut left = self.signed()?;
        loop {
            let operator = match self.token {
                Token::Symbol("*") => Operator::Multiply,
                Token::Symbol("/") => Operator::Divide,
                Token::Symbol("%") => Operator::Modulo,
                _ => return Ok(left),
            };
            let l = self.value_of(left)?;
            self.advance()?;
            let right = self.signed()?;
            let r = self.value_of(right)?;
            left = self.boxed(PathKind::Calculate(operator, l, r))?;
        }
    }

    fn signed(&mut self) -> Parse<Parsed> {
        let is_minus = match self.token {
            Token::Symbol("-") => true,
            Token::Symbol("+") => false,
            _ => return self.primary(),
        };
        if self.depth == DEPTH_MAX {
            return Err(too_deep());
        }
        self.advance()?;
        self.depth += 1;
        let operand = self.signed()?;
        self.depth -= 1;
        let operand = self.value_of(operand)?;
        // The sign of a number is part of it.
        if operand.next.is_none()
            && let PathKind::Literal(row) = &operand.kind
            && let text = row.column(0).unwrap_jsonb().to_string()
            && text.starts_with(|c: char| c == '-' || c.is_ascii_digit())
        {
            let negated = match text.strip_prefix('-') {
                _ if !is_minus => text.clone(),
                Some(positive) => positive.to_owned(),
                None => format!("-{text}"),
            };
            let item = self.literal(Event::Number(&negated))?;
            return Ok(Parsed {
                item,
                is_predicate: false,
            });
        }
        self.boxed(if is_minus {
            PathKind::Minus(operand)
        } else {
            PathKind::Plus(operand)
        })
    }

    fn literal(&mut self, event: Event<'_>) -> Parse<PathItem> {
        let arena = RowArena::new();
        let mut writer = JsonbWriter::new();
        writer.event(event)?;
        let value = writer.finish(&arena)?;
        self.item(PathKind::Literal(Row::pack_slice(&[value])))
    }

    /// An operand with its accessors.
    fn primary(&mut self) -> Parse<Parsed> {
        let mut parsed = match self.advance()? {
            Token::Symbol("(") => {
                let inner = self.any()?;
                self.expect(")")?;
                if inner.is_predicate && self.accept_word("is")? {
                    if !self.accept_word("unknown")? {
                        return Err(self.unexpected());
                    }
                    return self.predicate(PathKind::IsUnknown(Box::new(inner.item)));
                }
                inner
            }
            Token::Symbol("$") => self.boxed(PathKind::Root)?,
            Token::Symbol("@") if self.in_filter => self.boxed(PathKind::Current)?,
            Token::Symbol("@") => {
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    "@ is not allowed in root expressions",
                ));
            }
            Token::Variable(name) => self.boxed(PathKind::Variable(name))?,
            Token::String(text) => self.constant(Event::String(text.into()))?,
            Token::Number(text, _) => self.constant(Event::Number(&text))?,
            Token::Word(word) => match word.as_str() {
                "null" => self.constant(Event::Null)?,
                "true" => self.constant(Event::Bool(true))?,
                "false" => self.constant(Event::Bool(false))?,
                word if word.eq_ignore_ascii_case("exists") => {
                    self.expect("(")?;
                    let value = self.any()?;
                    let value = self.value_of(value)?;
                    self.expect(")")?;
                    return self.predicate(PathKind::Exists(value));
                }
                word if word.eq_ignore_ascii_case("last") && self.in_subscript => {
                    self.boxed(PathKind::Last)?
                }
                word if word.eq_ignore_ascii_case("last") => {
                    return Err(SqlError::new(
                        SqlState::SYNTAX_ERROR,
                        "LAST is allowed only in array subscripts",
                    ));
                }
                _ => return Err(self.refused()),
            },
            Token::Symbol(_) | Token::End => return Err(self.refused()),
        };
        let mut steps = vec![];
        while let Some(step) = self.accessor()? {
            steps.push(step);
        }
        if steps.is_empty() {
            return Ok(parsed);
        }
        let mut next = None;
        for mut step in steps.into_iter().rev() {
            step.next = next;
            next = Some(Box::new(step));
        }
        // Behind those that a pair of parentheses already has.
        let mut last = &mut parsed.item;
        while last.next.is_some() {
            last = last.next.as_mut().expect("just seen");
        }
        last.next = next;
        parsed.is_predicate = false;
        Ok(parsed)
    }

    fn constant(&mut self, event: Event<'_>) -> Parse<Parsed> {
        Ok(Parsed {
            item: self.literal(event)?,
            is_predicate: false,
        })
    }

    fn accessor(&mut self) -> Parse<Option<PathItem>> {
        let kind = match self.token {
            Token::Symbol(".") => {
                self.advance()?;
                self.member()?
            }
            Token::Symbol("[") => {
                self.advance()?;
                self.subscripts()?
            }
            Token::Symbol("?") => {
                self.advance()?;
                self.expect("(")?;
                let outside = std::mem::replace(&mut self.in_filter, true);
                let condition = self.any()?;
                self.in_filter = outside;
                let condition = self.predicate_of(condition)?;
                self.expect(")")?;
                PathKind::Filter(condition)
            }
            _ => return Ok(None),
        };
        self.item(kind).map(Some)
    }

    /// Parses the accessor after a dot.
    fn member(&mut self) -> Parse<PathKind> {
        match self.advance()? {
            Token::Symbol("*") => Ok(PathKind::AnyKey),
            Token::Symbol("**") => self.levels(),
            Token::String(key) => Ok(PathKind::Key(key)),
            Token::Word(word) => {
                if !matches!(self.token, Token::Symbol("(")) {
                    return Ok(PathKind::Key(word));
                }
                let methods = Method::ALL.into_iter();
                let method = methods
                    .into_iter()
                    .find(|m| word.eq_ignore_ascii_case(m.name()));
                let kind = match method {
                    Some(method) => {
                        self.advance()?;
                        PathKind::Method(method)
                    }
                    None if word.eq_ignore_ascii_case("datetime") => {
                        self.advance()?;
                        let template = match self.token {
                            Token::String(_) => Some(self.string()?),
                            _ => None,
                        };
                        PathKind::Datetime(template)
                    }
                    None => return Err(self.unexpected()),
                };
                self.expect(")")?;
                Ok(kind)
            }
            _ => Err(self.refused()),
        }
    }

    /// The levels of `**`.
    fn levels(&mut self) -> Parse<PathKind> {
        if !self.accept("{")? {
            return Ok(PathKind::AnyLevel {
                first: 0,
                last: LAST_LEVEL,
            });
        }
        let first = self.level()?;
        let last = if self.accept_word("to")? {
            self.level()?
        } else {
            first
        };
        self.expect("}")?;
        Ok(PathKind::AnyLevel { first, last })
    }

    fn level(&mut self) -> Parse<u32> {
        match self.advance()? {
            Token::Number(digits, true) => match digits.parse::<i32>() {
                Ok(level) => Ok(level as u32),
                Err(_) => {
                    let message = format!("value \"{digits}\" is out of range for type integer");
                    Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message))
                }
            },
            Token::Word(word) if word.eq_ignore_ascii_case("last") => Ok(LAST_LEVEL),
            _ => Err(self.refused()),
        }
    }

    fn subscripts(&mut self) -> Parse<PathKind> {
        if self.accept("*")? {
            self.expect("]")?;
            return Ok(PathKind::AnyElement);
        }
        let outside = std::mem::replace(&mut self.in_subscript, true);
        let mut elements = vec![];
        loop {
            let from = self.any()?;
            let from = *self.value_of(from)?;
            let to = if self.accept_word("to")? {
                let to = self.any()?;
                Some(*self.value_of(to)?)
            } else {
                None
            };
            elements.push((from, to));
            if !self.accept(",")? {
                break;
            }
        }
        self.in_subscript = outside;
        self.expect("]")?;
        Ok(PathKind::Elements(elements))
    }
}

fn regex_flags(letters: &str) -> Parse<RegexFlags> {
    let mut flags = RegexFlags::default();
    for letter in letters.chars() {
        match letter {
            'i' => flags.ignore_case = true,
            's' => flags.dot_all = true,
            'm' => flags.multi_line = true,
            'x' => flags.expanded = true,
            'q' => flags.quoted = true,
            other => {
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    "invalid input syntax for type jsonpath",
                )
                .with_detail(format!(
                    "Unrecognized flag character \"{other}\" in LIKE_REGEX predicate."
                )));
            }
        }
    }
    // All that follows is plain text then.
    if flags.expanded && !flags.quoted {
        let message = "XQuery \"x\" flag (expanded regular expressions) is not implemented";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    Ok(flags)
}
