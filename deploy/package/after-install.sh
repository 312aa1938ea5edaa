#!/bin/sh
# Runs after an installation or an upgrade, for dpkg and for rpm.
set -e

case "$1" in abort-*) exit 0 ;; esac

getent group raftmq >/dev/null || groupadd --system raftmq
getent passwd raftmq >/dev/null ||
    useradd --system --gid raftmq --home-dir /var/lib/raftmq --no-create-home --shell /usr/sbin/nologin raftmq
# No package owns the data, so no removal deletes them.
[ -e /var/lib/raftmq ] || install -d -o raftmq -g raftmq -m 700 /var/lib/raftmq
# dpkg does not own these files either. It would stop an upgrade to ask about each that both the operator and a release have changed.
[ -e /etc/raftmq/raftmq.toml ] || install -m 644 /usr/share/raftmq/initial/raftmq.toml /etc/raftmq
[ -e /etc/raftmq/node.env ] || install -m 600 /usr/share/raftmq/initial/node.env /etc/raftmq

case "$1:${2:-}" in
    configure: | 1:)
        # A start without cluster.peers would form a cluster of one node.
        echo 'RaftMQ is installed. Edit /etc/raftmq/raftmq.toml and node.env, then: systemctl enable --now raftmq'
        ;;
esac

# Asks the new program whether it could not work beside the nodes that run. Sets $verdict to the reason.
needs_full_stop() {
    status=0
    systemctl is-active --quiet raftmq.service || return 1
    verdict=$(/usr/bin/raftmq ctl can-run "$(/usr/bin/raftmq --version)" 2>&1) || status=$?
    [ "$status" = 4 ]
}

# Asks the new program whether it objects to the settings and the data of the node that runs. Sets $verdict to the reason.
# The program reads node.env itself, which has priority over the variables of the unit.
objects() {
    systemctl is-active --quiet raftmq.service || return 1
    ! verdict=$({
        systemctl show --value --property=Environment raftmq.service
        [ ! -d /run/credentials/raftmq.service ] || echo CREDENTIALS_DIRECTORY=/run/credentials/raftmq.service
        echo env
        sed -n 's/^ *\([A-Za-z0-9_][A-Za-z0-9_]*\) *=.*/--unset=\1/p' /etc/raftmq/node.env
        echo /usr/bin/raftmq check --exit-code -f /etc/raftmq/raftmq.toml
    } | xargs env -i PATH=/usr/bin:/bin 2>&1)
}

if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
    if needs_full_stop; then
        cat >&2 <<END
$verdict
RaftMQ was NOT RESTARTED, and the former program still runs. Do not restart this node alone. There are two ways.
For both, first delete RAFTMQ_CLUSTER_MAX_PROTOCOL_VERSION from node.env, and max_protocol_version from raftmq.toml, on all nodes.
With one full stop: install this package on all nodes. Then run on all: systemctl stop raftmq
  When all have stopped, run on all: systemctl start raftmq
Node by node: install the package of 0.6.0 (commit 1ad730dd) on each node in turn, also on this one. Then do so with this package.
END
        exit 0
    fi
    if objects; then
        cat >&2 <<END
$verdict
RaftMQ was NOT RESTARTED, and the former program still runs. Change the files in /etc/raftmq as described above.
Then run: systemctl restart raftmq
END
        exit 0
    fi
    # Debian's wrapper obeys policy-rc.d. A node that does not start must not leave the package half installed.
    "$(command -v deb-systemd-invoke || echo systemctl)" try-restart raftmq.service ||
        echo 'RaftMQ did not start again. The reason is in: journalctl -u raftmq' >&2
fi
