//! The manual says what the product does: its examples run, its lists are those of the binary, and
//! its links resolve.

mod examples;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use harness::Sql;

use crate::support::command::{clusterd, failure};
use crate::support::node::{Node, binary, run};
use examples::{Reader, blocks, read, root};

/// Runs the examples of these pages in order, on one new node.
fn follow(pages: &[&str]) {
    let node = Node::start();
    run(async {
        let reader = Reader::connect(&node).await;
        for page in pages {
            let mut compared = 0;
            for block in blocks(&read(page)) {
                compared += reader.run(&node, &block).await;
            }
            assert!(compared > 0, "{page} shows no result");
        }
    });
}

/// On one node, because a reader goes from one page to the next.
#[test]
fn the_examples_of_the_readme_and_the_guides_run() {
    follow(&[
        "README.md",
        "docs/getting-started.md",
        "docs/guides/live-results.md",
        "docs/guides/terraform.md",
    ]);
    let guides = files(&root().join("docs/guides"));
    let names = guides.iter().filter_map(|path| path.file_name()?.to_str());
    assert_eq!(
        names.collect::<Vec<_>>(),
        [
            "console.md",
            "dbt.md",
            "django.md",
            "kafka.md",
            "live-results.md",
            "postgres.md",
            "procrastinate.md",
            "slow-query.md",
            "team-board.md",
            "terraform.md"
        ],
        "run a new guide here, or in tests/servers/node/guides.rs if it needs another server"
    );
}

#[test]
fn the_examples_of_the_concepts_run() {
    follow(&["docs/concepts/views.md", "docs/concepts/consistency.md"]);
}

#[test]
fn the_recipes_run() {
    let recipes = files(&root().join("docs/recipes"));
    let pages: Vec<&str> = recipes.iter().filter_map(|path| path.to_str()).collect();
    assert!(!pages.is_empty(), "no recipes were found");
    follow(&pages);
}

#[test]
fn the_examples_of_the_streaming_statements_run() {
    for page in [
        "docs/reference/clusters.md",
        "docs/reference/connections.md",
        "docs/reference/create-function.md",
        "docs/reference/explain.md",
        "docs/reference/history.md",
        "docs/reference/materialized-views.md",
        "docs/reference/routines.md",
        "docs/reference/row-security.md",
        "docs/reference/sources.md",
        "docs/reference/subscribe.md",
        "docs/reference/triggers.md",
        "docs/reference/view-matching.md",
    ] {
        follow(&[page]);
    }
}

#[test]
fn the_examples_of_queries_and_tables_run() {
    follow(&["docs/reference/queries.md", "docs/reference/tables.md"]);
}

/// What follows this line of a page is generated.
const MARK: &str = "<!-- The rest is generated: UPDATE_GOLDENFILES=1 cargo test --workspace --test it -- manual -->\n";

fn check_generated(page: &str, generated: &str) {
    let text = read(page);
    let (written, found) = text.split_once(MARK).expect("the mark in the page");
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        let text = format!("{written}{MARK}{generated}");
        std::fs::write(root().join(page), text).expect("the page can be written");
    } else {
        assert!(
            found == generated,
            "{page} is stale: run this test with UPDATE_GOLDENFILES=1"
        );
    }
}

#[test]
fn the_page_of_flags_is_the_help_of_the_binary() {
    let defaults = printed(&["config", "show"]);
    let mut text = format!("\n## Defaults of a node\n```toml\n{defaults}```\n");
    describe_command(&[], &mut text);
    check_generated("docs/reference/flags.md", &text);
}

#[test]
fn the_short_help_fits_on_a_screen_and_mistakes_get_a_suggestion() {
    let help = printed(&["-h"]);
    let width = help.lines().map(str::len).max();
    assert!(help.lines().count() < 24 && width <= Some(80), "{help}");
    assert!(help.contains("[default: 127.0.0.1:6875]"), "{help}");
    assert!(printed(&["--help"]).lines().all(|line| line.len() <= 100));
    let mistake = failure(&clusterd(&["--data-dri", "x"]));
    assert!(mistake.contains("'--data-dir'"), "{mistake}");
}

