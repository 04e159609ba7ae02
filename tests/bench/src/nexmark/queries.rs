//! The views of `views.sql`, and what is compared of them.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

const CREATE: &str = "CREATE MATERIALIZED VIEW ";

pub struct Query {
    pub name: &'static str,
    pub create: &'static str,
}

pub fn all() -> Vec<Query> {
    let text = include_str!("views.sql");
    let query = |(start, _)| {
        let rest: &'static str = &text[start..];
        let create = rest.split_once(';').map_or(rest, |(create, _)| create);
        let name = create[CREATE.len()..].split(' ').next().unwrap_or_default();
        Query { name, create }
    };
    text.match_indices(CREATE).map(query).collect()
}

impl Query {
    /// If the query is also written on dbsp, the SELECT whose rows that program must print.
    pub fn compared(&self) -> Option<String> {
        match self.name {
            // The other program has no decimal numbers.
            "q4" => Some("select category, floor(avg * 1000) from q4".to_owned()),
            "q17" => Some(
                "select auction, day, total_bids, rank1_bids, rank2_bids, rank3_bids, min_price, \
                 max_price, floor(avg_price), sum_price from q17"
                    .to_owned(),
            ),
            "q2" | "q3" | "q5" | "q7" | "q8" | "q9" | "q15" | "q16" | "q18" | "q20" | "q22" => {
                Some(format!("select * from {}", self.name))
            }
            _ => None,
        }
    }
}

/// The number of rows and a checksum that does not depend on their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest {
    rows: u64,
    checksum: u64,
}

impl Digest {
    /// The values of a row are separated by tabs.
    pub fn of(rows: impl IntoIterator<Item = impl AsRef<str>>) -> Digest {
        let mut digest = Digest::default();
        for row in rows {
            let mut hasher = DefaultHasher::new();
            row.as_ref().hash(&mut hasher);
            digest.rows += 1;
            digest.checksum = digest.checksum.wrapping_add(hasher.finish());
        }
        digest
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} rows with checksum {:016x}", self.rows, self.checksum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_queries_are_found() {
        let names = Vec::from_iter(all().iter().map(|query| query.name));
        assert_eq!(names, Vec::from_iter((0..=22).map(|n| format!("q{n}"))));
    }

    #[test]
    fn a_digest_ignores_only_the_order_of_rows() {
        assert_eq!(Digest::of(["a", "b"]), Digest::of(["b", "a"]));
        assert_ne!(Digest::of(["a", "a"]), Digest::of(["b", "b"]));
    }
}
