#!/usr/bin/env bash
# Operates the cluster of docker-compose.yml. It needs only Docker with Compose. docs/compose.md has the details.
#
#   cluster.sh init [HOST]...    make a closed cluster with tokens and TLS, and start it. Clients call it HOST
#   cluster.sh rollout           restart node by node, with the present settings and image
#       --image IMAGE              change to this image
#       --clients-per-second N     the pace of drains and of the rebalance (100)
#       --wait SECONDS             the time for a node to return (300)
#   cluster.sh ctl ARGUMENT...   raftmq ctl, on a node that runs
#   cluster.sh backup FILE       write a backup
#   cluster.sh restore FILE      start a stopped cluster without clients, import a backup, and admit them
#   cluster.sh replace N [--yes] delete the volume of node N, and fill a new one from the other nodes
#   cluster.sh verify [OPTION]...  raftmq verify, against all nodes
#   cluster.sh renew [HOST]...   renew the certificates, and add these names
#   cluster.sh reload-haproxy    check haproxy.cfg and load it. Clients stay connected
set -euo pipefail

readonly caller=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")"
readonly haproxy_file=/usr/local/etc/haproxy/haproxy.cfg
wait_seconds=300
pace=100
nodes=()   # the numbers of the services raftmqN
terminal='' # t: docker exec allocates a terminal
scratch='' # a file or folder to remove at the end
away=''    # the node that is out of the load balancer
has_lock=''

say() { printf '%s\n' "$*"; }
fail() { printf 'cluster.sh: %s\n' "$*" >&2; exit 1; }
usage() { sed -n '2,/^set /s/^# \{0,1\}//p' "$(basename "${BASH_SOURCE[0]}")"; }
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

# Two commands that each take one node away would stop the cluster.
lock() {
    mkdir .cluster-lock || fail "another cluster.sh is changing the cluster. If none runs: rmdir $PWD/.cluster-lock"
    has_lock=yes
}

finish() {
    set +e
    if [ -n "$away" ]; then
        ctl_on "$(any_node)" undrain "$away" </dev/null >/dev/null
        set_server "$away" ready
    fi
    if [ -n "$scratch" ]; then rm -rf "$scratch"; fi
    if [ -n "$has_lock" ]; then rmdir .cluster-lock; fi
}

# --- variables ------------------------------------------------------------------------------------

# Compose prefers the shell's variables to .env. Here the file wins, so that every terminal has the same result.
prefer_file() {
    local name
    [ -e .env ] || return 0
    [ -r .env ] || fail "this user cannot read $PWD/.env"
    for name in $(compgen -e); do
        if grep -qE "^(export +)?$name *=" .env; then unset "$name"; fi
    done
}

store() { # <variable> <value>
    local others=''
    if [ -e .env ]; then others=$(sed -E "/^(export +)?$1 *=/d" .env); fi
    (umask 077 && printf '%s%s=%s\n' "${others:+$others$'\n'}" "$1" "$2" >.env.new)
    mv .env.new .env
    unset "$1"
}

# Keeps a value of .env, or else of the shell.
store_default() { # <variable> <value>
    grep -qsE "^(export +)?$1 *= *[\"']?[^\"'[:space:]]" .env || store "$1" "'${!1:-$2}'"
}

# --- containers -----------------------------------------------------------------------------------

compose() { "${tool[@]}" "$@"; }

discover() {
    local services number
    if docker compose version >/dev/null 2>&1; then tool=(docker compose); else tool=(docker-compose); fi
    quietly docker version || fail "Docker does not answer"
    services=$(compose config --services)
    for number in $(sed -n 's/^raftmq\([0-9][0-9]*\)$/\1/p' <<<"$services" | sort -n); do nodes+=("$number"); done
    find_project
}

# With the name of the project, docker finds a container much faster than Compose does.
find_project() {
    local first
    first=$(compose ps -a -q | sed -n 1p)
    project=${first:+$(docker inspect -f '{{index .Config.Labels "com.docker.compose.project"}}' "$first")}
}

container() { # <service> [option of docker ps]
    local label=label=com.docker.compose
    docker ps -q "${2:---filter=status=running}" -f "$label.project=$project" -f "$label.service=$1" -f "$label.oneoff=False"
}

inside() { # <service> <command>...
    local id
    id=$(container "$1")
    if [ -z "$id" ]; then say "$1 does not run" >&2; return 1; fi
    docker exec "-i${terminal:-}" -e RAFTMQ_TOKEN "$id" "${@:2}"
}

