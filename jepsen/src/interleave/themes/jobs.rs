//! A job queue: workers take jobs while producers add more urgent ones.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::{RowMode, Rows};
use crate::interleave::query::{Query, WaitPolicy};
use crate::interleave::step::{QueueRead, Step, When};

pub static JOBS: Theme = Theme {
    name: "jobs",
    schema: "create table job (id int primary key, priority int, runs int)",
    indexes: &[
        "job (priority, id)",
        "job (runs, priority)",
        "job (priority) where runs = 0",
        "job (runs)",
    ],
    reset: "delete from job; insert into job values (1, 5, 0), (2, 6, 0)",
    state: "select * from job order by id",
    violations: None,
    provokes_errors: false,
    has_ddl: false,
    read,
    write,
};

const NEXT_JOBS: &str = "select id from job where runs = 0:pin order by priority, id";

fn read(draw: &mut Draw) -> Step {
    let query = Query::new("job", NEXT_JOBS).limit(draw.pick(&[1, 1, 1, 2, 3]));
    let mode = draw.pick(&[RowMode::Update, RowMode::NoKeyUpdate]);
    match draw.below(8) {
        0 => draw.query(query),
        1..4 => query.locking(mode, WaitPolicy::Wait),
        _ => query.locking(mode, WaitPolicy::SkipLocked),
    }
}

fn write(draw: &mut Draw) -> Step {
    let (key, new) = (draw.key(), draw.unique());
    match draw.below(10) {
        0..3 => Step::new("update job set runs = runs + 1 where id = :last")
            .updating("job", Rows::Any)
            .conflict_free(When::AtLeast(1)),
        3 => Step::new("delete from job where id = :last")
            .writing("job", Rows::Any)
            .conflict_free(When::AtLeast(1)),
        4..7 => Step::new(format!(
            "insert into job values ({new}, {}, 0)",
            draw.pick(&[1, 9])
        ))
        .writing("job", Rows::Key(new))
        .conflict_free(When::Always),
        7 => Step::new(format!(
            "update job set priority = 11 - priority where id = {key}"
        ))
        .updating("job", Rows::Key(key))
        .conflict_free(When::AtLeast(1)),
        _ => Step::new(format!(
            "{} where id = ({NEXT_JOBS} limit 1 for update skip locked) returning id",
            draw.pick(&["update job set runs = runs + 1", "delete from job"])
        ))
        .writing("job", Rows::Any)
        .with_queue_read(QueueRead::SkipLocked)
        .conflict_free(When::Always),
    }
}
