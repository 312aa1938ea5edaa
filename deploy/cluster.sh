#!/usr/bin/env bash
# Operates the cluster of this folder, on one machine or on several. It needs only Docker with Compose.
#
#   cluster.sh start             start the containers that do not run
#   cluster.sh check             find mistakes in the settings, and print what a roll-out would change
#   cluster.sh rollout           restart node by node, with the present settings and image
#       --image IMAGE              change to this image
#       --rebalance                then spread the clients evenly, which disconnects a third of them again
#       --clients-per-second N     the pace of drains and of the rebalance (100)
#       --wait SECONDS             the time for a node to return (300)
#       --full-stop                stop all nodes together, and start them again. Clients wait meanwhile
#       --yes                      do not ask before HAProxy restarts, or before an upgrade that cannot be undone
#   cluster.sh update --image IMAGE  bring this folder's files up to that release, keep your changes, and roll it out
#   cluster.sh ctl ARGUMENT...   raftmq ctl, on a node that runs
#   cluster.sh compose [N] ARGUMENT...  docker compose, on each machine or on that of node N
#   cluster.sh backup FILE       write a backup
#   cluster.sh check-backup FILE  print what a backup holds
#   cluster.sh restore FILE [--yes]  check a backup, import it into empty nodes, and then delete the old data
#       --delete-first             delete the old data before the import, if both do not fit
#   cluster.sh restore --undo    after a failed restore, return to the old data
#   cluster.sh logs N [OPTION]...  the end of the log of node N, with the options of docker logs
#   cluster.sh restart N         restart a node that hangs
#   cluster.sh replace N [ADDRESS] [--yes]  give node N a new volume or machine, and fill it from the other nodes
#   cluster.sh recover [N] [--salvage] [--yes]  after the loss of the majority, go on with the data of one node
#   cluster.sh keepalived        install keepalived on each machine, with its file from the folder keepalived
#   cluster.sh verify [OPTION]...  raftmq verify, against all nodes
#   cluster.sh renew [--days N] [HOST]...  renew the certificates, and add these names
#   cluster.sh sync              hand changed files to the nodes and Prometheus, without a restart
#   cluster.sh reload-haproxy    check haproxy.cfg and load it. Clients stay connected
#   cluster.sh init [--days N] [HOST]...  in a checkout: turn on authentication and TLS. Clients call the cluster HOST
#
# shellcheck disable=SC2034,SC2154 # The files in lib share their variables with this one.
set -euo pipefail

readonly caller=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")"
readonly home=$PWD
wait_seconds=300
pace=100
new_image=''
is_confirmed='' # --yes
is_full_stop=''
rebalances=''
terminal='' # t: docker exec allocates a terminal
workdir=''  # of docker exec
partial=''  # a file to remove at the end
. lib/env.sh
. lib/folder.sh
. lib/docker.sh
. lib/haproxy.sh
. lib/settings.sh
. lib/ports.sh
. lib/limits.sh
. lib/published.sh
. lib/addresses.sh
. lib/logs.sh
. lib/backups.sh
. lib/repair.sh
. lib/restore.sh
. lib/rollout.sh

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

# A script without --yes gets a no, and does not wait for an answer.
agrees() { # <question>
    local answer limit=1
    if [ -t 0 ]; then limit=86400; fi
    [ -n "$is_confirmed" ] || { read -r -t "$limit" -p "$1 [y/N] " answer && [[ $answer == [yY]* ]]; }
}

confirm() { # <question> [--yes]
    local answer
    [ "${2:-$is_confirmed}" = --yes ] || { read -r -p "$1 [y/N] " answer && [[ $answer == [yY]* ]]; } || fail "nothing was deleted. In a script, add --yes"
}

# --- nodes ----------------------------------------------------------------------------------------

