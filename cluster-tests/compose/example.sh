#!/usr/bin/env bash
# Runs the commands in the README.md of an example in deploy/, and checks the rows. Containers and volumes are always removed.
#
#   example.sh postgresql|edge
#
# Environment: RAFTMQ_BIN (the program for the image).
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly here example=$1
. "$here/../prepare.sh"
need docker docker-compose
if docker compose version >/dev/null 2>&1; then tool=(docker compose); else tool=(docker-compose); fi
readonly tool
# The port 0 is any free one.
export COMPOSE_PROJECT_NAME=raftmq-$example-$$ RAFTMQ_IMAGE=raftmq:example-test MQTT_PORT=0 HTTP_PORT=0

# Takes the place of `docker compose` in the commands. The image is there already, and version 1.29 cannot wait.
compose() {
    case "$1" in
        up) "${tool[@]}" up -d --no-build && soon all_are_healthy ;;
        # The cluster may have lost its leader, and a person would need some seconds for the next command.
        kill) "${tool[@]}" "$@" && sleep 5 && soon compose exec raftmq2 raftmq health ;;
        exec) "${tool[@]}" exec -T "${@:2}" </dev/null ;;
        *) "${tool[@]}" "$@" ;;
    esac
}

soon() { # <command>...
    local deadline=$((SECONDS + 120))
    until "$@"; do
        if [ "$SECONDS" -ge "$deadline" ]; then
            printf 'FAILED  %s\n' "$*"
            return 1
        fi
        sleep 1
    done
}

all_are_healthy() {
    ! compose ps -q | xargs docker inspect -f '{{with .State.Health}}{{.Status}}{{else}}healthy{{end}}' | grep -vx healthy >/dev/null
}

has_readings() { # <values>
    local sql="SELECT string_agg(json->>'celsius', ' ' ORDER BY sequence) FROM readings"
    if [ "$example" = edge ]; then
        sql="SELECT string_agg(reading->>'celsius', ' ' ORDER BY time) FROM readings WHERE time < to_timestamp($last_command_at)"
    fi
    [ "$(compose exec db psql -U raftmq plant -Atc "$sql" 2>&1)" = "$1" ]
}

finish() {
    local status=$?
    [ "$status" = 0 ] || compose logs --tail 30
    compose down --volumes -t 1 >/dev/null 2>&1
    exit "$status"
}

"$here/base-images.sh" debian haproxy postgres
"$here/image.sh" "$(program)" "$RAFTMQ_IMAGE" >/dev/null
cd "$here/../../deploy/$example"
trap finish EXIT
trap 'exit 130' INT TERM
mapfile -t commands < <(sed -n 's/^    \$ docker //p' README.md)
for command in "${commands[@]}"; do
    printf '$ docker %s\n' "$command"
    # A row with the time of its arrival in the centre would be later than the command that mends the line.
    last_command_at=$(date +%s.%N)
    case "$command" in
        *SELECT*) soon has_readings 21.5 ;;
    esac
    eval "$command"
done
soon has_readings '21.5 22.0'
printf 'the example %s: passed (%d s)\n' "$example" "$SECONDS"
