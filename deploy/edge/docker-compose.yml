# One node in a plant, and three nodes with PostgreSQL in the centre. README.md beside this file has the commands.
#
# The token and the password have defaults that anybody can read here, so all ports are on the loopback address. A real
# network link needs TLS and a login for each plant.

x-node: &node
  image: ${RAFTMQ_IMAGE:-raftmq:local}
  restart: unless-stopped
  # Longer than node.stop_timeout.
  stop_grace_period: 15s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-token: &token
  # Connectors need a token. `raftmq ctl` reads the second variable.
  RAFTMQ_HTTP_BEARER_TOKEN: ${RAFTMQ_TOKEN:-token-for-a-trial-only}
  RAFTMQ_TOKEN: ${RAFTMQ_TOKEN:-token-for-a-trial-only}

x-central: &central
  <<: *node
  environment:
    <<: *token
    RAFTMQ_CLUSTER_PEERS: 1@raftmq1:5363,2@raftmq2:5363,3@raftmq3:5363
    # These nodes publish no port. So only the containers of this file reach them, and the plant needs no login.
    RAFTMQ_RPC_TLS_REQUIRED: "false"
    RAFTMQ_MQTT_ALLOW_ANONYMOUS: "true"
    RAFTMQ_MQTT_PROXY_TRUSTED: 10.0.0.0/8,172.16.0.0/12,192.168.0.0/16
    RAFTMQ_MQTT_PROXY_PROTOCOL: v2
    RAFTMQ_CLUSTER_AUTO_DRAIN: "true"
    DB_PASSWORD: ${DB_PASSWORD:-password-for-a-trial-only}

services:
  edge:
    <<: *node
    # One service builds the image for all.
    build:
      context: ../..
      dockerfile: deploy/Dockerfile
      args:
        CARGO_PROFILE: ${CARGO_PROFILE:-release}
    environment:
      <<: *token
      # As in `ports`. On a loopback address, the clients are local and need no login.
      PUBLISHED_MQTT_PORT: 127.0.0.1:${MQTT_PORT:-1883}
      RAFTMQ_PLUGINS_DIR: /etc/raftmq/plugins
      RAFTMQ_PLUGINS_DEFAULT_STARTUPS: rmqtt-retainer,rmqtt-shared-subscription,rmqtt-bridge-egress-mqtt
    ports: ["127.0.0.1:${MQTT_PORT:-1883}:1883", "127.0.0.1:${HTTP_PORT:-6060}:6060"]
    volumes: ["edge:/var/lib/raftmq", "./plugins:/etc/raftmq/plugins:ro"]
    networks: [plant]

  # The load balancer of the centre, and the only way from the plant to it.
  line:
    # With these settings, a 3.4 that is short of CPU time disconnects clients.
    image: haproxy:3.0
    environment:
      HAPROXY_FOLLOW_DNS: "1"
    volumes: ["../haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    networks: [plant, default]

  raftmq1:
    <<: *central
    command: ["run", "--id", "1"]
    volumes: ["raftmq1:/var/lib/raftmq", "./readings.json:/readings.json:ro"]

  raftmq2:
    <<: *central
    command: ["run", "--id", "2"]
    volumes: ["raftmq2:/var/lib/raftmq"]

  raftmq3:
    <<: *central
    command: ["run", "--id", "3"]
    volumes: ["raftmq3:/var/lib/raftmq"]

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
    volumes: ["db:/var/lib/postgresql/data", "./readings.sql:/readings.sql:ro"]

networks:
  plant:

volumes:
  edge:
  raftmq1:
  raftmq2:
  raftmq3:
  db:
