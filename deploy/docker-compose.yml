# Three RaftMQ nodes behind HAProxy, on one machine:
#
#   docker compose -f deploy/docker-compose.yml up --build --wait
#
# All ports are on the loopback address: MQTT on 1883 and the HTTP API on 6060, each for the whole cluster, HAProxy's
# statistics on 8404, and the HTTP API of the single nodes on 6061, 6062 and 6063.
# Also works with docker-compose 1.29 (without --wait: `docker-compose -f ... up --build -d`).
#
# That trial serves only this machine. `raftmq init --compose` writes a folder for a cluster with authentication, on one machine
# or on three. cluster.sh changes a running cluster node by node, whereas `up` restarts all nodes together. Keep the variables
# below in the file .env beside this one. See docs/get-started/compose.md.

# The nodes differ in --id only. They may start in any order, and none waits for another: a name that
# does not resolve yet is tried again.
x-node: &node
  image: ${RAFTMQ_IMAGE:-raftmq:local}
  # cluster.sh copies all other settings of .env into a file, and names it there.
  env_file: ${NODE_SETTINGS:-config/no-settings.env}
  environment:
    RAFTMQ_CONFIG: /config/raftmq.toml
    # The doctor then names the commands of cluster.sh.
    OPERATED_BY_CLUSTER_SH: "yes"
    # Three nodes leave a tenth of the machine to the rest. In lower case, a name gives way to the same one in .env.
    raftmq_node_memory_percent: ${NODE_MEMORY_PERCENT:-30}
    raftmq_cluster_name: ${COMPOSE_PROJECT_NAME:-}
    # A backup passes through a temporary file, and only the volume is writable.
    TMPDIR: /var/lib/raftmq
    RAFTMQ_CLUSTER_PEERS: ${RAFTMQ_CLUSTER_PEERS:-1@raftmq1:5363,2@raftmq2:5363,3@raftmq3:5363}
    # HAProxy says who the client is; it is believed because its address is a private one. Other containers, such as
    # that of `raftmq verify`, need no header. This also turns on cluster.auto_drain, unless the settings turn it off.
    RAFTMQ_MQTT_PROXY_PROTOCOL: ${RAFTMQ_MQTT_PROXY_PROTOCOL:-any}
    # The same for HTTP (X-Forwarded-For): limits of rates count each client, not the load balancer.
    RAFTMQ_HTTP_PROXY_TRUSTED: ${RAFTMQ_HTTP_PROXY_TRUSTED:-10.0.0.0/8,172.16.0.0/12,192.168.0.0/16}
    # While a PUBLISHED_ variable names a loopback address, the callers of its port are local. Keep both equal to HAProxy's ports.
    PUBLISHED_MQTT_PORT: ${MQTT_PORT:-127.0.0.1:1883}
    PUBLISHED_HTTP_PORT: ${HTTP_PORT:-127.0.0.1:6060}
    # An empty variable is a setting that is not given.
    RAFTMQ_LOG_FILTER: ${RAFTMQ_LOG_FILTER:-}
    RAFTMQ_MQTT_REQUIRE_LOGIN: ${RAFTMQ_MQTT_REQUIRE_LOGIN:-}
    RAFTMQ_HTTP_BEARER_TOKEN: ${RAFTMQ_HTTP_BEARER_TOKEN:-}
    RAFTMQ_HTTP_READ_ONLY_TOKEN: ${RAFTMQ_HTTP_READ_ONLY_TOKEN:-}
    RAFTMQ_MQTT_CLOSED: ${RAFTMQ_MQTT_CLOSED:-}
  # Ready is more than alive: the node takes part in the cluster, holds its lease and has caught up. The
  # settings are those above, so this holds with TLS and a token, too.
  healthcheck: &health
    test: ["CMD", "raftmq", "health"]
    # Each check starts a process, which costs more than an idle node. HAProxy has its own, faster checks.
    interval: 10s
    timeout: 3s
    retries: 3
    start_period: 30s
  restart: unless-stopped
  # Longer than node.stop_timeout: the broker disconnects its clients, flushes its data and hands over leadership.
  stop_grace_period: 15s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging: &logging
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

# With z, SELinux lets containers read a mount.
x-config: &config "${NODE_CONFIG:-./config}:/config:ro,z"

