#!/usr/bin/env bash
# Provides the base images that deploy/Dockerfile and the compose files in deploy/ name.
#
# The script keeps an existing image, and pulls a missing one. If no registry is reachable, it builds the image from
# Debian packages (debootstrap, apt) and, for the compiler, from this machine's Rust toolchain. So a test without a
# registry uses the same Dockerfile and compose file as a user. Images built here carry the label
# raftmq.base-image=debootstrap and are for tests only, because they get no security updates.
#
#   base-images.sh             provide the images
#   base-images.sh debian      provide only this image
#   base-images.sh --remove    remove only the images that this script built
#
# The status is 77 if this machine can neither pull nor make an image.
#
# Environment: DEBIAN_MIRROR (default http://deb.debian.org/debian), DEBIAN_SUITE (default bookworm).
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly deploy=$here/../../deploy
readonly mirror=${DEBIAN_MIRROR:-http://deb.debian.org/debian}
readonly suite=${DEBIAN_SUITE:-bookworm}
readonly label=raftmq.base-image
readonly pull_seconds_max=180
root= # the scratch folder with the root file systems, once there is one

say() { printf 'base images: %s\n' "$*"; }
fail() { # <message> [status]
    printf 'base images: %s\n' "$1" >&2
    exit "${2:-1}"
}

# Reads a program's image name from the files in deploy/, so that the name is defined only there.
image_of() { # <program>
    sed -nE "s/^(FROM|ARG [A-Z_]+=| *image:) *((prom\/)?$1:[^ ]+).*/\2/p" \
        "$deploy/Dockerfile" "$deploy/docker-compose.yml" "$deploy/postgresql/docker-compose.yml" | head -n 1
}

exists() { docker image inspect "$1" >/dev/null 2>&1; }

made_here() {
    [ "$(docker image inspect -f "{{index .Config.Labels \"$label\"}}" "$1" 2>/dev/null)" = debootstrap ]
}

need_root_and_debootstrap() {
    [ "$(id -u)" = 0 ] || fail "no registry can be reached, and making the images from packages needs root" 77
    command -v debootstrap >/dev/null || fail "no registry can be reached, and debootstrap is missing (apt-get install debootstrap)" 77
}

# The root file system of Debian's smallest installation, made once per run and copied for each image.
debian_root() {
    [ -z "$root" ] || return 0
    need_root_and_debootstrap
    root=$(mktemp -d /var/tmp/raftmq-base-images.XXXXXX)
    trap 'rm -rf --one-file-system "$root"' EXIT
    say "debootstrap $suite from $mirror"
    debootstrap --variant=minbase "$suite" "$root/debian" "$mirror" >"$root/log" 2>&1 \
        || { tail -n 20 "$root/log" >&2; fail "debootstrap failed"; }
    # No service may start inside a tree that is being built.
    printf '#!/bin/sh\nexit 101\n' >"$root/debian/usr/sbin/policy-rc.d"
    chmod 755 "$root/debian/usr/sbin/policy-rc.d"
    rm -rf "$root"/debian/var/cache/apt/archives/*.deb "$root"/debian/usr/share/{doc,man,info,locale}/*
}

copy_root() { # <name>
    debian_root
    cp -a "$root/debian" "$root/$1"
}

install_packages() { # <name> <package>...
    local tree=$root/$1
    shift
    cp /etc/resolv.conf "$tree/etc/resolv.conf"
    DEBIAN_FRONTEND=noninteractive LC_ALL=C chroot "$tree" \
        apt-get install -q -y --no-install-recommends "$@" >"$root/log" 2>&1 \
        || { tail -n 20 "$root/log" >&2; fail "apt-get install $* failed"; }
    rm -rf "$tree"/var/cache/apt/archives/*.deb "$tree"/usr/share/{doc,man,info,locale}/*
}

# Copies this machine's CA certificates, because a mirror or proxy for the crates registry may use its own CA.
copy_authorities() { # <name>
    local bundle=/etc/ssl/certs/ca-certificates.crt
    [ -r "$bundle" ] || fail "$bundle is missing (apt-get install ca-certificates)"
    install -D -m 644 "$bundle" "$root/$1$bundle"
}

import() { # <name> <image> <change>...
    local name=$1 image=$2 change
    local -a changes=(-c "LABEL $label=debootstrap")
    shift 2
    for change; do changes+=(-c "$change"); done
    rm -rf "$root/$name"/var/lib/apt/lists/* "$root/$name"/var/log/*
    tar -C "$root/$name" --numeric-owner -c . | docker import "${changes[@]}" - "$image" >/dev/null
    [ "$name" = debian ] || rm -rf --one-file-system "${root:?}/$name"
}

make_debian() { # <image>
    copy_root slim
    import slim "$1" 'CMD ["bash"]'
}

# As in the official image, cargo is in /usr/local/cargo/bin and its home is /usr/local/cargo.
make_rust() { # <image>
    local sysroot tree
    sysroot=$(rustc --print sysroot) || fail "no Rust toolchain on this machine: see https://rustup.rs"
    copy_root rust
    install_packages rust gcc libc6-dev
    copy_authorities rust
    tree=$root/rust/usr/local
    mkdir -p "$tree/toolchain/bin" "$tree/toolchain/lib/rustlib" "$tree/cargo/bin"
    cp -a "$sysroot"/bin/{cargo,rustc} "$tree/toolchain/bin/"
    cp -a "$sysroot"/lib/*.so* "$tree/toolchain/lib/"
    cp -a "$sysroot/lib/rustlib/$(rustc -vV | sed -n 's/^host: //p')" "$tree/toolchain/lib/rustlib/"
    ln -s ../../toolchain/bin/cargo ../../toolchain/bin/rustc "$tree/cargo/bin/"
    import rust "$1" 'ENV CARGO_HOME=/usr/local/cargo' 'CMD ["bash"]' \
        'ENV PATH=/usr/local/cargo/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'
}

# The configuration path and the user match the official image. `docker import` cannot set the stop signal, so the
# compose file sets it.
make_haproxy() { # <image>
    copy_root haproxy
    install_packages haproxy haproxy
    mkdir -p "$root/haproxy/usr/local/etc/haproxy"
    import haproxy "$1" 'USER haproxy' \
        'CMD ["haproxy", "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]'
}

# The first start creates a user and a database from the same variables as in the official image.
make_postgres() { # <image>
    copy_root postgres
    install_packages postgres postgresql-15
    rm -rf "$root/postgres/var/lib/postgresql/15"
    chroot "$root/postgres" install -d -o postgres -g postgres -m 700 /var/lib/postgresql/data
    install -m 755 /dev/stdin "$root/postgres/usr/local/bin/start" <<'END'
#!/bin/bash -e
if [ ! -e "$PGDATA/PG_VERSION" ]; then
    initdb --encoding UTF8 --username "$POSTGRES_USER" --pwfile <(printf '%s\n' "$POSTGRES_PASSWORD")
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
    postgres --single postgres <<<"CREATE DATABASE $POSTGRES_DB"
fi
exec postgres -c 'listen_addresses=*'
END
    import postgres "$1" 'USER postgres' 'CMD ["start"]' 'ENV PGDATA=/var/lib/postgresql/data' \
        'ENV PATH=/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/bin:/bin'
}

# The user and the data directory match the official image.
make_prometheus() { # <image>
    copy_root prometheus
    install_packages prometheus prometheus
    chroot "$root/prometheus" install -d -o nobody /prometheus
    import prometheus "$1" 'USER nobody' 'ENTRYPOINT ["/bin/prometheus"]'
}

provide() { # <program>
    local program=$1 image started=$SECONDS
    image=$(image_of "$program")
    [ -n "$image" ] || fail "deploy/ names no image of $program"
    if exists "$image"; then
        say "$image exists"
    elif timeout "$pull_seconds_max" docker pull -q "$image" >/dev/null 2>&1; then
        say "$image pulled"
    else
        "make_$program" "$image"
        say "$image made from packages in $((SECONDS - started)) s"
    fi
}

remove() { # <program>
    local image
    image=$(image_of "$1")
    if exists "$image" && made_here "$image"; then docker rmi "$image" >/dev/null; fi
}

docker version >/dev/null 2>&1 || fail "the docker daemon does not answer"
action=provide
if [ "${1:-}" = --remove ]; then action=remove; shift; fi
if [ "$#" = 0 ]; then set -- debian rust haproxy postgres prometheus; fi
for program; do "$action" "$program"; done