# The node's own token comes first, because the nodes differ while a new one is rolled out.
raftmq_on() { # <node> <argument>...
    inside "raftmq$1" sh -c 'RAFTMQ_TOKEN=${RAFTMQ_HTTP_BEARER_TOKEN:-${RAFTMQ_TOKEN:-}} exec raftmq "$@"' sh "${@:2}"
}

ctl_on() { raftmq_on "$1" ctl "${@:2}"; }
is_ready() { raftmq_on "$1" health </dev/null; }
# An election makes a node unready for a moment.
serves() { wait_seconds=10 await is_ready "$1" 2>/dev/null; }
is_running() { [ -n "$(container "raftmq$1")" ]; }
variable_of() { inside "raftmq$1" printenv "$2" </dev/null 2>/dev/null || true; }
in_new_container() { compose run --rm --no-deps -T "raftmq$1" "${@:2}" </dev/null; }

any_node() {
    local test node
    for test in is_ready is_running; do
        for node in "${nodes[@]}"; do
            if "$test" "$node" >/dev/null 2>&1; then say "$node"; return; fi
        done
    done
    fail "no node runs. To start them: docker compose up -d"
}

others_are_ready() { # <node>
    local other
    for other in "${nodes[@]}"; do
        if [ "$other" != "$1" ]; then is_ready "$other" || { say "node $other is not ready"; return 1; }; fi
    done
}

start() { # [service]...
    quietly compose up -d "$@"
    find_project
    await others_are_ready none || fail "the nodes do not serve. See: docker compose logs"
}

# --- HAProxy --------------------------------------------------------------------------------------

ask_haproxy() { # <command>
    inside haproxy timeout 10 bash -c 'exec 3<>/dev/tcp/127.0.0.1/8405 && printf "%s; quit\n" "$1" >&3 && cat <&3' bash "$1" </dev/null
}

# Prints each backend that has the node, with the node's state in it.
states_of() { ask_haproxy '@1 show stat' | awk -F, -v name="raftmq$1" '$2 == name {print $1, $18}'; }
gets_clients() { states_of "$1" | awk '{print} $2 != "UP" {waits = 1} END {exit waits || !NR}'; }

set_server() { # <node> <state>
    local commands
    commands=$(states_of "$1" | awk -v rest="raftmq$1 state $2" '{printf "%s@1 set server %s/%s", (NR > 1 ? "; " : ""), $1, rest}')
    ask_haproxy "$commands" >/dev/null
}

await_haproxy() { # <node>...
    local node
    for node; do await gets_clients "$node" || fail "HAProxy sends no clients to node $node. See: docker compose logs haproxy"; done
}

need_haproxy() {
    ask_haproxy 'show proc' >/dev/null 2>&1 ||
        fail "HAProxy does not run, or is that of an older compose file. This starts it anew, and all clients reconnect: docker compose up -d haproxy"
}

worker() { ask_haproxy '@1 show info' | grep '^Pid:'; }
has_other_worker() { local now && now=$(worker) && [ "$now" != "$1" ]; }

reload_haproxy() {
    local old
    lock
    need_haproxy
    quietly inside haproxy haproxy -c -f "$haproxy_file" || fail "haproxy.cfg has a mistake. HAProxy keeps its configuration"
    old=$(worker)
    # After a signal by `docker kill`, Docker would not start the container again at the next boot.
    inside haproxy bash -c 'kill -USR2 1' </dev/null
    wait_seconds=30 await has_other_worker "$old" || fail "HAProxy has not loaded the file. See: docker compose logs haproxy"
    say "HAProxy has loaded haproxy.cfg."
}

# --- init and renew -------------------------------------------------------------------------------

# Runs `raftmq init` on the files in $scratch. They travel by tar, and so belong to this user with any kind of Docker.
generate() { # <option of raftmq init>...
    local image
    image=$(compose config | awk '$1 == "raftmq1:" {found = 1} found && $1 == "image:" && !done++ {print $2}')
    docker image inspect "$image" >/dev/null 2>&1 || case "$image" in
        raftmq:local) compose build raftmq1 ;;
        *) docker pull "$image" ;;
    esac
    tar -C "$scratch" -cf - . | docker run --rm -i --network none --log-driver none --entrypoint sh "$image" -ec \
        'cd "$(mktemp -d)"; tar -xf -; raftmq init raftmq1 raftmq2 raftmq3 --require-login --out . "$@" >/dev/null; tar -cf - .' sh "$@" |
        { tar -C "$scratch" -xof - 2>/dev/null && cat >/dev/null; } || fail "raftmq init has failed. Nothing has changed"
}

