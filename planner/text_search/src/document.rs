//! Collects the lexemes of texts into a vector.

use crate::Configuration;
use repr::SqlError;
use repr::search::{POSITIONS_MAX, Position, TsVector, VectorBuilder, Weight};
use std::borrow::Cow;

/// `to_tsvector` keeps one position less than the type could.
const POSITIONS_KEPT: usize = POSITIONS_MAX - 1;
/// The occurrences of a long text are sorted and pruned whenever they have doubled, from this number on.
const UNPRUNED_MAX: usize = 1 << 16;

/// The lexemes of one or several texts.
#[derive(Debug)]
pub struct Document<'a> {
    configuration: Configuration,
    occurrences: Vec<(Cow<'a, str>, u16)>,
    prune_at: usize,
    words: usize,
}

impl<'a> Document<'a> {
    pub fn new(configuration: Configuration) -> Document<'a> {
        Document {
            configuration,
            occurrences: vec![],
            prune_at: UNPRUNED_MAX,
            words: 0,
        }
    }

    /// The vector of one text.
    ///
    /// # Errors
    /// As [`Document::push`].
    pub fn vector_of(configuration: Configuration, text: &str) -> Result<TsVector, SqlError> {
        let mut document = Document::new(configuration);
        document.push(text)?;
        document.finish()
    }

    /// Appends a text, and tells whether it has a lexeme.
    ///
    /// # Errors
    /// 54000 if the lexemes are too many for a vector.
    pub fn push(&mut self, text: &'a str) -> Result<bool, SqlError> {
        let (before, mut has_lexeme) = (self.words, false);
        let words = self.configuration.analyze(text, |word| {
            if let Some(lexeme) = word.lexeme {
                let position = Position::new(before + word.position, Weight::D);
                self.occurrences.push((lexeme, position.number()));
                has_lexeme = true;
            }
            if self.occurrences.len() >= self.prune_at {
                self.prune();
                self.prune_at = UNPRUNED_MAX.max(2 * self.occurrences.len());
                self.pack()?;
            }
            Ok(())
        });
        self.words += words?;
        Ok(has_lexeme)
    }

    /// Leaves a position out, so that no phrase matches across the end of the last text.
    pub fn push_gap(&mut self) {
        self.words += 1;
    }

    /// # Errors
    /// As [`Document::push`].
    pub fn finish(mut self) -> Result<TsVector, SqlError> {
        self.prune();
        self.pack()
    }

    /// All words from [`Position::LAST`] on have one position, so at most that many repetitions remain.
    fn prune(&mut self) {
        self.occurrences.sort_unstable();
        self.occurrences.dedup();
    }

    fn pack(&self) -> Result<TsVector, SqlError> {
        let mut vector = VectorBuilder::default();
        for equal in self.occurrences.chunk_by(|a, b| a.0 == b.0) {
            let numbers = equal
                .iter()
                .take(POSITIONS_KEPT)
                .map(|(_, number)| usize::from(*number));
            vector.push(
                &equal[0].0,
                numbers.map(|number| Position::new(number, Weight::D)),
            )?;
        }
        Ok(vector.finish())
    }
}
