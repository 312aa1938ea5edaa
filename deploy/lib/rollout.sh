# shellcheck shell=bash disable=SC2034,SC2154 # cluster.sh shares its variables with this file.
# Part of cluster.sh: checks new settings and images, and restarts the nodes with them.

rollout_options() { # [option]...
    while [ "$#" -gt 0 ]; do
        if [ "$1" = --yes ]; then is_confirmed=--yes; shift; continue; fi
        if [ "$1" = --full-stop ]; then is_full_stop=yes; shift; continue; fi
        if [ "$1" = --rebalance ]; then rebalances=yes; shift; continue; fi
        [ -n "${2:-}" ] || misused
        case "$1" in
            --image) export RAFTMQ_IMAGE=$2 && new_image=$2 ;;
            --clients-per-second) pace=$2 ;;
            --wait) wait_seconds=$2 ;;
            *) misused ;;
        esac
        shift 2
    done
    [[ "$pace $wait_seconds" =~ ^[1-9][0-9]*\ [1-9][0-9]*$ ]] || misused
    lock
    find_image
    follow_addresses
    need_all_machines
    begin_move
    need_haproxy
    [ ! -e .unfinished-restore ] || fail "a roll-out would let clients in"
}

# Asks the image whether its nodes could not work beside the present ones. Keeps the reason in $scratch/verdict.
needs_full_stop() { # <node that runs>
    local status=0
    ctl_on "$1" cluster --json </dev/null >"$scratch/cluster" 2>/dev/null || true
    # shellcheck disable=SC2016 # The shell of the image expands this.
    in_image 'raftmq ctl can-run --cluster - "$(raftmq --version)"' <"$scratch/cluster" >"$scratch/verdict" 2>&1 || status=$?
    [ "$status" = 4 ]
}

refuse_older_cluster() {
    local upgrade="./cluster.sh rollout --image $image"
    if [ -d .init ]; then upgrade="./cluster.sh update --image $image"; fi
    cat "$scratch/verdict" >&2
    fail "no node was touched. There are two ways, and neither can be undone, so make a backup.
For both, first delete $hold from .env, and max_protocol_version from raftmq.toml.
With one full stop:
    $upgrade --full-stop
Node by node, with an image of 0.6.0 that you build from commit 1ad730dd:
    ./cluster.sh rollout --image IMAGE_OF_0.6.0
    $upgrade
For nodes older than 0.5.0, run the first of these two with the cluster.sh of that commit."
}

check_image() {
    local node version
    node=$(any_node)
    if needs_full_stop "$node"; then
        [ -n "$is_full_stop" ] || refuse_older_cluster
        return
    fi
    version=$(in_image 'raftmq --version' </dev/null)
    quietly ctl_on "$node" can-run "$version" || fail "$image is refused. No node was touched."
}

check_configuration() { # <node>
    local report
    report=$(in_new_container "$1" check --id "$1" --exit-code 2>&1) ||
        fail "$report"$'\n'"The configuration of node $1 has a mistake. No node was touched.
The settings are in $(variable NODE_CONFIG ./config)/raftmq.toml and .env."
    sed -n "s/^warning:/& node $1:/p" <<<"$report" >&2
    preview "$1"
}

check() {
    local node
    lock
    find_image
    need_all_machines
    for node in "${nodes[@]}"; do copy_image "$node" && check_configuration "$node"; done
    show_changes "${nodes[@]}"
    if node=$(any_node 2>/dev/null); then
        if needs_full_stop "$node"; then refuse_older_cluster; fi
        keeps_way_back "$node" || true
    fi
    say "The configuration is good."
}

# The clients go to the nodes that are done, if those have room. So they need not move again.
drain() { # <node> [node that is done]...
    local progress before=''
    await can_be_spared "$1" || fail "the cluster cannot spare node $1. See: ./cluster.sh ctl doctor"
    say "Node $1: draining."
    away=$1
    preferred=("${@:2}")
    trap 'set +e; ctl_on "$(any_node)" undrain "$away" >/dev/null; set_server "$away" ready; end_preference' EXIT
    set_weights 256 "${@:2}"
    # HAProxy would need two checks to notice the drain, and the connects of that time would fail.
    set_server "$1" drain
    # Handshakes that are under way get time to finish.
    sleep 3
    quietly ctl_on "$1" drain "$1" --clients-per-second "$pace"
    until progress=$(await is_drained "$1" 2>&1 | sed -n '/^Node/p'); do
        [ "$progress" != "$before" ] || fail "the drain of node $1 does not end. $progress"
        before=$progress
    done
    await can_be_spared "$1" || fail "the cluster cannot spare node $1 any more. See: ./cluster.sh ctl doctor"
}

