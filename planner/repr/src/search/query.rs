//! `tsquery`: a tree of operators over lexemes, packed in postfix order. So every pass over a query is a loop
//! with a stack, and a chain of thousands of operators needs no recursion.
//!
//! ```text
//! fat & !rat:*A     ->     fat   rat:*A   !   &
//! ```
//!
//! A node begins with a byte of its kind, in which [`IN_PHRASE`] may be set. An operand continues with a byte
//! of weights, the length of its text in two bytes and the text, a phrase operator with its distance in two.

use super::{
    DISTANCE_MAX, VALUE_BYTES_MAX, Weight, Weights, check_lexeme, is_lexeme, legacy_crc, too_large,
};
use crate::{Datum, RowArena, SqlError, SqlState};
use std::cmp::Ordering;

/// The most results that wait for their operators while a query is evaluated. Each may list 16,383 positions.
const NESTING_MAX: usize = 1024;
const NODES_MAX: usize = 1 << 20;

const WORD: u8 = 0;
const PREFIX: u8 = 5;
/// Marks the nodes below a phrase operator, for which a match needs positions.
const IN_PHRASE: u8 = 0x80;

/// A lexeme that a query asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operand<'a> {
    text: &'a [u8],
    /// If the set is empty, every weight matches.
    pub weights: Weights,
    pub is_prefix: bool,
}

impl<'a> Operand<'a> {
    pub fn new(text: &'a str, weights: Weights, is_prefix: bool) -> Operand<'a> {
        Operand {
            text: text.as_bytes(),
            weights,
            is_prefix,
        }
    }

    #[inline]
    pub fn bytes(self) -> &'a [u8] {
        self.text
    }

    pub fn text(self) -> &'a str {
        str::from_utf8(self.text).expect("queries are valid")
    }

    #[inline]
    pub fn matches(self, lexeme: &[u8]) -> bool {
        lexeme == self.text || self.is_prefix && lexeme.starts_with(self.text)
    }

    #[inline]
    pub fn accepts(self, weight: Weight) -> bool {
        self.weights.is_empty() || self.weights.has(weight)
    }

    /// PostgreSQL sorts operands by this number first.
    pub fn order_rank(self) -> u32 {
        legacy_crc(self.text) ^ (u32::MAX >> 1)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    Not,
    And,
    Or,
    /// The right side begins so many words after the end of the left side.
    Phrase(u16),
}

impl Operator {
    /// # Errors
    /// 22023 if the distance is out of range.
    pub fn phrase(distance: i64) -> Result<Operator, SqlError> {
        let distance = u16::try_from(distance).ok().filter(|n| *n <= DISTANCE_MAX);
        distance.map(Operator::Phrase).ok_or_else(|| {
            let message = format!(
                "distance in phrase operator must be an integer value between zero and {DISTANCE_MAX} inclusive"
            );
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })
    }

    /// The operator's number in the packed form and in PostgreSQL's binary form.
    pub fn code(self) -> u8 {
        match self {
            Operator::Not => 1,
            Operator::And => 2,
            Operator::Or => 3,
            Operator::Phrase(_) => 4,
        }
    }

    pub(super) fn from_code(code: u8, distance: impl FnOnce() -> Option<u16>) -> Option<Operator> {
        match code {
            1 => Some(Operator::Not),
            2 => Some(Operator::And),
            3 => Some(Operator::Or),
            4 => distance()
                .filter(|n| *n <= DISTANCE_MAX)
                .map(Operator::Phrase),
            _ => None,
        }
    }

    pub fn is_phrase(self) -> bool {
        matches!(self, Operator::Phrase(_))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryNode<'a> {
    Operand(Operand<'a>),
    Operator(Operator),
}

impl QueryNode<'_> {
    fn arity(self) -> usize {
        match self {
            QueryNode::Operand(_) => 0,
            QueryNode::Operator(Operator::Not) => 1,
            QueryNode::Operator(Operator::And | Operator::Or | Operator::Phrase(_)) => 2,
        }
    }

    fn pack(self, out: &mut Vec<u8>) {
        match self {
            QueryNode::Operand(Operand {
                text,
                weights,
                is_prefix,
            }) => {
                out.extend([if is_prefix { PREFIX } else { WORD }, weights.bits()]);
                out.extend((text.len() as u16).to_le_bytes());
                out.extend(text);
            }
            QueryNode::Operator(operator) => {
                out.push(operator.code());
                if let Operator::Phrase(distance) = operator {
                    out.extend(distance.to_le_bytes());
                }
            }
        }
    }
}

/// Takes the first node, and tells whether it is below a phrase operator.
#[inline]
fn take_node<'a>(rest: &mut &'a [u8]) -> Option<(QueryNode<'a>, bool)> {
    let number = |rest: &mut &[u8]| Some(u16::from_le_bytes(rest.split_off(..2)?.try_into().ok()?));
    let first = *rest.split_off_first()?;
    let node = match first & !IN_PHRASE {
        kind @ (WORD | PREFIX) => {
            let (weights, length) = (Weights::from_bits(*rest.split_off_first()?)?, number(rest)?);
            let text = rest.split_off(..usize::from(length))?;
            QueryNode::Operand(Operand {
                text,
                weights,
                is_prefix: kind == PREFIX,
            })
        }
        code => QueryNode::Operator(Operator::from_code(code, || number(rest))?),
    };
    Some((node, first & IN_PHRASE != 0))
}

