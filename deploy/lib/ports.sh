# shellcheck shell=bash disable=SC2154 # cluster.sh sets the variables.
# Part of cluster.sh: derives the ports of HAProxy and Prometheus from the listeners and from http.addr of the nodes.

# Ends each derived line, which goes when its listener goes.
readonly derived='# follows a listener'
# Ends the `bind` line of the HTTP API until all nodes have the new port.
readonly derived_from_http='# follows http.addr'
readonly derived_from_ipv6='# follows IPV6 in .env'
# On several machines, a node listens this much above HAProxy, as the `server` lines say.
readonly node_port_shift=10000

haproxy_file() { say "$(variable HAPROXY_CONFIG .)/haproxy.cfg"; }

# Prints the port of each listener that HAProxy can serve, from the output of `raftmq config`.
listener_ports() {
    tr -d '"' | awk '
        function finish() {
            if (is_listener && address != "" && address !~ /^(127\.|\[::1\])/) { sub(/.*:/, "", address); print address }
            address = ""
        }
        /^\[/ { finish(); is_listener = $1 == "[mqtt]" || $1 ~ /^\[listener\./; table = $1 }
        $1 == "addr" { address = $3 }
        $1 == "listen" && $3 == "false" || $1 == "transport" && $3 == "quic" { is_listener = 0 }
        $1 == "proxy_protocol" && $3 == "off" && table != "[mqtt]" { is_listener = 0 }
        END { finish() }'
}

outer_port() { if is_one_machine; then say "$1"; else say $(($1 - node_port_shift)); fi; }
is_bound() { grep -qE "^[[:space:]]*bind[[:space:]][^#]*:$1([^0-9]|\$)" "$(haproxy_file)"; }
is_published() { ! is_one_machine || grep -qE "[[\"' }:][0-9]*:$1([^0-9}]|\$)|target\"?: *\"?$1([^0-9]|\$)" <<<"$(compose_text)"; }
is_forwarded() { is_bound "$(outer_port "$1")" && is_published "$1"; }
listens() { in_node "$1" sh -c "cat /proc/net/tcp* | grep -q ':$(printf %04X "$2") 0*:0000 0A'" </dev/null; } # <node> <port>
has_private_ports() { has_entry PRIVATE_PORTS; }

# In a folder of an earlier release, a listener without a port in HAProxy may be meant for other containers only.
keep_ports_private() { # <node that runs>
    local port private=''
    if has_private_ports; then return; fi
    for port in $(new_settings "$1" | listener_ports); do
        if ! is_forwarded "$port" && listens "$1" "$port"; then
            say "HAProxy still does not pass on port $port. To change that, remove it from PRIVATE_PORTS in .env, and roll out."
            private+=" $port"
        fi
    done
    store PRIVATE_PORTS "'${private# }'"
}

# Changes the file in place, so that it keeps its owner and mode.
rewrite() { # <file> <filter>...
    "${@:2}" <"$1" >"$scratch/rewritten"
    cmp -s "$scratch/rewritten" "$1" || cat "$scratch/rewritten" >"$1"
}

# Adds a line behind the first one that matches the second pattern, from the first pattern on.
insert() { # <pattern> <pattern> <line>
    awk -v from="$1" -v after="$2" -v line="$3 $derived" '{print} $0 ~ from {is_inside = 1} is_inside && !done && $0 ~ after {print line; done = 1}'
}

without_other_derived_ports() { # <ports>
    awk -v mark="$derived" -v ports=" $1 " '{port = $0; sub(/.*:/, "", port); sub(/[^0-9].*/, "", port)} !index($0, mark) || index(ports, " " port " ")'
}

# Repeats each port of `listen mqtt` for IPv6.
with_ipv6() {
    awk -v mark="$derived_from_ipv6" '{print} /^[a-z]/ {is_mqtt = $1 == "listen" && $2 ~ /^mqtt\r?$/}
        is_mqtt && $1 == "bind" && $2 ~ /^:[0-9]/ {print "    bind :::" substr($2, 2) + 0 " v6only " mark}'
}

derive_ports() { # <node with a preview>
    local port outer name offset wanted='' file
    file=$(haproxy_file)
    rewrite "$file" grep -vF "$derived_from_ipv6"
    derive_http_port "$(new_settings "$1" | http_port)"
    offset=$(values_of port_offset 2>/dev/null <.init/plan.json) 2>/dev/null || offset=0
    for port in $(new_settings "$1" | listener_ports); do
        [[ " $(variable PRIVATE_PORTS | tr , ' ') " != *" $port "* ]] || continue
        outer=$(outer_port "$port")
        if [ "$outer" -lt 1 ]; then
            say "warning: clients of port $port bypass HAProxy. To balance them, let the listener have port $((port + node_port_shift))." >&2
            continue
        fi
        wanted+=" $outer"
        is_bound "$outer" || rewrite "$file" insert '^listen mqtt\r?$' '' "    bind :$outer"
        if [ "$port" = 1883 ]; then name=MQTT_PORT; else name=PORT_$port; fi
        is_published "$port" || rewrite docker-compose.yml insert '^  haproxy:' '^    ports:\r?$' "      - \"\${$name:-$((port + offset))}:$port\""
        is_forwarded "$port" || say "warning: add port $outer to $file and docker-compose.yml yourself, because they have another shape." >&2
    done
    rewrite "$file" without_other_derived_ports "$wanted"
    if is_one_machine; then rewrite docker-compose.yml without_other_derived_ports "$wanted"; fi
    if ! is_one_machine && [[ $(variable IPV6) =~ ^(yes|true|1)$ ]]; then rewrite "$file" with_ipv6; fi
}

follow_listeners() { # <node that runs and has a preview>
    local file machine
    file=$(haproxy_file)
    keep_ports_private "$1"
    cp "$file" "$scratch/haproxy.cfg"
    derive_ports "$1"
    if ! cmp -s "$file" "$scratch/haproxy.cfg" && ! (allow_low_ports && load_haproxy); then
        # A container must not meet this file at its next start.
        cat "$scratch/haproxy.cfg" >"$file"
        (load_haproxy) || for machine in $machines; do copy_files "$machine" haproxy; done
        fail "HAProxy cannot open the ports of the listeners. No node was touched."
    fi
    if is_one_machine; then publish_before_nodes; fi
}

# --- the HTTP port --------------------------------------------------------------------------------

# Reads the output of `raftmq config`.
http_port() { setting http addr | sed 's/.*://'; }

# Prints the port on which haproxy.cfg checks a node, or without a node the default for all.
checked_port() { # [node]
    tr -d '\r' <"$(haproxy_file)" | awk -v name="raftmq${1:-}" '
        $1 == "default-server" && $2 == "port" && !usual { usual = $3 }
        $1 == "server" && $2 == name && $4 == "port" && !own { own = $5 }
        END { print own ? own : usual }'
}

# Moves the port on which HAProxy offers the API, unless the operator has chosen another. The `server` lines follow later,
# each when its node has restarted, because HAProxy checks the nodes on this port.
derive_http_port() { # <port of the nodes>
    local old outer mark=" $derived_from_http"
    old=$(checked_port)
    [ -n "$old" ] && [ -n "$1" ] || return 0
    if is_one_machine; then
        [ "$1" = "$old" ] || say "warning: http.addr has port $1, but HAProxy checks port $old. To move the API, set HTTP_PORT in .env instead." >&2
        return
    fi
    outer=$(outer_port "$1")
    if [ "$1" = "$old" ]; then
        mark=''
    elif is_bound "$1"; then
        fail "HAProxy has port $1 of each machine. Give http.addr port $(($1 + node_port_shift)). No node was touched."
    elif [ "$outer" -lt 1 ]; then
        say "warning: HAProxy keeps its port for the HTTP API, because http.addr has no port above $node_port_shift." >&2
        return
    else
        say "The nodes' HTTP API moves from port $old to $1, which must be open between the machines."
    fi
    rewrite "$(haproxy_file)" sed -E "s/^( *bind [^ ]*):($(outer_port "$old")|[0-9]+ $derived_from_http)("$'\r'"?)\$/\\1:$outer$mark\\3/"
}

# While the nodes differ, the `server` lines of a node name its port for checks.
with_http_port() { # <node> <old port> <new port> <default port>
    local server="^( *server raftmq$1 [^ [:cntrl:]]+)"
    sed -E -e "/$server/!b" -e "s/$server:$2([[:space:]]|\$)/\\1:$3\\2/" -e "s/$server port $2([[:space:]]|\$)/\\1\\2/" \
        -e "/ port [0-9]/!s/$server/\\1 port $3/" -e "s/$server port $4([[:space:]]|\$)/\\1\\2/"
}

with_default_http_port() { # <old port> <new port>
    sed -E -e "s/^( *default-server port) $1([[:space:]]|\$)/\\1 $2\\2/" -e "s/^( *server [^ ]+ [^ ]+) port $2([[:space:]]|\$)/\\1\\2/" \
        -e "s/ $derived_from_http//"
}

move_http_port() { # <node> <old port> <new port>
    local file node usual
    for file in monitoring/*.yml; do rewrite "$file" sed "s/\"$(as_pattern "${hosts[$1]}"):$2\"/\"${hosts[$1]}:$3\"/g"; done
    file=$(haproxy_file)
    usual=$(checked_port)
    rewrite "$file" with_http_port "$@" "$usual"
    for node in "${nodes[@]}"; do [ "$(checked_port "$node")" = "$3" ] || return 0; done
    rewrite "$file" with_default_http_port "$usual" "$3"
}

# Leads HAProxy and Prometheus to the port that a node has now. After `sync`, its settings may name a port that it has yet to open.
follow_http_port() { # <node that runs>
    local old new machine
    if is_one_machine; then return; fi
    old=$(checked_port "$1")
    new=$(raftmq_on "$1" config --id "$1" </dev/null 2>/dev/null | http_port) || return 0
    [ -n "$old" ] && [ -n "$new" ] && [ "$old" != "$new" ] && listens "$1" "$new" || return 0
    for machine in $machines; do set_http_port "$machine" "$1" "$old" "$new"; done
    move_http_port "$1" "$old" "$new"
    for machine in $machines; do
        copy_files "$machine" haproxy
        reload_prometheus "$machine"
    done
}
