# shellcheck shell=bash disable=SC2154 # cluster.sh sets the variables.
# Part of cluster.sh: gives HAProxy the local ports for 100,000 clients, where it runs in a machine's own network.

readonly sysctl_file=60-raftmq-haproxy.conf
# As `default-server maxconn` in haproxy.cfg.
readonly ports_needed=55000

# Docker, AppArmor and SELinux each keep a container from writing to /proc/sys.
readonly widening_rights=(--user root --cap-drop ALL --cap-add NET_ADMIN
    --security-opt systempaths=unconfined --security-opt apparmor=unconfined --security-opt label=disable)

# Runs on the machine. A range that differs from Linux's default is the operator's, and so is an existing file. Each port
# that a program listens on now is reserved, so that no connection takes it while that program restarts.
# shellcheck disable=SC2016 # The shell of the image expands this.
readonly widening='
    cd /proc/sys/net/ipv4
    read -r low high <<END
$(cat ip_local_port_range)
END
    if [ "$low $high" != "32768 60999" ] || [ -e "/sysctl.d/$1" ]; then echo "$((high - low + 1))"; exit; fi
    reserved=$(cat ip_local_reserved_ports)
    for port in $(cat /proc/net/tcp* | sed -n "s/^ *[0-9]*: [0-9A-F]*:\([0-9A-F]*\) 0*:0000 0A.*/\1/p" | sort -u); do
        port=$((0x$port))
        if [ "$port" -ge 10000 ] && { [ "$port" -lt "$low" ] || [ "$port" -gt "$high" ]; }; then reserved=$reserved,$port; fi
    done
    reserved=${reserved#,}${reserved:+,}$2
    printf "%s\n" "# RaftMQ: HAProxy needs a local port for each client of a node. Empty this file to keep the default." \
        "net.ipv4.ip_local_reserved_ports = $reserved" "net.ipv4.ip_local_port_range = 10000 65535" >"/sysctl.d/$1"
    echo "$reserved" >ip_local_reserved_ports
    echo 10000 65535 >ip_local_port_range
    echo widened'

# On one machine, HAProxy has a network of its own, and the compose file sets its range.
widen_ports() { # <machine>
    local own result
    if is_one_machine; then return; fi
    # A node that has just started may not listen yet.
    own=$(sed -n 's/^addr *= *"[^"]*:\([0-9]*\)".*/\1/p' site/config/raftmq.toml | paste -s -d , -)
    result=$(on "$1" docker run --rm "${widening_rights[@]}" --network host -v /etc/sysctl.d:/sysctl.d --entrypoint sh "$image" \
        -ec "$widening" sh "$sysctl_file" "${own:-16060}" </dev/null 2>&1) || result=0
    if [ "$result" = widened ]; then
        say "Node $1: its machine now has the local ports from 10000 on, by /etc/sysctl.d/$sysctl_file."
    elif [[ ! $result =~ ^[0-9]+$ ]] || [ "$result" -lt "$ports_needed" ]; then
        say "warning: the machine of node $1 has too few local ports for 100,000 clients. Set there: net.ipv4.ip_local_port_range = 10000 65535" >&2
    fi
}
