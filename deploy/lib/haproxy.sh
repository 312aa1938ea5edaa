# shellcheck shell=bash
# Part of cluster.sh: commands for the HAProxy of each machine.

# In a machine's own network a port would be open to all its users, so HAProxy has a Unix socket there.
ask_haproxy() { # <machine> <command>
    inside "$1" haproxy timeout 10 perl -MIO::Socket -e '
        $master = (-S "/tmp/haproxy.sock" ? IO::Socket::UNIX->new("/tmp/haproxy.sock") : IO::Socket::INET->new("127.0.0.1:8405")) or die "$!\n";
        print $master "$ARGV[0]; quit\n"; print <$master>' "$2" </dev/null
}

# Prints each backend that has the node, with the node's state in it. A node that passes its check and is NOLB is only full.
states_of() {
    ask_haproxy "$1" '@1 show stat' | awk -F, -v name="raftmq$2" '$2 == name {print $1, ($18 == "NOLB" && $38 == 200 ? "UP" : $18)}'
}

gets_clients() { states_of "$@" | awk '{print} $2 != "UP" {waits = 1} END {exit waits || !NR}'; }

# 256 is the highest weight, and 100% the one in haproxy.cfg.
set_weights() { # <weight> [node]...
    local machine node commands=''
    for node in "${@:2}"; do commands+="@1 set weight mqtt/raftmq$node $1; "; done
    [ -n "$commands" ] || return 0
    for machine in ${machines:?}; do ask_haproxy "$machine" "${commands%; }" >/dev/null; done
}

set_server() { # <node> <state>
    local machine commands
    for machine in ${machines:?}; do
        commands=$(states_of "$machine" "$1" | awk -v rest="raftmq$1 state $2" '{printf "%s@1 set server %s/%s", (NR > 1 ? "; " : ""), $1, rest}')
        ask_haproxy "$machine" "$commands" >/dev/null
    done
}

# A reload would leave the clients of the nodes that have restarted already with a process that runs no checks.
set_http_port() { # <machine> <node> <old port> <new port>
    local commands
    # The columns: 2 backend, 4 server, 5 address, 19 port, 22 port of the checks.
    commands=$(ask_haproxy "$1" '@1 show servers state' | awk -v name="raftmq$2" -v old="$3" -v new="$4" '
        $4 == name && $19 == old { printf "@1 set server %s/%s addr %s port %s; ", $2, name, $5, new }
        $4 == name && $22 == old { printf "@1 set server %s/%s check-port %s; ", $2, name, new }')
    [ -z "$commands" ] || ask_haproxy "$1" "${commands%; }" >/dev/null
}

await_haproxy() { # <node>
    local machine
    follow_http_port "$1"
    for machine in $machines; do
        await gets_clients "$machine" "$1" || fail "HAProxy does not use node $1. See: ./cluster.sh compose logs haproxy"
    done
}

need_haproxy() {
    local machine advice='./cluster.sh start'
    if is_one_machine; then advice='./cluster.sh compose up -d haproxy'; fi
    for machine in $machines; do
        ask_haproxy "$machine" 'show proc' >/dev/null 2>&1 ||
            fail "HAProxy does not run, or takes no commands. This starts it anew, and its clients reconnect: $advice"
    done
}

worker() { ask_haproxy "$1" '@1 show info' | grep '^Pid:'; }
has_other_worker() { local now && now=$(worker "$1") && [ "$now" != "$2" ]; }

# The new file is checked before it replaces a machine's copy.
check_haproxy() { # <machine>
    if is_one_machine; then
        inside "$1" haproxy haproxy -c -f /usr/local/etc/haproxy/haproxy.cfg
    else
        inside "$1" haproxy sh -c 'cat >/tmp/new.cfg && haproxy -c -f /tmp/new.cfg' <haproxy/haproxy.cfg
    fi
}

load_haproxy() {
    local machine old
    for machine in $machines; do
        quietly check_haproxy "$machine" || fail "haproxy.cfg has a mistake. HAProxy keeps its configuration"
        copy_files "$machine" haproxy || fail "the machine of node $machine has not got haproxy.cfg"
        old=$(worker "$machine")
        # After a signal by `docker kill`, Docker would not start the container again at the next boot.
        inside "$machine" haproxy bash -c 'kill -USR2 1' </dev/null
        wait_seconds=30 await has_other_worker "$machine" "$old" || fail "HAProxy has not loaded the file. See: ./cluster.sh compose logs haproxy"
    done
}

reload_haproxy() {
    lock
    need_haproxy
    load_haproxy
    need_all_machines
    say "HAProxy has loaded haproxy.cfg."
}

# The container of a folder from 0.6.0 has no root, and so cannot open a port below 1024.
allow_low_ports() {
    local machine
    if is_one_machine || ! grep -qE '^ *bind [^ ]*:([0-9]{1,3}|10[01][0-9]|102[0-3])([^0-9]|$)' "$(haproxy_file)"; then return; fi
    for machine in $machines; do
        [ "$(inside "$machine" haproxy id -u </dev/null)" != 0 ] || continue
        agrees "HAProxy of node $machine needs a new container for a port below 1024, and its clients reconnect. Go on?" ||
            fail "HAProxy needs a new container for a port below 1024. In a script, add --yes"
        say "HAProxy of node $machine: restarting."
        quietly compose_on "$machine" up -d --no-deps haproxy && await ask_haproxy "$machine" 'show proc' ||
            fail "HAProxy has not started. See: ./cluster.sh compose logs haproxy"
    done
}
