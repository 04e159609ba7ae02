//! `clusterd restore`: creates the data directory of a new environment from a backup.
//!
//! The new environment has its own id and certificate authority, so its nodes and those of the old
//! environment refuse each other. The directory is created only after the state has been
//! read and checked, and its identity is written only when everything else is durable: after an
//! interrupted restore, no node can start from the directory.

use crate::blocking::Waiter;
use crate::repository::{Repository, S3Args, as_url};
use anyhow::{Context, Result, bail, ensure};
use bootstrap::{KeyRing, RestoredDir, SECRETS_KEY};
use catalog::Catalog;
use catalog::external::Sealed;
use clap::Args;
use host::Host;
use mesh::seal::SecretsKey;
use node::backup::format::{Header, Reader};
use node::backup::{size_text, time_text};
use node::fatal::fatal_hook;
use raft::{ENV_GROUP, Member, Wal, WalConfig};
use repr::GlobalId;
use state::State;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use storage::{IncomingCopy, PartFiles, StorageConfig};

/// Maximum number of bad parts that `--verify` reports. If S3 does not answer, each costs a
/// timeout.
const FAILURES_MAX: usize = 10;

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The output of `clusterd backup`: a file, - for standard input, a directory or
    /// `s3://bucket/prefix`.
    pub file: PathBuf,
    /// The name of a backup in the repository. Without it, the newest.
    #[arg(long)]
    pub backup: Option<String>,
    /// Only read and check the whole backup. Writes nothing.
    #[arg(long)]
    pub verify: bool,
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
    /// Let no sink write before ALTER SINK ... RESUME. Use it if the old environment still runs.
    #[arg(long)]
    pub pause_sinks: bool,
    #[command(flatten)]
    pub s3: S3Args,
}

pub fn run(args: &RestoreArgs) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("starting the runtime")?;
    let _context = runtime.enter();
    let (file, host) = (&args.file, Host::real());
    if !args.verify {
        // Check this before the long read.
        RestoredDir::check(&host, &args.data_dir)?;
    }
    let run = || {
        let is_repository = as_url(file).is_some() || file.is_dir();
        let repository = is_repository
            .then(|| Repository::open(file, &args.s3, &Waiter::default()))
            .transpose()?;
        let source = Source::open(args, repository.as_ref())?;
        if args.verify {
            source.verify()
        } else {
            restore(host, args, source)
        }
    };
    run().with_context(|| file.display().to_string())
}

/// A backup file, and the repository with the parts that it omits.
struct Source<'a> {
    reader: Reader<Box<dyn Read + 'a>>,
    repository: Option<&'a Repository>,
}

impl<'a> Source<'a> {
    fn open(args: &RestoreArgs, repository: Option<&'a Repository>) -> Result<Source<'a>> {
        let file = match repository {
            Some(repository) => repository.open_backup(args.backup.as_deref())?,
            None if args.backup.is_some() => bail!("--backup needs a repository"),
            None if args.file == Path::new("-") => Box::new(io::stdin().lock()),
            None => Box::new(File::open(&args.file)?),
        };
        Ok(Source {
            reader: Reader::open(file)?,
            repository,
        })
    }

    fn verify(mut self) -> Result<()> {
        let (header, parts) = (
            self.reader.header().clone(),
            self.reader.state()?.parts().len(),
        );
        while self.reader.next_part()?.is_some() {}
        if let Some(repository) = self.repository {
            let mut failures = 0;
            for part in self.reader.unread_parts() {
                if let Err(error) = repository.read_part(&part, |_| Ok(())) {
                    eprintln!("{}", crate::in_full(&error));
                    failures += 1;
                    ensure!(
                        failures < FAILURES_MAX,
                        "gave up after {failures} bad parts"
                    );
                }
            }
            ensure!(
                failures == 0,
                "{failures} of {parts} parts cannot be restored"
            );
        } else {
            self.reader.finish()?;
        }
        let time = time_text(header.timestamp);
        println!(
            "environment {} as of {time}: the state and {parts} parts are intact",
            header.environment
        );
        Ok(())
    }

    /// Reads what follows the backup's `state`.
    fn copy_parts(mut self, host: &Host, state: &State, dir: PathBuf) -> Result<()> {
        let files = PartFiles::open(host, dir, StorageConfig::for_memory(0))?;
        let create = |id: parts::PartId| IncomingCopy::new(&files, &state.parts()[&id].part);
        while let Some(part) = self.reader.next_part()? {
            let mut copy = create(part.id)?;
            while let Some(piece) = self.reader.next_piece()? {
                copy.append(&piece)?;
            }
            copy.finish()?;
        }
        let Some(repository) = self.repository else {
            return Ok(self.reader.finish()?);
        };
        for part in self.reader.unread_parts() {
            let mut copy = create(part.id)?;
            repository.read_part(&part, |piece| Ok(copy.append(piece)?))?;
            copy.finish()?;
        }
        Ok(())
    }
}

fn restore(host: Host, args: &RestoreArgs, mut source: Source<'_>) -> Result<()> {
    let data_dir = &args.data_dir;
    let (header, backup) = (source.reader.header().clone(), source.reader.state()?);
    let secrets = reseal_secrets(&host, &backup, args)?;
    let mut dir = RestoredDir::claim(&host, data_dir)?;
    let environment = dir.environment();
    let generation = dir.generation().number;
    let mut state = backup.for_new_environment(environment.0, generation, host.clock.wall_us());
    if args.pause_sinks {
        state.pause_sinks();
    }
    let make = || {
        source.copy_parts(&host, &backup, dir.parts())?;
        if let Some(Secrets { key, values }) = secrets {
            state.restore_secrets(key.hash(), values);
            KeyRing::open(&host, data_dir)?.add(BTreeMap::from([(1, key)]))?;
        }
        Waiter::default().wait(found(&host, &dir, &state))??;
        anyhow::Ok(dir.settle(&host)?)
    };
    if let Err(error) = make() {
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
        if state.catalog().pool_size(cluster.id).is_some() {
            println!(
                "Cluster \"{}\" waits for an --orchestrator, or until its SIZE is set again without one.",
                cluster.name
            );
        } else if let processes @ 2.. = cluster.processes {
            println!(
                "Cluster \"{}\" waits until there are {processes} nodes, or until it has fewer PROCESSES.",
                cluster.name
            );
        }
    }
    print_sinks(&state);
    println!("To start it: clusterd --data-dir {}", data_dir.display());
    Ok(())
}

/// Says what each sink will do, since its target may still belong to the old environment.
fn print_sinks(state: &State) {
    for item in state.catalog().items.sources() {
        let Some(sink) = item.sink() else { continue };
        let action = if sink.is_mirror() {
            "takes its table in PostgreSQL over"
        } else if sink.as_of < state.last_ts() {
            "goes on from its position in the backup"
        } else if sink.options.has_snapshot {
            "sends all rows again"
        } else {
            "sends only new changes"
        };
        let time = if sink.options.is_paused {
            "after ALTER SINK ... RESUME"
        } else {
            "when the node starts"
        };
        println!("Sink \"{}\" {action} {time}.", item.name);
    }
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
    let clusters = catalog.clusters.values();
    let confined = clusters.filter(|cluster| !cluster.allowed_nodes.is_empty());
    confined.map(|cluster| cluster.name.as_str())
}
