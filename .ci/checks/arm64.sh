# shellcheck shell=bash
# The server for ARM64 Linux, under an emulator. The tests themselves run natively. An emulator on x86-64 orders memory
# accesses more strictly than an ARM processor does, so this check finds no data races.

arm64_target=aarch64-unknown-linux-gnu

# Under the emulator, a debug build misses the deadlines of the tests.
arm64_build() {
  apt_install aarch64-linux-gnu-gcc gcc-aarch64-linux-gnu libc6-dev-arm64-cross
  rustup target add $arm64_target || die "rustup target add $arm64_target"
  CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc \
    cargo build --profile quick --target $arm64_target --target-dir "${target:?}/arm64" --locked
}

check_arm64() {
  local emulated
  apt_install qemu-aarch64 qemu-user
  arm64_build || return 1
  make_scratch
  emulated=${scratch:?}/clusterd
  printf '#!/bin/bash\nexec qemu-aarch64 -cpu neoverse-n1 -L /usr/aarch64-linux-gnu %q "$@"\n' \
    "$(realpath "$target/arm64/$arm64_target/quick/clusterd")" >"$emulated" && chmod +x "$emulated" || return 1
  CLUSTERD_TEST_BINARY=$emulated CLUSTERD_TEST_PLATFORM=aarch64 named_tests \
    statements::sql::records_hold \
    operations::releases::the_data_of_a_single_node_open_whole \
    operations::releases::the_data_of_three_nodes_open_whole \
    operations::releases::backups_of_releases_come_back_with_their_rules \
    maintenance::on_disk::the_golden_checkpoint_resumes \
    environment::platforms::nodes_of_two_binaries_have_the_same_state
}

# Runs these tests of tests/it. Cargo alone would pass if a name matched nothing.
named_tests() { # name...
  readme_tests --test it -- --include-ignored --test-threads 2 --exact "$@" | tee "$scratch/tests.log"
  grep -q "^test result: ok. $# passed" "$scratch/tests.log"
}
