# Scrapes a cluster over HTTPS, as a user with only the `metrics` permission.
#
#   stockade user add prometheus --perms metrics
scrape_configs:
  - job_name: stockade
    scheme: https
    metrics_path: /metrics
    tls_config:
      # The CA of the API certificates, which is certs/client-ca.crt on any node.
      ca_file: /etc/prometheus/stockade-ca.crt
    basic_auth:
      username: prometheus
      password_file: /etc/prometheus/stockade.password
    static_configs:
      - targets: ['n1.example:4001', 'n2.example:4001', 'n3.example:4001']
rule_files:
  - alerts.yaml
