#!/usr/bin/env bash
# Builds target/optimized/clusterd with profile-guided optimization.
#   clusterd/package/optimize.sh [CARGO FLAG]...     such as --features connectors
# A first `dist` build counts its branches while tests/training runs against it. The compiler then uses those counts
# to inline and arrange the code of a second one.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
cargo_flags=("$@")
mkdir -p "${CARGO_TARGET_DIR:-target}"
target=$(cd "${CARGO_TARGET_DIR:-target}" && pwd)
work=$target/pgo
host=$(rustc --print host-tuple)
binary=$work/$host/dist/clusterd

# The format of profiles changes between versions of LLVM, so the tool must be the toolchain's own.
profdata=$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata
[ -x "$profdata" ] || rustup component add llvm-tools

# With --target, build scripts and macros do not get the flags. The encoded form allows spaces in paths.
build() { # rustc flag...
  local IFS=$'\x1f'
  CARGO_ENCODED_RUSTFLAGS="$*" cargo build --locked --profile dist -p clusterd --target "$host" --target-dir "$work" \
    "${cargo_flags[@]}"
}

build -Cprofile-generate
rm -rf "$work/counts"
cargo build --locked -p training
LLVM_PROFILE_FILE=$work/counts/%m.profraw "$target/debug/training" "$binary"

# Code that the training neglects must not get slower. --sparse omits the functions that never ran, so the compiler
# treats them as usual instead of as cold. -pgso=false keeps it from optimizing rare code for size.
"$profdata" merge --sparse --output "$work/clusterd.profdata" "$work/counts"
build "-Cprofile-use=$work/clusterd.profdata" -Cllvm-args=-pgso=false

mkdir -p "$target/optimized"
cp "$binary" "$target/optimized/clusterd"
echo "$target/optimized/clusterd"
