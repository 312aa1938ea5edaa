# shellcheck shell=bash disable=SC2154,SC2034 # cluster.sh shares its variables with this file.
# Part of cluster.sh: the commands for a node that hangs, a lost volume or machine, and a lost majority.

readonly data_dir=/var/lib/raftmq
# A node takes a volume with only hidden folders for an empty one.
readonly data_files='find . -mindepth 1 -maxdepth 1 ! \( -type d -name "[.~#@]*" \) ! -name lost+found'

# Keeps the container, and so its log and its variables.
restart_container() { # <node>
    local id
    need_node "$1"
    lock
    id=$(container "$1" "$(service_of "$1")" --all) || fail "the machine of node $1 does not answer"
    [ -n "$id" ] || fail "node $1 has no container. To start one: ./cluster.sh start"
    if is_one_machine; then would_start "$1"; fi
    if is_ready "$1" >/dev/null 2>&1; then
        wait_seconds=10 await can_be_spared "$1" || fail "node $1 serves, and the cluster cannot spare it. See: ./cluster.sh ctl doctor"
    fi
    quietly on "$1" docker restart "$id"
    await is_ready "$1" || fail "node $1 does not serve. See: ./cluster.sh logs $1"
    say "Node $1 serves again."
}

# --- replace --------------------------------------------------------------------------------------

rpc_address() { # <node> <node that runs>
    local port
    port=$(raftmq_on "$2" config --id "$2" </dev/null | setting cluster peers | sed -nE "s/.*[[, ]$1@[^,]*:([0-9]+).*/\\1/p")
    say "${hosts[$1]}:${port:-$(variable NODE_RPC_PORT 5363)}"
}

# Starts a node that has no data, and makes it a member.
admit() { # <node> <node that serves>
    start_node "$1"
    await ctl_on "$2" join "$1" "$(rpc_address "$1" "$2")" || fail "node $1 has not joined. See: ./cluster.sh logs $1"
}

await_copy() { await has_returned "$1" || fail "node $1 does not serve yet. It may still copy streams: ./cluster.sh ctl doctor"; }

# After a recovery, the nodes that wait for their replacement are no members.
other_members_are_ready() { # <node> <node that serves>
    local member members
    members=$(ctl_on "$2" nodes --json </dev/null | values_of node_id) || return
    for member in "${nodes[@]}"; do
        if [ "$member" != "$1" ] && grep -qx "$member" <<<"$members"; then is_ready "$member" || { say "node $member is not ready"; return 1; }; fi
    done
}

other_ready_node() { # <node>
    local other
    for other in "${nodes[@]}"; do
        if [ "$other" != "$1" ] && serves "$other"; then say "$other"; return; fi
    done
    fail "node $1 keeps its volume, because no other node serves. If the majority is lost for good: ./cluster.sh recover"
}

may_have_data() { [ -n "$(container "$1" "$(service_of "$1")" --all)" ] || has_volume "$1"; }

# Succeeds if the new machine has data of the cluster. Fails the script if it cannot take the node.
examine_machine() { # <node> <host>
    local node address docker
    ! is_one_machine || fail "all nodes of this cluster are on one machine, so they take no address"
    [ -e "$plan" ] || fail "$PWD/$plan is missing, so the present addresses are unknown"
    address=$(look_up "$2") || exit
    for node in "${nodes[@]}"; do
        [ "$node" = "$1" ] || [[ $2 != "${hosts[node]}" && $address != "$(planned_address "${hosts[node]}")" ]] || fail "$2 is the machine of node $node"
    done
    ! grep -qF "\"address\": \"$address\"" "$plan" || fail "$2 is the shared address"
    docker=$(docker_after_move "${dockers[$1]}" "${hosts[$1]}" "$2")
    [[ $2 == "${hosts[$1]}" || $docker != "${dockers[$1]}" ]] || say "NODE$1_DOCKER in .env stays $docker, which must lead to the new machine."
    (use_machine "$1" "$2" "$docker" && [[ "$silent " != *" $1 "* ]]) || fail "Docker does not answer at $docker. Nothing has changed"
    (use_machine "$1" "$2" "$docker" && need_own_containers) || exit
    (use_machine "$1" "$2" "$docker" && may_have_data "$1")
}

