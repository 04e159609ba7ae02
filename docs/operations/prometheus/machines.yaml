# Prometheus for nodes with fixed addresses. See ../monitoring.md.
global:
  evaluation_interval: 15s
rule_files: [/etc/prometheus/rules.yaml]
scrape_configs:
  - job_name: clusterd-production
    scrape_interval: 15s
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/clusterd.pem
      # A name that every node has in --tls-names.
      server_name: db.example.com
    authorization:
      credentials_file: /etc/prometheus/clusterd.token
    static_configs:
      - targets: ["10.0.0.1:6876", "10.0.0.2:6876", "10.0.0.3:6876"]
        labels: {clusterd_environment: production}
