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
      - targets: ["m1:6060", "m2:6060", "m3:6060"]
        # With several clusters in one Prometheus, give each its own entry and name:
        # labels: { cluster: north }

  # The statistics port of each HAProxy. Put its machine in the place of lb, or delete this job if there is none.
  - job_name: raftmq-balancer
    static_configs:
      - targets: ["lb:8404"]
