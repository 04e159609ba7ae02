//! The task of a feed. It decides which times a sink gets one by one, and which as a difference.

use super::SinkFeed;
use super::difference::Difference;
use super::queue::BatchSender;
use super::reading::{Span, SpanReader};
use catalog::sink::SinkKind;
use connect::Failure;
use connect::sink::{Batch, BatchEnd, FeedStart, RepeatedWrite};
use repr::error::{ErrorKind, Result};
use repr::{Feature, SqlError, Timestamp};
use state::State;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

/// The pause between two reads of a relation that depends on no table.
const CONSTANT_PERIOD: Duration = Duration::from_secs(1);
/// How often a waiting feed looks whether its relation is complete.
const GAP_CHECK_PERIOD: Duration = Duration::from_millis(50);
/// A mirror writes a difference at once. In place of one with more pieces, it gets a snapshot.
const MIRROR_PIECES_MAX: usize = 16;

pub(super) struct Reader<'a> {
    feed: &'a SinkFeed,
    start: FeedStart,
    batches: &'a BatchSender,
    /// A mirror gets the changes up to this time together, since they may mend a row that it was refused.
    began: Timestamp,
    /// Whether the next batch is the first of a mirror's snapshot.
    begins_snapshot: bool,
    /// The sink has all changes before this time.
    upper: Timestamp,
    /// The changes up to this time fail when they are read at once. A batch fails as a whole, so
    /// they are halved until they fit, or until the time of an error is found.
    failing: Option<Timestamp>,
    /// A subscription may lack the history of its own inputs, as at the replacement of a view,
    /// while a new one reads what is kept for the sink. So each position is tried once more.
    compacted_at: Option<Timestamp>,
}