services:
  raftmq1:
    <<: *node
    build:
      # One service builds the image for all. Parallel builds of one tag fail with the containerd image store.
      context: ..
      dockerfile: deploy/Dockerfile
      args:
        CARGO_PROFILE: ${CARGO_PROFILE:-release}
    hostname: raftmq1
    command: ["run", "--id", "1"]
    ports: ["127.0.0.1:${NODE1_HTTP_PORT:-6061}:6060"]
    volumes: ["raftmq1:/var/lib/raftmq", *config]

  raftmq2:
    <<: *node
    hostname: raftmq2
    command: ["run", "--id", "2"]
    ports: ["127.0.0.1:${NODE2_HTTP_PORT:-6062}:6060"]
    volumes: ["raftmq2:/var/lib/raftmq", *config]

  raftmq3:
    <<: *node
    hostname: raftmq3
    command: ["run", "--id", "3"]
    ports: ["127.0.0.1:${NODE3_HTTP_PORT:-6063}:6060"]
    volumes: ["raftmq3:/var/lib/raftmq", *config]

  haproxy:
    # With these settings, a 3.4 that is short of CPU time disconnects clients.
    image: haproxy:3.0
    # -S takes the commands of cluster.sh, from inside this container only.
    # With fewer than 262,144 open files, the clients get nine tenths of the connections, and the operator the rest.
    command:
      - sh
      - -c
      - >-
        files=$$(ulimit -Hn); [ "$$files" -ge 262144 ] || export HAPROXY_CLIENTS_MAX=$$((files * 9 / 20));
        exec haproxy -W -db -S 127.0.0.1:8405 -f /usr/local/etc/haproxy/haproxy.cfg
    environment:
      # Containers get new addresses, and their names resolve only while they run.
      HAPROXY_FOLLOW_DNS: "1"
      HAPROXY_ALL_LISTENERS: "1"
      HAPROXY_API_SCHEME: ${API_SCHEME:-http}
    ports:
      - "${MQTT_PORT:-127.0.0.1:1883}:1883"
      # Without their variables, these two take any free port of the loopback address.
      - "${MQTTS_PORT:-127.0.0.1:}:8883"
      - "${WEBSOCKET_PORT:-127.0.0.1:}:8083"
      - "${HTTP_PORT:-127.0.0.1:6060}:6060"
      - "127.0.0.1:${STATISTICS_PORT:-8404}:8404"
    # The folder, because the mount of a single file keeps the old content when an editor replaces the file. The user of
    # HAProxy cannot read the secrets that cluster.sh writes.
    volumes: ["${HAPROXY_CONFIG:-.}:/usr/local/etc/haproxy:ro,z"]
    # Healthy as soon as one node is ready behind it. The image has no HTTP client, but it has bash.
    healthcheck:
      <<: *health
      test:
        - CMD
        - bash
        - -c
        - exec 3<>/dev/tcp/127.0.0.1/8404; printf 'GET /ready HTTP/1.0\r\n\r\n' >&3; head -n 1 <&3 | grep -q ' 200 '
    restart: unless-stopped
    # A soft stop: HAProxy takes no new connections, and HTTP requests can end. MQTT connections would stay, so docker ends
    # the process after this time.
    stop_signal: SIGUSR1
    stop_grace_period: 5s
    # To one node there is one connection per local port, so all of them are needed.
    sysctls:
      net.ipv4.ip_local_port_range: 10000 65535
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    logging: *logging

  prometheus:
    image: prom/prometheus:v3.17.0
    profiles: [monitoring]
    environment:
      # A token of the settings. Without a quorum, the nodes refuse those of `raftmq ctl token add`.
      TOKEN: ${RAFTMQ_HTTP_READ_ONLY_TOKEN:-none}
    # Prometheus reads no variables in its configuration.
    entrypoint:
      - sh
      - -c
      - >-
        printf %s "$$TOKEN" >/tmp/token &&
        exec prometheus --config.file=/raftmq/prometheus.yml --storage.tsdb.path=/prometheus --storage.tsdb.retention.size=2GB
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    volumes:
      - prometheus:/prometheus
      - ./monitoring/${API_SCHEME:-http}.yml:/raftmq/prometheus.yml:ro,z
      - ./alerts.yml:/raftmq/alerts.yml:ro,z
      - ${API_CA:-/dev/null}:/raftmq/ca.crt:ro
    restart: unless-stopped
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    logging: *logging

volumes:
  raftmq1:
  raftmq2:
  raftmq3:
  prometheus:
