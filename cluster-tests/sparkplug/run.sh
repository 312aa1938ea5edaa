#!/usr/bin/env bash
# Runs an edge node and a host of pysparkplug against three real nodes, of which one dies.
#
# Environment: PYTHON (python3), RAFTMQ_BIN (the program; it is built when not set).
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly here
. "$here/../prepare.sh"

need python3-venv
environment=$(python_environment "$here")
binary=$(program)
# The timeout only guards against hangs.
RAFTMQ_BIN=$binary PYTHONPATH=$here/../interop PYTHONDONTWRITEBYTECODE=1 timeout 300 "$environment/bin/python" -m pytest \
    -p no:cacheprovider -q --no-header "$here"
