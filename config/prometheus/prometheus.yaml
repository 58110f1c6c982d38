# Scrapes a cluster over HTTPS, as a user with only the `metrics` permission.
#
#   stockade user add prometheus --perms metrics
#
# Each further cluster has its own CA and users, so it gets a copy of this job, with a name such as
# stockade-staging. The alerts and the dashboard tell clusters apart by that name.
scrape_configs:
  - job_name: stockade
    # The rules need several samples in two minutes. Prometheus' default is one a minute.
    scrape_interval: 15s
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
