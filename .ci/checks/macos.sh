# shellcheck shell=bash
# The Rust code of the workspace and its tests passes the type check for macOS. Nothing is linked or run.

check_macos() { # argument-of-cargo...
  rustup target add aarch64-apple-darwin || die "rustup target add aarch64-apple-darwin"
  # The C code of dependencies needs Apple's SDK. A type check does not use it, so `true` stands in for the compiler.
  CC_aarch64_apple_darwin=true AR_aarch64_apple_darwin=true CARGO_TARGET_AARCH64_APPLE_DARWIN_RUSTFLAGS='-D warnings' \
    cargo check --target aarch64-apple-darwin --target-dir "${target:?}/macos" --workspace --all-targets --locked "$@"
}
