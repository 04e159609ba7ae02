# Alerts for all environments that one Prometheus scrapes. See docs/operations/monitoring.md.
# Targets need the label clusterd_environment, pool nodes also clusterd_role="pool",
# and a scrape interval of 15 seconds or less.
groups:
  - name: clusterd-availability
    rules:
      # Deleted pods leave no target, so only the past says that there should be some.
      - alert: ClusterdEnvironmentDown
        expr: |
          group by (clusterd_environment) (last_over_time(up{clusterd_environment!=""}[1d]))
          unless on (clusterd_environment) up == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.clusterd_environment }} can be scraped"
          description: Check the nodes, and the token and authority of the scrape job. After an uninstall, silence this for a day.

      # The log grows every second, also when idle. clusterd_raft_leader would not do: without a majority
      # it can keep naming the last leader. `and` leaves out the last samples of nodes that are gone.
      - alert: ClusterdNoLeader
        expr: max by (clusterd_environment) (abs(idelta(clusterd_env_applied_index[1m])) and clusterd_env_applied_index) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.clusterd_environment }} commits nothing"
          description: Nothing can be written. Bring back a majority of the voters.

      - alert: ClusterdNodeDown
        expr: up{clusterd_environment!="", clusterd_role!="pool"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.clusterd_environment }} cannot be scraped"
          description: The others serve while a majority is left. Restart or replace the node before the next one fails.

      # A pool node is a target before it has joined, and after it was removed.
      - alert: ClusterdPoolNodeDown
        expr: up{clusterd_environment!="", clusterd_role="pool"} == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Pool node {{ $labels.instance }} of {{ $labels.clusterd_environment }} cannot be scraped"
          description: SHOW CLUSTER REPLICAS says what its replica waits for.

      # Members call each other twice a second. So this finds a deleted pod, which has no `up`,
      # and ignores a removed node, which nobody calls.
      - alert: ClusterdNodeUnreachable
        expr: |
          sum by (clusterd_environment, peer) (rate(clusterd_mesh_requests_failed_total{lane="control"}[1m])) > 0
          unless sum by (clusterd_environment, peer) (rate(clusterd_mesh_requests_received_total{lane="control"}[1m])) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.peer }} of {{ $labels.clusterd_environment }} does not answer the other nodes"
          description: SHOW NODES has its address. Bring it back, or remove it.

      - alert: ClusterdNodeStalled
        expr: |
          idelta(clusterd_env_applied_index[1m]) == 0
          and on (clusterd_environment) idelta(clusterd_env_applied_index[1m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.clusterd_environment }} applies no commits"
          description: It cannot run strict statements. Check its network and disk.

      - alert: ClusterdFewVoters
        expr: |
          max by (clusterd_environment) (clusterd_raft_voters{group="0"}) < 3
          and count by (clusterd_environment) (clusterd_build_info{clusterd_role!="pool"}) >= 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.clusterd_environment }} has fewer than three voters"
          description: The loss of one node may stop the environment. Look for drained nodes in SHOW NODES.

  - name: clusterd-resources
    rules:
      - alert: ClusterdMemoryHigh
        expr: clusterd_resident_memory_bytes / clusterd_memory_limit_bytes > 0.9
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.clusterd_environment }} is near its memory limit"
          description: It will soon end views and queries. Give it more memory, or fewer views.

      - alert: ClusterdViewsEnded
        expr: increase(clusterd_dataflows_given_up_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.clusterd_environment }} has ended dataflows for lack of memory"
          description: Give the node more memory, or fewer views.

      - alert: ClusterdRowsRefused
        expr: clusterd_memory_low == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.clusterd_environment }} refuses new rows for lack of memory"
          description: Give the node more memory, or delete rows.

      # The log, snapshots and merges need about 2.5 GiB.
      - alert: ClusterdDiskLow
        expr: clusterd_disk_free_bytes < 3 * 2^30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.clusterd_environment }} has little disk space left"
          description: Enlarge the disk before writes fail.

      - alert: ClusterdDiskFull
        expr: clusterd_wal_disk_low == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} of {{ $labels.clusterd_environment }} is full"
          description: Enlarge the disk, or delete data.

      - alert: ClusterdNoRoomForParts
        expr: clusterd_part_disk_full == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.clusterd_environment }} has no room for parts"
          description: Enlarge the disk, or add a node.

      - alert: ClusterdFewCopies
        expr: max by (clusterd_environment) (clusterd_under_replicated_parts) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Parts of {{ $labels.clusterd_environment }} have too few copies"
          description: A node is down or full, and no other takes its parts. mz_internal.mz_table_storage names the tables.

      - alert: ClusterdCriticalZone
        expr: max by (clusterd_environment) (clusterd_critical_zones and clusterd_zones > 1) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.clusterd_environment }} would not survive the loss of a zone"
          description: mz_internal.mz_zones says what is at risk. Three zones need running nodes with free disk space.

      - alert: ClusterdDamagedParts
        expr: clusterd_damaged_parts > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.clusterd_environment }} has damaged parts"
          description: Check the disk. If this lasts, no node that answers has an intact copy. mz_internal.mz_parts names the files.

  - name: clusterd-work
    rules:
      - alert: ClusterdSlowStatements
        expr: histogram_quantile(0.99, sum by (clusterd_environment, le) (rate(clusterd_statement_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "Over 1% of the statements of {{ $labels.clusterd_environment }} take more than a second"
          description: Look at clusterd_wal_sync_seconds (disk) and clusterd_task_busy_seconds_total (CPU).

      # A series begins with its first error, which increase() does not count.
      - alert: ClusterdServerErrors
        expr: |
          sum by (clusterd_environment, sqlstate) (
            increase(clusterd_errors_total{sqlstate=~"XX...|53...|57P03|08..."}[5m]) > 0
            or (
              clusterd_errors_total{sqlstate=~"XX...|53...|57P03|08..."}
              unless clusterd_errors_total offset 5m
              and ignoring (sqlstate) up offset 5m == 1
            )
          )
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.clusterd_environment }} get error {{ $labels.sqlstate }}"
          description: These come from bugs, limits, lost connections or a missing leader. Read the logs.

      # A CLUSTER without replicas is not meant to keep up.
      - alert: ClusterdViewsBehind
        expr: max by (clusterd_environment, cluster) (clusterd_cluster_lag_seconds and clusterd_replicas > 0) > 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "CLUSTER {{ $labels.cluster }} of {{ $labels.clusterd_environment }} is over a minute behind"
          description: Unless it is still building its views, give it more WORKERS or fewer views.

      - alert: ClusterdSourceFailed
        expr: max by (clusterd_environment, source) (clusterd_source_status{status="failed"} or clusterd_source_failed_tables) > 0
        labels: {severity: critical}
        annotations:
          summary: "Source {{ $labels.source }} of {{ $labels.clusterd_environment }}, or one of its tables, has failed"
          description: Follow the hint in mz_internal.mz_source_statuses.

      - alert: ClusterdSourceStalled
        expr: max by (clusterd_environment, source) (clusterd_source_status{status=~"stalled|paused"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Source {{ $labels.source }} of {{ $labels.clusterd_environment }} makes no progress"
          description: mz_internal.mz_source_statuses has the error.

      - alert: ClusterdSinkFailed
        expr: max by (clusterd_environment, sink) (clusterd_sink_status{status="failed"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "Sink {{ $labels.sink }} of {{ $labels.clusterd_environment }} has failed"
          description: Follow the hint in mz_internal.mz_sink_statuses.

      - alert: ClusterdSinkStalled
        expr: max by (clusterd_environment, sink) (clusterd_sink_status{status=~"stalled|paused"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Sink {{ $labels.sink }} of {{ $labels.clusterd_environment }} makes no progress"
          description: mz_internal.mz_sink_statuses has the error.

  - name: clusterd-maintenance
    rules:
      - alert: ClusterdBug
        expr: clusterd_caught_panics_total > 0 or clusterd_negative_groups_total > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.clusterd_environment }} has met a bug"
          description: Report it, with the node's log.

      - alert: ClusterdPoolNodeWaits
        expr: min by (clusterd_environment) (clusterd_pool_problems) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A pool node of {{ $labels.clusterd_environment }} cannot start"
          description: SHOW CLUSTER REPLICAS has the reason.

      - alert: ClusterdOrchestratorFails
        expr: sum by (clusterd_environment) (rate(clusterd_orchestrator_failed_rounds_total[2m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The orchestrator of {{ $labels.clusterd_environment }} keeps failing"
          description: The log of ENV's leader has the error.

      - alert: ClusterdClockWrong
        expr: abs(clusterd_clock_error_seconds) > 1 or clusterd_clocks_disagree == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} of {{ $labels.clusterd_environment }} differs from the others"
          description: Set the clocks right.

      - alert: ClusterdCertificateExpires
        expr: clusterd_tls_certificate_expires_seconds - time() < 14 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} of {{ $labels.clusterd_environment }} expires within 14 days"
          description: Replace the files of --tls-cert and --tls-key.

      - alert: ClusterdMixedVersions
        expr: count by (clusterd_environment) (group by (clusterd_environment, version) (clusterd_build_info)) > 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "The nodes of {{ $labels.clusterd_environment }} run different releases"
          description: Finish the upgrade.
