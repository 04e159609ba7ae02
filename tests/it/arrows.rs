//! Which crate may use which, and which module of the binary: `docs/internals/architecture.md` has the
//! tables, this compares them with cargo and with the source.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

/// External crates and their homes. Another user is a change of the architecture, not a dependency.
const HEAVY: &[(&str, &[&str])] = &[
    ("openraft", &["raft"]),
    ("quinn", &["mesh"]),
    // Connections between nodes, those of clients, and those to other systems.
    (
        "rustls",
        &[
            "mesh", "clusterd", "connect", "kafka", "mysql", "objects", "servers",
        ],
    ),
    // Tests produce messages.
    ("rdkafka", &["kafka", "servers"]),
    ("mysql_async", &["mysql"]),
    ("object_store", &["objects"]),
    ("parquet", &["objects"]),
    // The tests of connectors give their servers certificates.
    ("rcgen", &["mesh", "clusterd", "servers"]),
    ("pgwire", &["clusterd"]),
    ("axum", &["clusterd"]),
    ("timely", &["compute"]),
    ("differential-dataflow", &["compute"]),
    ("bincode", &["repr"]),
    ("sqlparser", &["planner"]),
];

/// Crates that must not see these at all, because they decide and never act.
const PURE: &[&str] = &["repr", "plan", "state", "planner", "protocol", "controller"];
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

/// The table of docs/internals/architecture.md: crate -> crates it may use. A cell of several names is separated by commas; `-` is none.
fn table() -> BTreeMap<String, BTreeSet<String>> {
    let text = std::fs::read_to_string(root().join("docs/internals/architecture.md"))
        .expect("docs/internals/architecture.md");
    let rows = text.lines().filter(|line| line.starts_with("| `"));
    let parse = |line: &str| {
        let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
        let name = cells[0]
            .split('`')
            .nth(1)
            .expect("a crate in backquotes")
            .to_owned();
        let uses = cells
            .get(2)
            .expect("a column `may use`")
            .split(',')
            .map(|c| c.trim().trim_matches('`').to_owned());
        (name, uses.filter(|c| c != "-").collect())
    };
    rows.map(parse).collect()
}

#[test]
fn every_crate_is_in_the_table_and_every_row_is_a_crate() {
    let in_table: BTreeSet<String> = table().into_keys().collect();
    let in_workspace: BTreeSet<String> = packages().into_keys().collect();
    assert_eq!(
        in_table, in_workspace,
        "docs/internals/architecture.md (left) and the workspace (right) name different crates"
    );
}