# The nodes have another user id, so their files are readable for all. The folder above them keeps other users out.
install_certificates() { # <folder>
    local file
    for file in ca.crt node.key node.crt server.key server.crt; do
        chmod 644 "$scratch/raftmq1/$file"
        mv "$scratch/raftmq1/$file" "$1/"
    done
}

init() { # [host]...
    local node name site options=()
    lock
    [ ! -e site ] || fail "$PWD/site exists already. To start its cluster: docker compose up -d"
    for node in "${nodes[@]}"; do
        ! is_running "$node" || fail "all nodes change to TLS together, so stop them first. They keep their data: docker compose down"
    done
    if grep -qsE '^[[:space:]]*[^#[:space:]]' config/raftmq.toml; then
        say "warning: config/raftmq.toml no longer applies. Copy your settings to site/config/raftmq.toml, and roll them out." >&2
    fi
    for name; do options+=(--name "$name"); done
    scratch=$(mktemp -d .site.XXXXXX)
    generate ${options[@]+"${options[@]}"}
    site=$scratch/site
    mkdir -m 700 "$site"
    mkdir -m 755 "$site/config" "$site/config/plugins"
    install_certificates "$site/config"
    mv "$scratch"/ca.{crt,key} "$site/"
    printf '%s\n' "$@" >"$site/names"
    {
        say '# Settings of all nodes, which see this folder as /config. After a change: ./cluster.sh rollout'
        sed -e '1,2d' -e '/^\[cluster\]/,$d' -e 's|/etc/raftmq/|/config/|' "$scratch/raftmq1/raftmq.toml"
    } >"$site/config/raftmq.toml"
    chmod 644 "$site/config/raftmq.toml"
    store_default RAFTMQ_HTTP_BEARER_TOKEN "$(sed -n 's/^RAFTMQ_HTTP_BEARER_TOKEN=//p' "$scratch/raftmq1/node.env")"
    store_default RAFTMQ_HTTP_READ_ONLY_TOKEN "$(od -An -N32 -tx1 /dev/urandom | tr -d ' \n')"
    store_default MQTTS_PORT 8883
    store_default WEBSOCKET_PORT 8083
    for name in COMPOSE_PROJECT_NAME RAFTMQ_IMAGE {MQTT,HTTP,STATISTICS,PROMETHEUS,NODE{1,2,3}_HTTP}_PORT; do
        if [ -n "${!name:-}" ]; then store "$name" "${!name}"; fi
    done
    store NODE_CONFIG ./site/config
    store API_SCHEME https
    store API_CA ./site/config/ca.crt
    mv "$site" site
    start
    await_haproxy "${nodes[@]}"
    say "The cluster serves, and admits only its users. In $PWD:"
    say "  site/config/raftmq.toml  the settings"
    say "  site/ca.crt              devices and browsers must trust it"
    say "  .env                     the ports, and the token for the dashboard"
}

renew() { # [host]...
    local name names options=(--renew)
    lock
    [ -r site/ca.key ] || fail "a renewal needs $PWD/site/ca.key, which cluster.sh init has made"
    names=$({ cat site/names && printf '\n%s' "$@"; } | tr -d '\r' | sort -u)
    while read -r name; do
        if [ -n "$name" ]; then options+=(--name "$name"); fi
    done <<<"$names"
    scratch=$(mktemp -d .site.XXXXXX)
    mkdir "$scratch"/raftmq{1,2,3}
    cp site/ca.{crt,key} "$scratch/"
    cp site/config/ca.crt "$scratch/raftmq1/"
    generate "${options[@]}"
    install_certificates site/config
    say "$names" >site/names
    for name in "${nodes[@]}"; do
        # ctl accepts only the certificate of the file.
        if is_running "$name"; then await ctl_on "$name" nodes || fail "node $name has not loaded its certificate"; fi
    done
    say "The certificates are renewed."
}

# --- rollout --------------------------------------------------------------------------------------

# Docker can put the verdict into the middle of a line of standard error.
is_good() { grep -q 'the configuration is good$' <<<"$1"; }

# A node older than 0.5.0 accepts some ways in without a login, and cannot read the setting that confirms them.
is_accepted_by_an_old_node() { # <report>
    local node
    if grep '^critical' <<<"$1" | grep -vE '^critical: (rule [0-9]+ of|more rules admit|authentication is configured)' >/dev/null; then return 1; fi
    for node in "${nodes[@]}"; do
        if is_good "$(raftmq_on "$node" check --id "$node" </dev/null 2>&1)"; then
            say "$1"$'\n'"The upgrade goes on. Close or confirm these ways in before the next roll-out." >&2
            return 0
        fi
    done
    return 1
}

