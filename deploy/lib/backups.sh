# shellcheck shell=bash disable=SC2154 # cluster.sh sets the variables.
# Part of cluster.sh: backup and restore.

# The size of a backup that has only its header and its checksum, in every release.
readonly empty_backup_bytes=20

is_empty_backup() { [ ! -e "$1" ] || [ "$(wc -c <"$1")" -le "$empty_backup_bytes" ]; }

# Prints nothing on success, because cron mails all output.
backup() { # <file>
    local node report
    [ ! -e "$1" ] || [ -f "$1" ] || fail "$1 is not a regular file"
    [ ! -e .unfinished-restore ] || fail "no backup was written, because the data is incomplete"
    node=$(any_node)
    mkdir -p "$(dirname "$1")"
    partial=$(mktemp "$1.XXXXXX")
    report=$(ctl_on "$node" export --with-messages - 2>&1 >"$partial" </dev/null) || fail "no backup was written: $report"
    ! is_empty_backup "$partial" || is_empty_backup "$1" || fail "the cluster is empty, so $1 stays as it is"
    sync "$partial"
    mv "$partial" "$1"
    if [ -t 1 ]; then say "$report"; fi
}

check_backup() { # <file>
    [ -f "$1" ] && [ -r "$1" ] || fail "cannot read $1"
    find_image
    in_image 'raftmq check-backup -' <"$1"
}

delete_data() { # <node>
    local volume
    volume=$(volume_of "$1")
    save_log "$1"
    compose_node "$1" rm --stop --force
    quietly on "$1" docker volume rm "$volume"
}

import_backup() { # <file> [node with data]...
    local node report
    remains restore "The nodes stay closed to clients. Run: ./cluster.sh restore '$1'"
    for node in "${@:2}"; do delete_data "$node"; done
    for node in "${nodes[@]}"; do RAFTMQ_MQTT_CLOSED=true start_node "$node"; done
    await_nodes
    report=$(ctl_on "$node" import --restart-expiry - <"$1" 2>&1) || fail "$report"
    say "$report"
    for node in "${nodes[@]}"; do RAFTMQ_MQTT_CLOSED='' start_node "$node"; done
    remains restore
    remains roll-out
    await_service
}

restore() { # <file> [--yes]
    local node used='' volumes=''
    lock
    need_all_machines
    check_backup "$1" || fail "$1 cannot be restored. Nothing has changed"
    for node in "${nodes[@]}"; do
        copy_image "$node"
        if [ -n "$(container "$node" "$(service_of "$node")" --all)" ]; then
            volumes+=" $(volume_of "$node")"
            used+=" $node"
        elif has_volume "$node"; then
            fail "node $node has a volume but no container, so its data may be another folder's. If it is yours: ./cluster.sh compose up --no-start"
        fi
    done
    for node in $used; do would_start "$node"; done
    [ -z "$used" ] || confirm "Delete all data of the cluster $project, in the volumes$volumes?" "${2:-}"
    # shellcheck disable=SC2086 # Each node is a word.
    uninterrupted import_backup "$1" $used
}
