//! Commits the rows of a generator: first those of new tables, then tick by tick.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use connect::{
    Claim, Connector, Failure, FailureKind, FollowOutcome, Run, State, TableChanges, TableId,
    gathering,
};
use host::BoxFuture;
use repr::{Diff, Row};
use tokio::task::yield_now;

use crate::generator::{Generator, Rows};
use crate::position::{Position, Schedule};
use crate::{Kind, ROW_OVERHEAD_BYTES, auction, check_size, nexmark, tables, tpch};

const INTERVAL_DEFAULT: Duration = Duration::from_secs(1);
/// The size at which a piece of a copy, or a batch of ticks, is full.
const BATCH_BYTES: u64 = 1 << 20;
/// Bounds a batch whose tables get few rows or none.
const BATCH_TICKS_MAX: u64 = 10_000;
/// Number of copied rows, or of ticks, between yields to other tasks.
const YIELD_ROWS: usize = 128;
const YIELD_TICKS: u64 = 16;
/// The longest sleep. The wall clock may jump meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(10);
/// From here on the status says that the tables are behind.
const LATE_US: u64 = 1_000_000;

/// A source that a generator fills. Only `tables` and the limit may differ between its runs.
#[derive(Clone, Debug, PartialEq)]
pub struct Source {
    pub kind: Kind,
    /// `None`: one second, but TPCH then never changes.
    pub tick_interval: Option<Duration>,
    /// The number of ticks after which the tables stop changing.
    pub up_to: Option<u64>,
    /// Any of the generator's tables, by [`crate::Definition::name`].
    pub tables: BTreeMap<TableId, String>,
    /// Size of all tables that are filled together.
    pub copy_bytes_max: u64,
}

impl Connector for Source {
    fn follow<'a>(
        &'a self,
        run: Run<'a>,
        claim: &'a mut Claim,
    ) -> BoxFuture<'a, Result<FollowOutcome, Failure>> {
        Box::pin(async move {
            check_size(self.kind, self.copy_bytes_max)?;
            let tables = self.live_tables(claim)?;
            if tables.is_empty() {
                return Ok(FollowOutcome::Nothing);
            }
            let work = Work {
                source: self,
                generator: self.generator(),
                tables,
                run,
            };
            let position = work.copy(claim).await?;
            work.stream(position, claim).await?;
            // Returning would tell that the source has no tables, or has failed.
            std::future::pending().await
        })
    }
}

impl Source {
    fn generator(&self) -> Box<dyn Generator> {
        match self.kind {
            Kind::Auction => Box::new(auction::GENERATOR),
            Kind::Tpch { scale_factor } => Box::new(tpch::Tpch::new(scale_factor)),
            Kind::Nexmark => Box::new(nexmark::GENERATOR),
        }
    }

    /// The tables that were not given up.
    fn live_tables(&self, claim: &Claim) -> Result<Vec<(TableId, &'static str)>, Failure> {
        let names: Vec<_> = tables(self.kind).iter().map(|table| table.name).collect();
        let live = (self.tables.iter()).filter(|(id, _)| !claim.failed.contains(id));
        live.map(
            |(id, name)| match names.iter().find(|known| *known == name) {
                Some(known) => Ok((*id, *known)),
                None => Err(Failure::new(
                    FailureKind::Tables(vec![*id]),
                    format!("the load generator has no table \"{name}\""),
                )
                .with_hint(format!("It has these: {}.", names.join(", ")))),
            },
        )
        .collect()
    }

    fn schedule(&self, start_us: u64) -> Schedule {
        let interval = self.tick_interval.unwrap_or(INTERVAL_DEFAULT);
        let interval_us = u64::try_from(interval.as_micros()).unwrap_or(u64::MAX);
        Schedule {
            start_us,
            interval_us: interval_us.max(1),
        }
    }

    fn ticks_max(&self) -> u64 {
        match (self.kind, self.tick_interval) {
            (Kind::Tpch { .. }, None) => 0,
            _ => self.up_to.unwrap_or(u64::MAX),
        }
    }
}

/// One call of [`Connector::follow`].
struct Work<'a> {
    source: &'a Source,
    generator: Box<dyn Generator>,
    tables: Vec<(TableId, &'static str)>,
    run: Run<'a>,
}

