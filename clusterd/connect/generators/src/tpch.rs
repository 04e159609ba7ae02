//! The tables of TPC-H. Each tick replaces one order with its line items, in turn.
//!
//! The crate tpchgen can make orders beyond the count of a scale factor. With `n` orders, tick `t`
//! puts its order `n + t` in the place of order `t`, under the same key.

mod rows;

use std::sync::OnceLock;

use repr::{Diff, Row};
use tpchgen::distribution::Distributions;
use tpchgen::generators::{
    CustomerGenerator, LineItemGenerator, NationGenerator, OrderGenerator, PartGenerator,
    PartSuppGenerator, RegionGenerator, SupplierGenerator,
};
use tpchgen::text::TextPool;

use crate::generator::{Generator, Rows};
use crate::position::Schedule;
pub(crate) use rows::tables;

/// Gives one supplier.
pub(crate) const SCALE_FACTOR_MIN: f64 = 0.0001;
/// Leaves numbers for two rounds of orders.
pub(crate) const SCALE_FACTOR_MAX: f64 = 700.0;
/// The first rows just fit 1 GiB.
pub(crate) const SCALE_FACTOR_PER_GIB: f64 = 0.9;

/// The text that comments are cut from. The standard 300 MB would take seconds to make, and stay in
/// memory.
const TEXT_BYTES: i32 = 256 << 10;
/// Number of replacements after which an order repeats its first version; fewer if the numbers of
/// orders would exceed tpchgen's `i32`.
const ROUNDS: u64 = 1000;

#[derive(Clone, Copy)]
pub(crate) struct Tpch {
    scale: f64,
    orders: u64,
}

/// Starts one of tpchgen's generators with our text. Most take a scale factor, a part and a count
/// of parts.
macro_rules! generate {
    ($generator:ident $(, $argument:expr)*) => {{
        let words = Distributions::static_default();
        $generator::new_with_distributions_and_text_pool($($argument,)* words, text()).iter()
    }};
}

fn text() -> &'static TextPool {
    static TEXT: OnceLock<TextPool> = OnceLock::new();
    TEXT.get_or_init(|| TextPool::new(TEXT_BYTES, Distributions::static_default()))
}

impl Tpch {
    /// The scale factor has passed [`crate::check_size`].
    pub fn new(scale: f64) -> Tpch {
        let orders = OrderGenerator::calculate_row_count(scale, 1, 1) as u64;
        Tpch { scale, orders }
    }

    /// The rows of the order with this number, in `orders` or in `lineitem`.
    fn order(self, table: &str, number: u64) -> Vec<Row> {
        let key = OrderGenerator::make_order_key((number % self.orders) as i64 + 1);
        let rounds = ROUNDS.min(i32::MAX as u64 / self.orders);
        // With as many parts as orders, a part is one order.
        let part = i32::try_from(number % (self.orders * rounds) + 1).expect("see ROUNDS");
        let parts = self.orders as i32;
        match table {
            "orders" => generate!(OrderGenerator, self.scale, part, parts)
                .map(|order| rows::order(key, &order))
                .collect(),
            "lineitem" => generate!(LineItemGenerator, self.scale, part, parts)
                .map(|item| rows::line_item(key, &item))
                .collect(),
            _ => Vec::new(),
        }
    }

    fn part_suppliers(self) -> Rows {
        let all = PartSuppGenerator::new_with_text_pool(self.scale, 1, 1, text()).iter();
        // With few suppliers, the standard's formula gives a part the same one twice.
        let mut seen = Vec::new();
        let distinct = all.filter(move |row| {
            let key = (row.ps_partkey, row.ps_suppkey);
            seen.retain(|(part, _)| *part == row.ps_partkey);
            let is_new = !seen.contains(&key);
            seen.push(key);
            is_new
        });
        Box::new(distinct.map(rows::part_supplier))
    }
}

impl Generator for Tpch {
    fn rows(&self, table: &'static str, ticks: u64, _: Schedule) -> Rows {
        let tpch @ Tpch { scale, orders } = *self;
        match table {
            "region" => Box::new(generate!(RegionGenerator).map(rows::region)),
            "nation" => Box::new(generate!(NationGenerator).map(rows::nation)),
            "part" => Box::new(generate!(PartGenerator, scale, 1, 1).map(rows::part)),
            "supplier" => Box::new(generate!(SupplierGenerator, scale, 1, 1).map(rows::supplier)),
            "partsupp" => self.part_suppliers(),
            "customer" => Box::new(generate!(CustomerGenerator, scale, 1, 1).map(rows::customer)),
            // Making all orders in one go is faster than seeking each.
            "orders" if ticks == 0 => Box::new(
                generate!(OrderGenerator, scale, 1, 1)
                    .map(|order| rows::order(order.o_orderkey, &order)),
            ),
            "lineitem" if ticks == 0 => Box::new(
                generate!(LineItemGenerator, scale, 1, 1)
                    .map(|item| rows::line_item(item.l_orderkey, &item)),
            ),
            "orders" | "lineitem" => {
                Box::new((ticks..ticks + orders).flat_map(move |number| tpch.order(table, number)))
            }
            other => unreachable!("no table {other}"),
        }
    }

    fn changes(&self, table: &'static str, tick: u64, _: Schedule, out: &mut Vec<(Row, Diff)>) {
        for (number, diff) in [(tick, -1), (tick + self.orders, 1)] {
            out.extend(self.order(table, number).into_iter().map(|row| (row, diff)));
        }
    }

    fn independent_ticks(&self) -> u64 {
        self.orders
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_change_at_the_largest_scale() {
        let tpch = Tpch::new(SCALE_FACTOR_MAX);
        for table in ["orders", "lineitem"] {
            let last = |round: u64| tpch.order(table, round * tpch.orders - 1);
            assert_ne!(last(1), last(2));
            assert_eq!(last(1), last(3));
        }
    }
}
