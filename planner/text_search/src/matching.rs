//! Evaluates a query on a document.
//!
//! Outside of phrases a node is true or false. Below a phrase operator it is the set of positions at which a
//! match ends, and the width of such a match. NOT makes the complement of the set. The other operators shift
//! the sets of their two sides until they line up, and then intersect or unite them.
//!
//! ```text
//! 'fat':2,7 'rat':3,9       fat <-> rat   =   ({2, 7} + 1) and {3, 9}   =   {3}, width 1
//! ```

use repr::SqlError;
use repr::search::{Lexeme, Operand, Operator, QueryNode, TsQueryRef, TsVectorRef};
use smallvec::SmallVec;

const STEPS_PER_NODE: usize = 32;

/// Receives steps of about a nanosecond. Its error ends the evaluation.
pub type EffortSink = fn(usize) -> Result<(), SqlError>;

/// Distinct positions, ascending.
pub(crate) type Positions = SmallVec<u32, 8>;

/// A document, or a part of one. `number` counts the operands of the query from the left.
pub(crate) trait Occurrences {
    fn has(&self, number: usize, operand: Operand<'_>) -> Result<bool, SqlError>;

    /// `None` if the operand occurs, but its positions are unknown.
    fn positions(&self, number: usize, operand: Operand<'_>)
    -> Result<Option<Positions>, SqlError>;
}

/// The operator `@@`.
///
/// # Errors
/// Only those of `effort`.
pub fn matches(
    vector: TsVectorRef<'_>,
    query: TsQueryRef<'_>,
    effort: EffortSink,
) -> Result<bool, SqlError> {
    evaluate(query, &WholeVector { vector, effort }, effort)
}

/// The lexemes of a vector that an operand stands for.
pub(crate) fn lexemes_of<'a>(
    vector: TsVectorRef<'a>,
    operand: Operand<'_>,
) -> impl Iterator<Item = Lexeme<'a>> {
    vector
        .seek(operand.bytes())
        .take_while(move |lexeme| operand.matches(lexeme.bytes()))
}

struct WholeVector<'a> {
    vector: TsVectorRef<'a>,
    effort: EffortSink,
}

impl Occurrences for WholeVector<'_> {
    fn has(&self, _: usize, operand: Operand<'_>) -> Result<bool, SqlError> {
        for lexeme in lexemes_of(self.vector, operand) {
            if lexeme.is_stripped() || lexeme.positions().any(|at| operand.accepts(at.weight())) {
                return Ok(true);
            }
            (self.effort)(STEPS_PER_NODE + lexeme.positions().len())?;
        }
        Ok(false)
    }

    fn positions(&self, _: usize, operand: Operand<'_>) -> Result<Option<Positions>, SqlError> {
        let mut positions = Positions::new();
        for lexeme in lexemes_of(self.vector, operand) {
            if lexeme.is_stripped() {
                return Ok(None);
            }
            (self.effort)(STEPS_PER_NODE * lexeme.positions().len())?;
            let accepted = lexeme.positions().filter(|at| operand.accepts(at.weight()));
            positions.extend(accepted.map(|at| u32::from(at.number())));
        }
        if operand.is_prefix {
            positions.sort_unstable();
            positions.dedup();
        }
        Ok(Some(positions))
    }
}

