//! The same deliveries with PostgreSQL: a trigger notifies one listener, and a pool repeats the
//! query of each user in the team. There are no sockets and no policies, and no result is compared
//! with the last.

use std::sync::Arc;

use anyhow::{Context, Result};
use harness::Target;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_postgres::{AsyncMessage, NoTls};

use super::board::{self, Deliveries, TEAM_USERS};
use crate::measure::must;

const POOL: usize = 8;
const TRIGGER: &str = "create function changed() returns trigger language plpgsql as
        $$ begin perform pg_notify('cards', new.team || ' ' || new.title); return null; end $$;
    create trigger changed after update on cards for each row execute function changed();
    analyze";
const CARDS: &str =
    "select id, title from cards where team in (select team from members where usr = $1)";

/// The result of [`board::load`] for each rate.
pub async fn measure(target: &Target, users: usize, rates: &[usize]) -> Result<Vec<(f64, f64)>> {
    let (sql, deliveries, mut tasks) = (
        target.connect().await?,
        Arc::new(Deliveries::default()),
        JoinSet::<Result<()>>::new(),
    );
    board::create_tables(&sql, users).await?;
    must(&sql, TRIGGER).await?;
    let mut queues = vec![];
    for _ in 0..POOL {
        let ((queue, mut requests), sql, deliveries) = (
            mpsc::unbounded_channel::<(i32, String)>(),
            target.connect().await?,
            Arc::clone(&deliveries),
        );
        let query = sql.client().prepare(CARDS).await?;
        queues.push(queue);
        tasks.spawn(async move {
            while let Some((user, title)) = requests.recv().await {
                sql.client().query(&query, &[&user]).await?;
                deliveries.note(&title);
            }
            Ok(())
        });
    }
    let (listener, mut connection) = target.config().connect(NoTls).await?;
    tasks.spawn(async move {
        let mut queues = queues.iter().cycle();
        while let Some(message) =
            std::future::poll_fn(|context| connection.poll_message(context)).await
        {
            let AsyncMessage::Notification(notification) = message? else {
                continue;
            };
            let (team, title) = notification
                .payload()
                .split_once(' ')
                .context("a payload")?;
            for (user, queue) in (team.parse()?..users as i32)
                .step_by(users / TEAM_USERS)
                .zip(&mut queues)
            {
                queue.send((user, title.to_owned()))?;
            }
        }
        Ok(())
    });
    listener.batch_execute("listen cards").await?;
    let mut figures = vec![];
    for rate in rates {
        figures.push(board::load(&sql, &deliveries, users, *rate).await?);
    }
    Ok(figures)
}
