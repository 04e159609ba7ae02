# Prometheus for the pods of the Helm release my-release in my-namespace. See ../monitoring.md.
# Its service account needs get, list and watch on the pods there.
global:
  evaluation_interval: 15s
rule_files: [/etc/prometheus/rules.yaml]
scrape_configs:
  - job_name: clusterd-my-namespace-my-release
    scrape_interval: 15s
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/clusterd.pem
      # Certificates name the release's Service, and not the addresses of pods.
      server_name: my-service.my-namespace.svc
    authorization:
      credentials_file: /etc/prometheus/clusterd.token
    kubernetes_sd_configs:
      - role: pod
        namespaces: {names: [my-namespace]}
        selectors:
          - {role: pod, label: "app.kubernetes.io/name=clusterd,app.kubernetes.io/instance=my-release"}
    relabel_configs:
      - {action: keep, source_labels: [__meta_kubernetes_pod_container_port_name], regex: http}
      - {target_label: clusterd_environment, replacement: my-namespace/my-release}
      - {target_label: clusterd_role, source_labels: [__meta_kubernetes_pod_label_clusterd_role]}
      # A pod that is replaced keeps its name, but not its address.
      - {target_label: instance, source_labels: [__meta_kubernetes_pod_name]}
