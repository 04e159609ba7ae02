//! EXCLUDE constraints under concurrent writers, and on disk. `tests/sql/exclusion.slt` has those of one session.

use bytes::Bytes;
use futures::SinkExt;
use futures::future::join_all;
use harness::Sql;

use crate::concurrency::write_locks::{OK, after_wait, must};
use crate::support::mesh::form;
use crate::support::node::{Node, column, refusal, run};

const BOOKINGS: &str = "create table bookings (room text, during int4range,
    exclude using gist (lower(room) with =, during with &&))";
const OVERLAPS: &str = "select count(*) from (select lower(during) < lag(upper(during))
    over (partition by lower(room) order by during) as overlaps from bookings) t where t.overlaps";
const LEVELS: [&str; 3] = [
    "strict serializable",
    "read committed",
    "stale serializable",
];
const VIOLATION: &str = "23P01";

fn book(room: &str, from: u64, to: u64) -> String {
    format!("insert into bookings values ('{room}', '[{from},{to})')")
}

async fn at_level(sql: &Sql, level: &str) {
    must(sql, &format!("set clusterd.isolation = '{level}'")).await;
}

#[test]
fn writers_of_one_group_wait_and_those_of_others_do_not() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(BOOKINGS).await, node.sql().await);
        for level in LEVELS {
            at_level(&a, level).await;
            at_level(&b, level).await;
            for (period, end, outcome) in [
                (4, "commit", VIOLATION),
                (4, "rollback", OK),
                (5, "commit", OK),
            ] {
                for begin in ["", "begin;"] {
                    must(&a, &format!("begin; {}", book("a", 1, 5))).await;
                    must(&b, &format!("begin; {}; commit", book("b", 1, 5))).await;
                    let second = format!("{begin} {}", book("A", period, 9));
                    assert_eq!(
                        after_wait(&b, &second, &a, end).await,
                        outcome,
                        "{level}: {second}"
                    );
                    must(&b, "commit; delete from bookings").await;
                }
            }
        }
    });
}

#[test]
fn a_booking_after_the_snapshot_of_a_transaction_counts() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(BOOKINGS).await, node.sql().await);
        must(&a, "begin; select count(*) from bookings").await;
        must(&b, &book("a", 1, 5)).await;
        assert_eq!(
            a.state(&format!("{}; commit", book("a", 2, 3))).await,
            "40001"
        );
        assert_eq!(column(&b, "select count(*) from bookings").await, "1");
    });
}

#[test]
fn a_writer_of_many_groups_waits_instead_of_failing() {
    run(async {
        let node = Node::start();
        let (a, b) = (node.sql_after(BOOKINGS).await, node.sql().await);
        let fill = |first: u32, last: u32| {
            format!(
                "insert into bookings select i, '[1,2)' from generate_series({first}, {last}) i"
            )
        };
        at_level(&b, "read committed").await;
        must(&a, &format!("begin; {}", book("a", 1, 5))).await;
        assert_eq!(
            after_wait(
                &b,
                &format!("begin; {}; commit", fill(1, 1500)),
                &a,
                "commit"
            )
            .await,
            OK
        );
        must(
            &b,
            &format!("begin; {}; {}", fill(2001, 2600), fill(3001, 3600)),
        )
        .await;
        assert_eq!(after_wait(&a, &book("b", 1, 5), &b, "commit").await, OK);
    });
}

#[test]
fn the_error_shows_the_other_row_only_to_those_who_may_read_it() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after(&format!(
                "{BOOKINGS}; create role guest; grant insert on bookings to guest"
            ))
            .await;
        must(&sql, &book("a", 17, 29)).await;
        let detail = "conflicts with existing key (lower(room), during)=(a, [17,29))";
        assert!(refusal(&sql, &book("a", 1, 99)).await.contains(detail));
        must(&sql, "set role guest").await;
        let error = refusal(&sql, &book("a", 1, 99)).await;
        assert!(
            error.starts_with(VIOLATION) && !error.contains("17"),
            "{error}"
        );
        must(
            &sql,
            "reset role; grant select (room) on bookings to guest; set role guest",
        )
        .await;
        let probe = format!(
            "{} on conflict on constraint bookings_lower_during_excl do nothing",
            book("a", 1, 99)
        );
        assert_eq!(sql.state(&probe).await, "42501");
    });
}

