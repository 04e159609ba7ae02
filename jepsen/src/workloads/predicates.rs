//! Write skew through locking queries. A transaction counts the seats of a room, and inserts a seat
//! with that count as its position. In any serial order the positions of a room are 0, 1, 2 and so
//! on; a missed phantom repeats one.
//!
//! The count comes from the table, a view or a materialized view, with each locking clause or none.
//! A clause must not make a query less safe. Queue reads may omit rows, so none gives the count.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Result, ensure};
use harness::{Answer, Sql};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio_postgres::Error;

use super::client::{DEADLOCK, MultiNodeClient, Shared, think};
use super::entries::NumberedWrites;
use super::integers;
use super::locking::LockMode;

pub const SETUP: &str = "
    create table seat (room bigint, seq bigint, position bigint not null, query text, primary key (room, seq));
    create view seat_count as select room, count(*) as n from seat group by room;
    create materialized view seat_count_view as select room, count(*) as n from seat group by room";

/// After so many transactions the next room is used, so that a query locks few rows.
const TRANSACTIONS_PER_ROOM: u64 = 30;

#[derive(Default)]
pub struct Seats {
    writes: NumberedWrites,
    /// The rooms below this one have got their first seat, or are no longer used.
    rooms_opened: AtomicU64,
}

/// A query that tells how many seats a room has.
struct SeatQuery {
    text: String,
    /// Whether it returns the seats, and not their number.
    lists_seats: bool,
}

/// Inserts seats until the run is stopped.
pub async fn run(shared: Arc<Shared>, seats: Arc<Seats>, number: usize, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hopper = MultiNodeClient::new(&shared, number);
    while shared.is_running() {
        think().await;
        let Some(sql) = hopper.hop().await else {
            continue;
        };
        let seq = seats.writes.next();
        let room = seq / TRANSACTIONS_PER_ROOM;
        if !seats.open_room(&mut hopper, &sql, room).await {
            continue;
        }
        let query = SeatQuery::random(&mut rng, room);
        let steps = async {
            let (count, text) = (query.count(&sql).await?, &query.text);
            let insert = format!("insert into seat values ({room}, {seq}, {count}, '{text}')");
            sql.run(&insert).await
        };
        let (outcome, _) = hopper.transaction("seat", DEADLOCK, &sql, steps).await;
        seats.writes.tell(seq, outcome);
    }
}

impl Seats {
    /// Makes sure that the room has a first seat, which queries can lock by its key.
    async fn open_room(&self, hopper: &mut MultiNodeClient, sql: &Sql, room: u64) -> bool {
        if room + 1 == self.rooms_opened.load(Ordering::Relaxed) {
            return true;
        }
        let insert = format!("insert into seat values ({room}, -1, 0) on conflict do nothing");
        let is_open = hopper.attempt("room", sql.run(&insert)).await.is_ok();
        if is_open {
            self.rooms_opened.fetch_max(room + 1, Ordering::Relaxed);
        }
        is_open
    }

    /// # Errors
    /// If the seats at the node of this session are not the acknowledged ones, or have no serial
    /// order.
    pub async fn check(&self, sql: &Sql) -> Result<()> {
        self.writes.check(sql, "seat where seq >= 0").await?;
        let seats = "select room, position, query from seat order by room, position";
        check_positions(&sql.rows(seats).await?)
    }
}

impl SeatQuery {
    fn random(rng: &mut StdRng, room: u64) -> SeatQuery {
        let mode = *LockMode::ALL.choose(rng).expect("there are modes");
        let clause = if rng.random_ratio(1, 5) {
            String::new()
        } else {
            format!("{} of seat", mode.clause())
        };
        let seats = format!("from seat where room = {room}");
        // The second may be a queue read, but the input of the view must be checked in full.
        let first_seat = *["seq = -1", "position = 0 limit 1"]
            .choose(rng)
            .expect("there are two");
        let through = |view: &str| {
            format!(
                "select n from seat join {view} using (room) where room = {room} and {first_seat}"
            )
        };
        let (text, lists_seats) = match rng.random_range(0..5) {
            0 => (through("seat_count"), false),
            1 => (through("seat_count_view"), false),
            // With an exclusive mode, a LIMIT that is filled would make it a queue read.
            2 if !mode.is_exclusive() => (
                format!("select position + 1 {seats} order by position desc limit 1"),
                false,
            ),
            2 | 3 => (format!("select seq {seats} order by seq limit 1000"), true),
            _ => (format!("select seq {seats}"), true),
        };
        SeatQuery {
            text: format!("{text} {clause}"),
            lists_seats,
        }
    }

    async fn count(&self, sql: &Sql) -> Result<String, Error> {
        let answer = sql.rows(&self.text).await?;
        Ok(if self.lists_seats {
            answer.len().to_string()
        } else {
            answer.line()
        })
    }
}

/// `seats` has room, position and query, sorted.
fn check_positions(seats: &Answer) -> Result<()> {
    let (mut last_room, mut due, mut last_query) = (None, 0, None);
    for row in seats.rows() {
        let [room, position] = integers(row)?;
        if last_room != Some(room) {
            (last_room, due, last_query) = (Some(room), 0, None);
        }
        let query = row[2].as_deref();
        ensure!(
            position == due,
            "write skew: room {room} has a seat at position {position} where {due} is due, counted by {query:?}; the seat before it was counted by {last_query:?}"
        );
        (due, last_query) = (due + 1, query);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::answer;

    #[test]
    fn positions_must_have_a_serial_order() {
        assert!(check_positions(&answer("0|0|a 0|1|b 2|0|a 2|1|a")).is_ok());
        for wrong in ["0|0|a 0|1|b 0|1|c", "0|0|a 0|2|b", "0|0|a 1|1|b"] {
            assert!(check_positions(&answer(wrong)).is_err(), "{wrong}");
        }
    }
}
