//! Aggregates that materialized views answer, although the queries do not name them; also after own writes.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::Rows;
use crate::interleave::step::{Step, When};

pub static REPORTS: Theme = Theme {
    name: "reports",
    schema: "create table shop (id int primary key, region int not null); \
             create table sale (id int primary key, shop int not null, amount int not null); \
             create materialized view by_shop as \
             select shop, count(*) as sales, sum(amount) as total, max(amount) as most from sale group by shop; \
             create materialized view by_region as \
             select region, count(*) as sales, sum(amount) as total from sale join shop on shop.id = shop group by region",
    indexes: &[
        "sale (shop)",
        "sale (shop, amount)",
        "shop (region)",
        "by_shop (shop)",
    ],
    reset: "delete from sale; delete from shop; \
            insert into shop values (1, 1), (2, 2); insert into sale values (1, 1, 50), (2, 2, 60)",
    state: "select 'sale', * from sale order by id; select 'shop', * from shop order by id; \
            select 'by_region', * from by_region order by region",
    violations: None,
    provokes_errors: false,
    has_ddl: false,
    read,
    write,
};

fn read(draw: &mut Draw) -> Step {
    let key = draw.key();
    let query = match draw.below(6) {
        0 => format!("select count(*) from sale where shop = {key}"),
        1 => format!("select max(amount) from sale where shop = {key}"),
        2 => "select sum(amount) from sale".to_owned(),
        3 => format!(
            "select (select sum(amount) from sale where shop = s.id) from shop s where region = {key} order by id"
        ),
        4 => format!("select total from by_region where region = {key}"),
        _ => {
            format!("select sum(amount) from sale join shop on shop.id = shop where region = {key}")
        }
    };
    // The tables are so small that their plans would always win.
    let matched = Step::read(format!("set clusterd.view_matching = always; {query}"));
    match draw.below(3) {
        0 if !draw.is_single() => write(draw).then(matched),
        _ => matched,
    }
}

fn write(draw: &mut Draw) -> Step {
    let (key, new) = (draw.key(), draw.unique());
    let by_key = |table, change: &str| {
        Step::new(format!("update {table} set {change} where id = {key}"))
            .updating(table, Rows::Key(key))
            .conflict_free(When::AtLeast(1))
    };
    match draw.below(7) {
        0..2 => by_key("sale", "amount = amount + :last + 1"),
        2 => by_key("sale", "shop = 3 - shop"),
        3 => by_key("shop", "region = 3 - region"),
        4 => Step::new(format!("delete from sale where id = {key}"))
            .writing("sale", Rows::Key(key))
            .conflict_free(When::AtLeast(1)),
        _ => Step::new(format!("insert into sale values ({new}, {key}, :last + 1)"))
            .writing("sale", Rows::Key(new))
            .conflict_free(When::Always),
    }
}