raftmq_on() { in_node "$1" raftmq "${@:2}"; }
ctl_on() { raftmq_on "$1" ctl "${@:2}"; }
takes_clients() { raftmq_on "$1" health </dev/null; }
# Also true for a drained node, which still counts for the quorum.
is_ready() { raftmq_on "$1" health --allow-drained </dev/null; }
# An election makes a node unready for a moment.
serves() { is_running "$1" && wait_seconds=10 await is_ready "$1" 2>/dev/null; }
can_be_spared() { others_are_ready "$1" && ctl_on "$1" drain "$1" --dry-run --exit-code; }
is_drained() { ctl_on "$1" drain "$1" --status --exit-code; }
has_returned() { ctl_on "$1" undrain "$1" && is_ready "$1"; }
would_start() { quietly in_new_container "$1" check --id "$1" "${@:2}" || fail "node $1 cannot start with these files"; }

need_node() { [[ $1 =~ ^[0-9]+$ && " ${nodes[*]} " == *" $1 "* ]] || fail "$1 is no node. The nodes are ${nodes[*]}"; }

# A node on an empty volume cannot say what the cluster lacks.
knows_its_cluster() { values_of term <<<"$(ctl_on "$1" cluster --json </dev/null)" | grep -vx 0; }

any_node() {
    local test node
    for test in is_ready knows_its_cluster is_running; do
        for node in "${nodes[@]}"; do
            if "$test" "$node" >/dev/null 2>&1; then say "$node"; return; fi
        done
    done
    fail "no node runs. To start them: ./cluster.sh start"
}

others_are_ready() { # <node>
    local other
    for other in "${nodes[@]}"; do
        if [ "$other" != "$1" ]; then is_ready "$other" || { say "node $other is not ready"; return 1; }; fi
    done
}

start_node() { resume_node "$1" --force-recreate; }

# An existing container stays, unless its variables or its image have changed.
resume_node() { # <node> [option of docker compose up]
    save_log "$1"
    copy_files "$1" config && compose_node "$1" up -d --no-deps --no-build "${@:2}" && record_settings "$1"
}

start_haproxy() { # <node>
    [ -z "$(container "$1" haproxy)" ] || return 0
    need_informed_nodes
    widen_ports "$1"
    copy_files "$1" haproxy
    copy_files "$1" monitoring
    quietly compose_on "$1" up -d --no-deps haproxy
}

# Prints a node whose volume is not that of a member. It tells so by naming the command that admits it.
unadmitted_node() {
    local node
    for node in "${nodes[@]}"; do
        if [[ $(is_ready "$node" 2>&1) == *"ctl join $node "* ]]; then say "$node"; return; fi
    done
    return 1
}

nodes_have_settled() { others_are_ready none || unadmitted_node; }

await_nodes() {
    local node
    if is_one_machine; then find_project; fi
    await nodes_have_settled || fail "not all nodes serve. See: ./cluster.sh ctl doctor, and ./cluster.sh logs N"
    if node=$(unadmitted_node); then
        fail "node $node has an empty volume, or not its own. To fill it from the other nodes: ./cluster.sh replace $node"
    fi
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
            say "warning: node $node takes no clients. To end a drain: ./cluster.sh ctl undrain $node" >&2
        fi
    done
    say "The cluster serves."
}