impl<'a> Reader<'a> {
    pub fn new(feed: &'a SinkFeed, start: FeedStart, batches: &'a BatchSender) -> Reader<'a> {
        Reader {
            feed,
            start,
            batches,
            began: feed.adapter.env().storage().view().last_ts(),
            begins_snapshot: false,
            upper: start.from,
            failing: None,
            compacted_at: None,
        }
    }

    pub async fn run(&mut self) -> Result<Infallible> {
        loop {
            let Err(error) = self.step().await else {
                continue;
            };
            if error.is_compacted() && self.compacted_at.replace(self.upper) != Some(self.upper) {
                continue;
            }
            let may_copy = self.start.is_mirror && self.upper > 0;
            if !(may_copy && (error.is_compacted() || is_too_large(&error))) {
                return Err(error);
            }
            (self.upper, self.failing) = (0, None);
        }
    }

    /// Sends one difference, or the changes of one subscription.
    async fn step(&mut self) -> Result<()> {
        let now = self.now().await?;
        if self.repeated().is_some_and(|write| write.is_difference) {
            return self.send_difference(now).await;
        }
        let span = Span {
            as_of: self.last_sent().unwrap_or(now),
            has_snapshot: self.last_sent().is_none(),
            up_to: None,
        };
        let begin = self.feed.sink.begin();
        let is_new = self.upper <= begin && !self.start.is_mirror;
        let next = if is_new { begin } else { span.first() };
        let complete = self.wait_until_complete(next).await?;
        if self.start.is_mirror && span.has_snapshot {
            // After a wait, the next step takes a newer snapshot.
            if complete == next {
                self.follow(span, now).await
            } else {
                Ok(())
            }
        } else if is_new && !span.has_snapshot && self.repeated().is_none() {
            self.begin_without_snapshot(complete).await
        } else if span.has_snapshot
            || complete > next
            || self.feed.switch_after(span.as_of) == Some(next)
        {
            self.skip_to(complete).await
        } else {
            self.follow(span, now).await
        }
    }

    /// The write that is being repeated. It gets the same changes, whatever is known about gaps by now.
    fn repeated(&self) -> Option<RepeatedWrite> {
        self.start.repeated.filter(|write| self.upper < write.upper)
    }

    /// The old positions of a sink to HTTP cannot tell a successor that a write was a difference.
    fn may_skip(&self) -> bool {
        self.feed.level.has(Feature::SinkOptions) || self.feed.sink.kind() != SinkKind::Http
    }

    /// The latest time, or the last one of the write that is being repeated.
    async fn now(&self) -> Result<Timestamp> {
        let state = self.feed.adapter.read_points().join().await?.state;
        Ok(self
            .repeated()
            .map_or(state.last_ts(), |write| write.upper - 1))
    }

    fn state(&self) -> Result<Arc<State>> {
        let state = self.feed.adapter.env().storage().view();
        self.feed.check_current(state.catalog())?;
        Ok(state)
    }

    /// The time of the rows that the sink has got, or does not want. `None`: it needs a snapshot.
    fn last_sent(&self) -> Option<Timestamp> {
        let sink = &self.feed.sink;
        if self.upper > sink.begin() {
            Some(self.upper - 1)
        } else {
            (!sink.options.has_snapshot).then_some(sink.begin())
        }
    }

    /// Returns the first time from `time` on that may be sent. Until there is one, the sink is stalled.
    async fn wait_until_complete(&self, time: Timestamp) -> Result<Timestamp> {
        if self.repeated().is_some() {
            return Ok(time);
        }
        let feed = self.feed;
        let (mut shown, mut incomplete_at) = (None, None);
        loop {
            let state = self.state()?;
            let gap = match feed.first_complete(&state, time) {
                Ok(_) if !self.may_skip() => return Ok(time),
                Ok(complete) if Some(complete) > incomplete_at.map(|at| time.max(at)) => {
                    return Ok(complete);
                }
                // The gap has ended without a record of its end.
                Ok(_) => match feed.first_complete(&state, state.last_ts().max(time)) {
                    Ok(complete) => return Ok(complete),
                    Err(gap) => gap,
                },
                Err(gap) => gap,
            };
            let stall = feed.stall_at(&gap, state.catalog());
            incomplete_at = Some(state.last_ts());
            drop(state);
            self.pause(stall, &mut shown).await?;
        }
    }

    /// Shows the cause of a wait, unless it is `shown` already, and sleeps until the next check.
    async fn pause(&self, stall: Failure, shown: &mut Option<Failure>) -> Result<()> {
        if shown.as_ref() != Some(&stall) {
            *shown = Some(stall);
            let batch = Batch {
                stall: shown.clone(),
                end: BatchEnd::Closed,
                ..Batch::default()
            };
            self.batches.send(Ok(batch)).await?;
        }
        self.feed.adapter.host().clock.sleep(GAP_CHECK_PERIOD).await;
        Ok(())
    }

    /// The first time of a span that its subscription must not send, as far as this node knows.
    fn end_of(&self, span: Span) -> Result<Option<Timestamp>> {
        let state = self.state()?;
        if let Some(write) = self.repeated() {
            return Ok(Some(write.upper));
        }
        let next = span.first().max(self.upper);
        let gap = self.feed.first_gap(&state, next);
        let ends = [
            gap.map(|gap| gap.from.max(next)),
            self.feed.switch_after(span.as_of),
        ];
        Ok(ends.into_iter().flatten().min())
    }

    /// Sends changes up to the next gap or SET FROM, or takes one step towards the time of an error.
    async fn follow(&mut self, mut span: Span, now: Timestamp) -> Result<()> {
        let as_of = span.as_of;
        // A subscription to a relation without inputs would end at once, with all future
        // changes of its temporal filters.
        let is_constant = (self.state()?.catalog().item(self.feed.relation_at(as_of).0))
            .is_some_and(|from| from.shard().is_none() && from.input_shards().next().is_none());
        let last = self.failing.and_then(|end| {
            if span.has_snapshot {
                Some(as_of)
            } else {
                (end > as_of).then(|| as_of + (end - as_of).div_ceil(2))
            }
        });
        let (is_search, end) = (last.is_some(), self.end_of(span)?);
        let up_to = last.or(is_constant.then_some(now)).map(|last| last + 1);
        span.up_to = up_to.into_iter().chain(end).min();
        self.begins_snapshot |= span.has_snapshot;
        let before = self.upper;
        let Err(error) = self.stream(span, is_search).await else {
            if is_constant && !is_search {
                self.feed.adapter.host().clock.sleep(CONSTANT_PERIOD).await;
            }
            return Ok(());
        };
        let last = span.up_to.map_or(now, |up_to| up_to - 1);
        if self.end_of(span)? != end {
            // The error may belong to a gap that has begun meanwhile.
        } else if !is_too_large(&error) && !error.may_be_of_a_row() {
            return Err(error);
        } else if self.upper > before {
            // The next subscription shows whether it fails from here on, too.
        } else if last > span.first() {
            self.failing = Some(last);
        } else if error.may_be_of_a_row() {
            self.begins_snapshot |= span.has_snapshot;
            self.skip_to_now().await?;
        } else if !self.start.is_mirror && self.may_skip() {
            // Unlike a subscription, a difference can spill.
            self.skip_to(span.first()).await?;
        } else {
            return Err(error);
        }
        Ok(())
    }

    /// Sends the changes of a span, or those before a gap that turns up in it.
    async fn stream(&mut self, span: Span, is_search: bool) -> Result<()> {
        let mut reading = SpanReader::open(self.feed, span).await?;
        while let Some(mut batch) = reading.next().await? {
            // The replica may be ahead of this node, which then would not know all gaps.
            self.feed
                .adapter
                .env()
                .wait_for_time(batch.upper.saturating_sub(1))
                .await?;
            let end = self
                .end_of(span)?
                .filter(|end| *end <= batch.upper.max(span.first()));
            if let Some(end) = end {
                if end <= span.first().max(self.upper) {
                    break;
                }
                batch.updates.retain(|(time, ..)| *time < end);
                batch.upper = end;
            }
            let is_needed = span.has_snapshot || self.repeated().is_some();
            if is_search && batch.updates.is_empty() && !is_needed {
                // The sink would take this step towards an error for the end of its trouble.
                self.upper = batch.upper
            } else {
                self.send(batch).await?
            }
            if end.is_some() {
                break;
            }
        }
        Ok(())
    }

    /// Begins after `time`, or now if the relation has an error at that time.
    async fn begin_without_snapshot(&mut self, mut time: Timestamp) -> Result<()> {
        match self.check_readable(time).await {
            Err(error) if error.may_be_of_a_row() => {
                time = self.wait_until_complete(self.now().await?).await?;
                self.check_readable(time).await?;
            }
            checked => checked?,
        }
        self.send(Batch {
            upper: time + 1,
            is_difference: true,
            end: BatchEnd::Closed,
            ..Batch::default()
        })
        .await
    }

    async fn check_readable(&self, time: Timestamp) -> Result<()> {
        let mut reading = SpanReader::open(self.feed, Span::at(time, false)).await?;
        while reading.next().await?.is_some() {}
        Ok(())
    }

    /// Brings the sink to the rows at `time`, or to the current ones if those cannot be read.
    async fn skip_to(&mut self, time: Timestamp) -> Result<()> {
        match Difference::read(self.feed, self.last_sent(), time).await {
            Ok(difference) => self.send_pieces(difference, time).await,
            Err(error)
                if error.may_be_of_a_row() || error.is_compacted() && self.repeated().is_none() =>
            {
                self.skip_to_now().await
            }
            Err(error) => Err(error),
        }
    }

    /// Fails while the relation has an error.
    async fn skip_to_now(&mut self) -> Result<()> {
        let now = self
            .wait_until_complete(self.now().await?.max(self.upper))
            .await?;
        self.send_difference(now).await
    }

    async fn send_difference(&mut self, time: Timestamp) -> Result<()> {
        let difference = Difference::read(self.feed, self.last_sent(), time).await?;
        self.send_pieces(difference, time).await
    }

    async fn send_pieces(&mut self, mut difference: Difference, time: Timestamp) -> Result<()> {
        // Reading takes a while, and a gap may be dated back.
        if self.wait_until_complete(time).await? > time {
            return Ok(());
        }
        loop {
            let (mut updates, mut is_last) = difference.next_piece()?;
            for _ in 1..MIRROR_PIECES_MAX {
                if is_last || !self.start.is_mirror {
                    break;
                }
                let next = difference.next_piece()?;
                updates.extend(next.0);
                is_last = next.1;
            }
            if self.start.is_mirror && !is_last {
                (self.upper, self.failing) = (0, None);
                return Ok(());
            }
            // The write ends with the difference, so that its repetition finds this time again.
            let end = if is_last {
                BatchEnd::Closed
            } else {
                BatchEnd::Piece
            };
            let is_difference = self
                .repeated()
                .map_or(!self.start.is_mirror, |write| write.is_difference);
            self.send(Batch {
                updates,
                upper: time + 1,
                is_difference,
                end,
                ..Batch::default()
            })
            .await?;
            if is_last {
                return Ok(());
            }
        }
    }

    async fn send(&mut self, mut batch: Batch) -> Result<()> {
        let is_piece = batch.end == BatchEnd::Piece;
        batch.begins_snapshot = std::mem::take(&mut self.begins_snapshot);
        batch.end = match self.repeated() {
            Some(write) if write.is_difference => batch.end,
            Some(write) if is_piece || batch.upper < write.upper => BatchEnd::Incomplete,
            Some(_) => BatchEnd::Closed,
            None if self.start.is_mirror && batch.upper <= self.began => BatchEnd::MoreFollows,
            None => batch.end,
        };
        if !is_piece {
            self.upper = batch.upper;
        }
        self.batches.send(Ok(batch)).await
    }
}

fn is_too_large(error: &SqlError) -> bool {
    matches!(
        error.kind(),
        ErrorKind::LimitExceeded | ErrorKind::OutOfMemory
    )
}
