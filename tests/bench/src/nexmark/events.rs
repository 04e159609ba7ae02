//! The events of Nexmark, as lines for COPY.
//!
//! Of 50 events, one is a person, three are auctions and 46 are bids. Events refer to the newest
//! 1,000 persons and 100 auctions, and to the next ten of each, which do not exist yet. Half of the
//! bids go to one hot auction, three quarters come from one hot bidder, and three quarters of the
//! auctions have one hot seller. The hot ones change with every hundredth id. A person has about
//! 200 bytes, an auction 500, and a bid 100 beside its channel and URL.

use std::ops::Range;

use bytes::Bytes;

/// In the time of the events.
pub const EVENTS_PER_SECOND: u64 = 10_000;
/// The times of so many events still lie in one month.
pub const EVENTS_MAX: u64 = 30 * 86_400 * EVENTS_PER_SECOND;
pub const TABLES: [&str; 3] = ["person", "auction", "bid"];

const EVENTS_PER_PERSON: u64 = 50;
const AUCTIONS_PER_PERSON: u64 = 3;
const FIRST_ID: u64 = 1000;
const ACTIVE_PERSONS: u64 = 1000;
const ACTIVE_AUCTIONS: u64 = 100;
const FUTURE_IDS: u64 = 10;
const IDS_PER_HOT_ID: u64 = 100;
const COLD_CHANNELS: u64 = 10_000;
/// The mean length of an auction, in which as many others begin as are active.
const AUCTION_MS: u64 =
    ACTIVE_AUCTIONS * EVENTS_PER_PERSON * 1000 / AUCTIONS_PER_PERSON / EVENTS_PER_SECOND;
/// Since 2025-01-01. Ten seconds before midnight, so that short runs have two days as well.
const START_MS: u64 = 86_390_000;

/// The events of one transaction.
pub struct Commit {
    pub events: u64,
    /// For each of [`TABLES`].
    pub lines: [Bytes; 3],
}

/// The events with these numbers, in transactions of `size`. An event depends only on the seed and
/// its number.
pub fn commits(seed: u64, numbers: Range<u64>, size: u64) -> Vec<Commit> {
    let commit = |first: u64| {
        let end = (first + size).min(numbers.end);
        let mut lines = <[String; 3]>::default();
        for number in first..end {
            let (table, line) = Event::new(seed, number).line();
            lines[table].push_str(&line);
        }
        Commit {
            events: end - first,
            lines: lines.map(Bytes::from),
        }
    };
    numbers.clone().step_by(size as usize).map(commit).collect()
}

struct Event {
    number: u64,
    random: Random,
}

impl Event {
    fn new(seed: u64, number: u64) -> Event {
        let random = Random(Random(Random(seed).next() ^ number).next());
        Event { number, random }
    }

    /// With the position of its table in [`TABLES`].
    fn line(mut self) -> (usize, String) {
        match self.number % EVENTS_PER_PERSON {
            0 => (0, self.person()),
            1..=AUCTIONS_PER_PERSON => (1, self.auction()),
            _ => (2, self.bid()),
        }
    }

    fn person(&mut self) -> String {
        const PLACES: [&str; 6] = [
            "Tucson\tAZ",
            "Fresno\tCA",
            "Boise\tID",
            "Eugene\tOR",
            "Spokane\tWA",
            "Laramie\tWY",
        ];
        let (id, time) = (FIRST_ID + self.newest_person(), timestamp(self.time_ms()));
        let random = &mut self.random;
        let name = format!("{} {}", random.letters(5), random.letters(7));
        let email = format!("{}@example.com", random.letters(7));
        let [b, c, d] = [(); 3].map(|()| random.below(10_000));
        let place = PLACES[random.below(6) as usize];
        let extra = random.letters(130);
        format!("{id}\t{name}\t{email}\t0000 {b:04} {c:04} {d:04}\t{place}\t{time}\t{extra}\n")
    }

    fn auction(&mut self) -> String {
        let (id, ms) = (FIRST_ID + self.newest_auction(), self.time_ms());
        let seller = self.choose(self.newest_person(), ACTIVE_PERSONS, 4, 0);
        let random = &mut self.random;
        let (item, description) = (random.letters(12), random.letters(50));
        let initial = random.price();
        let reserve = initial + random.price();
        let time = timestamp(ms);
        let expires = timestamp(ms + 1 + random.below(2 * AUCTION_MS));
        let (category, extra) = (10 + random.below(5), random.letters(390));
        format!(
            "{id}\t{item}\t{description}\t{initial}\t{reserve}\t{time}\t{expires}\t{seller}\t\
             {category}\t{extra}\n"
        )
    }

