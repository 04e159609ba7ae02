//! Opens the directory in which dataflows keep their state and their checkpoints.

use anyhow::{Context, Result};
use bootstrap::DataDir;
use config::Config;
use node::replica::view_space::{ViewConfig, ViewSpace};
use std::time::Duration;
use storage::{PartFiles, ViewFiles};

pub(super) fn open(config: &Config, data_dir: &DataDir, tables: &PartFiles) -> Result<ViewSpace> {
    let [memory_bytes, disk_bytes] = config.view_bytes()?;
    let identity = data_dir.identity();
    let files = ViewFiles::open(
        tables,
        data_dir.views(),
        repr::NodeId(identity.node),
        disk_bytes,
    )
    .context("cannot open the directory of views")?;
    let origin = format!(
        "environment {}, generation {}.{}",
        identity.environment, identity.generation, identity.recovery,
    );
    let checkpoint_interval = Duration::from_secs(config.checkpoint_seconds.into());
    Ok(ViewSpace::new(
        files,
        ViewConfig {
            memory_bytes,
            checkpoint_interval,
            origin,
        },
    ))
}
