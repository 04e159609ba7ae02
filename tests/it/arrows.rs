//! Checks the dependencies between crates and between modules against the tables in
//! `docs/internals/architecture.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

const PAGE: &str = "docs/internals/architecture.md";

/// The pages with the details of the architecture.
const SUBJECT_PAGES: &[&str] = &[
    "docs/internals/statements.md",
    "docs/internals/dataflows.md",
    "docs/internals/connectors.md",
    "docs/internals/failures.md",
    "docs/internals/mesh.md",
    "docs/internals/placement.md",
    "docs/internals/extending.md",
];

/// External crates and their homes. Another user is a change of the architecture, not a dependency.
const HEAVY: &[(&str, &[&str])] = &[
    ("openraft", &["raft"]),
    ("quinn", &["mesh"]),
    // Connections between nodes, those of clients, and those to other systems. Tests of the binary
    // are clients.
    (
        "rustls",
        &[
            "mesh",
            "tls",
            "frontend",
            "clusterd",
            "connect",
            "kafka",
            "mysql",
            "objects",
            "servers",
            "kubernetes",
            "harness",
            "jepsen",
        ],
    ),
    // Tests produce messages.
    ("rdkafka", &["kafka", "servers"]),
    ("mysql_async", &["mysql"]),
    ("object_store", &["objects"]),
    ("parquet", &["objects"]),
    // Tests give their servers certificates.
    ("rcgen", &["mesh", "tls", "frontend", "clusterd", "servers"]),
    // A session has the status of its transaction.
    ("pgwire", &["frontend", "session"]),
    ("axum", &["web", "console"]),
    ("timely", &["compute"]),
    ("differential-dataflow", &["compute"]),
    // Rows between the processes of a replica have no version.
    ("bincode", &["repr", "compute"]),
    ("sqlparser", &["syntax", "bench"]),
];

/// Crates that must not see these at all, because they decide and never act.
const PURE: &[&str] = &[
    "sort_key",
    "parts",
    "repr",
    "text_search",
    "collation",
    "plan",
    "batch_executor",
    "catalog",
    "syntax",
    "planner",
    "optimizer",
    "table_engine",
    "state",
    "protocol",
    "controller",
    "system_catalog",
];
const IMPURE: &[&str] = &[
    "tokio",
    "rand",
    "tracing",
    "prometheus",
    "tempfile",
    "libc",
    "rustix",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("the workspace")
        .to_owned()
}

/// Per package: its normal dependencies, and its development dependencies.
struct Package {
    normal: BTreeSet<String>,
    development: BTreeSet<String>,
}

fn packages() -> BTreeMap<String, Package> {
    let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
    let output = Command::new(cargo)
        .args([
            "metadata",
            "--offline",
            "--no-deps",
            "--format-version",
            "1",
        ])
        .current_dir(root())
        .output()
        .expect("cargo metadata");
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let text = |value: &Value| value.as_str().expect("a string").to_owned();
    let package = |package: &Value| {
        let dependencies = package["dependencies"].as_array().expect("dependencies");
        let of = |wanted: bool| {
            dependencies
                .iter()
                .filter(|d| (d["kind"] == "dev") == wanted)
                .map(|d| text(&d["name"]))
                .collect()
        };
        (
            text(&package["name"]),
            Package {
                normal: of(false),
                development: of(true),
            },
        )
    };
    metadata["packages"]
        .as_array()
        .expect("packages")
        .iter()
        .map(package)
        .collect()
}

/// The cells of the table in the architecture page that has this header.
fn table(header: &str) -> Vec<Vec<String>> {
    let text = std::fs::read_to_string(root().join(PAGE)).expect(PAGE);
    let (_, rest) = text.split_once(header).expect(header);
    let rows = rest
        .lines()
        .skip(2)
        .take_while(|line| line.starts_with('|'));
    let cells = |row: &str| {
        row.trim_matches('|')
            .split('|')
            .map(|cell| cell.trim().to_owned())
            .collect()
    };
    rows.map(cells).collect()
}

/// A cell of several names is separated by commas; `-` is none.
fn names(cell: &str) -> impl Iterator<Item = &str> {
    cell.split(", ").filter(|name| *name != "-")
}

/// A row of the table of crates.
struct Crate {
    name: String,
    folder: String,
    may_use: BTreeSet<String>,
}

