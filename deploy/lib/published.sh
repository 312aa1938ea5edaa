# shellcheck shell=bash disable=SC2154 # cluster.sh sets the variables.
# Part of cluster.sh: the addresses on which Docker publishes the ports of a cluster on one machine.
#
# A node of a checkout takes all callers of a port for local while its variable PUBLISHED_MQTT_PORT or PUBLISHED_HTTP_PORT
# names a loopback address. So HAProxy moves to loopback before the first node restarts, and leaves it after the last.
# A mapping is a line ADDRESS PORT TARGET, in which the port 0 is any free one.

readonly loopback='(127\.[0-9.]+|\[?::1\]?)'

# Prints the mappings of these services, from the output of `docker compose config` in either version.
wanted_mappings() { # <pattern of services>
    tr -d "\"'[]" | awk -v services="^($1):\$" '
        function finish() {
            if (target) print (address ? address : "0.0.0.0"), port + 0, target + 0
            address = port = target = ""
        }
        /^  ? ? ?[^ -]/ || $1 == "-" { finish() }
        /^  [^ ]/ { is_service = $1 ~ services }
        /^    [a-z]/ { is_ports = is_service && $1 == "ports:" }
        !is_ports { next }
        $1 == "-" { $1 = ""; $0 = $0 }
        $1 == "host_ip:" { address = $2 }
        $1 == "published:" { port = $2 }
        $1 == "target:" { target = $2 }
        $1 ~ /[0-9](\/tcp)?$/ { count = split($1, parts, ":"); target = parts[count]; port = parts[count - 1] }
        $1 ~ /:.*:[0-9]+(\/tcp)?$/ { address = $1; sub(/:[^:]*:[^:]*$/, "", address) }
        END { finish() }'
}

# Also those of a stopped container, which can start again.
present_mappings() {
    local id format='{{range $target, $all := .HostConfig.PortBindings}}{{range $all}}{{or .HostIp "0.0.0.0"}} {{or .HostPort 0}} {{println $target}}{{end}}{{end}}'
    id=$(container 1 haproxy --all)
    [ -z "$id" ] || docker inspect -f "$format" "$id" | sed -n 's|/tcp$||p'
}

running_variables() {
    local node
    for node in "${nodes[@]}"; do
        if is_running "$node"; then old_variables "$node"; fi
    done
}

# Prints each mapping of standard input that other machines reach, although these variables call its callers local.
exposed() { # <text with variables of nodes>
    local targets=none
    if grep -qE "PUBLISHED_MQTT_PORT(=|: *)[\"']?$loopback:" <<<"$1"; then targets+='|1883'; fi
    if grep -qE "PUBLISHED_HTTP_PORT(=|: *)[\"']?$loopback:" <<<"$1"; then targets+='|6060'; fi
    grep -E " ($targets)\$" | grep -vE "^$loopback " || true
}

has_published_variables() { is_one_machine && [[ $(compose_text) == *PUBLISHED_* ]]; }

# Fails if the compose files themselves contradict the variables, as an override with a further port does.
need_true_variables() { # <output of docker compose config>
    local found
    found=$(wanted_mappings 'haproxy|raftmq[0-9]+' <<<"$1" | exposed "$1" | awk 'NR == 1 {print $1 ":" $2}')
    [ -z "$found" ] || fail "a compose file publishes $found, but MQTT_PORT or HTTP_PORT tells the nodes that only this machine reaches them.
Publish the port with that variable in .env instead. No node was touched."
}

# Guards each task that starts a node and leaves HAProxy as it is.
need_closed_haproxy() {
    local wanted
    has_published_variables || return 0
    wanted=$(compose_on 1 config)
    need_true_variables "$wanted"
    [ -z "$(present_mappings | exposed "$wanted")" ] ||
        fail "other machines still reach HAProxy, and a new node would take them for local. First run: ./cluster.sh compose up -d haproxy"
}

# Whether a new HAProxy would lead other machines to nodes that take them for local.
opens_too_early() { has_published_variables && [ -n "$(compose_on 1 config | wanted_mappings haproxy | exposed "$(running_variables)")" ]; }

# Guards the start of HAProxy alone.
need_informed_nodes() {
    ! opens_too_early || fail "HAProxy would open a port whose callers the running nodes take for local. Run: ./cluster.sh rollout
If HAProxy is down, first undo the change of MQTT_PORT or HTTP_PORT, and start it."
}

