//! A subject that keeps all state of its views on disk, and is killed after each batch of changes.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::{Launch, Server, Sql};
use tempfile::TempDir;

const WITHIN: Duration = Duration::from_secs(120);

pub struct RestartedServer {
    server: Server,
    views: usize,
    _dir: TempDir,
}

impl RestartedServer {
    pub fn start(binary: &Path, views: usize) -> Result<RestartedServer> {
        let dir = tempfile::tempdir()?;
        let launch = Launch::new(binary, dir.path().join("data"));
        let server = launch
            .args(&["--view-memory-bytes", "0", "--checkpoint-seconds", "1"])
            .start()?;
        Ok(RestartedServer {
            server,
            views,
            _dir: dir,
        })
    }

    pub async fn connect(&self) -> Result<Sql> {
        Ok(self.server.target().connect().await?)
    }

    /// Fails unless all views resume. Returns a new session.
    pub async fn restart(&mut self) -> Result<Sql> {
        self.wait_for_all("checkpoint_age_seconds is not null")
            .await?;
        self.server.kill9();
        self.server.restart()?;
        self.wait_for_all("resumed").await
    }

    async fn wait_for_all(&self, condition: &str) -> Result<Sql> {
        let (sql, began) = (self.connect().await?, Instant::now());
        let query = format!("select count(*) from mz_internal.mz_view_storage where {condition}");
        while sql.one(&query).await? != self.views.to_string() {
            ensure!(
                began.elapsed() < WITHIN,
                "not true of all views: {condition}\n{}",
                self.server.output_end()
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(sql)
    }
}