/// What the binary prints. It gets no environment, because its help shows the values of variables.
fn printed(args: &[&str]) -> String {
    let output = Command::new(binary()).args(args).env_clear().output();
    let output = output.expect("the binary runs");
    assert!(output.status.success(), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Appends a section for a command, and one for each of its subcommands.
fn describe_command(words: &[&str], text: &mut String) {
    let help = printed(&[words, &["--help"][..]].concat());
    let flags = flags_of(&help);
    if !flags.is_empty() {
        let name = [&["clusterd"][..], words].concat().join(" ");
        let about = help.lines().next().expect("a description");
        text.push_str(&format!("\n## {name}\n"));
        if !words.is_empty() {
            text.push_str(&format!("{about}.\n\n"));
        }
        if !words.is_empty() && flags == flags_of(&printed(&["--help"])) {
            text.push_str("It has the flags of [clusterd](#clusterd).\n");
        } else {
            text.push_str("| flag | meaning |\n|---|---|\n");
            for (flag, meaning) in flags {
                text.push_str(&format!("| `{flag}` | {meaning} |\n"));
            }
        }
    }
    for (command, _) in entries(&help, "Commands:") {
        if command != "help" {
            describe_command(&[words, &[command.as_str()][..]].concat(), text);
        }
    }
}

/// The arguments and options in a help text, without `--help` and `--version`.
fn flags_of(help: &str) -> Vec<(String, String)> {
    let mut flags = entries(help, "Arguments:");
    let is_heading = |line: &&str| line.ends_with(':') && !line.starts_with(' ');
    for heading in help.lines().filter(is_heading) {
        if !["Arguments:", "Commands:"].contains(&heading) {
            flags.extend(entries(help, heading));
        }
    }
    flags.retain(|(flag, _)| !flag.ends_with("--help") && !flag.ends_with("--version"));
    for (_, meaning) in &mut flags {
        *meaning = meaning.replace("=]", "]").replace('|', "\\|");
    }
    flags
}

/// The names and descriptions below a heading of a help text.
fn entries(help: &str, heading: &str) -> Vec<(String, String)> {
    let section = help.lines().skip_while(|line| *line != heading).skip(1);
    let section = section.take_while(|line| line.is_empty() || line.starts_with(' '));
    let mut entries: Vec<(String, String)> = Vec::new();
    for line in section.filter(|line| !line.trim().is_empty()) {
        // A description follows its name after two spaces, or on lines that are indented further.
        if line.starts_with("        ") {
            let (_, description) = entries.last_mut().expect("a name before a description");
            *description = format!("{description} {}", line.trim()).trim().to_owned();
        } else {
            let line = line.trim();
            let (name, description) = line.split_once("  ").unwrap_or((line, ""));
            entries.push((name.to_owned(), description.trim().to_owned()));
        }
    }
    entries
}

/// The only column of a query, one line for each row.
async fn lines(sql: &Sql, query: &str) -> String {
    let answer = sql.rows(query).await.expect(query);
    assert!(!answer.is_empty(), "no rows: {query}");
    let mut text = String::new();
    for row in answer.rows() {
        text.push_str(row[0].as_deref().expect("a line"));
        text.push('\n');
    }
    text
}

/// The values of the keepalives are those of the machine.
const SETTINGS: &str = "select '| `' || name || '` | '
    || case when name like 'tcp_keepalives%' then 'that of the system' when setting = '' then '' else '`' || setting || '`' end
    || ' | ' || short_desc || ' |'
  from pg_settings where short_desc !~ '^(Accepted for compatibility|Has no effect)' order by lower(name)";
const SETTINGS_WITHOUT_EFFECT: &str = "select '- ' || string_agg('`' || name || '`', ', ' order by name)
  from pg_settings where short_desc ~ '^(Accepted for compatibility|Has no effect)' group by left(name, 1) order by left(name, 1)";

#[test]
fn the_page_of_settings_is_pg_settings() {
    let node = Node::start();
    run(async {
        let sql = node.sql().await;
        let settings = lines(&sql, SETTINGS).await;
        let others = lines(&sql, SETTINGS_WITHOUT_EFFECT).await;
        let text = format!(
            "\n## Settings with an effect\n| setting | default | meaning |\n|---|---|---|\n{settings}\n## Accepted for compatibility\n{others}"
        );
        check_generated("docs/reference/settings.md", &text);
    });
}

const OWN_RELATIONS: &str = "select '| `' || nspname || '.' || relname || '` | '
    || string_agg('`' || attname || '` ' || format_type(atttypid, null), ', ' order by attnum) || ' |'
  from pg_class c join pg_namespace n on n.oid = relnamespace join pg_attribute on attrelid = c.oid
  where nspname like 'mz%' and attnum > 0 group by nspname, relname order by nspname, relname";
const RELATIONS_OF_POSTGRESQL: &str = "select '| `' || nspname || '` | '
    || string_agg('`' || relname || '`', ', ' order by relname) || ' |'
  from pg_class c join pg_namespace n on n.oid = relnamespace
  where nspname in ('pg_catalog', 'information_schema') group by nspname order by nspname";

#[test]
fn the_page_of_system_relations_is_the_catalog() {
    let page = "docs/reference/system-relations.md";
    let node = Node::start();
    run(async {
        let sql = node.sql().await;
        let own = lines(&sql, OWN_RELATIONS).await;
        let others = lines(&sql, RELATIONS_OF_POSTGRESQL).await;
        let text = format!(
            "\n## Columns\n| relation | columns |\n|---|---|\n{own}\n## Relations of PostgreSQL\n| schema | relations |\n|---|---|\n{others}"
        );
        check_generated(page, &text);

        let text = read(page);
        let (written, _) = text.split_once(MARK).expect("the mark in the page");
        let names = "select '`' || relname || '`' from pg_class where relname like 'mz%'";
        for name in lines(&sql, names).await.lines() {
            assert!(written.contains(name), "{page} does not describe {name}");
        }
    });
}

/// The Markdown files below a folder, sorted, without those that builds and tools make.
fn files(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).expect("a folder") {
        let entry = entry.expect("an entry");
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || ["target", "node_modules", "vendor"].contains(&name.as_str()) {
            continue;
        }
        if name.ends_with(".md") {
            found.push(entry.path());
        } else if name != "clusterd-data" && entry.file_type().expect("a type").is_dir() {
            found.extend(files(&entry.path()));
        }
    }
    found.sort();
    found
}

/// The lines of a file outside of fenced blocks.
fn prose(file: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(file).expect("a page");
    let mut is_code = false;
    let mut lines = Vec::new();
    for line in text.lines() {
        if line.starts_with("```") {
            is_code = !is_code;
        } else if !is_code {
            lines.push(line.to_owned());
        }
    }
    lines
}

/// The targets of a file's relative links.
fn links(file: &Path) -> Vec<String> {
    let mut links = Vec::new();
    for line in prose(file) {
        let without_code: String = line.split('`').step_by(2).collect();
        for rest in without_code.split("](").skip(1) {
            let (target, _) = rest.split_once(')').unwrap_or((rest, ""));
            if !target.contains("://") {
                links.push(target.to_owned());
            }
        }
    }
    links
}

/// The anchors of a file's headings, as GitHub derives them.
fn anchors(file: &Path) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for line in prose(file).iter().filter(|line| line.starts_with('#')) {
        let mut anchor = line.trim_start_matches('#').trim().to_lowercase();
        anchor.retain(|c| c.is_alphanumeric() || " -_".contains(c));
        anchors.insert(anchor.replace(' ', "-"));
    }
    anchors
}

