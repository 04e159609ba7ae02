//! Trigrams, as in the extension pg_trgm: the groups of three consecutive characters of a text's words.
//!
//! A word consists of letters and digits. It is put into lower case, with two blanks before it and one after it.
//!
//! ```text
//! Cat!      "  c"   " ca"   "cat"   "at "
//! ```

use crate::EffortSink;
use crate::characters::is_letter_or_digit;
use hashbrown::HashMap;
use repr::SqlError;
use repr::case::lower_char;
use repr::search::legacy_crc;
use std::fmt;

const STEPS_PER_BYTE: usize = 16;

/// Three ASCII characters, or three bytes of a checksum of others. PostgreSQL orders them as signed bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Trigram(u32);

const SIGN_BITS: u32 = 0x0080_8080;

impl Trigram {
    #[inline]
    fn new(chars: [char; 3]) -> Trigram {
        let [a, b, c] = match chars.iter().all(char::is_ascii) {
            true => chars.map(|c| c as u8),
            false => {
                let (mut text, mut length) = ([0; 12], 0);
                chars
                    .iter()
                    .for_each(|c| length += c.encode_utf8(&mut text[length..]).len());
                let [a, b, c, _] = legacy_crc(&text[..length]).to_le_bytes();
                [a, b, c]
            }
        };
        Trigram(u32::from_be_bytes([0, a, b, c]) ^ SIGN_BITS)
    }

    /// The three bytes as a number.
    pub fn bits(self) -> u32 {
        self.0 ^ SIGN_BITS
    }
}

impl fmt::Display for Trigram {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [_, bytes @ ..] = self.bits().to_be_bytes();
        match bytes
            .iter()
            .all(|byte| byte.is_ascii_alphanumeric() || *byte == b' ')
        {
            true => bytes
                .iter()
                .try_for_each(|byte| write!(out, "{}", char::from(*byte))),
            false => write!(out, "{:#08x}", self.bits()),
        }
    }
}

/// Shows the trigrams of characters in their order. `None` stands for unknown characters, and ends no word.
fn each_trigram(
    chars: impl Iterator<Item = Option<char>>,
    mut see: impl FnMut(Trigram, WordEdges),
) {
    let mut before = [Some(' '); 2];
    for c in chars.chain([Some(' ')]) {
        let c = c.map(|c| {
            Some(lower_char(c))
                .filter(|c| is_letter_or_digit(*c))
                .unwrap_or(' ')
        });
        if let ([Some(a), Some(b)], Some(c)) = (before, c)
            && [b, c] != [' '; 2]
        {
            see(
                Trigram::new([a, b, c]),
                WordEdges {
                    begins: b == ' ',
                    ends: c == ' ',
                },
            );
        }
        before = if c == Some(' ') {
            [c, c]
        } else {
            [before[1], c]
        };
    }
}

/// Whether a trigram is the first or the last one of its word.
#[derive(Clone, Copy, Debug)]
struct WordEdges {
    begins: bool,
    ends: bool,
}

fn distinct(chars: impl Iterator<Item = Option<char>>) -> Vec<Trigram> {
    let prune = |trigrams: &mut Vec<Trigram>| {
        trigrams.sort_unstable();
        trigrams.dedup();
    };
    let (mut trigrams, mut prune_at) = (vec![], 1 << 16);
    each_trigram(chars, |trigram, _| {
        trigrams.push(trigram);
        if trigrams.len() >= prune_at {
            prune(&mut trigrams);
            prune_at = prune_at.max(2 * trigrams.len());
        }
    });
    prune(&mut trigrams);
    trigrams
}

/// The distinct trigrams of a text, ascending.
pub fn of_text(text: &str) -> Vec<Trigram> {
    distinct(text.chars().map(Some))
}

/// The distinct trigrams that every text has which is LIKE or ILIKE the pattern, ascending.
pub fn of_pattern(pattern: &str) -> Vec<Trigram> {
    let mut chars = pattern.chars();
    distinct(std::iter::from_fn(|| match chars.next()? {
        '%' | '_' => Some(None),
        '\\' => Some(chars.next()),
        c => Some(Some(c)),
    }))
}

