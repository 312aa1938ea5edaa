#!/usr/bin/env bash
# Packs a program that was built from this source tree, for this machine's architecture. Compiles nothing.
#
#   scripts/release/packages.sh PROGRAM DIR    writes a .deb, an .rpm, a .tar.gz and their list of contents (SBOM) to DIR
#
# Environment: REVISION (1: the number of the package within a version), PACKAGER (name and address of the maintainer),
# COMPRESSION (xz, or none for tests). Needs cargo, python3, binutils, dpkg and rpm.
set -euo pipefail
umask 022

if [ "$#" != 2 ]; then
    sed -n '2,7s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2
    exit 2
fi
case "${COMPRESSION:=xz}" in
    xz) readonly rpm_payload=w6.xzdio gzip_level=9 ;;
    none) readonly rpm_payload=w0.gzdio gzip_level=1 ;;
    *) echo 'COMPRESSION is xz or none' >&2; exit 2 ;;
esac
machine=$(uname -m)
case "$machine" in
    x86_64) readonly debian_machine=amd64 ;;
    aarch64) readonly debian_machine=arm64 ;;
    *) echo "packages are made on x86_64 and aarch64, and this is $machine" >&2; exit 2 ;;
esac
program=$(realpath -e "$1")
version=$("$program" --version | awk '{print $2; exit}')
mkdir -p "$2"
out=$(realpath "$2")
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# contents.py gets the Python of the tests, if that is installed.
. scripts/tools.sh

readonly machine program version out scratch
readonly name=raftmq-$version-linux-$machine
readonly tree=$scratch/tree
# For dpkg and rpm, 1.0.0~rc.1 comes before 1.0.0.
readonly package_version=${version//-/\~}
readonly revision=${REVISION:-1}
readonly packager=${PACKAGER:-RaftMQ maintainers}
readonly summary='Clustered broker for MQTT 3.1, 3.1.1 and 5.0'
readonly description='Sessions, subscriptions and retained messages survive the crash of any node.'

# Writes standard input to a file of the tree.
put() { # <path>
    mkdir -p "$(dirname "$tree/$1")"
    cat >"$tree/$1"
}

make_tree() {
    local share=$tree/usr/share
    install -d "$tree/usr/bin" "$tree/etc/raftmq/plugins"
    # Symbols stay, so that a backtrace has names.
    strip --strip-debug -o "$tree/usr/bin/raftmq" "$program"
    chmod 755 "$tree/usr/bin/raftmq"
    install -m 644 deploy/package/raftmq.toml "$tree/etc/raftmq"
    install -m 600 deploy/package/node.env "$tree/etc/raftmq"
    install -D -m 644 -t "$share/raftmq/initial" deploy/package/{raftmq.toml,node.env}
    sed 's|/usr/local/bin/|/usr/bin/|' deploy/raftmq.service | put usr/lib/systemd/system/raftmq.service

    "$program" completions bash | put usr/share/bash-completion/completions/raftmq
    "$program" completions fish | put usr/share/fish/vendor_completions.d/raftmq.fish
    "$program" completions zsh | put usr/share/zsh/site-functions/_raftmq
    "$program" man "$share/man/man1"
    gzip -9n "$share"/man/man1/*

    # Small installations leave out /usr/share/doc, so the examples are not there.
    install -D -m 644 -t "$share/raftmq/examples" \
        deploy/{alerts.yml,credentials.conf,grafana-dashboard.json,haproxy.cfg,prometheus.yml,raftmq.service,raftmq.toml}
    install -D -m 644 -t "$share/raftmq/examples/plugins" deploy/plugins/*
    install -D -m 644 -t "$share/doc/raftmq" README.md CHANGELOG.md
    find docs -type f -exec install -D -m 644 {} "$share/doc/raftmq/{}" \;
    scripts/release/contents.py --sbom "$out/$name.cdx.json" --licences "$scratch/licences"
    put usr/share/raftmq/sbom.cdx.json <"$out/$name.cdx.json"
    cat LICENSE-MIT LICENSE-APACHE "$scratch/licences" | put usr/share/doc/raftmq/copyright
}

# The archive is unpacked into /usr/local.
make_archive() {
    tar -C "$tree/usr" -c --sort=name --owner=0 --group=0 --transform "s|^|$name/|" bin share |
        gzip -n "-$gzip_level" >"$out/$name.tar.gz"
}

make_rpm() {
    install -D -t "$scratch/rpm/SOURCES" deploy/package/*.sh
    rpmbuild --quiet -bb deploy/package/raftmq.spec --define "_topdir $scratch/rpm" --define "_dbpath $scratch/rpm/db" \
        --define "_binary_payload $rpm_payload" --define '_buildhost localhost' \
        --define "raftmq_tree $tree" --define "raftmq_version $package_version" --define "raftmq_revision $revision" \
        --define "raftmq_packager ${packager//%/%%}" --define "raftmq_summary $summary" --define "raftmq_description $description"
    mv "$scratch"/rpm/RPMS/*/*.rpm "$out/raftmq-$version-$revision.$machine.rpm"
}

make_deb() (
    local glibc
    glibc=$(readelf --version-info "$program" | grep -oP 'Name: GLIBC_\K[0-9.]+' | sort -V | tail -n 1)
    cp -al "$tree" "$scratch/deb"
    install -D deploy/package/after-install.sh "$scratch/deb/DEBIAN/postinst"
    install deploy/package/before-remove.sh "$scratch/deb/DEBIAN/prerm"
    install deploy/package/after-remove.sh "$scratch/deb/DEBIAN/postrm"
    cd "$scratch/deb"
    mv usr/share/zsh/{site-functions,vendor-completions}
    # postinst writes these files once.
    rm etc/raftmq/{raftmq.toml,node.env}
    find usr -type f -exec md5sum {} + | sort -k 2 >DEBIAN/md5sums
    cat >DEBIAN/control <<END
Package: raftmq
Version: $package_version-$revision
Architecture: $debian_machine
Maintainer: $packager
Installed-Size: $(du -sk usr | cut -f 1)
Depends: libc6 (>= $glibc), libgcc-s1, passwd
Recommends: ca-certificates
Suggests: mosquitto-clients
Section: net
Priority: optional
Description: $summary
 $description
END
    dpkg-deb --root-owner-group "-Z$COMPRESSION" --build . "$out/raftmq_$version-${revision}_$debian_machine.deb" >/dev/null
)

make_tree
make_archive
make_rpm
make_deb
