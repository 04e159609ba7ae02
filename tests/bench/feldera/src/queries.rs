//! The queries of `tests/bench/src/nexmark/views.sql` as circuits.
//!
//! Each has the joins and aggregations of its SQL text, over only the columns that it needs. Like a
//! materialized view, it would be right after deletions too, closes no window, and keeps its
//! result. Days and minutes are numbers until the result is printed.

use dbsp::operator::{Max, Min};
use dbsp::utils::{Tup2, Tup3, Tup4};
use dbsp::{
    DBData, IndexedZSetReader, OrdIndexedZSet, OrdZSet, RootCircuit, Stream, ZSetHandle, ZWeight,
};

use crate::events::{Auction, Bid, Commit, DAY, Person, Time, date, minute, record, timestamp};

type Table<T> = Stream<RootCircuit, OrdZSet<T>>;
type Indexed<K, V> = Stream<RootCircuit, OrdIndexedZSet<K, V>>;
/// Reads the result after the last transaction: rows as text, and how often each occurs.
pub type Rows = Box<dyn FnOnce() -> Vec<(String, ZWeight)> + Send>;

pub fn named(name: &str) -> Option<fn(&mut Tables) -> Rows> {
    Some(match name {
        "q2" => q2,
        "q3" => q3,
        "q4" => q4,
        "q5" => q5,
        "q7" => q7,
        "q8" => q8,
        "q9" => q9,
        "q15" => q15,
        "q16" => q16,
        "q17" => q17,
        "q18" => q18,
        "q20" => q20,
        "q22" => q22,
        _ => return None,
    })
}

/// Adds to a circuit the inputs that its query asks for, each once.
pub struct Tables<'a> {
    circuit: &'a RootCircuit,
    pub inputs: Inputs,
}

impl Tables<'_> {
    pub fn new(circuit: &RootCircuit) -> Tables<'_> {
        let inputs = Inputs::default();
        Tables { circuit, inputs }
    }

    fn persons(&mut self) -> Table<Person> {
        add_input(self.circuit, &mut self.inputs.persons)
    }

    fn auctions(&mut self) -> Table<Auction> {
        add_input(self.circuit, &mut self.inputs.auctions)
    }

    fn bids(&mut self) -> Table<Bid> {
        add_input(self.circuit, &mut self.inputs.bids)
    }
}

fn add_input<T: DBData>(circuit: &RootCircuit, input: &mut Option<ZSetHandle<T>>) -> Table<T> {
    let (table, handle) = circuit.add_input_zset();
    assert!(input.replace(handle).is_none());
    table
}

#[derive(Default)]
pub struct Inputs {
    persons: Option<ZSetHandle<Person>>,
    auctions: Option<ZSetHandle<Auction>>,
    bids: Option<ZSetHandle<Bid>>,
}

impl Inputs {
    /// Takes the events that the query reads.
    pub fn append(&self, commit: &mut Commit) {
        if let Some(persons) = &self.persons {
            persons.append(&mut commit.persons);
        }
        if let Some(auctions) = &self.auctions {
            auctions.append(&mut commit.auctions);
        }
        if let Some(bids) = &self.bids {
            bids.append(&mut commit.bids);
        }
    }
}

fn materialize<K: DBData, V: DBData>(changes: &Indexed<K, V>, text: fn(K, V) -> String) -> Rows {
    let trace = changes.accumulate_integrate_trace();
    let output = trace.apply(|trace| trace.ro_snapshot()).output();
    Box::new(move || {
        let mut rows = Vec::new();
        for snapshot in output.take_from_all() {
            rows.extend(snapshot.iter().map(|(k, v, count)| (text(k, v), count)));
        }
        rows
    })
}

/// The prices of a few auctions.
fn q2(tables: &mut Tables) -> Rows {
    let bids = tables.bids();
    let prices = bids.flat_map_index(|b| (b.auction % 123 == 0).then_some((b.auction, b.price)));
    materialize(&prices, |auction, price| format!("{auction}\t{price}"))
}

