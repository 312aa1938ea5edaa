#!/usr/bin/env bash
# Runs docs/get-started/compose.md on three machines, with a spare one, while 60 devices publish. Each machine is a network and mount namespace with its
# own Docker daemon, sshd and keepalived. They reach only each other, and end with this script. Arguments go to pytest.
#
# Environment: RAFTMQ_BIN (the program; it is built when not set), PREVIOUS_BIN (the program of 0.6.0).
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
if [ "$$" != 1 ]; then
    . "$here/../prepare.sh"
    need compose-2 docker dockerd ip keepalived python3-venv root sshd unshare
    environment=$(python_environment "$here/../interop")
    binary=$(program)
    work=$(mktemp -d)
    export environment work OLD_IMAGE=raftmq:machines-old-$$ NEW_IMAGE=raftmq:machines-new-$$
    export COMPOSE_PLUGIN=${prebuilt:?}/docker-compose=2/bin/docker-compose
    trap 'rm -rf "$work"; docker rmi --no-prune "$NEW_IMAGE" "$OLD_IMAGE" ${PREVIOUS_IMAGE:-} >/dev/null' EXIT
    "$here/base-images.sh" debian haproxy prometheus
    "$here/image.sh" "$binary" "$OLD_IMAGE" >/dev/null
    printf 'FROM %s\nLABEL release=next\n' "$OLD_IMAGE" | docker build -q -t "$NEW_IMAGE" - >/dev/null
    if [ -n "${PREVIOUS_BIN:-}" ]; then export PREVIOUS_IMAGE=raftmq:machines-previous-$$ && "$here/image.sh" "$PREVIOUS_BIN" "$PREVIOUS_IMAGE" >/dev/null; fi
    unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$@" </dev/null
    exit
fi

cd "$work"
mkdir bin machine-bin workstation
ssh-keygen -q -t ed25519 -N '' -f key
printf '* %s\n' "$(cat key.pub)" >known_hosts
printf '%s\n' "IdentityFile $work/key" 'IdentitiesOnly yes' "UserKnownHostsFile $work/known_hosts" 'BatchMode yes' \
    'ControlMaster auto' "ControlPath $work/%h" 'ControlPersist yes' 'ServerAliveInterval 5' >ssh_config
printf '%s\n' "HostKey $work/key" "AuthorizedKeysFile $work/key.pub" 'AuthenticationMethods publickey' 'StrictModes no' 'PidFile none' \
    "SetEnv PATH=$work/machine-bin:$PATH" >sshd_config
printf '%s\n' 'root:x:0:0::/run:/bin/sh' 'sshd:*:1:1::/run:/bin/false' 'nobody:*:65534:65534::/run:/bin/false' >passwd
printf '#!/bin/sh\nexec %s -F %s "$@"\n' "$(command -v ssh)" "$work/ssh_config" >bin/ssh
# keepalived is installed already, and the machines have no systemd.
printf '#!/bin/sh\n[ "$*" = "install -y keepalived" ]\n' >machine-bin/apt-get
cat >machine-bin/systemctl <<'END'
#!/bin/sh -e
if [ "$*" = "reload-or-restart keepalived" ] && [ -e /run/keepalived.pid ]; then exec kill -HUP "$(cat /run/keepalived.pid)"; fi
[ "${1#reload-or-} $2" = "restart keepalived" ]
if [ -e /run/keepalived.pid ]; then kill "$(cat /run/keepalived.pid)"; fi
while [ -e /run/keepalived.pid ]; do sleep 0.1; done
keepalived --vrrp --dont-fork --log-console >>/run/keepalived.log 2>&1 &
END
chmod +x bin/* machine-bin/*
PATH=$work/bin:$PATH

# The machine sees neither the workstation's files nor its Docker.
boot() { # <node>
    mkdir "etc-$1"
    cp -a /etc/{alternatives,group,ld.so.cache} passwd "etc-$1"
    mount --bind "etc-$1" /etc
    for folder in /run /var workstation; do mount -t tmpfs -o mode=755 none "$folder"; done
    mkdir /run/sshd /var/empty /etc/keepalived
    ln -s /run /var/run
    echo '127.0.0.1 localhost' >/etc/hosts
    printf '%s: files\n' passwd group shadow hosts >/etc/nsswitch.conf
    touch /etc/resolv.conf
    ip link add eth0 type veth peer name "m$1" netns 1
    nsenter --target 1 --net ip link set "m$1" master lan up
    ip address add "10.0.0.1$1/24" dev eth0
    ip link set eth0 up
    ip link set lo up
    "$(command -v sshd)" -D -e -f "$work/sshd_config" &
    # In one control group, all containers together would get the CPU time of one process.
    exec dockerd --data-root "$work/docker-$1" --bridge none --iptables=false --exec-opt native.cgroupdriver=cgroupfs --cgroup-parent /
}

ip link add lan address 02:00:00:00:00:01 type bridge
ip address add 10.0.0.1/24 dev lan
ip link set lan up
ip link set lo up
for node in 1 2 3 4; do unshare --net --mount bash -ec "$(declare -f boot); boot $node" >"m$node.log" 2>&1 & done
# A machine would pull these.
mapfile -t images < <(sed -n 's/^ *image: \([a-z]\)/\1/p' "$here/../../broker/src/init/machine-compose.yml")
docker save -o images.tar "${images[@]}"
for node in 1 2 3 4; do
    timeout 180 sh -c "until ssh 10.0.0.1$node docker version; do sleep 1; done" >wait.log 2>&1 || { tail -n 20 wait.log "m$node.log"; exit 1; }
    ssh "10.0.0.1$node" docker load -q -i "$work/images.tar" >/dev/null
done
DEVICES_CONNECT_TO=10.0.0.10 PYTHONDONTWRITEBYTECODE=1 "$environment/bin/python" -m pytest -p no:cacheprovider -v -s --no-header --tb=short \
    --basetemp "$work/workstation/tmp" "$here"/test_{way_back,machines}.py "$@"