# A former machine that still answers keeps its volume, which the cluster refuses from now on.
change_machine() { # <node> <host>
    if [ "$2" != "${hosts[$1]}" ] && [[ "$silent " != *" $1 "* ]]; then
        if serves "$1"; then drain "$1"; fi
        save_log "$1"
        quietly compose_on "$1" --profile monitoring down
        trap - EXIT
    fi
    use_machine "$1" "$2" "$(docker_after_move "${dockers[$1]}" "${hosts[$1]}" "$2")"
    store NODE_HOSTS "'${hosts[*]}'"
    follow_address "$1"
}

refill() { # <node> <node that serves> [host]
    local is_new_machine=''
    remains replacement "Run: ./cluster.sh replace $1${3:+ $3}"
    if [ -n "${3:-}" ]; then change_machine "$1" "$3"; fi
    follow_addresses
    copy_image "$1"
    [ -n "$(container "$1" haproxy --all)" ] && [ -z "${3:-}" ] || is_new_machine=yes
    if is_moving; then begin_move; else start_haproxy "$1" && need_haproxy; fi
    if serves "$1"; then drain "$1"; fi
    compose_node "$1" up --no-start --no-deps --no-build --no-recreate
    delete_data "$1"
    admit "$1" "$2"
    remains replacement
    await_copy "$1"
    readmit "$1"
    say "Node $1 serves again."
    if ! is_moving; then
        if [ -n "$is_new_machine" ]; then mend_keepalived; fi
        say "To give it clients: ./cluster.sh ctl rebalance"
    fi
}

replace() { # <node> [host] [--yes]
    local node=$1 host='' other word has_data='' question
    for word in "${@:2}"; do
        case "$word" in
            --yes) is_confirmed=--yes ;;
            -*) misused ;;
            *) [ -z "$host" ] || misused; host=$(tr '[:upper:]' '[:lower:]' <<<"$word") ;;
        esac
    done
    need_node "$node"
    [ "${#nodes[@]}" -gt 1 ] || fail "a single node cannot be filled from others. To restore a backup: ./cluster.sh restore FILE"
    lock
    find_image
    if [ -z "$host" ]; then
        [[ "$silent " != *" $node "* ]] || fail "the machine of node $node does not answer. To use another: ./cluster.sh replace $node ADDRESS"
    elif examine_machine "$node" "$host"; then
        has_data=yes
    fi
    other=$(other_ready_node "$node")
    if [ -n "$has_data" ] || may_have_data "$node"; then
        wait_seconds=10 await other_members_are_ready "$node" "$other" ||
            fail "node $node keeps its volume, because the cluster may need it. See: ./cluster.sh ctl doctor"
    fi
    quietly ctl_on "$other" nodes || fail "node $node keeps its volume, because node $other could not admit a new one"
    check_variables "$other"
    if [ -n "$host" ]; then
        question="Give up the data of node $node, and fill a new volume on $host? At a new address, the other nodes restart in turn."
    else
        copy_image "$node"
        compose_node "$node" up --no-start --no-deps --no-build --no-recreate
        question="Delete the volume $(volume_of "$node") of node $node?"
    fi
    confirm "$question"
    uninterrupted refill "$node" "$other" "$host"
    if ! is_moving; then return; fi
    # The step has changed the addresses in a process of its own.
    machines='' silent='' nodes=()
    discover
    if [ -n "$silent" ]; then say "Next, replace node$silent."; else begin_move; roll "$node"; fi
}

# --- recover --------------------------------------------------------------------------------------

recover_on() { in_new_container "$1" recover --data-dir "$data_dir" "${@:2}"; }
stop_node() { save_log "$1" && compose_node "$1" stop; }

# Deletes nothing: data that cannot be read here may still be the best copy of something.
set_data_aside() { # <node>
    quietly shell_beside "$1" 'cd "$1"; aside=.before-recovery-$(date +%Y%m%dT%H%M%S); mkdir "$aside"
        '"$data_files"' -exec mv -t "$aside" {} +; rmdir "$aside" || true' "$data_dir"
}

