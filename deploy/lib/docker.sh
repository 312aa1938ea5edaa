# shellcheck shell=bash disable=SC2034 # cluster.sh reads the variables.
# Part of cluster.sh: reaches the containers, on one machine or on several. A machine has the number of its first node.

readonly label=label=com.docker.compose
# Files travel by tar, and so belong to this user with any kind of Docker. Only the changed ones come back.
readonly unpack='tar -xf - && find . -exec touch -d @0 {} +'
readonly pack='find . -type f -newermt @1 -print0 | tar --null -cf - -T -'
# The tar of macOS would add a file for each extended attribute.
export COPYFILE_DISABLE=1

nodes=()
hosts=()   # by node: its name for the other nodes
dockers=() # by node: the context or address of its Docker. Empty if all nodes are on this machine
machines='' # those that answer
silent=''  # the others
foreign='' # another folder that has containers of this project

is_one_machine() { [ "${#dockers[@]}" = 0 ]; }
service_of() { if is_one_machine; then say "raftmq$1"; else say raftmq; fi; }
need_all_machines() { [ -z "$silent" ] || fail "this task needs all machines. No answer from the Docker of node$silent"; }

on() { # <node> <program> [argument]...
    [[ "$silent " != *" $1 "* ]] || return 1
    case "${dockers[$1]:-}" in
        '') "${@:2}" ;;
        *://*) env -u DOCKER_CONTEXT DOCKER_HOST="${dockers[$1]}" CLUSTER_NODE="$1" "${@:2}" ;;
        *) env -u DOCKER_HOST DOCKER_CONTEXT="${dockers[$1]}" CLUSTER_NODE="$1" "${@:2}" ;;
    esac
}

compose_on() { on "$1" "${tool[@]}" "${@:2}"; }

find_compose() { if docker compose version >/dev/null 2>&1; then tool=(docker compose); else tool=(docker-compose); fi; }

discover() {
    local host node=0 services
    project=$(variable COMPOSE_PROJECT_NAME)
    for host in $(variable NODE_HOSTS); do
        [ "${tool[0]}" = docker ] || fail "several machines need Compose 2, as the command 'docker compose'"
        nodes+=("$((++node))")
        hosts[node]=$host
        dockers[node]=$(variable "NODE${node}_DOCKER" "ssh://$host")
        inspect_machine "$node"
    done
    is_one_machine || return 0
    quietly docker version || fail "Docker does not answer"
    services=$(compose_on 1 config --services)
    for node in $(sed -n 's/^raftmq\([0-9][0-9]*\)$/\1/p' <<<"$services" | sort -n); do
        nodes+=("$node")
        hosts[node]=raftmq$node
    done
    find_project
    inspect_machine "${nodes[0]}"
}

# With the name of the project, docker finds a container much faster than Compose does.
find_project() {
    local first
    first=$(compose_on 1 ps -a -q | sed -n 1p)
    project=$(variable COMPOSE_PROJECT_NAME "${PWD##*/}" | tr '[:upper:]' '[:lower:]' | tr -cd 'a-z0-9_-')
    if [ -n "$first" ]; then project=$(docker inspect -f '{{index .Config.Labels "com.docker.compose.project"}}' "$first"); fi
}

inspect_machine() { # <node>
    local folders folder former
    if ! folders=$(on "$1" docker ps -a -f "$label.project=$project" --format '{{.Label "com.docker.compose.project.working_dir"}}' </dev/null); then
        say "warning: the Docker of node $1 does not answer. NODE$1_DOCKER in .env names it" >&2
        silent+=" $1"
        return
    fi
    machines+=" $1"
    former=$(variable OTHER_FOLDERS)
    while IFS= read -r folder; do
        [ "${folder:-.}" -ef . ] || [[ ":$former:" == *":$folder:"* ]] || foreign=$folder
    done <<<"$folders"
}

need_own_containers() {
    [ -z "$foreign" ] || fail "the containers of the project $project belong to another folder, $foreign. Nothing has changed.
For a second cluster, write another COMPOSE_PROJECT_NAME and other ports into $PWD/.env.
If this folder is to operate that very cluster, add the path to OTHER_FOLDERS there, with colons between several."
}

container() { # <node> <service> [option of docker ps]
    on "$1" docker ps -q "${3:---filter=status=running}" -f "$label.project=$project" -f "$label.service=$2" -f "$label.oneoff=False" </dev/null
}

inside() { # <node> <service> <command>...
    local id
    id=$(container "$1" "$2")
    if [ -z "$id" ]; then say "$2 does not run" >&2; return 1; fi
    on "$1" docker exec "-i${terminal:-}" ${workdir:+-w "$workdir"} -e RAFTMQ_TOKEN "$id" "${@:3}"
}

# Only the volume is writable. The node's own token comes first, because the nodes differ while a new one is rolled out.
in_node() { # <node> <command>...
    inside "$1" "$(service_of "$1")" sh -c \
        'export TMPDIR="${TMPDIR:-/var/lib/raftmq}" RAFTMQ_TOKEN="${RAFTMQ_HTTP_BEARER_TOKEN:-${RAFTMQ_TOKEN:-}}"; exec "$@"' sh "${@:2}"
}

is_running() { [ -n "$(container "$1" "$(service_of "$1")")" ]; }
compose_node() { quietly compose_on "$@" "$(service_of "$1")"; }

