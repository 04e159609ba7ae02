#!/bin/bash
# Runs real clients against the server at PGHOST PGPORT PGUSER PGDATABASE.
#   run.sh [group ...]      groups: the functions below, and haproxy with KIT_NODES="host:port ..." (default: all)
#   KIT_CASE=glob           only the cases whose name matches (a whole name for tokio-postgres)
#   KIT_PY=python with py/requirements.txt, KIT_NODE=directory with node_modules for js/package.json, KIT_RUST=the built rust/ kit
#   KIT_DBT=python with py/dbt-requirements.txt, KIT_JDBC=the driver's jar (default: Debian's), for a JDK 17 or later
# Prints one PASS, FAIL or SKIP line per case. A group that cannot run is a FAIL.
cd "$(dirname "$0")" || exit 2
. ./lib.sh
PY=${KIT_PY:-python3}
js() { cp js/*.mjs "${KIT_NODE:?set KIT_NODE to a directory with node_modules}" && (cd "$KIT_NODE" && timeout 300 node "$1"); }
group() {
  case $1 in
  psql) bash sh/psql.sh ;;
  pgbench) bash sh/pgbench.sh ;;
  stream) bash stream/stream.sh ;;
  haproxy) bash lb/haproxy.sh ;;
  psycopg2 | psycopg3 | asyncpg | sqlalchemy | django) timeout 300 "$PY" "py/$1_cases.py" ;;
  dbt) KIT_TIMEOUT=$((3 * KIT_TIMEOUT)) timeout 300 "${KIT_DBT:-$PY}" py/postgres_dbt_cases.py ;;
  dbt-materialize) KIT_TIMEOUT=$((3 * KIT_TIMEOUT)) timeout 300 "${KIT_DBT:-$PY}" py/materialize_dbt_cases.py ;;
  jdbc) timeout 300 java -cp "${KIT_JDBC:-/usr/share/java/postgresql.jar}" java/Jdbc.java ;;
  node-pg) js pg.mjs ;;
  orms) js orms.mjs ;;
  activerecord) timeout 300 ruby -W0 ruby/activerecord.rb ;;
  tokio-postgres) timeout 300 "${KIT_RUST:?set KIT_RUST to the built rust/ kit}" ;;
  *) echo "unknown group $1" >&2; exit 2 ;;
  esac
}
[ $# -gt 0 ] || set -- $KIT_GROUPS ${KIT_NODES:+haproxy}
for g in "$@"; do
  lines=$(group "$g" 2>/dev/null | grep -E '^(PASS|FAIL|SKIP) ')
  printf '%s\n' "${lines:-FAIL $g: the group printed no case}"
done