rebuild() { # <node with the data> <other nodes> [option of raftmq recover]
    local node report
    remains recovery "Run: ./cluster.sh recover $1"
    report=$(recover_on "$1" --yes "${@:3}" 2>&1) || fail "$report"
    remains roll-out
    remains replacement
    remains recovery "Run ./cluster.sh replace N for each node but $1. If node $1 does not run, first: ./cluster.sh restart $1"
    follow_addresses
    start_node "$1"
    await has_returned "$1" || fail "node $1 does not serve. See: ./cluster.sh logs $1"
    say "Node $1 serves alone."
    begin_move
    for node in $2; do
        set_data_aside "$node"
        admit "$node" "$1"
        await_copy "$node"
        say "Node $node serves again."
    done
    remains recovery
    if [ -z "$silent" ] && is_moving; then finish_move; fi
    for node in $machines; do start_haproxy "$node"; done
    for node in $1 $2; do await_haproxy "$node"; done
    if [ -z "$silent" ]; then mend_keepalived; fi
    for node in $silent; do say "Node $node is missing. Give it a machine: ./cluster.sh replace $node ADDRESS"; done
    say "The cluster serves. The folders before-recovery-1 and .before-recovery-TIME in the volumes have the former files."
}

# Prints how recent the data of each node is. Sets $survivors to the nodes that have readable data.
find_survivors() { # <node>...
    local node report
    survivors=()
    for node; do
        copy_image "$node"
        if report=$(recover_on "$node" --dry-run 2>"$scratch/errors"); then
            survivors+=("$node")
            report=${report/"Node $node becomes"/"If you go on with node $node, it becomes"}
        elif grep -q 'is not a data directory' "$scratch/errors"; then
            report="no usable data. The volume is new, or has lost its file identity."
        else
            report="no usable data. $(grep '^raftmq:' "$scratch/errors" || cat "$scratch/errors")"
        fi
        say "--- node $node"$'\n'"$report"
    done
}

recover() { # [node] [--salvage] [--yes]
    local word node chosen='' present='' salvage=''
    for word; do
        case "$word" in
            --yes) is_confirmed=--yes ;;
            --salvage) salvage=$word ;;
            *) need_node "$word"; chosen=$word ;;
        esac
    done
    lock
    find_image
    for node in "${nodes[@]}"; do
        [[ "$silent " != *" $node "* ]] || continue
        ! serves "$node" || fail "node $node serves, so the cluster has its majority. For a lost node: ./cluster.sh replace N"
        present+=" $node"
    done
    [[ -z $chosen || "$present " == *" $chosen "* ]] || fail "the machine of node $chosen does not answer"
    # Only a stopped node shows its data. After a refusal, the nodes run as before.
    trap 'for node in $restartable; do compose_node "$node" start; done; finish' EXIT
    restartable=''
    for node in $present; do
        if is_running "$node"; then restartable+=" $node"; fi
        stop_node "$node"
    done
    # shellcheck disable=SC2086 # Each node is a word.
    find_survivors $present
    if [ -z "$chosen" ]; then
        [ "${#survivors[@]}" != 0 ] || fail "no node has usable data. To restore a backup: ./cluster.sh restore FILE"
        [ $((2 * ${#survivors[@]})) -le "${#nodes[@]}" ] || fail "a majority still has its data, so nothing needs to be given up: ./cluster.sh start"
        [ "${#survivors[@]}" = 1 ] || fail "name the node with the highest term, and then the highest entry: ./cluster.sh recover N"
        chosen=${survivors[0]}
    fi
    would_start "$chosen"
    [ -z "$silent" ] || say "warning: if the machines of node$silent still run, they may go on as a second cluster. Turn them off first." >&2
    confirm "Go on with the data of node $chosen only, and give up each write that it has missed?"
    trap finish EXIT
    uninterrupted rebuild "$chosen" "${present/ $chosen/}" ${salvage:+"$salvage"}
}
