# shellcheck shell=bash
# Queries cost what they return, and the views that answer them give the answers of their tables.

check_cliffs() {
  release_build || return 1
  make_scratch
  start_postgres
  "${target:?}/release/jepsen" cliffs --binary "$target/release/clusterd" --seed 2 \
    --reference "clusterd@127.0.0.1:${pg_port:?}/reference"
}

check_matching() {
  local bug
  release_build && debug_build || return 1
  random_matching "${target:?}/release" --queries 50000 || return 1
  for bug in h188 h188h h189 h189d h194 h194e h194s; do
    random_matching "$target/debug" --queries 20000 --planted "$bug" | cut -c 1-100 | tail -n 1
    [ "${PIPESTATUS[0]}" = 0 ] || return 1
  done
  for bug in h193 h193n; do
    interleave "$target/debug" --seed 1 --theme reports --drawn-only --interleavings 4000 --planted "$bug" | tail -n 1
    [ "${PIPESTATUS[0]}" = 0 ] || return 1
  done
}

random_matching() { # folder-of-the-programs argument...
  "$1/jepsen" matching --binary "$1/clusterd" --seed 1 "${@:2}"
}

check_django() {
  debug_build || return 1
  make_scratch
  apt_install psql postgresql-client
  python_with tests/clients/django/requirements.txt
  start_clusterd debug
  PGHOST=127.0.0.1 PGPORT=${sql_port:?} PGUSER=clusterd PGDATABASE=clusterd \
    "${scratch:?}/venv/bin/python" -B tests/clients/django/check.py "$scratch"
}
