//! `clusterd node`

use super::client::{self, ServerArgs, Unavailable};
use anyhow::Result;
use clap::Subcommand;
use host::print::table;
use tokio_postgres::Client;

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// List the nodes of the environment.
    Ls {
        #[command(flatten)]
        server: ServerArgs,
    },
    /// Move replicas and votes away from a node.
    Drain {
        /// The node's id, as `ls` shows it.
        node: u64,
        #[command(flatten)]
        server: ServerArgs,
    },
    /// Allow replicas and votes on a drained node again.
    Undrain {
        /// The node's id, as `ls` shows it.
        node: u64,
        #[command(flatten)]
        server: ServerArgs,
    },
    /// Remove a node permanently; its data directory becomes useless.
    Remove {
        /// The node's id, as `ls` shows it.
        node: u64,
        #[command(flatten)]
        server: ServerArgs,
    },
}

pub async fn run(command: NodeCommand) -> Result<()> {
    match command {
        NodeCommand::Ls { server } => print!("{}", list(&server).await?),
        NodeCommand::Drain { node, server } => {
            let client = server.connect().await?;
            client::query(&client, &format!("ALTER NODE {node} DRAIN")).await?;
            println!("{}", drained(node, &has(&client, node).await?, &server));
        }
        NodeCommand::Undrain { node, server } => {
            let client = server.connect().await?;
            client::query(&client, &format!("ALTER NODE {node} UNDRAIN")).await?;
            println!("{}", undrained(node, &server));
        }
        NodeCommand::Remove { node, server } => {
            let client = server.connect().await?;
            client::query(&client, &format!("DROP NODE {node}")).await?;
            println!("{}", removed(node, &server));
        }
    }
    Ok(())
}

/// Lists the nodes. Without a majority, when the list is needed most, shows what the asked node
/// knows.
async fn list(server: &ServerArgs) -> Result<String> {
    const SHOW: &str = "SHOW NODES";
    let client = match server.connect().await {
        Ok(client) => client,
        // The node has not started, and says what it is waiting for.
        Err(error) => match error.downcast_ref::<Unavailable>() {
            Some(Unavailable { detail, .. }) if !detail.is_empty() => {
                return Ok(format!("{detail}\n"));
            }
            Some(_) | None => return Err(error),
        },
    };
    let error = match client::query(&client, SHOW).await {
        Ok(rows) => return Ok(table(&rows)),
        Err(error) => error,
    };
    if !error.is::<Unavailable>() {
        return Err(error);
    }
    client::allow_stale_reads(&client).await?;
    let known = client::query(&client, SHOW).await?;
    Ok(format!(
        "no majority of the environment's voters answers. The node at {} knows these nodes:\n{}",
        server.sql_addr,
        table(&known)
    ))
}

/// Describes what runs on a node.
async fn has(client: &Client, node: u64) -> Result<String> {
    let sql = format!(
        "SELECT (SELECT count(*) FROM mz_catalog.mz_cluster_replicas WHERE node_id = {node})::text || ' replicas and ' || \
         (SELECT count(*) FROM mz_internal.mz_cluster_voters WHERE node_id = {node})::text || ' votes of CLUSTERs'"
    );
    client::value(client, &sql).await
}

fn drained(node: u64, has: &str, server: &ServerArgs) -> String {
    let at = server.at();
    format!(
        "node {node} is draining: it gets no new replicas and votes, and those that it has move to nodes that can take them.\n\
         It has {has} now; say `clusterd node drain {node}{at}` again to see what is left.\n\
         Next: once nothing is left, stop it, or remove it for ever with `clusterd node remove {node}{at}`. \
         To take this back: `clusterd node undrain {node}{at}`."
    )
}

fn undrained(node: u64, server: &ServerArgs) -> String {
    let at = server.at();
    format!(
        "node {node} is active: it may get replicas and votes again. `clusterd node ls{at}` lists the nodes."
    )
}

fn removed(node: u64, server: &ServerArgs) -> String {
    let address = &server.sql_addr;
    format!(
        "node {node} is removed from the environment for ever: the others refuse it, and it stops if it runs.\n\
         Next: delete its data directory. The machine may come back as a new node, over an empty directory, with --join and a --join-token from \
         `clusterd token new --sql-addr {address}`."
    )
}

#[cfg(test)]
mod tests {
    #[test]
    fn what_to_do_next_can_be_pasted() {
        let server = |sql_addr: &str| crate::commands::client::ServerArgs {
            sql_addr: sql_addr.to_owned(),
            role: crate::commands::client::RoleArgs {
                user: "clusterd".to_owned(),
                database: "clusterd".to_owned(),
                tls_ca: None,
            },
        };
        let text = super::drained(3, "1 replicas", &server("127.0.0.1:6875"));
        assert!(text.contains("`clusterd node remove 3`"), "{text}");
        let text = super::drained(3, "1 replicas", &server("b:1"));
        assert!(
            text.contains("`clusterd node remove 3 --sql-addr b:1`"),
            "{text}"
        );
    }
}
