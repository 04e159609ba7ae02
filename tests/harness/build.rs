//! Compiles the library that delays a node's syncs. `src/mesh/syncs.rs` embeds it.

use std::path::Path;
use std::process::Command;

const SOURCE: &str = "src/mesh/syncs.c";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let out = std::env::var("OUT_DIR").expect("cargo sets OUT_DIR");
    let library = Path::new(&out).join("syncs.so");
    // Only on Linux do nodes load it.
    if std::env::var("CARGO_CFG_TARGET_OS").as_deref() != Ok("linux") {
        return std::fs::write(library, "").expect("OUT_DIR is writable");
    }
    let status = Command::new("cc")
        .args(["-shared", "-fPIC", "-O1", SOURCE, "-o"])
        .arg(library)
        .status()
        .expect("the tests need the C compiler `cc`");
    assert!(status.success(), "cc cannot compile {SOURCE}");
}
