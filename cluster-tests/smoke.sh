#!/usr/bin/env bash
# Shows that a program works on this system: starts three nodes with `raftmq dev`, checks the promises with `raftmq verify`,
# which kills a node, and stops the others. Needs the default ports, and only the tools that macOS has, with its bash 3.2.
#
#   cluster-tests/smoke.sh PROGRAM [OPTION OF DEV]...
set -euo pipefail
readonly program=${1:?Name the program, such as target/debug/raftmq}
shift
# Only guards against a hang.
readonly patience_seconds=300
scratch=$(mktemp -d)
readonly scratch log=$scratch/dev.log

# On a busy or emulated machine a node can be silent for seconds.
RAFTMQ_CLUSTER_HEARTBEAT=1s RAFTMQ_CLUSTER_ELECTION_MIN=3s RAFTMQ_CLUSTER_ELECTION_MAX=6s \
    RAFTMQ_CLUSTER_DOWN_AFTER=1m RAFTMQ_CLUSTER_PARTITION_GRACE=2m \
    "$program" dev --nodes 3 --data-dir "$scratch/data" "$@" >"$log" 2>&1 &
readonly dev=$!
trap 'kill "$dev" 2>/dev/null || true; wait; cat "$log"; rm -rf "$scratch"' EXIT

until grep -qs 'Ctrl-C stops' "$log"; do
    if [ "$SECONDS" -ge "$patience_seconds" ] || ! kill -0 "$dev"; then
        printf 'FAILED  the nodes did not start\n'
        exit 1
    fi
    sleep 1
done
"$program" verify 127.0.0.1:1883 127.0.0.1:1884 127.0.0.1:1885 --url http://127.0.0.1:6061 --rounds 2 --messages 50 \
    --kill "kill -9 $(awk '$1 == 1 {print $NF}' "$log")" --wait 60s --resume-within 60s
kill "$dev"
wait "$dev"