# Prints [ADDRESS:]PORT for each mapping of standard input that has a fixed port.
as_ports() { awk '$2 { print ($1 == "0.0.0.0" ? "" : $1 ~ /:/ ? "[" $1 "]:" : $1 ":") $2 }'; }

# Prints each fixed port that HAProxy's container lacks, or has on another address.
new_ports() {
    local present
    present=$(present_mappings)
    compose_on 1 config | wanted_mappings haproxy | { grep -vxFf <(say "${present:-none}") || true; } | as_ports
}

# Docker cannot change the ports of a container. Fails if the operator keeps the old one.
publish() { # <port>...
    local ports="$*"
    ports=${ports// /, }
    if ! agrees "HAProxy needs a new container for port $ports, and all clients reconnect. Go on?"; then
        say "warning: port $ports stays closed. This opens it, and all clients reconnect: ./cluster.sh compose up -d haproxy" >&2
        return 1
    fi
    say "HAProxy: restarting, for port $ports."
    quietly compose_on 1 up -d --no-deps haproxy && await ask_haproxy 1 'show proc' ||
        fail "HAProxy has not started. See: ./cluster.sh compose logs haproxy"
}

# The old container stays until the new ports have proved to be free. Sets $late_ports to those that wait for the nodes.
publish_before_nodes() {
    local wanted ports port closing
    wanted=$(compose_on 1 config)
    need_true_variables "$wanted"
    closing=$(present_mappings | exposed "$wanted")
    ports=$(new_ports)
    for port in $ports; do
        [[ $(present_mappings) == *" ${port##*:} "* ]] || quietly docker run --rm -p "$port:1" --entrypoint true "$image" ||
            fail "port $port of this machine is not free. Give its variable of docker-compose.yml another value in .env. No node was touched."
    done
    # shellcheck disable=SC2086 # Each port is a word.
    if opens_too_early; then
        [ -z "$closing" ] || fail "one port of HAProxy moves to loopback, and another leaves it. Roll out one change at a time. No node was touched."
        late_ports=$ports
    elif [ -n "$closing" ]; then
        agrees "HAProxy must move to loopback before the nodes restart, and all clients reconnect. Go on?" ||
            fail "HAProxy needs a new container first, so no node was touched. In a script, add --yes"
        is_confirmed=--yes publish ${ports:-mappings}
    elif [ -n "$ports" ]; then
        publish $ports || true
    fi
}

# shellcheck disable=SC2086 # Each port is a word.
publish_after_nodes() { [ -z "${late_ports:-}" ] || publish $late_ports || true; }

# --- a trial from before 0.7.0 --------------------------------------------------------------------

keep_port() { # <variable> <target>
    local port
    [ -z "$(variable "$1")" ] || return 0
    port=$(present_mappings | sed -n "/ $2\$/p" | as_ports | sed -n 1p)
    [ -n "$port" ] || return 0
    store "$1" "$port"
    say "note: .env now has $1=$port, so that this port stays where it is. For this machine alone, write $1=127.0.0.1:${port##*:}" >&2
}

# The API has a token, or the operator has opened it.
is_api_for_others() {
    inside 1 haproxy timeout 10 bash -c 'exec 3<>/dev/tcp/127.0.0.1/6060; printf "GET /api/v1/nodes HTTP/1.0\r\nHost: localhost\r\n\r\n" >&3; head -n 1 <&3' \
        </dev/null 2>/dev/null | grep ' 401 ' >/dev/null ||
        grep -qsiE '^[^#]*(allow_without_token *= *.?true|bearer_token *= *.?[[:alnum:]])' .env "$(variable NODE_CONFIG config)/raftmq.toml"
}

# Its compose file published MQTT and the API on all addresses. Its devices keep their port, and an API without a token closes.
keep_ports_of_older_trial() {
    local node
    [ -w . ] && has_published_variables && [ -n "$(container 1 haproxy --all)" ] || return 0
    for node in "${nodes[@]}"; do
        [[ $(old_variables "$node") != *PUBLISHED_* ]] || return 0
    done
    keep_port MQTT_PORT 1883
    if is_api_for_others; then keep_port HTTP_PORT 6060; fi
}
