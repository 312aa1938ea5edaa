#!/bin/sh
# Runs after an installation or an upgrade, for dpkg and for rpm.
set -e

case "$1" in abort-*) exit 0 ;; esac

getent group raftmq >/dev/null || groupadd --system raftmq
getent passwd raftmq >/dev/null ||
    useradd --system --gid raftmq --home-dir /var/lib/raftmq --no-create-home --shell /usr/sbin/nologin raftmq
# No package owns the data, so no removal deletes them.
[ -e /var/lib/raftmq ] || install -d -o raftmq -g raftmq -m 700 /var/lib/raftmq

case "$1:${2:-}" in
    configure: | 1:)
        # A start without cluster.peers would form a cluster of one node, and open its ports to everybody.
        echo 'RaftMQ is installed. Edit /etc/raftmq/raftmq.toml and node.env, then: systemctl enable --now raftmq'
        ;;
esac

if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
    # Debian's wrapper obeys policy-rc.d. A node that does not start must not leave the package half installed.
    "$(command -v deb-systemd-invoke || echo systemctl)" try-restart raftmq.service ||
        echo 'RaftMQ did not start again. The reason is in: journalctl -u raftmq' >&2
fi
