# Prometheus for a cluster of three nodes: every node is asked for itself, so that what is counted is
# counted once. Put the machines' names in the place of m1, m2, m3.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: raftmq
    # With http.bearer_token set (put the value of http.read_only_token into the file):
    # authorization:
    #   credentials_file: /etc/prometheus/raftmq.token
    static_configs:
      # The path carries the number of the node that is asked; instance names it in alerts.
      - targets: ["m1:6060"]
        labels:
          __metrics_path__: /api/v1/metrics/prometheus/1
      - targets: ["m2:6060"]
        labels:
          __metrics_path__: /api/v1/metrics/prometheus/2
      - targets: ["m3:6060"]
        labels:
          __metrics_path__: /api/v1/metrics/prometheus/3
