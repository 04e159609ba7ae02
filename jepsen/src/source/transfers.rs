//! The upstream transactions of the bank: at a steady pace, or as trickles and floods by turns.
//!
//! Each transaction moves money from `a` to `b`, and adds one row to `moves`, whose id is thus its
//! number. That row and the unpublished table `past_events` record all that the transaction has
//! changed, so the upstream server can compute the tables as of any earlier transaction.

use std::time::{Duration, Instant};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::PACE;

/// `notes` has large values, which an UPDATE does not send.
pub const SCHEMA: &str = "create table a (id int primary key, n int); create table b (id int primary key, n int);
  create table moves (id serial primary key, n int, payer int, payee int, note int, added_events int default 0);
  create table notes (id int primary key, n int, note text); alter table notes alter note set storage external;
  create table events (id bigint primary key, move int, body text); create index on events (move);
  create table past_events (like events, ended_by int);
  insert into a select g, 0 from generate_series(0, 63) g; insert into b select g, 0 from generate_series(0, 63) g;
  insert into moves (n) select 0 from generate_series(1, 30000);
  insert into notes select g, 0, repeat(md5(g::text), 300) from generate_series(1, 64) g;
  create publication money for table a, b, moves, notes, events";

/// The published tables, each with the value that is compared beside its `id`, and with a query for
/// its rows as of the transaction `$1`.
pub const TABLES: [(&str, &str, &str); 5] = [
    (
        "a",
        "n",
        "select id, n + (select coalesce(sum(n), 0) from moves where id > $1 and payer = a.id) as n from a",
    ),
    (
        "b",
        "n",
        "select id, n - (select coalesce(sum(n), 0) from moves where id > $1 and payee = b.id) as n from b",
    ),
    ("moves", "n", "select * from moves where id <= $1"),
    (
        "notes",
        "n || md5(note)",
        "select case later % 2 when 0 then id else -id end as id, n - later as n, note
         from notes, lateral (select count(*) as later from moves where id > $1 and note = abs(notes.id)) l",
    ),
    (
        "events",
        "move || md5(body)",
        "select * from events where move <= $1
         union all select id, move, body from past_events where move <= $1 and ended_by > $1",
    ),
];

const PHASES: [Phase; 4] = [
    Phase::AscendingFlood,
    Phase::Trickle,
    Phase::RandomFlood,
    Phase::Trickle,
];
const PHASE_TIME: Duration = Duration::from_secs(3);
/// The time after which the phases repeat.
pub const CYCLE: Duration = PHASE_TIME.saturating_mul(PHASES.len() as u32);
const TRICKLE_PACE: Duration = Duration::from_millis(100);
/// An event has about 200 bytes, so a flood has 200 kB/s.
const FLOOD_ROWS_PER_SECOND: f64 = 1000.0;
/// Bounds the transaction that follows a pause of the writer.
const TRANSACTION_ROWS_MAX: usize = 200;
/// A random flood deletes the oldest events beyond this number, so that copies do not get slower.
const EVENTS_KEPT: usize = 3000;
/// In a flood, one of so many transactions changes a note. All of them would outweigh the events.
const MOVES_PER_NOTE: u32 = 50;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// A transaction every few milliseconds, without events.
    Steady,
    /// Ten transactions a second, with one event each.
    Trickle,
    /// Only insertions, with ascending keys.
    AscendingFlood,
    /// Insertions with random keys, and updates and deletions of the oldest events.
    RandomFlood,
}

/// The time from `now` until a random moment in the second half of the next flood. By then the nodes
/// have noticed the flood. `now` counts from the start of the load.
pub fn until_flood(now: Duration, rng: &mut StdRng) -> Duration {
    // Every other phase is a flood, beginning with the first.
    let period = 2 * PHASE_TIME;
    let moment = PHASE_TIME.mul_f64(rng.random_range(0.5..0.9));
    (period * now.div_duration_f64(period).ceil() as u32 + moment).saturating_sub(now)
}

/// Makes the statements of one transaction after the other.
pub struct Transfers {
    rng: StdRng,
    floods: bool,
    started: Instant,
    last: Instant,
    events: usize,
    next_key: i64,
}

impl Transfers {
    pub fn new(seed: u64, floods: bool, started: Instant) -> Transfers {
        Transfers {
            rng: StdRng::seed_from_u64(!seed),
            floods,
            started,
            last: Instant::now(),
            events: 0,
            next_key: 0,
        }
    }

    /// The statements of the next transaction, and the pause after it. While the source is far behind,
    /// a flood is only a trickle: on a slow machine the source would otherwise never catch up.
    pub fn next(&mut self, is_far_behind: bool) -> (String, Duration) {
        let phase = self.phase(is_far_behind);
        let waited = std::mem::replace(&mut self.last, Instant::now()).elapsed();
        let flood_rows = (waited.as_secs_f64() * FLOOD_ROWS_PER_SECOND).ceil() as usize;
        let (rows, has_note, pause) = match phase {
            Phase::Steady => (0, true, PACE),
            Phase::Trickle => (1, false, TRICKLE_PACE),
            Phase::AscendingFlood | Phase::RandomFlood => (
                flood_rows.clamp(1, TRANSACTION_ROWS_MAX),
                self.rng.random_ratio(1, MOVES_PER_NOTE),
                PACE,
            ),
        };
        let events_before = self.events;
        let events = self.change_events(phase, rows);
        let added = self.events as i64 - events_before as i64;
        let [from, to, amount] = [(); 3].map(|()| self.rng.random_range(1..64));
        // No note has the id 0.
        let note = if has_note { to } else { 0 };
        let statements = format!(
            "update a set n = n - {amount} where id = {from};
             insert into moves (n, payer, payee, note, added_events) values ({amount}, {from}, {to}, {note}, {added});
             update notes set n = n + 1, id = -id where abs(id) = {note}; {events}
             update b set n = n + {amount} where id = {to}"
        );
        (statements, pause)
    }

    fn phase(&self, is_far_behind: bool) -> Phase {
        if !self.floods {
            return Phase::Steady;
        }
        if is_far_behind {
            return Phase::Trickle;
        }
        let passed = self.started.elapsed().div_duration_f64(PHASE_TIME) as usize;
        PHASES[passed % PHASES.len()]
    }

    /// Statements that insert so many events, and in a random flood also change old ones.
    fn change_events(&mut self, phase: Phase, rows: usize) -> String {
        const MOVE: &str = "currval('moves_id_seq')";
        if rows == 0 {
            return String::new();
        }
        let body = ["md5(random()::text)"; 6].join(" || ");
        let mut statements = String::new();
        if phase == Phase::RandomFlood {
            let deleted = self.events.saturating_sub(EVENTS_KEPT).min(2 * rows);
            self.events -= deleted;
            let oldest = |count| format!("from events order by move, id limit {count}");
            let archive =
                |count| format!("insert into past_events select *, {MOVE} {}", oldest(count));
            let is_old = |count| format!("id in (select id {})", oldest(count));
            statements = format!(
                "{}; delete from events where {}; {}; update events set move = {MOVE}, body = {body} where {};",
                archive(deleted),
                is_old(deleted),
                archive(1),
                is_old(1)
            );
        }
        let keys = (0..rows).map(|_| {
            self.next_key += 1;
            match phase {
                Phase::RandomFlood => self.rng.random_range(i64::MIN + 1..0).to_string(),
                Phase::Steady | Phase::Trickle | Phase::AscendingFlood => self.next_key.to_string(),
            }
        });
        let keys = Vec::from_iter(keys).join(",");
        self.events += rows;
        format!(
            "{statements} insert into events select id, {MOVE}, {body} from unnest('{{{keys}}}'::bigint[]) id;"
        )
    }
}