/// Who sells in category 10 in three states.
fn q3(tables: &mut Tables) -> Rows {
    let auctions = tables.auctions();
    let auctions = auctions.flat_map_index(|a| (a.category == 10).then_some((a.seller, a.id)));
    let sellers = tables.persons().flat_map_index(|p| {
        let seller = || (p.id, Tup3(p.name.clone(), p.city.clone(), p.state.clone()));
        matches!(p.state.as_str(), "OR" | "ID" | "CA").then(seller)
    });
    let sales = auctions.join_index(&sellers, |_, id, seller| Some((*id, seller.clone())));
    materialize(&sales, |id, Tup3(name, city, state)| {
        format!("{name}\t{city}\t{state}\t{id}")
    })
}

/// The average of the highest bids in each category, in thousandths.
fn q4(tables: &mut Tables) -> Rows {
    let auctions = tables.auctions();
    let auctions = auctions.map_index(|a| (a.id, Tup3(a.category, a.time, a.expires)));
    let bids = tables.bids();
    let bids = bids.map_index(|b| (b.auction, Tup2(b.price, b.time)));
    let prices = auctions.join_index(&bids, |id, auction, &Tup2(price, time)| {
        let &Tup3(category, start, end) = auction;
        let is_open = (start..=end).contains(&time);
        is_open.then_some((Tup2(*id, category), price))
    });
    let averages = prices
        .aggregate(Max)
        .map_index(|(&Tup2(_, category), price)| (category, *price))
        .aggregate_linear_postprocess(
            |price| Tup2(*price, 1_i64),
            |Tup2(sum, count): Tup2<i64, i64>| sum * 1000 / count,
        );
    materialize(&averages, |category, avg| format!("{category}\t{avg}"))
}

/// The auctions with the most bids in windows of 10 s, one of which begins every 2 s.
fn q5(tables: &mut Tables) -> Rows {
    let windows = tables.bids().flat_map_index(|b| {
        let (last, auction) = (b.time - b.time % 2000, b.auction);
        (0..5).map(move |k| (Tup2(last - k * 2000, auction), 1_i64))
    });
    let counts = windows.aggregate_linear_postprocess(|one| *one, |count: i64| count);
    let most = counts
        .map_index(|(&Tup2(start, _), count)| (start, *count))
        .aggregate(Max)
        .map_index(|(start, count)| (Tup2(*start, *count), *count));
    let hot = counts
        .map_index(|(&Tup2(start, auction), count)| (Tup2(start, *count), auction))
        .join_index(&most, |_, auction, count| Some((*auction, *count)));
    materialize(&hot, |auction, count| format!("{auction}\t{count}"))
}

record!(
    /// The best is the least.
    RankedBid {
        minus_price: i64,
        time: Time,
        extra: String,
        bidder: i64,
    }
);

/// The highest bids of each 10 s.
fn q7(tables: &mut Tables) -> Rows {
    const WINDOW: Time = 10_000;
    let bids = tables.bids();
    let ends = bids
        .map_index(|b| (b.time - b.time % WINDOW + WINDOW, b.price))
        .aggregate(Max)
        .map_index(|(end, price)| (*price, *end));
    let highest = bids
        .map_index(|b| (b.price, Tup4(b.auction, b.bidder, b.time, b.extra.clone())))
        .join_index(&ends, |price, bid, &end| {
            let is_within = (end - WINDOW..=end).contains(&bid.2);
            is_within.then(|| (*price, bid.clone()))
        });
    materialize(&highest, |price, Tup4(auction, bidder, time, extra)| {
        let time = timestamp(time);
        format!("{auction}\t{price}\t{bidder}\t{time}\t{extra}")
    })
}

/// The persons who open an auction in the same 10 s in which they register.
fn q8(tables: &mut Tables) -> Rows {
    let window = |time: Time| time - time % 10_000;
    // The id of a person is unique, so only the sellers need to be made distinct.
    let persons = tables.persons();
    let persons = persons.map_index(move |p| (Tup2(p.id, window(p.time)), p.name.clone()));
    let sellers = tables
        .auctions()
        .map(move |a| Tup2(a.seller, window(a.time)))
        .distinct()
        .map_index(|seller| (*seller, ()));
    let new = persons.join_index(&sellers, |key, name, ()| Some((*key, name.clone())));
    materialize(&new, |Tup2(id, start), name| {
        format!("{id}\t{name}\t{}", timestamp(start))
    })
}

