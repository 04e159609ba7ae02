//! Subscriptions of the page.

use crate::job::JobContext;
use crate::protocol::{KeyedChange, Reply, RequestId};
use crate::results::{is_long, shorten};
use std::hash::Hash;
use web::feed::{Change, Event, Feed};
use xxhash_rust::xxh3::Xxh3;

pub async fn subscribe(job: JobContext, id: RequestId, sql: String) {
    let opened = async { Feed::open(job.attach(job.client.session().await?), &sql, None).await };
    match opened.await {
        Ok(feed) => {
            feed.ending_on_drop()
                .run(&job.outbox, |event| reply(event).to(id))
                .await
        }
        Err(error) => job.send(Reply::error(error).to(id)).await,
    }
}

fn reply(event: Event) -> Reply {
    match event {
        Event::Start {
            columns,
            resumed: _,
        } => Reply::Start { columns },
        Event::Changes(changes) => Reply::Changes {
            changes: changes.into_iter().map(shortened).collect(),
        },
        Event::Progress(time) => Reply::Progress {
            timestamp: time.to_string(),
        },
        Event::End => Reply::End,
        Event::Failure(error) => Reply::error(error),
    }
}

fn shortened(mut change: Change) -> KeyedChange {
    let key = change
        .row
        .iter()
        .flatten()
        .any(|value| is_long(value))
        .then(|| {
            let mut hasher = Xxh3::new();
            change.row.hash(&mut hasher);
            format!("{:x}", hasher.digest128())
        });
    shorten(change.row.iter_mut().flatten());
    KeyedChange { change, key }
}
