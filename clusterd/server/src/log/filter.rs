//! `--log-filter`, in which `clusterd` stands for all crates of the server.

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::{LevelFilter, ParseError};

/// The targets that filters may name, with the modules whose events they select. Events have the
/// path of their module as target, so without this a filter would depend on the layout of the
/// source.
const ALIASES: &[(&str, &[&str])] = &[
    (
        "clusterd::adapter",
        &["session", "executor", "ddl", "frontend", "copy_format"],
    ),
    ("clusterd::backup", &["node::backup", "cli::restore"]),
    ("clusterd::cli", &["cli::commands"]),
    ("clusterd::config", &["config"]),
    ("clusterd::connector", &["server::connector"]),
    ("clusterd::env", &["node::env"]),
    ("clusterd::fatal", &["node::fatal"]),
    ("clusterd::generator", &["server::generator"]),
    ("clusterd::http", &["web"]),
    ("clusterd::lead", &["node::lead"]),
    ("clusterd::log", &["server::log"]),
    ("clusterd::named", &["node::named"]),
    ("clusterd::node", &["node::membership"]),
    ("clusterd::print", &["cli::print"]),
    ("clusterd::proxy", &["frontend::proxy"]),
    ("clusterd::raft_peers", &["node::raft_peers"]),
    ("clusterd::recover", &["cli::recover"]),
    ("clusterd::replan", &["server::replan"]),
    ("clusterd::replica", &["node::replica"]),
    ("clusterd::server", &["server"]),
    ("clusterd::serving", &["web::serving"]),
    ("clusterd::tls", &["tls"]),
    ("clusterd::upstream", &["connector_config"]),
    // Release 0.3.0 has these modules under other paths.
    ("node::lead::site", &["node::lead::local_cluster"]),
    ("server::front", &["server::listeners"]),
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
            "connector_config",
            "web",
        ],
    ),
];

/// Modules that an alias must not select, although it selects their crate. Each has its own alias.
const EXCLUDED: &[(&str, &str, &[&str])] = &[
    ("clusterd::adapter", "frontend", &["proxy"]),
    ("clusterd::http", "web", &["serving"]),
    (
        "clusterd::server",
        "server",
        &["connector", "generator", "log", "replan"],
    ),
];

/// # Errors
/// If a directive is not in the syntax of [`EnvFilter`].
pub fn filter(text: &str) -> Result<EnvFilter, ParseError> {
    let mut directives: Vec<&str> = text.split(',').collect();
    let mut all = exclusions(&directives);
    // Of two directives for one module the later wins, and that must be the narrower one.
    directives.sort_by_key(|directive| target_of(directive).len());
    all.extend(directives.into_iter().flat_map(aliases_of));
    all.push(text.to_owned());
    EnvFilter::try_new(all.join(","))
}

/// Directives that keep the modules of [`EXCLUDED`] at the level that they have without the alias.
/// A target selects all that begins with it, so there is no other way to leave them out.
fn exclusions(directives: &[&str]) -> Vec<String> {
    let mut all = vec![];
    for (alias, krate, modules) in EXCLUDED {
        if directives
            .iter()
            .any(|directive| target_of(directive) == *alias)
        {
            let level = level_of(directives, krate)
                .or_else(|| level_of(directives, "clusterd"))
                .or_else(|| default_level(directives))
                .unwrap_or(LevelFilter::OFF);
            all.extend(
                modules
                    .iter()
                    .map(|module| format!("{krate}::{module}={level}")),
            );
        }
    }
    all
}

/// The level of the last directive for exactly this target.
fn level_of(directives: &[&str], target: &str) -> Option<LevelFilter> {
    directives
        .iter()
        .rev()
        .find_map(|directive| match directive.strip_prefix(target)? {
            "" | "=" => Some(LevelFilter::TRACE),
            rest => rest.strip_prefix('=')?.parse().ok(),
        })
}

/// The level of the last directive without a target.
fn default_level(directives: &[&str]) -> Option<LevelFilter> {
    let written = directives.iter().filter(|directive| !directive.is_empty());
    written.rev().find_map(|directive| directive.parse().ok())
}

fn target_of(directive: &str) -> &str {
    directive.split(['=', '[']).next().unwrap_or_default()
}

fn aliases_of(directive: &str) -> Vec<String> {
    let target = target_of(directive);
    // Other targets below `clusterd`, such as `clusterd::audit`, are not modules.
    let is_named = |alias: &str| {
        let has_modules = alias != "clusterd";
        target
            .strip_prefix(alias)
            .is_some_and(|rest| rest.is_empty() || (has_modules && rest.starts_with("::")))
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
        with_filter(text, || {
            assert!(enabled!(target: "node::lead::driver", Level::DEBUG));
            assert!(!enabled!(target: "node::lead::site", Level::DEBUG));
            assert!(enabled!(target: "frontend::pgwire", Level::TRACE));
            assert!(enabled!(target: "web", Level::INFO));
            assert!(enabled!(target: "clusterd::audit", Level::INFO));
            assert!(!enabled!(target: "mesh", Level::INFO));
        });
    }

    #[test]
    fn an_alias_leaves_out_the_modules_that_have_their_own() {
        with_filter(
            "info,clusterd::server=off,clusterd::http=off,clusterd::replan=debug",
            || {
                assert!(!enabled!(target: "server", Level::ERROR));
                assert!(!enabled!(target: "server::front", Level::ERROR));
                assert!(enabled!(target: "server::connector::report", Level::INFO));
                assert!(!enabled!(target: "server::connector::report", Level::DEBUG));
                assert!(enabled!(target: "server::generator", Level::INFO));
                assert!(enabled!(target: "server::log", Level::INFO));
                assert!(enabled!(target: "server::replan", Level::DEBUG));
                assert!(!enabled!(target: "web::serve", Level::ERROR));
                assert!(enabled!(target: "web::serving", Level::INFO));
            },
        );
        with_filter("error,clusterd::server=trace,clusterd=warn", || {
            assert!(enabled!(target: "server", Level::TRACE));
            assert!(enabled!(target: "server::connector", Level::WARN));
            assert!(!enabled!(target: "server::connector", Level::INFO));
        });
        with_filter("clusterd::server=debug", || {
            assert!(enabled!(target: "server::front", Level::DEBUG));
            assert!(!enabled!(target: "server::generator", Level::ERROR));
        });
    }

    #[test]
    fn the_audit_target_is_not_a_module() {
        with_filter("info,clusterd::audit=off", || {
            assert!(!enabled!(target: "clusterd::audit", Level::INFO));
            assert!(enabled!(target: "session::audit", Level::INFO));
        });
    }

    fn with_filter(text: &str, check: impl FnOnce()) {
        let log = tracing_subscriber::fmt().with_env_filter(super::filter(text).unwrap());
        with_default(log.finish(), check);
    }
}
