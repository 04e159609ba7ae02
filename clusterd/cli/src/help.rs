//! The help of the command line: `-h` has the flags for a first start, and `--help` all of them.

use crate::args::Cli;
use clap::error::ErrorKind;
use clap::{Arg, Command, CommandFactory, Parser};
use config::StartArgs;

/// Longer lines are hard to read, also on a wide terminal.
const WIDTH_MAX: usize = 100;

const BRIEF_TEMPLATE: &str =
    "{usage-heading} {usage}\n{all-args}\nA node has many more flags: see --help.";

/// The flags of `-h`, each with a description that fits on its line.
const FIRST_FLAGS: [(&str, &str); 3] = [
    ("data_dir", "Directory of the data"),
    ("sql_addr", "Address for SQL"),
    ("http_addr", "Address of the console"),
];

/// Parses the arguments of the process. Prints help or an error and exits, if they ask for that.
pub fn parse() -> Cli {
    let error = match Cli::try_parse() {
        Ok(cli) => return cli,
        Err(error) => error,
    };
    if error.kind() == ErrorKind::DisplayHelp {
        let is_brief = std::env::args_os().any(|argument| argument == "-h");
        // The same arguments make this print its help, and exit.
        described(is_brief).get_matches();
    }
    // For `sql`, -h names a host, as in psql.
    if std::env::args_os().skip(1).eq(["sql", "-h"]) {
        Cli::parse_from(["clusterd", "sql", "--help"]);
    }
    error.exit()
}

pub fn print_completions(shell: clap_complete::Shell) {
    let mut script = vec![];
    clap_complete::generate(shell, &mut Cli::command(), "clusterd", &mut script);
    print!("{}", String::from_utf8_lossy(&script));
}

fn described(is_brief: bool) -> Command {
    // The flags of a node have no defaults in clap, because those would override the configuration file.
    let defaults = StartArgs::default().resolve().ok();
    let defaults = defaults.and_then(|config| toml::Table::try_from(config).ok());
    let defaults = defaults.unwrap_or_default();
    let describe = |command: Command| {
        let flags = command.mut_args(|flag| match is_brief {
            true => with_default(brief(flag), &defaults),
            false => with_default(flag, &defaults),
        });
        match is_brief {
            true => flags
                .help_template(BRIEF_TEMPLATE)
                .disable_help_subcommand(true)
                .disable_version_flag(true),
            false => flags,
        }
    };
    let command = describe(Cli::command().max_term_width(WIDTH_MAX));
    command
        .mut_subcommand("start", describe)
        .mut_subcommand("config", |config| config.mut_subcommand("show", describe))
}

fn brief(flag: Arg) -> Arg {
    match FIRST_FLAGS.iter().find(|(id, _)| flag.get_id() == id) {
        Some((_, text)) => flag.help(text).help_heading(None).hide_env(true),
        None => flag.hide(true),
    }
}

fn with_default(flag: Arg, defaults: &toml::Table) -> Arg {
    let default = match flag.get_long().and_then(|name| defaults.get(name)) {
        Some(toml::Value::String(text)) => text.clone(),
        Some(toml::Value::Integer(number)) => number.to_string(),
        _ => return flag,
    };
    let text = flag.get_help().map(ToString::to_string).unwrap_or_default();
    flag.help(format!("{text} [default: {default}]"))
}
