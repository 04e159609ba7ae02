# shellcheck shell=bash
# Random programs of functions, procedures and triggers must run as they do in PostgreSQL 15.

check_routines() {
  release_build || return 1
  make_scratch
  start_postgres
  random_routines "${target:?}/release" --programs 20000 --jobs 2
}

# It needs the PostgreSQL of start_postgres.
random_routines() { # folder-of-the-programs argument...
  "$1/jepsen" routines --binary "$1/clusterd" --seed 1 --reference "clusterd@127.0.0.1:${pg_port:?}/reference" "${@:2}"
}
