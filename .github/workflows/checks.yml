name: checks
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  linux:
    strategy:
      fail-fast: false
      matrix:
        command: [.ci/run, .ci/run build sim slow]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The checks install Debian's packages, and their tests mount file systems.
    container:
      image: rust:1-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: ${{ matrix.command }}
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - run: cargo test --workspace --locked --no-fail-fast
      - run: cargo test --workspace --locked --no-fail-fast --bin jepsen --bin bench