pub(crate) fn evaluate(
    query: TsQueryRef<'_>,
    document: &impl Occurrences,
    effort: EffortSink,
) -> Result<bool, SqlError> {
    const COMPLETE: &str = "an operator has operands";
    let mut truths = SmallVec::<bool, 16>::new();
    // `None` stands for a match at unknown positions.
    let mut sets = SmallVec::<Option<MatchEnds>, 2>::new();
    let mut operands = 0;
    for (node, is_in_phrase) in query.nodes_in_phrases() {
        let mut steps = STEPS_PER_NODE;
        match node {
            QueryNode::Operand(operand) => {
                match is_in_phrase {
                    true => sets.push(
                        document
                            .positions(operands, operand)?
                            .map(MatchEnds::of_lexeme),
                    ),
                    false => truths.push(document.has(operands, operand)?),
                }
                operands += 1;
            }
            QueryNode::Operator(Operator::Not) if is_in_phrase => {
                if let Some(set) = sets.last_mut().expect(COMPLETE) {
                    set.is_complement ^= true;
                }
            }
            QueryNode::Operator(Operator::Not) => *truths.last_mut().expect(COMPLETE) ^= true,
            QueryNode::Operator(operator) if is_in_phrase || operator.is_phrase() => {
                let (right, left) = (sets.pop().expect(COMPLETE), sets.pop().expect(COMPLETE));
                steps += [&left, &right]
                    .into_iter()
                    .flatten()
                    .map(|set| 4 * set.ends.len())
                    .sum::<usize>();
                let set = MatchEnds::combine(operator, left, right);
                match is_in_phrase {
                    true => sets.push(set),
                    false => truths.push(set.is_some_and(|set| !set.is_empty())),
                }
            }
            QueryNode::Operator(operator) => {
                let (right, left) = (truths.pop().expect(COMPLETE), truths.pop().expect(COMPLETE));
                truths.push(if operator == Operator::And {
                    left && right
                } else {
                    left || right
                });
            }
        }
        effort(steps)?;
    }
    Ok(truths.pop().unwrap_or(false))
}

/// The positions at which the matches of a subtree end.
#[derive(Debug, Default)]
struct MatchEnds {
    ends: Positions,
    /// Whether the subtree matches at all other positions instead.
    is_complement: bool,
    /// The distance from the first word of a match to the last.
    width: u32,
}

impl MatchEnds {
    fn of_lexeme(ends: Positions) -> MatchEnds {
        MatchEnds {
            ends,
            is_complement: false,
            width: 0,
        }
    }

    fn is_empty(&self) -> bool {
        self.ends.is_empty() && !self.is_complement
    }

    fn combine(
        operator: Operator,
        left: Option<MatchEnds>,
        right: Option<MatchEnds>,
    ) -> Option<MatchEnds> {
        let is_union = operator == Operator::Or;
        let empty_sides = [&left, &right]
            .into_iter()
            .flatten()
            .filter(|set| set.is_empty())
            .count();
        if empty_sides > usize::from(is_union) {
            return Some(MatchEnds::default());
        }
        let (left, right) = (left?, right?);
        let [left_width, right_width] =
            [&left, &right].map(|set| if set.is_empty() { 0 } else { set.width });
        // A phrase ends with its right side. The sides of AND and OR begin together.
        let (width, right_shift) = match operator {
            Operator::Phrase(distance) => (
                left_width
                    .saturating_add(right_width)
                    .saturating_add(distance.into()),
                0,
            ),
            Operator::And | Operator::Or | Operator::Not => (
                left_width.max(right_width),
                left_width.saturating_sub(right_width),
            ),
        };
        let holds = |in_left: bool, in_right: bool| {
            let (left, right) = (
                in_left != left.is_complement,
                in_right != right.is_complement,
            );
            if is_union {
                left || right
            } else {
                left && right
            }
        };
        let [mut lefts, mut rights] =
            [(&left, width - left_width), (&right, right_shift)].map(|(set, shift)| {
                set.ends
                    .iter()
                    .map(move |end| end.saturating_add(shift))
                    .peekable()
            });
        let (is_complement, mut ends) = (holds(false, false), Positions::new());
        while let Some(&end) = [lefts.peek(), rights.peek()].into_iter().flatten().min() {
            if holds(
                lefts.next_if_eq(&end).is_some(),
                rights.next_if_eq(&end).is_some(),
            ) != is_complement
            {
                ends.push(end);
            }
        }
        Some(MatchEnds {
            ends,
            is_complement,
            width,
        })
    }
}
