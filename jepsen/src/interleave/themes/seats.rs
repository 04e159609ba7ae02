//! Predicates and phantoms: rows enter and leave the conditions of queries.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::Rows;
use crate::interleave::query::Query;
use crate::interleave::step::{Step, When};

pub static SEATS: Theme = Theme {
    name: "seats",
    schema: "create table seat (id int primary key, room int, n int)",
    indexes: &[
        "seat (room)",
        "seat (room, n desc)",
        "seat (n desc, id)",
        "seat (n) where room = 7",
        "seat ((room % 2))",
        "seat ((room::text))",
    ],
    reset: "delete from seat; insert into seat values (1, 7, 1), (2, 8, 2)",
    state: "select * from seat order by id",
    violations: None,
    provokes_errors: false,
    has_ddl: false,
    read,
    write,
};

fn read(draw: &mut Draw) -> Step {
    let condition = condition(draw);
    let matching = format!("select id, n from seat where {condition}:pin order by id");
    let highest = "select id, n from seat where true:pin order by n desc, id";
    let query = match draw.below(9) {
        0 => return Step::read(format!("select count(*) from seat where {condition}")),
        1 => Query::by_key("seat", "id, room, n", draw.key()),
        2..5 => Query::new("seat", matching),
        5 => Query::new("seat", matching).limit(draw.pick(&[1, 2, 2])),
        6 | 7 => Query::new("seat", highest).limit(1),
        _ => {
            let text = "select id, n from seat where n = (select max(n) from seat):pin order by id";
            Query::new("seat", text).with_other_inputs()
        }
    };
    draw.query(query)
}

fn write(draw: &mut Draw) -> Step {
    let (key, new, room) = (draw.key(), draw.unique(), draw.pick(&[7, 7, 7, 8, 9]));
    let condition = condition(draw);
    match draw.below(12) {
        0..4 => Step::new(format!(
            "insert into seat values ({new}, {room}, :last + 1)"
        ))
        .writing("seat", Rows::Key(new))
        .conflict_free(When::Always),
        4 => Step::new(format!("insert into seat values (3, {room}, {new})"))
            .writing("seat", Rows::Key(3)),
        5 => Step::new(format!(
            "insert into seat select {new}, {room}, count(*) from seat where {condition}"
        ))
        .writing("seat", Rows::Key(new)),
        6 => Step::new(format!("update seat set room = 15 - room where id = {key}"))
            .updating("seat", Rows::Key(key))
            .conflict_free(When::AtLeast(1)),
        7 => Step::new(format!("update seat set n = n + {new} where {condition}"))
            .updating("seat", Rows::Any),
        8 => Step::new(format!("delete from seat where {condition}")).writing("seat", Rows::Any),
        9 => Step::new(format!("delete from seat where id = {key}"))
            .writing("seat", Rows::Key(key))
            .conflict_free(When::AtLeast(1)),
        10 => Step::new(format!(
            "insert into seat values ({key}, {room}, {new}) on conflict (id) do {}",
            draw.pick(&["nothing", "update set n = seat.n + excluded.n"])
        ))
        .writing("seat", Rows::Key(key)),
        _ => Step::new(format!(
            "merge into seat using (values ({room})) v (room) on seat.room = v.room \
             when matched then update set n = n + 1 \
             when not matched then insert values ({new}, v.room, 0)"
        ))
        .writing("seat", Rows::Any),
    }
}

/// The server records the last two as coarser predicates than they are.
fn condition(draw: &mut Draw) -> &'static str {
    draw.pick(&[
        "room = 7",
        "room = 7",
        "room = 9",
        "room between 7 and 8",
        "n > 1",
        "room % 2 = 1",
        "room::text like '7%'",
    ])
}