#[test]
fn links_resolve() {
    let (mut checked, mut broken) = (0, Vec::new());
    for file in files(&root()) {
        for link in links(&file) {
            let (path, anchor) = link.split_once('#').unwrap_or((link.as_str(), ""));
            let target = if path.is_empty() {
                file.clone()
            } else {
                file.parent().expect("a folder").join(path)
            };
            if !target.exists() || (!anchor.is_empty() && !anchors(&target).contains(anchor)) {
                broken.push(format!("{}: {link}", file.display()));
            }
            checked += 1;
        }
    }
    assert!(checked > 100, "only {checked} links were found");
    assert!(broken.is_empty(), "broken links: {broken:#?}");
}

#[test]
fn the_index_lists_every_page() {
    let docs = root().join("docs");
    let mut listed = BTreeSet::from([docs.join("README.md"), docs.join("SUMMARY.md")]);
    for folder in [docs.clone(), docs.join("internals/design")] {
        for link in links(&folder.join("README.md")) {
            listed.insert(folder.join(link));
        }
    }
    let mut missing = files(&docs);
    missing.retain(|page| !listed.contains(page));
    assert!(missing.is_empty(), "no index lists {missing:#?}");
}

/// mdBook silently leaves out a page that its table of contents does not list.
#[test]
fn the_book_has_every_page() {
    let docs = root().join("docs");
    let summary = docs.join("SUMMARY.md");
    let listed: BTreeSet<PathBuf> = links(&summary).iter().map(|link| docs.join(link)).collect();
    let mut missing = files(&docs);
    missing.retain(|page| *page != summary && !listed.contains(page));
    assert!(missing.is_empty(), "SUMMARY.md does not list {missing:#?}");
}
