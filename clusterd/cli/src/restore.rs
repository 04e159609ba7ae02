//! `clusterd restore`: creates the data directory of a new environment from a backup.
//!
//! The new environment has its own id and certificate authority, so its nodes and those of the old
//! environment refuse each other. The directory is created only after the whole backup has been
//! read and checked, and its identity is written only when everything else is durable: after an
//! interrupted restore, no node can start from the directory.

use anyhow::{Context, Result, bail};
use bootstrap::{KeyRing, RestoredDir, SECRETS_KEY};
use catalog::Catalog;
use catalog::external::Sealed;
use clap::Args;
use host::Host;
use mesh::seal::SecretsKey;
use node::backup::format::{self, Header};
use node::backup::{size_text, time_text};
use node::fatal::fatal_hook;
use raft::{ENV_GROUP, Member, Wal, WalConfig};
use repr::GlobalId;
use state::State;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The output of `clusterd backup`; - for standard input.
    pub file: PathBuf,
    /// Data directory of the first node, which must be empty or missing.
    #[arg(long, env = "CLUSTERD_DATA_DIR", default_value = "./clusterd-data")]
    pub data_dir: PathBuf,
    /// A copy of secrets.key from a node of the old environment. A backup with secrets needs it.
    #[arg(long)]
    pub secrets_key: Option<PathBuf>,
    /// Restore secrets without their values, because the key is lost. ALTER SECRET gives them new
    /// ones.
    #[arg(long, conflicts_with = "secrets_key")]
    pub without_secrets: bool,
}

pub fn run(args: &RestoreArgs) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("starting the runtime")?;
    runtime.block_on(restore(args))
}

async fn restore(args: &RestoreArgs) -> Result<()> {
    let RestoreArgs { file, data_dir, .. } = args;
    let host = Host::real();
    // Check this before the long read.
    RestoredDir::check(&host, data_dir)?;
    let (header, backup) = read(file).with_context(|| file.display().to_string())?;
    let secrets = reseal_secrets(&host, &backup, args)?;
    let mut dir = RestoredDir::claim(&host, data_dir)?;
    let environment = dir.environment();
    let generation = dir.generation().number;
    let mut state = backup.for_new_environment(environment.0, generation, host.clock.wall_us());
    let made = async {
        if let Some(Secrets { key, values }) = secrets {
            state.restore_secrets(key.hash(), values);
            KeyRing::open(&host, data_dir)?.add(BTreeMap::from([(1, key)]))?;
        }
        found(&host, &dir, &state).await?;
        anyhow::Ok(dir.settle(&host)?)
    };
    if let Err(error) = made.await {
        dir.abandon();
        return Err(error);
    }
    print!("{}", summary(&header, &state));
    for name in confined(backup.catalog()) {
        println!(
            "The PLACEMENT of cluster \"{name}\" named nodes of the old environment: it may now run on any node."
        );
    }
    for cluster in state.catalog().clusters.values() {
        if let Some(processes) = state.catalog().processes.get(&cluster.id) {
            println!(
                "Cluster \"{}\" waits until there are {processes} nodes, or until it has fewer PROCESSES.",
                cluster.name
            );
        }
    }
    println!("To start it: clusterd --data-dir {}", data_dir.display());
    Ok(())
}

/// The values of all secrets, encrypted with the first key of the new environment.
struct Secrets {
    key: SecretsKey,
    values: Vec<(GlobalId, Sealed)>,
}

/// `None` if the backup has no secrets.
fn reseal_secrets(host: &Host, backup: &State, args: &RestoreArgs) -> Result<Option<Secrets>> {
    let old_keys = args.secrets_key.as_ref();
    let old_keys = old_keys
        .map(|path| bootstrap::read_keys(host, path))
        .transpose()?;
    let key = SecretsKey::random(&*host.rng);
    let mut values = vec![];
    for secret in backup.catalog().externals.iter() {
        let (Some(old), name) = (secret.as_secret(), &secret.name) else {
            continue;
        };
        let new = match &old_keys {
            _ if args.without_secrets || old.key == Sealed::LOST => Sealed {
                key: Sealed::LOST,
                bytes: vec![],
            },
            None => bail!(
                "the backup has secrets, but not their key: give --secrets-key with a copy of {SECRETS_KEY} from a node of the old environment, or --without-secrets"
            ),
            Some(keys) => {
                let purpose = secret.purpose();
                let plain = keys
                    .get(&old.key)
                    .and_then(|key| key.open(&purpose, &old.bytes).ok());
                let plain = plain.with_context(|| {
                    format!("--secrets-key does not decrypt the secret {name:?}: the file is from another environment, or older than the backup")
                })?;
                let bytes = key.seal(&*host.rng, &purpose, &plain)?;
                Sealed { key: 1, bytes }
            }
        };
        values.push((secret.id, new));
    }
    Ok((!values.is_empty()).then_some(Secrets { key, values }))
}

fn read(file: &Path) -> Result<(Header, State)> {
    let read = if file == Path::new("-") {
        format::read(io::stdin().lock())
    } else {
        format::read(File::open(file)?)
    };
    Ok(read?)
}

/// Writes ENV's log and snapshot.
async fn found(host: &Host, dir: &RestoredDir, state: &State) -> Result<()> {
    let wal = Wal::open(host, WalConfig::new(dir.wal()), fatal_hook())?;
    let node = (dir.node().0, Member::default());
    let snapshots = dir.snapshots().join("env");
    let index = state.applied();
    let content = &mut |out: &mut dyn Write| state.write_snapshot(out).map_err(io::Error::other);
    let founded =
        raft::found_with_state(host, &wal, ENV_GROUP, node, &snapshots, index, content).await;
    wal.close();
    Ok(founded?)
}

fn summary(header: &Header, state: &State) -> String {
    let lines = [
        ("new environment", format!("{:032x}", state.environment())),
        ("with the data of", header.environment.clone()),
        ("as of", time_text(header.timestamp)),
        ("time continues at", time_text(state.last_ts())),
        ("tables", state.shards().count().to_string()),
        ("rows in them", size_text(state.stored_bytes())),
        (
            "views to build",
            state.catalog().items.maintained().count().to_string(),
        ),
    ];
    let lines = lines.map(|(label, value)| format!("{label:<18}{value}\n"));
    lines.concat()
}

/// The CLUSTERs that were restricted to certain nodes.
fn confined(catalog: &Catalog) -> impl Iterator<Item = &str> {
    let clusters = catalog.allowed_nodes.keys();
    clusters.filter_map(|id| Some(catalog.clusters.get(id)?.name.as_str()))
}