# Runs raftmq with the folder's present image and settings, beside the node.
in_new_container() { # <node> <argument>...
    copy_files "$1" staged && CONFIG_VOLUME=staged compose_on "$1" run --rm --no-deps -T "$(service_of "$1")" "${@:2}" </dev/null
}

shell_beside() { # <node> <script> [argument]...
    copy_files "$1" staged && CONFIG_VOLUME=staged compose_on "$1" run --rm --no-deps -T --entrypoint sh "$(service_of "$1")" -ec "$2" sh "${@:3}" </dev/null
}

volume_of() { # <node>
    on "$1" docker inspect -f '{{range .Mounts}}{{if eq .Destination "/var/lib/raftmq"}}{{.Name}}{{end}}{{end}}' \
        "$(container "$1" "$(service_of "$1")" --all)" | grep . || fail "the data of node $1 is not in a volume of Docker"
}

has_volume() { [ -n "$(on "$1" docker volume ls -q -f "$label.project=$project" -f "$label.volume=$(service_of "$1")")" ]; }

# --- images and files -----------------------------------------------------------------------------

# Sets $image to that of the nodes. Only Compose 2 tells that of an override.
name_image() {
    image=$(CLUSTER_NODE=1 "${tool[@]}" config --images "$(service_of "${nodes[0]}")" 2>/dev/null) && [[ $image =~ ^[^[:space:]]+$ ]] ||
        image=${RAFTMQ_IMAGE:-$(variable RAFTMQ_IMAGE raftmq:local)}
}

has_image() { docker image inspect "$image" >/dev/null 2>&1; }

# Sets $image, gets it into this machine's Docker, and gives the nodes the settings that it knows.
find_image() {
    name_image
    if has_image; then :; elif [ "$image" = raftmq:local ] && [ -e Dockerfile ]; then compose_on 1 build raftmq1; else docker pull "$image"; fi >&2
    sort_out_settings
}

# A machine of another architecture keeps or pulls its own.
copy_image() { # <node>
    local here there format='{{.Architecture}} {{.Created}} {{.RootFS.Layers}}'
    here=$(docker image inspect -f "$format" "$image")
    there=$(on "$1" docker image inspect -f "$format" "$image" 2>/dev/null) || true
    if is_one_machine || [ "$here" = "$there" ] || [ "${here%% *}" != "$(on "$1" docker version -f '{{.Server.Arch}}')" ]; then return; fi
    say "Node $1: copying $image."
    docker save "$image" | on "$1" docker load -q >/dev/null
}

# One machine mounts the folders themselves.
copy_files() { # <node> <volume>
    local archive=${scratch:?}/$2.tar output
    if is_one_machine; then return; fi
    case "$2" in
        config | staged) tar -chf "$archive" -C site/config . ;;
        haproxy) tar -chf "$archive" -C haproxy . ;;
        monitoring) tar -chf "$archive" alerts.yml -C site ca.crt -C ../monitoring . ;;
    esac || return
    output=$(compose_on "$1" run --rm -T files "$2" <"$archive" 2>&1) || { say "$output" >&2; return 1; }
}

reload_prometheus() { # <machine>
    copy_files "$1" monitoring
    if [ -n "$(container "$1" prometheus)" ]; then quietly compose_on "$1" --profile monitoring restart prometheus; fi
}

in_image() { docker run --rm -i --network none --log-driver none --entrypoint sh "$image" -ec "$1" sh "${@:2}"; }

# Runs a script in the image, on copies of the files that standard input lists, and takes over its changes.
edit_in_image() { # <script> [argument]...
    local status=0
    tar -chf "$scratch/given.tar" -T -
    in_image "cd \$(mktemp -d); $unpack; trap '$pack' EXIT; ($1) >&2" "${@:2}" <"$scratch/given.tar" >"$scratch/changed.tar" || status=$?
    tar -xpof "$scratch/changed.tar"
    # After sudo, the files still belong to the folder's owner.
    [ -O . ] || tar -tf "$scratch/changed.tar" | xargs chown --reference=. 2>/dev/null || true
    return "$status"
}

# Runs a command in a node, on copies of the files that its arguments name, and fetches the files that it writes.
with_files_of_caller() { # <node> <command>...
    local word folder parents=(.) status=0
    cd "${caller:?}" || return
    for word in "${@:2}"; do
        word=${word#--*=}
        case "$word" in
            /* | -* | '') continue ;;
            .. | ../* | */../*) fail "$word: name a file in the present folder, or below it" ;;
        esac
        if [ -f "$word" ] || [[ -d $word && " $* " == *" apply "* ]]; then say "./$word"; fi
        if [ -d "${word%/*}" ]; then parents+=("${word%/*}"); fi
    done >"$scratch/given"
    folder=$(tar -chf - -T "$scratch/given" | terminal='' in_node "$1" sh -ec "cd \$(mktemp -d); $unpack; mkdir -p \"\$@\"; pwd" sh "${parents[@]}")
    workdir=$folder in_node "$@" || status=$?
    terminal='' workdir=$folder in_node "$1" sh -c "$pack" </dev/null >"$scratch/changed.tar" && tar -xof "$scratch/changed.tar" ||
        fail "the command's files stay in $folder of node $1"
    terminal='' in_node "$1" rm -rf "$folder" </dev/null
    return "$status"
}
