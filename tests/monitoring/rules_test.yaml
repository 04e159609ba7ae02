# For `promtool test rules`. In each test, environment `bad` has the fault, and `good` has something close to it.
# All firing alerts are compared, so each test also shows that the others stay silent.
rule_files: [../../clusterd/package/chart/files/rules.yaml]
evaluation_interval: 30s
tests:
  - name: all pods vanish, or are replaced
    interval: 30s
    input_series:
      - {series: 'up{clusterd_environment="bad", instance="n1"}', values: 1 1 stale}
      - {series: 'up{clusterd_environment="good", instance="n1"}', values: 1 1 stale _ 1x240}
    promql_expr_test:
      - expr: &firing count by (alertname, clusterd_environment) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ClusterdEnvironmentDown", clusterd_environment="bad"}', value: 1}
      - expr: *firing
        eval_time: 2h
        exp_samples:
          - {labels: '{alertname="ClusterdEnvironmentDown", clusterd_environment="bad"}', value: 1}

  - name: every scrape is refused
    interval: 30s
    input_series:
      - {series: 'up{clusterd_environment="bad", instance="n1"}', values: 0x10}
      - {series: 'up{clusterd_environment="good", instance="n1"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ClusterdEnvironmentDown", clusterd_environment="bad"}', value: 1}
          - {labels: '{alertname="ClusterdNodeDown", clusterd_environment="bad"}', value: 1}

  - name: a node is down, or restarts
    interval: 30s
    input_series:
      - {series: 'up{clusterd_environment="bad", instance="n1"}', values: 1 0x5 1x5}
      - {series: 'up{clusterd_environment="bad", instance="n2"}', values: 1x10}
      - {series: 'up{clusterd_environment="good", instance="n1"}', values: 1 0 0 1x10}
      - {series: 'up{instance="another-program"}', values: 0x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - expr: *firing
        eval_time: 90s
        exp_samples:
          - {labels: '{alertname="ClusterdNodeDown", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 4m, exp_samples: []}

  - name: a pool node never starts, or comes and goes
    interval: 30s
    input_series:
      - {series: 'up{clusterd_environment="bad", instance="n1"}', values: 1x40}
      - {series: 'up{clusterd_environment="bad", instance="p", clusterd_role="pool"}', values: 0x40}
      - {series: 'up{clusterd_environment="good", instance="n1"}', values: 1x40}
      - {series: 'up{clusterd_environment="good", instance="p", clusterd_role="pool"}', values: 0x8 1x8 0x4 stale}
      - {series: 'clusterd_env_applied_index{clusterd_environment="good", instance="p", clusterd_role="pool"}', values: _x9 0 0 500+30x4 620 620 stale}
      - {series: 'clusterd_env_applied_index{clusterd_environment="good", instance="n1"}', values: 200+30x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - {expr: *firing, eval_time: 11m, exp_samples: []}
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="ClusterdPoolNodeDown", clusterd_environment="bad"}', value: 1}

  - name: a pod vanishes as a member, or after its removal
    interval: 30s
    input_series:
      - {series: 'clusterd_mesh_requests_failed_total{clusterd_environment="bad", instance="n1", lane="control", peer="3"}', values: 0 0+60x10 600x10}
      - {series: 'clusterd_mesh_requests_received_total{clusterd_environment="bad", instance="n1", lane="control", peer="3"}', values: 0 60x10 120+60x10}
      - {series: 'clusterd_mesh_requests_failed_total{clusterd_environment="good", instance="n1", lane="control", peer="3"}', values: 0 0 5x20}
      - {series: 'clusterd_mesh_requests_received_total{clusterd_environment="good", instance="n1", lane="control", peer="3"}', values: 0 60x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 2m, exp_samples: []}
      - expr: *firing
        eval_time: 150s
        exp_samples:
          - {labels: '{alertname="ClusterdNodeUnreachable", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 7m, exp_samples: []}
    alert_rule_test:
      - alertname: ClusterdNodeUnreachable
        eval_time: 3m
        exp_alerts:
          - exp_labels: {clusterd_environment: bad, peer: "3", severity: warning}
            exp_annotations:
              summary: Node 3 of bad does not answer the other nodes
              description: SHOW NODES has its address. Bring it back, or remove it.

  - name: a node that is cut off does not make the others unreachable
    interval: 30s
    input_series:
      - {series: 'clusterd_mesh_requests_failed_total{clusterd_environment="bad", instance="n1", lane="control", peer="3"}', values: 0+60x10}
      - {series: 'clusterd_mesh_requests_failed_total{clusterd_environment="bad", instance="n3", lane="control", peer="2"}', values: 0+60x10}
      - {series: 'clusterd_mesh_requests_received_total{clusterd_environment="bad", instance="n1", lane="control", peer="2"}', values: 0+60x10}
      - {series: 'clusterd_mesh_requests_received_total{clusterd_environment="good", instance="n1", lane="control", peer="3"}', values: 0+60x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ClusterdNodeUnreachable", clusterd_environment="bad"}', value: 1}

  - name: the majority is lost, or an election is slow
    interval: 30s
    input_series:
      - {series: 'clusterd_env_applied_index{clusterd_environment="bad", instance="n1"}', values: 0 30x20}
      - {series: 'clusterd_env_applied_index{clusterd_environment="bad", instance="n2"}', values: 0 30 stale}
      - {series: 'clusterd_env_applied_index{clusterd_environment="good", instance="n1"}', values: 0 30 30+30x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - expr: *firing
        eval_time: 90s
        exp_samples:
          - {labels: '{alertname="ClusterdNoLeader", clusterd_environment="bad"}', value: 1}
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="ClusterdNoLeader", clusterd_environment="bad"}', value: 1}

  - name: one node applies nothing
    interval: 30s
    input_series:
      - {series: 'clusterd_env_applied_index{clusterd_environment="bad", instance="n1"}', values: 0+30x20}
      - {series: 'clusterd_env_applied_index{clusterd_environment="bad", instance="n2"}', values: 7x20}
      - {series: 'clusterd_env_applied_index{clusterd_environment="good", instance="n1"}', values: 0+30x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: []}
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ClusterdNodeStalled", clusterd_environment="bad"}', value: 1}

  - name: one voter among three core nodes, or beside two pool nodes
    interval: 30s
    input_series:
      - {series: 'clusterd_raft_voters{clusterd_environment="bad", instance="n1", group="0"}', values: 1x30}
      - {series: 'clusterd_build_info{clusterd_environment="bad", instance="n1"}', values: 1x30}
      - {series: 'clusterd_raft_voters{clusterd_environment="good", instance="n1", group="0"}', values: 1x30}
      - {series: 'clusterd_build_info{clusterd_environment="good", instance="n1"}', values: 1x30}
      - {series: 'clusterd_build_info{clusterd_environment="bad", instance="n2"}', values: 1x30}
      - {series: 'clusterd_build_info{clusterd_environment="good", instance="p2", clusterd_role="pool"}', values: 1x30}
      - {series: 'clusterd_build_info{clusterd_environment="bad", instance="n3"}', values: 1x30}
      - {series: 'clusterd_build_info{clusterd_environment="good", instance="p3", clusterd_role="pool"}', values: 1x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="ClusterdFewVoters", clusterd_environment="bad"}', value: 1}

  - name: memory near the limit
    interval: 30s
    input_series:
      - {series: 'clusterd_resident_memory_bytes{clusterd_environment="bad", instance="n1"}', values: 91x10}
      - {series: 'clusterd_resident_memory_bytes{clusterd_environment="good", instance="n1"}', values: 89x10}
      - {series: 'clusterd_memory_limit_bytes{clusterd_environment="bad", instance="n1"}', values: 100x10}
      - {series: 'clusterd_memory_limit_bytes{clusterd_environment="good", instance="n1"}', values: 100x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ClusterdMemoryHigh", clusterd_environment="bad"}', value: 1}

  - name: views were ended now, or before a restart
    interval: 30s
    input_series:
      - {series: 'clusterd_dataflows_given_up_total{clusterd_environment="bad", instance="n1"}', values: 0 1x30}
      - {series: 'clusterd_dataflows_given_up_total{clusterd_environment="good", instance="n1"}', values: 3 0x30}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ClusterdViewsEnded", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 12m, exp_samples: []}

  - name: little disk space
    interval: 30s
    input_series:
      - {series: 'clusterd_disk_free_bytes{clusterd_environment="bad", instance="n1"}', values: 3200000000x20}
      - {series: 'clusterd_disk_free_bytes{clusterd_environment="good", instance="n1"}', values: 3300000000x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ClusterdDiskLow", clusterd_environment="bad"}', value: 1}

  - name: rows are refused
    interval: 30s
    input_series:
      - {series: 'clusterd_memory_low{clusterd_environment="bad", instance="n1"}', values: 0 1 0}
      - {series: 'clusterd_memory_low{clusterd_environment="good", instance="n1"}', values: 0 0 0}
    promql_expr_test:
      - expr: *firing
        eval_time: 30s
        exp_samples:
          - {labels: '{alertname="ClusterdRowsRefused", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 1m, exp_samples: []}

  - name: a full disk
    interval: 30s
    input_series:
      - {series: 'clusterd_wal_disk_low{clusterd_environment="bad", instance="n1"}', values: 0 1 0}
      - {series: 'clusterd_wal_disk_low{clusterd_environment="good", instance="n1"}', values: 0 0 0}
    promql_expr_test:
      - expr: *firing
        eval_time: 30s
        exp_samples:
          - {labels: '{alertname="ClusterdDiskFull", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 1m, exp_samples: []}

  - name: no room for parts
    interval: 30s
    input_series:
      - {series: 'clusterd_part_disk_full{clusterd_environment="bad", instance="n1"}', values: 0 1 0}
      - {series: 'clusterd_part_disk_full{clusterd_environment="good", instance="n1"}', values: 0 0 0}
    promql_expr_test:
      - expr: *firing
        eval_time: 30s
        exp_samples:
          - {labels: '{alertname="ClusterdNoRoomForParts", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 1m, exp_samples: []}

  - name: a damaged part
    interval: 30s
    input_series:
      - {series: 'clusterd_damaged_parts{clusterd_environment="bad", instance="n1"}', values: 0 1 0}
      - {series: 'clusterd_damaged_parts{clusterd_environment="good", instance="n1"}', values: 0 0 0}
    promql_expr_test:
      - expr: *firing
        eval_time: 30s
        exp_samples:
          - {labels: '{alertname="ClusterdDamagedParts", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 1m, exp_samples: []}

  - name: a panic
    interval: 30s
    input_series:
      - {series: 'clusterd_caught_panics_total{clusterd_environment="bad", instance="n1"}', values: 0 1 0}
      - {series: 'clusterd_caught_panics_total{clusterd_environment="good", instance="n1"}', values: 0 0 0}
    promql_expr_test:
      - expr: *firing
        eval_time: 30s
        exp_samples:
          - {labels: '{alertname="ClusterdBug", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 1m, exp_samples: []}

  - name: a negative group
    interval: 30s
    input_series:
      - {series: 'clusterd_negative_groups_total{clusterd_environment="bad", instance="n1"}', values: 0 1 0}
      - {series: 'clusterd_negative_groups_total{clusterd_environment="good", instance="n1"}', values: 0 0 0}
    promql_expr_test:
      - expr: *firing
        eval_time: 30s
        exp_samples:
          - {labels: '{alertname="ClusterdBug", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 1m, exp_samples: []}

  - name: a failed source
    interval: 30s
    input_series:
      - {series: 'clusterd_source_status{clusterd_environment="bad", instance="n1", source="s", status="failed"}', values: 0 1 0}
      - {series: 'clusterd_source_status{clusterd_environment="good", instance="n1", source="s", status="failed"}', values: 0 0 0}
    promql_expr_test:
      - expr: *firing
        eval_time: 30s
        exp_samples:
          - {labels: '{alertname="ClusterdSourceFailed", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 1m, exp_samples: []}

  - name: a failed sink
    interval: 30s
    input_series:
      - {series: 'clusterd_sink_status{clusterd_environment="bad", instance="n1", sink="s", status="failed"}', values: 0 1 0}
      - {series: 'clusterd_sink_status{clusterd_environment="good", instance="n1", sink="s", status="failed"}', values: 0 0 0}
    promql_expr_test:
      - expr: *firing
        eval_time: 30s
        exp_samples:
          - {labels: '{alertname="ClusterdSinkFailed", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 1m, exp_samples: []}

  - name: a failed table of a running source
    interval: 30s
    input_series:
      - {series: 'clusterd_source_failed_tables{clusterd_environment="bad", instance="n1", source="s"}', values: 0 1 0}
      - {series: 'clusterd_source_failed_tables{clusterd_environment="good", instance="n1", source="s"}', values: 0 0 0}
      - {series: 'clusterd_source_status{clusterd_environment="bad", instance="n1", source="s", status="failed"}', values: 0 0 0}
      - {series: 'clusterd_source_status{clusterd_environment="good", instance="n1", source="s", status="failed"}', values: 0 0 0}
    promql_expr_test:
      - expr: *firing
        eval_time: 30s
        exp_samples:
          - {labels: '{alertname="ClusterdSourceFailed", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 1m, exp_samples: []}

  - name: a stalled source moves to another node
    interval: 30s
    input_series:
      - {series: 'clusterd_source_status{clusterd_environment="bad", instance="n1", source="s", status="stalled"}', values: 1x9 stale}
      - {series: 'clusterd_source_status{clusterd_environment="bad", instance="n2", source="s", status="paused"}', values: _x10 1x20}
      - {series: 'clusterd_source_status{clusterd_environment="good", instance="n1", source="s", status="running"}', values: 1x30}
      - {series: 'clusterd_source_status{clusterd_environment="good", instance="n1", source="s", status="stalled"}', values: 0x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="ClusterdSourceStalled", clusterd_environment="bad"}', value: 1}

  - name: a stalled sink moves to another node
    interval: 30s
    input_series:
      - {series: 'clusterd_sink_status{clusterd_environment="bad", instance="n1", sink="s", status="stalled"}', values: 1x9 stale}
      - {series: 'clusterd_sink_status{clusterd_environment="bad", instance="n2", sink="s", status="paused"}', values: _x10 1x20}
      - {series: 'clusterd_sink_status{clusterd_environment="good", instance="n1", sink="s", status="running"}', values: 1x30}
      - {series: 'clusterd_sink_status{clusterd_environment="good", instance="n1", sink="s", status="stalled"}', values: 0x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="ClusterdSinkStalled", clusterd_environment="bad"}', value: 1}

  - name: copies stay missing, or are made
    interval: 30s
    input_series:
      - {series: 'clusterd_under_replicated_parts{clusterd_environment="bad", instance="n1"}', values: 2x30}
      - {series: 'clusterd_under_replicated_parts{clusterd_environment="good", instance="n1"}', values: 2x15 0x15}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="ClusterdFewCopies", clusterd_environment="bad"}', value: 1}

  - name: a zone stays critical, is relieved, or is the only one
    interval: 1m
    input_series:
      - {series: 'clusterd_zones{clusterd_environment="bad", instance="n1"}', values: 2x40}
      - {series: 'clusterd_critical_zones{clusterd_environment="bad", instance="n1"}', values: 1x40}
      - {series: 'clusterd_zones{clusterd_environment="good", instance="n1"}', values: 3x40}
      - {series: 'clusterd_critical_zones{clusterd_environment="good", instance="n1"}', values: 1x20 0x20}
      - {series: 'clusterd_zones{clusterd_environment="single", instance="n1"}', values: 1x40}
      - {series: 'clusterd_critical_zones{clusterd_environment="single", instance="n1"}', values: 1x40}
    promql_expr_test:
      - {expr: *firing, eval_time: 29m, exp_samples: []}
      - expr: *firing
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="ClusterdCriticalZone", clusterd_environment="bad"}', value: 1}

  - name: 2% or 0.5% of statements are slow
    interval: 30s
    input_series:
      - {series: 'clusterd_statement_seconds_bucket{clusterd_environment="bad", instance="n1", le="1"}', values: 0+980x30}
      - {series: 'clusterd_statement_seconds_bucket{clusterd_environment="good", instance="n1", le="1"}', values: 0+995x30}
      - {series: 'clusterd_statement_seconds_bucket{clusterd_environment="bad", instance="n1", le="5"}', values: 0+1000x30}
      - {series: 'clusterd_statement_seconds_bucket{clusterd_environment="good", instance="n1", le="5"}', values: 0+1000x30}
      - {series: 'clusterd_statement_seconds_bucket{clusterd_environment="bad", instance="n1", le="+Inf"}', values: 0+1000x30}
      - {series: 'clusterd_statement_seconds_bucket{clusterd_environment="good", instance="n1", le="+Inf"}', values: 0+1000x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="ClusterdSlowStatements", clusterd_environment="bad"}', value: 1}

  - name: errors of the server, or of statements
    interval: 30s
    input_series:
      - {series: 'clusterd_errors_total{clusterd_environment="bad", instance="n1", sqlstate="53200"}', values: 1 2x20}
      - {series: 'clusterd_errors_total{clusterd_environment="good", instance="n1", sqlstate="23505"}', values: 1+9x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="ClusterdServerErrors", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 7m, exp_samples: []}

  - name: the first error, or an old one on a new target
    interval: 30s
    input_series:
      - {series: 'up{clusterd_environment="bad", instance="n1"}', values: 1x30}
      - {series: 'clusterd_errors_total{clusterd_environment="bad", instance="n1", sqlstate="XX000"}', values: _x12 1x20}
      - {series: 'up{clusterd_environment="good", instance="n1"}', values: _x12 1x20}
      - {series: 'clusterd_errors_total{clusterd_environment="good", instance="n1", sqlstate="XX000"}', values: _x12 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="ClusterdServerErrors", clusterd_environment="bad"}', value: 1}
      - {expr: *firing, eval_time: 12m, exp_samples: []}

  - name: a CLUSTER is behind, or keeps up, or is stopped
    interval: 30s
    input_series:
      - {series: 'clusterd_cluster_lag_seconds{clusterd_environment="bad", instance="n1", cluster="c"}', values: 61x30}
      - {series: 'clusterd_replicas{clusterd_environment="bad", instance="n1", cluster="c"}', values: 1x30}
      - {series: 'clusterd_cluster_lag_seconds{clusterd_environment="good", instance="n1", cluster="c"}', values: 59x30}
      - {series: 'clusterd_replicas{clusterd_environment="good", instance="n1", cluster="c"}', values: 1x30}
      - {series: 'clusterd_cluster_lag_seconds{clusterd_environment="good", instance="n1", cluster="stopped"}', values: 900x30}
      - {series: 'clusterd_replicas{clusterd_environment="good", instance="n1", cluster="stopped"}', values: 0x30}
    promql_expr_test:
      - {expr: *firing, eval_time: 9m, exp_samples: []}
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - {labels: '{alertname="ClusterdViewsBehind", clusterd_environment="bad"}', value: 1}

  - name: a pool node cannot start
    interval: 30s
    input_series:
      - {series: 'clusterd_pool_problems{clusterd_environment="bad", instance="n1"}', values: 1x20}
      - {series: 'clusterd_pool_problems{clusterd_environment="good", instance="n1"}', values: 0x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="ClusterdPoolNodeWaits", clusterd_environment="bad"}', value: 1}

  - name: the orchestrator keeps failing
    interval: 30s
    input_series:
      - {series: 'clusterd_orchestrator_failed_rounds_total{clusterd_environment="bad", instance="n1"}', values: 0+10x20}
      - {series: 'clusterd_orchestrator_failed_rounds_total{clusterd_environment="good", instance="n1"}', values: 0 10x19}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="ClusterdOrchestratorFails", clusterd_environment="bad"}', value: 1}

  - name: a clock is behind
    interval: 30s
    input_series:
      - {series: 'clusterd_clock_error_seconds{clusterd_environment="bad", instance="n1"}', values: -2x10}
      - {series: 'clusterd_clock_error_seconds{clusterd_environment="good", instance="n1"}', values: 0.5x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ClusterdClockWrong", clusterd_environment="bad"}', value: 1}

  - name: no majority of clocks agrees
    interval: 30s
    input_series:
      - {series: 'clusterd_clocks_disagree{clusterd_environment="bad", instance="n1"}', values: 1x10}
      - {series: 'clusterd_clocks_disagree{clusterd_environment="good", instance="n1"}', values: 0x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 1m, exp_samples: []}
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="ClusterdClockWrong", clusterd_environment="bad"}', value: 1}

  - name: a certificate has 13 or 15 days left
    interval: 30s
    input_series:
      - {series: 'clusterd_tls_certificate_expires_seconds{clusterd_environment="bad", instance="n1"}', values: 1123200x20}
      - {series: 'clusterd_tls_certificate_expires_seconds{clusterd_environment="good", instance="n1"}', values: 1296000x20}
    promql_expr_test:
      - {expr: *firing, eval_time: 4m, exp_samples: []}
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="ClusterdCertificateExpires", clusterd_environment="bad"}', value: 1}

  - name: two releases in one environment, or in two
    interval: 4m
    input_series:
      - {series: 'clusterd_build_info{clusterd_environment="bad", instance="n1", version="1"}', values: 1x400}
      - {series: 'clusterd_build_info{clusterd_environment="bad", instance="n2", version="2"}', values: 1x400}
      - {series: 'clusterd_build_info{clusterd_environment="good", instance="n1", version="3"}', values: 1x400}
      - {series: 'clusterd_build_info{clusterd_environment="good", instance="n2", version="3"}', values: 1x400}
    promql_expr_test:
      - {expr: *firing, eval_time: 23h, exp_samples: []}
      - expr: *firing
        eval_time: 25h
        exp_samples:
          - {labels: '{alertname="ClusterdMixedVersions", clusterd_environment="bad"}', value: 1}
