#!/usr/bin/env bash
# Sends valid and invalid requests, generated from the OpenAPI document, to a cluster of three real nodes. Every
# response, including any 5xx, must be described in the document. The cluster holds clients, subscriptions, an offline
# session and retained messages. Then the script kills one node and sends fewer requests to a different node than
# before, so that every cluster-wide response lacks one node. A client that openapi-python-client generates from the
# document must work in that state, too.
#
# schemathesis generates the requests from a seed, which is printed; the same seed gives the same
# requests on every machine. The status is 0 only when there was no finding; the last line says so.
#
# Environment: SEED (number), EXAMPLES (3: requests generated for each endpoint in the last phase of the first part),
# PYTHON (python3), RAFTMQ_BIN (the program; it is built when not set), KEEP=1 (leave logs and the report).
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly here
. "$here/../prepare.sh"
need curl jq mosquitto_sub python3-venv ss
readonly seed=${SEED:-20260715}
readonly examples=${EXAMPLES:-3}
# A timeout that only guards against hangs.
readonly seconds_max=600
readonly start_seconds_max=120
readonly token=openapi-test
scratch=$(mktemp -d)
readonly scratch
children=()
killed=0

# Endpoints that never finish or would disrupt the test. /tail and /messages have their own checks below; cluster tests
# cover draining and removing nodes.
readonly left_out=(
    --exclude-path /api/v1/tail --exclude-operation-id drain_node
    --exclude-operation-id put_cluster_node --exclude-operation-id delete_cluster_node
    # It could let /ready fail for minutes.
    --exclude-operation-id start_rebalance
    # Their events never end either, or only after minutes.
    --exclude-operation-id follow_stream --exclude-operation-id watch_messages --exclude-operation-id trace
    # It waits for seconds, and no device replies.
    --exclude-operation-id request
    # A generated filter could switch off the log, which this script searches for panics.
    --exclude-operation-id set_log --exclude-operation-id set_node_log
    # Required logins would disconnect the clients of this script.
    --exclude-operation-id change_account_policy --exclude-operation-id import_accounts
    # No generated file has the checksums of a backup.
    --exclude-operation-id import_backup
    # The node would connect to the servers of generated URLs.
    --exclude-operation-id create_connector --exclude-operation-id replace_connector
    --exclude-operation-id change_connector --exclude-operation-id try_connector
)

say() { printf '\n== %s (%d s)\n' "$*" "$SECONDS"; }
fail() {
    printf 'FAILED  %s\n' "$*" >&2
    exit 1
}

# --- the cluster ----------------------------------------------------------------------------------

# The first of three consecutive free TCP ports, below the ephemeral port range. The search starts at an offset derived
# from the process id, so that concurrent runs choose different ports.
free_ports() { # <port>
    local port=$(($1 + $$ % 300 * 3))
    while ss -Hatn "sport >= :$port and sport <= :$((port + 2))" | grep -q .; do port=$((port + 3)); done
    echo "$port"
}

api() { # <method> <path> [curl option]...
    local method=$1 path=$2
    shift 2
    curl -sS -m 15 -X "$method" -H "Authorization: Bearer $token" "$@" "http://127.0.0.1:$http_port$path"
}

# The first child process runs the nodes. The test kills one node at the end.
nodes_run() {
    kill -0 "${children[0]}" 2>/dev/null || fail 'the nodes have ended'
    if [ "$(grep -c '^dev .* ended' "$scratch/nodes.log")" -gt "$killed" ]; then fail 'a node has ended'; fi
}

await() { # <what> <seconds> <command>...
    local what=$1 deadline=$((SECONDS + $2))
    shift 2
    until "$@" >/dev/null 2>&1; do
        nodes_run
        if [ "$SECONDS" -ge "$deadline" ]; then fail "$what: not in time"; fi
        sleep 0.2
    done
}

ready() { curl -sf -m 5 "http://127.0.0.1:$1/ready"; }

start_cluster() {
    say 'three nodes'
    mqtt_port=$(free_ports 22000)
    http_port=$(free_ports 24000)
    rpc_port=$(free_ports 26000)
    # RAFTMQ_BIN is unset because the broker reads every RAFTMQ_ variable as a setting. Rate limits are off because
    # requests come at full speed, some with a wrong token, and 429 (Too Many Requests) would test nothing.
    env -u RAFTMQ_BIN "$1" dev --nodes 3 --data-dir "$scratch/nodes" --mqtt-port "$mqtt_port" --http-port "$http_port" \
        --rpc-port "$rpc_port" --set "http.bearer_token=$token" --set http.max_wrong_tokens_per_minute=0 \
        --set http.max_requests_per_second_per_address=0 >"$scratch/nodes.log" 2>&1 &
    children+=($!)
    local port
    for port in "$http_port" $((http_port + 1)) $((http_port + 2)); do
        await "node at port $port ready" "$start_seconds_max" ready "$port"
    done
}

subscriber() { # <node> <client id> <option>...
    local port=$((mqtt_port + $1 - 1)) id=$2
    shift 2
    mosquitto_sub -p "$port" -i "$id" "$@" >>"$scratch/$id.log" 2>&1 &
    children+=($!)
}

publish() { # <node> <option>...
    local port=$((mqtt_port + $1 - 1))
    shift
    timeout 20 mosquitto_pub -p "$port" "$@"
}

sessions() { [ "$(api GET /api/v1/subscriptions | jq length)" = 5 ]; }

populate() {
    say 'clients, subscriptions, an offline session, retained messages, a stream, a connector'
    subscriber 1 sensor-1 -V 5 -q 1 -t 'sensors/#' -t '$share/workers/jobs/+' \
        --will-topic sensors/1/state --will-payload gone
    subscriber 2 sensor-2 -V 311 -q 2 -t 'sensors/+/temperature' -u ada
    subscriber 3 sensor-3 -V 5 -q 0 -t '$share/workers/jobs/+'
    timeout 20 mosquitto_sub -p "$mqtt_port" -i keeper -c -q 1 -t 'kept/#' -E
    await 'five subscriptions' 60 sessions
    publish 1 -r -q 1 -t sensors/1/temperature -m 21.5
    publish 2 -r -q 1 -t sensors/1/name -m cellar -V 5 -D publish message-expiry-interval 3600 \
        -D publish user-property unit none
    publish 3 -q 1 -t kept/1 -m waiting
    # The document has this name as its example.
    await 'a stream' 60 api POST /api/v1/streams -f -d '{"name": "sensor-1", "topics": ["history/#"]}'
    api PUT /api/v1/streams/sensor-1/readers -f -o /dev/null -d '{"kind": "group", "name": "workers", "from": "earliest"}'
    # Its target is the node's own API, which refuses it for lack of a token.
    api POST '/api/v1/connectors?test=false' -f -o /dev/null \
        -d '{"name": "sensor-1", "topics": ["history/#"], "url": "http://127.0.0.1:'"$http_port"'/api/v1/none"}'
    publish 2 -q 1 -t history/1 -m first -V 5 -D publish user-property unit none
}

# --- checks ---------------------------------------------------------------------------------------

document_is_valid() {
    say 'the document'
    api GET /api/v1/openapi.json >"$scratch/openapi.json"
    "$environment/bin/openapi-spec-validator" --schema 3.1 "$scratch/openapi.json"
}

# Checks the headers of the /tail stream, and that it reports a new client with the documented fields.
tail_tells() {
    say '/tail'
    curl -sSN -m 60 -D "$scratch/tail.headers" -H "Authorization: Bearer $token" \
        "http://127.0.0.1:$http_port/api/v1/tail?event=connected" >"$scratch/tail" 2>/dev/null &
    local reader=$!
    children+=("$reader")
    await 'all nodes listened to' 30 awk '/^event: listening/ {n++} END {exit n < 3}' "$scratch/tail"
    publish 2 -i visitor -t visit -m hello
    await 'the visitor told' 30 grep -q '"clientid":"visitor"' "$scratch/tail"
    kill "$reader"
    grep -qi '^content-type: text/event-stream' "$scratch/tail.headers" || fail '/tail: content type'
    grep '^data: ' "$scratch/tail" | cut -c 7- >"$scratch/tail.json"
    "$environment/bin/python" "$here/events.py" "$scratch/openapi.json" "$scratch/tail.json" /tail connected
}

# Checks that /messages reports a message of another node with the documented fields.
messages_tell() {
    say '/messages'
    curl -sSN -m 60 -H "Authorization: Bearer $token" \
        "http://127.0.0.1:$http_port/api/v1/messages?topic=watched" >"$scratch/messages" 2>/dev/null &
    local reader=$!
    children+=("$reader")
    await 'all nodes watched' 30 awk '/^event: listening/ {n++} END {exit n < 3}' "$scratch/messages"
    publish 2 -V 5 -t watched -m hello -D publish content-type text/plain
    await 'the message told' 30 grep -q '"payload":"hello"' "$scratch/messages"
    kill "$reader"
    grep '^data: ' "$scratch/messages" | cut -c 7- >"$scratch/messages.json"
    "$environment/bin/python" "$here/events.py" "$scratch/openapi.json" "$scratch/messages.json" /messages message
}

ask_everything() { # <node> <examples> <phases>
    say "requests made up from the document, seed $seed, to node $1"
    local options=(
        --url "http://127.0.0.1:$((http_port + $1 - 1))" -H "Authorization: Bearer $token"
        --seed "$seed" --generation-database none --max-examples "$2"
        --phases "$3" --checks all --continue-on-failure
        --request-timeout 30 --workers 1 --warnings off --no-color
        --report "json,ndjson" --report-dir "$scratch/report-$1"
    )
    (cd "$scratch" && timeout "$seconds_max" "$environment/bin/schemathesis" \
        --config-file "$here/schemathesis.toml" run "${options[@]}" "${left_out[@]}" "$scratch/openapi.json")
}

is_declared_down() { api GET /api/v1/routes -o /dev/null -D - | grep -qi "^x-unreachable-nodes: $1"; }
serves() { api GET /api/v1/cluster/consistency -f && api GET /api/v1/health/check -f; }

generated_client_works() {
    say 'a generated client'
    # The hooks only format the code.
    printf 'post_hooks: []\n' >"$scratch/generator.yaml"
    "$environment/bin/openapi-python-client" generate --path "$scratch/openapi.json" --config "$scratch/generator.yaml" \
        --meta none --fail-on-warning --output-path "$scratch/generated"
    await 'node 3 declared down' 60 is_declared_down 3
    await 'two nodes serve' 60 serves
    PYTHONPATH=$scratch "$environment/bin/python" "$here/test_generated_client.py" "http://127.0.0.1:$http_port" "$token"
}

# The table that `dev` prints has the process id of each node in its last column.
kill_node() { # <node>
    say "node $1 is killed"
    kill -9 "$(awk -v node="$1" '$1 == node && $2 ~ "/dashboard/$" { print $NF }' "$scratch/nodes.log")"
    killed=$((killed + 1))
}

nodes_are_well() { # <node>...
    say 'afterwards'
    local node
    nodes_run
    for node; do
        ready $((http_port + node - 1)) >/dev/null || fail "node $node is not ready any more"
    done
    if grep -E 'panicked|HTTP request failed' "$scratch/nodes.log"; then fail 'a node had an internal error'; fi
}

# --- main -----------------------------------------------------------------------------------------

finish() {
    local status=$?
    trap - EXIT INT TERM
    set +e
    [ "${#children[@]}" = 0 ] || kill "${children[@]}" 2>/dev/null
    wait 2>/dev/null
    if [ "$status" != 0 ]; then tail -n 30 "$scratch/nodes.log"; fi
    if [ -n "${KEEP:-}" ]; then printf 'left: %s\n' "$scratch"; else rm -rf "$scratch"; fi
    printf '\nopenapi: %s, seed %s (%d s)\n' "$([ "$status" = 0 ] && echo 'no findings' || echo "FAILED ($status)")" "$seed" "$SECONDS"
    exit "$status"
}

main() {
    trap finish EXIT
    trap 'exit 130' INT TERM
    local binary
    say 'tools'
    environment=$(python_environment "$here")
    binary=$(program)
    start_cluster "$binary"
    populate
    document_is_valid
    tail_tells
    messages_tell
    ask_everything 1 "$examples" examples,coverage,fuzzing
    nodes_are_well 1 2 3
    timeout 20 mosquitto_sub -p $((mqtt_port + 2)) -i generated -c -q 1 -t 'generated/#' -E
    kill_node 3
    generated_client_works
    ask_everything 2 2 examples,fuzzing
    nodes_are_well 1 2
}

main
