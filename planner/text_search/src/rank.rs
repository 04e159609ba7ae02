//! Scores how well a document matches a query: by the frequency and nearness of lexemes (`ts_rank`), or by the
//! density of the passages that match (`ts_rank_cd`). The arithmetic changes between single and double
//! precision where PostgreSQL's does, so that the scores are equal to the last digit.

use crate::matching::{Occurrences, Positions, evaluate, lexemes_of};
use crate::spend;
use repr::SqlError;
use repr::search::{
    DISTANCE_MAX, Lexeme, Operand, Operator, Position, QueryNode, TsQueryRef, TsVectorRef, Weight,
};
use smallvec::SmallVec;
use std::f64::consts::LN_2;

/// The limit of the sum of 1/n², in the digits that PostgreSQL has of it.
const SQUARES_SUM: f64 = 1.644_934_066_85;

// The bits of the argument `normalization`. Each divides the score by something.
const BY_LOG_LENGTH: i32 = 1;
const BY_LENGTH: i32 = 2;
const BY_COVER_DISTANCE: i32 = 4;
const BY_LEXEMES: i32 = 8;
const BY_LOG_LEXEMES: i32 = 16;
const BY_ITSELF_PLUS_ONE: i32 = 32;

/// The optional arguments of both functions.
#[derive(Clone, Copy, Debug)]
pub struct Ranking {
    /// The values of the weights D, C, B and A.
    pub weights: [f32; 4],
    pub normalization: i32,
}

impl Default for Ranking {
    fn default() -> Ranking {
        Ranking {
            weights: [0.1, 0.2, 0.4, 1.0],
            normalization: 0,
        }
    }
}

/// The number of words. A lexeme without positions counts once.
fn length(vector: TsVectorRef<'_>) -> usize {
    vector
        .iter()
        .map(|lexeme| lexeme.positions().len().max(1))
        .sum()
}

/// The positions of a lexeme. A stripped one counts as one of the least weight at the end.
fn assumed_positions(lexeme: Lexeme<'_>) -> impl Iterator<Item = Position> {
    let last = Position::new(Position::LAST.into(), Weight::D);
    lexeme
        .positions()
        .chain(lexeme.is_stripped().then_some(last))
}

/// How much two words count that are so far apart.
fn nearness(distance: u16) -> f32 {
    match distance {
        101.. => 1e-30,
        _ => (1.0 / (1.005 + 0.05 * (f64::from(distance) / 1.5 - 2.0).exp())) as f32,
    }
}

impl Ranking {
    fn value(&self, position: Position) -> f32 {
        self.weights[position.weight() as usize]
    }

    fn has(&self, bit: i32) -> bool {
        self.normalization & bit != 0
    }

    /// `ts_rank`.
    ///
    /// # Errors
    /// The statement is cancelled.
    pub fn by_frequency(
        &self,
        vector: TsVectorRef<'_>,
        query: TsQueryRef<'_>,
    ) -> Result<f32, SqlError> {
        let Some(root) = query.nodes().last().filter(|_| !vector.is_empty()) else {
            return Ok(0.0);
        };
        let mut operands = SmallVec::<Operand<'_>, 8>::from_iter(query.operands());
        operands.reverse();
        operands.sort_by_key(|operand| operand.bytes());
        operands.dedup_by_key(|operand| operand.bytes());
        let needs_all = matches!(
            root,
            QueryNode::Operator(Operator::And | Operator::Phrase(_))
        );
        let mut score = match needs_all && operands.len() > 1 {
            true => self.of_pairs(vector, &operands)?,
            false => self.of_single_words(vector, &operands)?,
        };
        let by_log =
            |score: f32, n: usize| (f64::from(score) / (((n + 1) as f64).ln() / LN_2)) as f32;
        if self.has(BY_LOG_LENGTH) {
            score = by_log(score, length(vector));
        }
        if self.has(BY_LENGTH) {
            score /= length(vector) as f32;
        }
        if self.has(BY_LEXEMES) {
            score /= vector.len() as f32;
        }
        if self.has(BY_LOG_LEXEMES) {
            score = by_log(score, vector.len());
        }
        if self.has(BY_ITSELF_PLUS_ONE) {
            score /= score + 1.0;
        }
        Ok(score)
    }

    /// The nth occurrence of a lexeme counts 1/n² of its weight, but the one with the greatest weight in full.
    fn of_single_words(
        &self,
        vector: TsVectorRef<'_>,
        operands: &[Operand<'_>],
    ) -> Result<f32, SqlError> {
        let mut score = 0f32;
        for lexeme in operands
            .iter()
            .flat_map(|operand| lexemes_of(vector, *operand))
        {
            spend(32 + 8 * lexeme.positions().len())?;
            let (mut sum, mut best, mut best_share) = (0f32, -1f32, 0f32);
            for (position, n) in assumed_positions(lexeme).zip(1..) {
                let value = self.value(position);
                let share = value / (n * n) as f32;
                sum += share;
                if value > best {
                    (best, best_share) = (value, share);
                }
            }
            score = (f64::from(score) + f64::from(best + sum - best_share) / SQUARES_SUM) as f32;
        }
        Ok(score / operands.len() as f32)
    }

    /// Each pair of occurrences of different operands counts like an independent probability.
    fn of_pairs(&self, vector: TsVectorRef<'_>, operands: &[Operand<'_>]) -> Result<f32, SqlError> {
        // The last lexeme of each earlier operand.
        let (mut score, mut earlier) = (None::<f32>, SmallVec::<Lexeme<'_>, 8>::new());
        for operand in operands {
            let mut last = None;
            for lexeme in lexemes_of(vector, *operand) {
                for &other in &earlier {
                    spend(32 * (1 + lexeme.positions().len() * other.positions().len()))?;
                    let pairs = assumed_positions(lexeme)
                        .flat_map(|a| assumed_positions(other).map(move |b| (a, b)));
                    for (a, b) in pairs {
                        let distance = match a.number().abs_diff(b.number()) {
                            0 if lexeme.is_stripped() || other.is_stripped() => DISTANCE_MAX,
                            0 => continue,
                            distance => distance,
                        };
                        let pair = (self.value(a) * self.value(b) * nearness(distance)).sqrt();
                        let either = |score| {
                            (1.0 - (1.0 - f64::from(score)) * (1.0 - f64::from(pair))) as f32
                        };
                        score = Some(score.map_or(pair, either));
                    }
                }
                last = Some(lexeme);
            }
            earlier.extend(last);
        }
        Ok(score.unwrap_or(1e-20))
    }

    /// `ts_rank_cd`. A *cover* is a shortest passage that matches. It counts the harmonic mean of its weights,
    /// divided by one more than the number of other words in it.
    ///
    /// # Errors
    /// The statement is cancelled, or has too little memory.
    pub fn by_cover_density(
        &self,
        vector: TsVectorRef<'_>,
        query: TsQueryRef<'_>,
    ) -> Result<f32, SqlError> {
        let hits = hits(vector, query)?;
        if hits.is_empty() {
            return Ok(0.0);
        }
        let words =
            Vec::from_iter(hits.chunk_by(|a, b| (a.position, a.lexeme) == (b.position, b.lexeme)));
        let mut passage = Passage(vec![Positions::new(); query.operands().count()]);
        let (mut score, mut covers, mut inverse_distances, mut last_middle) = (0f64, 0, 0f64, None);
        let mut from = 0;
        while let Some(end) = passage.grow(query, &words, from..words.len())? {
            let Some(start) = passage.grow(query, &words, (from..=end).rev())? else {
                from += 1;
                continue;
            };
            let cover = || words[start..=end].iter().map(|word| word[0].position);
            let inverse_sum: f64 = cover().map(|at| 1.0 / f64::from(self.value(at))).sum();
            let [first, last] = [start, end].map(|at| usize::from(words[at][0].position.number()));
            // Words that share a position leave the number of others unknown.
            let others = (last - first)
                .checked_sub(end - start)
                .unwrap_or((end - start) / 2);
            score += cover().len() as f64 / inverse_sum / (1 + others) as f64;
            let middle = (first + last) as f64 / 2.0;
            if let Some(before) = last_middle
                .replace(middle)
                .filter(|before| *before < middle)
            {
                inverse_distances += 1.0 / (middle - before);
            }
            covers += 1;
            from = start + 1;
        }
        if self.has(BY_LOG_LENGTH) {
            score /= ((length(vector) + 1) as f64).ln();
        }
        if self.has(BY_LENGTH) {
            score /= length(vector) as f64;
        }
        if self.has(BY_COVER_DISTANCE) && inverse_distances > 0.0 {
            score /= f64::from(covers) / inverse_distances;
        }
        if self.has(BY_LEXEMES) {
            score /= vector.len() as f64;
        }
        if self.has(BY_LOG_LEXEMES) {
            score /= ((vector.len() + 1) as f64).ln() / LN_2;
        }
        if self.has(BY_ITSELF_PLUS_ONE) {
            score /= score + 1.0;
        }
        Ok(score as f32)
    }
}

/// An occurrence of a lexeme that the operand with this number asks for.
struct Hit<'a> {
    position: Position,
    lexeme: &'a [u8],
    operand: usize,
}

/// The hits in the order of the document.
fn hits<'a>(vector: TsVectorRef<'a>, query: TsQueryRef<'_>) -> Result<Vec<Hit<'a>>, SqlError> {
    let mut hits = vec![];
    for (number, operand) in query.operands().enumerate() {
        for lexeme in lexemes_of(vector, operand) {
            let accepted = lexeme.positions().filter(|at| operand.accepts(at.weight()));
            hits.extend(accepted.map(|position| Hit {
                position,
                lexeme: lexeme.bytes(),
                operand: number,
            }));
            repr::effort::report(32 + 64 * lexeme.positions().len(), size_of_val(&*hits))?;
        }
    }
    hits.sort_unstable_by_key(|hit| (hit.position.number(), hit.position.weight(), hit.lexeme));
    Ok(hits)
}

/// The positions of each operand in a part of the document.
struct Passage(Vec<Positions>);

impl Passage {
    /// Begins empty, and adds the words in this order. Returns the first one with which the query matches.
    fn grow(
        &mut self,
        query: TsQueryRef<'_>,
        words: &[&[Hit<'_>]],
        order: impl Iterator<Item = usize>,
    ) -> Result<Option<usize>, SqlError> {
        self.0.iter_mut().for_each(Positions::clear);
        for at in order {
            for hit in words[at] {
                let (positions, number) =
                    (&mut self.0[hit.operand], u32::from(hit.position.number()));
                if let Err(place) = positions.binary_search(&number) {
                    positions.insert(place, number);
                }
            }
            if evaluate(query, self, spend)? {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }
}

impl Occurrences for Passage {
    fn has(&self, number: usize, _: Operand<'_>) -> Result<bool, SqlError> {
        Ok(!self.0[number].is_empty())
    }

    fn positions(&self, number: usize, _: Operand<'_>) -> Result<Option<Positions>, SqlError> {
        Ok(Some(self.0[number].clone()))
    }
}
