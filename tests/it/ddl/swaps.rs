//! SWAP WITH, of schemas and CLUSTERs.

use crate::support::node::{Node, all, column, run};
use crate::support::source_checks::refused;

const SWAP: &str = "begin; alter schema blue swap with green; alter cluster blue swap with green";
const SHOWN: &str = "select (table blue.named) || (table green.named) || (table outside) || blue.read()
    || (select c.name from mz_materialized_views v join mz_clusters c on c.id = cluster_id where v.oid = 'blue.total'::regclass)";

#[test]
fn readers_see_all_old_views_or_all_new_ones() {
    run(async {
        let mut node = Node::start();
        let (sql, reader) = (
            node.sql_after("create table t as select 1 as n").await,
            node.sql().await,
        );
        for (name, factor) in [("blue", 1), ("green", 2)] {
            all(&sql, &[&format!("create schema {name}; create cluster {name} (workers 1)"),
                &format!("create materialized view {name}.total in cluster {name} as select sum(n) * {factor} as n from t"),
                &format!("create view {name}.named as select n::text from {name}.total"),
                &format!("create function {name}.read() returns text language sql stable return (table {name}.named)"),
                &format!("alter cluster {name} wait until ready")]).await;
        }
        all(&sql, &["create view outside as table blue.named", SWAP]).await;
        assert_eq!(column(&reader, SHOWN).await, "1211blue");
        all(&sql, &["rollback", SWAP, "commit"]).await;
        assert_eq!(column(&reader, SHOWN).await, "2112blue");
        node.crash();
        let sql = node.sql_after("insert into t values (1)").await;
        assert_eq!(column(&sql, SHOWN).await, "4224blue");
        refused(
            &sql,
            &[
                ("alter schema blue swap with blue", "22023"),
                ("alter schema blue swap with red", "3F000"),
                ("alter schema blue swap with pg_catalog", "42939"),
                ("alter cluster blue swap with red", "42704"),
            ],
        )
        .await;
        all(&sql, &["alter cluster green set (replication factor 0)"]).await;
        refused(&sql, &[("alter cluster green wait until ready", "55000")]).await;
        all(
            &sql,
            &[
                "create role half; grant create on database clusterd to half",
                "alter schema blue owner to half; alter cluster blue owner to half; set role half",
            ],
        )
        .await;
        refused(
            &sql,
            &[
                ("alter schema blue swap with green", "42501"),
                ("alter cluster blue swap with green", "42501"),
            ],
        )
        .await;
        all(
            &sql,
            &[
                "reset role",
                "drop schema green cascade",
                "drop cluster green",
            ],
        )
        .await;
        assert_eq!(column(&sql, "table blue.named").await, "4");
    });
}
