# shellcheck shell=bash
# The test scripts source this file for their set-up, so that each can also run alone.

source_tree=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
readonly source_tree
# shellcheck source=scripts/tools.sh
. "$source_tree/scripts/tools.sh"

# Ends the script when tools of scripts/tools.sh are missing.
need() { # <tool>...
    local tool lacking
    mapfile -t lacking < <(missing "$@")
    if [ "${#lacking[@]}" = 0 ]; then return; fi
    for tool in "${lacking[@]}"; do printf '%s\n' "$(why_missing "$tool")" >&2; done
    printf 'scripts/test --install installs what the tests need.\n' >&2
    exit 2
}

# Prints the folder of a Python environment with what <folder>/requirements.txt names. It is made once for each list
# and each interpreter, which is PYTHON (python3). PyPI may have a bad minute.
python_environment() { # <folder>
    local wanted=$1/requirements.txt environment attempt recipe
    environment=$source_tree/target/$(basename "$1")-environment
    recipe=$("${PYTHON:-python3}" -c 'import sys; print(sys.base_prefix, sys.version)' && cat "$wanted") || return 2
    if [ "$recipe" != "$(cat "$environment/recipe" 2>/dev/null)" ]; then
        rm -rf "$environment"
        "${PYTHON:-python3}" -m venv "$environment" >&2 || return 2
        for attempt in 1 2 3 4 failed; do
            if [ "$attempt" = failed ]; then return 1; fi
            if "$environment/bin/pip" install --quiet --disable-pip-version-check --retries 8 --timeout 60 \
                -r "$wanted" >&2; then break; fi
            printf 'attempt %d to install from PyPI failed\n' "$attempt" >&2
            sleep $((attempt * 5))
        done
        printf '%s\n' "$recipe" >"$environment/recipe"
    fi
    printf '%s' "$environment"
}

# Prints where the program is: RAFTMQ_BIN, or the one of this source tree, built with the profile of scripts/test.
program() {
    if [ -z "${RAFTMQ_BIN:-}" ]; then
        (cd "$source_tree" && scripts/testing/cargo build --locked --profile ci --workspace --bins --tests) >&2 || return 1
    fi
    realpath "${RAFTMQ_BIN:-${CARGO_TARGET_DIR:-$source_tree/target}/ci/raftmq}"
}
