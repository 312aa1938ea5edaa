#!/usr/bin/env bash
# Runs before an upgrade or rollback, and makes sure that the cluster fits the new values.
set -uo pipefail

readonly name=$1 domain=$2 replicas=$3
# `remove` or `refuse` the members that would lose their pods.
readonly on_surplus=$4
# `stop` or `warn` if the cluster does not answer, or keeps a surplus member.
readonly on_failure=$5
# The new limit of the queues, or 0 if it is not to be checked.
readonly queue_bytes=$(($6 * 1024 * 1024))
# `check` or `skip` whether the new image can work beside the pods that run.
readonly on_image=$7
readonly drain_seconds=30

stop() {
    printf '%s\nHelm has stopped before any pod has changed. For a repair, --set skipChecks=true skips all checks, or --no-hooks in a rollback.\n' "$1"
    exit 1
}

give_up() {
    if [ "$on_failure" = stop ]; then stop "$1"; fi
    printf '%s\n' "$1"
    exit 0
}

# Prints the largest number of this field in the JSON on standard input.
largest() { { echo 0; grep -oE "\"$1\":[0-9]+" | cut -d: -f2; } | sort -n | tail -n 1; }

# Points `raftmq ctl` to a pod that stays. It expects the certificate of the settings there, whatever its names.
find_cluster() {
    local node address
    unset RAFTMQ_URL
    for node in $(seq "$replicas"); do
        read -r address _ < <(getent ahosts "$name-$node.$domain") || continue
        if [[ $address == *:* ]]; then address="[$address]"; fi
        export RAFTMQ_HTTP_ADDR=$address:6060
        if cluster=$(raftmq ctl cluster --json) && [[ $cluster == *'"available":true'* ]]; then return; fi
    done
    return 1
}

check_image() {
    local verdict node pods='' status=0
    verdict=$(raftmq ctl can-run "$(raftmq --version)" 2>&1) || status=$?
    # The status for an upgrade that needs a full stop.
    if [ "$status" != 4 ]; then return; fi
    for node in {1..5}; do
        if is_member "$node"; then pods+=" pod/$name-$node"; fi
    done
    # skipChecks is no remedy here: the first new pod would never become ready.
    cat <<END
$verdict
Helm has stopped before any pod has changed. There are two ways, and neither can be undone, so make a backup.
For both, leave cluster.max_protocol_version out of the values env and config.
With one full stop, run this in the release's namespace:
    kubectl scale statefulset/$name --replicas=0
    kubectl wait --for=delete --timeout=15m$pods
  Then repeat the upgrade, which starts the pods. If Helm 4 reports a conflict about replicas, add --force-conflicts.
Node by node: upgrade with the image.tag of 0.6.0, which you build from commit 1ad730dd. After that rollout, repeat this upgrade.
END
    exit 1
}

check_queues() {
    local used limit
    used=$(largest bytes <<<"$cluster")
    limit=$(largest max_bytes <<<"$cluster")
    # Queues drop messages from 90 % on. The margin of 1 % covers the rounding of an unchanged limit.
    if ((queue_bytes > 0 && queue_bytes * 101 < limit * 100 && used * 10 > queue_bytes * 9)); then
        stop "The queues hold $((used >> 20)) MiB, and would drop messages at their new limit of $((queue_bytes >> 20)) MiB. Raise resources.requests.memory."
    fi
}

# A node that is down has no clients, so a failure is no obstacle.
drain() { # <node>...
    local node pace status deadline=$((SECONDS + 2 * drain_seconds))
    for node; do
        pace=$(($(raftmq ctl drain "$node" --status --json | largest clients) / drain_seconds))
        raftmq ctl drain "$node" --yes --clients-per-second $((pace > 100 ? pace : 100))
    done
    for node; do
        while status=$(raftmq ctl drain "$node" --status --json) && [[ $status == *'"step":'* ]]; do
            if [[ $status == *'"step":"drained"'* ]] || ((SECONDS > deadline)); then break; fi
            sleep 1
        done
    done
}

# A removal fails while the leader changes, and its answer can get lost.
remove() { # <node>
    for _ in {1..10}; do
        if raftmq ctl remove "$1" --yes; then return; fi
        sleep 2
        if find_cluster && ! is_member "$1"; then return; fi
    done
    return 1
}

is_member() { [[ $cluster == *"\"node_name\":\"$1@$name-$1."* ]]; }

find_cluster || give_up 'No pod reports a cluster that serves, so its members are unknown. Without a token, the API does not answer this job.'
if [ "$on_image" = check ]; then check_image; fi
check_queues
surplus=()
for node in $(seq 5 -1 $((replicas + 1))); do
    if is_member "$node"; then surplus+=("$node"); fi
done
if [ "${#surplus[@]}" = 0 ]; then exit 0; fi
if [ "$on_surplus" = refuse ]; then
    stop "The cluster has more members than replicas=$replicas, and does not manage them itself, which needs TLS between the nodes. First remove them:
$(printf "  kubectl exec $name-1 -- raftmq ctl remove %s\n" "${surplus[@]}")"
fi
drain "${surplus[@]}"
for node in "${surplus[@]}"; do
    if ! remove "$node"; then
        for drained in "${surplus[@]}"; do raftmq ctl undrain "$drained"; done
        give_up "Node $node cannot be removed."
    fi
done