impl Work<'_> {
    /// Brings the tables that are not copied to the position of the others, in one transaction.
    async fn copy(&self, claim: &mut Claim) -> Result<Position, Failure> {
        let stored = claim.position.as_deref().map(Position::parse).transpose()?;
        let now = || Position {
            ticks: 0,
            start_us: self.run.clock.wall_us(),
        };
        let Position { ticks, start_us } = stored.unwrap_or_else(now);
        let mut copied = Vec::new();
        let mut staged_bytes = 0;
        for &(id, name) in &self.tables {
            if !claim.copied.contains(&id) {
                self.run
                    .status
                    .send_modify(|status| status.enter(State::Copying));
                let rows = (self.generator).rows(name, ticks, self.source.schedule(start_us));
                self.stage(id, rows, &mut staged_bytes).await?;
                copied.push(id);
            }
        }
        // A new source starts when its first rows are there. They have no times in them.
        let position = stored.unwrap_or_else(now);
        if !copied.is_empty() {
            self.commit(Vec::new(), position, copied, claim).await?;
        }
        Ok(position)
    }

    async fn stage(
        &self,
        table: TableId,
        mut rows: Rows,
        staged_bytes: &mut u64,
    ) -> Result<(), Failure> {
        let mut truncate = true;
        loop {
            let piece = piece(&mut rows).await;
            if piece.is_empty() && !truncate {
                return Ok(());
            }
            let size = Size::of(&piece);
            *staged_bytes += size.bytes + size.rows * ROW_OVERHEAD_BYTES;
            let bytes_max = self.source.copy_bytes_max;
            if *staged_bytes > bytes_max {
                let message = format!(
                    "the rows that the load generator has made so far take more than {bytes_max} bytes"
                );
                return Err(Failure::new(FailureKind::Tables(vec![table]), message)
                    .with_hint("Create the table from a new source."));
            }
            let changes = TableChanges {
                table,
                truncate: std::mem::take(&mut truncate),
                rows: piece,
            };
            self.run.target.stage(vec![changes]).await?;
            self.count(size);
        }
    }

    /// Commits ticks when they are due, up to the last. One commit waits for the one before, so a
    /// slow database slows the generator.
    async fn stream(&self, mut position: Position, claim: &mut Claim) -> Result<(), Failure> {
        let Run { status, clock, .. } = self.run;
        let schedule = self.source.schedule(position.start_us);
        let ticks_max = self.source.ticks_max();
        let mut has_committed = false;
        loop {
            let (now_us, due_us) = (clock.wall_us(), schedule.due_us(position.ticks));
            let due = schedule.ticks_by(now_us).min(ticks_max);
            let is_due = position.ticks < due;
            status.send_modify(|status| {
                // The error of a commit stays in sight until one succeeds.
                if has_committed || !is_due || status.error.is_none() {
                    status.enter(State::Streaming);
                }
                status.behind_since_us = (is_due && now_us - due_us > LATE_US).then_some(due_us);
            });
            if position.ticks >= ticks_max {
                return Ok(());
            }
            if !is_due {
                let left = Duration::from_micros(due_us.saturating_sub(now_us));
                clock.sleep(left.min(SLEEP_MAX)).await;
                continue;
            }
            let (changes, size) = self.batch(&mut position.ticks, due, schedule).await;
            tokio::select! {
                biased;
                committed = self.commit(changes, position, Vec::new(), claim) => committed?,
                never = self.show_delay(due_us) => match never {},
            }
            self.count(size);
            has_committed = true;
            // A batch that has left due ticks behind was full, and so would the next one be.
            if position.ticks == due
                && let until @ Some(_) =
                    gathering::waits_until(self.run.target, status, &**clock, 1)
            {
                gathering::ended(until, status, &**clock).await;
            }
        }
    }

    /// Shows that the tables are behind while a commit takes long.
    async fn show_delay(&self, due_us: u64) -> Infallible {
        self.run.clock.sleep(Duration::from_micros(LATE_US)).await;
        (self.run.status).send_modify(|status| status.behind_since_us = Some(due_us));
        std::future::pending().await
    }

    /// The changes of as many ticks before `due` as one commit takes. Advances `ticks` behind them.
    async fn batch(
        &self,
        ticks: &mut u64,
        due: u64,
        schedule: Schedule,
    ) -> (Vec<TableChanges>, Size) {
        let bytes_max = gathering::batch_bytes(self.run.target, BATCH_BYTES as usize) as u64;
        let count_max = BATCH_TICKS_MAX * (bytes_max / BATCH_BYTES);
        let count_max = self.generator.independent_ticks().min(count_max);
        let end = due.min(ticks.saturating_add(count_max));
        let unchanged = |&(table, _): &(TableId, _)| TableChanges {
            table,
            truncate: false,
            rows: Vec::new(),
        };
        let mut changes: Vec<_> = self.tables.iter().map(unchanged).collect();
        let mut size = Size::default();
        while *ticks < end && size.bytes < bytes_max {
            for ((_, name), TableChanges { rows, .. }) in self.tables.iter().zip(&mut changes) {
                let before = rows.len();
                self.generator.changes(name, *ticks, schedule, rows);
                size.add(&rows[before..]);
            }
            *ticks += 1;
            if ticks.is_multiple_of(YIELD_TICKS) {
                yield_now().await;
            }
        }
        changes.retain(|changes| !changes.rows.is_empty());
        (changes, size)
    }

    async fn commit(
        &self,
        changes: Vec<TableChanges>,
        position: Position,
        copied: Vec<TableId>,
        claim: &mut Claim,
    ) -> Result<(), Failure> {
        let position = position.to_string();
        (self
            .run
            .target
            .commit(changes, position.clone(), copied.clone()))
        .await?;
        claim.position = Some(position);
        claim.copied.extend(copied);
        Ok(())
    }

    fn count(&self, Size { rows, bytes }: Size) {
        self.run.status.send_modify(|status| {
            status.rows += rows;
            status.bytes += bytes;
        });
    }
}

/// The next rows of a copy. Empty at its end.
async fn piece(rows: &mut Rows) -> Vec<(Row, Diff)> {
    let (mut piece, mut bytes) = (Vec::new(), 0);
    while bytes < BATCH_BYTES
        && let Some(row) = rows.next()
    {
        bytes += row.byte_len() as u64;
        piece.push((row, 1));
        if piece.len().is_multiple_of(YIELD_ROWS) {
            yield_now().await;
        }
    }
    piece
}

#[derive(Clone, Copy, Default)]
struct Size {
    rows: u64,
    bytes: u64,
}

impl Size {
    fn of(rows: &[(Row, Diff)]) -> Size {
        let mut size = Size::default();
        size.add(rows);
        size
    }

    fn add(&mut self, rows: &[(Row, Diff)]) {
        self.rows += rows.len() as u64;
        self.bytes += rows
            .iter()
            .map(|(row, _)| row.byte_len() as u64)
            .sum::<u64>();
    }
}
