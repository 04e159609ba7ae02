//! Rows by key: the modes of row locks, their upgrades, deadlocks, and lost updates.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::Rows;
use crate::interleave::query::Query;
use crate::interleave::step::{Step, When};

pub static COUNTERS: Theme = Theme {
    name: "counters",
    schema: "create table counter (id int primary key, n int check (n >= 0))",
    indexes: &["counter (n)", "counter (id, n)"],
    reset: "delete from counter; insert into counter values (1, 1), (2, 1)",
    state: "select * from counter order by id",
    violations: None,
    provokes_errors: false,
    has_ddl: false,
    read,
    write,
};

fn read(draw: &mut Draw) -> Step {
    let query = Query::by_key("counter", draw.pick(&["id", "id, n"]), draw.key());
    draw.query(query)
}

fn write(draw: &mut Draw) -> Step {
    let (key, new) = (draw.key(), draw.unique());
    let row = Rows::Key(key);
    let update = |value: &str| format!("update counter set n = {value} where id = {key}");
    let by_key = |text: String| {
        let step = Step::new(text).updating("counter", row);
        step.conflict_free(When::AtLeast(1))
    };
    match draw.below(12) {
        0..3 => by_key(update(&format!("n + {new}")) + " returning n"),
        3 | 4 => by_key(update(":last + 1")),
        5 => by_key(update("n - 1")),
        6 => by_key(update("n")),
        // A statement that waits and runs again must send its notice once.
        7 => Step::new(format!(
            "do $$ begin raise notice 'counting'; {}; end $$",
            update("n + 1")
        ))
        .updating("counter", row),
        8 => Step::new(format!("delete from counter where id = {key} returning n"))
            .writing("counter", row)
            .conflict_free(When::AtLeast(1)),
        9 => {
            Step::new(format!("insert into counter values ({key}, {new})")).writing("counter", row)
        }
        10 => Step::new(format!(
            "insert into counter values ({key}, {new}) \
             on conflict (id) do update set n = counter.n + 1 returning n"
        ))
        .writing("counter", row),
        _ => Step::new(format!("update counter set id = 3 where id = {key}"))
            .writing("counter", row)
            .writing("counter", Rows::Key(3)),
    }
}