#[test]
fn only_the_arrows_of_the_table_exist() {
    let (table, packages) = (table(), packages());
    let ours: BTreeSet<&String> = packages.keys().collect();
    let mut wrong = Vec::new();
    for (name, package) in &packages {
        let allowed = &table[name];
        wrong.extend(
            package
                .normal
                .iter()
                .filter(|d| ours.contains(d) && !allowed.contains(*d))
                .map(|d| format!("{name} -> {d}")),
        );
        // Tests may use the test support on top.
        let support = |d: &String| {
            ["fuzz", "harness", "scripts", "slt"].contains(&d.as_str())
                || allowed.contains(d)
                || d == name
        };
        wrong.extend(
            package
                .development
                .iter()
                .filter(|d| ours.contains(d) && !support(d))
                .map(|d| format!("{name} -> {d} (dev)")),
        );
    }
    assert!(
        wrong.is_empty(),
        "arrows that docs/internals/architecture.md does not allow: {wrong:#?}"
    );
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

/// The table of modules in docs/internals/architecture.md: each module with those that it may use, in the
/// order of the table.
fn module_table() -> Vec<(String, BTreeSet<String>)> {
    let text = std::fs::read_to_string(root().join("docs/internals/architecture.md"))
        .expect("docs/internals/architecture.md");
    let (_, rows) = text
        .split_once("| module | may use |\n|---|---|\n")
        .expect("the table of modules");
    let names = |cell: &str| -> BTreeSet<String> {
        let names = cell.split(',').map(|name| name.trim().to_owned());
        names.filter(|name| name != "-").collect()
    };
    let mut table = vec![];
    for row in rows.lines().take_while(|line| line.starts_with('|')) {
        let cells: Vec<&str> = row.trim_matches('|').split('|').collect();
        let uses = names(cells[1]);
        table.extend(names(cells[0]).into_iter().map(|name| (name, uses.clone())));
    }
    table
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

/// The names that follow `crate::`, outside of comments. Empty for `crate::{`.
fn names_after_crate(text: &str) -> BTreeSet<&str> {
    let code = text
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    let paths = code.flat_map(|line| line.split("crate::").skip(1));
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    paths
        .map(|path| path.split(|c| !is_in_name(c)).next().unwrap_or_default())
        .collect()
}

#[test]
fn modules_of_the_binary_use_each_other_as_in_the_table() {
    let table: BTreeMap<String, BTreeSet<String>> = module_table().into_iter().collect();
    let folder = root().join("clusterd/src");
    let (mut modules, mut wrong) = (BTreeSet::new(), vec![]);
    for path in sources(&folder) {
        let file = path.strip_prefix(&folder).expect("a file of the folder");
        let first = file.iter().next().and_then(|name| name.to_str());
        let module = first.expect("a name").trim_end_matches(".rs").to_owned();
        // The root of the crate uses all modules.
        if module == "lib" || module == "main" {
            continue;
        }
        modules.insert(module.clone());
        if file.ends_with("tests.rs") {
            continue;
        }
        let text = std::fs::read_to_string(&path).expect("a source file");
        for used in names_after_crate(&text) {
            let is_allowed = table.get(&module).is_some_and(|uses| uses.contains(used));
            // Other names are items of the crate's root.
            if used.is_empty() {
                wrong.push(format!("{}: name one module per use", file.display()));
            } else if table.contains_key(used) && used != module && !is_allowed {
                wrong.push(format!("{}: {module} -> {used}", file.display()));
            }
        }
    }
    let in_table: BTreeSet<String> = table.into_keys().collect();
    assert_eq!(
        in_table, modules,
        "docs/internals/architecture.md (left) and clusterd/src (right) name different modules"
    );
    assert!(
        wrong.is_empty(),
        "uses that docs/internals/architecture.md does not allow: {wrong:#?}"
    );
}

/// So there are no cycles.
#[test]
fn modules_use_only_modules_of_rows_above() {
    let mut above = BTreeSet::new();
    for (module, uses) in module_table() {
        let below: Vec<_> = uses.difference(&above).collect();
        assert!(below.is_empty(), "{module} uses {below:?}, which follow it");
        above.insert(module);
    }
}

/// A pure crate's `clippy.toml` is what keeps clocks, files and threads out of it; without the file clippy would allow them.
#[test]
fn guarded_crates_have_their_clippy_bans() {
    let folders = [
        "planner/repr",
        "planner/plan",
        "planner",
        "raft/state",
        "raft",
        "mesh/protocol",
        "mesh",
        "clusterd/controller",
        "clusterd/storage",
        "clusterd/connect",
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

/// The stages of the planner after a query has become a relational plan. Each may use those before it.
const STAGES: [&str; 5] = ["plans", "access", "transform", "lower_lir", "optimize"];

#[test]
fn stages_of_the_planner_use_those_before_them() {
    let folder = root().join("planner/src");
    let mut wrong = vec![];
    for (place, stage) in STAGES.iter().enumerate() {
        let mut files = sources(&folder.join(stage));
        files.push(folder.join(format!("{stage}.rs")));
        files.retain(|file| !file.ends_with("tests.rs") && !file.ends_with("random.rs"));
        for file in files {
            let text = std::fs::read_to_string(&file).expect("a source file");
            let used = names_after_crate(&text);
            let later = STAGES[place + 1..]
                .iter()
                .filter(|later| used.contains(**later));
            wrong.extend(later.map(|later| format!("{}: {stage} -> {later}", file.display())));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
