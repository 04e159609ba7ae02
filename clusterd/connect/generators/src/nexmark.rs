//! The events of the NEXMark benchmark. Each tick adds one person, three auctions and 46 bids.

use repr::{Datum, PgTimestamp, Row, SqlType};

use crate::Definition;
use crate::generator::{Appending, Dice, define, seconds_after};

pub(crate) const GENERATOR: Appending = Appending {
    fixed: |_| None,
    added,
};

const AUCTIONS_PER_TICK: u64 = 3;
const BIDS_PER_TICK: u64 = 46;
/// The first id of persons and of auctions.
const FIRST_ID: u64 = 1000;
const FIRST_CATEGORY: u64 = 10;
const CATEGORIES: u64 = 5;
/// Only the newest persons and auctions take part.
const ACTIVE_PERSONS: u64 = 1000;
const ACTIVE_AUCTIONS: u64 = 100;

pub(crate) fn tables() -> Vec<Definition> {
    use SqlType::{Int64, Text};
    const TIME: SqlType = SqlType::Timestamp(None);
    vec![
        define(
            "person",
            &[0],
            &[
                ("id", Int64),
                ("name", Text),
                ("email_address", Text),
                ("credit_card", Text),
                ("city", Text),
                ("state", Text),
                ("date_time", TIME),
                ("extra", Text),
            ],
        ),
        define(
            "auction",
            &[0],
            &[
                ("id", Int64),
                ("item_name", Text),
                ("description", Text),
                ("initial_bid", Int64),
                ("reserve", Int64),
                ("date_time", TIME),
                ("expires", TIME),
                ("seller", Int64),
                ("category", Int64),
                ("extra", Text),
            ],
        ),
        define(
            "bid",
            &[],
            &[
                ("auction", Int64),
                ("bidder", Int64),
                ("price", Int64),
                ("channel", Text),
                ("url", Text),
                ("date_time", TIME),
                ("extra", Text),
            ],
        ),
    ]
}

fn added(table: &str, tick: u64, time: PgTimestamp) -> Vec<Row> {
    let (count, row): (u64, fn(u64, u64, PgTimestamp) -> Row) = match table {
        "person" => (1, |number, _, time| person(number, time)),
        "auction" => (AUCTIONS_PER_TICK, auction),
        "bid" => (BIDS_PER_TICK, bid),
        other => unreachable!("no table {other}"),
    };
    let numbers = tick * count..(tick + 1) * count;
    numbers.map(|number| row(number, tick, time)).collect()
}

fn person(number: u64, time: PgTimestamp) -> Row {
    const PLACES: [(&str, &str); 8] = [
        ("Tucson", "AZ"),
        ("Fresno", "CA"),
        ("Oakland", "CA"),
        ("Boise", "ID"),
        ("Eugene", "OR"),
        ("Portland", "OR"),
        ("Spokane", "WA"),
        ("Laramie", "WY"),
    ];
    let dice = Dice(number);
    let name = dice.person_name();
    let email = format!(
        "{}{number}@example.com",
        name.to_lowercase().replace(' ', ".")
    );
    // No card that was ever issued begins with zeros.
    let [b, c, d] = ["card 2", "card 3", "card 4"].map(|group| dice.below(group, 10_000));
    let (city, state) = dice.pick("place", &PLACES);
    Row::pack([
        int(FIRST_ID + number),
        Datum::String(&name),
        Datum::String(&email),
        Datum::String(&format!("0000 {b:04} {c:04} {d:04}")),
        Datum::String(city),
        Datum::String(state),
        Datum::Timestamp(time),
        Datum::String(&extra(dice)),
    ])
}

fn auction(number: u64, tick: u64, time: PgTimestamp) -> Row {
    let dice = Dice(number);
    let condition = dice.pick("condition", &["new", "like new", "used", "worn"]);
    let initial_bid = price(dice, "initial bid");
    Row::pack([
        int(FIRST_ID + number),
        Datum::String(dice.item()),
        Datum::String(&format!("{}, {condition}", dice.item())),
        int(initial_bid),
        int(initial_bid + price(dice, "reserve")),
        Datum::Timestamp(time),
        Datum::Timestamp(seconds_after(time, 10 + dice.below("duration", 60))),
        int(recent(dice, "seller", tick + 1, ACTIVE_PERSONS)),
        int(FIRST_CATEGORY + dice.below("category", CATEGORIES)),
        Datum::String(&extra(dice)),
    ])
}

fn bid(number: u64, tick: u64, time: PgTimestamp) -> Row {
    let dice = Dice(number);
    let auction = recent(
        dice,
        "auction",
        (tick + 1) * AUCTIONS_PER_TICK,
        ACTIVE_AUCTIONS,
    );
    let channel = dice.below("channel", 8);
    let name = match ["Apple", "Google", "Facebook", "Baidu"].get(channel as usize) {
        Some(name) => (*name).to_owned(),
        None => format!("channel-{channel}"),
    };
    Row::pack([
        int(auction),
        int(recent(dice, "bidder", tick + 1, ACTIVE_PERSONS)),
        int(price(dice, "price")),
        Datum::String(&name),
        Datum::String(&format!(
            "https://example.com/shop/auctions/{auction}/item.htm?channel_id={channel}"
        )),
        Datum::Timestamp(time),
        Datum::String(&extra(dice)),
    ])
}

/// The id of one of the last `active` among `count` persons or auctions. Half of the choices fall
/// on one of them, as the benchmark wants skew.
fn recent(dice: Dice, purpose: &str, count: u64, active: u64) -> u64 {
    let newest = count - 1;
    let active = active.min(count);
    let age = match dice.below(purpose, 2 * active) {
        age if age < active => age,
        _ => newest % active,
    };
    FIRST_ID + newest - age
}

/// In cents. Each number of digits from three to eight is as likely.
fn price(dice: Dice, purpose: &str) -> u64 {
    let choice = dice.below(purpose, u64::MAX);
    let least = 10_u64.pow(2 + (choice % 6) as u32);
    least + choice / 6 % (9 * least)
}

fn extra(dice: Dice) -> String {
    format!("{:016x}", dice.below("extra", u64::MAX))
}

fn int(value: u64) -> Datum<'static> {
    Datum::Int64(value as i64)
}