start() {
    local node is_first_start=yes
    lock
    [ ! -e .unfinished-restore ] || fail "clients must stay out. To go on with the incomplete data: rm $PWD/.unfinished-restore, and roll out"
    find_image
    follow_addresses
    (begin_move)
    for node in $machines; do [ -z "$(container "$node" haproxy --all)" ] || is_first_start=''; done
    for node in "${nodes[@]}"; do
        if [[ "$silent " == *" $node "* ]] || is_running "$node"; then continue; fi
        copy_image "$node"
        say "Node $node: starting."
        would_start "$node"
        preview "$node"
        show_changes "$node"
        if [ -n "$is_first_start" ] && has_private_ports; then derive_ports "$node" && is_first_start=''; fi
        if [ -n "$(container "$node" "$(service_of "$node")" --filter=status=paused)" ]; then start_node "$node"; else resume_node "$node"; fi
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

# These lines of .env would open the cluster again, because they have priority over the settings of init.
forget_waivers() {
    local waivers names
    waivers=$(entries matching '^RAFTMQ_' |
        grep -iE '^RAFTMQ_((RPC_TLS_REQUIRED|MQTT_REQUIRE_LOGIN)=.?false|(MQTT_ALLOW_ANONYMOUS|HTTP_ALLOW_WITHOUT_TOKEN)=.?true)') || return 0
    sed 's/^/Removed from .env: /' <<<"$waivers"
    names=$(cut -d = -f 1 <<<"$waivers" | tr '\n' ' ')
    rewrite .env entries without '' "$names"
    ask_compose_for_values
    collect_settings
}

# Takes the secrets and settings of a new folder. The other variables of .env and of the shell stay.
init() { # [--days N] [host]...
    local node name value is_new=yes
    certificate_options "$@" localhost
    lock
    [ ! -e site ] || fail "$PWD/site exists already. To start its cluster: ./cluster.sh start"
    [ -z "$(variable COMPOSE_PROJECT_NAME)" ] || need_own_containers
    for node in "${nodes[@]}"; do
        [ -z "$foreign" ] || break
        ! is_running "$node" || fail "all nodes change to TLS together, so stop them first. They keep their data: ./cluster.sh compose down"
        # Only a new cluster gets a name of its own. An override may name the project or its volumes.
        if has_volume "$node" || grep -qs . docker-compose.override.y*ml; then is_new=''; fi
    done
    if grep -qsvE '^[[:space:]]*(#|$|\[(mqtt|rpc)\]|(proxy_trusted|tls_required|allow_anonymous) )' config/raftmq.toml; then
        say "warning: config/raftmq.toml no longer applies. Copy your settings to site/config/raftmq.toml, and roll them out." >&2
    fi
    find_image
    in_image 'raftmq init --compose --out raftmq "$@" >/dev/null; tar -C raftmq -cf - .env site' "${options[@]}" </dev/null >"$scratch/new.tar" ||
        fail "raftmq init has failed. Nothing has changed"
    tar -C "$scratch" -xpof "$scratch/new.tar"
    while IFS='=' read -r name value; do
        case "$name" in
            HAPROXY_CONFIG | '#'*) ;;
            NODE_CONFIG | API_*) store "$name" "$value" ;;
            *) [ "$name$is_new" != COMPOSE_PROJECT_NAME ] || value=''; store_default "$name" "${value//\'/}" ;;
        esac
    done <"$scratch/.env"
    forget_waivers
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

sign_certificates() { # [--days N] [host]...
    # shellcheck disable=SC2046 # Each name is a word.
    certificate_options $(tr -d '\r' <site/names) "$@" "${hosts[@]}"
    find_image
    # --renew writes into a folder with the name of a machine.
    find site/ca.* site/config/{ca,node,server}.* |
        edit_in_image 'ln -s config site/localhost; raftmq init localhost --renew --out site "$@" >/dev/null' "${options[@]}"
    printf '%s\n' "${options[@]}" | sed -n 's/^--name=//p' | awk '!seen[$0]++' >site/names
}

renew() { # [--days N] [host]...
    lock
    [ -r site/ca.key ] || fail "a renewal needs $PWD/site/ca.key, which init has made"
    sign_certificates "$@"
    sync_files
    # A node looks at its certificates every 2 seconds.
    sleep 3
    say "The certificates are renewed."
}

update() { # [option of rollout]...
    rollout_options "$@"
    [ -d .init ] || fail "git updates the files of a checkout. After that: ./cluster.sh rollout --image IMAGE"
    check_image
    # Every file of a release is smaller than this.
    find -L . -type f -size -1000k ! -path './backups/*' ! -path './logs/*' ! -path './.git/*' ! -name '*.key' ! -name '*.pem' ! -name '.env*' |
        edit_in_image 'raftmq init --update --out .'
    remains roll-out "The files are new, but not the nodes. Run: ./cluster.sh update $*"
    exec 9<&-
    rm -rf "$scratch"
    exec bash -ec 'NO_NOTES=yes ./cluster.sh reload-haproxy; exec ./cluster.sh rollout "$@"' bash "$@"
}

# --- other programs -------------------------------------------------------------------------------

