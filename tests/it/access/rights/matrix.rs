//! The verdicts of the privilege matrix are PostgreSQL's, except where docs/operations/access.md
//! says otherwise.

use std::time::Duration;

use harness::privileges::{Matrix, differences};

use crate::support::node::{Node, run_within};

fn agrees_with_postgres(name: &str) {
    let matrix = Matrix::read(name);
    let mut expected = matrix.recorded("postgres");
    for (key, verdicts) in matrix.recorded("differences") {
        let before = expected.insert(key.clone(), verdicts.clone());
        assert_ne!(before, Some(verdicts), "{key} is no difference");
    }
    run_within(Duration::from_secs(900), async {
        let node = Node::start();
        let is_valid = |key: &str| expected.contains_key(key);
        let found = matrix.run(&node.server.target(), is_valid).await;
        let wrong = differences(&expected, &found);
        assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
    });
}

#[test]
#[ignore = "slow"]
fn relations() {
    agrees_with_postgres("relations");
}

#[test]
#[ignore = "slow"]
fn objects() {
    agrees_with_postgres("objects");
}

#[test]
#[ignore = "slow"]
fn columns() {
    agrees_with_postgres("columns");
}

#[test]
fn routines() {
    agrees_with_postgres("routines");
}

#[test]
fn functions() {
    agrees_with_postgres("functions");
}

#[test]
#[ignore = "slow"]
fn policies() {
    agrees_with_postgres("policies");
}
