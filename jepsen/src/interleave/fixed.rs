//! Cases that are written down, each with one schedule and its expected outcome. They show what
//! serializability alone does not demand, such as who waits, and they run whatever the seed is.

use super::case::{Case, Expectation, SESSIONS, Schedule, StepId};
use super::locks::Rows;
use super::session::Scope;
use super::step::{Kind, QueueRead, Step};
use super::themes::{
    ACCOUNTS, BATCHES, COUNTERS, FAMILIES, JOBS, MIGRATIONS, POSTS, SEATS, SHIFTS, SWAPS, TICKETS,
    TREES, WALLETS,
};
use super::themes::{Theme, add_check, alter_type, create_unique_index};

use Expectation::{AllCommit, OneConflict};

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

pub fn cases() -> Vec<Case> {
    let groups = [
        locking_clauses(),
        used_columns(),
        errors_are_reads(),
        row_locks(),
        children_wait(),
        queues(),
        migrations(),
        single_statements(),
        stale_states(),
        triggers(),
        handlers(),
    ];
    groups.into_iter().flatten().collect()
}

/// A locking clause must not make a transaction less safe than the plain query.
fn locking_clauses() -> Vec<Case> {
    let insert_after = |name, query: &str| {
        Script::new(name, &SEATS)
            .run(A, query)
            .run(B, query)
            .run(A, "insert into seat values (10, 7, :last + 1)")
            .run(B, "insert into seat values (20, 7, :last + 1)")
            .commit(&[A, B])
            .expecting(OneConflict)
    };
    let withdraw = |name, view: &str, limit: &str| {
        let total = |id| {
            format!(
                "select total from acct join {view} using (owner) \
                 where id = {id}{limit} for update of acct"
            )
        };
        Script::new(name, &ACCOUNTS)
            .run(A, &total(1))
            .run(B, &total(2))
            .run(A, "update acct set balance = balance - :last where id = 1")
            .run(B, "update acct set balance = balance - :last where id = 2")
            .commit(&[A, B])
            .expecting(OneConflict)
    };
    let phantom_behind = |name, query: &str| {
        Script::new(name, &SEATS)
            .run(A, query)
            .run(B, "select n from seat where id = 2")
            .run(B, "insert into seat values (0, 7, 9)")
            .commit(&[B])
            .run(A, "update seat set n = 0 where id = 2")
            .commit(&[A])
            .expecting(OneConflict)
    };
    vec![
        insert_after("phantom", "select id from seat where room = 7 for share"),
        insert_after(
            "next-number",
            "select n from seat order by n desc limit 1 for share",
        ),
        withdraw("view", "totals", ""),
        withdraw("materialized-view", "kept_totals", ""),
        withdraw("view-in-queue-read", "totals", " limit 1"),
        phantom_behind(
            "unfilled-limit",
            "select id from seat where room = 7 order by id limit 2 for update",
        ),
        phantom_behind(
            "coarse-predicate",
            "select id from seat where room::text like '7%' order by id limit 1 for share",
        ),
        Script::new("coarse-predicate-without-phantom", &SEATS)
            .run(
                A,
                "select id from seat where room::text like '7%' for update",
            )
            .single(B, "insert into seat values (20, 9, 0)")
            .run(A, "update seat set n = 0 where id = 1")
            .commit(&[A])
            .expecting(AllCommit),
    ]
}

/// A reads one column of a row, and then writes what it has read. B changes a column of that row.
fn used_columns() -> Vec<Case> {
    let case = |name, change: &str| {
        Script::new(name, &SEATS)
            .run(A, "select n from seat where id = 1")
            .single(B, &format!("update seat set {change} where id = 1"))
            .run(A, "update seat set n = :last + 5 where id = 1")
            .commit(&[A])
    };
    vec![
        case("other-column", "room = 9").expecting(AllCommit),
        case("lost-update", "n = n + 1").expecting(OneConflict),
    ]
}

