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
use node::fatal::fatal_hook;
use raft::{ENV_GROUP, SurvivingLog, Wal, WalConfig};
use std::sync::Arc;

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