/// Each auction with its winning bid.
fn q9(tables: &mut Tables) -> Rows {
    let auctions = tables.auctions().map_index(|a| (a.id, a.clone()));
    let bids = tables.bids().map_index(|b| {
        let bid = RankedBid {
            minus_price: -b.price,
            time: b.time,
            extra: b.extra.clone(),
            bidder: b.bidder,
        };
        (b.auction, bid)
    });
    let valid = auctions.join_index(&bids, |id, a, b| {
        let is_open = (a.time..=a.expires).contains(&b.time);
        is_open.then(|| (*id, Tup2(b.clone(), a.clone())))
    });
    materialize(&valid.topk_asc(1), |id, Tup2(b, a)| {
        let [start, end, time] = [a.time, a.expires, b.time].map(timestamp);
        let item = format!("{}\t{}", a.item_name, a.description);
        let terms = format!("{}\t{}\t{start}\t{end}", a.initial_bid, a.reserve);
        let rest = format!("{}\t{}\t{}", a.seller, a.category, a.extra);
        let bid = format!("{}\t{}\t{time}\t{}", b.bidder, -b.minus_price, b.extra);
        format!("{id}\t{item}\t{terms}\t{rest}\t{id}\t{bid}")
    })
}

/// Of all prices, and of the low, middle and high ones.
type Counts = Tup4<i64, i64, i64, i64>;
/// Bids, distinct bidders and distinct auctions.
type Statistics = Tup3<Counts, Counts, Counts>;

/// Statistics of each day.
fn q15(tables: &mut Tables) -> Rows {
    let days = statistics(&tables.bids(), |b| b.time / DAY);
    materialize(&days, |day, statistics| {
        format!("{}\t{}", date(day * DAY), statistics_text(statistics))
    })
}

/// Statistics of each channel and day, with the minute of the last bid.
fn q16(tables: &mut Tables) -> Rows {
    const MINUTE: Time = 60_000;
    let bids = tables.bids();
    let group = |b: &Bid| Tup2(b.channel.clone(), b.time / DAY);
    let channels = bids
        .map_index(move |b| (group(b), b.time / MINUTE))
        .aggregate(Max)
        .join_index(&statistics(&bids, group), |group, last, statistics| {
            Some((group.clone(), Tup2(*last, *statistics)))
        });
    materialize(&channels, |Tup2(channel, day), Tup2(last, statistics)| {
        let (day, last) = (date(day * DAY), minute(last * MINUTE));
        format!("{channel}\t{day}\t{last}\t{}", statistics_text(statistics))
    })
}

/// The four distinct counts of a column share one state: the counts of each value's bids.
fn statistics<K: DBData>(
    bids: &Table<Bid>,
    group: impl Fn(&Bid) -> K + Copy + 'static,
) -> Indexed<K, Statistics> {
    const ZERO: Counts = Tup4(0, 0, 0, 0);
    let distinct = |column: fn(&Bid) -> i64, place: fn(Counts) -> Statistics| {
        bids.map_index(move |b| (Tup2(group(b), column(b)), rank(b.price)))
            .aggregate_linear_postprocess(counts, |Tup4(all, low, middle, high): Counts| {
                Tup4(all.min(1), low.min(1), middle.min(1), high.min(1))
            })
            .map_index(move |(Tup2(group, _), occurs)| (group.clone(), place(*occurs)))
    };
    let bidders = distinct(|b| b.bidder, |counts| Tup3(ZERO, counts, ZERO));
    let auctions = distinct(|b| b.auction, |counts| Tup3(ZERO, ZERO, counts));
    bids.map_index(move |b| (group(b), Tup3(counts(&rank(b.price)), ZERO, ZERO)))
        .sum([&bidders, &auctions])
        .aggregate_linear_postprocess(|part| *part, |sum: Statistics| sum)
}

/// Whether a price is low (0), middle (1) or high (2).
fn rank(price: i64) -> i64 {
    i64::from(price >= 10_000) + i64::from(price >= 1_000_000)
}