fn crates() -> Vec<Crate> {
    let parse = |cells: Vec<String>| {
        let (name, folder) = cells[0].split_once(' ').expect("a crate and its folder");
        Crate {
            name: name.trim_matches('`').to_owned(),
            folder: folder.trim_matches(['(', ')']).to_owned(),
            may_use: names(&cells[2]).map(str::to_owned).collect(),
        }
    };
    table("| crate (folder) | job | may use |")
        .into_iter()
        .map(parse)
        .collect()
}

#[test]
fn crates_use_each_other_as_in_the_table() {
    let packages = packages();
    let in_table: BTreeMap<String, BTreeSet<String>> = crates()
        .into_iter()
        .map(|row| (row.name, row.may_use))
        .collect();
    let ours = |(name, package): (&String, &Package)| {
        let used = package
            .normal
            .iter()
            .filter(|used| packages.contains_key(*used));
        (name.clone(), used.cloned().collect())
    };
    let in_workspace: BTreeMap<String, BTreeSet<String>> = packages.iter().map(ours).collect();
    assert_eq!(
        in_table, in_workspace,
        "{PAGE} (left) and the workspace (right) differ"
    );
}

#[test]
fn crates_and_folders_use_only_those_before_them() {
    const FOLDERS: [&str; 5] = ["planner", "raft", "mesh", "bootstrap", "clusterd"];
    let (mut above, mut last) = (BTreeSet::new(), 0);
    for Crate {
        name,
        folder,
        may_use,
    } in crates()
    {
        assert!(
            root().join(&folder).join("Cargo.toml").is_file(),
            "{folder}"
        );
        let below: Vec<_> = may_use.difference(&above).collect();
        assert!(below.is_empty(), "{name} uses {below:?}, which follow it");
        // Tests and checkers come last.
        let place = FOLDERS
            .iter()
            .position(|top| folder.split('/').next() == Some(top));
        let place = place.unwrap_or(FOLDERS.len());
        assert!(place >= last, "{folder} follows a crate of a later folder");
        last = place;
        above.insert(name);
    }
}

