//! Makes queries from natural language and from other queries. The errors are those of
//! [`QueryBuilder::push`].

use crate::Configuration;
use crate::characters::is_letter_or_digit;
use repr::SqlError;
use repr::search::{
    InfixParser, Operand, Operator, Position, QueryBuilder, QueryNode, TsQuery, TsQueryRef,
};
use repr::search::{Weights, is_space, parse_query};
use std::collections::BTreeSet;

const FOLLOWED_BY: Operator = Operator::Phrase(1);

/// `to_tsquery`: the syntax of the type, with words in place of lexemes.
pub fn from_syntax(configuration: Configuration, text: &str) -> Result<TsQuery, SqlError> {
    parse_query(text, |query, words| {
        push_words(query, configuration, words, FOLLOWED_BY)
    })
}

/// `plainto_tsquery`: all words of the text.
pub fn from_words(configuration: Configuration, text: &str) -> Result<TsQuery, SqlError> {
    joined_words(configuration, text, Operator::And)
}

/// `phraseto_tsquery`: the words of the text in their order.
pub fn from_phrase(configuration: Configuration, text: &str) -> Result<TsQuery, SqlError> {
    joined_words(configuration, text, FOLLOWED_BY)
}

fn joined_words(
    configuration: Configuration,
    text: &str,
    operator: Operator,
) -> Result<TsQuery, SqlError> {
    let mut query = QueryBuilder::default();
    push_words(&mut query, configuration, unmarked(text), operator)?;
    Ok(query.finish())
}

fn unmarked(text: &str) -> Operand<'_> {
    Operand::new(text, Weights::default(), false)
}

/// Appends one subtree: the lexemes of `words`, joined by the operator, each with the marks of `words`.
fn push_words(
    query: &mut QueryBuilder,
    configuration: Configuration,
    words: Operand<'_>,
    operator: Operator,
) -> Result<(), SqlError> {
    let mut previous = None;
    configuration.analyze(words.text(), |word| {
        let Some(lexeme) = word.lexeme else {
            return Ok(());
        };
        query.push(QueryNode::Operand(Operand::new(
            &lexeme,
            words.weights,
            words.is_prefix,
        )))?;
        let position = word.position.min(Position::LAST.into()) as u16;
        match previous
            .replace(position)
            .map(|previous| position - previous)
        {
            None => Ok(()),
            Some(distance @ 1..) if operator.is_phrase() => {
                query.push_operator(Operator::Phrase(distance))
            }
            Some(_) => query.push_operator(Operator::And),
        }
    })?;
    previous.map_or_else(|| query.push_stop_word(), |_| Ok(()))
}

/// `websearch_to_tsquery`: words, phrases in double quotes, `or`, and `-` for "not". No text is wrong.
pub fn from_web_search(configuration: Configuration, text: &str) -> Result<TsQuery, SqlError> {
    let is_ignored = |c| is_space(c) || "!&|()<".contains(c);
    let (mut parser, mut rest) = (InfixParser::default(), text);
    loop {
        rest = rest.trim_start_matches(is_ignored);
        if let Some(negated) = rest.strip_prefix('-') {
            parser.operator(Operator::Not)?;
            rest = negated;
            continue;
        }
        let words;
        (words, rest) = match rest.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
            None => {
                let mut later = rest.char_indices().skip(1);
                let end = later.find(|(_, c)| is_ignored(*c) || matches!(c, '"' | ':'));
                rest.split_at(end.map_or(rest.len(), |(at, _)| at))
            }
        };
        push_words(
            parser.operand(),
            configuration,
            unmarked(words),
            FOLLOWED_BY,
        )?;
        rest = rest.trim_start_matches(is_ignored);
        if rest.is_empty() {
            return parser.finish();
        }
        let alternative = after_or(rest);
        parser.operator(alternative.map_or(Operator::And, |_| Operator::Or))?;
        rest = alternative.unwrap_or(rest);
    }
}

