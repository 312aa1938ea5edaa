#!/usr/bin/env bash
# Runs real clients against three real nodes: paho-mqtt, Paho C, aiomqtt, gmqtt and mosquitto's, over TCP, TLS with and without
# client certificates, WebSocket, secure WebSocket and Unix sockets. (The Rust tests cover QUIC, rumqttc and malformed
# packets.)
#
# The status is 0 only when no test failed. The output ends with a summary per client and the overall result.
#
# Environment: PYTHON (python3), RAFTMQ_BIN (the program; it is built when not set). Arguments go to pytest.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly here
. "$here/../prepare.sh"
# A timeout that only guards against hangs.
readonly seconds_max=300

# Passed and failed tests of each file, from pytest's list of outcomes.
by_client() {
    awk '/^(PASSED|FAILED|ERROR) / {
             client = $2; sub(/\.py.*/, "", client); sub(/.*test_/, "", client)
             if ($1 == "PASSED") passed[client]++; else failed[client]++
             all[client]
         }
         END {for (client in all) printf "%-10s %3d passed, %d failed\n", client, passed[client], failed[client]}' "$1" | sort
}

main() {
    local environment binary status=0 log
    need mosquitto_sub paho_c_sub python3-venv
    environment=$(python_environment "$here")
    binary=$(program)
    log=$(mktemp)
    RAFTMQ_BIN=$binary PYTHONDONTWRITEBYTECODE=1 timeout "$seconds_max" "$environment/bin/python" -m pytest \
        -p no:cacheprovider -q -r A --no-header --show-capture=no "$here" "$@" >"$log" 2>&1 || status=$?
    if [ "$status" != 0 ]; then cat "$log"; fi
    printf '\n'
    by_client "$log"
    rm -f "$log"
    printf 'interop: %s (%d s)\n' "$([ "$status" = 0 ] && echo 'every test passed' || echo "FAILED ($status)")" "$SECONDS"
    return "$status"
}

main "$@"
