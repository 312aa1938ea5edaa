# shellcheck shell=bash disable=SC2154 # cluster.sh sets the variables.
# Part of cluster.sh: writes and checks backups.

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
    # The nodes may still run 0.6.0, which needs the option.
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
