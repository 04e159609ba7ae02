//! Recursive queries that end, whatever cycles the tables have.

use super::dice::Dice;
use super::expr::{self, Scope, Source};
use super::query::columns_of;
use super::world::{Table, Type};

/// The types of the columns `c1`, `c2` and `c3` of a walk.
pub const COLUMNS: [Type; 3] = [Type::Int; 3];

/// A walk along the edges `k -> a` of a table, or backwards. Its rows are a node, where the walk
/// began, and a depth.
pub fn walk(tables: &[Table], dice: &mut Dice) -> String {
    let (starts, edges, other) = (dice.pick(tables), dice.pick(tables), dice.pick(tables));
    let scope = |columns| Scope {
        columns,
        tables,
        risky: false,
    };
    let mut condition = |columns| match dice.chance(40) {
        true => expr::boolean(&scope(columns), 1, dice),
        false => "true".to_owned(),
    };
    let is_start = condition(columns_of(starts, "b"));
    let mut columns = columns_of(edges, "e");
    columns.extend(["p.c1", "p.c2"].map(|sql| Source {
        sql: sql.to_owned(),
        kind: Type::Int,
    }));
    let is_step = condition(columns);
    let (starts, edges, other) = (&starts.name, &edges.name, &other.name);
    let (from, to) = *dice.pick(&[("k", "a"), ("a", "k")]);
    let join = format!("join {edges} e on e.{from} = p.c1");
    let (mut items, mut source) = (format!("e.{to}, p.c2"), format!("walk p {join}"));
    let mut filter = format!("({is_step})");
    match dice.range(0, 12) {
        0 => items = format!("distinct {items}"),
        1 => source = format!("walk p left {join}"),
        2 => filter += &format!(" and not exists (select from {other} o where o.a = p.c1 + 1)"),
        3 => items = format!("e.{to}, (select max(o.k) from {other} o where o.a = p.c1)"),
        4 => items = format!("e.{to}, (rank() over (partition by p.c2 order by e.{to}))::int"),
        5 => {
            let first = format!("where {from} = p.c1 order by 1 limit 2");
            let select = format!("select distinct {to} from {edges} {first}");
            (source, filter) = (format!("walk p, lateral ({select}) e"), "true".to_owned());
        }
        6 => source += &format!(" join {other} o on o.k = e.{to}"),
        _ => {}
    }
    // Without a depth, only UNION ends at a cycle.
    let (union, depth) = match dice.range(0, 3) {
        0 => ("union", "0"),
        n => {
            filter += " and p.c3 < 2";
            (if n == 1 { "union" } else { "union all" }, "p.c3 + 1")
        }
    };
    format!(
        "with recursive walk (c1, c2, c3) as (select b.k, b.a, 0 from {starts} b where {is_start} \
         {union} select {items}, {depth} from {source} where {filter}) select * from walk"
    )
}
