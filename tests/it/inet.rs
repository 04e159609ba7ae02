//! The types inet and cidr on the wire, on disk and beside older nodes. `tests/sql/network_addresses.slt` has their answers.

use std::net::IpAddr;

use crate::node::{Node, column, run};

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
            "create materialized view m as select a::inet from t",
            "create materialized view m as select a from t where a::inet > '10.0.0.1'",
            "create materialized view m as select count(distinct a::inet) from t",
        ] {
            assert_eq!(sql.state(statement).await, "0A000", "{statement}");
        }
    });
}
