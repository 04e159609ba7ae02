# shellcheck shell=bash
# The tests of packed rows, and of the containers and traces of dataflows in memory, under Valgrind. Their programs use
# the system's allocator, so Valgrind knows the bounds of each allocation.

check_memcheck() {
  apt_install valgrind valgrind
  apt_install jq jq
  make_scratch
  readme_tests --no-run --message-format json >"${scratch:?}/artifacts.json" &&
    under_valgrind clusterd/compute src/lib.rs data:: &&
    under_valgrind planner/row_mfp src/lib.rs tests:: &&
    under_valgrind clusterd/compute src/lib.rs trace:: &&
    under_valgrind planner/repr tests/rows.rs ''
}

under_valgrind() { # crate-folder root-file-of-the-test-program filter
  local program
  program=$(jq -r --arg file "/$1/$2" 'select(.executable and (.target.src_path | endswith($file))).executable' "$scratch/artifacts.json")
  (cd "$1" && set -o pipefail && valgrind -q --error-exitcode=1 "$program" "$3" | tee "$scratch/tests.log") &&
    grep -q '^test result: ok. [1-9]' "$scratch/tests.log"
}
