//! DDL beside writers: constraints that rows may violate, rewrites, TRUNCATE and LOCK TABLE.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::{Rows, TableMode};
use crate::interleave::query::Query;
use crate::interleave::step::{Kind, Step, When};

pub static MIGRATIONS: Theme = Theme {
    name: "migrations",
    schema: "create table item (id int primary key, qty int, tag int); \
             create table remark (id int primary key, seen int)",
    indexes: &[
        "item (qty)",
        "item (tag, qty)",
        "item (id) where qty < 15",
        "remark (seen)",
    ],
    reset: "delete from item; delete from remark; insert into item values (1, 10, 1), (2, 20, 2)",
    state: "select 'item', *, pg_typeof(qty)::text from item order by id; \
            select 'remark', * from remark order by id",
    violations: None,
    provokes_errors: true,
    has_ddl: true,
    read,
    write,
};

fn read(draw: &mut Draw) -> Step {
    match draw.below(8) {
        0 => Step::read("select sum(qty) from item"),
        1 => Step::read("select count(*) from remark"),
        2 => {
            let query = Query::by_key("item", "id, qty", draw.key());
            draw.query(query)
        }
        3 | 4 => write_rows(draw),
        // DDL reads the rows that it checks or converts.
        _ => migrate(draw),
    }
}

fn write(draw: &mut Draw) -> Step {
    match draw.below(8) {
        0 => migrate(draw),
        _ => write_rows(draw),
    }
}

fn write_rows(draw: &mut Draw) -> Step {
    let (key, new) = (draw.key(), draw.unique());
    // 40000 violates the checks, and does not fit into a smallint.
    let qty = draw.pick(&[5, 5, 40000]);
    match draw.below(9) {
        0 | 1 => Step::new(format!("insert into item values ({new}, {qty}, {new})"))
            .writing("item", Rows::Key(new))
            .conflict_free(When::Always),
        2 => Step::new(format!("insert into item values ({new}, 5, {key})"))
            .writing("item", Rows::Any),
        3 | 4 => Step::new(format!("update item set qty = {qty} where id = {key}"))
            .updating("item", Rows::Key(key))
            .conflict_free(When::AtLeast(1)),
        5 => Step::new(format!("delete from item where id = {key}"))
            .writing("item", Rows::Any)
            .conflict_free(When::AtLeast(1)),
        6 => Step::read("select count(*) from remark"),
        _ => Step::new(format!("insert into remark values ({new}, :last)"))
            .writing("remark", Rows::Key(new))
            .conflict_free(When::Always),
    }
}

fn migrate(draw: &mut Draw) -> Step {
    let name = format!("rule_{}", draw.unique());
    let (step, mode) = match draw.below(10) {
        0..3 => (
            add_check(&name, draw.pick(&[15, 1000])),
            TableMode::AccessExclusive,
        ),
        3 if draw.is_single() => (
            create_unique_index("concurrently ", &name)
                .locking_table("item", TableMode::ShareUpdateExclusive),
            TableMode::Exclusive,
        ),
        3 | 4 => (create_unique_index("", &name), TableMode::Exclusive),
        5 | 6 => (
            alter_type(draw.pick(&["smallint", "bigint using qty + 1"])),
            TableMode::AccessExclusive,
        ),
        7 => (
            Step::new("truncate item").of_kind(Kind::Ddl),
            TableMode::AccessExclusive,
        ),
        _ if draw.is_single() => return write_rows(draw),
        _ => {
            let mode = draw.pick(&[
                TableMode::RowExclusive,
                TableMode::Share,
                TableMode::ShareRowExclusive,
                TableMode::AccessExclusive,
            ]);
            let text = format!("lock table item in {} mode", mode.words());
            (Step::new(text), mode)
        }
    };
    step.locking_table("item", mode).conflict_free(When::Always)
}

pub fn add_check(name: &str, bound: u32) -> Step {
    Step::ddl(
        format!("alter table item add constraint {name} check (qty < {bound})"),
        format!("alter table item drop constraint if exists {name}"),
    )
}

pub fn create_unique_index(option: &str, name: &str) -> Step {
    Step::ddl(
        format!("create unique index {option}{name} on item (tag)"),
        format!("drop index if exists {name}"),
    )
}

pub fn alter_type(to: &str) -> Step {
    Step::ddl(
        format!("alter table item alter column qty type {to}"),
        "alter table item alter column qty type int",
    )
}