end_preference() { set_weights 100% ${preferred[@]+"${preferred[@]}"}; }

readmit() { # <node>
    end_preference
    set_server "$1" ready
    trap - EXIT
    await_haproxy "$1"
}

restart() { # <node> [node that follows]...
    local node finished=''
    for node in "${nodes[@]}"; do [[ " $* " == *" $node "* ]] || finished+=" $node"; done
    remains roll-out "Nodes that remain: $*. Run: ./cluster.sh rollout"
    if serves "$1"; then
        # shellcheck disable=SC2086 # Each node is a word.
        drain "$1" $finished
    else
        await others_are_ready "$1" || fail "more than one node does not serve. See: ./cluster.sh ctl doctor"
    fi
    say "Node $1: restarting."
    if ! { start_node "$1" && await has_returned "$1"; }; then
        compose_on "$1" logs --no-color --tail 15 "$(service_of "$1")" | with_commands_of_script "$1" >&2
        fail "node $1 has not returned, so the roll-out stops. Mend the cause, and run it again: it begins with this node."
    fi
    readmit "$1"
    remains roll-out "${2:+Nodes that remain: ${*:2}. Run: ./cluster.sh rollout}"
}

restart_together() {
    local node
    remains roll-out "Run: ./cluster.sh start, and then ./cluster.sh rollout"
    say "All nodes: stopping."
    for node in "${nodes[@]}"; do stop_node "$node"; done
    say "All nodes: starting."
    for node in "${nodes[@]}"; do start_node "$node"; done
    await_service
    remains roll-out
}

# Prints the nodes, that with the fewest clients first.
by_clients() { # <node that runs> [node]...
    local node counts
    counts=$(ctl_on "$1" nodes --json </dev/null | tr -d ' "' | tr ',{}' '\n' | grep -E '^(node_id|connections):' | paste -d ' ' - -) || true
    for node in "${@:2}"; do
        say "$(grep -w "node_id:$node" <<<"$counts" | sed -nE 's/.*connections:([0-9]+).*/\1/p' | grep . || say 0) $node"
    done | sort -n -k 1,1 -k 2,2 | cut -d ' ' -f 2
}

# Nodes that take no clients come first, so that they can take those of the others. Only the clients of the first node
# move twice, so it is the one with the fewest. After an earlier roll-out, it has hardly any.
roll() { # [node that is new already]
    local node machine down='' drained='' others=''
    check_image
    for node in "${nodes[@]}"; do
        copy_image "$node"
        check_configuration "$node"
        if [ "$node" = "${1:-}" ] || [ -n "$is_full_stop" ]; then
            continue
        elif ! serves "$node"; then
            down+=" $node"
        elif takes_clients "$node" >/dev/null 2>&1; then
            others+=" $node"
        else
            drained+=" $node"
        fi
    done
    node=$(any_node)
    [ -d .init ] || check_variables "$node"
    quietly ctl_on "$node" nodes || fail "node $node does not answer with the present settings. No node was touched."
    show_changes "${nodes[@]}"
    keeps_way_back "$node" || [ ! -t 0 ] || agrees "Go on without a way back?" || fail "no node was touched. In a script, add --yes"
    follow_listeners "$node"
    for machine in $machines; do widen_ports "$machine"; done
    if [ -n "$new_image" ]; then store RAFTMQ_IMAGE "$new_image"; fi
    if [ -n "$is_full_stop" ]; then
        uninterrupted restart_together
    else
        # shellcheck disable=SC2086,SC2046 # Each node is a word.
        set -- $down $drained $(by_clients "$node" $others)
        for node; do uninterrupted restart "$@"; shift; done
    fi
    finish_move
    publish_after_nodes
    say "All nodes run with the present settings and image."
    if [ -n "$rebalances" ]; then
        ctl_on "$node" rebalance --clients-per-second "$pace" </dev/null || say "warning: the clients were not rebalanced" >&2
    elif [ -z "$is_full_stop" ] && [ "${#nodes[@]}" -gt 1 ]; then
        say "Node $node gets the clients that connect from now on. To move some at once: ./cluster.sh ctl rebalance"
    fi
}

rollout() { rollout_options "$@"; roll; }
