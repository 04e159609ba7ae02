//! An auction house. Its users are fixed, and each tick adds an auction with its bids.

use repr::{Datum, PgTimestamp, Row, SqlType};

use crate::Definition;
use crate::generator::{Appending, Dice, Rows, define, seconds_after};

pub(crate) const GENERATOR: Appending = Appending { fixed, added };

const ORGANIZATIONS: u64 = 20;
const USERS: u64 = 1000;
/// An auction has at most one bid in each second before its end.
const AUCTION_SECONDS: u64 = 10;

pub(crate) fn tables() -> Vec<Definition> {
    use SqlType::{Int32, Int64, Text};
    const TIME: SqlType = SqlType::TimestampTz(None);
    vec![
        define("organizations", &[0], &[("id", Int64), ("name", Text)]),
        define(
            "users",
            &[0],
            &[("id", Int64), ("org_id", Int64), ("name", Text)],
        ),
        define(
            "accounts",
            &[0],
            &[("id", Int64), ("org_id", Int64), ("balance", Int64)],
        ),
        define(
            "auctions",
            &[0],
            &[
                ("id", Int64),
                ("seller", Int64),
                ("item", Text),
                ("end_time", TIME),
            ],
        ),
        define(
            "bids",
            &[0],
            &[
                ("id", Int64),
                ("buyer", Int64),
                ("auction_id", Int64),
                ("amount", Int32),
                ("bid_time", TIME),
            ],
        ),
    ]
}

fn fixed(table: &str) -> Option<Rows> {
    let (count, row): (u64, fn(u64) -> Row) = match table {
        "organizations" => (ORGANIZATIONS, organization),
        "users" => (USERS, user),
        "accounts" => (ORGANIZATIONS, account),
        _ => return None,
    };
    Some(Box::new((1..=count).map(row)))
}

fn added(table: &str, tick: u64, time: PgTimestamp) -> Vec<Row> {
    let id = tick + 1;
    match table {
        "auctions" => vec![auction(id, time)],
        "bids" => {
            let count = 2 + Dice(id).below("bids", AUCTION_SECONDS - 2);
            (0..count).map(|second| bid(id, second, time)).collect()
        }
        _ => Vec::new(),
    }
}

fn organization(id: u64) -> Row {
    const PLACES: [&str; 5] = ["Harbor", "Hillside", "Lakeview", "Old Town", "Riverbend"];
    const TRADES: [&str; 4] = ["Antiques", "Collectors", "Gallery", "Traders"];
    let name = format!("{} {}", PLACES[id as usize % 5], TRADES[id as usize % 4]);
    Row::pack([int(id), Datum::String(&name)])
}

fn user(id: u64) -> Row {
    let organization = 1 + Dice(id).below("organization", ORGANIZATIONS);
    Row::pack([
        int(id),
        int(organization),
        Datum::String(&Dice(id).person_name()),
    ])
}

fn account(id: u64) -> Row {
    Row::pack([id, id, 10_000 + Dice(id).below("balance", 90_000)].map(int))
}

fn auction(id: u64, start: PgTimestamp) -> Row {
    Row::pack([
        int(id),
        int(1 + seller(id)),
        Datum::String(Dice(id).item()),
        Datum::TimestampTz(seconds_after(start, AUCTION_SECONDS)),
    ])
}

/// Counted from 0.
fn seller(auction: u64) -> u64 {
    Dice(auction).below("seller", USERS)
}

fn bid(auction: u64, second: u64, start: PgTimestamp) -> Row {
    let id = auction * AUCTION_SECONDS + second;
    // Anybody but the seller.
    let buyer = (seller(auction) + 1 + Dice(id).below("buyer", USERS - 1)) % USERS;
    Row::pack([
        int(id),
        int(1 + buyer),
        int(auction),
        Datum::Int32(1 + Dice(id).below("amount", 100) as i32),
        Datum::TimestampTz(seconds_after(start, second)),
    ])
}

fn int(value: u64) -> Datum<'static> {
    Datum::Int64(value as i64)
}
