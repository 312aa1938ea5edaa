#!/bin/sh
# Runs after files of the package were removed. The data and their owner stay, because they may be the only copy.
set -e

case "$1" in remove | purge | 0) ;; *) exit 0 ;; esac

if [ -d /run/systemd/system ]; then systemctl daemon-reload || true; fi
if [ "$1" = purge ]; then
    rm -f /etc/raftmq/raftmq.toml /etc/raftmq/node.env
    rmdir /etc/raftmq 2>/dev/null || true
fi
rmdir /var/lib/raftmq 2>/dev/null || true
if [ -d /var/lib/raftmq ]; then echo 'The data of RaftMQ are still in /var/lib/raftmq.'; fi
