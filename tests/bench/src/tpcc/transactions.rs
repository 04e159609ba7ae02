//! The five transactions (clauses 2.4.2 to 2.8.2). Both servers get the same statements, one at a
//! time. They fetch all that a terminal would display.

use std::collections::HashMap;

use anyhow::{Context, Result, ensure};
use harness::Sql;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Row, Statement};

use super::decimal::Decimal;
use super::input::{CustomerSelector, District, Input, NewOrder, Payment};
use super::population::DISTRICTS;

const BEGIN: &str = "begin isolation level serializable";
/// PostgreSQL aborts fewer transactions if it knows which ones only read.
const BEGIN_READ_ONLY: &str = "begin isolation level serializable read only";

type Parameters<'a> = &'a [&'a (dyn ToSql + Sync)];

/// How an attempt ended that got no error.
pub enum Completion {
    Committed,
    RolledBack,
}

/// A session that prepares each statement at its first use.
pub struct Connection {
    sql: Sql,
    prepared: HashMap<&'static str, Statement>,
}

impl Connection {
    pub fn new(sql: Sql) -> Connection {
        let prepared = HashMap::new();
        Connection { sql, prepared }
    }

    /// Runs a transaction once. After an error, the caller must call [`Connection::roll_back`].
    pub async fn attempt(&mut self, input: &Input) -> Result<Completion> {
        match input {
            Input::NewOrder(order) => return self.new_order(order).await,
            Input::Payment(payment) => self.payment(payment).await,
            Input::OrderStatus(district, customer) => self.order_status(*district, customer).await,
            Input::Delivery { warehouse, carrier } => self.delivery(*warehouse, *carrier).await,
            Input::StockLevel {
                district,
                threshold,
            } => self.stock_level(*district, *threshold).await,
        }?;
        self.commit().await
    }

    pub async fn roll_back(&self) -> Result<Completion> {
        self.sql.run("rollback").await?;
        Ok(Completion::RolledBack)
    }

    async fn commit(&self) -> Result<Completion> {
        self.sql.run("commit").await?;
        Ok(Completion::Committed)
    }

    async fn new_order(&mut self, order: &NewOrder) -> Result<Completion> {
        let District { warehouse, id } = order.district;
        self.sql.run(BEGIN).await?;
        let text = "select w_tax, c_discount, c_last, c_credit
            from warehouse join customer on c_w_id = w_id
            where w_id = $1 and c_d_id = $2 and c_id = $3";
        self.one(text, &[&warehouse, &id, &order.customer]).await?;
        let text = "update district set d_next_o_id = d_next_o_id + 1
            where d_w_id = $1 and d_id = $2 returning d_next_o_id - 1, d_tax";
        let order_id: i32 = self.one(text, &[&warehouse, &id]).await?.try_get(0)?;
        let count = i32::try_from(order.lines.len())?;
        let all_local = i32::from(order.lines.iter().all(|l| l.supply_warehouse == warehouse));
        let text = "insert into orders values ($1, $2, $3, $4, localtimestamp, null, $5, $6)";
        let values: Parameters = &[
            &warehouse,
            &id,
            &order_id,
            &order.customer,
            &count,
            &all_local,
        ];
        self.change_one(text, values).await?;
        let text = "insert into new_order values ($1, $2, $3)";
        self.change_one(text, &[&warehouse, &id, &order_id]).await?;
        for (number, line) in (1i32..).zip(&order.lines) {
            let (item, supplier, quantity) = (line.item, line.supply_warehouse, line.quantity);
            let text = "select i_price, i_name, i_data from item where i_id = $1";
            let Some(found) = self.query(text, &[&item]).await?.pop() else {
                ensure!(order.has_unused_item, "item {item} is missing");
                return self.roll_back().await;
            };
            let amount = found.try_get::<_, Decimal>(0)?.times(quantity);
            let remote = i32::from(supplier != warehouse);
            let text = "update stock set
                s_quantity = s_quantity - $3 + case when s_quantity - $3 >= 10 then 0 else 91 end,
                s_ytd = s_ytd + $3, s_order_cnt = s_order_cnt + 1, s_remote_cnt = s_remote_cnt + $4
                where s_w_id = $1 and s_i_id = $2
                returning s_quantity, s_dist_01, s_dist_02, s_dist_03, s_dist_04, s_dist_05,
                    s_dist_06, s_dist_07, s_dist_08, s_dist_09, s_dist_10, s_data";
            let stock = self
                .one(text, &[&supplier, &item, &quantity, &remote])
                .await?;
            let info: &str = stock.try_get(usize::try_from(id)?)?;
            let text = "insert into order_line values ($1, $2, $3, $4, $5, $6, null, $7, $8, $9)";
            let values: Parameters = &[
                &warehouse, &id, &order_id, &number, &item, &supplier, &quantity, &amount, &info,
            ];
            self.change_one(text, values).await?;
        }
        ensure!(!order.has_unused_item, "an unused item number was found");
        self.commit().await
    }

    async fn payment(&mut self, payment: &Payment) -> Result<()> {
        let (District { warehouse, id }, amount) = (payment.district, payment.amount);
        self.sql.run(BEGIN).await?;
        let text = "update warehouse set w_ytd = w_ytd + $2 where w_id = $1
            returning w_name, w_street_1, w_street_2, w_city, w_state, w_zip";
        let warehouse_name: String = self.one(text, &[&warehouse, &amount]).await?.try_get(0)?;
        let text = "update district set d_ytd = d_ytd + $3 where d_w_id = $1 and d_id = $2
            returning d_name, d_street_1, d_street_2, d_city, d_state, d_zip";
        let district = self.one(text, &[&warehouse, &id, &amount]).await?;
        let district_name: &str = district.try_get(0)?;
        let home = payment.customer_district;
        let customer = self.customer_id(home, &payment.customer).await?;
        let text = "update customer set c_balance = c_balance - $4,
                c_ytd_payment = c_ytd_payment + $4, c_payment_cnt = c_payment_cnt + 1
            where c_w_id = $1 and c_d_id = $2 and c_id = $3
            returning c_credit, c_first, c_middle, c_last, c_street_1, c_street_2, c_city, c_state,
                c_zip, c_phone, c_since, c_credit_lim, c_discount, c_balance";
        let values: Parameters = &[&home.warehouse, &home.id, &customer, &amount];
        if self.one(text, values).await?.try_get::<_, &str>(0)? == "BC" {
            let entry = format!(
                "{customer} {} {} {id} {warehouse} {amount} ",
                home.id, home.warehouse
            );
            let text = "update customer set c_data = left($4 || c_data, 500)
                where c_w_id = $1 and c_d_id = $2 and c_id = $3 returning left(c_data, 200)";
            self.one(text, &[&home.warehouse, &home.id, &customer, &entry])
                .await?;
        }
        let data = format!("{warehouse_name}    {district_name}");
        let text = "insert into history values ($1, $2, $3, $4, $5, localtimestamp, $6, $7)";
        let values: Parameters = &[
            &home.warehouse,
            &home.id,
            &customer,
            &warehouse,
            &id,
            &amount,
            &data,
        ];
        self.change_one(text, values).await
    }

    async fn order_status(
        &mut self,
        district: District,
        customer: &CustomerSelector,
    ) -> Result<()> {
        let District { warehouse, id } = district;
        self.sql.run(BEGIN_READ_ONLY).await?;
        let customer = self.customer_id(district, customer).await?;
        let text = "select c_balance, c_first, c_middle, c_last from customer
            where c_w_id = $1 and c_d_id = $2 and c_id = $3";
        self.one(text, &[&warehouse, &id, &customer]).await?;
        let text = "select o_id, o_entry_d, o_carrier_id from orders
            where o_w_id = $1 and o_d_id = $2 and o_c_id = $3 order by o_id desc limit 1";
        let order = self.one(text, &[&warehouse, &id, &customer]).await?;
        let order_id: i32 = order.try_get(0)?;
        let text = "select ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_delivery_d
            from order_line where ol_w_id = $1 and ol_d_id = $2 and ol_o_id = $3";
        let lines = self.query(text, &[&warehouse, &id, &order_id]).await?.len();
        ensure!((5..=15).contains(&lines), "an order has {lines} lines");
        Ok(())
    }

    async fn delivery(&mut self, warehouse: i32, carrier: i32) -> Result<()> {
        self.sql.run(BEGIN).await?;
        for district in 1..=DISTRICTS {
            let text = "select no_o_id from new_order where no_w_id = $1 and no_d_id = $2
                order by no_o_id limit 1 for update";
            let Some(oldest) = self.query(text, &[&warehouse, &district]).await?.pop() else {
                continue;
            };
            let order: i32 = oldest.try_get(0)?;
            let key: Parameters = &[&warehouse, &district, &order];
            let text = "delete from new_order where no_w_id = $1 and no_d_id = $2 and no_o_id = $3";
            self.change_one(text, key).await?;
            let text = "update orders set o_carrier_id = $4
                where o_w_id = $1 and o_d_id = $2 and o_id = $3 returning o_c_id";
            let updated = self
                .one(text, &[&warehouse, &district, &order, &carrier])
                .await?;
            let customer: i32 = updated.try_get(0)?;
            let text = "update order_line set ol_delivery_d = localtimestamp
                where ol_w_id = $1 and ol_d_id = $2 and ol_o_id = $3";
            self.query(text, key).await?;
            let text = "select sum(ol_amount) from order_line
                where ol_w_id = $1 and ol_d_id = $2 and ol_o_id = $3";
            let total: Decimal = self.one(text, key).await?.try_get(0)?;
            let text = "update customer
                set c_balance = c_balance + $4, c_delivery_cnt = c_delivery_cnt + 1
                where c_w_id = $1 and c_d_id = $2 and c_id = $3";
            self.change_one(text, &[&warehouse, &district, &customer, &total])
                .await?;
        }
        Ok(())
    }

    async fn stock_level(&mut self, district: District, threshold: i32) -> Result<()> {
        let District { warehouse, id } = district;
        self.sql.run(BEGIN_READ_ONLY).await?;
        let text = "select d_next_o_id from district where d_w_id = $1 and d_id = $2";
        let next_order: i32 = self.one(text, &[&warehouse, &id]).await?.try_get(0)?;
        let text = "select count(distinct s_i_id)
            from order_line join stock on s_w_id = ol_w_id and s_i_id = ol_i_id
            where ol_w_id = $1 and ol_d_id = $2 and ol_o_id >= $3 and ol_o_id < $4
                and s_quantity < $5";
        let values: Parameters = &[&warehouse, &id, &(next_order - 20), &next_order, &threshold];
        self.one(text, values).await?;
        Ok(())
    }

    /// A last name selects the middle one of its customers, in the order of their first names.
    async fn customer_id(
        &mut self,
        district: District,
        customer: &CustomerSelector,
    ) -> Result<i32> {
        let name = match customer {
            CustomerSelector::Id(id) => return Ok(*id),
            CustomerSelector::LastName(name) => name,
        };
        let text = "select c_id from customer
            where c_w_id = $1 and c_d_id = $2 and c_last = $3 order by c_first";
        let rows = self
            .query(text, &[&district.warehouse, &district.id, name])
            .await?;
        ensure!(!rows.is_empty(), "no customer is called {name}");
        Ok(rows[(rows.len() - 1) / 2].try_get(0)?)
    }

    async fn query(&mut self, text: &'static str, values: Parameters<'_>) -> Result<Vec<Row>> {
        let statement = self.statement(text).await?;
        let rows = self.sql.client().query(&statement, values).await;
        rows.context(text)
    }

    async fn one(&mut self, text: &'static str, values: Parameters<'_>) -> Result<Row> {
        let statement = self.statement(text).await?;
        let row = self.sql.client().query_one(&statement, values).await;
        row.context(text)
    }

    async fn change_one(&mut self, text: &'static str, values: Parameters<'_>) -> Result<()> {
        let statement = self.statement(text).await?;
        let count = self.sql.client().execute(&statement, values).await;
        let count = count.context(text)?;
        ensure!(count == 1, "{text}: changed {count} rows");
        Ok(())
    }

    async fn statement(&mut self, text: &'static str) -> Result<Statement> {
        if let Some(statement) = self.prepared.get(text) {
            return Ok(statement.clone());
        }
        let statement = self.sql.client().prepare(text).await.context(text)?;
        self.prepared.insert(text, statement.clone());
        Ok(statement)
    }
}
