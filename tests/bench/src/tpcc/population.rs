//! The initial rows of clause 4.3.3.1.

use anyhow::Result;
use harness::Sql;
use tpch::data::copy_csv;

use super::decimal::Decimal;
use super::random::{Random, Skew, last_name};
use crate::measure::must;

/// Districts of each warehouse.
pub const DISTRICTS: i32 = 10;
/// Each customer has paid this amount once.
const FIRST_PAYMENT_CENTS: i32 = 1000;
/// The date of all initial rows is fixed, so that both servers get the same rows.
const LOAD_DATE: &str = "2020-01-01 00:00:00";

/// The size of a database.
#[derive(Clone, Copy)]
pub struct Scale {
    pub warehouses: i32,
    pub items: i32,
    /// Customers of each district. Each has one initial order.
    pub customers: i32,
}

impl Scale {
    /// A `shrink` of 1 gives the specified size.
    pub fn new(warehouses: i32, shrink: i32) -> Scale {
        Scale {
            warehouses,
            items: 100_000 / shrink,
            customers: 3000 / shrink,
        }
    }

    /// Different last names in each district.
    pub fn last_names(self) -> i32 {
        self.customers / 3
    }

    /// Initial orders of each district that are delivered.
    pub fn delivered_orders(self) -> i32 {
        self.customers * 7 / 10
    }
}

/// Creates the tables on each server, and fills them with the same rows.
pub async fn load(servers: &[Sql], scale: Scale, seed: u64) -> Result<()> {
    for sql in servers {
        must(sql, include_str!("schema.sql")).await?;
    }
    let random = &mut Random::new(seed);
    let items = Vec::from_iter((1..=scale.items).map(|id| item(id, random)));
    copy_to_all(servers, "item", &items).await?;
    for warehouse in 1..=scale.warehouses {
        let mut rows = WarehouseRows::default();
        rows.add_warehouse(warehouse, scale, random);
        for (table, lines) in rows.into_tables() {
            copy_to_all(servers, table, &lines).await?;
        }
    }
    for sql in servers {
        must(sql, "vacuum analyze").await?;
    }
    Ok(())
}

async fn copy_to_all(servers: &[Sql], table: &str, lines: &[String]) -> Result<()> {
    for sql in servers {
        copy_csv(sql, table, lines.iter().cloned()).await?;
    }
    Ok(())
}

fn item(id: i32, random: &mut Random) -> String {
    let (image, name) = (random.uniform(1..=10_000), random.text(14..=24));
    let price = Decimal::cents(random.uniform(100..=10_000));
    format!("{id},{image},{name},{price},{}", random.product_data())
}

/// The lines of CSV that belong to one warehouse, for each table.
#[derive(Default)]
struct WarehouseRows {
    warehouse: Vec<String>,
    stock: Vec<String>,
    district: Vec<String>,
    customer: Vec<String>,
    history: Vec<String>,
    orders: Vec<String>,
    order_line: Vec<String>,
    new_order: Vec<String>,
}

impl WarehouseRows {
    fn into_tables(self) -> [(&'static str, Vec<String>); 8] {
        [
            ("warehouse", self.warehouse),
            ("stock", self.stock),
            ("district", self.district),
            ("customer", self.customer),
            ("history", self.history),
            ("orders", self.orders),
            ("order_line", self.order_line),
            ("new_order", self.new_order),
        ]
    }

    fn add_warehouse(&mut self, warehouse: i32, scale: Scale, random: &mut Random) {
        let district_paid = Decimal::cents(FIRST_PAYMENT_CENTS).times(scale.customers);
        let (site, paid) = (draw_site(random), district_paid.times(DISTRICTS));
        self.warehouse.push(format!("{warehouse},{site},{paid}"));
        self.stock = Vec::from_iter((1..=scale.items).map(|item| stock(warehouse, item, random)));
        for district in 1..=DISTRICTS {
            let key = format!("{warehouse},{district}");
            let (site, next_order) = (draw_site(random), scale.customers + 1);
            self.district
                .push(format!("{key},{site},{district_paid},{next_order}"));
            for customer in 1..=scale.customers {
                self.add_customer(&key, customer, scale, random);
            }
            for (order, customer) in (1..).zip(random.permutation(scale.customers)) {
                let is_delivered = order <= scale.delivered_orders();
                let key = format!("{key},{order}");
                self.add_order(&key, warehouse, customer, is_delivered, scale, random);
            }
        }
    }

    fn add_customer(&mut self, district_key: &str, id: i32, scale: Scale, random: &mut Random) {
        // The first customers have each name once, so that every requested name exists.
        let last = last_name(if id <= scale.last_names() {
            id - 1
        } else {
            random.non_uniform(Skew::LOADED_NAME, 0..=scale.last_names() - 1)
        });
        let (first, address, phone) = (random.text(8..=16), random.address(), random.digits(16));
        let credit = if random.chance(10) { "BC" } else { "GC" };
        let discount = Decimal::ten_thousandths(random.uniform(0..=5000));
        let (paid, data) = (Decimal::cents(FIRST_PAYMENT_CENTS), random.text(300..=500));
        self.customer.push(format!(
            "{district_key},{id},{first},OE,{last},{address},{phone},{LOAD_DATE},{credit},\
             50000.00,{discount},-{paid},{paid},1,0,{data}"
        ));
        let data = random.text(12..=24);
        self.history.push(format!(
            "{district_key},{id},{district_key},{LOAD_DATE},{paid},{data}"
        ));
    }

    fn add_order(
        &mut self,
        key: &str,
        warehouse: i32,
        customer: i32,
        is_delivered: bool,
        scale: Scale,
        random: &mut Random,
    ) {
        // An empty field is NULL.
        let (carrier, delivery_date) = if is_delivered {
            (random.uniform(1..=10).to_string(), LOAD_DATE)
        } else {
            self.new_order.push(key.to_owned());
            (String::new(), "")
        };
        let lines = random.uniform(5..=15);
        self.orders
            .push(format!("{key},{customer},{LOAD_DATE},{carrier},{lines},1"));
        for number in 1..=lines {
            let cents = if is_delivered { 0..=0 } else { 1..=999_999 };
            let amount = Decimal::cents(random.uniform(cents));
            let (item, info) = (random.uniform(1..=scale.items), random.text(24..=24));
            self.order_line.push(format!(
                "{key},{number},{item},{warehouse},{delivery_date},5,{amount},{info}"
            ));
        }
    }
}

/// The name, the address and the tax of a warehouse or a district.
fn draw_site(random: &mut Random) -> String {
    let tax = Decimal::ten_thousandths(random.uniform(0..=2000));
    format!("{},{},{tax}", random.text(6..=10), random.address())
}

fn stock(warehouse: i32, item: i32, random: &mut Random) -> String {
    let infos = [(); DISTRICTS as usize].map(|()| random.text(24..=24));
    let (quantity, data) = (random.uniform(10..=100), random.product_data());
    format!(
        "{warehouse},{item},{quantity},{},0,0,0,{data}",
        infos.join(",")
    )
}
