# shellcheck shell=bash
# Shows that a long command still runs.

progress_seconds=30
# The descriptor for these lines. A caller that hides the command's output names another one.
progress_descriptor=2

# Prints a line at each interval, until its input ends.
print_progress() { # <name>
    local started=$SECONDS
    while read -r -t "$progress_seconds" || [ "$?" -gt 128 ]; do
        printf '... %s: running for %d s\n' "$1" "$((SECONDS - started))" >&"$progress_descriptor"
    done
}

# Only this shell holds the pipe to the printer. So the printer also ends when the shell is killed.
with_progress() { # <name> <command>...
    local printer status=0
    exec {printer}> >(print_progress "$1")
    "${@:2}" {printer}>&- || status=$?
    exec {printer}>&-
    return "$status"
}