/// A learns something from an error and leaves a note. B removes the cause and sees no note.
fn errors_are_reads() -> Vec<Case> {
    let case = |name, theme, failing: Step, state, remedy, notes: &str| {
        Script::new(name, theme)
            .step(A, failing.in_scope(Scope::Savepoint))
            .gives(state)
            .run(B, remedy)
            .run(B, &format!("delete from {notes}"))
            .commit(&[B])
            .run(A, &format!("insert into {notes} values (10, 3)"))
            .commit(&[A])
            .expecting(OneConflict)
    };
    let of_rows = |name, failing: &str, remedy| {
        let failing = Step::new(failing);
        case(name, &FAMILIES, failing, "23503", remedy, "parked")
    };
    let of_ddl = |name, failing, state| {
        let remedy = "update item set qty = 10 where id = 2";
        case(name, &MIGRATIONS, failing, state, remedy, "remark")
    };
    vec![
        of_rows(
            "failed-insert",
            "insert into child values (10, 3)",
            "insert into parent values (3, 103, 0)",
        ),
        of_rows(
            "failed-delete",
            "delete from parent where id = 2",
            "delete from pet",
        ),
        of_ddl("failed-check", add_check("small", 15), "23514"),
        of_ddl(
            "failed-rewrite",
            alter_type("smallint using qty * 2000"),
            "22003",
        ),
    ]
}

fn row_locks() -> Vec<Case> {
    let upgrade = |name, clause: &str| {
        Script::new(name, &COUNTERS)
            .run(A, &format!("select id from counter where id = 1 {clause}"))
            .run(B, "select n from counter where id = 1 for update")
            .waits()
            .gives("(2)")
            .run(A, "update counter set n = n + 1 where id = 1")
            .commit(&[A, B])
            .expecting(AllCommit)
    };
    let increment = "update counter set n = n + 1 where id = 1";
    vec![
        upgrade("key-share-upgrade", "for key share"),
        upgrade("share-upgrade", "for share"),
        Script::new("update-passes-key-share", &COUNTERS)
            .run(A, "select id from counter where id = 1 for key share")
            .single(B, increment)
            .single(C, "select n from counter where id = 1")
            .gives("(2)")
            .run(A, "update counter set n = 0 where id = 2")
            .commit(&[A])
            .expecting(AllCommit),
        Script::new("one-notice", &COUNTERS)
            .run(A, increment)
            .run(
                B,
                &format!("do $$ begin raise notice 'counting'; {increment}; end $$"),
            )
            .waits()
            .gives("ok NOTICE counting")
            .commit(&[A, B])
            .expecting(AllCommit),
        // The read makes the whole DO run again, and not only its UPDATE.
        Script::new("one-notice-after-conflict", &COUNTERS)
            .run(A, increment)
            .single(B, &format!("do $$ begin perform n from counter where id = 1; raise notice 'counting'; {increment}; end $$"))
            .waits()
            .gives("ok NOTICE counting")
            .commit(&[A])
            .into_case(),
    ]
}

/// A row that refers to a locked parent waits, by whichever key it refers to it. At the default
/// level, a block takes the locks of a plain INSERT only at COMMIT.
fn children_wait() -> Vec<Case> {
    let case = |name, insert: &str, scope| {
        let script = Script::new(name, &FAMILIES)
            .run(A, "select id from parent where id = 1 for update")
            .run(A, "select id from child where parent = 1")
            .step(B, Step::new(insert).in_scope(scope))
            .waits()
            .gives("23503");
        let script = match scope {
            Scope::Block => script.commit(&[B]),
            Scope::Single | Scope::Savepoint | Scope::Undone | Scope::End => script,
        };
        let script = script.run(A, "delete from parent where id = 1");
        script.commit(&[A]).into_case()
    };
    let (child, pet) = (
        "insert into child values (20, 1)",
        "insert into pet values (20, 101)",
    );
    vec![
        case("child-read-committed", child, Scope::Block).read_committed(),
        case("single-child-read-committed", child, Scope::Single).read_committed(),
        case("second-key-read-committed", pet, Scope::Block).read_committed(),
        case("single-child", child, Scope::Single),
    ]
}