/// A packed `tsquery`.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct TsQueryRef<'a>(&'a [u8]);

impl<'a> TsQueryRef<'a> {
    /// The bytes must have passed [`TsQueryRef::validate`], or the methods panic.
    pub(crate) fn from_valid(bytes: &'a [u8]) -> TsQueryRef<'a> {
        TsQueryRef(bytes)
    }

    pub(crate) fn validate(bytes: &[u8]) -> Result<(), &'static str> {
        let packed = TsQuery::from_postfix(TsQueryRef(bytes).nodes());
        (packed.is_some_and(|query| query.0 == bytes))
            .then_some(())
            .ok_or("tsquery is malformed")
    }

    pub fn as_bytes(self) -> &'a [u8] {
        self.0
    }

    /// An empty query matches nothing.
    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    /// The nodes in postfix order, each with whether it is below a phrase operator.
    #[inline]
    pub fn nodes_in_phrases(self) -> impl Iterator<Item = (QueryNode<'a>, bool)> {
        let mut rest = self.0;
        std::iter::from_fn(move || take_node(&mut rest))
    }

    /// The nodes in postfix order.
    pub fn nodes(self) -> impl Iterator<Item = QueryNode<'a>> {
        self.nodes_in_phrases().map(|(node, _)| node)
    }

    /// The operands from left to right.
    pub fn operands(self) -> impl Iterator<Item = Operand<'a>> {
        self.nodes().filter_map(|node| match node {
            QueryNode::Operand(operand) => Some(operand),
            QueryNode::Operator(_) => None,
        })
    }

    /// The nodes in postfix order, each with the place of the first node of its subtree.
    pub(super) fn subtrees(self) -> Vec<(QueryNode<'a>, usize)> {
        let mut nodes: Vec<(QueryNode<'a>, usize)> = vec![];
        for node in self.nodes() {
            let first = (0..node.arity()).fold(nodes.len(), |next, _| nodes[next - 1].1);
            nodes.push((node, first));
        }
        nodes
    }

    /// Bytes that sort as PostgreSQL sorts queries: by their sizes, and then by their nodes from the root, the
    /// right side first. Weights and prefix marks, which PostgreSQL ignores, break ties.
    pub fn order_key(self) -> Vec<u8> {
        let nodes = self.subtrees();
        let texts = self.operands().map(|operand| operand.text.len() + 1).sum();
        let mut key = [nodes.len(), texts]
            .map(|n| (n as u32).to_be_bytes())
            .concat();
        // The distances of the phrase operators whose subtrees have not ended.
        let mut distances = vec![];
        for (at, &(node, first)) in nodes.iter().enumerate().rev() {
            match node {
                QueryNode::Operand(operand) => {
                    key.push(u8::MAX);
                    key.extend(operand.order_rank().to_be_bytes());
                    key.extend(operand.text);
                    key.push(0);
                }
                QueryNode::Operator(operator) => key.push(!operator.code()),
            }
            if let QueryNode::Operator(Operator::Phrase(distance)) = node {
                distances.push((first, distance));
            }
            while let Some((_, distance)) = distances.pop_if(|(first, _)| *first == at) {
                key.extend((!distance).to_be_bytes());
            }
        }
        key.extend(self.0);
        key
    }
}

impl Ord for TsQueryRef<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        match self == other {
            true => Ordering::Equal,
            false => self.order_key().cmp(&other.order_key()),
        }
    }
}

impl PartialOrd for TsQueryRef<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A `tsquery` that owns its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TsQuery(Vec<u8>);

impl TsQuery {
    /// `None` unless the nodes are one tree within the limits, or there are none.
    pub(super) fn from_postfix<'a>(nodes: impl Iterator<Item = QueryNode<'a>>) -> Option<TsQuery> {
        let mut query = QueryBuilder::default();
        for node in nodes {
            let is_valid = match node {
                QueryNode::Operand(operand) => is_lexeme(operand.text),
                QueryNode::Operator(_) => node.arity() <= query.pending.len(),
            };
            is_valid.then(|| query.push(node).ok())??;
        }
        (query.pending.len() <= 1).then(|| query.finish())
    }

    pub fn as_ref(&self) -> TsQueryRef<'_> {
        TsQueryRef(&self.0)
    }

    pub fn into_datum(self, arena: &RowArena) -> Datum<'_> {
        Datum::TsQuery(TsQueryRef(arena.push_vec(self.0)))
    }
}

/// Packs nodes that come in postfix order, and drops the operators of stop words.
///
/// A stop word in a phrase still takes its place: `fat <-> the <-> rat` becomes `fat <2> rat`. So each subtree
/// remembers how many words were dropped at its two ends, until a phrase operator adds them to its distance.
#[derive(Debug, Default)]
pub struct QueryBuilder {
    bytes: Vec<u8>,
    /// The offset and the arity of each node.
    nodes: Vec<(usize, usize)>,
    text_bytes: usize,
    pending: Vec<Subtree>,
}