check_configuration() { # <node>
    local report
    report=$(in_new_container "$1" check --id "$1" 2>&1) && { is_good "$report" || is_accepted_by_an_old_node "$report"; } ||
        fail "$report"$'\n'"The configuration of node $1 has a mistake. No node was touched."
}

# `raftmq check` finds a lost protection by the node's own record. A node older than 0.4.0 keeps none.
check_variables() { # <node>
    local settings advice="and would start without it. Write it into $PWD/.env. No node was touched."
    settings=$(in_new_container "$1" config --id "$1" 2>/dev/null)
    if [ "$(variable_of "$1" RAFTMQ_MQTT_REQUIRE_LOGIN)" = true ]; then
        grep -q '^require_login = .*#' <<<"$settings" || fail "node $1 runs with RAFTMQ_MQTT_REQUIRE_LOGIN, $advice"
    fi
    if [ -n "$(variable_of "$1" RAFTMQ_HTTP_BEARER_TOKEN)" ]; then
        grep -qE '^(bearer_token = .*#|allow_without_token = true)' <<<"$settings" || fail "node $1 runs with RAFTMQ_HTTP_BEARER_TOKEN, $advice"
    fi
}

can_be_spared() { # <node>
    others_are_ready "$1" && ctl_on "$1" drain "$1" --dry-run --json | grep -E '"safe_to_stop": ?true' >/dev/null
}

is_drained() { ctl_on "$1" drain "$1" --status --json | grep -E '"step": ?"drained"'; }

drain() { # <node>
    local seconds
    await can_be_spared "$1" || fail "the cluster cannot spare node $1. See: cluster.sh ctl doctor"
    say "Node $1: draining."
    away=$1
    # HAProxy would need two checks to notice the drain, and the connects of that time would fail.
    set_server "$1" drain
    # Handshakes that are under way get time to finish.
    sleep 3
    seconds=$(ctl_on "$1" drain "$1" --clients-per-second "$pace" --json </dev/null | sed -n 's/.*"seconds": *\([0-9][0-9]*\).*/\1/p')
    wait_seconds=$((wait_seconds + ${seconds:-0})) await is_drained "$1" || fail "the drain of node $1 does not end"
    await can_be_spared "$1" || fail "the cluster cannot spare node $1 any more. See: cluster.sh ctl doctor"
}

has_returned() { ctl_on "$1" undrain "$1" && is_ready "$1"; }

restart() { # <node>
    if serves "$1"; then
        drain "$1"
    else
        await others_are_ready "$1" || fail "more than one node does not serve. See: cluster.sh ctl doctor"
    fi
    say "Node $1: restarting."
    if ! { quietly compose up -d --no-deps --no-build --force-recreate "raftmq$1" && await has_returned "$1"; }; then
        compose logs --no-color --tail 15 "raftmq$1" >&2
        fail "node $1 has not returned, so the roll-out stops. Mend the cause, and run it again: it begins with this node."
    fi
    set_server "$1" ready
    away=''
    await_haproxy "$1"
}

rollout() { # [option]...
    local image='' node order=''
    while [ "$#" -gt 0 ]; do
        [ -n "${2:-}" ] || misused
        case "$1" in
            --image) image=$2 ;;
            --clients-per-second) pace=$2 ;;
            --wait) wait_seconds=$2 ;;
            *) misused ;;
        esac
        shift 2
    done
    [[ "$pace $wait_seconds" =~ ^[1-9][0-9]*\ [1-9][0-9]*$ ]] || misused
    lock
    need_haproxy
    if [ -n "$image" ]; then
        # Compose would build a missing image from this checkout, under that name.
        docker image inspect "$image" >/dev/null 2>&1 || docker pull "$image"
        export RAFTMQ_IMAGE=$image
    fi
    for node in "${nodes[@]}"; do
        check_configuration "$node"
        if serves "$node"; then order="$order $node"; else order="$node $order"; fi
    done
    node=$(any_node)
    check_variables "$node"
    quietly ctl_on "$node" nodes || fail "node $node does not answer with the present settings. No node was touched."
    if [ -n "$image" ]; then store RAFTMQ_IMAGE "$image"; fi
    for node in $order; do restart "$node"; done
    say "All nodes run with the present settings and image."
    ctl_on "$node" rebalance --clients-per-second "$pace" </dev/null || say "warning: the clients were not rebalanced" >&2
}

