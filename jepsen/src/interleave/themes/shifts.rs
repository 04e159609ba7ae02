//! Deferred constraint triggers keep a rule across two tables: each shift has as many doctors as it
//! needs. The trigger of `shift` also writes, so a COMMIT can wait for a lock.

use super::Theme;
use crate::interleave::draw::Draw;
use crate::interleave::locks::Rows;
use crate::interleave::query::Query;
use crate::interleave::step::Step;

pub static SHIFTS: Theme = Theme {
    name: "shifts",
    schema: "create table shift (id int primary key, needs int); \
             create table doctor (id int primary key, shift int); \
             create table revision (id int primary key, n int); \
             create function check_shift(checked int) returns void language plpgsql as $$ begin \
               if (select needs from shift where id = checked) \
                 > (select count(*) from doctor where shift = checked) then \
                 raise exception 'too few doctors'; end if; end $$; \
             create function doctor_left() returns trigger language plpgsql as $$ begin \
               perform check_shift(old.shift); return null; end $$; \
             create constraint trigger staffs after update or delete on doctor \
               deferrable initially deferred for each row execute function doctor_left(); \
             create function shift_changed() returns trigger language plpgsql as $$ begin \
               raise notice 'revising'; update revision set n = n + 1 where id = 1; \
               perform check_shift(new.id); return null; end $$; \
             create constraint trigger revises after insert or update on shift \
               deferrable initially deferred for each row execute function shift_changed()",
    indexes: &["doctor (shift)", "doctor (shift, id)", "shift (needs)"],
    // The deferred trigger of the new shifts raises the revision to 0.
    reset: "delete from shift; delete from doctor; delete from revision; \
            insert into revision values (1, -2); insert into shift values (1, 1), (2, 0); \
            insert into doctor values (1, 1), (2, 1)",
    state: "select 'shift', * from shift order by id; select 'doctor', * from doctor order by id; \
            select 'revision', n from revision",
    violations: Some(
        "select 'too few doctors', id from shift \
         where needs > (select count(*) from doctor where doctor.shift = shift.id)",
    ),
    provokes_errors: false,
    has_ddl: false,
    read,
    write,
};

fn read(draw: &mut Draw) -> Step {
    let key = draw.key();
    let query = match draw.below(8) {
        0 => return Step::read("select n from revision"),
        1 => return Step::read(format!("select count(*) from doctor where shift = {key}")),
        2 => Query::by_key("shift", "id, needs", key),
        3 => Query::by_key("doctor", "id, shift", key),
        // The reads of interest are those of the triggers.
        _ => return write(draw),
    };
    draw.query(query)
}

fn write(draw: &mut Draw) -> Step {
    let (key, new, shift) = (draw.key(), draw.unique(), draw.pick(&[1, 1, 2]));
    let revising = |step: Step| step.updating("revision", Rows::Key(1));
    match draw.below(12) {
        0..3 => Step::new(format!("delete from doctor where id = {key}"))
            .writing("doctor", Rows::Key(key)),
        3..6 => Step::new(format!(
            "update doctor set shift = 3 - shift where id = {key}"
        ))
        .updating("doctor", Rows::Key(key)),
        6 => Step::new(format!("insert into doctor values ({new}, {shift})"))
            .writing("doctor", Rows::Key(new)),
        7..10 => {
            let change = draw.pick(&["+ 1", "+ 1", "- 1"]);
            let text = format!("update shift set needs = needs {change} where id = {shift}");
            revising(Step::new(text).updating("shift", Rows::Key(shift)))
        }
        // Outside of a block, SET CONSTRAINTS only warns.
        _ if draw.is_single() => read(draw),
        _ => revising(Step::new("set constraints all immediate")),
    }
}
