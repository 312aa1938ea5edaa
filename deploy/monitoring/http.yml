# Prometheus of docker-compose.yml, for nodes without TLS. Add a section `alerting` with your Alertmanager.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: raftmq
    authorization:
      credentials_file: /tmp/token
    static_configs:
      - targets: ["raftmq1:6060", "raftmq2:6060", "raftmq3:6060"]
  - job_name: raftmq-balancer
    static_configs:
      - targets: ["haproxy:8404"]
