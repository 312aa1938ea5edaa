#!/usr/bin/env bash
# Operates the cluster of this folder, on one machine or on several. It needs only Docker with Compose.
#
#   cluster.sh start             start the containers that do not run
#   cluster.sh rollout           restart node by node, with the present settings and image
#       --image IMAGE              change to this image
#       --clients-per-second N     the pace of drains and of the rebalance (100)
#       --wait SECONDS             the time for a node to return (300)
#   cluster.sh update --image IMAGE  bring this folder's files up to that release, keep your changes, and roll it out
#   cluster.sh ctl ARGUMENT...   raftmq ctl, on a node that runs
#   cluster.sh compose [N] ARGUMENT...  docker compose, on each machine or on that of node N
#   cluster.sh backup FILE       write a backup
#   cluster.sh check-backup FILE  print what a backup holds
#   cluster.sh restore FILE [--yes]  check a backup, delete the cluster's data, and import the backup
#   cluster.sh replace N [--yes] delete the volume of node N, and fill a new one from the other nodes
#   cluster.sh verify [OPTION]...  raftmq verify, against all nodes
#   cluster.sh renew [--days N] [HOST]...  renew the certificates, and add these names
#   cluster.sh sync              hand changed files to the nodes and Prometheus, without a restart
#   cluster.sh reload-haproxy    check haproxy.cfg and load it. Clients stay connected
#   cluster.sh init [--days N] [HOST]...  in a checkout: close the cluster with tokens and TLS. Clients call it HOST
#
# shellcheck disable=SC2034,SC2154 # The files in lib share their variables with this one.
set -euo pipefail

readonly caller=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")"
readonly home=$PWD
# The size of a backup that has only its header and its checksum, in every release.
readonly empty_backup_bytes=20
wait_seconds=300
pace=100
new_image=''
terminal='' # t: docker exec allocates a terminal
workdir=''  # of docker exec
partial=''  # a file to remove at the end
. lib/folder.sh
. lib/docker.sh
. lib/haproxy.sh
. lib/older-releases.sh