fn queues() -> Vec<Case> {
    let next = |policy: &str| {
        let query = "select id from job where runs = 0:pin order by priority, id limit 1";
        let kind = match policy {
            "" => QueueRead::Limit {
                table: "job",
                rows: 1,
            },
            _ => QueueRead::SkipLocked,
        };
        Step::new(format!("{query} for update{policy}")).with_queue_read(kind)
    };
    let batch = Step::new("select id from job where runs = 0:pin order by id limit 9 for update")
        .with_queue_read(QueueRead::Limit {
            table: "job",
            rows: 9,
        });
    let finish = "update job set runs = runs + 1 where id = :last";
    vec![
        Script::new("urgent-job", &JOBS)
            .step(A, next(" skip locked"))
            .gives("(1)")
            .step(B, next(" skip locked"))
            .gives("(2)")
            .single(C, "insert into job values (30, 1, 0)")
            .run(A, finish)
            .run(B, finish)
            .commit(&[B, A])
            .expecting(AllCommit),
        Script::new("outbox", &JOBS)
            .step(A, batch)
            .gives("(1) (2)")
            .single(B, "insert into job values (30, 1, 0)")
            .step(
                A,
                Step::new("delete from job where id in (1, 2)").writing("job", Rows::Any),
            )
            .commit(&[A])
            .expecting(AllCommit),
        Script::new("ledger", &SEATS)
            .run(A, "select n from seat order by n desc limit 1 for update")
            .single(B, "insert into seat select 20, 7, max(n) + 1 from seat")
            .run(A, "insert into seat values (10, 7, :last + 1)")
            .commit(&[A])
            .expecting(OneConflict),
        Script::new("order-after-wait", &JOBS)
            .run(A, "update job set priority = 9 where id = 1")
            .step(B, next(""))
            .waits()
            .gives("(2)")
            .commit(&[A])
            .run(B, finish)
            .commit(&[B])
            .expecting(AllCommit),
    ]
}

fn migrations() -> Vec<Case> {
    // The migration waits for an open writer, and a later writer waits for the migration.
    let between_writers = |name, migration| {
        Script::new(name, &MIGRATIONS)
            .run(B, "insert into item values (20, 5, 20)")
            .step(A, migration)
            .waits()
            .single(C, "insert into item values (30, 5, 30)")
            .waits()
            .commit(&[B, A])
            .expecting(AllCommit)
    };
    // After its first writes, a gateway grants the table's lock itself. One of two nodes is not the
    // leader.
    let behind_gateway = |name, writer| {
        Script::new(name, &MIGRATIONS)
            .single(writer, "delete from item where id = 98")
            .single(writer, "delete from item where id = 99")
            .run(writer, "insert into item values (20, 5, 20)")
            .step(A, add_check("small", 1000))
            .waits()
            .commit(&[writer, A])
            .expecting(AllCommit)
    };
    let concurrently = create_unique_index("concurrently ", "tags");
    vec![
        behind_gateway("second-gateway", B),
        behind_gateway("third-gateway", C),
        between_writers("add-check", add_check("small", 1000)),
        between_writers("unique-index", create_unique_index("", "tags")),
        between_writers("rewrite", alter_type("bigint using qty + 1")),
        between_writers("lock-table", Step::new("lock table item in share mode")),
        Script::new("last-pass", &MIGRATIONS)
            .run(B, "insert into item values (20, 5, 1)")
            .step(A, concurrently.in_scope(Scope::Single))
            .waits()
            .gives("23505")
            .commit(&[B])
            .into_case(),
        Script::new("reader-beside-rewrite", &MIGRATIONS)
            .step(A, alter_type("bigint using qty + 1"))
            .step(B, Step::read("select sum(qty) from item"))
            .gives("(30)")
            .commit(&[A, B])
            .expecting(AllCommit),
        Script::new("restart-identity", &TICKETS)
            .run(A, "insert into ticket (buyer) values (10)")
            .run(B, "truncate ticket restart identity")
            .waits()
            .run(B, "insert into ticket (buyer) values (20)")
            .commit(&[B, A])
            .expecting(AllCommit),
    ]
}

/// A cascade must not remove a row that the same statement inserts.
fn single_statements() -> Vec<Case> {
    let refused = |name, theme, text| {
        let script = Script::new(name, theme).single(A, text);
        script.gives("23503").into_case()
    };
    vec![
        refused(
            "cascade-in-with",
            &FAMILIES,
            "with gone as (delete from parent where id = 1) insert into child values (5, 1)",
        ),
        refused(
            "cascade-in-merge",
            &TREES,
            "merge into tree using (values (1), (5)) v (id) on tree.id = v.id \
             when matched then delete when not matched then insert values (v.id, 1)",
        ),
    ]
}

