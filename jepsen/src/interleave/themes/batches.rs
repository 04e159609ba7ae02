//! Several statements in one query string or DO, which a follower runs before it has their locks.
//! They read and change single columns, so that some of them do not conflict.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::Rows;
use crate::interleave::step::{Step, When};

pub static BATCHES: Theme = Theme {
    name: "batches",
    schema: "create table stock (id int primary key, n int check (n >= 0), price int)",
    indexes: &["stock (n)", "stock (price)"],
    reset: "delete from stock; insert into stock values (1, 1, 1), (2, 1, 1)",
    state: "select * from stock order by id",
    violations: None,
    provokes_errors: false,
    has_ddl: false,
    read,
    write,
};

const COLUMNS: [&str; 2] = ["n", "price"];

fn read(draw: &mut Draw) -> Step {
    let (column, key) = (draw.pick(&COLUMNS), draw.key());
    Step::read(match draw.below(4) {
        0 => format!("select sum({column}) from stock"),
        _ => format!("select {column} from stock where id = {key}"),
    })
}

fn write(draw: &mut Draw) -> Step {
    let first = change(draw);
    match draw.below(10) {
        0 | 1 => first,
        // Only DO runs again by itself if its commit fails.
        2..5 if !draw.is_single() => first.then(change(draw)),
        5 | 6 if !draw.is_single() => first.then(read(draw)),
        7 => first.then(change(draw)).within(
            "do $$ begin",
            "exception when check_violation or unique_violation then raise notice 'refused'; end $$",
        ),
        _ => (first.then(change(draw))).within("do $$ begin raise notice 'changing';", "end $$"),
    }
}

fn change(draw: &mut Draw) -> Step {
    let (column, key, new) = (draw.pick(&COLUMNS), draw.key(), draw.unique());
    let row = Rows::Key(key);
    let update = |value: &str| {
        Step::new(format!(
            "update stock set {column} = {value} where id = {key}"
        ))
        .updating("stock", row)
    };
    match draw.below(10) {
        0..3 => update(&format!("{column} + {new}")).conflict_free(When::AtLeast(1)),
        3 | 4 => update(":last + 1").conflict_free(When::AtLeast(1)),
        5 => update("n - 1"),
        6 => update(&format!("(select price from stock where id = {})", draw.key())),
        7 => Step::new(format!("delete from stock where id = {key}")).writing("stock", row),
        8 => Step::new(format!("insert into stock values ({key}, {new}, 1)")).writing("stock", row),
        _ => Step::new(format!(
            "insert into stock values ({key}, 1, {new}) on conflict (id) do update set n = stock.n + 1"
        ))
        .writing("stock", row),
    }
}