# --- other tasks ----------------------------------------------------------------------------------

ctl() { # <argument>...
    local node
    node=$(any_node)
    if [ -t 0 ] && [ -t 1 ]; then terminal=t ctl_on "$node" "$@"; else ctl_on "$node" "$@"; fi
}

# Prints nothing on success, because cron mails all output.
backup() { # <file>
    local node report
    [ ! -e "$1" ] || [ -f "$1" ] || fail "$1 is not a regular file"
    node=$(any_node)
    mkdir -p "$(dirname "$1")"
    scratch=$(mktemp "$1.XXXXXX")
    report=$(ctl_on "$node" export --with-messages - 2>&1 >"$scratch" </dev/null) || fail "no backup was written: $report"
    sync "$scratch"
    mv "$scratch" "$1"
    if [ -t 1 ]; then say "$report"; fi
}

restore() { # <file>
    local node
    [ -f "$1" ] && [ -r "$1" ] || fail "cannot read $1"
    lock
    for node in "${nodes[@]}"; do
        if is_running "$node" && [ "$(variable_of "$node" RAFTMQ_MQTT_CLOSED)" != true ]; then
            fail "the cluster runs. To add the backup to its data: cluster.sh ctl import - <FILE"
        fi
    done
    RAFTMQ_MQTT_CLOSED=true start "${nodes[@]/#/raftmq}"
    ctl_on "$node" import --restart-expiry - <"$1" || fail "the nodes stay closed to clients. Run the restore again"
    RAFTMQ_MQTT_CLOSED='' start
    await_haproxy "${nodes[@]}"
    say "The cluster serves."
}

replace() { # <node> [--yes]
    local volume answer other
    [[ " ${nodes[*]} " == *" $1 "* ]] || fail "the nodes are ${nodes[*]}"
    lock
    need_haproxy
    wait_seconds=10 await others_are_ready "$1" || fail "node $1 keeps its volume, because the cluster may need it. See: cluster.sh ctl doctor"
    if [ "$1" = "${nodes[0]}" ]; then other=${nodes[1]}; else other=${nodes[0]}; fi
    quietly ctl_on "$other" nodes || fail "node $1 keeps its volume, because node $other could not admit a new one"
    check_variables "$other"
    quietly compose up --no-start --no-deps --no-build --no-recreate "raftmq$1"
    volume=$(docker inspect -f '{{range .Mounts}}{{if eq .Destination "/var/lib/raftmq"}}{{.Name}}{{end}}{{end}}' "$(container "raftmq$1" --all)")
    [ -n "$volume" ] || fail "the data of node $1 is not in a volume of Docker"
    if [ "${2:-}" != --yes ]; then
        read -r -p "Delete the volume $volume? [y/N] " answer && [[ "$answer" == [yY]* ]] || fail "nothing was deleted. In a script, add --yes"
    fi
    if serves "$1"; then drain "$1"; fi
    quietly compose rm --stop --force "raftmq$1"
    quietly docker volume rm "$volume"
    quietly compose up -d --no-deps --no-build "raftmq$1"
    await ctl_on "$other" join "$1" "raftmq$1:5363" || fail "node $1 has not joined. See: docker compose logs raftmq$1"
    await has_returned "$1" || fail "node $1 does not serve yet. It may still copy streams: cluster.sh ctl doctor"
    set_server "$1" ready
    away=''
    await_haproxy "$1"
    say "Node $1 serves again. To give it clients: cluster.sh ctl rebalance"
}

verify() { # [option]...
    local node
    node=$(any_node)
    if grep -qsE "^(export +)?API_SCHEME *= *[\"']?https" .env; then
        raftmq_on "$node" verify "${nodes[@]/#/tls://raftmq}" --ca /config/ca.crt --url https://localhost:6060 "$@"
    else
        raftmq_on "$node" verify "${nodes[@]/#/raftmq}" --url http://localhost:6060 "$@"
    fi
}

case "${1:-}:$#" in
    init:* | rollout:* | ctl:* | verify:* | renew:* | replace:[23]) task=("$@") ;;
    backup:2 | restore:2) task=("$1" "$(absolute "$2")") ;;
    reload-haproxy:1) task=(reload_haproxy) ;;
    help:* | --help:* | -h:*) usage; exit ;;
    *) misused ;;
esac
trap finish EXIT
trap 'exit 130' HUP INT TERM
prefer_file
discover
"${task[@]}"
