//! Has the linker replace one function of librdkafka. `src/native/hints.rs` says why.

use std::path::Path;
use std::{env, fs, io};

const SCRIPT_NAME: &str = "rdkafka_hints.ld";
/// An assignment in a linker script wins over the definition in a library.
const SCRIPT: &str = "rd_kafka_metadata_update_op = clusterd_ignore_leader_hint;\n";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    // The linkers of other systems may not read scripts.
    if env::var("CARGO_CFG_TARGET_OS").as_deref() != Ok("linux") {
        return Ok(());
    }
    let folder = env::var("OUT_DIR").expect("cargo sets it");
    fs::write(Path::new(&folder).join(SCRIPT_NAME), SCRIPT)?;
    // Unlike an argument for the linker, a library reaches every program that uses this crate. Linkers take a script in its place.
    println!("cargo::rustc-link-search=native={folder}");
    println!("cargo::rustc-link-lib=static:-bundle,+verbatim={SCRIPT_NAME}");
    Ok(())
}
