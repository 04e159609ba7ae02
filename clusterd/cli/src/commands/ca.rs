//! `clusterd ca`

use super::client::{self, ServerArgs};
use anyhow::{Result, bail};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum CaCommand {
    /// Print the certificate of the authority in PEM form, for clients that verify the nodes:
    /// sslmode=verify-full sslrootcert=FILE.
    Export {
        #[command(flatten)]
        server: ServerArgs,
    },
}

pub async fn run(command: CaCommand) -> Result<()> {
    let CaCommand::Export { server } = command;
    let client = server.connect().await?;
    const AUTHORITY: &str = "SELECT certificate, is_used FROM mz_internal.mz_server_authority";
    let rows = client::query(&client, AUTHORITY).await?;
    let [_names, row] = &rows[..] else {
        bail!("the environment has no authority yet: it gets one when all nodes run this release");
    };
    let [certificate, is_used] = &row[..] else {
        bail!("the node answers in another way than expected");
    };
    print!("{certificate}");
    if is_used != "t" {
        eprintln!(
            "clusterd: the node at {} has a certificate of its own (--tls-cert): to verify it, use the certificate of the authority that has signed that",
            server.sql_addr
        );
    }
    Ok(())
}
