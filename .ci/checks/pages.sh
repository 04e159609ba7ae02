# shellcheck shell=bash
# Pages stay cheap as the data grows, and beside a user who overloads the node.

check_pages() {
  release_build && "${target:?}/release/bench" pages --binary "$target/release/clusterd"
}
