# The containers of each machine: a node and HAProxy. cluster.sh runs this file against each machine's Docker, and copies
# the configuration into volumes there. For a command of your own: ./cluster.sh compose [NODE] ARGUMENT...

x-service: &service
  # HAProxy sees each client's own address, and the machine's firewall applies.
  network_mode: host
  restart: unless-stopped
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

services:
  raftmq:
    <<: *service
    image: ${RAFTMQ_IMAGE:?.env is missing}
    # cluster.sh copies all other settings of .env into this file.
    env_file: ${NODE_SETTINGS:-/dev/null}
    environment:
      # The doctor then names the commands of cluster.sh.
      OPERATED_BY_CLUSTER_SH: "yes"
      RAFTMQ_NODE_ID: ${CLUSTER_NODE:?run ./cluster.sh compose instead of docker compose}
      RAFTMQ_CONFIG: /config/raftmq.toml
      RAFTMQ_CLUSTER_NAME: ${RAFTMQ_CLUSTER_NAME:-${COMPOSE_PROJECT_NAME}}
      # The rest is for HAProxy and the system.
      RAFTMQ_NODE_MEMORY_PERCENT: ${RAFTMQ_NODE_MEMORY_PERCENT:-${NODE_MEMORY_PERCENT:-80}}
      RAFTMQ_HTTP_BEARER_TOKEN: ${RAFTMQ_HTTP_BEARER_TOKEN:?.env has no token}
      # An empty variable is a setting that is not given.
      RAFTMQ_HTTP_READ_ONLY_TOKEN: ${RAFTMQ_HTTP_READ_ONLY_TOKEN:-}
      RAFTMQ_LOG_FILTER: ${RAFTMQ_LOG_FILTER:-}
      RAFTMQ_MQTT_CLOSED: ${RAFTMQ_MQTT_CLOSED:-}
      # Only the volume is writable.
      TMPDIR: /var/lib/raftmq
    # New settings are checked in the volume `staged`, so that a restart never meets a faulty file.
    volumes: ["raftmq:/var/lib/raftmq", "${CONFIG_VOLUME:-config}:/config:ro"]
    read_only: true
    # Longer than node.stop_timeout.
    stop_grace_period: 15s

  haproxy:
    <<: *service
    # With these settings, a 3.4 that is short of CPU time disconnects clients.
    image: haproxy:3.0
    # -S takes the commands of cluster.sh. Without -dR, a second cluster could open the same ports, and get half the clients.
    # With fewer than 262,144 open files, the clients get nine tenths of the connections, and the operator the rest.
    command:
      - sh
      - -c
      - >-
        files=$$(ulimit -Hn); [ "$$files" -ge 262144 ] || export HAPROXY_CLIENTS_MAX=$$((files * 9 / 20));
        exec haproxy -W -db -dR -S /tmp/haproxy.sock -f /usr/local/etc/haproxy/haproxy.cfg
    # Only root can open a port such as 443. The process that serves the clients then changes to the user in haproxy.cfg.
    user: root
    cap_add: [NET_BIND_SERVICE, SETUID, SETGID, KILL]
    volumes: ["haproxy:/usr/local/etc/haproxy:ro"]
    stop_signal: SIGUSR1
    stop_grace_period: 5s

  prometheus:
    <<: *service
    image: prom/prometheus:v3.17.0
    profiles: [monitoring]
    environment:
      TOKEN: ${RAFTMQ_HTTP_READ_ONLY_TOKEN:-none}
    # Prometheus reads no variables in its configuration.
    entrypoint:
      - sh
      - -c
      - >-
        printf %s "$$TOKEN" >/tmp/token &&
        exec prometheus --config.file=/raftmq/https.yml --storage.tsdb.path=/prometheus --storage.tsdb.retention.size=2GB
        --web.listen-address=127.0.0.1:${PROMETHEUS_PORT:-9090}
    volumes: ["prometheus:/prometheus", "monitoring:/raftmq:ro"]

  # Makes the volume that its argument names equal to the tar archive on its input. No reader sees half a file.
  files:
    image: ${RAFTMQ_IMAGE}
    profiles: [tools]
    user: root
    network_mode: none
    entrypoint:
      - sh
      - -ec
      - |
        cd "/files/$$0"; rm -rf .new; mkdir .new
        tar -C .new -xof -; chmod -R a+rX .new
        find . -path ./.new -prune -o -type f ! -exec test -e .new/{} ';' -exec rm {} +
        cp -alf .new/. .; rm -r .new; sync -f .
    volumes: ["config:/files/config", "staged:/files/staged", "haproxy:/files/haproxy", "monitoring:/files/monitoring"]

volumes:
  raftmq:
  prometheus:
  config:
  staged:
  haproxy:
  monitoring:
