#!/usr/bin/env bash
# Runs a real one-node Kubernetes in namespaces of its own, with no route out. Needs root, cgroup v1, a client of
# conda-forge, and Docker to build images. It needs no image registry.
#
#   kubernetes.sh prepare           download its programs, which `up` also does
#   kubernetes.sh up                start it
#   kubernetes.sh load IMAGE        copy an image from Docker into it
#   kubernetes.sh run COMMAND...    run kubectl, helm or mosquitto_pub on the node; the repository is /src
#   kubernetes.sh down              remove it with its volumes; the downloaded programs and Docker's images stay
#
# Environment: KUBERNETES_WORK, the folder for programs, logs and data (/var/tmp/raftmq-kubernetes). It must not be on an
# overlay file system.
set -euo pipefail

repository=$(realpath -m "$(dirname "${BASH_SOURCE[0]}")/../..")
readonly repository name=raftmq-kubernetes
readonly work=${KUBERNETES_WORK:-/var/tmp/$name}
readonly root=$work/root
readonly base=debian:bookworm-slim
readonly node_address=10.200.0.1 pod_network=10.244.0.0/24 service_network=10.96.0.0/16
readonly pki=/etc/kubernetes/pki
readonly volumes=60
readonly controllers=(cpu cpuacct cpuset memory devices freezer blkio pids)

fail() {
    printf 'kubernetes: %s\n' "$*" >&2
    exit 1
}

await() {
    for _ in {1..300}; do
        if "$@" >/dev/null 2>&1; then return; fi
        sleep 1
    done
    fail "no success of '$*': see the logs in $work and $root/var/log"
}

# On the host

prepare() {
    . "$repository/scripts/tools.sh"
    # 1.34 is the newest server that CI gets from conda-forge.
    [ -x "$work/programs/bin/kubelet" ] || "$(conda_client)" create -q -y -p "$work/programs" --override-channels \
        -c conda-forge kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 kubernetes-helm etcd coredns
    "$repository/cluster-tests/compose/base-images.sh" debian
    docker build -q -t "$name:node" - <<END
FROM $base
RUN apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends \
    -o Dpkg::Options::=--force-unsafe-io containerd runc containernetworking-plugins iptables conntrack iproute2 \
    procps curl openssl mosquitto-clients python3-paho-mqtt
END
    printf 'FROM %s\nENTRYPOINT ["sleep", "infinity"]\n' "$base" | docker build -q -t "$name:pause" -
}

make_root() {
    local container
    mkdir -p "$root"/{programs,src,volumes,host,var/lib/etcd}
    container=$(docker create "$name:node" true)
    docker export "$container" | tar -x -C "$root"
    docker rm "$container" >/dev/null
    cp "$0" "$root/up.sh"
}

# They lie below the caller's control groups, whose limits so stay in force.
make_cgroups() {
    local controller parent
    for controller in "${controllers[@]}"; do
        parent=/sys/fs/cgroup/$controller$(sed -nE "s/^[0-9]+:([^:]*,)?$controller(,[^:]*)?://p" /proc/self/cgroup)
        mkdir -p "$parent/$name"
        realpath "$parent/$name" >>"$work/cgroups"
        case $controller in
            cpuset) for file in cpuset.{cpus,mems}; do cat "$parent/$file" >"$parent/$name/$file"; done ;;
        esac
    done
}

up() {
    [ -d /sys/fs/cgroup/memory ] || fail "this script needs cgroup v1"
    [ ! -e "$root" ] || fail "$root exists: run '$0 down' first"
    prepare
    make_root
    make_cgroups
    (
        while read -r cgroup; do echo "$BASHPID" >"$cgroup/cgroup.procs"; done <"$work/cgroups"
        exec setsid unshare --net --mount --pid --uts --ipc --cgroup --fork bash "$0" init
    ) >"$work/init.log" 2>&1 </dev/null &
    await pgrep -P "$!"
    pgrep -P "$!" >"$work/pid"
    await test -e "$root/started"
    run bash /up.sh boot
    load "$name:pause"
}

# Process 1 of the namespaces. When it ends, all their processes and mounts end.
init() {
    [ "$$" = 1 ] || fail "init runs only in the namespaces"
    mount --bind "$root" "$root"
    mount --bind -o ro "$work/programs/bin" "$root/programs"
    mount --bind -o ro "$repository" "$root/src"
    cd "$root"
    mount -t proc proc proc
    mount -t sysfs -o ro sysfs sys
    for folder in dev run var/lib/etcd sys/fs/cgroup; do mount -t tmpfs -o mode=755 tmpfs "$folder"; done
    cp -a /dev/{null,zero,full,random,urandom,tty,fd,stdin,stdout,stderr} dev/
    ln -s null dev/kmsg # the kubelet must open it, and needs nothing from the host's kernel log
    for controller in "${controllers[@]}"; do
        mount --mkdir -t cgroup -o "$(findmnt -no FS-OPTIONS "/sys/fs/cgroup/$controller/")" cgroup "sys/fs/cgroup/$controller"
    done
    # The kubelet would change settings of the whole kernel. It gets plain files with the values that it wants.
    for folder in proc/sys/{kernel,vm}; do mount --bind -o ro "$folder" "$folder"; done
    for setting in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1} \
        kernel/keys/{root_maxkeys=1000000,root_maxbytes=25000000}; do
        file=$(mktemp -p run)
        echo "${setting#*=}" >"$file"
        mount --bind "$file" "proc/sys/${setting%=*}"
    done
    pivot_root . host
    umount -l /host
    mount --make-rshared /
    hostname node
    touch /started
    while true; do sleep infinity & wait; done
}

