#!/usr/bin/env bash
# Packs the crates as for a registry, and checks that each package has its files. Compiles nothing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Each line has a package and the files that it needs beside Cargo.toml, its licences and its README.
contents='
raftmq        build.rs src/main.rs src/init/deploy/cluster.sh
raftmq-api    src/lib.rs dashboard/index.html dashboard/main.js
raftmq-proto  src/lib.rs build.rs raftmq/v1/link.proto
'
# Every other crate that the workspace names by its path is a plain library.
while read -r package; do
    grep -q "^$package " <<<"$contents" || contents+="$package src/lib.rs"$'\n'
done < <(sed -n 's/^\(raftmq-[a-z-]*\) = { path.*/\1/p' Cargo.toml)
target=${CARGO_TARGET_DIR:-target}
faults=0

fault() {
    printf 'FAILED  %s\n' "$*"
    faults=$((faults + 1))
}

mapfile -t packages < <(awk 'NF {print "--package=" $1}' <<<"$contents")
rm -rf "$target/package"
cargo package --quiet --locked --no-verify --allow-dirty "${packages[@]}"

while read -r package files; do
    [ -n "$package" ] || continue
    archive=$(echo "$target/package/$package"-[0-9]*.crate)
    inside=$(tar -tzf "$archive" | cut -d / -f 2-)
    for file in Cargo.toml LICENSE-APACHE LICENSE-MIT README.md $files; do
        grep -qxF "$file" <<<"$inside" || fault "$package lacks $file"
    done
    for file in LICENSE-APACHE LICENSE-MIT; do
        tar -xzOf "$archive" "$(basename "$archive" .crate)/$file" | cmp -s - "$file" || fault "$package has another $file"
    done
    printf '%s: %d files, %d KiB\n' "$package" "$(wc -l <<<"$inside")" "$(($(stat -c %s "$archive") / 1024))"
done <<<"$contents"
[ "$faults" = 0 ]
