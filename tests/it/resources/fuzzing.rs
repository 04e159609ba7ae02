//! Damaged statements and COPY data get an answer or an error, and the node stays within its
//! memory. The parsers that run without a node are fuzzed in their crates.

use std::time::Duration;

use bytes::Bytes;
use futures::SinkExt;
use fuzz::{Mutator, Unit};
use harness::sql::error_text;
use harness::{Sql, sqlstate};

use crate::resources::exhaustion::{check_peak, small_node};
use crate::resources::nesting::{Construct, node_for_constructs, state_within};
use crate::support::node::run_within;

fn time_limit() -> Duration {
    Duration::from_secs(fuzz::scaled(240) as u64)
}

#[test]
#[ignore = "slow"]
fn damaged_statements() {
    run_within(time_limit(), async {
        let (node, sql) = node_for_constructs().await;
        let samples = Construct::all().map(|construct| construct.text(2));
        let mut mutator = Mutator::new(Unit::Token, samples);
        let mut answered = 0;
        for _ in 0..fuzz::scaled(1000) {
            let input = mutator.input();
            let text = String::from_utf8_lossy(&input).replace('\0', "");
            let state = state_within(&sql, Duration::from_millis(200), &text).await;
            assert_ne!(state, "XX000", "{}", mutator.describe(&input));
            answered += usize::from(state == "00000");
            check_peak(&node, &mutator.describe(&input));
        }
        assert!(answered > 0);
    });
}

async fn copy_in(sql: &Sql, options: &str, data: &[u8]) -> Result<u64, tokio_postgres::Error> {
    let statement = format!("copy c from stdin ({options})");
    let mut sink = std::pin::pin!(sql.client().copy_in(&statement).await?);
    // A piece may end anywhere.
    for piece in data.chunks(data.len() / 3 + 1) {
        sink.send(Bytes::copy_from_slice(piece)).await?;
    }
    sink.finish().await
}

async fn copy_out(sql: &Sql, options: &str) -> Vec<u8> {
    let statement = format!("copy c to stdout ({options})");
    let stream = sql.client().copy_out(&statement).await.expect(options);
    let pieces: Result<Vec<Bytes>, _> = futures::TryStreamExt::try_collect(stream).await;
    pieces.expect(options).concat()
}

#[test]
#[ignore = "slow"]
fn damaged_copy_data() {
    run_within(time_limit(), async {
        let node = small_node();
        let sql = node
            .sql_after(
                r#"create table c (k int, s text, n numeric, r int[], j jsonb, d timestamptz, y bytea);
                insert into c values
                    (1, e'a "b",\t\\ é\n', -1.5, '{{1,2},{3,null}}', '{"a": [1]}', '2020-01-02 03:04Z', '\x00ff'),
                    (2, '', null, '{}', 'null', 'infinity', null)"#,
            )
            .await;
        for (options, unit) in [
            ("format text", Unit::Token),
            ("format csv, header", Unit::Token),
            ("format json", Unit::Token),
            ("format binary", Unit::Byte),
        ] {
            let sample = copy_out(&sql, options).await;
            let mut mutator = Mutator::new(unit, [sample.clone()]);
            let inputs = (0..fuzz::scaled(300)).map(|_| None);
            for valid in [Some(sample)].into_iter().chain(inputs) {
                let input = valid.clone().unwrap_or_else(|| mutator.input());
                sql.run("begin").await.expect("a session");
                let copied = copy_in(&sql, options, &input).await;
                let state = match copied {
                    Ok(_) => "00000".to_owned(),
                    // PostgreSQL, too, has no SQLSTATE for it.
                    Err(error) if error_text(&error).contains("jsonb version number") => {
                        "a wrong version".to_owned()
                    }
                    Err(error) => sqlstate(&error),
                };
                let what = format!("{options}, {}", mutator.describe(&input));
                assert!(
                    state != "XX000" && (valid.is_none() || state == "00000"),
                    "{state}: {what}"
                );
                assert_eq!(sql.state("rollback").await, "00000", "{what}");
                check_peak(&node, &what);
            }
        }
    });
}