/// Each session writes right after a commit of the other, because either may be on the lagging follower.
/// They take several turns, because a node catches up when it first locks a table. Each turn begins with a
/// query, because a session that its node has not caught up with asks for a read point.
fn stale_states() -> Vec<Case> {
    let mut rows = Script::new("stale-row", &BATCHES);
    let mut names = Script::new("stale-name", &SWAPS);
    for (key, (first, second)) in (3..9).zip([(A, B), (B, A)].into_iter().cycle()) {
        rows = rows
            .single(second, "select count(*) from stock")
            .single(first, &format!("insert into stock values ({key}, 1, 1)"))
            .single(second, &format!("update stock set n = 2 where id = {key}"));
        let swap = Step::new("alter schema live swap with next").of_kind(Kind::Ddl);
        names = names
            .single(second, "select count(*) from live.purse")
            .step(first, swap.in_scope(Scope::Single))
            .single(second, &format!("insert into live.purse values ({key}, 0)"));
    }
    vec![rows.expecting(AllCommit), names.expecting(AllCommit)]
}

/// The writes of triggers wait like others, and their reads are checked.
fn triggers() -> Vec<Case> {
    vec![
        Script::new("counter-trigger", &POSTS)
            .single(C, "insert into post values (3, 1, null, 0)")
            .run(A, "delete from post where id = 1")
            .run(B, "delete from post where id = 3")
            .waits()
            .gives("ok 1 NOTICE counting")
            .commit(&[A, B])
            .expecting(AllCommit),
        Script::new("reading-trigger", &POSTS)
            .run(A, "insert into post values (10, 2, null, 0)")
            .run(
                B,
                "insert into post values (20, 2, null, 0) returning place",
            )
            .waits()
            .gives("(3) NOTICE counting")
            .commit(&[A, B])
            .expecting(AllCommit),
        Script::new("deferred-rule", &SHIFTS)
            .run(A, "delete from doctor where id = 1")
            .run(B, "update shift set needs = 2 where id = 1")
            .run(A, "set constraints all immediate")
            .run(B, "set constraints all immediate")
            .commit(&[A, B])
            .expecting(OneConflict),
    ]
}

/// A handler sees a concurrent duplicate, but no conflict. A definer's rights end with its call.
fn handlers() -> Vec<Case> {
    let second_waits = |name, call: &str, summary| {
        Script::new(name, &WALLETS)
            .run(A, call)
            .run(B, call)
            .waits()
            .gives(summary)
            .commit(&[A, B])
            .expecting(AllCommit)
    };
    vec![
        second_waits("caught-duplicate", "select open_wallet(3)", "(exists)"),
        second_waits("when-others", "select transfer(1, 2)", "(23514)"),
        second_waits(
            "definer-waits",
            "select pay(1), current_user",
            "(interleave_clerk through nobody,clusterd) NOTICE refused",
        ),
    ]
}

/// The steps of a case in the order of its schedule.
struct Script {
    name: &'static str,
    theme: &'static Theme,
    sessions: [Vec<Step>; SESSIONS.len()],
    turns: Vec<usize>,
    expectations: Vec<Expectation>,
}

impl Script {
    fn new(name: &'static str, theme: &'static Theme) -> Script {
        Script {
            name,
            theme,
            sessions: Default::default(),
            turns: Vec::new(),
            expectations: Vec::new(),
        }
    }

    fn step(mut self, session: usize, step: Step) -> Script {
        self.sessions[session].push(step);
        self.turns.push(session);
        self
    }

    fn run(self, session: usize, text: &str) -> Script {
        self.step(session, Step::new(text))
    }

    fn single(self, session: usize, text: &str) -> Script {
        self.step(session, Step::new(text).in_scope(Scope::Single))
    }

    fn commit(self, sessions: &[usize]) -> Script {
        let commit = |script: Script, session: &usize| script.step(*session, Step::commit());
        sessions.iter().fold(self, commit)
    }

    /// The latest step must wait.
    fn waits(mut self) -> Script {
        self.expectations.push(Expectation::Waits(self.latest()));
        self
    }

    /// The latest step must have this outcome.
    fn gives(mut self, summary: &'static str) -> Script {
        let expectation = Expectation::Gives(self.latest(), summary);
        self.expectations.push(expectation);
        self
    }

    fn latest(&self) -> StepId {
        let session = *self.turns.last().expect("a step comes first");
        let position = self.sessions[session].len() - 1;
        StepId { session, position }
    }

    fn expecting(self, expectation: Expectation) -> Case {
        self.into_case().expecting(expectation)
    }

    fn into_case(self) -> Case {
        let case = Case::new(self.name.to_owned(), self.theme, self.sessions.into());
        let case = case.with_schedule(Schedule::new(self.turns));
        let case = case.expect("each step has a turn");
        self.expectations.into_iter().fold(case, Case::expecting)
    }
}