#[derive(Clone, Copy, Debug)]
enum Subtree {
    /// Only stop words, of which the first and the last are so far apart.
    Dropped {
        width: u16,
    },
    Kept {
        gap_before: u16,
        gap_after: u16,
    },
}

impl Subtree {
    const WHOLE: Subtree = Subtree::Kept {
        gap_before: 0,
        gap_after: 0,
    };
}

impl QueryBuilder {
    /// # Errors
    /// 54000 if the query is too large, 54001 if it nests too deeply.
    ///
    /// # Panics
    /// If an operator lacks an operand.
    pub fn push(&mut self, node: QueryNode<'_>) -> Result<(), SqlError> {
        match node {
            QueryNode::Operand(operand) => {
                check_lexeme(operand.text())?;
                self.text_bytes += operand.text.len() + 1;
                self.push_subtree(Subtree::WHOLE)?;
                self.pack(node)
            }
            QueryNode::Operator(operator) => self.push_operator(operator),
        }
    }

    /// Appends an operand that is left out of the query.
    ///
    /// # Errors
    /// As [`QueryBuilder::push`].
    pub fn push_stop_word(&mut self) -> Result<(), SqlError> {
        self.push_subtree(Subtree::Dropped { width: 0 })
    }

    /// Applies an operator to the last subtree, or to the last two.
    ///
    /// # Errors
    /// As [`QueryBuilder::push`].
    pub fn push_operator(&mut self, operator: Operator) -> Result<(), SqlError> {
        use Subtree::{Dropped, Kept};
        let mut pop = || self.pending.pop().expect("an operator has its operands");
        let right = pop();
        let sum = |parts: [u16; 3]| parts.into_iter().sum::<u16>().min(DISTANCE_MAX);
        let (subtree, kept) = match operator {
            Operator::Not => (right, matches!(right, Kept { .. }).then_some(operator)),
            Operator::And | Operator::Or => match (pop(), right) {
                (Dropped { width: a }, Dropped { width: b }) => (Dropped { width: a.max(b) }, None),
                (Dropped { .. }, only) | (only, Dropped { .. }) => (only, None),
                (Kept { .. }, Kept { .. }) => (Subtree::WHOLE, Some(operator)),
            },
            Operator::Phrase(distance) => match (pop(), right) {
                (Dropped { width: a }, Dropped { width: b }) => (
                    Dropped {
                        width: sum([a, distance, b]),
                    },
                    None,
                ),
                (
                    Dropped { width },
                    Kept {
                        gap_before,
                        gap_after,
                    },
                ) => (
                    Kept {
                        gap_before: sum([width, distance, gap_before]),
                        gap_after,
                    },
                    None,
                ),
                (
                    Kept {
                        gap_before,
                        gap_after,
                    },
                    Dropped { width },
                ) => (
                    Kept {
                        gap_before,
                        gap_after: sum([gap_after, distance, width]),
                    },
                    None,
                ),
                (
                    Kept {
                        gap_before,
                        gap_after: a,
                    },
                    Kept {
                        gap_before: b,
                        gap_after,
                    },
                ) => (
                    Kept {
                        gap_before,
                        gap_after,
                    },
                    Some(Operator::Phrase(sum([a, distance, b]))),
                ),
            },
        };
        self.pending.push(subtree);
        kept.map_or(Ok(()), |operator| self.pack(QueryNode::Operator(operator)))
    }

    fn push_subtree(&mut self, subtree: Subtree) -> Result<(), SqlError> {
        self.pending.push(subtree);
        (self.pending.len() <= NESTING_MAX)
            .then_some(())
            .ok_or_else(|| {
                let message = format!("tsquery is nested more than {NESTING_MAX} levels deep");
                SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message)
            })
    }

    fn pack(&mut self, node: QueryNode<'_>) -> Result<(), SqlError> {
        self.nodes.push((self.bytes.len(), node.arity()));
        node.pack(&mut self.bytes);
        let fits = self.nodes.len() <= NODES_MAX && self.text_bytes <= VALUE_BYTES_MAX;
        fits.then_some(())
            .ok_or_else(|| too_large("tsquery is too large"))
    }

    /// # Panics
    /// If operands wait for an operator.
    pub fn finish(mut self) -> TsQuery {
        assert!(self.pending.len() <= 1, "a query is one tree");
        // From the root down: for each subtree that has not been visited, whether a phrase is above it.
        let mut in_phrase = vec![false];
        for (offset, arity) in self.nodes.into_iter().rev() {
            let is_below = in_phrase.pop().expect("a node has a parent");
            let is_phrase = self.bytes[offset] == Operator::Phrase(0).code();
            self.bytes[offset] |= u8::from(is_below) * IN_PHRASE;
            in_phrase.extend(std::iter::repeat_n(is_below || is_phrase, arity));
        }
        TsQuery(self.bytes)
    }
}
