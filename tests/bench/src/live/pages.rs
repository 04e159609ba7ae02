//! The sockets of the users. Each keeps its results, and resumes on another node if its own fails.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use harness::jwt;
use harness::live::{LiveClient, LiveError};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::board::Deliveries;

const CONNECTING_MAX: usize = 64;
const RETRY_AFTER: Duration = Duration::from_secs(1);
const RETRIES_MAX: usize = 60;

pub struct Pages {
    tasks: JoinSet<()>,
    completed: mpsc::UnboundedReceiver<Result<usize, LiveError>>,
}

fn auth(user: usize) -> Value {
    json!({ "token": jwt::token(user) })
}

/// Sockets without subscriptions.
pub async fn connect(at: SocketAddr, users: Range<usize>) -> Result<Vec<LiveClient>> {
    Ok(stream::iter(users)
        .map(|user| LiveClient::connect(at, auth(user)))
        .buffered(CONNECTING_MAX)
        .try_collect()
        .await?)
}

impl Pages {
    /// Subscribes on the sockets of the users from 0 on, all at once, and waits for their first
    /// rows.
    pub async fn open(
        sockets: Vec<LiveClient>,
        queries: &'static [&str],
        deliveries: &Arc<Deliveries>,
        other_nodes: &[SocketAddr],
    ) -> Result<Pages> {
        let (sender, completed) = mpsc::unbounded_channel();
        let mut pages = Pages {
            tasks: JoinSet::new(),
            completed,
        };
        for (user, mut socket) in sockets.into_iter().enumerate() {
            let (deliveries, sender, other) = (
                Arc::clone(deliveries),
                sender.clone(),
                other_nodes.get(user % other_nodes.len().max(1)).copied(),
            );
            pages.tasks.spawn(async move {
                let mut outcome = socket
                    .subscribe(&Vec::from_iter(
                        queries.iter().map(|query| (*query, json!([]))),
                    ))
                    .await;
                for retry in 0..RETRIES_MAX {
                    if outcome.is_ok() {
                        outcome = follow(&mut socket, &deliveries, |resumed| {
                            drop(sender.send(Ok(resumed)))
                        })
                        .await;
                    }
                    let Some(other) = other else { break };
                    if retry > 0 {
                        tokio::time::sleep(RETRY_AFTER).await;
                    }
                    outcome = socket.reconnect(other, auth(user)).await;
                }
                drop(sender.send(outcome.map(|()| 0)));
            });
        }
        pages.complete().await?;
        Ok(pages)
    }

    /// Waits until all pages have started their subscriptions. Returns how many of these have
    /// resumed.
    pub async fn complete(&mut self) -> Result<usize> {
        let mut resumed = 0;
        for _ in 0..self.tasks.len() {
            resumed += self
                .completed
                .recv()
                .await
                .context("the pages have ended")??;
        }
        Ok(resumed)
    }

    /// Fails if a page has ended or started again.
    pub async fn close(mut self) -> Result<()> {
        let event = self.completed.try_recv();
        ensure!(event.is_err(), "a page was interrupted: {event:?}");
        self.tasks.shutdown().await;
        Ok(())
    }
}

async fn follow(
    socket: &mut LiveClient,
    deliveries: &Deliveries,
    completed: impl Fn(usize),
) -> Result<(), LiveError> {
    loop {
        let progress = socket.progress().await?;
        if progress.starts.is_empty() {
            let added = progress.changes.iter().filter(|change| change.diff > 0);
            added
                .flat_map(|change| change.row.iter().flatten())
                .for_each(|value| deliveries.note(value));
        } else {
            completed(
                progress
                    .starts
                    .iter()
                    .filter(|is_resumed| **is_resumed)
                    .count(),
            );
        }
    }
}
