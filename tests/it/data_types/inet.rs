//! The types inet and cidr on the wire, on disk and beside older nodes.
//! `tests/sql/network_addresses.slt` has their answers.

use std::net::IpAddr;

use crate::support::node::{Node, column, run};

#[test]
fn addresses_are_sent_in_binary_and_survive_a_restart() {
    let mut node = Node::start();
    run(async {
        let sql = node
            .sql_after(
                "create table logins (address inet primary key);
                 create materialized view networks as
                   select network(set_masklen(address, 8)) as net, max(address) from logins group by 1",
            )
            .await;
        for text in ["10.0.0.9", "10.0.0.10", "fd00::1"] {
            let address: IpAddr = text.parse().expect("an address");
            let insert = "insert into logins values ($1) returning address";
            let row = sql.client().query_one(insert, &[&address]).await;
            assert_eq!(row.expect("a row").get::<_, IpAddr>(0), address);
        }
    });
    node.server.kill9();
    node.server.restart().expect("a restart");
    run(async {
        let networks = column(&node.sql().await, "select * from networks order by 1").await;
        assert_eq!(networks, "10.0.0.0/8|10.0.0.10 fd00::/8|fd00::1");
    });
}

#[test]
fn addresses_wait_for_all_nodes_to_know_them() {
    run(async {
        let node = Node::start_with(|launch| launch.args(&["--hold-level", "0"]));
        let sql = node.sql_after("create table t (a text)").await;
        for statement in [
            "create table u (a inet)",
            "create table u (a cidr[])",
            // Older nodes could not read the types of its columns.
            "create view v as select a::inet from t",
            "create view v as select array[a::jsonb] from t",
            "create materialized view m as select a::inet from t",
            "create materialized view m as select a from t where a::inet > '10.0.0.1'",
            "create materialized view m as select count(distinct a::inet) from t",
        ] {
            assert_eq!(sql.state(statement).await, "0A000", "{statement}");
        }
    });
}

#[test]
fn operands_without_a_type_and_lists_of_networks() {
    run(async {
        let node = Node::start();
        let sql = node
            .sql_after("create table n (c cidr primary key); insert into n values ('10.0.0.0/8')")
            .await;
        for (query, wanted) in [
            (
                "select c = '10.0.0.1/8', c < '10.0.0.1/8', c = '10.0.0.0/8' from n",
                "f|t|t",
            ),
            ("select c from n where c = '10.0.0.0/8'", "10.0.0.0/8"),
            (
                "select inet '10.1.1.1' <<= any (select c from n), inet '::1' << all (select c from n)",
                "t|f",
            ),
            // As in release 0.1.0.
            ("select '{a}' && '{a,b}'", "t"),
        ] {
            assert_eq!(column(&sql, query).await, wanted, "{query}");
        }
        for index in [
            "(c) with (fastupdate = on)",
            "using brin (c) with (fillfactor = 50)",
        ] {
            assert_eq!(
                sql.state(&format!("create index on n {index}")).await,
                "22023"
            );
        }
        assert_eq!(
            sql.state("select inet '::1' <<= any ('{::/0}')").await,
            "0A000"
        );
    });
}
