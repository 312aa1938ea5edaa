# shellcheck shell=bash disable=SC2154 # steps.sh sets scratch.
# Collects the results of steps and tests, and prints the end of scripts/test.

readonly slowest_count=30

# A result is "passed", or begins with "FAILED" or "left out".
record_step() { # <name> <seconds> <seconds of CPU time> <result>
    printf '%s\t%s\t%s\t%s\n' "$2" "$1" "$4" "$3" >>"$scratch/steps"
}

# A test that lacks a prerequisite prints "LEFT OUT: reason" and returns. nextest takes that for a pass.
record_tests() { # <JUnit report of nextest>
    awk 'function attribute(name) {
             match($0, " " name "=\"[^\"]*")
             return substr($0, RSTART + length(name) + 3, RLENGTH - length(name) - 3)
         }
         function finish() { if (test != "") printf "%s\t%s\t%s\n", seconds, test, result }
         /<testcase / {
             finish()
             test = attribute("classname") " " attribute("name"); seconds = attribute("time"); result = "passed"
         }
         /<(failure|error)[ >\/]/ { result = "FAILED" }
         /<skipped/ { test = "" }
         result == "passed" && match($0, /LEFT OUT: [^<]*/) { result = "left out: " substr($0, RSTART + 10, RLENGTH - 10) }
         END { finish() }' "$1" >>"$scratch/tests"
}

# Only the records of steps have a fourth field, the CPU time.
print_times() { # <title>, with the records as input
    awk -F '\t' -v title="$1" '
        NR == 1 {printf "\n%s:\n", title}
        NF == 4 {cpu = sprintf("%6d s CPU  ", $4); total += $4}
        {printf "%7.0f s  %s%s%s\n", $1, cpu, $2, $3 == "passed" ? "" : ": " $3}
        END {if (cpu != "") printf "%17d s CPU  all steps\n", total}'
}

# Counts the records whose result begins with the text.
count() { # <text> <file>...
    awk -F '\t' -v text="$1" 'index($3, text) == 1 {n++} END {print n + 0}' "${@:2}"
}

# Fails if a step has failed.
report() { # <yes, if it also fails when something was left out>
    local steps=$scratch/steps tests=$scratch/tests verdict='every step that ran has passed' status=0
    touch "$steps" "$tests"
    sort -rn "$tests" | sed -n "1,${slowest_count}p" | print_times 'the slowest tests'
    awk -F '\t' '$3 == "FAILED"' "$tests" | print_times 'failed tests'
    print_times 'steps' <"$steps"
    awk -F '\t' '$3 ~ /^left out/ {n[$3]++} END {for (reason in n) printf "%9d  tests %s\n", n[reason], reason}' "$tests" | sort -k 3
    if [ "$(count FAILED "$steps")" != 0 ]; then
        verdict="FAILED: $(awk -F '\t' '$3 ~ /^FAILED/ {printf "%s%s", n++ ? ", " : "", $2}' "$steps")" status=1
    elif [ "$1" = yes ] && [ "$(count 'left out' "$steps" "$tests")" != 0 ]; then
        verdict='FAILED: with --strict, no step or test may be left out' status=1
    fi
    printf '\n%s (%d s)\n' "$verdict" "$SECONDS"
    printf 'tests: %d passed, %d failed, %d skipped\n' "$(count passed "$tests")" "$(count FAILED "$tests")" "$(count 'left out' "$tests")"
    return "$status"
}
