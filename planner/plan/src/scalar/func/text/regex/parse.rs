//! PostgreSQL's advanced regular expressions as trees.

use super::Flags;
use super::syntax::{bracket, class_escape, invalid, push_literal, unsupported};
use repr::SqlError;
use std::iter::Peekable;
use std::str::Chars;

/// Parentheses in each other.
const DEPTH_MAX: usize = 250;

/// A quantified part, or one that no quantifier can follow.
#[derive(Clone, Debug)]
pub(super) enum Node {
    /// One character of the set with this number.
    One(usize),
    Always(Condition),
    /// `(...)`: the number of the group, from 0.
    Group(usize),
    /// The text that this group has matched.
    Same(usize),
    Repeat {
        node: Box<Node>,
        min: u32,
        /// `None`: without limit.
        max: Option<u32>,
        /// Whether the repetition prefers the longest text. `{2}` has no preference.
        longest: Option<bool>,
    },
    /// One after the other; none matches the empty text.
    All(Vec<Node>),
    /// At least two.
    Any(Vec<Node>),
}

/// A zero-width assertion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    /// `\A`
    TextStart,
    /// `\Z`
    TextEnd,
    /// `^` where newlines matter
    LineStart,
    /// `$` where newlines matter
    LineEnd,
    /// `\m`
    WordStart,
    /// `\M`
    WordEnd,
    /// `\y`
    WordEdge,
    /// `\Y`
    NoWordEdge,
    /// The look-around constraint of this number, which must or must not match.
    Look(usize, bool),
}

/// `(?=re)` or `(?<=re)`
#[derive(Clone, Debug)]
pub(super) struct Look {
    pub(super) node: Node,
    pub(super) behind: bool,
}

pub(super) struct Parsed {
    pub(super) node: Node,
    /// The contents of the capture groups.
    pub(super) groups: Vec<Node>,
    pub(super) looks: Vec<Look>,
    /// Sets of characters, written as crate `regex` reads them.
    pub(super) sets: Vec<String>,
}

/// Reads a pattern without its director and embedded options.
pub(super) fn parse(pattern: &str, flags: Flags) -> Result<Parsed, SqlError> {
    let mut parser = Parser {
        chars: pattern.chars().peekable(),
        flags,
        groups: vec![],
        looks: vec![],
        sets: vec![],
        depth: 0,
        capturing: true,
    };
    let node = parser.alternatives()?;
    match parser.chars.next() {
        None => Ok(Parsed {
            node,
            groups: parser.groups.into_iter().flatten().collect(),
            looks: parser.looks,
            sets: parser.sets,
        }),
        Some(_) => Err(invalid("parentheses () not balanced")),
    }
}

struct Parser<'a> {
    chars: Peekable<Chars<'a>>,
    flags: Flags,
    /// `None` while the group is open.
    groups: Vec<Option<Node>>,
    looks: Vec<Look>,
    sets: Vec<String>,
    depth: usize,
    /// Whether parentheses capture here.
    capturing: bool,
}

