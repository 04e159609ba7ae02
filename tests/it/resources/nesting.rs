//! Nests and repeats every construct of the grammar (`tests/data/constructs.txt`). Whatever the
//! size, a statement gets an answer or the error of a limit, and the node stays within its memory.

use std::time::{Duration, Instant};

use harness::Sql;

use crate::resources::exhaustion::{check_peak, small_node};
use crate::support::node::{Node, run_within};

const SETUP: &str = "create table t (a int primary key, b bool, s text, j jsonb, r int[]);
    insert into t values (1, true, 'a', '{}', '{1}');
    create table w (a int, r int[]);
    create domain positive int check (value > 0 and value < 1000000);
    create type pair as (x bigint, y bigint)";

/// What a large statement may end with, beside its answer.
const LIMITS: [&str; 7] = [
    "54000", "54001", "54011", "54023", "53200", "57014", "2201B",
];

/// A statement ends so soon after its timeout, also on a busy machine.
const ENDS_WITHIN: Duration = Duration::from_secs(30);

/// A longer script is sent whole, and reaches a limit while it is parsed.
const CUTS_MAX: usize = 1000;

pub struct Construct([&'static str; 4]);

impl Construct {
    pub fn all() -> impl Iterator<Item = Construct> {
        let lines = include_str!("../../data/constructs.txt").lines();
        let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.map(|line| {
            let parts: Vec<&str> = line.split(";;").map(str::trim).collect();
            Construct(parts.try_into().expect(line))
        })
    }

    pub fn text(&self, size: usize) -> String {
        let Construct([statement, before, core, after]) = self;
        let repeated = |part: &str| -> String {
            let numbered = |n: usize| {
                let part = part.replace("%N", &n.to_string());
                format!(" {} ", part.replace("%P", &(n - 1).to_string()))
            };
            (1..=size).map(numbered).collect()
        };
        let inner = repeated(before) + core + &repeated(after);
        let statement = statement.replace("%L", &size.to_string());
        statement.replace("@@@", &inner)
    }
}

/// A node with what the constructs name.
pub async fn node_for_constructs() -> (Node, Sql) {
    let node = small_node();
    let sql = node.sql_after(SETUP).await;
    (node, sql)
}

/// Cuts a script before each CREATE, which may use up its timeout and so is timed by itself. Other
/// statements stay together, to test long requests too.
fn requests(script: &str) -> impl Iterator<Item = &str> {
    let cuts = script.match_indices("; create ").map(|(at, _)| at + 1);
    let is_cut = cuts.clone().count() <= CUTS_MAX;
    let mut start = 0;
    cuts.filter(move |_| is_cut)
        .chain([script.len()])
        .map(move |end| &script[std::mem::replace(&mut start, end)..end])
}

/// The SQLSTATE of a text, whose changes are rolled back.
pub async fn state_within(sql: &Sql, timeout: Duration, text: &str) -> String {
    let begin = format!(
        "begin; set local statement_timeout = {}",
        timeout.as_millis()
    );
    sql.run(&begin).await.expect("a session");
    let mut state = String::new();
    for request in requests(text) {
        let started = Instant::now();
        state = sql.state(request).await;
        let took = started.elapsed();
        assert!(
            took < ENDS_WITHIN,
            "{took:?} for {:.300}",
            request.trim_start()
        );
        if state != "00000" {
            break;
        }
    }
    assert_eq!(sql.state("rollback").await, "00000", "after {text:.300}");
    state
}

fn check_sizes(sizes: &[usize], timeout: Duration, is_right: impl Fn(&str) -> bool) {
    run_within(Duration::from_secs(1200), async {
        let (node, sql) = node_for_constructs().await;
        let mut wrong = vec![];
        for construct in Construct::all() {
            for size in sizes {
                let state = state_within(&sql, timeout, &construct.text(*size)).await;
                if !is_right(&state) {
                    wrong.push(format!("{state} at size {size} of {:?}", construct.0));
                }
                check_peak(&node, &format!("size {size} of {:?}", construct.0));
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    });
}

fn is_answer_or_limit(state: &str) -> bool {
    state == "00000" || LIMITS.contains(&state)
}

#[test]
fn small_constructs_are_valid() {
    check_sizes(&[2], Duration::from_secs(25), |state| state == "00000");
}

/// The first two sizes are just below the limits for subqueries and for chains.
#[test]
#[ignore = "slow"]
fn large_constructs_end_in_an_answer_or_at_a_limit() {
    check_sizes(
        &[28, 990, 20_000],
        Duration::from_millis(200),
        is_answer_or_limit,
    );
}
