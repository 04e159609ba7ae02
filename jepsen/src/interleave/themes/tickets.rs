//! A serial column beside TRUNCATE ... RESTART IDENTITY. No step and no final query shows the drawn
//! numbers, because sequences are not transactional. But no two rows may have the same number.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::{Rows, TableMode};
use crate::interleave::step::{Kind, Step, When};

pub static TICKETS: Theme = Theme {
    name: "tickets",
    schema: "create table ticket (n serial, buyer int primary key)",
    indexes: &["ticket (n)"],
    reset: "delete from ticket; select setval('ticket_n_seq', 1, false)",
    state: "select buyer from ticket order by buyer",
    violations: Some("select 'one number twice', n from ticket group by n having count(*) > 1"),
    provokes_errors: false,
    has_ddl: true,
    read,
    write,
};

fn read(draw: &mut Draw) -> Step {
    match draw.below(5) {
        0 => Step::read("select buyer from ticket order by buyer"),
        1 | 2 => truncate(draw),
        _ => insert(draw),
    }
}

fn write(draw: &mut Draw) -> Step {
    match draw.below(8) {
        0 => truncate(draw),
        1 => Step::new("delete from ticket where buyer < 20").writing("ticket", Rows::Any),
        _ => insert(draw),
    }
}

fn insert(draw: &mut Draw) -> Step {
    let buyer = draw.unique();
    Step::new(format!("insert into ticket (buyer) values ({buyer})"))
        .writing("ticket", Rows::Key(buyer))
        .conflict_free(When::Always)
}

fn truncate(draw: &mut Draw) -> Step {
    let identity = draw.pick(&["restart", "restart", "continue"]);
    Step::new(format!("truncate ticket {identity} identity"))
        .of_kind(Kind::Ddl)
        .locking_table("ticket", TableMode::AccessExclusive)
        .conflict_free(When::Always)
}
