//! `clusterd recover`: continues with a single node after the majority of ENV's voters is
//! permanently lost.
//!
//! This is a last resort: everything that the lost nodes acknowledged and this one never received
//! is lost. `plan` shows the available data. `apply` makes this node the only member of ENV, in a
//! new generation, so that lost nodes are refused if they come back. At its next start it removes
//! them from the environment; CLUSTERs are placed again after a while.

use crate::args::{RecoverArgs, RecoverCommand};
use anyhow::{Context, Result, bail};
use bootstrap::Member;
use host::Host;
use node::env::Machine;
use node::fatal::fatal_hook;
use node::named::qualified_table;
use raft::{ENV_GROUP, SurvivingLog, Wal, WalConfig};
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::{PartFiles, StorageConfig};

pub fn run(command: RecoverCommand) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("starting the runtime")?;
    runtime.block_on(async {
        match command {
            RecoverCommand::Plan(args) => plan(&args),
            RecoverCommand::Apply(args) => apply(&args).await,
        }
    })
}

struct Opened {
    host: Host,
    member: Member,
    wal: Arc<Wal>,
    remains: SurvivingLog,
}

/// Opens the data directory of an existing node.
fn open(args: &RecoverArgs) -> Result<Opened> {
    let host = Host::real();
    let exists = host.disk.exists(&args.data_dir.join("identity.toml"));
    if !exists.context("looking for identity.toml")? {
        bail!(
            "{} is not the data directory of a node",
            args.data_dir.display()
        );
    }
    let member = Member::open(&host, &args.data_dir, "")?;
    let config = WalConfig {
        expected: true,
        ..WalConfig::new(member.data_dir.wal())
    };
    let wal = Wal::open(&host, config, fatal_hook())?;
    let remains = raft::remains(&wal, ENV_GROUP).context("reading the log")?;
    Ok(Opened {
        host,
        member,
        wal,
        remains,
    })
}

/// Prints the tables of which this node lacks an intact part, and returns whether there are any.
///
/// Files count, not the holders in the state: a starting node registers the files that were copied
/// into its directory. Fails for a pool node.
fn report_missing_parts(opened: &Opened) -> Result<bool> {
    let Opened {
        host, member, wal, ..
    } = opened;
    let dir = member.data_dir.parts();
    let files = PartFiles::open(host, dir.clone(), StorageConfig::for_memory(0))?;
    let (mut machine, state, storage) = Machine::new(&files, host);
    let merge = node::env::merge(state, storage.clone(), host.clone());
    drop(host.spawn.spawn("merge", Box::pin(merge)));
    let snapshots = member.data_dir.snapshots().join("env");
    raft::replay(host, wal, ENV_GROUP, &snapshots, &mut machine).context("replaying the log")?;
    if storage
        .view()
        .members()
        .is_pool_node(member.data_dir.identity().node_id())
    {
        bail!("this is a pool node, which cannot vote: recover a core node, or restore a backup");
    }
    // Without history and temporary tables.
    let state = storage.view().for_backup();
    let mut tables = BTreeMap::<String, (usize, usize)>::new();
    for listed in state.parts().values() {
        let (missing, all) = tables
            .entry(qualified_table(state.catalog(), listed.shard))
            .or_default();
        *missing += usize::from(files.verify(&listed.part).is_err());
        *all += 1;
    }
    tables.retain(|_, (missing, _)| *missing > 0);
    if tables.is_empty() {
        return Ok(false);
    }
    for (table, (missing, all)) in tables {
        println!("missing parts   {table}: {missing} of {all}");
    }
    for id in files.damaged() {
        println!("damaged file    {id}");
    }
    println!();
    println!(
        "Before you continue with this node, copy the files that it lacks to {} from the same directory of all other remaining nodes, or from a backup repository. \
         Tables that still lack parts can only be truncated or dropped, and apply needs --allow-missing-parts.",
        dir.display()
    );
    Ok(true)
}

fn plan(args: &RecoverArgs) -> Result<()> {
    let opened = open(args)?;
    let identity = opened.member.data_dir.identity();
    let SurvivingLog {
        term,
        last,
        committed,
        voters,
    } = &opened.remains;
    println!("data directory  {}", args.data_dir.display());
    println!("environment     {}", identity.environment);
    println!("generation      {}", identity.generation());
    println!("node            {}", identity.node);
    println!("highest term    {term}");
    match last {
        Some(last) => println!("last entry      term {}, index {}", last.term, last.index),
        None => println!("last entry      none: this node has no data of the environment"),
    }
    if let Some(committed) = committed {
        println!("known committed index {}", committed.index);
    }
    if !voters.is_empty() {
        let voters: Vec<String> = voters.iter().map(u64::to_string).collect();
        println!("voters          {}", voters.join(", "));
    }
    report_missing_parts(&opened)?;
    println!();
    println!(
        "Of the remaining nodes, continue with the one whose last entry has the highest term, then the highest index."
    );
    println!(
        "Lost: everything that the other nodes acknowledged after that entry. Kept: everything up to that entry, including writes that were not acknowledged."
    );
    println!(
        "Apply this to only one node: two recovered nodes are two separate environments, which refuse each other."
    );
    println!(
        "The other nodes are refused afterwards: empty their data directories and let them join as new nodes."
    );
    println!(
        "To continue: clusterd recover apply --data-dir {} --confirm {}",
        args.data_dir.display(),
        identity.environment
    );
    opened.wal.close();
    Ok(())
}

async fn apply(args: &RecoverArgs) -> Result<()> {
    let mut opened = open(args)?;
    let identity = opened.member.data_dir.identity().clone();
    if args.confirm.as_deref() != Some(&identity.environment) {
        bail!(
            "this cannot be undone: give --confirm {} if a majority of the environment's voters is permanently lost",
            identity.environment
        );
    }
    if report_missing_parts(&opened)? && !args.allow_missing_parts {
        bail!(
            "this node lacks parts of tables, and nothing was changed: copy them here, or give --allow-missing-parts"
        );
    }
    let own = opened.member.peers.nodes.get(&identity.node_id());
    let addr = own.map(|peer| peer.address.clone()).unwrap_or_default();
    // Recorded first. After a crash in between, applying again repeats both steps, which does no
    // harm.
    opened.member.data_dir.mark_recovered(&opened.host)?;
    let member = raft::Member { addr };
    let pos = raft::force_single_voter(&opened.wal, ENV_GROUP, identity.node, member)
        .await
        .context("writing to the log")?;
    opened.wal.close();
    println!(
        "node {} is now the only node of environment {}: generation {}, term {}, from entry {} on. Start it as usual. \
         Do not apply this to another node: empty the data directories of the others and let them join as new nodes.",
        identity.node,
        identity.environment,
        opened.member.data_dir.identity().generation(),
        pos.term,
        pos.index
    );
    Ok(())
}
