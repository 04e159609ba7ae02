//! Users, their posts, and the comments on these.

use std::fmt::Write;

use crate::random::dice::Dice;

/// All tables have these columns. `parent` refers to the table before, and `owner` to the users. `at` and
/// `seen` rise by a minute from one id to the next.
pub const TABLES: &str = "drop schema if exists cliffs cascade;
create schema cliffs;
set search_path = cliffs;
set timezone = 'Europe/Berlin';
create table users (id int primary key, parent int, owner bigint not null, at timestamptz not null, \
  seen timestamp not null, score int not null, state text not null, name text not null, tags int[] not null, \
  doc jsonb not null, address inet not null);
create table posts (like users, primary key (id));
create table comments (like users, primary key (id));
create view numbered as select g, n, timestamp '2020-06-01' + g * interval '1 minute' as moment \
  from (values (2000), (8000), (20000)) sizes (n), generate_series(1, n) g;
create view made as select n, g as id, \
  case when g % 20 > 0 then g * 7919 % (case n when 20000 then 8000 else 2000 end) + 1 end as parent, \
  g * 1009 % 2000 + 1 as owner, moment at time zone 'UTC' as at, moment as seen, g * 104729::bigint % 1000 as score, \
  case when g % 97 = 0 then 'open' when g % 3 = 0 then 'draft' else 'done' end as state, md5(g::text) as name, \
  array[g % 991, 1000 + g % 7] as tags, jsonb_build_object('k' || g % 997, true, 'n', g % 983) as doc, \
  ('10.' || g / 256 || '.' || g % 256 || '.1')::inet as address from numbered;
insert into users select id, parent, owner, at, seen, score, state, name, tags, doc, address from made where n = 2000;
insert into posts select id, parent, owner, at, seen, score, state, name, tags, doc, address from made where n = 8000;
insert into comments select id, parent, owner, at, seen, score, state, name, tags, doc, address from made where n = 20000;
";

#[derive(Clone, Copy)]
pub struct Table {
    pub name: &'static str,
    pub rows: i64,
}

/// Each is the parent of the next.
pub const CHAIN: [Table; 3] = [
    Table {
        name: "users",
        rows: 2_000,
    },
    Table {
        name: "posts",
        rows: 8_000,
    },
    Table {
        name: "comments",
        rows: 20_000,
    },
];

/// Each with the percentage of the tables that have it.
const INDEXES: [(&str, u32); 18] = [
    ("(parent)", 50),
    ("(parent) where parent is not null", 30),
    ("(parent, at)", 40),
    ("(owner)", 50),
    ("(owner, at desc)", 40),
    ("(at)", 70),
    ("(at, id)", 20),
    ("(seen)", 60),
    ("(score)", 40),
    ("(score, id)", 30),
    ("(state, at)", 40),
    ("(at) where state = 'open'", 30),
    ("(name)", 60),
    ("(upper(name))", 50),
    ("(address)", 60),
    ("using gin (tags)", 60),
    ("using gin (doc)", 60),
    ("((doc ->> 'n'))", 40),
];

/// The statements that replace all indexes.
pub fn draw_indexes(dice: &mut Dice) -> String {
    let mut script = String::new();
    for Table { name, .. } in CHAIN {
        let all = Vec::from_iter((0..INDEXES.len()).map(|at| format!("{name}_{at}")));
        let _ = writeln!(script, "drop index if exists {};", all.join(", "));
        for (index, (key, percent)) in all.iter().zip(INDEXES) {
            if dice.chance(percent) {
                let _ = writeln!(script, "create index {index} on {name} {key};");
            }
        }
        let _ = writeln!(script, "vacuum analyze {name};");
    }
    script
}

/// The rows of an index on several columns, if a condition of EXPLAIN does not bound the first of them.
pub fn rows_if_unbounded(index: &str, condition: &str) -> Option<u64> {
    let (table, number) = index.split_once('_')?;
    let (key, _) = INDEXES.get(number.parse::<usize>().ok()?)?;
    let (first, _) = key.strip_prefix('(')?.split_once(',')?;
    let table = CHAIN.iter().find(|of| of.name == table)?;
    (!condition.contains(&format!("({first}"))).then_some(table.rows.unsigned_abs())
}
