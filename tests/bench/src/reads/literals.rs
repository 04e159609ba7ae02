//! The literals of one round. Both servers get the same ones, and so does every run.

use super::schema::customers;

const MINUTES_PER_DAY: usize = 24 * 60;
/// The keys leave room for a page after them.
const PAGE_ROWS_MAX: usize = 50;
const LISTED_KEYS: usize = 20;

pub struct Literals {
    orders: usize,
    round: usize,
}

impl Literals {
    pub fn new(orders: usize, round: usize) -> Literals {
        Literals { orders, round }
    }

    /// Replaces `:key`, `:list`, `:hour` and `:hex` in the text of a query.
    pub fn fill_in(&self, text: &str) -> String {
        let list = Vec::from_iter((1..=LISTED_KEYS).map(|place| self.key(place).to_string()));
        text.replace(":key", &self.key(0).to_string())
            .replace(":list", &list.join(", "))
            .replace(":hour", &self.hour())
            .replace(":hex", &format!("{:03x}", self.below(0x1000, 0)))
    }

    /// The id of a customer, which is also that of an order and of a product.
    fn key(&self, place: usize) -> usize {
        1 + self.below(customers(self.orders) - PAGE_ROWS_MAX, place)
    }

    /// An hour in which there are orders, as a timestamp without its minutes.
    fn hour(&self) -> String {
        // Months of 31 days give a date that is no later than the day's true one.
        let day = self.below(self.orders / MINUTES_PER_DAY, 0);
        let (year, month) = (2026 + day / (12 * 31), 1 + day / 31 % 12);
        format!("{year}-{month:02}-{:02} 10", 1 + day % 31 % 28)
    }

    /// Fibonacci hashing spreads the rounds evenly over the range.
    fn below(&self, bound: usize, place: usize) -> usize {
        let number = (1 + self.round + 1009 * place) as u64;
        let fraction = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        ((fraction * bound as u64) >> 32) as usize
    }
}
