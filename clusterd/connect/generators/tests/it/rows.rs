//! What the rows are.

use std::collections::{BTreeMap, BTreeSet};

use connect::FailureKind;
use generators::{Kind, check_size};

use crate::{KINDS, TINY, World};

/// Asserts that the values of some columns occur in those of another table.
#[track_caller]
fn refers(world: &World, (from, columns): (&str, &[usize]), (to, keys): (&str, &[usize])) {
    let values = |table, columns: &[usize]| -> BTreeSet<Vec<String>> {
        let rows = world.table(table).into_iter();
        rows.map(|row| columns.iter().map(|at| row[*at].clone()).collect())
            .collect()
    };
    let used = values(from, columns);
    assert!(
        !used.is_empty() && used.is_subset(&values(to, keys)),
        "{from} to {to}"
    );
}

#[tokio::test]
async fn auctions_have_bids_of_known_users() {
    let world = World::after(Kind::Auction, 50).await;
    for (from, at, to) in [
        ("users", 1, "organizations"),
        ("accounts", 1, "organizations"),
        ("auctions", 1, "users"),
        ("bids", 1, "users"),
        ("bids", 2, "auctions"),
    ] {
        refers(&world, (from, &[at]), (to, &[0]));
    }
    let auctions: BTreeMap<_, _> = world
        .table("auctions")
        .into_iter()
        .map(|row| (row[0].clone(), row))
        .collect();
    assert_eq!(auctions.len(), 50);
    assert_eq!(auctions["1"][3], "2030-01-01 00:00:11+00");
    for bid in world.table("bids") {
        let auction = &auctions[&bid[2]];
        assert!(bid[1] != auction[1] && bid[4] < auction[3], "{bid:?}");
    }
}

#[tokio::test]
async fn nexmark_has_its_proportions_and_refers_to_what_exists() {
    for ticks in [1, 2, 120] {
        let world = World::after(Kind::Nexmark, ticks).await;
        let counts = ["person", "auction", "bid"].map(|name| world.table(name).len() as u64);
        assert_eq!(counts, [ticks, 3 * ticks, 46 * ticks]);
        for (from, at, to) in [
            ("auction", 7, "person"),
            ("bid", 0, "auction"),
            ("bid", 1, "person"),
        ] {
            refers(&world, (from, &[at]), (to, &[0]));
        }
    }
}

#[tokio::test]
async fn a_tick_of_tpch_replaces_one_order_with_its_items() {
    let (before, after) = (World::after(TINY, 0).await, World::after(TINY, 1).await);
    for (name, old) in before.all() {
        let [old, new] = [old, after.table(name)].map(BTreeSet::from_iter);
        let keys: BTreeSet<_> = old.symmetric_difference(&new).map(|row| &row[0]).collect();
        let expected = usize::from(matches!(name, "orders" | "lineitem"));
        assert_eq!(keys.len(), expected, "{name}");
    }
    let world = World::after(TINY, 200).await;
    assert_eq!(world.table("orders").len(), 150);
    refers(&world, ("orders", &[1]), ("customer", &[0]));
    refers(&world, ("orders", &[0]), ("lineitem", &[0]));
    refers(&world, ("lineitem", &[0]), ("orders", &[0]));
    refers(&world, ("lineitem", &[1, 2]), ("partsupp", &[0, 1]));
    let number = |text: &String| text.parse::<f64>().unwrap();
    let items = world.table("lineitem");
    for order in world.table("orders") {
        let own = items.iter().filter(|item| item[0] == order[0]);
        let total: f64 = own
            .map(|item| number(&item[5]) * (1.0 - number(&item[6])) * (1.0 + number(&item[7])))
            .sum();
        assert!((total - number(&order[3])).abs() < 0.2, "{order:?}");
    }
}

#[tokio::test]
async fn the_largest_scale_factor_fits_one_transaction() {
    let world = World::new(Kind::Tpch {
        scale_factor: 0.005,
    });
    let running = world.start(world.source(0));
    world.reach(0).await;
    let status = running.status.borrow().clone();
    // The database counts 32 bytes for each row. Keys take a little more room in larger tables.
    let gib_at =
        |scale: f64| (status.bytes + 32 * status.rows) as f64 * scale / 0.005 / f64::from(1 << 30);
    let check = |scale_factor| {
        check_size(Kind::Tpch { scale_factor }, 1 << 30).map_err(|failure| failure.kind)
    };
    assert!(gib_at(0.9) < 0.95 && gib_at(1.0) > 1.0, "{}", gib_at(1.0));
    assert_eq!(check(0.9), Ok(()));
    for large in [1.0, f64::INFINITY] {
        assert_eq!(check(large), Err(FailureKind::TooLarge));
    }
    for small in [0.00009, 0.0, -1.0, f64::NAN] {
        assert_eq!(check(small), Err(FailureKind::Final));
    }
}

/// Stored sources go on with the rows that an earlier release began. A new version of tpchgen must
/// not change them either.
#[tokio::test]
async fn the_rows_never_change() {
    let mut hashes = Vec::new();
    for kind in KINDS {
        let all = World::after(kind, 20).await.all();
        let values: Vec<_> = all.into_values().flatten().flatten().collect();
        hashes.push(xxhash_rust::xxh3::xxh3_64(values.join("|").as_bytes()));
    }
    assert_eq!(
        hashes,
        [
            3178920204630496832,
            17792642205951837346,
            14934974697007423269
        ]
    );
}
