#!/usr/bin/env bash
# Runs the commands of docs/get-started/compose.md on real containers, while 60 devices publish. Arguments go to pytest.
#
#   page.sh -k upgrade    only the roll-out from the compose file of 0.6.0, of which the folder `released` has a copy
#   page.sh -k script     only the parts of cluster.sh and haproxy.cfg that need no container
#   page.sh               the whole page
#
# Environment: RAFTMQ_BIN (the program), PREVIOUS_BIN (the program of 0.6.0; without it, RAFTMQ_BIN makes the volumes),
# COMPOSE_PLUGIN (a program to use as `docker compose`).
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly here
. "$here/../prepare.sh"
need curl docker docker-compose mosquitto_sub python3-venv

environment=$(python_environment "$here/../interop")
binary=$(program)
export RAFTMQ_BIN=$binary OLD_IMAGE=raftmq:page-old-$$ NEW_IMAGE=raftmq:page-new-$$
trap 'docker rmi --no-prune "$OLD_IMAGE" "$NEW_IMAGE" >/dev/null' EXIT
"$here/base-images.sh" debian haproxy
"$here/image.sh" "$binary" "$NEW_IMAGE" >/dev/null
if [ -n "${PREVIOUS_BIN:-}" ]; then
    "$here/image.sh" "$PREVIOUS_BIN" "$OLD_IMAGE" >/dev/null
    export PREVIOUS_IMAGE=$OLD_IMAGE
else
    docker tag "$NEW_IMAGE" "$OLD_IMAGE"
fi
PYTHONDONTWRITEBYTECODE=1 "$environment/bin/python" -m pytest -p no:cacheprovider -v -s --no-header --tb=short "$here"/test_{script,derived,haproxy,folder,way_back,trial,backlog,page}.py "$@"
