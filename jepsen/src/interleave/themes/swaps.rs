//! Two schemas with the same table, which change their names while blocks use them.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::Rows;
use crate::interleave::step::{Kind, Step};

pub static SWAPS: Theme = Theme {
    name: "swaps",
    schema: "create schema live; create table live.purse (id int primary key, n int); \
             create schema next; create table next.purse (id int primary key, n int)",
    indexes: &[],
    // The tables are alike, so it does not matter which of them has which name.
    reset: "delete from live.purse; insert into live.purse values (1, 1), (2, 1); \
            delete from next.purse; insert into next.purse values (1, 100), (2, 100)",
    state: "select 'live', * from live.purse union all select 'next', * from next.purse order by 1, 2",
    violations: None,
    provokes_errors: false,
    has_ddl: true,
    read,
    write,
};

const SCHEMAS: [&str; 3] = ["live", "live", "next"];

fn read(draw: &mut Draw) -> Step {
    let schema = draw.pick(&SCHEMAS);
    Step::read(format!("select sum(n) from {schema}.purse"))
}

fn write(draw: &mut Draw) -> Step {
    if draw.below(3) == 0 {
        return Step::new("alter schema live swap with next").of_kind(Kind::Ddl);
    }
    let (schema, key, new) = (draw.pick(&SCHEMAS), draw.key(), draw.unique());
    // A name may mean either table, so the locks of both count as those of one.
    Step::new(format!(
        "update {schema}.purse set n = n + {new} where id = {key} returning n"
    ))
    .updating("purse", Rows::Key(key))
}
