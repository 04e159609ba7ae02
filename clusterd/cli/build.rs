//! Sets `UNOPTIMIZED_PROFILE` to the name of the Cargo profile, unless that optimizes all crates.

use std::env::var;
use std::path::Path;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // No profile optimizes this crate without optimizing all others.
    if var("OPT_LEVEL").is_ok_and(|level| level != "0") {
        return;
    }
    // Cargo names a custom profile only in this path: target/PROFILE/build/...
    let out_dir = var("OUT_DIR").unwrap_or_default();
    let mut folders = Path::new(&out_dir).iter().rev();
    if let Some(profile) = folders
        .find(|name| *name == "build")
        .and_then(|_| folders.next())
    {
        println!("cargo::rustc-env=UNOPTIMIZED_PROFILE={}", profile.display());
    }
}
