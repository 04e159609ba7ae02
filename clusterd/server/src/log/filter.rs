//! `--log-filter`, in which `clusterd` stands for all crates of the server.

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::ParseError;

/// The targets that filters may name, with the modules whose events they select. Events have the
/// path of their module as target, so without this a filter would depend on the layout of the
/// source.
const ALIASES: &[(&str, &[&str])] = &[
    (
        "clusterd::adapter",
        &["session", "executor", "ddl", "frontend", "copy_format"],
    ),
    ("clusterd::backup", &["node::backup", "cli::restore"]),
    ("clusterd::connector", &["server::connector"]),
    ("clusterd::env", &["node::env"]),
    ("clusterd::generator", &["server::generator"]),
    ("clusterd::http", &["web"]),
    ("clusterd::lead", &["node::lead"]),
    ("clusterd::node", &["node::membership"]),
    ("clusterd::raft_peers", &["node::raft_peers"]),
    ("clusterd::replan", &["server::replan"]),
    ("clusterd::replica", &["node::replica"]),
    ("clusterd::server", &["server"]),
    ("clusterd::tls", &["tls"]),
    ("clusterd::upstream", &["upstream"]),
    (
        "clusterd",
        &[
            "cli",
            "config",
            "copy_format",
            "ddl",
            "executor",
            "frontend",
            "node",
            "server",
            "session",
            "tls",
            "upstream",
            "web",
        ],
    ),
];

/// # Errors
/// If a directive is not in the syntax of [`EnvFilter`].
pub fn filter(text: &str) -> Result<EnvFilter, ParseError> {
    let mut directives: Vec<&str> = text.split(',').collect();
    // Of two directives for one module the later wins, and that must be the narrower one.
    directives.sort_by_key(|directive| target_of(directive).len());
    let aliases = directives.into_iter().flat_map(aliases_of);
    let all: Vec<String> = aliases.chain([text.to_owned()]).collect();
    EnvFilter::try_new(all.join(","))
}

fn target_of(directive: &str) -> &str {
    directive.split(['=', '[']).next().unwrap_or_default()
}

fn aliases_of(directive: &str) -> Vec<String> {
    let target = target_of(directive);
    let is_named = |alias: &str| {
        target
            .strip_prefix(alias)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
    };
    let Some((alias, modules)) = ALIASES.iter().find(|(alias, _)| is_named(alias)) else {
        return vec![];
    };
    let rest = &directive[alias.len()..];
    modules
        .iter()
        .map(|module| format!("{module}{rest}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled, subscriber::with_default};

    #[test]
    fn clusterd_selects_the_crates_of_the_server() {
        let text = "warn,clusterd::adapter=trace,clusterd=info,clusterd::lead::driver=debug";
        let log = tracing_subscriber::fmt().with_env_filter(super::filter(text).unwrap());
        with_default(log.finish(), || {
            assert!(enabled!(target: "node::lead::driver", Level::DEBUG));
            assert!(!enabled!(target: "node::lead::site", Level::DEBUG));
            assert!(enabled!(target: "frontend::pgwire", Level::TRACE));
            assert!(enabled!(target: "web", Level::INFO));
            assert!(enabled!(target: "clusterd::audit", Level::INFO));
            assert!(!enabled!(target: "mesh", Level::INFO));
        });
    }
}
