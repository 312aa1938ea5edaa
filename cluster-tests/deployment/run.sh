#!/usr/bin/env bash
# Tests the ways to install RaftMQ. Further arguments go to pytest.
#
#   run.sh chart       the Helm chart and the manifests, against the schemas of Kubernetes
#   run.sh dockerfile  the inputs of the builds in the Dockerfile; needs the program in the folder where cargo built it
#   run.sh pods        the chart's pods as containers, with late names and changing addresses
#   run.sh kubernetes  the chart on a real Kubernetes, under load; takes up to an hour
#   run.sh archives    the contents of the .deb, the .rpm, the .tar.gz and the SBOM
#   run.sh systemd     the packages in Debian containers: install, start, reload, upgrade, remove
#
# Environment: PYTHON (python3), RAFTMQ_BIN (the program; it is built when not set).
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly here
# shellcheck source=cluster-tests/prepare.sh
. "$here/../prepare.sh"

# The release from which the tests upgrade: 0.6.0.
export PREVIOUS_COMMIT=1ad730dd

case "${1:-}" in
    chart) need helm python3-venv ;;
    dockerfile) need docker python3-venv ;;
    pods) need docker git helm mosquitto_sub python3-venv readelf ;;
    kubernetes) need ca-certificates cgroup-v1 conda docker git openssl python3-venv readelf root ;;
    archives) need dpkg-deb mandoc python3-venv readelf rpmbuild ;;
    systemd) need docker dpkg-deb git python3-venv readelf rpmbuild ;;
    *) sed -n '2,11s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2; exit 2 ;;
esac
environment=$(python_environment "$here")
if [ "$1" != chart ]; then RAFTMQ_BIN=$(program); fi
case "$1" in kubernetes | pods | systemd) PREVIOUS_BIN=$("$here/../released-program.sh" "$PREVIOUS_COMMIT") ;; esac
export RAFTMQ_BIN PREVIOUS_BIN PYTHONDONTWRITEBYTECODE=1
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
"$environment/bin/python" -m pytest -p no:cacheprovider --basetemp "$scratch" -q --no-header --tb=short \
    "$here/test_$1.py" "${@:2}"