# A lost terminal must not end a task halfway.
say() { (printf '%s\n' "$*") 2>/dev/null || true; }
fail() { say "cluster.sh: $*" >&2; exit 1; }
usage() { sed -n '2,/cluster.sh init/s/^# \{0,1\}//p' "$(basename "${BASH_SOURCE[0]}")"; }
misused() { usage >&2; exit 2; }
absolute() { case "$1" in /*) say "$1" ;; *) say "$caller/$1" ;; esac; }

# Shows the output of a command only if it fails.
quietly() { # <command>...
    local output
    output=$("$@" 2>&1 </dev/null) || { say "$output" >&2; return 1; }
}

# Repeats a command until it succeeds. After the time, shows its last output and fails.
await() { # <command>...
    local deadline=$((SECONDS + wait_seconds)) output
    until output=$("$@" 2>&1 </dev/null); do
        if [ "$SECONDS" -ge "$deadline" ]; then say "$output" >&2; return 1; fi
        sleep 0.5
    done
}

confirm() { # <question> [--yes]
    local answer
    [ "${2:-}" = --yes ] || { read -r -p "$1 [y/N] " answer && [[ $answer == [yY]* ]]; } || fail "nothing was deleted. In a script, add --yes"
}

# --- nodes ----------------------------------------------------------------------------------------

raftmq_on() { in_node "$1" raftmq "${@:2}"; }
ctl_on() { raftmq_on "$1" ctl "${@:2}"; }
takes_clients() { raftmq_on "$1" health </dev/null; }
# Also true for a drained node, which still counts for the quorum.
is_ready() { or_older takes_clients "$1" raftmq_on "$1" health --allow-drained </dev/null; }
# An election makes a node unready for a moment.
serves() { is_running "$1" && wait_seconds=10 await is_ready "$1" 2>/dev/null; }
can_be_spared() { others_are_ready "$1" && or_older older_can_be_spared "$1" ctl_on "$1" drain "$1" --dry-run --exit-code; }
is_drained() { or_older older_is_drained "$1" ctl_on "$1" drain "$1" --status --exit-code; }
has_returned() { ctl_on "$1" undrain "$1" && is_ready "$1"; }
would_start() { quietly in_new_container "$1" check --id "$1" || fail "node $1 cannot start with these files"; }

any_node() {
    local test node
    for test in is_ready is_running; do
        for node in "${nodes[@]}"; do
            if "$test" "$node" >/dev/null 2>&1; then say "$node"; return; fi
        done
    done
    fail "no node runs. To start them: cluster.sh start"
}

others_are_ready() { # <node>
    local other
    for other in "${nodes[@]}"; do
        if [ "$other" != "$1" ]; then is_ready "$other" || { say "node $other is not ready"; return 1; }; fi
    done
}

start_node() { copy_files "$1" config && compose_node "$1" up -d --no-deps --no-build --force-recreate; }

start_haproxy() { # <node>
    [ -z "$(container "$1" haproxy)" ] || return 0
    copy_files "$1" haproxy
    copy_files "$1" monitoring
    quietly compose_on "$1" up -d --no-deps haproxy
}

await_nodes() {
    if is_one_machine; then find_project; fi
    await others_are_ready none || fail "the nodes do not serve. See: cluster.sh compose logs"
}

# Also starts the services of an override.
await_service() {
    local machine node
    for machine in $machines; do
        start_haproxy "$machine"
        quietly compose_on "$machine" up -d --no-build --no-recreate
    done
    need_all_machines
    await_nodes
    for node in "${nodes[@]}"; do
        if wait_seconds=10 await takes_clients "$node"; then
            await_haproxy "$node"
        else
            say "warning: node $node takes no clients. To end a drain: cluster.sh ctl undrain $node" >&2
        fi
    done
    say "The cluster serves."
}

start() {
    local node
    lock
    [ ! -e .unfinished-restore ] || fail "clients must stay out. To give up the restore: rm $PWD/.unfinished-restore, and roll out"
    find_image
    for node in "${nodes[@]}"; do
        if [[ "$silent " == *" $node "* ]] || is_running "$node"; then continue; fi
        copy_image "$node"
        say "Node $node: starting."
        would_start "$node"
        start_node "$node"
    done
    await_service
}

# --- files ----------------------------------------------------------------------------------------

# Sets $options for raftmq init.
certificate_options() { # [--days N] [host]...
    options=()
    while [ "$#" -gt 0 ]; do
        case "$1" in
            --days) [ "$#" -gt 1 ] || misused; options+=("$1=$2"); shift ;;
            --days=*) options+=("$1") ;;
            *) options+=("--name=$1") ;;
        esac
        shift
    done
}

# Takes the secrets and settings of a new folder. The variables of .env and of the shell stay.
init() { # [--days N] [host]...
    local node name value is_new=yes
    certificate_options "$@" localhost
    lock
    [ ! -e site ] || fail "$PWD/site exists already. To start its cluster: cluster.sh start"
    [ -z "$(variable COMPOSE_PROJECT_NAME)" ] || need_own_containers
    for node in "${nodes[@]}"; do
        [ -z "$foreign" ] || break
        ! is_running "$node" || fail "all nodes change to TLS together, so stop them first. They keep their data: docker compose down"
        # Only a new cluster gets a name of its own. An override may name the project or its volumes.
        if has_volume "$node" || grep -qs . docker-compose.override.y*ml; then is_new=''; fi
    done
    if grep -qsE '^[[:space:]]*[^#[:space:]]' config/raftmq.toml; then
        say "warning: config/raftmq.toml no longer applies. Copy your settings to site/config/raftmq.toml, and roll them out." >&2
    fi
    find_image
    in_image 'raftmq init --compose --out raftmq "$@" >/dev/null; tar -C raftmq -cf - .env site' "${options[@]}" </dev/null >"$scratch/new.tar" ||
        fail "raftmq init has failed. It needs an image of 0.5.0 or later. Nothing has changed"
    tar -C "$scratch" -xpof "$scratch/new.tar"
    while IFS='=' read -r name value; do
        case "$name" in
            HAPROXY_CONFIG) ;;
            NODE_CONFIG | API_*) store "$name" "$value" ;;
            *) [ "$name$is_new" != COMPOSE_PROJECT_NAME ] || value=''; store_default "$name" "${value//\'/}" ;;
        esac
    done <"$scratch/.env"
    mv "$scratch/site" site
    find_project
    start
    say "It admits only its users. Devices and browsers must trust $PWD/site/ca.crt, and .env has the token for the dashboard."
}

sync_files() {
    local machine
    lock
    if is_one_machine; then return; fi
    for machine in $machines; do
        would_start "$machine"
        copy_files "$machine" config
        copy_files "$machine" monitoring
    done
    need_all_machines
}

renew() { # [--days N] [host]...
    lock
    [ -r site/ca.key ] || fail "a renewal needs $PWD/site/ca.key, which init has made"
    # shellcheck disable=SC2046 # Each name is a word.
    certificate_options $(tr -d '\r' <site/names) "$@" "${hosts[@]}"
    find_image
    # In every release, --renew writes into a folder with the name of a machine.
    find site/ca.* site/config/{ca,node,server}.* |
        edit_in_image 'ln -s config site/localhost; raftmq init localhost --renew --out site "$@" >/dev/null' "${options[@]}"
    printf '%s\n' "${options[@]}" | sed -n 's/^--name=//p' | awk '!seen[$0]++' >site/names
    sync_files
    # A node looks at its certificates every 2 seconds. Until then, the ctl of an older release does not accept it.
    sleep 3
    say "The certificates are renewed."
}

update() { # [option of rollout]...
    rollout_options "$@"
    [ -d .init ] || fail "git updates the files of a checkout. After that: cluster.sh rollout --image IMAGE"
    check_image
    # Every file of a release is smaller than this.
    find -L . -type f -size -1000k ! -path './backups/*' ! -path './.git/*' ! -name '*.key' ! -name '*.pem' ! -name .env |
        edit_in_image 'raftmq init --update --out .'
    remains roll-out "The files are new, but not the nodes. Run: cluster.sh update $*"
    exec 9<&-
    rm -rf "$scratch"
    exec bash -ec 'NO_NOTES=yes ./cluster.sh reload-haproxy; exec ./cluster.sh rollout "$@"' bash "$@"
}

# --- rollout --------------------------------------------------------------------------------------

rollout_options() { # [option]...
    while [ "$#" -gt 0 ]; do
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
    need_all_machines
    need_haproxy
    [ ! -e .unfinished-restore ] || fail "a roll-out would let clients in"
}

check_image() {
    local node version
    find_image
    node=$(any_node)
    version=$(in_image 'raftmq --version' </dev/null)
    quietly or_older older_can_run "$version" ctl_on "$node" can-run "$version" || fail "$image is refused. No node was touched."
}

check_configuration() { # <node>
    local report
    report=$(or_older older_check "$1" in_new_container "$1" check --id "$1" --exit-code) ||
        fail "$report"$'\n'"The configuration of node $1 has a mistake. No node was touched."
    sed -n "s/^warning:/& node $1:/p" <<<"$report" >&2
}

drain() { # <node>
    local progress before=''
    await can_be_spared "$1" || fail "the cluster cannot spare node $1. See: cluster.sh ctl doctor"
    say "Node $1: draining."
    away=$1
    trap 'set +e; ctl_on "$(any_node)" undrain "$away" >/dev/null; set_server "$away" ready' EXIT
    # HAProxy would need two checks to notice the drain, and the connects of that time would fail.
    set_server "$1" drain
    # Handshakes that are under way get time to finish.
    sleep 3
    quietly ctl_on "$1" drain "$1" --clients-per-second "$pace"
    until progress=$(await is_drained "$1" 2>&1 | sed -n '/^Node/p'); do
        [ "$progress" != "$before" ] || fail "the drain of node $1 does not end. $progress"
        before=$progress
    done
    await can_be_spared "$1" || fail "the cluster cannot spare node $1 any more. See: cluster.sh ctl doctor"
}

readmit() { # <node>
    set_server "$1" ready
    trap - EXIT
    await_haproxy "$1"
}

restart() { # <node> [node that follows]...
    remains roll-out "Nodes that remain: $*. Run: cluster.sh rollout"
    if serves "$1"; then
        drain "$1"
    else
        await others_are_ready "$1" || fail "more than one node does not serve. See: cluster.sh ctl doctor"
    fi
    say "Node $1: restarting."
    if ! { start_node "$1" && await has_returned "$1"; }; then
        compose_on "$1" logs --no-color --tail 15 "$(service_of "$1")" >&2
        fail "node $1 has not returned, so the roll-out stops. Mend the cause, and run it again: it begins with this node."
    fi
    readmit "$1"
    remains roll-out "${2:+Nodes that remain: ${*:2}. Run: cluster.sh rollout}"
}

# Nodes that take no clients come first, so that they can take those of the others.
rollout() { # [option]...
    local node down='' drained='' others=''
    rollout_options "$@"
    check_image
    for node in "${nodes[@]}"; do
        copy_image "$node"
        check_configuration "$node"
        if ! serves "$node"; then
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
    if [ -n "$new_image" ]; then store RAFTMQ_IMAGE "$new_image"; fi
    # shellcheck disable=SC2086 # Each node is a word.
    set -- $down $drained $others
    for node; do uninterrupted restart "$@"; shift; done
    say "All nodes run with the present settings and image."
    ctl_on "$node" rebalance --clients-per-second "$pace" </dev/null || say "warning: the clients were not rebalanced" >&2
}

# --- data -----------------------------------------------------------------------------------------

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
    or_older older_check_backup "$1" in_image 'raftmq check-backup -' <"$1"
}

delete_data() { # <node>
    local volume
    volume=$(volume_of "$1")
    compose_node "$1" rm --stop --force
    quietly on "$1" docker volume rm "$volume"
}

import_backup() { # <file> [node with data]...
    local node report
    remains restore "The nodes stay closed to clients. Run: cluster.sh restore '$1'"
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
            fail "node $node has a volume but no container, so its data may be another folder's. If it is yours: cluster.sh compose up --no-start"
        fi
    done
    for node in $used; do would_start "$node"; done
    [ -z "$used" ] || confirm "Delete all data of the cluster $project, in the volumes$volumes?" "${2:-}"
    # shellcheck disable=SC2086 # Each node is a word.
    uninterrupted import_backup "$1" $used
}

refill() { # <node> <another node>
    remains replacement "Run: cluster.sh replace $1"
    if serves "$1"; then drain "$1"; fi
    delete_data "$1"
    start_node "$1"
    await ctl_on "$2" join "$1" "${hosts[$1]}:$(variable NODE_RPC_PORT 5363)" || fail "node $1 has not joined. See: cluster.sh compose logs"
    remains replacement
    await has_returned "$1" || fail "node $1 does not serve yet. It may still copy streams: cluster.sh ctl doctor"
    readmit "$1"
    say "Node $1 serves again. To give it clients: cluster.sh ctl rebalance"
}

replace() { # <node> [--yes]
    local volume other
    [[ " ${nodes[*]} " == *" $1 "* ]] && [ "${#nodes[@]}" -gt 1 ] || fail "name one of several nodes. The nodes are ${nodes[*]}"
    lock
    need_all_machines
    wait_seconds=10 await others_are_ready "$1" || fail "node $1 keeps its volume, because the cluster may need it. See: cluster.sh ctl doctor"
    if [ "$1" = "${nodes[0]}" ]; then other=${nodes[1]}; else other=${nodes[0]}; fi
    quietly ctl_on "$other" nodes || fail "node $1 keeps its volume, because node $other could not admit a new one"
    check_variables "$other"
    find_image
    copy_image "$1"
    start_haproxy "$1"
    compose_node "$1" up --no-start --no-deps --no-build --no-recreate
    need_haproxy
    volume=$(volume_of "$1")
    confirm "Delete the volume $volume of node $1?" "${2:-}"
    uninterrupted refill "$1" "$other"
}

# --- other programs -------------------------------------------------------------------------------

ctl() { # <argument>...
    local node word run=in_node
    node=$(any_node)
    for word; do
        if [[ -f $caller/${word#--*=} || $word =~ ^(apply|export|--passwords(=.*)?)$ ]]; then run=with_files_of_caller; fi
    done
    if [ -t 0 ] && [ -t 1 ]; then terminal=t; fi
    "$run" "$node" raftmq ctl "$@"
}

compose() { # [node] <argument>...
    local machine
    if [[ " ${nodes[*]} " == *" ${1:-} "* ]]; then compose_on "$@"; return; fi
    for machine in $machines; do
        is_one_machine || say "--- node $machine, ${hosts[machine]}" >&2
        compose_on "$machine" "$@"
    done
    need_all_machines
}

verify() { # [option]...
    local node scheme addresses=("${hosts[@]}") ca=''
    node=$(any_node)
    scheme=$(variable API_SCHEME http)
    if [ "$scheme" = https ]; then
        addresses=("${hosts[@]/%/:$(variable NODE_MQTTS_PORT 8883)}")
        addresses=("${addresses[@]/#/tls://}")
        ca=/config/ca.crt
    fi
    in_node "$node" env RAFTMQ_CA="$ca" raftmq verify "${addresses[@]}" --url "$scheme://localhost:$(variable NODE_HTTP_PORT 6060)" "$@"
}

finish() {
    rm -rf "$scratch" ${partial:+"$partial"}
    [ -n "${NO_NOTES:-}" ] || cat "$home"/.unfinished-* >&2 2>/dev/null || true
}

case "${1:-}:$#" in
    init:* | start:1 | rollout:* | update:* | ctl:* | compose:* | verify:* | renew:* | replace:[23]) task=("$@") ;;
    backup:2 | check-backup:2 | restore:[23]) task=("${1/-/_}" "$(absolute "$2")" "${3:-}") ;;
    reload-haproxy:1) task=(reload_haproxy) ;;
    sync:1) task=(sync_files) ;;
    help:* | --help:* | -h:*) usage; exit ;;
    *) misused ;;
esac
scratch=$(mktemp -d)
trap finish EXIT
trap 'exit 130' HUP INT TERM
prefer_file
discover
case "$1" in init | check-backup) ;; *) need_own_containers ;; esac
"${task[@]}"
