//! A connection that keeps the notices of its server, which [`harness::Sql`] discards.

use std::sync::mpsc;

use anyhow::{Context, Result};
use harness::Target;
use tokio::task::JoinHandle;
use tokio_postgres::{AsyncMessage, Client, NoTls};

pub struct NoticeClient {
    client: Client,
    driver: JoinHandle<()>,
    notices: mpsc::Receiver<String>,
}

impl NoticeClient {
    pub async fn connect(target: &Target) -> Result<NoticeClient> {
        let connected = target.config().connect(NoTls).await;
        let (client, mut connection) = connected.context("connecting")?;
        let (sender, notices) = mpsc::channel();
        let driver = tokio::spawn(async move {
            while let Some(Ok(message)) =
                std::future::poll_fn(|cx| connection.poll_message(cx)).await
            {
                if let AsyncMessage::Notice(notice) = message {
                    let _ = sender.send(notice.message().to_owned());
                }
            }
        });
        Ok(NoticeClient {
            client,
            driver,
            notices,
        })
    }

    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns the messages of the notices that have arrived since the last call.
    pub fn take_notices(&self) -> Vec<String> {
        self.notices.try_iter().collect()
    }
}

impl Drop for NoticeClient {
    fn drop(&mut self) {
        self.driver.abort();
    }
}