/// The share of common members in two sets of these sizes.
fn jaccard(common: usize, a: usize, b: usize) -> f32 {
    match common {
        0 => 0.0,
        _ => common as f32 / (a + b - common) as f32,
    }
}

/// The share of trigrams that two texts have in common, from 0 to 1.
///
/// # Errors
/// Only those of `effort`.
pub fn similarity(a: &str, b: &str, effort: EffortSink) -> Result<f32, SqlError> {
    effort(STEPS_PER_BYTE * (a.len() + b.len()))?;
    let (a, b) = (of_text(a), of_text(b));
    let common = a.iter().filter(|trigram| b.binary_search(trigram).is_ok());
    Ok(jaccard(common.count(), a.len(), b.len()))
}

/// The fewest of its `count` trigrams that a text shares with any other whose similarity, of whatever kind,
/// reaches the threshold.
pub fn shared_min(count: usize, threshold: f64) -> usize {
    let reaches = |common: &usize| f64::from(jaccard(*common, count, *common)) >= threshold;
    (0..=count).find(reaches).unwrap_or(count + 1)
}

/// Where a run of trigrams may begin and end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    Any,
    WholeWords,
}

/// The greatest similarity of `word` to a run of consecutive trigrams of `text`.
///
/// The search is greedy, as in PostgreSQL: it moves the end of the run forward, and for each end moves the start
/// forward to where the similarity is greatest. The start never moves back.
///
/// # Errors
/// Only those of `effort`.
pub fn word_similarity(
    word: &str,
    text: &str,
    extent: Extent,
    effort: EffortSink,
) -> Result<f32, SqlError> {
    effort(STEPS_PER_BYTE * (word.len() + text.len()))?;
    let whole_words = extent == Extent::WholeWords;
    let wanted = of_text(word);
    let mut sequence = vec![];
    each_trigram(text.chars().map(Some), |trigram, edges| {
        sequence.push(RunMember {
            trigram,
            edges,
            is_wanted: wanted.binary_search(&trigram).is_ok(),
            is_last: false,
        });
    });
    let first = match whole_words {
        true => Some(0),
        false => sequence.iter().position(|member| member.is_wanted),
    };
    let Some(start) = first else {
        return Ok(0.0);
    };
    let (mut run, mut best, mut places) = (
        Run {
            start,
            distinct: 0,
            common: 0,
        },
        0f32,
        HashMap::new(),
    );
    let score = |run: Run| jaccard(run.common, wanted.len(), run.distinct);
    for end in start..sequence.len() {
        sequence[end].is_last = true;
        let member = sequence[end];
        match places
            .insert(member.trigram, end)
            .filter(|before| *before >= run.start)
        {
            Some(before) => sequence[before].is_last = false,
            None => {
                run.distinct += 1;
                run.common += usize::from(member.is_wanted);
            }
        }
        let may_end = if whole_words {
            member.edges.ends
        } else {
            member.is_wanted
        };
        if may_end {
            effort(4 * (end - run.start))?;
            let mut shorter = run;
            for dropped in &sequence[run.start..=end] {
                if (dropped.edges.begins || !whole_words) && score(shorter) > score(run) {
                    run = shorter;
                }
                shorter.start += 1;
                shorter.distinct -= usize::from(dropped.is_last);
                shorter.common -= usize::from(dropped.is_last && dropped.is_wanted);
            }
            best = best.max(score(run));
        }
    }
    Ok(best)
}

#[derive(Clone, Copy)]
struct RunMember {
    trigram: Trigram,
    edges: WordEdges,
    is_wanted: bool,
    /// Whether the run has no later occurrence of the trigram.
    is_last: bool,
}

/// Consecutive trigrams, with the number of distinct ones, and of those that are wanted.
#[derive(Clone, Copy)]
struct Run {
    start: usize,
    distinct: usize,
    common: usize,
}
