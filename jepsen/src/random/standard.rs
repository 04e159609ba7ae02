//! Syntax that PostgreSQL 15 lacks. Its equivalent follows it in a comment, so the text runs as it
//! is on clusterd, and [`text`] makes that for PostgreSQL.

const OPEN: &str = "/*[*/ ";
const MIDDLE: &str = " /*| ";
const CLOSE: &str = " ]*/";

/// A part of a query, and the same for PostgreSQL. Both may contain further ones.
pub fn either(own: &str, standard: &str) -> String {
    format!("{OPEN}{own}{MIDDLE}{standard}{CLOSE}")
}

/// The text for PostgreSQL.
pub fn text(sql: &str) -> String {
    let mut sql = sql.to_owned();
    // The last one contains no other.
    while let Some((before, rest)) = sql.rsplit_once(OPEN) {
        let (_, rest) = rest.split_once(MIDDLE).expect("`either` wrote it");
        let (standard, after) = rest.split_once(CLOSE).expect("`either` wrote it");
        sql = format!("{before}{standard}{after}");
    }
    sql
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inner_parts_are_replaced_too() {
        let inner = either("min_by(a, b)", "(array_agg(a))[1]");
        let outer = either(&format!("own {inner}"), &format!("{inner} + {inner}"));
        assert_eq!(
            text(&format!("select {outer} from t")),
            "select (array_agg(a))[1] + (array_agg(a))[1] from t"
        );
    }
}
