# shellcheck shell=bash
# Part of cluster.sh: the decisions for nodes and images older than 0.5.0, whose program lacks the commands for them.
# These functions read sentences, which can no longer change.

# Runs the command, and the function in its place if the program does not know the command.
or_older() { # <function> <its argument> <command>...
    local output status=0
    output=$("${@:3}" 2>&1) || status=$?
    case "$status $output" in
        2\ *'unexpected argument'* | 2\ *'unrecognized subcommand'*) "$1" "$2" ;;
        *) say "$output" && return "$status" ;;
    esac
}

says() { # <words> <command>...
    local output
    output=$("${@:2}" 2>&1 </dev/null) || true
    say "$output"
    [[ $output == *"$1"* ]]
}

older_can_be_spared() { says 'can be stopped afterwards' ctl_on "$1" drain "$1" --dry-run; }
older_is_drained() { says "Node $1 is drained." ctl_on "$1" drain "$1" --status; }
older_check() { says 'the configuration is good' in_new_container "$1" check --id "$1"; }

# A node without a network imports the backup, and is thrown away.
older_check_backup() { # <file>
    ! is_empty_backup "$1" || { say 'the backup is empty' && return 3; }
    in_image 'export RAFTMQ_HTTP_BEARER_TOKEN=token-of-a-throwaway-node; raftmq run >/dev/null 2>&1 &
        until raftmq health >/dev/null 2>&1; do kill -0 $!; sleep 1; done; raftmq ctl import --restart-expiry -' <"$1"
}

# The data has the format of the oldest node, unless the operator holds it back.
older_can_run() { # <version>
    local node version
    for node in "${nodes[@]:?}"; do
        version=$(raftmq_on "$node" --version </dev/null 2>/dev/null) || continue
        if printf '%s\n' "$version" "$1" | sort -V -C; then return; fi
        if raftmq_on "$node" config --id "$node" </dev/null | grep '^max_protocol_version = .*#'; then return; fi
    done
    say "$1 is older than all nodes, and cannot open their data. The way back is to restore a backup of that release."
    return 3
}

# `raftmq check` finds a lost protection by the node's own record. A node older than 0.4.0 keeps none.
check_variables() { # <node>
    local settings advice="and would start without it. Write it into $PWD/.env. No node was touched."
    settings=$(in_new_container "$1" config --id "$1" 2>/dev/null) || fail "the settings of node $1 cannot be read. No node was touched."
    if [ "$(variable_of "$1" RAFTMQ_MQTT_REQUIRE_LOGIN)" = true ]; then
        grep -q '^require_login = .*#' <<<"$settings" || fail "node $1 runs with RAFTMQ_MQTT_REQUIRE_LOGIN, $advice"
    fi
    if [ -n "$(variable_of "$1" RAFTMQ_HTTP_BEARER_TOKEN)" ]; then
        grep -qE '^(bearer_token = .*#|allow_without_token = true)' <<<"$settings" || fail "node $1 runs with RAFTMQ_HTTP_BEARER_TOKEN, $advice"
    fi
}

variable_of() { in_node "$1" printenv "$2" </dev/null 2>/dev/null || true; }
