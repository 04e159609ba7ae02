//! What EXPLAIN says about the reads of a query.

use harness::Sql;

use super::node::column;

/// The rows that the query reads of all its relations.
pub async fn rows_read(sql: &Sql, query: &str) -> (u64, String) {
    let plan = column(sql, &format!("explain analyze {query}")).await;
    let figures = plan.split("read=").skip(1);
    let number = |text: &str| text[..text.find(')').expect("the end")].parse::<u64>();
    let rows: Vec<u64> = figures.map(|text| number(text).expect("rows")).collect();
    assert!(!rows.is_empty(), "no access path in {plan}");
    (rows.iter().sum(), plan)
}
