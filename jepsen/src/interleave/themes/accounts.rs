//! Joins, views and materialized views: a query locks one row and reads others through them.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::Rows;
use crate::interleave::query::Query;
use crate::interleave::step::{Step, When};

pub static ACCOUNTS: Theme = Theme {
    name: "accounts",
    schema: "create table acct (id int primary key, owner int, balance int); \
             create table credit (owner int primary key, amount int); \
             create view totals as select owner, sum(balance) as total from acct group by owner; \
             create materialized view kept_totals as \
             select owner, sum(balance) as total from acct group by owner",
    indexes: &[
        "acct (owner)",
        "acct (owner, balance desc)",
        "acct (id) where balance > 0",
        "acct (balance)",
        "credit (amount)",
        "kept_totals (owner)",
        "kept_totals (total)",
    ],
    reset: "delete from acct; delete from credit; \
            insert into acct values (1, 1, 50), (2, 1, 50); insert into credit values (1, 5), (2, 6)",
    state: "select 'acct', * from acct order by id; select 'credit', * from credit order by owner; \
            select 'kept_totals', * from kept_totals order by owner",
    violations: None,
    provokes_errors: false,
    has_ddl: false,
    read,
    write,
};

fn read(draw: &mut Draw) -> Step {
    let (key, view) = (draw.key(), draw.pick(&["totals", "kept_totals"]));
    let joined = |text: String| Query::new("acct", text).with_other_inputs();
    let query = match draw.below(9) {
        0 => return Step::read(format!("select * from {view} order by owner")),
        1 => return Step::read(format!("select total from {view} where owner = {key}")),
        2..5 => joined(format!(
            "select id, total from acct join {view} using (owner) where id = {key}:pin"
        )),
        5 => joined(format!(
            "select id, total from acct join {view} using (owner) where balance > 0:pin order by id"
        ))
        .limit(1),
        6 => joined(format!(
            "select id, balance + amount from acct join credit using (owner) where id = {key}:pin"
        )),
        7 => joined(format!(
            "select id, (select sum(balance) from acct other where other.owner = acct.owner) \
             from acct where id = {key}:pin"
        )),
        _ => Query::by_key("acct", "id, balance", key),
    };
    draw.query(query)
}

fn write(draw: &mut Draw) -> Step {
    let (key, new, owner) = (draw.key(), draw.unique(), draw.pick(&[1, 1, 2]));
    let view = draw.pick(&["totals", "kept_totals"]);
    let by_key = |change: &str| {
        Step::new(format!("update acct set {change} where id = {key}"))
            .updating("acct", Rows::Key(key))
            .conflict_free(When::AtLeast(1))
    };
    match draw.below(10) {
        0..4 => by_key("balance = balance - :last - 1"),
        4 => by_key("owner = 3 - owner"),
        5 => Step::new(format!(
            "insert into acct values ({new}, {owner}, :last + 1)"
        ))
        .writing("acct", Rows::Key(new))
        .conflict_free(When::Always),
        6 => Step::new(format!("delete from acct where id = {key}"))
            .writing("acct", Rows::Key(key))
            .conflict_free(When::AtLeast(1)),
        7 => Step::new(format!(
            "update credit set amount = amount + :last + 1 where owner = {owner}"
        ))
        .updating("credit", Rows::Key(owner))
        .conflict_free(When::AtLeast(1)),
        8 => Step::new(format!(
            "update acct set balance = balance + total from {view} v \
             where v.owner = acct.owner and id = {key}"
        ))
        .updating("acct", Rows::Key(key)),
        _ => Step::new(format!(
            "update credit set amount = (select count(*) from acct where owner = {owner}) \
             where owner = {owner}"
        ))
        .updating("credit", Rows::Key(owner)),
    }
}
