//! Opens the directory in which dataflows keep their state and their checkpoints.

use anyhow::{Context, Result};
use bootstrap::DataDir;
use config::Config;
use node::replica::view_space::{ViewConfig, ViewSpace};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;
use storage::{PartFiles, ViewFiles};

/// Enough to notice a library that rounds one result in a thousand differently.
const MATH_SAMPLES: u32 = 4096;

pub(super) fn open(config: &Config, data_dir: &DataDir, tables: &PartFiles) -> Result<ViewSpace> {
    let [memory_bytes, disk_bytes] = config.view_bytes()?;
    let files = ViewFiles::open(tables, data_dir.views(), disk_bytes)
        .context("cannot open the directory of views")?;
    let identity = data_dir.identity();
    let math = math_fingerprint();
    let origin = format!(
        "environment {}, generation {}.{}, node {}, math library {math:016x}, clusterd {}",
        identity.environment,
        identity.generation,
        identity.recovery,
        identity.node,
        env!("CARGO_PKG_VERSION"),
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

/// A retraction must reproduce the bytes that were stored. The results of the system's math library may
/// differ between its versions, and between processors.
fn math_fingerprint() -> u64 {
    let mut hasher = DefaultHasher::new();
    let functions = [
        f64::exp,
        f64::ln,
        f64::log10,
        f64::cbrt,
        f64::sin,
        f64::cos,
        f64::tan,
        f64::asin,
        f64::acos,
        f64::atan,
        f64::sinh,
        f64::cosh,
        f64::tanh,
        |x: f64| x.powf(x),
    ];
    for sample in 1..=MATH_SAMPLES {
        let argument = std::hint::black_box(f64::from(sample) / 1000.0);
        functions
            .map(|function| function(argument).to_bits())
            .hash(&mut hasher);
    }
    hasher.finish()
}