/// The counts of one bid.
fn counts(&rank: &i64) -> Counts {
    let is = |wanted| i64::from(rank == wanted);
    Tup4(1, is(0), is(1), is(2))
}

fn statistics_text(Tup3(bids, bidders, auctions): Statistics) -> String {
    [bids, bidders, auctions].map(numbers_text).join("\t")
}

fn numbers_text(Tup4(a, b, c, d): Tup4<i64, i64, i64, i64>) -> String {
    format!("{a}\t{b}\t{c}\t{d}")
}

/// Statistics of the prices of each auction and day. The average is rounded down.
fn q17(tables: &mut Tables) -> Rows {
    let bids = tables.bids();
    let prices = bids.map_index(|b| (Tup2(b.auction, b.time / DAY), b.price));
    let sums = prices.aggregate_linear_postprocess(
        |price| Tup2(counts(&rank(*price)), *price),
        |sums: Tup2<Counts, i64>| sums,
    );
    let days = prices
        .aggregate(Min)
        .join_index(&prices.aggregate(Max), |key, min, max| {
            Some((*key, Tup2(*min, *max)))
        })
        .join_index(&sums, |key, &Tup2(min, max), &Tup2(counts, sum)| {
            Some((*key, Tup2(counts, Tup4(min, max, sum / counts.0, sum))))
        });
    materialize(&days, |Tup2(auction, day), Tup2(counts, prices)| {
        let [counts, prices] = [counts, prices].map(numbers_text);
        format!("{auction}\t{}\t{counts}\t{prices}", date(day * DAY))
    })
}

record!(
    /// The last is the least.
    RecentBid {
        minus_time: Time,
        extra: String,
        price: i64,
        channel: String,
        url: String,
    }
);

/// The last bid of each bidder in each auction.
fn q18(tables: &mut Tables) -> Rows {
    let bids = tables.bids().map_index(|b| {
        let bid = RecentBid {
            minus_time: -b.time,
            extra: b.extra.clone(),
            price: b.price,
            channel: b.channel.clone(),
            url: b.url.clone(),
        };
        (Tup2(b.auction, b.bidder), bid)
    });
    materialize(&bids.topk_asc(1), |Tup2(auction, bidder), b| {
        let (time, source) = (timestamp(-b.minus_time), [b.channel, b.url].join("\t"));
        format!(
            "{auction}\t{bidder}\t{}\t{source}\t{time}\t{}",
            b.price, b.extra
        )
    })
}

/// The bids in category 10 with their auctions.
fn q20(tables: &mut Tables) -> Rows {
    let auctions = tables.auctions();
    let auctions = auctions.flat_map_index(|a| (a.category == 10).then(|| (a.id, a.clone())));
    let bids = tables.bids().map_index(|b| (b.auction, b.clone()));
    let joined = bids.join_index(&auctions, |_, b, a| Some((b.clone(), a.clone())));
    materialize(&joined, |b, a| {
        let [start, end, time] = [a.time, a.expires, b.time].map(timestamp);
        let bid = format!("{}\t{}\t{}", b.auction, b.bidder, b.price);
        let source = format!("{}\t{}\t{time}\t{}", b.channel, b.url, b.extra);
        let item = format!("{}\t{}", a.item_name, a.description);
        let terms = format!("{}\t{}\t{start}\t{end}", a.initial_bid, a.reserve);
        let rest = format!("{}\t{}\t{}", a.seller, a.category, a.extra);
        format!("{bid}\t{source}\t{item}\t{terms}\t{rest}")
    })
}

/// Each bid with three directories of its URL.
fn q22(tables: &mut Tables) -> Rows {
    let bids = tables.bids().map_index(|b| {
        let part = |n| b.url.split('/').nth(n).unwrap_or_default().to_owned();
        let source = Tup4(b.channel.clone(), part(3), part(4), part(5));
        (Tup3(b.auction, b.bidder, b.price), source)
    });
    materialize(
        &bids,
        |Tup3(auction, bidder, price), Tup4(channel, a, b, c)| {
            format!("{auction}\t{bidder}\t{price}\t{channel}\t{a}\t{b}\t{c}")
        },
    )
}