run() {
    nsenter --target "$(cat "$work/pid")" --all --wdns=/src env -i HOME=/root PATH=/programs:/usr/sbin:/usr/bin \
        KUBECONFIG=/etc/kubernetes/super-admin.conf "$@"
}

load() { docker save "$1" | run ctr -n k8s.io images import -; }

down() {
    local pid
    [ -e "$root" ] || return 0
    touch "$work/cgroups"
    if pid=$(cat "$work/pid") && [ "/proc/$pid/root" -ef "$root" ]; then
        kill -KILL "$pid"
        await test ! -e "/proc/$pid"
    fi
    sort -u "$work/cgroups" | while read -r cgroup; do
        [ ! -d "$cgroup" ] || await find "$cgroup" -depth -type d -delete
    done
    rm -rf --one-file-system "$root" "$work"/{pid,cgroups,init.log}
}

# On the node

start() { setsid "$@" >"/var/log/$1.log" 2>&1 </dev/null & }

prepare_network() {
    printf '127.0.0.1 localhost\n%s node\n' "$node_address" >/etc/hosts
    ip link set lo up
    ip link add node0 type bridge
    ip address add "$node_address/24" dev node0
    ip link set node0 up
    ip route add "$service_network" dev node0
    sysctl -q net.ipv4.ip_forward=1 net.bridge.bridge-nf-call-iptables=1
    update-alternatives --quiet --set iptables /usr/sbin/iptables-legacy
    update-alternatives --quiet --set ip6tables /usr/sbin/ip6tables-legacy
}

start_runtime() {
    mkdir -p /etc/cni/net.d
    cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true,
  "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "$pod_network"}}]}
END
    cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/$name:pause"
# Ask for no negative oom_score_adj, which needs CAP_SYS_RESOURCE.
restrict_oom_score_adj = true
disable_apparmor = true
cni.bin_dir = "/usr/lib/cni"
END
    start containerd
    await ctr version
}

start_control_plane() {
    cat >/etc/kubeadm.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: $node_address}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short)
networking: {serviceSubnet: $service_network}
END
    for phase in certs kubeconfig; do kubeadm init phase "$phase" all --config /etc/kubeadm.yaml >>/var/log/kubeadm.log; done
    start etcd --data-dir /var/lib/etcd/data
    # With etcd 3.4.16, reads from the watch cache time out.
    start kube-apiserver --etcd-servers http://127.0.0.1:2379 --watch-cache=false --advertise-address "$node_address" \
        --service-cluster-ip-range "$service_network" --authorization-mode Node,RBAC --client-ca-file $pki/ca.crt \
        --tls-cert-file $pki/apiserver.crt --tls-private-key-file $pki/apiserver.key \
        --kubelet-client-certificate $pki/apiserver-kubelet-client.crt \
        --kubelet-client-key $pki/apiserver-kubelet-client.key --kubelet-preferred-address-types InternalIP \
        --service-account-issuer https://kubernetes.default.svc --service-account-key-file $pki/sa.pub \
        --service-account-signing-key-file $pki/sa.key
    await kubectl get --raw /readyz
    start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --root-ca-file $pki/ca.crt \
        --service-account-private-key-file $pki/sa.key
    start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false
}

start_node() {
    cat >/etc/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {x509: {clientCAFile: $pki/ca.crt}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
clusterDNS: [$node_address]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
oomScoreAdj: 0
# An image that is deleted cannot be pulled again.
imageGCHighThresholdPercent: 100
# Pods get changed secrets and ConfigMaps after this time. The default of a minute would only lengthen the tests.
syncFrequency: 10s
evictionHard: {nodefs.available: 100Mi}
END
    start kubelet --config /etc/kubelet.yaml --kubeconfig /etc/kubernetes/kubelet.conf --node-ip "$node_address"
    start kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr "$pod_network" --conntrack-max-per-core 0 --oom-score-adj 0
    # Answers are cached for 30 seconds, as in many clusters.
    cat >/etc/Corefile <<END
.:53 {
    bind $node_address
    errors
    reload 2s
    kubernetes cluster.local in-addr.arpa {
        kubeconfig $KUBECONFIG
        ttl 30
    }
    cache 30
}
END
    start coredns -conf /etc/Corefile
    printf 'nameserver %s\nsearch default.svc.cluster.local svc.cluster.local\noptions ndots:5\n' "$node_address" >/etc/resolv.conf
    await kubectl wait --for condition=Ready node/node --timeout 0
    await kubectl get serviceaccount default
}

# Nothing provisions volumes, so there is a stock. A volume is not used again after its claim was deleted.
add_volumes() {
    for number in $(seq "$volumes"); do
        install -d -m 777 "/volumes/$number"
        cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$number}
spec: {capacity: {storage: 10Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /volumes/$number}}
END
    done | kubectl apply -f - >/dev/null
}

boot() {
    [ "$0" = /up.sh ] || fail "boot runs only on the node"
    prepare_network
    start_runtime
    start_control_plane
    start_node
    add_volumes
    kubectl get nodes
}

case ${1:-} in
    prepare | up | down | init | boot) "$1" ;;
    load) load "${2:?name an image}" ;;
    run) run "${@:2}" ;;
    *) fail "usage: $0 prepare | up | load IMAGE | run COMMAND... | down" ;;
esac
