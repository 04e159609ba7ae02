#!/usr/bin/env bash
# make.sh BINARY VERSION: writes the data directories of a release, as its killed processes leave them, a backup, and what it answers. Needs psql, curl, zstd and GNU tar.
# VERSION/setup.sql and VERSION/queries.sql follow the common ones. tests/it/operations/releases.rs
# opens them with the present binary.
set -eu
binary=$(realpath "$1") version=$2
cd "$(dirname "$0")"
exec 9>"${TMPDIR:-/tmp}/clusterd-127.0.47.lock"
flock 9
scratch=$(mktemp -d)
trap 'jobs -p | xargs -r kill -9; rm -rf "$scratch"' EXIT
sql() { psql -wX -h "$1" -p 6875 -U clusterd -v ON_ERROR_STOP=1 -qAt -f "$2" clusterd; }
start() { # directory node extra-flags...
  local dir=$1 host=127.0.47.$2
  "$binary" --data-dir "$scratch/$dir/node$2" --sql-addr "$host:6875" --http-addr "$host:6876" --mesh-addr "$host:2100" "${@:3}" >"$scratch/$dir$2.log" 2>&1 &
}
ready() { until curl -sf "http://127.0.47.$1:6876/readyz" >/dev/null; do sleep 0.2; done; }
set_up() { # host
  sql "$1" <(cat setup.sql "$version/setup.sql")
  # Load generators work in the background.
  local auctions=0
  while [ "$auctions" != 5 ]; do
    sleep 0.2
    auctions=$(sql "$1" <(echo "select count(*) from auctions"))
  done
}
stop() {
  jobs -p | xargs -r kill -9
  wait || true
}
pack() { # directory
  stop
  tar -S --owner=0 --group=0 --mtime=2026-01-01 --sort=name -C "$scratch" -cf - "$1" | zstd -q -19 -f -o "$version/$1.tar.zst"
}
# From feature level 2 on, this puts most tables into parts.
CLUSTERD_TAIL_BYTES=4kB start one 1
ready 1
set_up 127.0.47.1
sql 127.0.47.1 <(cat queries.sql "$version/queries.sql") >"$version/answers"
mkdir "$scratch/backup"
"$binary" backup --sql-addr 127.0.47.1:6875 --out "$scratch/backup/file"
# These rows have to go through the log.
stop
start one 1
ready 1
sql 127.0.47.1 snapshot.sql
until ls "$scratch"/one/node1/snapshots/env/*.snap >/dev/null 2>&1; do sleep 0.2; done
sql 127.0.47.1 <(echo "insert into sales.nothing values (7)")
pack one
pack backup
token=$("$binary" token new | head -n 1)
for node in 1 2 3; do CLUSTERD_TAIL_BYTES=4kB start three "$node" --join 127.0.47.1:2100,127.0.47.2:2100,127.0.47.3:2100 --bootstrap-expect 3 --join-token "$token"; done
for node in 1 2 3; do ready "$node"; done
set_up 127.0.47.2
pack three
