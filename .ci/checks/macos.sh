# shellcheck shell=bash
# The Rust code of the workspace and its tests passes the type check for macOS. Nothing is linked or run.

check_macos() { # argument-of-cargo...
  # conda-forge lacks Apple's standard library for the pinned toolchain.
  cached rust-1.96-apple micromamba create -q -y -c conda-forge rust=1.96 rust-std-aarch64-apple-darwin=1.96 -p
  # The C code of dependencies needs Apple's SDK. A type check does not use it, so `true` stands in for the compiler.
  RUSTC=${cache:?}/rust-1.96-apple/bin/rustc CC_aarch64_apple_darwin=true AR_aarch64_apple_darwin=true \
    CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER=cc CARGO_TARGET_AARCH64_APPLE_DARWIN_RUSTFLAGS='-D warnings' \
    cargo check --target aarch64-apple-darwin --target-dir "${target:?}/macos" --workspace --all-targets --locked "$@"
}
