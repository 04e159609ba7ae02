//! The text form of a `tsquery`: `'fat' & !( 'rat':*A <-> 'cat' )`.

use super::word::{WordReader, write_quoted};
use super::{Operand, Operator, QueryBuilder, QueryNode, TsQuery, TsQueryRef, Weight, Weights};
use crate::SqlError;
use std::fmt;

const OPERATOR_CHARS: &[char] = &['!', '&', '|', '(', ')', '<'];

fn precedence(operator: Operator) -> u8 {
    match operator {
        Operator::Or => 1,
        Operator::And => 2,
        Operator::Phrase(_) => 3,
        Operator::Not => 4,
    }
}

/// Puts operators that come in infix order into postfix order (the shunting-yard algorithm).
#[derive(Debug, Default)]
pub struct InfixParser {
    output: QueryBuilder,
    /// Operators that wait for their right sides. `None` is an opening parenthesis.
    waiting: Vec<Option<Operator>>,
}

impl InfixParser {
    /// Takes the nodes of the next operand.
    pub fn operand(&mut self) -> &mut QueryBuilder {
        &mut self.output
    }

    /// # Errors
    /// As [`QueryBuilder::push`].
    pub fn operator(&mut self, operator: Operator) -> Result<(), SqlError> {
        if operator != Operator::Not {
            self.reduce(precedence(operator))?;
        }
        self.waiting.push(Some(operator));
        crate::effort::report(16, size_of_val(&*self.waiting))
    }

    /// Applies the waiting operators that bind at least so tightly, up to a parenthesis.
    fn reduce(&mut self, least: u8) -> Result<(), SqlError> {
        while let Some(Some(operator)) =
            (self.waiting).pop_if(|last| last.is_some_and(|of| precedence(of) >= least))
        {
            self.output.push_operator(operator)?;
        }
        Ok(())
    }

    /// # Errors
    /// As [`QueryBuilder::push`].
    pub fn finish(mut self) -> Result<TsQuery, SqlError> {
        self.reduce(0)?;
        Ok(self.output.finish())
    }
}

/// Reads a query. `push_operand` appends the one subtree that stands for a word.
///
/// # Errors
/// 42601 for wrong syntax, and those of [`QueryBuilder::push`].
pub fn parse_query(
    text: &str,
    mut push_operand: impl FnMut(&mut QueryBuilder, Operand<'_>) -> Result<(), SqlError>,
) -> Result<TsQuery, SqlError> {
    let (mut reader, mut parser) = (WordReader::new("tsquery", text), InfixParser::default());
    let mut open = 0usize;
    let mut needs_operand = reader.has_more();
    while reader.has_more() {
        if !needs_operand && open > 0 && reader.skip(')') {
            parser.reduce(0)?;
            parser.waiting.pop();
            open -= 1;
        } else if !needs_operand {
            parser.operator(binary_operator(&mut reader)?)?;
            needs_operand = true;
        } else if reader.skip('!') {
            parser.operator(Operator::Not)?;
        } else if reader.skip('(') {
            parser.waiting.push(None);
            open += 1;
        } else if reader.peek() == Some(':') {
            return Err(reader.syntax_error());
        } else {
            let word = reader.word(OPERATOR_CHARS)?;
            push_operand(parser.operand(), with_modifiers(&word, &mut reader))?;
            needs_operand = false;
        }
    }
    match (needs_operand, open) {
        (true, _) => Err(reader.error("no operand in tsquery")),
        (false, 0) => parser.finish(),
        (false, _) => Err(reader.syntax_error()),
    }
}

fn binary_operator(reader: &mut WordReader<'_>) -> Result<Operator, SqlError> {
    let operator = match reader.take(Some) {
        Some('&') => Some(Operator::And),
        Some('|') => Some(Operator::Or),
        Some('<') => {
            let distance = if reader.skip('-') {
                Some(1)
            } else {
                reader.number()
            };
            let phrase = distance.map(|n| Operator::phrase(n.into())).transpose()?;
            phrase.filter(|_| reader.skip('>') && reader.peek().is_some())
        }
        Some(_) | None => None,
    };
    operator.ok_or_else(|| reader.syntax_error())
}

fn with_modifiers<'a>(word: &'a str, reader: &mut WordReader<'_>) -> Operand<'a> {
    let mut operand = Operand::new(word, Weights::default(), false);
    if reader.skip(':') {
        loop {
            match reader.take(Weight::from_letter) {
                Some(weight) => operand.weights = operand.weights.with(weight),
                None if reader.skip('*') => operand.is_prefix = true,
                None => break,
            }
        }
    }
    operand
}

impl fmt::Display for Operand<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_quoted(self.text(), out)?;
        if self.is_prefix || !self.weights.is_empty() {
            out.write_str(if self.is_prefix { ":*" } else { ":" })?;
        }
        let mut weights = Weight::ALL
            .into_iter()
            .rev()
            .filter(|of| self.weights.has(*of));
        weights.try_for_each(|weight| write!(out, "{}", weight.letter()))
    }
}

impl fmt::Display for Operator {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Operator::Not => out.write_str("!"),
            Operator::And => out.write_str(" & "),
            Operator::Or => out.write_str(" | "),
            Operator::Phrase(1) => out.write_str(" <-> "),
            Operator::Phrase(distance) => write!(out, " <{distance}> "),
        }
    }
}

/// A part of a query that has not been written yet.
enum Unwritten {
    /// The subtree with this root. It gets parentheses if its operator has a lower precedence.
    Subtree {
        root: usize,
        precedence: u8,
    },
    Operator(Operator),
    Parenthesis,
}

impl fmt::Display for TsQueryRef<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.subtrees();
        let subtree = |root, precedence| Unwritten::Subtree { root, precedence };
        let mut unwritten = Vec::from_iter(nodes.len().checked_sub(1).map(|root| subtree(root, 0)));
        while let Some(next) = unwritten.pop() {
            match next {
                Unwritten::Operator(operator) => write!(out, "{operator}")?,
                Unwritten::Parenthesis => out.write_str(" )")?,
                Unwritten::Subtree {
                    root,
                    precedence: outer,
                } => match nodes[root].0 {
                    QueryNode::Operand(operand) => write!(out, "{operand}")?,
                    QueryNode::Operator(operator) => {
                        let own = precedence(operator);
                        if own < outer {
                            out.write_str("( ")?;
                            unwritten.push(Unwritten::Parenthesis);
                        }
                        // Phrases associate to the left.
                        unwritten.push(subtree(root - 1, own + u8::from(operator.is_phrase())));
                        unwritten.push(Unwritten::Operator(operator));
                        if operator != Operator::Not {
                            unwritten.push(subtree(nodes[root - 1].1 - 1, own));
                        }
                    }
                },
            }
        }
        Ok(())
    }
}

impl fmt::Debug for TsQueryRef<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}