impl Parser<'_> {
    /// Up to a closing parenthesis or the end.
    fn alternatives(&mut self) -> Result<Node, SqlError> {
        let mut branches = vec![self.branch()?];
        while self.chars.next_if_eq(&'|').is_some() {
            branches.push(self.branch()?);
        }
        Ok(match branches.len() {
            1 => branches.remove(0),
            _ => Node::Any(branches),
        })
    }

    fn branch(&mut self) -> Result<Node, SqlError> {
        let mut parts = vec![];
        loop {
            self.skip_ignored()?;
            match self.chars.peek() {
                None | Some('|') => break,
                Some(')') if self.depth > 0 => break,
                Some(_) => {}
            }
            let (atom, quantifiable) = self.atom()?;
            self.skip_ignored()?;
            let quantified = self.quantified(atom, quantifiable)?;
            parts.push(quantified);
        }
        Ok(match parts.len() {
            1 => parts.remove(0),
            _ => Node::All(parts),
        })
    }

    /// Comments, and with the option `x` blanks.
    fn skip_ignored(&mut self) -> Result<(), SqlError> {
        loop {
            let mut ahead = self.chars.clone();
            match ahead.next() {
                Some(c) if self.flags.expanded && c.is_whitespace() => self.chars = ahead,
                Some('#') if self.flags.expanded => {
                    while self.chars.next_if(|c| *c != '\n').is_some() {}
                }
                Some('(') if ahead.next() == Some('?') && ahead.next() == Some('#') => {
                    if !ahead.any(|c| c == ')') {
                        return Err(invalid("parentheses () not balanced"));
                    }
                    self.chars = ahead;
                }
                _ => return Ok(()),
            }
        }
    }

    /// An atom, or a constraint, which no quantifier can follow.
    fn atom(&mut self) -> Result<(Node, bool), SqlError> {
        let lines = self.flags.newline_anchors;
        let constraint = |condition| Ok((Node::Always(condition), false));
        let Some(c) = self.chars.next() else {
            return Err(invalid("invalid regexp (reg version 0.8)"));
        };
        let mut set = String::new();
        match c {
            '(' => return self.parentheses(),
            ')' => return Err(invalid("parentheses () not balanced")),
            '^' if lines => return constraint(Condition::LineStart),
            '^' => return constraint(Condition::TextStart),
            '$' if lines => return constraint(Condition::LineEnd),
            '$' => return constraint(Condition::TextEnd),
            '*' | '+' | '?' => return Err(invalid("quantifier operand invalid")),
            '{' if self.chars.peek().is_some_and(char::is_ascii_digit) => {
                return Err(invalid("quantifier operand invalid"));
            }
            '.' if self.flags.newline_stops => set.push_str("[^\\n]"),
            '.' => set.push_str("[\\s\\S]"),
            '[' => {
                for (edge, condition) in [
                    ("[:<:]]", Condition::WordStart),
                    ("[:>:]]", Condition::WordEnd),
                ] {
                    if self.chars.clone().take(6).eq(edge.chars()) {
                        self.chars.nth(5);
                        return constraint(condition);
                    }
                }
                bracket(&mut self.chars, &mut set)?;
                if self.flags.newline_stops && set.starts_with("[^") {
                    set = format!("[{set}&&[^\\n]]");
                }
            }
            '\\' => match self.chars.next() {
                None => return Err(invalid("invalid escape \\ sequence")),
                Some('A') => return constraint(Condition::TextStart),
                Some('Z') => return constraint(Condition::TextEnd),
                Some('m') => return constraint(Condition::WordStart),
                Some('M') => return constraint(Condition::WordEnd),
                Some('y') => return constraint(Condition::WordEdge),
                Some('Y') => return constraint(Condition::NoWordEdge),
                Some(digit @ '1'..='9') => return self.back_reference(digit),
                Some(other) => class_escape(other, &mut self.chars, &mut set)?,
            },
            other => push_literal(other, &mut set),
        }
        let known = self.sets.iter().position(|s| *s == set);
        let number = known.unwrap_or_else(|| {
            self.sets.push(set);
            self.sets.len() - 1
        });
        Ok((Node::One(number), true))
    }

    fn parentheses(&mut self) -> Result<(Node, bool), SqlError> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(super::syntax::too_complex());
        }
        let mut look = None;
        let mut group = None;
        if self.chars.next_if_eq(&'?').is_some() {
            look = match (self.chars.next(), self.chars.peek()) {
                (Some(':'), _) => None,
                (Some('='), _) => Some((false, true)),
                (Some('!'), _) => Some((false, false)),
                (Some('<'), Some('=' | '!')) => Some((true, self.chars.next() == Some('='))),
                _ => return Err(invalid("quantifier operand invalid")),
            };
        } else if self.capturing {
            group = Some(self.groups.len());
            self.groups.push(None);
        }
        let capturing = self.capturing;
        self.capturing &= look.is_none();
        let node = self.alternatives()?;
        self.capturing = capturing;
        if self.chars.next() != Some(')') {
            return Err(invalid("parentheses () not balanced"));
        }
        self.depth -= 1;
        if let Some((behind, positive)) = look {
            self.looks.push(Look { node, behind });
            let condition = Condition::Look(self.looks.len() - 1, positive);
            return Ok((Node::Always(condition), false));
        }
        let node = match group {
            None => node,
            Some(number) => {
                self.groups[number] = Some(node);
                Node::Group(number)
            }
        };
        Ok((node, true))
    }

    /// `\1`, or `\12` if there are that many groups.
    fn back_reference(&mut self, first: char) -> Result<(Node, bool), SqlError> {
        let mut number = first as usize - '0' as usize;
        if let Some(next) = self.chars.peek().and_then(|c| c.to_digit(10))
            && number * 10 + next as usize <= self.groups.len()
        {
            self.chars.next();
            number = number * 10 + next as usize;
        }
        if !self.capturing {
            return Err(unsupported("back-references in look-around constraints"));
        }
        match self.groups.get(number - 1) {
            Some(Some(_)) => Ok((Node::Same(number - 1), true)),
            Some(None) | None => Err(invalid("invalid backreference number")),
        }
    }

    fn quantified(&mut self, atom: Node, quantifiable: bool) -> Result<Node, SqlError> {
        let (min, max, prefers) = match self.chars.peek() {
            Some('*') => (0, None, true),
            Some('+') => (1, None, true),
            Some('?') => (0, Some(1), true),
            Some('{') => {
                let mut ahead = self.chars.clone();
                ahead.next();
                if !ahead.peek().is_some_and(char::is_ascii_digit) {
                    return Ok(atom);
                }
                self.chars = ahead;
                self.bounds()?
            }
            _ => return Ok(atom),
        };
        self.chars.next();
        let is_greedy = self.chars.next_if_eq(&'?').is_none();
        let again = match self.chars.peek() {
            Some('*' | '+' | '?') => true,
            Some('{') => self
                .chars
                .clone()
                .nth(1)
                .is_some_and(|c| c.is_ascii_digit()),
            _ => false,
        };
        if again || !quantifiable {
            return Err(invalid("quantifier operand invalid"));
        }
        Ok(Node::Repeat {
            node: Box::new(atom),
            min,
            max,
            longest: prefers.then_some(is_greedy),
        })
    }

    /// The numbers in braces, up to the closing one, and whether there is a comma: then there is a
    /// preference, even in `{2,2}`.
    fn bounds(&mut self) -> Result<(u32, Option<u32>, bool), SqlError> {
        let min = self.number()?;
        let has_comma = self.chars.next_if_eq(&',').is_some();
        let max = match has_comma {
            false => Some(min),
            true if self.chars.peek() == Some(&'}') => None,
            true => Some(self.number()?),
        };
        match self.chars.peek() {
            Some('}') if max.is_none_or(|max| min <= max) => Ok((min, max, has_comma)),
            Some('}') => Err(invalid("invalid repetition count(s)")),
            _ => Err(invalid("braces {} not balanced")),
        }
    }

    fn number(&mut self) -> Result<u32, SqlError> {
        let mut digits = String::new();
        while let Some(digit) = self.chars.next_if(char::is_ascii_digit) {
            digits.push(digit);
        }
        let number = digits.parse().ok().filter(|n| *n <= COUNT_MAX);
        number.ok_or_else(|| invalid("invalid repetition count(s)"))
    }
}

const COUNT_MAX: u32 = 255;
