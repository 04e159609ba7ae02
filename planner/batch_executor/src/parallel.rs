//! Work that several threads share.

use super::Query;
use plan::effort;
use plan::guard::guarded;
use repr::SqlError;
use std::cmp::Ordering as Order;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

/// So many positions are sorted at a time.
const RUN: usize = 1 << 14;
/// How many positions are merged between two looks whether the query is to go on.
const CHECK_POSITIONS: usize = 1 << 12;

type Compare<'c> = &'c (dyn Fn(u32, u32) -> Order + Sync);

impl Query<'_> {
    /// The results of so many pieces of work, in order. The threads that are free take one after
    /// another.
    pub fn each<T: Send>(
        &self,
        pieces: usize,
        work: &(dyn Fn(usize) -> Result<T, SqlError> + Sync),
    ) -> Result<Vec<T>, SqlError> {
        if pieces < 2 {
            return (0..pieces).map(work).collect();
        }
        let next = AtomicUsize::new(0);
        let (all, interrupt) = (Mutex::new(vec![]), effort::current());
        let take = || {
            loop {
                let piece = next.fetch_add(1, Ordering::Relaxed);
                if piece >= pieces {
                    return Ok(());
                }
                let done = work(piece)?;
                let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
                all.push((piece, Ok(done)));
            }
        };
        self.env.threads.share(pieces - 1, &|| {
            let take = || guarded(take);
            let ended = match interrupt.clone() {
                Some(interrupt) => effort::interruptible(interrupt, take),
                None => take(),
            };
            if let Err(error) = ended {
                next.store(pieces, Ordering::Relaxed);
                let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
                all.push((pieces, Err(error)));
            }
        });
        let mut all = all.into_inner().unwrap_or_else(PoisonError::into_inner);
        all.sort_unstable_by_key(|(piece, _)| *piece);
        all.into_iter().map(|(_, done)| done).collect()
    }

    /// The positions up to `count` in order.
    pub fn sorted(&self, count: u32, compare: Compare<'_>) -> Result<Vec<u32>, SqlError> {
        let check = self.env.limits.check;
        let mut runs = self.each((count as usize).div_ceil(RUN), &|run| {
            check()?;
            let first = (run * RUN) as u32;
            let mut positions: Vec<u32> = (first..count.min(first + RUN as u32)).collect();
            positions.sort_unstable_by(|l, r| compare(*l, *r));
            Ok(positions)
        })?;
        while runs.len() > 1 {
            runs = self.each(runs.len().div_ceil(2), &|pair| {
                let other = runs.get(2 * pair + 1).map_or(&[][..], Vec::as_slice);
                merge(&runs[2 * pair], other, compare, check)
            })?;
        }
        Ok(runs.pop().unwrap_or_default())
    }
}

fn merge(
    mut left: &[u32],
    mut right: &[u32],
    compare: Compare<'_>,
    check: &dyn Fn() -> Result<(), SqlError>,
) -> Result<Vec<u32>, SqlError> {
    let mut merged = Vec::with_capacity(left.len() + right.len());
    while let ([l, left_rest @ ..], [r, right_rest @ ..]) = (left, right) {
        if merged.len().is_multiple_of(CHECK_POSITIONS) {
            check()?;
        }
        match compare(*l, *r) {
            Order::Less | Order::Equal => {
                merged.push(*l);
                left = left_rest;
            }
            Order::Greater => {
                merged.push(*r);
                right = right_rest;
            }
        }
    }
    merged.extend_from_slice(left);
    merged.extend_from_slice(right);
    Ok(merged)
}