    fn bid(&mut self) -> String {
        let auction = self.choose(self.newest_auction(), ACTIVE_AUCTIONS, 2, 0);
        // The hot bidder is not the hot seller.
        let bidder = self.choose(self.newest_person(), ACTIVE_PERSONS, 4, 1);
        let time = timestamp(self.time_ms());
        let random = &mut self.random;
        let (channel, parameter) = if random.below(2) == 0 {
            let hot = ["Apple", "Baidu", "Facebook", "Google"][random.below(4) as usize];
            (hot.to_owned(), String::new())
        } else {
            let id = random.below(COLD_CHANNELS);
            (format!("channel-{id}"), format!("&channel_id={id}"))
        };
        let [a, b, c] = [(); 3].map(|()| random.letters(4));
        let url = format!("https://www.example.com/{a}/{b}/{c}/item.htm?query=1{parameter}");
        let (price, extra) = (random.price(), random.letters(68));
        format!("{auction}\t{bidder}\t{price}\t{channel}\t{url}\t{time}\t{extra}\n")
    }

    /// The id of a person or an auction: in one of `odds` cases an active one, otherwise the hot
    /// one.
    fn choose(&mut self, newest: u64, active: u64, odds: u64, hot_offset: u64) -> u64 {
        if self.random.below(odds) > 0 {
            return FIRST_ID + newest - newest % IDS_PER_HOT_ID + hot_offset;
        }
        let active = active.min(newest + 1);
        FIRST_ID + newest + 1 - active + self.random.below(active + FUTURE_IDS)
    }

    fn newest_person(&self) -> u64 {
        self.number / EVENTS_PER_PERSON
    }

    /// Not for the event of a person, which precedes the first auction.
    fn newest_auction(&self) -> u64 {
        let since_person = (self.number % EVENTS_PER_PERSON).min(AUCTIONS_PER_PERSON);
        self.newest_person() * AUCTIONS_PER_PERSON + since_person - 1
    }

    fn time_ms(&self) -> u64 {
        START_MS + self.number * 1000 / EVENTS_PER_SECOND
    }
}

fn timestamp(ms: u64) -> String {
    let (day, hour) = (1 + ms / 86_400_000, ms / 3_600_000 % 24);
    let (minute, second, ms) = (ms / 60_000 % 60, ms / 1000 % 60, ms % 1000);
    format!("2025-01-{day:02} {hour:02}:{minute:02}:{second:02}.{ms:03}")
}

/// SplitMix64.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    /// In cents, from one dollar to a million. Its logarithm is uniform.
    fn price(&mut self) -> u64 {
        let exponent = 2.0 + self.below(6_000_000) as f64 / 1e6;
        10_f64.powf(exponent).round() as u64
    }

    /// Within a fifth of the mean length.
    fn letters(&mut self, mean: u64) -> String {
        let length = mean - mean / 5 + self.below(2 * (mean / 5) + 1);
        let letter = |_| char::from(b'a' + self.below(26) as u8);
        (0..length).map(letter).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(commits: &[Commit], table: usize) -> String {
        let text = |commit: &Commit| String::from_utf8(commit.lines[table].to_vec()).unwrap();
        commits.iter().map(text).collect()
    }

    fn column(lines: &str, column: usize) -> Vec<u64> {
        let field = |line: &str| line.split('\t').nth(column).unwrap().parse().unwrap();
        lines.lines().map(field).collect()
    }

    #[test]
    fn events_depend_on_the_seed_and_not_on_the_size_of_commits() {
        let bids = |seed, size| table(&commits(seed, 0..500, size), 2);
        assert_eq!(bids(1, 500), bids(1, 33));
        assert_ne!(bids(1, 500), bids(2, 500));
    }

    #[test]
    fn events_have_the_proportions_and_the_hot_keys_of_the_specification() {
        let commits = commits(1, 100_000..120_000, 3000);
        assert_eq!(commits.iter().map(|c| c.events).sum::<u64>(), 20_000);
        let [persons, auctions, bids] = [0, 1, 2].map(|n| table(&commits, n));
        assert_eq!(column(&persons, 0), Vec::from_iter(3000..3400));
        assert_eq!(column(&auctions, 0), Vec::from_iter(7000..8200));
        assert_eq!(bids.lines().count(), 18_400);
        for (ids, offset, share) in [
            (column(&bids, 0), 0, 0.5),
            (column(&bids, 1), 1, 0.75),
            (column(&auctions, 7), 0, 0.75),
        ] {
            let hot = ids.iter().filter(|id| *id % 100 == offset).count();
            assert!((hot as f64 / ids.len() as f64 - share).abs() < 0.04);
        }
    }
}
