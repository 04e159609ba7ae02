//! Foreign keys: `child` follows its parent's `id` with cascades, and `pet` holds on to its `code`.
//! `parked` has rows that wait for a parent.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::{RowMode, Rows};
use crate::interleave::query::Query;
use crate::interleave::step::{Kind, Step, When};

pub static FAMILIES: Theme = Theme {
    name: "families",
    schema: "create table parent (id int primary key, code int not null unique, note int); \
             create table child (id int primary key, \
             parent int references parent on delete cascade on update cascade); \
             create table pet (id int primary key, code int references parent (code)); \
             create table parked (id int primary key, parent int)",
    indexes: &[
        "child (parent)",
        "child (parent, id)",
        "pet (code)",
        "parked (parent)",
        "parent (note)",
    ],
    reset: "delete from child; delete from pet; delete from parked; delete from parent; \
            insert into parent values (1, 101, 0), (2, 102, 0); \
            insert into child values (1, 2); insert into pet values (1, 102)",
    state: "select 'parent', * from parent order by id; select 'child', * from child order by id; \
            select 'pet', * from pet order by id; select 'parked', * from parked order by id",
    violations: None,
    provokes_errors: true,
    has_ddl: false,
    read,
    write,
};

/// A table that refers to itself. Only a fixed case uses it.
pub static TREES: Theme = Theme {
    name: "trees",
    schema: "create table tree (id int primary key, up int references tree on delete cascade)",
    indexes: &["tree (up)"],
    reset: "delete from tree; insert into tree values (1, null)",
    state: "select * from tree order by id",
    ..FAMILIES
};

fn read(draw: &mut Draw) -> Step {
    let key = draw.key();
    let query = match draw.below(10) {
        // An error tells as much as a query.
        0 | 1 => return insert_child(draw.unique(), 3),
        2 => return delete_parent(2),
        3 | 4 => return Step::read("select count(*) from parked"),
        5 => return Step::read(format!("select count(*) from child where parent = {key}")),
        6 | 7 => Query::by_key("parent", "id", key),
        8 => Query::by_key("parent", "id, code, note", key),
        _ => {
            let text = "select id, (select count(*) from child where child.parent = parent.id) \
                        from parent where true:pin order by id";
            Query::new("parent", text).with_other_inputs()
        }
    };
    draw.query(query)
}

fn write(draw: &mut Draw) -> Step {
    let (key, new) = (draw.key(), draw.unique());
    let code = 100 + key;
    match draw.below(16) {
        0 | 1 => insert_child(new, key),
        2 => Step::new(format!("insert into pet values ({new}, {code})"))
            .of_kind(Kind::RefersToParent)
            .writing("pet", Rows::Key(new))
            .locking("parent", Rows::Any, RowMode::KeyShare),
        3 => Step::new(format!("update child set parent = {key} where id = 1"))
            .of_kind(Kind::RefersToParent)
            .updating("child", Rows::Key(1))
            .locking("parent", Rows::Key(key), RowMode::KeyShare),
        4 | 5 => Step::new(format!("insert into parent values (3, 103, {new})"))
            .of_kind(Kind::CreatesParent)
            .writing("parent", Rows::Any),
        6 | 7 => delete_parent(key),
        8 => Step::new(format!(
            "update parent set note = note + {new} where id = {key}"
        ))
        .updating("parent", Rows::Key(key))
        .conflict_free(When::AtLeast(1)),
        9 => Step::new(format!(
            "update parent set {} where id = {key}",
            draw.pick(&["id = 3", "code = 103"])
        ))
        .of_kind(Kind::CreatesParent)
        .writing("parent", Rows::Any)
        .writing("child", Rows::Any)
        .locking("pet", Rows::Any, RowMode::KeyShare),
        10 => Step::new("delete from pet where code = 102").writing("pet", Rows::Any),
        11 => {
            Step::new(format!("delete from child where parent = {key}")).writing("child", Rows::Any)
        }
        12..15 => Step::new(format!("insert into parked values ({new}, 3)"))
            .writing("parked", Rows::Key(new))
            .conflict_free(When::Always),
        _ => Step::new(
            "with adopted as (delete from parked returning *) \
             insert into child select * from adopted",
        )
        .of_kind(Kind::RefersToParent)
        .writing("parked", Rows::Any)
        .writing("child", Rows::Any)
        .locking("parent", Rows::Key(3), RowMode::KeyShare),
    }
}

fn insert_child(id: u32, parent: u32) -> Step {
    Step::new(format!("insert into child values ({id}, {parent})"))
        .of_kind(Kind::RefersToParent)
        .writing("child", Rows::Key(id))
        .locking("parent", Rows::Key(parent), RowMode::KeyShare)
}

/// The row's `code` may be one that another row had before.
fn delete_parent(id: u32) -> Step {
    Step::new(format!("delete from parent where id = {id}"))
        .writing("parent", Rows::Any)
        .writing("child", Rows::Any)
        .locking("pet", Rows::Any, RowMode::KeyShare)
}
