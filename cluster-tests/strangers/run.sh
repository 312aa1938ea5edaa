#!/usr/bin/env bash
# With default settings, a stranger gets nothing. The node and the stranger have a network namespace each, which end with this
# script. Each refusal is followed by the line that it names, and by the same request, which must then work.
#
# Environment: RAFTMQ_BIN (the program; it is built when not set).
set -euo pipefail

if [ "$$" != 1 ]; then
    here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
    # shellcheck source=cluster-tests/prepare.sh
    . "$here/../prepare.sh"
    need curl ip mosquitto_sub root unshare
    RAFTMQ_BIN=$(program)
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    install -D "$RAFTMQ_BIN" "$work/bin/raftmq"
    env -i PATH="$work/bin:$PATH:/usr/sbin:/sbin" work="$work" tree="$source_tree" \
        unshare --net --mount --pid --fork --kill-child --mount-proc "$0" </dev/null
    exit
fi

: "${work:?}" "${tree:?}"
readonly host=10.0.0.1 stranger=10.0.0.2
readonly api=$host:6060/api/v1
node=

fail() {
    printf 'FAILED  %s\n' "$*"
    tail -n 20 "$work"/*.log
    exit 1
}

soon() { # <command>...
    local deadline=$((SECONDS + 60))
    until "$@" >"$work/last.log" 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || fail "$*"
        sleep 0.1
    done
}

says() { # <text> <command>...
    "${@:2}" >"$work/last.log" 2>&1 || true
    grep -qF -- "$1" "$work/last.log" || fail "no '$1' from: ${*:2}"
}

exits() { # <status> <command>...
    local status=0
    "${@:2}" >"$work/last.log" 2>&1 || status=$?
    [ "$status" = "$1" ] || fail "status $status instead of $1: ${*:2}"
}

logs() { soon grep -F -- "$1" "$work/node.log"; }

far() { nsenter --target "$holder" --net "$@"; }

stop() {
    if [ -z "$node" ]; then return; fi
    kill "$node"
    wait "$node"
    node=
}

start() { # [option]...
    stop
    raftmq run "$@" >"$work/node.log" 2>&1 &
    node=$!
    soon curl -fs localhost:6060/ready
}

new_node() {
    stop
    rm -rf "$work/node"
    mkdir -p "$work/node/etc/plugins"
    cd "$work/node"
}

# Subscribes to everything, and prints the first message.
read_all() { mosquitto_sub -h "$host" -t '#' -C 1 -W 20 "$@"; }
far_read_all() { far mosquitto_sub -h "$host" -t '#' -C 1 -W 20 "$@"; }

unshare --net sh -c "touch '$work/stranger'; exec sleep infinity" &
readonly holder=$!
soon test -e "$work/stranger"
ip link set lo up
ip link add wire type veth peer name eth0 netns "$holder"
ip address add "$host/24" dev wire
ip link set wire up
far ip address add "$stranger/24" dev eth0
far ip link set eth0 up

# --- no authentication ----------------------------------------------------------------------------

new_node
start
mosquitto_pub -q 1 -r -t secret -m hush
says hush read_all
says '"node_id"' curl -s localhost:6060/api/v1/nodes
says '"node_id"' curl -s "$api/nodes"
says 'not authorised' far_read_all
says 'not authorised' far_read_all -u eve -P made-up -i van-3
logs 'mqtt.allow_anonymous = true'
says 'http.allow_without_token = true' far curl -s "$api/backup"
says 403 far curl -s -w '%{http_code}' -X DELETE "$api/clients/billing"
says 403 far curl -s -w '%{http_code}' -H 'X-Forwarded-For: 127.0.0.1' "$api/retaineds"
says 403 curl -s -w '%{http_code}' -H "X-Forwarded-For: $stranger" localhost:6060/api/v1/nodes
for path in live ready metrics api/v1/health/check api/v1/metrics/prometheus; do
    exits 0 far curl -fs "$host:6060/$path"
done
# curl could not connect.
exits 7 far curl -s "$host:5363"

start --set mqtt.allow_anonymous=true --set http.allow_without_token=true
says hush far_read_all
says '"node_id"' far curl -s "$api/nodes"

# --- users, and a password file -------------------------------------------------------------------

start
raftmq ctl role add all --allow '#' >/dev/null
raftmq ctl user add ann --role all --password-stdin <<<right-password >/dev/null 2>&1
says hush far_read_all -u ann -P right-password
says 'not authorised' far_read_all -u eve -P made-up
says 'not authorised' read_all

new_node
raftmq passwd passwords ann <<<right-password >/dev/null
echo 'password_file = "passwords"' >etc/plugins/rmqtt-auth-file.toml
echo 'rules = [["allow", { clientid = "van-3" }, "all", ["#"]], ["allow", "all", "pubsub", ["of/%u/#"]]]' >etc/plugins/rmqtt-acl.toml
start --set plugins.default_startups=rmqtt-retainer,rmqtt-auth-file
far mosquitto_pub -h "$host" -u ann -P right-password -q 1 -r -t of/ann/x -m hush
says hush far mosquitto_sub -h "$host" -u ann -P right-password -t 'of/ann/#' -C 1 -W 20
says 'denied' far_read_all -u ann -P right-password
says 'not authorised' far_read_all
says 'not authorised' far_read_all -i van-3

# --- the port for other nodes ---------------------------------------------------------------------

new_node
readonly member=(--id 1 --peers "1@$host:5363,2@$stranger:5363,3@10.0.0.3:5363")
exits 2 raftmq run "${member[@]}"
says 'rpc.tls_required = false' raftmq run "${member[@]}"
[ ! -e data ] || fail 'a refused start has written a file'
exits 0 raftmq check "${member[@]}" --set rpc.tls_required=false

# --- the data of 0.6.0 ----------------------------------------------------------------------------

new_node
tar -xzf "$tree/cluster-tests/tests/released/0.6.0-1ad730dd/1-sigkill.tar.gz" 1
mv 1 data
readonly lines=('mqtt.allow_anonymous = true' 'http.allow_without_token = true')
exits 3 raftmq check --exit-code
for line in "${lines[@]}"; do says "$line" raftmq check; done

echo 'rules = [["allow", "all", "pubsub", ["of/%c/#"]]]' >etc/plugins/rmqtt-acl.toml
before=$(tar -cf - data | cksum)
exits 2 raftmq run
says 'no_match = "allow"' raftmq run
[ "$(tar -cf - data | cksum)" = "$before" ] || fail 'a refused start has changed the data'
rm etc/plugins/rmqtt-acl.toml

# Unchecked, the node is closed, and says so at each start.
start
start
mosquitto_pub -q 1 -r -t secret -m hush
says 'not authorised' far_read_all -u eve -P made-up
says 403 far curl -s -w '%{http_code}' "$api/backup"
for line in "${lines[@]}"; do
    logs "$line"
    says "$line" raftmq ctl doctor
done

printf '%s\n' "${lines[@]}" >raftmq.toml
exits 0 raftmq check --exit-code -f raftmq.toml
start -f raftmq.toml
says hush far mosquitto_sub -h "$host" -t secret -C 1 -W 20
soon test -e data/safe-defaults
stop
# The upgrade is done.
exits 0 raftmq check --exit-code

printf 'strangers: passed (%d s)\n' "$SECONDS"
