#!/usr/bin/env bash
# Runs the commands of docs/get-started/production.md as they are written, with a real HAProxy. Each machine has its own network and
# mount namespaces, and all of them end with this script. Functions stand in for ssh, scp, apt-get and systemctl.
#
# Environment: RAFTMQ_BIN (the program; it is built when not set).
set -euo pipefail

if [ "$$" != 1 ]; then
    here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
    # shellcheck source=cluster-tests/prepare.sh
    . "$here/../prepare.sh"
    need haproxy ip mosquitto_sub root sysctl unshare
    RAFTMQ_BIN=$(program)
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    chmod 755 "$work"
    install -D "$RAFTMQ_BIN" "$work/bin/raftmq"
    env -i PATH="$work/bin:$PATH:/usr/sbin:/sbin" work="$work" tree="$source_tree" \
        unshare --net --mount --pid --fork --kill-child --mount-proc "$0" </dev/null
    exit
fi

: "${work:?}" "${tree:?}"
readonly workstation=10.0.0.1
declare -Ar addresses=([m1]=10.0.0.11 [m2]=10.0.0.12 [m3]=10.0.0.13 [lb]=10.0.0.10)
declare -A holders

fail() {
    printf 'FAILED  %s\n' "$*"
    tail -n 20 "$work"/*.log
    exit 1
}

soon() { # <command>...
    local deadline=$((SECONDS + 60))
    until "$@" >"$work/last.log" 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || fail "$*"
        sleep 0.2
    done
}

says() { # <text> <command>...
    local output
    output=$("${@:2}" 2>&1) || true
    printf '%s\n' "$output"
    [[ $output == *"$1"* ]]
}

# --- the machines ---------------------------------------------------------------------------------

on() { # <machine> <command>...
    nsenter --target "${holders[$1]}" --net --mount env -i PATH="$PATH" log="$work/$1.log" tree="$tree" \
        bash -c "$(declare -f apt-get systemctl); ${*:2}"
}

ssh() { on "${1#root@}" "$2"; }

scp() { # <file>... root@<machine>:<folder>
    local target=${!#}
    target=${target#root@}
    # The machines share /tmp with the host, and the package is an empty file.
    [ "${target#*:}" = /tmp/ ] || cp "${@:1:$#-1}" "/proc/${holders[${target%%:*}]}/root${target#*:}"
}

apt-get() {
    case "$*" in
        'install -y /tmp/raftmq_'*.deb)
            mkdir -p /etc/raftmq/plugins
            install -m 644 "$tree/deploy/package/raftmq.toml" /etc/raftmq
            install -m 600 "$tree/deploy/package/node.env" /etc/raftmq
            sh "$tree/deploy/package/after-install.sh" configure >/dev/null
            ;;
        'install -y haproxy') mkdir -p /etc/haproxy /etc/sysctl.d && { id haproxy || useradd --system --user-group haproxy; } >/dev/null ;;
        *) return 1 ;;
    esac
}

systemctl() {
    case "$*" in
        'enable --now raftmq')
            # shellcheck disable=SC2046 # Each line is one word.
            env $(cat /etc/raftmq/node.env) setpriv --reuid raftmq --regid raftmq --init-groups \
                raftmq run -f /etc/raftmq/raftmq.toml >>"${log:?}" 2>&1 &
            echo "$!" >/run/raftmq.pid
            ;;
        'restart haproxy') haproxy -c -f /etc/haproxy/haproxy.cfg && { haproxy -W -f /etc/haproxy/haproxy.cfg >>"$log" 2>&1 & } ;;
        *) return 1 ;;
    esac
}

# A copy of /etc, with the names of all machines.
own_etc() { # <machine>
    cp -a /etc "$work/etc-$1"
    rm -rf "$work/etc-$1"/{hosts,raftmq,haproxy}
    for name in "${!addresses[@]}"; do printf '%s %s\n' "${addresses[$name]}" "$name"; done >"$work/etc-$1/hosts"
    printf '127.0.0.1 localhost\n%s mqtt.example.org\n' "${addresses[lb]}" >>"$work/etc-$1/hosts"
}

add_machine() { # <machine>
    own_etc "$1"
    unshare --net --mount bash -ec "mount --bind '$work/etc-$1' /etc; mount -t tmpfs none /var/lib; mount -t tmpfs none /run
        touch '$work/$1.log'; exec sleep infinity" &
    holders[$1]=$!
    soon test -e "$work/$1.log"
    ip link add "$1" type veth peer name eth0 netns "${holders[$1]}"
    ip link set "$1" master lan up
    on "$1" "ip link set lo up && ip address add ${addresses[$1]}/24 dev eth0 && ip link set eth0 up"
}

ip link add lan type bridge
ip address add "$workstation/24" dev lan
ip link set lan up
for machine in "${!addresses[@]}"; do add_machine "$machine"; done
own_etc workstation
mount --bind "$work/etc-workstation" /etc

# --- the page -------------------------------------------------------------------------------------

mkdir "$work/home"
cd "$work/home"
touch raftmq_0.deb
[ "$(grep -cE '^[0-9]+\. \*\*' "$tree/docs/get-started/production.md")" = 4 ] || fail 'the page has four steps'
commands=$(sed -n 's/^       //p' "$tree/docs/get-started/production.md")
trap 'fail "$BASH_COMMAND"' ERR
eval "$commands"
trap - ERR

# --- the result -----------------------------------------------------------------------------------

password=$(grep '^sensor-2,' passwords.csv | cut -d, -f2)
readonly device=(-p 8883 --cafile plant/ca.crt -u sensor-2 -P "$password" -q 1 -t dev/sensor-2/t)
[ "$(grep -c '^sensor-' passwords.csv)" = 50 ] || fail '50 passwords'
for host in mqtt.example.org m3; do
    soon says 'not authorised' mosquitto_pub -h "$host" -p 8883 --cafile plant/ca.crt -t a -m b
done
says $'10000\t65535' on lb cat /proc/sys/net/ipv4/ip_local_port_range >/dev/null || fail 'HAProxy has its ports'
says 'Every client needs a login' raftmq ctl accounts status >/dev/null || fail 'logins are required'
says token env RAFTMQ_TOKEN= raftmq ctl user list >/dev/null || fail 'the API needs a token'

# The nodes see the client's own address. mosquitto_sub ends when its TLS connection breaks, so a loop reconnects it.
while sleep 0.2; do mosquitto_sub -h mqtt.example.org -i reader "${device[@]}" || true; done >"$work/reader.log" 2>&1 &
soon says "$workstation" raftmq ctl --url https://mqtt.example.org:6060 clients reader
raftmq ctl --url https://mqtt.example.org:6060 role add other >/dev/null
says "\"from\":\"$workstation\"" raftmq ctl accounts audit --limit 1 --json >/dev/null || fail 'the address in the audit trail'

for command in 'ctl doctor' 'ctl user list' 'ctl -f /etc/raftmq/raftmq.toml user list' health check 'check -f /etc/raftmq/raftmq.toml'; do
    soon on m2 raftmq "$command"
done
says 'root needs none' on m2 setpriv --reuid raftmq --regid raftmq --init-groups raftmq ctl user list >/dev/null ||
    fail 'only root has the token'

on m1 'kill -9 "$(cat /run/raftmq.pid)"'
soon sh -c 'mosquitto_pub -h mqtt.example.org -m after "$@" && grep after "$0"' "$work/reader.log" "${device[@]}"

# Without a quorum, the API still answers through the load balancer.
has_no_ready_node() { tail -n "+$1" "$work/lb.log" | grep "'\?https'\? has no server available"; }
next_line=$(($(wc -l <"$work/lb.log") + 1))
on m2 'kill -9 "$(cat /run/raftmq.pid)"'
soon has_no_ready_node "$next_line"
soon says 'Node 3 is not ready' raftmq ctl --url https://mqtt.example.org:6060 nodes
printf 'docs/get-started/production.md: passed (%d s)\n' "$SECONDS"
