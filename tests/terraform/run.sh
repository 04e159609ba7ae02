#!/usr/bin/env bash
# Applies, changes and destroys main.tf with OpenTofu, and checks each step in SQL.
#
#   tests/terraform/run.sh SQL-PORT FOLDER-OF-PROVIDERS
#
# Needs tofu, psql and a new node on 127.0.0.1. `.ci/run terraform` provides them.
set -euo pipefail
export PGHOST=127.0.0.1 PGPORT=$1 PGUSER=clusterd PGPASSWORD=testpassword
providers=$(realpath "$2")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp "$(dirname "${BASH_SOURCE[0]}")/main.tf" "$work"
cd "$work"

# No update check and no registry.
export CHECKPOINT_DISABLE=1 TF_INPUT=0 TF_CLI_CONFIG_FILE=$work/tofurc
cat >tofurc <<END
disable_checkpoint = true
provider_installation {
  filesystem_mirror { path = "$providers" }
}
END

tofu_exits() { # status argument...
  local status=0
  echo "tofu ${*:2}"
  tofu "${@:2}" -no-color >log 2>&1 || status=$?
  [ "$status" = "$1" ] || { cat log; echo "exit status $status, expected $1"; exit 1; }
}

apply() {
  tofu_exits 0 apply -auto-approve
  tofu_exits 0 plan -detailed-exitcode
}

expect() { # database sql answer
  local answer
  answer=$(psql -qXAt -v VERBOSITY=sqlstate -d "$1" -c "$2" 2>&1) || true
  [ "$answer" = "$3" ] || { echo "$2: '$answer', expected '$3'"; exit 1; }
}

state="select rolconnlimit, pg_has_role('app', 'staff', 'member'), pg_get_userbyid(datdba), nspname
  from pg_roles, pg_database, pg_namespace where rolname = 'app' and datname = 'shop' and nspname in ('drafts', 'archive')"

# Once any role has a password, every login needs one.
psql -qX -d clusterd -c "alter role clusterd password '$PGPASSWORD'"
tofu_exits 0 init
apply
expect shop "$state" '10|t|clusterd|drafts'
expect shop 'create table sales.orders (id int)' ''
PGUSER=app PGPASSWORD='first password' expect shop 'select count(*) from orders' 0
PGUSER=app PGPASSWORD='first password' expect shop 'insert into orders values (1)' 'ERROR:  42501'

export TF_VAR_changed=true
apply
expect shop "$state" '20|f|staff|archive'
PGUSER=app PGPASSWORD='second password' expect shop 'insert into orders values (1) returning id' 1

# A change by hand shows in the plan, and is undone.
expect shop 'revoke insert on sales.orders from app' ''
tofu_exits 2 plan -detailed-exitcode
apply

tofu_exits 0 destroy -auto-approve
expect clusterd "select rolname from pg_roles where rolname in ('app', 'staff') union select datname from pg_database where datname = 'shop'" ''
