//! The table of functions agrees with the documentation and the server.

use std::path::Path;

use crate::support::node::{Node, column, run};

#[test]
fn the_documentation_lists_the_table_of_functions() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/functions.md");
    let reference = planner::func::reference();
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(&path, &reference).expect("docs/reference/functions.md can be written");
    }
    assert!(
        std::fs::read_to_string(&path).is_ok_and(|page| page == reference),
        "docs/reference/functions.md is stale: run this test with UPDATE_GOLDENFILES=1"
    );
}

/// Aggregates and functions of the session are planned by code of their own, which has to agree
/// with the table.
#[test]
#[ignore = "slow"]
fn listed_signatures_can_be_called() {
    let node = Node::start();
    run(async {
        let sql = node.sql().await;
        // Without the functions of input and output, and those whose types a call decides.
        let listed = "select proname, prokind, array_to_string(proargtypes::regtype[], ',') from pg_proc
            where oid >= 13000 and array_to_string(proargtypes::regtype[], ',') !~ 'any|record' and proname !~ '^percentile'";
        let rows = sql.rows(listed).await.expect("pg_proc");
        assert!(rows.rows().len() > 600);
        let mut unknown = vec![];
        for row in rows.rows() {
            let [name, kind, types] = [0, 1, 2].map(|i| row[i].as_deref().unwrap_or_default());
            let args = types.split_terminator(',').map(|ty| format!("null::{ty}"));
            let args = args.collect::<Vec<_>>().join(", ");
            let over = if kind == "w" { " over ()" } else { "" };
            let call = format!("pg_catalog.\"{name}\"({args}){over}");
            let state = sql
                .state(&format!("prepare p as select {call}; deallocate p"))
                .await;
            if state == "42883" {
                unknown.push(call);
            }
        }
        assert_eq!(unknown, Vec::<String>::new());
        let of_locks = "select count(*) from pg_proc where proname = 'pg_advisory_lock'";
        assert_eq!(column(&sql, of_locks).await, "2");
    });
}

#[test]
fn information_schema_shows_functions_by_privilege() {
    run(async {
        let node = Node::start();
        crate::concurrency::savepoints::play(&node.sql().await, "create function open(n int default 1) returns int language sql as 'select n'
             create function closed(n int) returns int return n
             revoke execute on function closed from public
             create role reader
             set role reader
             select routine_name, routine_definition is null from information_schema.routines where routine_schema = 'public' -- open|t
             select count(*), count(parameter_default) from information_schema.parameters where specific_schema = 'public' -- 1|0").await;
    });
}
