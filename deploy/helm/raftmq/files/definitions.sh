#!/usr/bin/env bash
# Applies the definitions through the service in the first argument. Further arguments go to `raftmq ctl apply`.
set -u

until read -r address _ < <(getent ahosts "$1"); do sleep 1; done
if [[ $address == *:* ]]; then address="[$address]"; fi
# `raftmq ctl` then expects the certificate of the settings there, whatever its names.
unset RAFTMQ_URL
export RAFTMQ_HTTP_ADDR=$address:6060
# The job ends after 240 s, and then keeps no log.
exec raftmq ctl apply /etc/raftmq/definitions/definitions --wait 200s "${@:2}"
