#!/usr/bin/env bash
# make.sh BINARY: writes the golden checkpoint, a data directory in which each line of views.sql is a view with
# a checkpoint. Needs psql, zstd and GNU tar. tests/it/maintenance/on_disk.rs resumes it with another build.
set -eu
binary=$(realpath "$1")
cd "$(dirname "$0")"
exec 9>"${TMPDIR:-/tmp}/clusterd-127.0.47.lock"
flock 9
scratch=$(mktemp -d) host=127.0.47.1
trap 'jobs -p | xargs -r kill -9; rm -rf "$scratch"' EXIT
sql() { psql -wX -h $host -p 6875 -U clusterd -v ON_ERROR_STOP=1 -qAt "$@" clusterd; }
"$binary" --data-dir "$scratch/node" --sql-addr $host:6875 --http-addr $host:6876 --mesh-addr $host:2100 \
  --view-memory-bytes 0 --checkpoint-seconds 3600 >"$scratch/log" 2>&1 &
server=$!
until sql -c '' 2>/dev/null; do sleep 0.2; done
sql -f setup.sql -f <(awk '{print "create materialized view v" NR " as " $0 ";"}' views.sql)
covered='select count(checkpoint_age_seconds) from mz_internal.mz_view_storage'
until [ "$(sql -c "$covered")" -gt "$(wc -l <views.sql)" ]; do sleep 0.2; done
sql -c 'update t set s = s || id where id % 9 = 0'
kill $server
wait
tar -S --owner=0 --group=0 --mtime=2026-01-01 --sort=name -C "$scratch" -cf - node | zstd -q -19 -f -o node.tar.zst
