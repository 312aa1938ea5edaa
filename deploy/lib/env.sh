# shellcheck shell=bash disable=SC2154 # cluster.sh sets the variables.
# Part of cluster.sh: reads and changes .env. Compose tells the values. Only `entries` splits the file, for what Compose
# does not tell: the names that the file has, and their lines.

# Prints .env in one of these forms:
#   names       the name of each variable
#   matching    NAME=TEXT for each name that matches the pattern in upper case, and is not among the words
#   without     the file without the variables among the words
#   unreadable  the number of each line that is neither a variable nor a comment
entries() { # <form> [pattern] [words]
    local separator='[=:]'
    [ -e .env ] || return 0
    # docker-compose 1.29 does not know NAME: VALUE.
    if [ "${tool[0]:-}" = docker-compose ] && [ -z "$compose_values" ]; then separator='='; fi
    sed $'1s/^\xef\xbb\xbf//; s/\r$//' .env | awk -v form="$1" -v pattern="${2:-}" -v words=" ${3:-} " -v separator="$separator" '
        function closes(text) { gsub(/\\./, "", text); return index(text, quote) }
        quote { if (is_shown) print; if (closes($0)) quote = ""; next }
        { line = $0; sub(/^[ \t]*(export[ \t]+)?/, "", line) }
        /\r./ && form == "unreadable" { print NR; next }
        !match(line, "^[A-Za-z0-9_.-]+[ \t]*" separator "[ \t]*") {
            if (form == "without") print
            # A bare name takes its value from the shell.
            if (form == "unreadable" && line !~ /^(#.*|[A-Za-z0-9_.-]*[ \t]*)$/) print NR
            next
        }
        {
            value = substr(line, RLENGTH + 1)
            name = line; sub(/[ \t=:].*/, "", name)
            is_listed = index(words, " " name " ")
            is_shown = !is_listed && (form == "without" || form == "matching" && toupper(name) ~ pattern)
            if (form == "names") print name
            if (is_shown) print (form == "without" ? $0 : name "=" value)
            if (value ~ /^["\047]/) { quote = substr(value, 1, 1); opened = NR; if (closes(substr(value, 2))) quote = "" }
        }
        END { if (quote && form == "unreadable") print opened }'
}

has_entry() { [[ $'\n'$(entries names)$'\n' == *$'\n'"$1"$'\n'* ]]; }

compose_values='' # NAME=VALUE lines, with quotes, escapes and ${OTHER} resolved. Empty if this Compose cannot tell them

ask_compose_for_values() {
    [ -e .env ] && [ -n "${tool[0]:-}" ] || return 0
    compose_values=$("${tool[@]}" --project-directory . -p any -f - config --environment 2>/dev/null <<<'services: {}') || compose_values=''
}

# Prints a value of .env, or else of the shell.
variable() { # <name> [default]
    local value=''
    # The question to Compose has a project name of its own.
    if [ -n "$compose_values" ] && [ "$1" != COMPOSE_PROJECT_NAME ] && has_entry "$1"; then
        value=$(sed -n "s/^$1=//p" <<<"$compose_values" | tail -n 1)
    else
        value=$(entries matching "^$1\$" | sed -n "s/^$1=//p" | tail -n 1)
        case "$value" in
            \"* | \'*) value=$(cut -d "${value:0:1}" -f 2 <<<"$value") ;;
            *) value=$(sed -E 's/[[:blank:]]+(#.*)?$//' <<<"$value") ;;
        esac
    fi
    say "${value:-${!1:-${2:-}}}"
}

# Compose prefers the shell's variables to .env. Here the file wins, so that every terminal has the same result.
read_env() {
    local name
    [ -e .env ] || return 0
    [ -r .env ] || fail "this user cannot read $PWD/.env"
    for name in $(entries names | grep -xE '[A-Za-z_][A-Za-z0-9_]*' || true); do
        if [[ $'\n'$(compgen -e)$'\n' == *$'\n'"$name"$'\n'* ]]; then unset "$name"; fi
    done
    ask_compose_for_values
}

# The text of a line may be a secret.
warn_of_unreadable_lines() {
    local number
    for number in $(entries unreadable); do
        say "warning: line $number of .env CANNOT BE READ. Write NAME=VALUE, close each quote, and end each line with LF or CRLF." >&2
    done
}

store() { # <variable> <value>
    local others=''
    if [ -e .env ]; then others=$(entries without '' "$1") && cp -p .env .env.new && chmod o= .env.new; fi
    (umask 077 && printf '%s%s=%s\n' "${others:+$others$'\n'}" "$1" "$2" >.env.new)
    mv .env.new .env
    unset "$1"
    [ -z "$compose_values" ] || ask_compose_for_values
}

# Keeps a value of .env, or else of the shell.
store_default() { # <variable> <value>
    [ -z "${!1:-$2}" ] || [ -n "$(unset "$1" && variable "$1")" ] || store "$1" "$(quoted "${!1:-$2}")"
}

# A token has no quotes, so that it can be copied from the file.
quoted() { if [[ $1 =~ ^[A-Za-z0-9_.:/-]+$ ]]; then say "$1"; else say "'$1'"; fi; }
