//! The sqllogictest files of `tests/sql`, each on a node of its own. `SLT=join` runs only those
//! with that word in their name.

use std::path::{Path, PathBuf};

use slt::parse::{Server, records};
use slt::run::{Count, exceptions};

use crate::support::node::{Node, run};

const EXCEPTIONS: &str = include_str!("../../slt/exceptions.txt");
const COUNTS: &str = include_str!("../../slt/counts.txt");

#[test]
fn records_hold() {
    run_files(false, &[]);
}

#[test]
#[ignore = "slow"]
fn records_hold_with_tables_in_parts() {
    let part_reads = run_files(false, &["--tail-bytes", "256"]);
    assert!(part_reads > 0.0);
}

#[test]
#[ignore = "slow"]
fn records_hold_as_maintained_views() {
    run_files(true, &[]);
}

/// Returns the number of blocks that were read from parts.
fn run_files(maintained: bool, flags: &[&str]) -> f64 {
    let (mut wrong, mut part_reads) = (vec![], 0.0);
    for path in files() {
        let name = path.file_name().expect("a name").to_string_lossy();
        let node = Node::start_with(|launch| launch.args(flags));
        let count = run_file(&node, &path, &name, maintained);
        part_reads += node.server.metrics().expect("metrics")[r#"clusterd_part_block_reads_total{source="disk"}"#];
        if count.failed > 0 || count.passed == 0 || count.unsupported > unsupported_max(&name) {
            wrong.push(format!("{name}: {count}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    part_reads
}

fn files() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/sql");
    let word = std::env::var("SLT").unwrap_or_default();
    let entries = std::fs::read_dir(folder).expect("tests/sql");
    let mut files: Vec<PathBuf> = entries
        .map(|entry| entry.expect("an entry"))
        .filter(|entry| entry.file_name().to_string_lossy().contains(&word))
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "slt"))
        .collect();
    assert!(!files.is_empty(), "no file has {word:?} in its name");
    files.sort();
    files
}

fn run_file(node: &Node, path: &Path, name: &str, maintained: bool) -> Count {
    let text = std::fs::read_to_string(path).expect(name);
    let records = records(&text, Server::Clusterd).expect(name);
    let exceptions = exceptions(EXCEPTIONS).expect("exceptions.txt");
    let mut count = Count::default();
    run(async {
        let target = node.server.target();
        let counted = slt::run::file(&target, name, &records, &exceptions, 0, maintained);
        count = counted.await.expect(name);
    });
    count
}

/// How many records of a file may be refused with 0A000, according to `counts.txt`.
fn unsupported_max(name: &str) -> usize {
    let of_file = |line: &str| {
        let (file, counts) = line.split_once(": ")?;
        let last = counts.rsplit(", ").next().filter(|_| file == name)?;
        last.strip_suffix(" not supported yet")?.parse().ok()
    };
    COUNTS.lines().find_map(of_file).unwrap_or(0)
}
