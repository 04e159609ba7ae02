//! Subscribers get the difference between the definitions as the changes of one timestamp.

use harness::Sql;

use super::{SETUP, replace};
use crate::support::node::{Node, all, column, refusal, run};

pub struct Subscriber {
    sql: Sql,
    /// The timestamps of the changes that it has got.
    times: Vec<u64>,
}

impl Subscriber {
    pub async fn begin(sql: Sql, cluster: &str, relation: &str) -> Subscriber {
        all(&sql, &[&format!("set cluster = {cluster}")]).await;
        Subscriber::declare(sql, &format!("{relation} with (progress)")).await
    }

    /// A subscriber with a dataflow of its own, which falls behind while its CLUSTER has no
    /// replica.
    pub async fn computed_in(node: &Node, cluster: &str, relation: &str) -> Subscriber {
        Subscriber::begin(
            node.sql_after("set clusterd.execution = 'dataflow'").await,
            cluster,
            relation,
        )
        .await
    }

    /// `what` follows SUBSCRIBE, and must ask for progress.
    pub async fn declare(sql: Sql, what: &str) -> Subscriber {
        let declare = format!("declare c cursor for subscribe {what}");
        all(&sql, &["begin", &declare]).await;
        Subscriber { sql, times: vec![] }
    }

    /// The error with which it ends.
    pub async fn end(&self) -> String {
        refusal(&self.sql, &"fetch all c;".repeat(100)).await
    }

    /// The changes of the next timestamps that have any, each as `count:columns`.
    pub async fn changes(&mut self, times: usize) -> Vec<String> {
        let mut found: Vec<Vec<String>> = vec![];
        loop {
            let row = column(&self.sql, "fetch 1 c").await;
            let [time, progressed, count, columns] = row.splitn(4, '|').collect::<Vec<_>>()[..]
            else {
                panic!("{row:?}");
            };
            let time: u64 = time.parse().expect("a timestamp");
            assert!(self.times.last().is_none_or(|last| *last <= time), "{row}");
            if progressed == "f" {
                if self.times.last() != Some(&time) {
                    self.times.push(time);
                    found.push(vec![]);
                }
                found
                    .last_mut()
                    .expect(&row)
                    .push(format!("{count}:{columns}"));
            } else if found.len() >= times {
                found.iter_mut().for_each(|changes| changes.sort());
                return found.iter().map(|changes| changes.join(" ")).collect();
            }
        }
    }
}

/// The new definition has another column, loses its key, and has a NULL.
#[test]
fn subscribers_of_every_kind_get_the_difference_at_one_timestamp() {
    run(async {
        let node = Node::start();
        let sql = node.sql_after(SETUP).await;
        all(&sql, &["create cluster third (workers 1)"]).await;
        let rows = ["-1:1|10 1:1|NULL 1:2|20", "1:4|40"];
        let cases = [
            ("m", rows),
            ("plain", rows),
            ("there", ["-1:60 1:70", "-1:70 1:110"]),
            ("(select distinct id from m)", ["", "1:4"]),
            (
                "(select count(m.n), count(*), current_user from m join t using (id))",
                [
                    "-1:3|3|clusterd 1:3|4|clusterd",
                    "-1:3|4|clusterd 1:4|5|clusterd",
                ],
            ),
        ];
        let mut subscribers = vec![];
        for cluster in ["quickstart", "other", "third"] {
            for (relation, expected) in cases {
                let mut subscriber = Subscriber::begin(node.sql().await, cluster, relation).await;
                subscriber.changes(1).await;
                subscribers.push((subscriber, expected, (cluster, relation)));
            }
        }
        let new = "select id, nullif(n, 10) as n, 'a' as k from t union all select id, n, 'b' from t where id = 2";
        all(&sql, &[&replace(new), "insert into t values (4, 40)"]).await;
        let mut switches = vec![];
        for (mut subscriber, expected, case) in subscribers {
            let expected: Vec<&str> = expected.into_iter().filter(|of| !of.is_empty()).collect();
            assert_eq!(
                subscriber.changes(expected.len()).await,
                expected,
                "{case:?}"
            );
            switches.extend((expected.len() == 2).then(|| subscriber.times[1]));
        }
        switches.dedup();
        assert_eq!(switches.len(), 1, "{switches:?}");
    });
}

/// A sink that was stopped goes on like the last subscription here.
#[test]
fn a_subscriber_of_the_view_that_is_behind_passes_each_switch() {
    run(async {
        let node = Node::start();
        let setup = "create table a (n int); create table b (n int); insert into a values (1);
            insert into b values (5); create cluster other (workers 1);
            create materialized view m as select 10 / n as n from a";
        let sql = node.sql_after(setup).await;
        let mut view = Subscriber::computed_in(&node, "other", "m").await;
        let mut query = Subscriber::computed_in(&node, "other", "(select -n from m)").await;
        assert_eq!(view.changes(1).await, ["1:10"]);
        assert_eq!(query.changes(1).await, ["1:-10"]);
        let _history = node.sql_after("begin; table a").await;
        let statements = [
            "alter cluster other set (replication factor 0)",
            "insert into a values (2)",
            &replace("table b"),
            // The old definition fails, but only after its time.
            "insert into a values (0)",
            "insert into b values (6)",
            &replace("select n + 1 as n, 'x' as k from b"),
            "insert into b values (8)",
            "alter cluster other set (replication factor 1)",
        ];
        all(&sql, &statements).await;
        let expected = ["1:5", "-1:10", "1:6", "-1:5 1:7", "1:9"];
        assert_eq!(view.changes(5).await, expected);

        let (from, to) = (view.times[0], view.times[5] + 1);
        let again = format!("subscribe m with (snapshot = false) as of {from} up to {to}");
        let rows = sql.rows(&again).await.expect(&again);
        let rows = rows.rows().iter();
        let changes: Vec<_> = rows
            .map(|row| row.iter().flatten().cloned().collect::<Vec<_>>())
            .collect();
        let (last, second) = (view.times[5], view.times[4]);
        assert_eq!(changes.len(), 8, "{changes:?}");
        assert!(changes.contains(&vec![second.to_string(), "-1".into(), "6".into()]));
        assert_eq!(changes[7], [&last.to_string(), "1", "9", "x"]);

        // The definition between the switches is gone.
        let said = refusal(&query.sql, &"fetch all c;".repeat(100)).await;
        assert!(
            said.starts_with("0A000") && said.contains("\"m\""),
            "{said}"
        );
    });
}
