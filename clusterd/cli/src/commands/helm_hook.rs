//! `clusterd helm-hook`

use anyhow::Result;
use bootstrap::Token;
use clap::Args;
use host::Host;
use kubernetes::hook::Hook;
use std::time::Duration;

#[derive(Debug, Args)]
pub struct HelmHookArgs {
    /// Number of core nodes after the install or upgrade.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..1000))]
    replicas: u64,
    /// Create this Secret with a random password, unless it exists.
    #[arg(long)]
    password_secret: Option<String>,
    /// How long the removal of nodes may take.
    #[arg(long)]
    timeout_seconds: u64,
    /// Wait, for as long, until restarting a core pod would leave a majority.
    #[arg(long, env = "KEEP_MAJORITY")]
    keep_majority: bool,
}

pub async fn run(args: HelmHookArgs) -> Result<()> {
    let host = Host::real();
    let mut random = [0; 16];
    host.rng.fill(&mut random);
    let password = format!("{:032x}", u128::from_le_bytes(random));
    let hook = Hook {
        replicas: args.replicas,
        keeps_majority: args.keep_majority,
        bootstrap_token: Token::bootstrap(&host).to_string(),
        password: args.password_secret.map(|name| (name, password)),
        timeout: Duration::from_secs(args.timeout_seconds),
    };
    Ok(hook.run(&|line| println!("{line}")).await?)
}
