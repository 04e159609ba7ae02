# shellcheck shell=bash
# Procrastinate's workers behind a balancer, while nodes are killed. QUEUE_JOBS sets another number of jobs.

check_queue() {
  local nodes index
  make_scratch
  apt_install psql postgresql-client
  python_with tests/clients/queue/requirements.txt
  start_mesh
  read -ra nodes <<<"${mesh_nodes:?}"
  # The nodes are the first processes that this check has started.
  for index in "${!nodes[@]}"; do nodes[index]+="=${pids[index]:?}"; done
  start_balancer
  mkdir "${scratch:?}/queue"
  PGHOST=127.0.0.1 PGPORT=${lb_port:?} PGUSER=clusterd PGDATABASE=clusterd \
    "$scratch/venv/bin/python" -Bu tests/clients/queue/check.py --jobs "${QUEUE_JOBS:-10000}" "$scratch/queue" "${nodes[@]}" && return
  tail -n 30 "$scratch"/queue/worker-*.log
  show_log_on 1
}