#[test]
fn loads_and_tables_on_disk_keep_the_constraint() {
    let mut node = Node::start_with(|launch| launch.args(&["--tail-bytes", "16kB"]));
    let fill = |last: u32| {
        format!(
            "insert into bookings select i % 7, int4range(i % {last}, i % {last} + 7) from generate_series(0, 6999) i"
        )
    };
    run(async {
        let sql = node.sql_after(BOOKINGS).await;
        assert_eq!(sql.state(&fill(6990)).await, VIOLATION);
        must(&sql, &fill(7000)).await;
        must(&sql, &format!("{} on conflict do nothing", fill(6990))).await;
    });
    node.crash();
    run(async {
        let sql = node.sql().await;
        assert_eq!(column(&sql, "select count(*) from bookings").await, "7000");
        assert_eq!(sql.state(&book("3", 500, 501)).await, VIOLATION);
        let sink = sql.client().copy_in("copy bookings from stdin").await;
        let mut sink = std::pin::pin!(sink.expect("a COPY"));
        sink.send(Bytes::from("3\t[500,501)\n"))
            .await
            .expect("sent");
        let error = sink.finish().await.expect_err("an overlap");
        assert_eq!(error.code().map(|code| code.code()), Some(VIOLATION));
        let statements = [
            (
                "update bookings set during = int4range(lower(during), upper(during) + 1)",
                VIOLATION,
            ),
            (
                "update bookings set during = int4range(lower(during) + 1, upper(during) + 1)",
                OK,
            ),
            (
                "alter table bookings add exclude using gist (during with &&)",
                VIOLATION,
            ),
            ("alter table bookings add exclude (during with =)", OK),
            ("insert into bookings values ('new', '[1,8)')", VIOLATION),
            (
                "alter table bookings alter room type text using 'one'",
                VIOLATION,
            ),
        ];
        for (statement, outcome) in statements {
            assert_eq!(sql.state(statement).await, outcome, "{statement}");
        }
        assert_eq!(column(&sql, OVERLAPS).await, "0");
    });
}

/// Locks are lost when their node or the leader is killed, so only the checks of commits keep the bookings apart.
#[test]
#[ignore = "slow"]
fn sixteen_clients_on_three_nodes_book_no_period_twice_under_faults() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        must(&mesh.sql(0).await.expect("a session"), BOOKINGS).await;
        let mut booked = 0;
        for victim in 0..3 {
            let mut sessions = vec![];
            for client in 0..16 {
                let sql = mesh.sql(client % 3).await.expect("a session");
                at_level(&sql, LEVELS[client / 3 % 3]).await;
                sessions.push(sql);
            }
            let (halfway, is_halfway) = tokio::sync::watch::channel(false);
            let clients = sessions.iter().zip(0u64..).map(async |(sql, client)| {
                let mut booked = 0;
                for turn in 0..20 {
                    let from = 1000 * victim as u64 + 10 * turn + client * 7 % 10;
                    let insert = book(["a", "A", "b"][client as usize % 3], from, from + 4);
                    let statement = if client % 2 == 0 {
                        insert
                    } else {
                        format!("begin; {insert}; commit")
                    };
                    booked += usize::from(sql.state(&statement).await == OK);
                    sql.state("rollback").await;
                    halfway.send_modify(|is_halfway| *is_halfway |= turn == 10);
                }
                booked
            });
            let fault = async {
                is_halfway
                    .clone()
                    .wait_for(|is_halfway| *is_halfway)
                    .await
                    .expect("clients");
                mesh.node_mut(victim).kill9();
            };
            booked += tokio::join!(join_all(clients), fault)
                .0
                .into_iter()
                .sum::<usize>();
            mesh.spawn(victim).expect("a node");
            mesh.wait_ready(std::time::Duration::from_secs(60))
                .expect("ready");
        }
        let sql = mesh.sql(0).await.expect("a session");
        let stored: usize = column(&sql, "select count(*) from bookings")
            .await
            .parse()
            .expect("a number");
        assert!(
            booked >= 60 && stored >= booked,
            "{booked} acknowledged, {stored} stored"
        );
        assert_eq!(column(&sql, OVERLAPS).await, "0");
    });
}
