#!/usr/bin/env bash
# Runs the Kafka connector against Apache Kafka. `scripts/test --install --long kafka` fetches its jars.
#
#   cluster-tests/kafka/run.sh [--zookeeper] [--requests] [CASE | basic | one | three]...
#
# Environment: KAFKA_VERSION (4.4.0), PYTHON (python3), RAFTMQ_BIN (the program; it is built when not set).
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly here
. "$here/../prepare.sh"

need java kafka-jars openssl python3-venv
environment=$(python_environment "$here")
binary=$(program)
# shellcheck disable=SC2154 # scripts/tools.sh sets kafka_jars.
env -u RAFTMQ_BIN RAFTMQ="$binary" "$environment/bin/python" -B "$here/apache_kafka.py" "$kafka_jars" "$@"
