#!/usr/bin/env bash
# Prints the path of a released program, target/released/COMMIT/raftmq. Builds it from the history of git if it is missing.
#
#   released-program.sh COMMIT
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
if [ $# != 1 ] || [[ ! $1 =~ ^[0-9a-f]{7,40}$ ]]; then
    sed -n '2,4s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
    exit 2
fi
readonly root commit=$1
readonly releases=$root/target/released
readonly folder=$releases/$commit
readonly program=$folder/raftmq sources=$folder/build

# The releases share a target directory, so they compile their common dependencies once, in the profile that compiles fastest.
build() {
    trap 'rm -rf "$sources"' EXIT
    printf 'building commit %s\n' "$commit"
    mkdir -p "$sources"
    # With the dates of the commit, cargo would take another release's crates for newer than these sources.
    git -C "$root" archive "$commit" | tar -C "$sources" -x --touch
    # Releases up to 0.6.0 deny a lint that has gained cases since.
    (
        cd "$sources"
        RUSTFLAGS=--cap-lints=allow CARGO_BUILD_WARNINGS=allow \
            cargo build --locked --quiet --package raftmq --bin raftmq --profile unoptimized --target-dir "$releases/target"
    )
    mv "$releases/target/unoptimized/raftmq" "$program"
}

if [ ! -x "$program" ]; then
    if ! git -C "$root" cat-file -e "$commit^{commit}" 2>/dev/null; then
        printf 'The history of git has no commit %s. A shallow clone needs: git fetch --unshallow\n' "$commit" >&2
        exit 1
    fi
    mkdir -p "$folder"
    # A second caller waits for the first one's build.
    exec 9<"$releases"
    flock 9
    if [ ! -x "$program" ]; then build >&2; fi
fi
printf '%s\n' "$program"
