#!/usr/bin/env bash
# Linters beside clippy:
#
#   scripts/lint/run.sh javascript    eslint, and the types of files that begin with // @ts-check
#   scripts/lint/run.sh python        ruff, and the types of all files but tests
#   scripts/lint/run.sh shell         shellcheck
#   scripts/lint/run.sh timed         Rust tests with an upper bound on time are in a module `long`, or pass it to `bound` in a module `timed`
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
readonly here
cd "$here/../.."
. cluster-tests/prepare.sh

# Prints the source files with this extension.
sources() { # <extension>
    find . \( -name target -o -name node_modules -o -name '.?*' \) -prune -o -type f -name "*.$1" -print
}

javascript() {
    need eslint node tsc
    local files
    mapfile -t files < <(sources js)
    node "$(linter_script eslint)" --max-warnings 0 --config "$here/eslint.config.mjs" "${files[@]}"
    # Without --checkJs, only files with @ts-check are checked.
    node "$(linter_script tsc)" --noEmit --allowJs --target es2022 --module es2022 --lib esnext,dom,dom.iterable "${files[@]}"
}

python() {
    need python3-venv
    local environment files
    environment=$(python_environment "$here")
    "$environment/bin/ruff" check --no-cache .
    mapfile -t files < <(sources py | grep -v '/test_')
    "$environment/bin/mypy" --strict --allow-untyped-decorators --ignore-missing-imports --cache-dir target/mypy "${files[@]}"
}

shell() {
    need shellcheck
    local files
    mapfile -t files < <(
        sources sh
        grep -lE '^#!.*\<(ba)?sh$' scripts/* scripts/testing/* .ci/* 2>/dev/null
    )
    shellcheck --severity=warning "${files[@]}"
}

# Finds the usual forms of a bound. The module is a folder, or comes last in its file. Loops and deadlines that only
# guard against hangs are no bounds.
timed() {
    local files
    mapfile -t files < <(sources rs | grep -E '/tests(/|\.rs)' | grep -v /long/)
    awk 'function fault(text) {print FILENAME ":" FNR ": " text; found = 1}
         FNR == 1 {is_timed = FILENAME ~ /\/timed[\/.]/; is_long = 0}
         /^mod timed \{/ {is_timed = 1}
         /^ *mod long \{/ {is_long = 1}
         is_long || /while |DEADLINE|^ *use / {next}
         /[^_a-z]bound\(/ {if (!is_timed) fault("a test that calls `bound` belongs in `mod timed`"); next}
         /FAILOVER[,)]|elapsed\(\) <|< Duration::/ {fault("pass this upper bound on time to `bound`, or move the test to `mod long`")}
         END {exit found}' "${files[@]}"
}

case "${1:-}" in
    javascript | python | shell | timed) "$1" ;;
    *) sed -n '2,7s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2; exit 2 ;;
esac
