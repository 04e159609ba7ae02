//! Numbers of a sequence, drawn through all nodes by `nextval` and by INSERTs with and without
//! RETURNING. No number is drawn twice. From feature level 3 on, a statement that begins after
//! another has ended draws larger numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use harness::Sql;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::client::{MultiNodeClient, Shared, think};
use super::entries::{NumberedWrites, WriteOutcome};
use super::integers;
use crate::history::{Time, parse_value};
use crate::release::FeatureLevel;

pub const SETUP: &str = "create table numbered (id bigserial primary key, seq bigint not null, is_first bool not null default true)";

#[derive(Default)]
pub struct Ids {
    inserts: NumberedWrites,
    /// By the number that `inserts` gave.
    requests: Mutex<BTreeMap<u64, Request>>,
    /// The steps of an upgrade have a history each, but their requests are compared on one clock.
    epoch: OnceLock<Instant>,
}

/// A request that may have drawn numbers.
#[derive(Clone, Copy, Debug)]
struct Request {
    begun: Time,
    /// `None` if it was not acknowledged: it may draw at any later time.
    ended: Option<Time>,
    returned: Option<i64>,
    /// Only requests at level 3 are ordered.
    level: FeatureLevel,
}

#[derive(Clone, Copy, Debug)]
struct Draw {
    id: i64,
    request: Request,
}

/// Draws numbers until the run is stopped.
pub async fn run(shared: Arc<Shared>, ids: Arc<Ids>, number: usize, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hopper = MultiNodeClient::new(&shared, number);
    while shared.is_running() {
        think().await;
        let Some(sql) = hopper.hop().await else {
            continue;
        };
        let (seq, begun) = (ids.inserts.next(), ids.now());
        let (outcome, returned) = ids.draw(&mut hopper, &sql, seq, &mut rng).await;
        let request = Request {
            begun,
            ended: (outcome == WriteOutcome::Acknowledged).then(|| ids.now()),
            returned: returned
                .filter(|id| !id.is_empty())
                .as_deref()
                .map(parse_value),
            level: shared.level,
        };
        ids.requests().insert(seq, request);
    }
}

impl Ids {
    fn now(&self) -> Time {
        self.epoch.get_or_init(Instant::now).elapsed().as_nanos() as Time
    }

    fn requests(&self) -> MutexGuard<'_, BTreeMap<u64, Request>> {
        self.requests.lock().expect("requests")
    }

    /// The id is empty if the statement returns none.
    async fn draw(
        &self,
        hopper: &mut MultiNodeClient,
        sql: &Sql,
        seq: u64,
        rng: &mut StdRng,
    ) -> (WriteOutcome, Option<String>) {
        if rng.random_ratio(1, 5) {
            let next = sql.one("select nextval('numbered_id_seq')");
            let id = hopper.attempt("next id", next).await;
            return (WriteOutcome::of(&id), id.ok());
        }
        let insert = match rng.random_range(0..3) {
            0 => format!("insert into numbered (seq) values ({seq}) returning id"),
            1 => format!("insert into numbered (seq) values ({seq})"),
            _ => {
                format!("insert into numbered (seq, is_first) values ({seq}, true), ({seq}, false)")
            }
        };
        let (what, insert) = ("serial insert", sql.one(&insert));
        let (outcome, id) = if rng.random_ratio(1, 4) {
            hopper.transaction(what, "", sql, insert).await
        } else {
            let id = hopper.attempt(what, insert).await;
            (WriteOutcome::of(&id), id.ok())
        };
        self.inserts.tell(seq, outcome);
        (outcome, id)
    }

    /// # Errors
    /// If the rows at the node of this session are not the acknowledged ones, or if a number was
    /// drawn twice or out of order.
    pub async fn check(&self, sql: &Sql) -> Result<()> {
        self.inserts.check(sql, "numbered where is_first").await?;
        let rows = sql.rows("select seq, id from numbered").await?;
        let requests = self.requests();
        // An id that was both returned and stored is one draw.
        let mut drawn = BTreeSet::new();
        for row in rows.rows() {
            let [seq, id] = integers(row)?;
            drawn.insert((u64::try_from(seq)?, id));
        }
        let returned = |(seq, request): (&u64, &Request)| Some((*seq, request.returned?));
        drawn.extend(requests.iter().filter_map(returned));
        let mut draws = Vec::new();
        for (seq, id) in drawn {
            let request = *requests.get(&seq).context("a row that nobody wrote")?;
            draws.push(Draw { id, request });
        }
        check_draws(draws)
    }
}

fn check_draws(mut draws: Vec<Draw>) -> Result<()> {
    draws.sort_by_key(|draw| draw.id);
    if let Some(pair) = draws.windows(2).find(|pair| pair[0].id == pair[1].id) {
        bail!("an id was drawn twice: {pair:?}");
    }
    draws.retain(|draw| draw.request.level == FeatureLevel::From3);
    // The draw that began last, of those up to the current id.
    let mut latest: Option<&Draw> = None;
    for draw in &draws {
        let later = latest.filter(|latest| latest.request.begun > draw.request.begun);
        let latest = *latest.insert(later.unwrap_or(draw));
        ensure!(
            draw.request
                .ended
                .is_none_or(|at| at > latest.request.begun),
            "ids go backwards: {latest:?} began after the end of {draw:?}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(level: FeatureLevel, draws: &[(i64, Time, Option<Time>)]) -> Result<()> {
        let draw = |&(id, begun, ended)| Draw {
            id,
            request: Request {
                begun,
                ended,
                returned: None,
                level,
            },
        };
        check_draws(draws.iter().map(draw).collect())
    }

    #[test]
    fn only_concurrent_or_unknown_draws_may_be_out_of_order() {
        let concurrent = [(2, 0, Some(10)), (1, 5, Some(15)), (9, 1, None)];
        assert!(check(FeatureLevel::From3, &concurrent).is_ok());
        let backwards = [(3, 0, Some(10)), (2, 5, Some(30)), (1, 11, Some(20))];
        assert!(check(FeatureLevel::From3, &backwards).is_err());
        assert!(check(FeatureLevel::Below3, &backwards).is_ok());
    }

    #[test]
    fn no_level_draws_an_id_twice() {
        assert!(check(FeatureLevel::Below3, &[(1, 0, Some(10)), (1, 5, None)]).is_err());
    }
}
