//! Compiles the library that delays a node's syncs. `src/mesh/syncs.rs` embeds it.

use std::path::Path;
use std::process::Command;

const SOURCE: &str = "src/mesh/syncs.c";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let out = std::env::var("OUT_DIR").expect("cargo sets OUT_DIR");
    let status = Command::new("cc")
        .args(["-shared", "-fPIC", "-O1", SOURCE, "-o"])
        .arg(Path::new(&out).join("syncs.so"))
        .status()
        .expect("the tests need the C compiler `cc`");
    assert!(status.success(), "cc cannot compile {SOURCE}");
}
