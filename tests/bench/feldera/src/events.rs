//! The rows of the three tables, and the file that they come from.

use std::str::Split;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use dbsp::{ZWeight, utils::Tup2};

/// Milliseconds since 2025-01-01. All events lie in that month.
pub type Time = i64;
pub const DAY: Time = 86_400_000;

/// A struct that dbsp can store. It is ordered by its fields.
macro_rules! record {
    ($(#[$doc:meta])* $name:ident { $($field:ident: $type:ty),* $(,)? }) => {
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(size_of::SizeOf, feldera_macros::IsNone)]
        #[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
        #[archive_attr(derive(PartialEq, Eq, PartialOrd, Ord))]
        pub struct $name { $(pub $field: $type),* }
    };
}
pub(crate) use record;

record!(Person {
    id: i64,
    name: String,
    email_address: String,
    credit_card: String,
    city: String,
    state: String,
    time: Time,
    extra: String,
});

record!(Auction {
    id: i64,
    item_name: String,
    description: String,
    initial_bid: i64,
    reserve: i64,
    time: Time,
    expires: Time,
    seller: i64,
    category: i64,
    extra: String,
});

record!(Bid {
    auction: i64,
    bidder: i64,
    price: i64,
    channel: String,
    url: String,
    time: Time,
    extra: String,
});

pub struct Phase {
    /// From one commit to the next.
    pub tick: Duration,
    pub commits: Vec<Commit>,
}

#[derive(Default)]
pub struct Commit {
    pub persons: Vec<Tup2<Person, ZWeight>>,
    pub auctions: Vec<Tup2<Auction, ZWeight>>,
    pub bids: Vec<Tup2<Bid, ZWeight>>,
}

pub fn parse(text: &str) -> Result<Vec<Phase>> {
    let (mut phases, mut commit) = (Vec::new(), Commit::default());
    for line in text.lines() {
        let mut values = Values(line.split('\t'));
        match values.next()? {
            "phase" => phases.push(Phase {
                tick: Duration::from_millis(values.next()?.parse()?),
                commits: Vec::new(),
            }),
            "person" => commit.persons.push(Tup2(values.person()?, 1)),
            "auction" => commit.auctions.push(Tup2(values.auction()?, 1)),
            "bid" => commit.bids.push(Tup2(values.bid()?, 1)),
            "commit" => {
                let phase = phases.last_mut().context("a commit before any phase")?;
                phase.commits.push(std::mem::take(&mut commit));
            }
            other => bail!("a line begins with {other}"),
        }
    }
    Ok(phases)
}

struct Values<'a>(Split<'a, char>);

impl<'a> Values<'a> {
    fn person(&mut self) -> Result<Person> {
        Ok(Person {
            id: self.number()?,
            name: self.text()?,
            email_address: self.text()?,
            credit_card: self.text()?,
            city: self.text()?,
            state: self.text()?,
            time: self.time()?,
            extra: self.text()?,
        })
    }

    fn auction(&mut self) -> Result<Auction> {
        Ok(Auction {
            id: self.number()?,
            item_name: self.text()?,
            description: self.text()?,
            initial_bid: self.number()?,
            reserve: self.number()?,
            time: self.time()?,
            expires: self.time()?,
            seller: self.number()?,
            category: self.number()?,
            extra: self.text()?,
        })
    }

    fn bid(&mut self) -> Result<Bid> {
        Ok(Bid {
            auction: self.number()?,
            bidder: self.number()?,
            price: self.number()?,
            channel: self.text()?,
            url: self.text()?,
            time: self.time()?,
            extra: self.text()?,
        })
    }

    fn next(&mut self) -> Result<&'a str> {
        self.0.next().context("a line is too short")
    }

    fn text(&mut self) -> Result<String> {
        Ok(self.next()?.to_owned())
    }

    fn number(&mut self) -> Result<i64> {
        Ok(self.next()?.parse()?)
    }

    /// Such as `2025-01-02 03:04:05.060`.
    fn time(&mut self) -> Result<Time> {
        let text = self.next()?.strip_prefix("2025-01-");
        let parts = text
            .context("a time in another month")?
            .split([' ', ':', '.']);
        let mut time = -DAY;
        for (part, unit) in parts.zip([DAY, 3_600_000, 60_000, 1000, 1]) {
            time += part.parse::<Time>()? * unit;
        }
        Ok(time)
    }
}

/// As `to_char(time, 'YYYY-MM-DD')`.
pub fn date(time: Time) -> String {
    format!("2025-01-{:02}", 1 + time / DAY)
}

/// As `to_char(time, 'HH24:MI')`.
pub fn minute(time: Time) -> String {
    format!("{:02}:{:02}", time / 3_600_000 % 24, time / 60_000 % 60)
}

/// As SQL prints a timestamp.
pub fn timestamp(time: Time) -> String {
    let fraction = format!(".{:03}", time % 1000);
    let fraction = fraction.trim_end_matches(['0', '.']);
    let second = time / 1000 % 60;
    format!("{} {}:{second:02}{fraction}", date(time), minute(time))
}
