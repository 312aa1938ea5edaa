# shellcheck shell=bash disable=SC2154 # cluster.sh sets the variables.
# Part of cluster.sh: hands the settings of .env to the nodes, and tells what a roll-out changes.

readonly settings_file=.env.settings
# A node refuses an unknown variable with the prefix RAFTMQ_, and .env may hold such variables for the operator's scripts.
# So a node gets only the names of its groups of settings, without those that this file lists as unknown to its image.
readonly unknown_file=.env.unknown
# With a node's number: the settings of raftmq.toml with which cluster.sh has last started that node.
readonly record_prefix=.env.started-
readonly setting_pattern='^(RAFTMQ_(NODE|MQTT|HTTP|RPC|CLUSTER|LOG|PLUGINS|LISTENER)|RMQTT)_'
readonly hold=RAFTMQ_CLUSTER_MAX_PROTOCOL_VERSION

compose_text() { cat ./*compose*.y*ml 2>/dev/null | grep -v '^ *#' || true; }

# Prints the lines of .env whose names match. Those of raftmq ctl stay out, and so does each variable that a compose
# file uses as ${NAME}, because that file decides where it goes.
lines_of_env() { # <pattern> [further names that stay out]
    local used
    used=$(compose_text | grep -oE '\$\{?[A-Za-z0-9_]+' | tr -d '${' | tr '\n' ' ') || true
    entries matching "$1" "$used ${2:-} RAFTMQ_IMAGE RAFTMQ_URL RAFTMQ_TOKEN RAFTMQ_CA"
}

names_in_env() { lines_of_env "$1" | sed -nE 's/^([A-Za-z0-9_-]+)=.*/\1/p'; } # <pattern>
unknown_names() { tail -n +2 "$unknown_file" 2>/dev/null | cut -d ' ' -f 1 | tr '\n' ' ' || true; }

# The first line of $unknown_file. The list below it holds while this line stays the same.
question_to_image() { say "# ${RAFTMQ_IMAGE:-$(variable RAFTMQ_IMAGE)} $(names_in_env "$setting_pattern" | tr '\n' ' ')"; }

# Prints each name that the image refuses, and the setting that it suggests instead. The image gets no value of .env.
ask_image_for_unknown() { # <name>...
    local answer name upper
    # shellcheck disable=SC2046 # Each name is a word.
    answer=$(in_image 'env "$@" raftmq config 2>&1 >/dev/null || true' $(printf '%s=1\n' "$@" | tr '[:lower:]' '[:upper:]') </dev/null) || return
    for name; do
        upper=$(tr '[:lower:]' '[:upper:]' <<<"$name")
        sed -nE "s/^(.* )?$upper: (unknown (variable|key)|a listener's variable)/$name /p" <<<"$answer" |
            sed -E 's/ .*did you mean ("[^"]*").*/=\1/; s/ .*//; s/=/ /'
    done
}

# Needs $image in this machine's Docker.
sort_out_settings() {
    local names unknown=''
    [ -e .env ] && [ -w . ] || return 0
    names=$(names_in_env "$setting_pattern")
    [ -n "$names" ] || [ -e "$unknown_file" ] || return 0
    # shellcheck disable=SC2086 # Each name is a word.
    [ -z "$names" ] || unknown=$(ask_image_for_unknown $names) || fail "$image cannot say which variables of .env are settings"
    (umask 022 && say "$(question_to_image)${unknown:+$'\n'}$unknown" >"$unknown_file.$$") && mv "$unknown_file.$$" "$unknown_file" &&
        collect_settings || fail "the settings of .env cannot be copied to $settings_file"
}

# Starts a container only after a change of the names or of the image. A missing image is asked when a task fetches it.
follow_names_in_env() {
    [ -e "$settings_file" ] && [ -w . ] && [ -e .env ] || return 0
    [ "$(sed -n 1p "$unknown_file" 2>/dev/null)" != "$(question_to_image)" ] || return 0
    # A failure must not block a command such as `logs`.
    (name_image && has_image && sort_out_settings) || true
}

# .env names the file, so that plain `docker compose` keeps the settings, too.
collect_settings() {
    local text
    [ -e .env ] || return 0
    text=$(lines_of_env "$setting_pattern" "$(unknown_names)")
    [ -n "$text$(variable NODE_SETTINGS)" ] || return 0
    text="# cluster.sh writes this file from .env."$'\n'$text
    if [ "$(cat "$settings_file" 2>/dev/null)" != "${text%$'\n'}" ]; then
        cp -p .env "$settings_file.$$" && chmod o= "$settings_file.$$" && say "$text" >"$settings_file.$$" &&
            mv "$settings_file.$$" "$settings_file" || return
    fi
    [ -n "$(variable NODE_SETTINGS)" ] || store NODE_SETTINGS "$settings_file"
}

# Names each line of .env that looks like a setting and has no effect. `environment` in a compose file has priority.
warn_of_idle_settings() {
    local name text meant
    [ -e .env ] || return 0
    warn_of_unreadable_lines
    text=$(compose_text)
    for name in $(names_in_env '^(RAFTMQ|RMQTT)_'); do
        if ! grep -qiE "$setting_pattern" <<<"$name" || [[ " $(unknown_names)" == *" $name "* ]]; then
            meant=$(sed -n "s/^$name //p" "$unknown_file" 2>/dev/null) || true
            say "warning: $name in .env is no setting, so the nodes DO NOT GET IT.${meant:+ Did you mean $meant?}"
        elif [[ $text != *NODE_SETTINGS* ]]; then
            say "warning: $name in .env has no effect, because docker-compose.yml lacks the line: env_file: \$NODE_SETTINGS"
        elif grep -qE "(^|[^A-Za-z0-9_])$name\"? *(: *[^ ]|=)" <<<"$text"; then
            say "warning: $name in .env has no effect where a compose file sets it, too."
        fi
    done >&2
    if is_one_machine; then return; fi
    lines_of_env '^((MQTTS?|WEBSOCKET|HTTP)_PORT|PORT_[0-9]+)$' |
        sed 's/=.*/ in .env has no effect on several machines, where each port follows its addr in raftmq.toml./; s/^/warning: /' >&2
}

# Records the variables and the settings that a new container of the node would have.
preview() { # <node>
    shell_beside "$1" 'printenv; echo "--- settings"; raftmq config --id "$1"' "$1" >"$scratch/preview-$1" 2>"$scratch/errors" ||
        fail "$(cat "$scratch/errors")"$'\n'"The settings of node $1 cannot be read. No node was touched."
}

new_settings() { sed '1,/^--- settings$/d' "$scratch/preview-$1"; }

old_variables() { # <node>
    local id
    id=$(container "$1" "$(service_of "$1")" --all)
    [ -n "$id" ] && on "$1" docker inspect -f '{{range .Config.Env}}{{println .}}{{end}}' "$id" </dev/null
}

# Reads the output of `raftmq config`.
setting() { # <table> <name>
    awk -v table="[$1]" -v name="$2" '/^\[/ {is_inside = $1 == table} is_inside && $1 == name {sub(/^[^=]*= /, ""); sub(/  #.*/, ""); print}' | tr -d '"'
}

# Compares the variables of two containers. Plugins may have secrets under any name.
changed_variables() { # <file with the old ones> <file with the new ones>
    awk '
        function shown(values, name) { return name in values ? values[name] : "not set" }
        /^--- settings$/ { exit }
        toupper($0) ~ /^(RAFTMQ|RMQTT)_[^=]*=./ && !/^RAFTMQ_PLATFORM=/ {
            name = $0; sub(/=.*/, "", name); names[name]
            if (FILENAME == ARGV[1]) old[name] = substr($0, length(name) + 2); else new[name] = substr($0, length(name) + 2)
        }
        END {
            for (name in names) {
                if (shown(old, name) == shown(new, name)) continue
                if (toupper(name) !~ /TOKEN|PASSWORD|SECRET|^RMQTT_/) print name ": " shown(old, name) " -> " shown(new, name)
                else print name ": " (name in new ? "a new value" : "no longer set")
            }
        }' "$1" "$2"
}

# Prints each setting that a file gives, from the output of `raftmq config`, which hides secrets.
settings_of_files() {
    awk '/^\[/ { table = substr($1, 2, length($1) - 2) } /  # .*\.toml/ { sub(/  # .*/, ""); sub(/ = /, "="); print table "." $0 }' | tr -d '"'
}

# On one machine, the file has changed in the running containers, too. So only this record has its former settings.
record_settings() { # <node>
    [ ! -s "$scratch/preview-$1" ] || (umask 077 && new_settings "$1" | settings_of_files >"$record_prefix$1")
}

changed_settings() { # <node with a preview>
    [ -r "$record_prefix$1" ] || return 0
    new_settings "$1" | settings_of_files | awk -v record="$record_prefix$1" '
        { name = $0; sub(/=.*/, "", name); names[name] }
        FILENAME == record { old[name] = substr($0, length(name) + 2); next }
        { new[name] = substr($0, length(name) + 2) }
        END {
            for (name in names) {
                from = name in old ? old[name] : "not set"
                to = name in new ? new[name] : "not set"
                if (from != to) print name ": " from " -> " to
            }
        }' "$record_prefix$1" -
}

show_changes() { # <node with a preview>...
    local node
    warn_of_idle_settings
    for node; do
        if old_variables "$node" >"$scratch/old"; then changed_variables "$scratch/old" "$scratch/preview-$node"; fi
        changed_settings "$node"
    done | sort -u | sed 's/^/Changes /'
}

variable_of() { in_node "$1" printenv "$2" </dev/null 2>/dev/null || true; } # <node> <name>

# Fails if the node has a token or requires authentication by a variable that a new container would lack.
# `raftmq check` finds that by the record in the node's volume, but a new volume has no record.
check_variables() { # <node>
    local settings advice="and would start without it. Write it into $PWD/.env. No node was touched."
    settings=$(in_new_container "$1" config --id "$1" 2>/dev/null) || fail "the settings of node $1 cannot be read. No node was touched."
    if [ "$(variable_of "$1" RAFTMQ_MQTT_REQUIRE_LOGIN)" = true ]; then
        grep -q '^require_login = .*#' <<<"$settings" || fail "node $1 runs with RAFTMQ_MQTT_REQUIRE_LOGIN, $advice"
    fi
    if [ -n "$(variable_of "$1" RAFTMQ_HTTP_BEARER_TOKEN)" ]; then
        grep -qE '^(bearer_token = .*#|allow_without_token = true)' <<<"$settings" || fail "node $1 runs with RAFTMQ_HTTP_BEARER_TOKEN, $advice"
    fi
}

# Prints each value of a field, from the JSON of raftmq ctl.
values_of() { tr -d ' "' | tr ',{}' '\n' | sed -n "s/^$1://p"; }

# Says whether the nodes' release can come back after the roll-out. Fails if the roll-out ends that possibility.
keeps_way_back() { # <node that runs>
    local cluster old new protocol limit
    if [ -n "$is_full_stop" ] && needs_full_stop "$1"; then
        say "The upgrade CANNOT BE UNDONE, except by restoring a backup."
        return 1
    fi
    cluster=$(ctl_on "$1" cluster --json </dev/null 2>/dev/null) || true
    old=$(values_of version <<<"$cluster" | sort -V | sed -n 1p)
    protocol=$(values_of protocol_version <<<"$cluster" | sort -n | sed -n 1p)
    new=$(in_image 'raftmq --version' </dev/null | cut -d ' ' -f 2)
    limit=$(new_settings "$1" | setting cluster max_protocol_version)
    [ -n "$old" ] && [ -n "$protocol" ] && [ -n "$limit" ] || return 0
    if ! printf '%s\n' "$new" "$old" | sort -V -C; then
        if [ "$limit" -le "$protocol" ]; then
            say "The upgrade from $old to $new can be undone while the protocol is held at $limit: ./cluster.sh rollout --image FORMER_IMAGE"
            return
        fi
        say "The upgrade from $old to $new CANNOT BE UNDONE once the last node has restarted, except by restoring a backup."
        say "To keep the way back, first run: echo $hold=$protocol >> .env"
        return 1
    fi
    if [ "$limit" -gt "$protocol" ] && [ "$(variable_of "$1" "$hold")" = "$protocol" ]; then
        say "The protocol is no longer held at $protocol, so the upgrade to $new CANNOT BE UNDONE once the last node has restarted."
        say "To keep the way back, first run: echo $hold=$protocol >> .env"
        return 1
    fi
}