/// The text after a leading word `or`, unless that is the last word.
fn after_or(text: &str) -> Option<&str> {
    let (word, rest) = text.split_at_checked(2)?;
    let mut later = rest.chars();
    let ends = later
        .next()
        .is_some_and(|c| !is_letter_or_digit(c) && c != '-' && c != '_');
    (word.eq_ignore_ascii_case("or") && ends && later.any(|c| !is_space(c))).then_some(rest)
}

/// Applies an operator to its one or two sides. An empty side drops the operator.
pub fn combine(operator: Operator, sides: &[TsQueryRef<'_>]) -> Result<TsQuery, SqlError> {
    let mut query = QueryBuilder::default();
    for side in sides {
        crate::spend(8 * side.as_bytes().len())?;
        match side.is_empty() {
            true => query.push_stop_word()?,
            false => side.nodes().try_for_each(|node| query.push(node))?,
        }
    }
    query.push_operator(operator)?;
    Ok(query.finish())
}

/// Whether `query` has all lexemes of `other`, under whatever operators.
pub fn contains(query: TsQueryRef<'_>, other: TsQueryRef<'_>) -> bool {
    let lexemes = BTreeSet::from_iter(query.operands().map(Operand::bytes));
    other
        .operands()
        .all(|operand| lexemes.contains(operand.bytes()))
}

/// `querytree`: the part of a query that an index can search for. `None` if a document without any of its
/// lexemes can match.
pub fn without_negations(query: TsQueryRef<'_>) -> Result<Option<TsQuery>, SqlError> {
    // For each subtree, where its nodes begin. A subtree without nodes asks for no lexeme.
    let (mut nodes, mut starts) = (vec![], vec![]);
    for node in query.nodes() {
        let QueryNode::Operator(operator) = node else {
            starts.push(nodes.len());
            nodes.push(node);
            continue;
        };
        let right = *starts.last().expect("an operator has operands");
        if operator == Operator::Not {
            nodes.truncate(right);
            continue;
        }
        starts.pop();
        let left = *starts.last().expect("an operator has operands");
        if left < right && right < nodes.len() {
            nodes.push(node);
        } else if operator == Operator::Or {
            nodes.truncate(left);
        }
    }
    let mut kept = QueryBuilder::default();
    nodes.iter().try_for_each(|node| kept.push(*node))?;
    Ok((query.is_empty() || !nodes.is_empty()).then(|| kept.finish()))
}

/// Operands of which every matching document has one, or `None` if a document without any can match. Where
/// a document must match both sides of an operator, this takes the side with the smaller sum of `cost`.
pub fn required_operands<'a, E>(
    query: TsQueryRef<'a>,
    mut cost: impl FnMut(Operand<'a>) -> Result<u64, E>,
) -> Result<Option<Vec<Operand<'a>>>, E> {
    let has_choice = query.nodes().any(|node| {
        matches!(
            node,
            QueryNode::Operator(Operator::And | Operator::Phrase(_))
        )
    });
    let mut subtrees: Vec<Option<(Vec<Operand<'a>>, u64)>> = vec![];
    for node in query.nodes() {
        let mut pop = || subtrees.pop().expect("an operator has operands");
        let required = match node {
            QueryNode::Operand(operand) => {
                Some((vec![operand], if has_choice { cost(operand)? } else { 0 }))
            }
            QueryNode::Operator(Operator::Not) => pop().and(None),
            QueryNode::Operator(Operator::Or) => pop().zip(pop()).map(|(right, mut left)| {
                left.0.extend(right.0);
                (left.0, left.1 + right.1)
            }),
            QueryNode::Operator(Operator::And | Operator::Phrase(_)) => [pop(), pop()]
                .into_iter()
                .flatten()
                .min_by_key(|(_, cost)| *cost),
        };
        subtrees.push(required);
    }
    // The empty query matches nothing.
    Ok(subtrees
        .pop()
        .map_or(Some(vec![]), |root| root.map(|(operands, _)| operands)))
}