ctl() { # <argument>...
    local node word run=in_node status=0
    # docker exec takes all input, also the next lines of a loop or of a piped script.
    [[ -t 0 || " $* " =~ [\ =]-\ |stdin|/fd/0|\ apply\  ]] || exec </dev/null
    node=$(any_node)
    for word; do
        if [[ -f $caller/${word#--*=} || $word =~ ^(apply|export|--passwords(=.*)?)$ ]]; then run=with_files_of_caller; fi
    done
    if [ -t 0 ] && [ -t 1 ]; then terminal=t; fi
    "$run" "$node" raftmq ctl "$@" || status=$?
    for word; do
        word=${word#--*=}
        if [[ $status != 0 && $word == /* && -e $word ]] && ! terminal='' in_node "$node" test -e "$word" </dev/null; then
            say "note: an absolute path means a file of node $node. For this machine's file, run the command in ${word%/*}/ with ./${word##*/}" >&2
        fi
    done
    return "$status"
}

compose() { # [node] <argument>...
    local machine node
    if [[ " $* " =~ \ (down|rm|up|create)\  ]]; then for node in "${nodes[@]}"; do save_log "$node"; done; fi
    if [[ " $* " =~ \ (up|create)\  ]]; then
        warn_of_idle_settings
        if [[ " $* " == *" haproxy "* ]]; then need_informed_nodes; elif [[ " $* " =~ \ raftmq[0-9]+\  ]]; then need_closed_haproxy; fi
    fi
    if [[ " ${nodes[*]} " == *" ${1:-} "* ]]; then compose_on "$@"; return; fi
    for machine in $machines; do
        is_one_machine || say "--- node $machine, ${hosts[machine]}" >&2
        compose_on "$machine" "$@"
    done
    need_all_machines
}

verify() { # [option]...
    local node scheme addresses=("${hosts[@]}") ca='' settings tls http
    node=$(any_node)
    settings=$(raftmq_on "$node" config --id "$node" </dev/null)
    tls=$(setting listener.tls addr <<<"$settings")
    http=$(setting http addr <<<"$settings")
    scheme=$(variable API_SCHEME http)
    if [ "$scheme" = https ]; then
        addresses=("${hosts[@]/%/:$(variable NODE_MQTTS_PORT "$(sed 's/.*://' <<<"${tls:-8883}")")}")
        addresses=("${addresses[@]/#/tls://}")
        ca=/config/ca.crt
    fi
    in_node "$node" env RAFTMQ_CA="$ca" raftmq verify "${addresses[@]}" --url "$scheme://localhost:$(variable NODE_HTTP_PORT "${http##*:}")" "$@"
}

finish() {
    rm -rf "$scratch" ${partial:+"$partial"}
    [ -n "${NO_NOTES:-}" ] || cat "$home"/.unfinished-* >&2 2>/dev/null || true
}

case "${1:-}:$#" in
    init:* | start:1 | rollout:* | update:* | ctl:* | compose:* | verify:* | renew:*) task=("$@") ;;
    check:1 | keepalived:1 | logs:[2-9] | replace:[234] | restore:[234] | recover:[1-4]) task=("$@") ;;
    restart:2) task=(restart_container "$2") ;;
    backup:2 | check-backup:2) task=("${1/-/_}" "$(absolute "$2")") ;;
    reload-haproxy:1) task=(reload_haproxy) ;;
    sync:1) task=(sync_files) ;;
    help:* | --help:* | -h:*) usage; exit ;;
    *) misused ;;
esac
scratch=$(mktemp -d)
trap finish EXIT
trap 'exit 130' HUP INT TERM
find_compose
read_env
# A user who cannot write here can still ask the nodes.
if [ -w . ]; then collect_settings || fail "the settings of .env cannot be copied to $settings_file"; fi
discover
follow_names_in_env
case "$1" in init | check-backup) ;; *) need_own_containers ;; esac
case "$1" in start | check | rollout | compose | restore | replace | recover) keep_ports_of_older_trial ;; esac
case "$1" in start | restore | replace | recover) need_closed_haproxy ;; esac
"${task[@]}"
