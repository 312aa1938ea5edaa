#!/usr/bin/env bash
# Writes the plain manifests for Kubernetes from the Helm chart, so that the two cannot differ:
#
#   scripts/release/manifests.sh DIR [CHART]
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
readonly root out=${1:?the directory for the manifests is missing} chart=${2:-$root/deploy/helm/raftmq}
. "$root/scripts/tools.sh"

# The manifests belong to no namespace and are not managed by Helm. They leave logins to the nodes' default, so that
# `kubectl apply` stops at the first pod of a cluster that was open.
render() { # <description> <option of helm>...
    printf '# %s\n# scripts/release/manifests.sh writes this file from the Helm chart. docs/tasks/kubernetes.md explains it.\n' "$1"
    helm template raftmq "$chart" --kube-version 1.28.0 --set cluster.peersFile=false,mqtt.requireLogin=false "${@:2}" |
        grep -vE '^(# Source:|$|  namespace:| *(app.kubernetes.io/managed-by|helm.sh/chart|checksum/config):)'
}

render 'Three RaftMQ nodes without TLS or a token, for a closed network.' \
    --set cluster.tlsRequired=false,http.generateToken=false >"$out/raftmq.yaml"
render 'Three RaftMQ nodes with TLS and a token, from the secrets raftmq-cluster-tls, raftmq-tls and raftmq-token.' \
    --set cluster.tlsSecret=raftmq-cluster-tls,mqtt.tlsSecret=raftmq-tls,http.tlsSecret=raftmq-tls,http.tokenSecret=raftmq-token \
    >"$out/raftmq-tls.yaml"
