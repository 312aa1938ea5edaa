# Three RaftMQ nodes, HAProxy and PostgreSQL on one machine. README.md beside this file has the commands.
#
# The token and the passwords have defaults that anybody can read here, so all ports are on the loopback address. Set
# RAFTMQ_TOKEN, DB_PASSWORD and BOILER_PASSWORD before the first start for anything but a trial.

x-node: &node
  image: ${RAFTMQ_IMAGE:-raftmq:local}
  environment:
    RAFTMQ_CLUSTER_PEERS: 1@raftmq1:5363,2@raftmq2:5363,3@raftmq3:5363
    RAFTMQ_MQTT_REQUIRE_LOGIN: "true"
    # The nodes publish no port, so only the containers of this file reach them.
    RAFTMQ_RPC_TLS_REQUIRED: "false"
    RAFTMQ_MQTT_PROXY_TRUSTED: 10.0.0.0/8,172.16.0.0/12,192.168.0.0/16
    RAFTMQ_MQTT_PROXY_PROTOCOL: v2
    RAFTMQ_CLUSTER_AUTO_DRAIN: "true"
    # Connectors need a token. `raftmq ctl` reads the second variable.
    RAFTMQ_HTTP_BEARER_TOKEN: ${RAFTMQ_TOKEN:-token-for-a-trial-only}
    RAFTMQ_TOKEN: ${RAFTMQ_TOKEN:-token-for-a-trial-only}
    # Any node may run the connector, so each has the password.
    DB_PASSWORD: ${DB_PASSWORD:-password-for-a-trial-only}
  restart: unless-stopped
  # Longer than node.stop_timeout.
  stop_grace_period: 15s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  raftmq1:
    <<: *node
    # One service builds the image for all.
    build:
      context: ../..
      dockerfile: deploy/Dockerfile
      args:
        CARGO_PROFILE: ${CARGO_PROFILE:-release}
    command: ["run", "--id", "1"]
    volumes: ["raftmq1:/var/lib/raftmq"]

  raftmq2:
    <<: *node
    command: ["run", "--id", "2"]
    volumes: ["raftmq2:/var/lib/raftmq"]

  raftmq3:
    <<: *node
    command: ["run", "--id", "3"]
    volumes: ["raftmq3:/var/lib/raftmq"]

  # Makes the cluster equal to plant.toml, and ends.
  definitions:
    <<: *node
    environment:
      RAFTMQ_URL: raftmq1,raftmq2,raftmq3
      RAFTMQ_TOKEN: ${RAFTMQ_TOKEN:-token-for-a-trial-only}
      BOILER_PASSWORD: ${BOILER_PASSWORD:-password-for-a-trial-only}
    command: ["ctl", "apply", "/plant.toml", "--wait", "2m"]
    volumes: ["./plant.toml:/plant.toml:ro"]
    healthcheck: {disable: true}
    restart: "no"
    depends_on:
      raftmq1: {condition: service_started}
      raftmq2: {condition: service_started}
      raftmq3: {condition: service_started}
      db: {condition: service_started}

  haproxy:
    # With these settings, a 3.4 that is short of CPU time disconnects clients.
    image: haproxy:3.0
    environment:
      HAPROXY_FOLLOW_DNS: "1"
    ports: ["127.0.0.1:${MQTT_PORT:-1883}:1883", "127.0.0.1:${HTTP_PORT:-6060}:6060"]
    volumes: ["../haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    restart: unless-stopped
    stop_signal: SIGTERM
    depends_on:
      definitions: {condition: service_completed_successfully}

  db:
    # A newer major version cannot read an existing volume without a migration.
    image: postgres:15-bookworm
    environment:
      POSTGRES_USER: raftmq
      POSTGRES_PASSWORD: ${DB_PASSWORD:-password-for-a-trial-only}
      POSTGRES_DB: plant
    # Over TCP, because the Unix socket answers while the image still prepares the database.
    healthcheck:
      test: ["CMD", "pg_isready", "--host", "127.0.0.1", "--username", "raftmq", "--dbname", "plant"]
      interval: 2s
      retries: 30
    restart: unless-stopped
    stop_signal: SIGINT
    volumes: ["db:/var/lib/postgresql/data"]

volumes:
  raftmq1:
  raftmq2:
  raftmq3:
  db:
