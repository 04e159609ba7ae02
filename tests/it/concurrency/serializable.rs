//! SERIALIZABLE: strict while a majority answers, and stale with a warning on a node without one.

use std::future::poll_fn;
use std::time::{Duration, Instant};

use harness::Target;
use tokio::sync::mpsc;
use tokio_postgres::error::SqlState;
use tokio_postgres::{AsyncMessage, Client, NoTls, SimpleQueryMessage};

use crate::support::mesh::{form, sessions};
use crate::support::node::{all, column, run};

const READ: &str = "select v from t where k = 1";

/// A session that notices warnings.
struct Reader {
    client: Client,
    warnings: mpsc::UnboundedReceiver<SqlState>,
}

impl Reader {
    async fn connect(target: &Target, user: &str, settings: &str) -> Reader {
        let connected = target.config().user(user).connect(NoTls).await;
        let (client, mut connection) = connected.expect("a session");
        let (sender, warnings) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Some(Ok(message)) = poll_fn(|cx| connection.poll_message(cx)).await {
                if let AsyncMessage::Notice(notice) = message {
                    let _ = sender.send(notice.code().clone());
                }
            }
        });
        client.batch_execute(settings).await.expect(settings);
        Reader { client, warnings }
    }

    /// The last value or the error, followed by the codes of the warnings.
    async fn answer(&mut self, sql: &str) -> String {
        let mut answer = match self.client.simple_query(sql).await {
            Ok(messages) => {
                let value = messages.iter().rev().find_map(|message| match message {
                    SimpleQueryMessage::Row(row) => row.get(0),
                    _ => None,
                });
                value.unwrap_or("ok").to_owned()
            }
            Err(error) => harness::sql::sqlstate(&error),
        };
        while let Ok(warning) = self.warnings.try_recv() {
            answer = format!("{answer} {}", warning.code());
        }
        answer
    }
}

#[test]
fn every_way_to_ask_for_serializable_sees_acknowledged_writes() {
    run(async {
        let (mesh, _dir) = form(3).await;
        let each = sessions(&mesh).await;
        let roles = mesh.roles(0, None).await.expect("roles");
        let leader = mesh.place(roles.env_leader).expect("a leader");
        let (writer, behind) = (&each[leader], (leader + 1) % 3);
        let table = "create table t (k int primary key, v int); insert into t values (1, 0)";
        all(writer, &[table]).await;
        mesh.order(behind, "set lane=raft delay_ms=50..50")
            .expect("a delay");
        let ways = [
            "begin isolation level serializable",
            "begin; set transaction isolation level serializable",
            "begin; set transaction_isolation = 'serializable'",
            "begin isolation level serializable; commit and chain",
            "set session characteristics as transaction isolation level serializable",
            "set default_transaction_isolation = 'serializable'",
            "set clusterd.isolation = 'serializable'",
        ];
        for (v, way) in (1..).zip(ways) {
            let mut reader = Reader::connect(&mesh.node(behind).target(), "clusterd", way).await;
            all(writer, &[&format!("update t set v = {v}")]).await;
            assert_eq!(reader.answer(READ).await, v.to_string(), "{way}");
            let shown = reader.answer("show transaction_isolation").await;
            assert_eq!(shown, "serializable", "{way}");
        }
    });
}

#[test]
#[ignore = "slow"]
fn a_node_without_a_majority_reads_its_own_state_and_warns() {
    run(async {
        let (mut mesh, _dir) = form(3).await;
        let each = sessions(&mesh).await;
        let roles = mesh.roles(0, None).await.expect("roles");
        let leader = mesh.place(roles.env_leader).expect("a leader");
        let (writer, alone) = (&each[leader], (leader + 1) % 3);
        let setup = [
            "create table t (k int primary key, v int); insert into t values (1, 1)",
            "create role app login; grant select on t to app",
        ];
        all(writer, &setup).await;
        let target = mesh.node(alone).target();
        let serializable = "set default_transaction_isolation = 'serializable'";
        let forbidden = format!("{serializable}; set clusterd.stale_read_fallback = off");
        let always = "set clusterd.isolation = 'stale serializable'";
        let mut root = Reader::connect(&target, "clusterd", serializable).await;
        let mut app = Reader::connect(&target, "app", serializable).await;
        let mut strict = Reader::connect(&target, "clusterd", &forbidden).await;
        let mut stale = Reader::connect(&target, "clusterd", always).await;
        assert_eq!(root.answer(READ).await, "1");

        for other in (0..3).filter(|place| *place != alone) {
            mesh.cut(alone, other).expect("a cut");
        }
        all(writer, &["update t set v = 2"]).await;
        assert_eq!(stale.answer(READ).await, "1");
        let began = Instant::now();
        assert_eq!(root.answer(READ).await, "1 01000");
        // Two election time-outs of `--election dev`.
        assert!(began.elapsed() > Duration::from_secs(2));

        // Nobody waits for a read point again.
        let rounds = || mesh.metric(alone, "clusterd_read_point_batch_size_count");
        let before = rounds().expect("a metric");
        assert_eq!(app.answer(READ).await, "1 01000");
        let block = format!("begin; {READ}; {READ}; commit");
        assert_eq!(root.answer(&block).await, "1 01000");
        assert_eq!(root.answer("set role app").await, "ok 01000");
        // A round that began earlier may have had a successor, with statements that were waiting.
        assert!(rounds().expect("a metric") <= before + 1.0);
        let join = "select count(*) from t a join t b on a.v = b.v";
        assert_eq!(root.answer(join).await, "1 01000");
        let prepared = app.client.query_one(READ, &[]).await;
        assert_eq!(prepared.expect("a row").get::<_, i32>(0), 1);
        assert_eq!(strict.answer(READ).await, "57P03");
        let mut new = Reader::connect(&target, "app", serializable).await;
        assert_eq!(new.answer(READ).await, "1 01000");

        mesh.heal().expect("no faults");
        let back = each[alone].wait_for(READ, Duration::from_secs(60), |_| true);
        back.await.expect("a strict read");
        assert_eq!(root.answer(READ).await, "2");
        assert_eq!(column(&each[alone], READ).await, "2");
    });
}
