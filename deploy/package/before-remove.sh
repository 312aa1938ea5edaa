#!/bin/sh
# Runs before files of the package are removed. Unless this is an upgrade, dpkg passes "remove" and rpm passes 0.
set -e

case "$1" in remove | 0) ;; *) exit 0 ;; esac

if [ -d /run/systemd/system ]; then systemctl stop raftmq.service || true; fi
if command -v systemctl >/dev/null; then systemctl --no-reload disable raftmq.service || true; fi
