# shellcheck shell=bash
# Runs the steps of scripts/test. A step belongs to a lane, and the steps of a lane run in their order.

scratch=$(mktemp -d)
readonly scratch
trap 'rm -rf "$scratch"' EXIT

lanes=()
names=()
commands=()
needs=()

step() { # <lane> <name> <command> <tool that it needs>...
    lanes+=("$1")
    names+=("$2")
    commands+=("$3")
    needs+=("${*:4}")
}

# Prints the CPU time of a shell's ended commands, with all processes that they have waited for. Lanes that run side by side
# have a shell each, so they do not count each other. Containers and orphans, such as the shared clusters, are missing.
cpu_seconds() { # <process id>
    # After the name in parentheses, the fields 14 and 15 are cutime and cstime of proc(5).
    awk -v ticks="$(getconf CLK_TCK)" '{sub(/.*\) /, ""); printf "%.0f", ($14 + $15) / ticks}' "/proc/$1/stat" || printf 0
}

run_step() { # <name> <command> <tool>...
    local name=$1 shell=$BASHPID started=$SECONDS result=passed cpu_before cpu_used lacking command tool reasons=
    read -r -a command <<<"$2"
    mapfile -t lacking < <(missing "${@:3}")
    if [ "${#lacking[@]}" != 0 ]; then
        for tool in "${lacking[@]}"; do reasons+=", $(why_missing "$tool")"; done
        record_step "$name" 0 0 "left out: ${reasons#, }"
        return
    fi
    printf '\n==> %s\n' "$name"
    cpu_before=$(cpu_seconds "$shell")
    with_progress "$name" "${command[@]}" || result="FAILED ($?)"
    cpu_used=$(($(cpu_seconds "$shell") - cpu_before))
    printf '==> %s: %s, %d s, %d s CPU\n' "$name" "$result" "$((SECONDS - started))" "$cpu_used"
    record_step "$name" "$((SECONDS - started))" "$cpu_used" "$result"
}

run_lane() { # <lane>
    local index
    for index in "${!names[@]}"; do
        # shellcheck disable=SC2086 # Names of tools are words.
        if [ "${lanes[index]}" = "$1" ]; then run_step "${names[index]}" "${commands[index]}" ${needs[index]}; fi
    done
}

# The output of the second lane shows at once, and that of the first follows at the end, except its progress.
# The background yields the processor.
# The pipe carries nothing: unlike a job in the background, both of its sides get Ctrl-C.
run_side_by_side() { # <lane> <lane>
    {
        if [ "$1" = background ]; then renice -n 19 -p "$BASHPID" >/dev/null 2>&1 || true; fi
        # shellcheck disable=SC2034 # progress.sh reads it.
        progress_descriptor=3
        run_lane "$1"
    } 3>&2 </dev/null >"$scratch/$1.log" 2>&1 | {
        exec </dev/null
        run_lane "$2"
    }
    cat "$scratch/$1.log"
}
