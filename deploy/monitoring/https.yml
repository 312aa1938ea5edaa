# Prometheus of docker-compose.yml, for nodes with TLS. Add a section `alerting` with your Alertmanager.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: raftmq
    scheme: https
    tls_config:
      ca_file: ca.crt
      # The cluster's own certificate has this name, and that of a public CA never has.
      server_name: localhost
    authorization:
      credentials_file: /tmp/token
    static_configs:
      - targets: ["raftmq1:6060", "raftmq2:6060", "raftmq3:6060"]
  - job_name: raftmq-balancer
    static_configs:
      - targets: ["haproxy:8404"]
