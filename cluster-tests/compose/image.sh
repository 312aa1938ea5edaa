#!/usr/bin/env bash
# Builds the last stage of deploy/Dockerfile, with a finished program in the place of the build.
#
#   image.sh PROGRAM TAG [DOCKERFILE]
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

"$root/cluster-tests/compose/base-images.sh" debian
# Symbols are most of the program's size.
strip -o "$scratch/raftmq" "$1"
cp "$root"/LICENSE-* /etc/ssl/certs/ca-certificates.crt "$scratch"
{
    printf 'FROM scratch AS build\nCOPY ca-certificates.crt /etc/ssl/certs/\nCOPY raftmq /out/\n'
    tac "${3:-$root/deploy/Dockerfile}" | sed -n '1,/^FROM /p' | tac
} >"$scratch/Dockerfile"
docker build --force-rm --tag "$2" "$scratch"
