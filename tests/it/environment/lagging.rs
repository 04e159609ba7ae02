//! A node that catches up sees changes of rows and of the catalog at once.

use crate::support::mesh::{form, sessions};
use crate::support::node::{all, run};
use crate::support::wait::{soon_at, until};

#[test]
#[ignore = "slow"]
fn a_view_on_a_new_column_skips_commits_from_before_the_column() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let sql = sessions(&mesh).await;
        let cluster = "create cluster everywhere (replication factor 3)";
        all(&sql[0], &[cluster]).await;
        for round in 0..3 {
            let (t, v) = (format!("t{round}"), format!("v{round}"));
            let view = |name: &str, query: &str| {
                format!("create materialized view {name} in cluster everywhere as {query}")
            };
            let create = format!("create table {t} (k int primary key)");
            let before = view(&format!("old_{v}"), &format!("select count(*) from {t}"));
            all(&sql[0], &[&create, &before]).await;
            let (old, mut roles) = (format!("old_{v}"), None);
            until("the CLUSTER has a leader", async || {
                roles = mesh.roles(0, Some(&old)).await.ok();
                roles.is_some()
            })
            .await;
            let roles = roles.expect("leaders");
            let leaders = [Some(roles.env_leader), roles.cluster_leader];
            let lagging = (0..3).find(|place| !leaders.contains(&Some(mesh.id(*place))));
            let lagging = lagging.expect("a node that leads nothing");
            let other = &sql[(lagging + 1) % 3];
            mesh.pause(lagging);
            for k in 0..100 {
                all(other, &[&format!("insert into {t} values ({k})")]).await;
            }
            let add = format!("alter table {t} add column c int default 2");
            all(
                other,
                &[&add, &view(&v, &format!("select sum(c) from {t}"))],
            )
            .await;
            mesh.resume(lagging);
            soon_at(mesh.node(lagging), &format!("table {v}"), "200").await;
            all(other, &[&format!("insert into {t} values (-1, 5)")]).await;
            soon_at(mesh.node(lagging), &format!("table {v}"), "205").await;
        }
    });
}
