//! The checks after a run: the consistency conditions of clause 3.3.2, and that the acknowledged
//! transactions, and no others, have left their rows.

use anyhow::{Result, anyhow, ensure};
use harness::Sql;
use harness::sql::error_text;

use super::input::TransactionType;
use super::population::Scale;
use super::terminal::RunTotals;

/// Each of these transactions adds one row to its table.
const GROWING_TABLES: [(TransactionType, &str); 2] = [
    (TransactionType::NewOrder, "orders"),
    (TransactionType::Payment, "history"),
];

/// The sizes of [`GROWING_TABLES`].
pub struct RowCounts(Vec<u64>);

impl RowCounts {
    pub async fn read(sql: &Sql) -> Result<RowCounts> {
        let mut counts = Vec::new();
        for (_, table) in GROWING_TABLES {
            let count = sql.one(&format!("select count(*) from {table}")).await?;
            counts.push(count.parse()?);
        }
        Ok(RowCounts(counts))
    }

    /// The conditions would still hold if a whole transaction were lost or applied twice.
    pub async fn check_growth(self, sql: &Sql, run: &RunTotals) -> Result<()> {
        let counts = self.0.into_iter().zip(RowCounts::read(sql).await?.0);
        for ((transaction, table), (before, after)) in GROWING_TABLES.into_iter().zip(counts) {
            let committed = run.of(transaction).committed;
            ensure!(
                after == before + committed,
                "{table} went from {before} to {after} rows in {committed} commits of {}",
                transaction.name()
            );
        }
        Ok(())
    }
}

/// Fails with all conditions that are violated.
pub async fn check_conditions(sql: &Sql, scale: Scale) -> Result<()> {
    let mut violated = Vec::new();
    for (number, query) in (1..).zip(violation_queries(scale)) {
        let rows = sql.rows(&format!("{query} limit 3")).await;
        let rows = rows.map_err(|error| anyhow!("condition {number}: {}", error_text(&error)))?;
        if !rows.is_empty() {
            violated.push(format!("condition {number} is violated by\n{rows}"));
        }
    }
    ensure!(violated.is_empty(), "{}", violated.concat());
    Ok(())
}

/// For each condition in turn, a query for the rows that violate it. The outer joins also find rows
/// whose counterparts are missing.
fn violation_queries(scale: Scale) -> [String; 12] {
    let orders = "left join (
            select o_w_id, o_d_id, max(o_id) as last_order, count(*) as order_count,
                sum(o_ol_cnt) as announced_lines
            from orders group by 1, 2
        ) o on o_w_id = d_w_id and o_d_id = d_id";
    let new_orders = "left join (
            select no_w_id, no_d_id, min(no_o_id) as first_new, max(no_o_id) as last_new,
                count(*) as new_count
            from new_order group by 1, 2
        ) n on no_w_id = d_w_id and no_d_id = d_id";
    let deliveries = "left join (
            select o_w_id, o_d_id, o_c_id, sum(ol_amount) as delivered
            from orders join order_line on ol_w_id = o_w_id and ol_d_id = o_d_id and ol_o_id = o_id
            where ol_delivery_d is not null group by 1, 2, 3
        ) l on o_w_id = c_w_id and o_d_id = c_d_id and o_c_id = c_id";
    [
        "select w_id, w_ytd, total from warehouse
            left join (select d_w_id, sum(d_ytd) as total from district group by 1) d on d_w_id = w_id
            where w_ytd is distinct from total"
            .to_owned(),
        // A district may have no new orders, here and in the next condition.
        format!(
            "select d_w_id, d_id, d_next_o_id, last_order, last_new from district {orders} {new_orders}
            where d_next_o_id - 1 is distinct from last_order or d_next_o_id - 1 <> last_new"
        ),
        format!(
            "select d_w_id, d_id, first_new, last_new, new_count from district {new_orders}
            where last_new - first_new + 1 <> new_count"
        ),
        format!(
            "select d_w_id, d_id, announced_lines, line_count from district {orders}
            left join (select ol_w_id, ol_d_id, count(*) as line_count from order_line group by 1, 2) l
                on ol_w_id = d_w_id and ol_d_id = d_id
            where announced_lines is distinct from line_count"
        ),
        "select o_w_id, o_d_id, o_id, o_carrier_id, no_o_id from orders
            full join new_order on no_w_id = o_w_id and no_d_id = o_d_id and no_o_id = o_id
            where o_id is null or (o_carrier_id is null) <> (no_o_id is not null)"
            .to_owned(),
        "select o_w_id, o_d_id, o_id, o_ol_cnt, line_count from orders
            full join (
                select ol_w_id, ol_d_id, ol_o_id, count(*) as line_count from order_line group by 1, 2, 3
            ) l on ol_w_id = o_w_id and ol_d_id = o_d_id and ol_o_id = o_id
            where o_ol_cnt is distinct from line_count"
            .to_owned(),
        "select o_w_id, o_d_id, o_id, o_carrier_id, ol_delivery_d from orders
            join order_line on ol_w_id = o_w_id and ol_d_id = o_d_id and ol_o_id = o_id
            where (o_carrier_id is null) <> (ol_delivery_d is null)"
            .to_owned(),
        "select w_id, w_ytd, paid from warehouse
            left join (select h_w_id, sum(h_amount) as paid from history group by 1) h on h_w_id = w_id
            where w_ytd is distinct from paid"
            .to_owned(),
        "select d_w_id, d_id, d_ytd, paid from district
            left join (select h_w_id, h_d_id, sum(h_amount) as paid from history group by 1, 2) h
                on h_w_id = d_w_id and h_d_id = d_id
            where d_ytd is distinct from paid"
            .to_owned(),
        format!(
            "select c_w_id, c_d_id, c_id, c_balance, delivered, paid from customer {deliveries}
            left join (
                select h_c_w_id, h_c_d_id, h_c_id, sum(h_amount) as paid from history group by 1, 2, 3
            ) h on h_c_w_id = c_w_id and h_c_d_id = c_d_id and h_c_id = c_id
            where c_balance is distinct from coalesce(delivered, 0) - paid"
        ),
        // The specified difference of 2,100 is that of the initial rows. Each delivery adds one.
        format!(
            "select d_w_id, d_id, order_count, new_count, delivery_count from district {orders} {new_orders}
            left join (
                select c_w_id, c_d_id, sum(c_delivery_cnt) as delivery_count from customer group by 1, 2
            ) c on c_w_id = d_w_id and c_d_id = d_id
            where order_count - coalesce(new_count, 0) is distinct from {} + delivery_count",
            scale.delivered_orders()
        ),
        format!(
            "select c_w_id, c_d_id, c_id, c_balance, c_ytd_payment, delivered from customer {deliveries}
            where c_balance + c_ytd_payment <> coalesce(delivered, 0)"
        ),
    ]
}