#[test]
fn heavy_externals_stay_at_home() {
    let mut wrong = Vec::new();
    for (name, package) in packages() {
        for (external, homes) in HEAVY {
            let used =
                package.normal.contains(*external) || package.development.contains(*external);
            if used && !homes.contains(&name.as_str()) {
                wrong.push(format!(
                    "{name} uses {external}, which belongs to {homes:?}"
                ));
            }
        }
        if PURE.contains(&name.as_str()) {
            wrong.extend(
                IMPURE
                    .iter()
                    .filter(|i| package.normal.contains(**i))
                    .map(|i| format!("{name} is pure and uses {i}")),
            );
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The source files in a folder and those below it.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut files = vec![];
    for entry in std::fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}

/// Whether the line compares a feature level with a number, or names a number for that purpose.
fn compares_level_with_number(line: &str) -> bool {
    let line = line.replace("repr::", "");
    line.match_indices("Level(").any(|(at, found)| {
        let Some((number, after)) = line[at + found.len()..].split_once(')') else {
            return false;
        };
        let before = &line[..at];
        let is_compared = [" < ", " <= ", " > ", " >= ", " == ", " != "]
            .iter()
            .any(|operator| before.ends_with(operator) || after.starts_with(operator));
        number.parse::<u32>().is_ok() && (is_compared || before.ends_with(": Level = "))
    })
}

/// A number does not tell the reader what older nodes lack.
#[test]
fn features_are_asked_for_by_name() {
    assert!(compares_level_with_number("if level < repr::Level(2) {"));
    assert!(compares_level_with_number("const SINCE: Level = Level(2);"));
    let mut found = vec![];
    for Crate { folder, .. } in crates() {
        let folder = root().join(folder).join("src");
        if !folder.is_dir() {
            continue;
        }
        for file in sources(&folder) {
            if file.ends_with("repr/src/level.rs") {
                continue;
            }
            let text = std::fs::read_to_string(&file).expect("a source file");
            let lines = text.lines().filter(|line| line.contains("Level("));
            let lines = lines.filter(|line| compares_level_with_number(line));
            found.extend(lines.map(|line| format!("{}: {line}", file.display())));
        }
    }
    assert!(found.is_empty(), "use Level::has: {found:#?}");
}

/// `test = false` saves the build of a test program. Unit tests in such a crate would never run,
/// unless the gate asks for them by name.
#[test]
fn crates_without_a_test_program_have_no_unit_tests() {
    let gate = std::fs::read_to_string(root().join(".ci/run")).expect("the gate");
    let commands = gate
        .lines()
        .filter(|line| line.starts_with("  readme_tests "));
    let named: Vec<&str> = commands.flat_map(str::split_whitespace).collect();
    for Crate { name, folder, .. } in crates() {
        let folder = root().join(folder);
        let manifest = std::fs::read_to_string(folder.join("Cargo.toml")).expect("a manifest");
        let is_named = named.windows(2).any(|pair| pair == ["--bin", &name]);
        if is_named || !manifest.contains("\ntest = false") || !folder.join("src").is_dir() {
            continue;
        }
        for path in sources(&folder.join("src")) {
            let text = std::fs::read_to_string(&path).expect("a source file");
            assert!(!text.contains("#[cfg(test)]"), "{}", path.display());
        }
    }
}

/// A pure crate's `clippy.toml` is what keeps clocks, files and threads out of it; without the file
/// clippy would allow them.
#[test]
fn guarded_crates_have_their_clippy_bans() {
    let folders = [
        "planner/repr",
        "planner/plan",
        "planner",
        "raft/table_engine",
        "raft/catalog_ops",
        "raft/state",
        "raft",
        "mesh/protocol",
        "mesh",
        "clusterd/controller",
        "clusterd/storage",
        "clusterd/connect",
        "clusterd/system_catalog",
        "clusterd/session",
        "clusterd/executor",
        "clusterd/introspection",
        "clusterd/ddl",
    ];
    for folder in folders {
        let path = root().join(folder).join("clippy.toml");
        let text =
            std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        assert!(
            text.contains("disallowed-methods"),
            "{} bans nothing",
            path.display()
        );
    }
}

/// The modules of its crate that a file names, outside of comments: those after `crate::`.
fn modules_named(text: &str) -> BTreeSet<&str> {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let mut named = BTreeSet::new();
    for (at, prefix) in text.match_indices("crate::") {
        let line = text[..at].rsplit('\n').next().unwrap_or_default();
        let rest = &text[at + prefix.len()..];
        let paths = match rest.strip_prefix('{') {
            _ if line.contains("//") => continue,
            Some(list) => list
                .split(';')
                .next()
                .unwrap_or_default()
                .split(',')
                .collect(),
            None => vec![rest],
        };
        named.extend(
            paths
                .iter()
                .filter_map(|path| path.trim_start().split(|c| !is_in_name(c)).next()),
        );
    }
    named
}

/// A module that the table does not name counts as the last of its crate.
#[test]
fn modules_use_only_those_before_them() {
    let crates = crates();
    let mut wrong = vec![];
    for cells in table("| crate | modules |") {
        let row = crates
            .iter()
            .find(|row| row.name == cells[0])
            .expect("a crate");
        let folder = root().join(&row.folder).join("src");
        let order: Vec<&str> = names(&cells[1]).collect();
        let place = |module: &str| {
            let named = order.iter().position(|named| *named == module);
            let exists = folder.join(format!("{module}.rs")).is_file();
            assert!(
                exists || named.is_none(),
                "{} has no module {module}",
                row.name
            );
            exists.then(|| named.unwrap_or(order.len() - 1))
        };
        for path in sources(&folder) {
            let file = path.strip_prefix(&folder).expect("a file of the folder");
            let first = file.iter().next().and_then(|name| name.to_str());
            let module = first.expect("a name").trim_end_matches(".rs");
            if module == "lib" || file.ends_with("tests.rs") || file.ends_with("random.rs") {
                continue;
            }
            let text = std::fs::read_to_string(&path).expect("a source file");
            // In the file of a module itself, `super` is the root of the crate.
            let text = if file.iter().count() == 1 {
                text.replace("super::", "crate::")
            } else {
                text
            };
            let later = modules_named(&text)
                .into_iter()
                .filter(|used| place(used) > place(module));
            wrong.extend(later.map(|used| format!("{}: {module} -> {used}", path.display())));
        }
    }
    assert!(
        wrong.is_empty(),
        "uses that {PAGE} does not allow: {wrong:#?}"
    );
}

#[test]
fn the_files_that_the_pages_name_exist() {
    let mut text = std::fs::read_to_string(root().join(PAGE)).expect(PAGE);
    for page in SUBJECT_PAGES {
        text.push_str(&std::fs::read_to_string(root().join(page)).expect(page));
    }
    let quoted = text
        .lines()
        .flat_map(|line| line.split('`').skip(1).step_by(2));
    let paths: Vec<&str> = quoted
        .filter(|text| text.contains("/src/") && !text.contains(' '))
        .collect();
    assert!(paths.len() > 100, "{paths:?}");
    let missing: Vec<_> = paths
        .iter()
        .filter(|path| !root().join(path).exists())
        .collect();
    assert!(missing.is_empty(), "{missing:#?}");
}
