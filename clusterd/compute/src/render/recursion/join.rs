//! A join of two collections in a loop.
//!
//! Each change is matched with the history of the other side, and added to that of its own. So
//! every pair of changes meets once, when the second arrives. The match has the later of the two
//! rounds and the product of the two diffs.
//!
//! ```text
//! the left side has (k, a) from round 3 on; (k, b) enters the right side in round 0
//! output: (a, b) in round 3
//! ```

use super::history::{History, Place};
use super::operator::{Change, Logic, Output};
use super::rows::evaluate;
use crate::data::types::WideDiff;
use crate::operator::row_mfp::RowMfp;
use plan::lir::JoinStage;

pub struct Join {
    sides: [History; 2],
    closure: RowMfp,
    current: Option<Probe>,
}

/// A change that is being matched.
struct Probe {
    side: usize,
    change: Change,
    /// The last match so far.
    after: Option<Place>,
}

impl Join {
    pub fn new(stage: &JoinStage) -> Join {
        Join {
            sides: Default::default(),
            closure: RowMfp::new(&stage.closure, &[stage.stream_arity, stage.lookup_arity]),
            current: None,
        }
    }
}

impl Logic for Join {
    fn accept(&mut self, side: usize, change: Change, _: &mut Output) {
        let place = (change.key.clone(), change.row.clone(), change.time.1);
        self.sides[side].add(place, change.diff);
        let after = None;
        self.current = Some(Probe {
            side,
            change,
            after,
        });
    }

    fn resume(&mut self, out: &mut Output) -> bool {
        let Some(mut probe) = self.current.take() else {
            return false;
        };
        let Probe {
            side,
            change,
            after,
        } = &mut probe;
        let (time, round) = change.time;
        let mut matches = (self.sides[1 - *side].of_key(&change.key, after.take())).peekable();
        let mut sum = WideDiff::ZERO;
        while let Some((place, diff)) = matches.next() {
            let (_, other, at) = place;
            out.effort += 1;
            sum += diff;
            // Changes of one row up to this round give matches in the same round, and often cancel.
            let continues = |((_, next, at), _): &(&Place, _)| next == other && *at <= round;
            let has_time = out.has_time();
            if has_time && matches.peek().is_some_and(continues) {
                continue;
            }
            if sum != WideDiff::ZERO {
                let mut parts = [change.row.as_ref(), other.as_ref()];
                parts.rotate_left(*side);
                let row = evaluate(&mut self.closure, &parts);
                out.push_result(row, (time, round.max(*at)), change.diff * sum);
                sum = WideDiff::ZERO;
            }
            if !has_time {
                *after = Some(place.clone());
                break;
            }
        }
        drop(matches);
        self.current = probe.after.is_some().then_some(probe);
        true
    }

    fn bytes(&self) -> usize {
        self.sides.iter().map(History::bytes).sum()
    }
}
