# shellcheck shell=bash
# Part of cluster.sh: the variables, files and lock of the cluster's folder.

# Prints a value of .env as Compose reads it, or else of the shell.
variable() { # <name> [default]
    local value=''
    if [ -e .env ]; then value=$(tr -d '\r' <.env | sed -nE $'1s/^\xef\xbb\xbf//; '"s/^ *(export +)?$1 *= *//p" | tail -n 1); fi
    case "$value" in
        \"* | \'*) value=$(cut -d "${value:0:1}" -f 2 <<<"$value") ;;
        *) value=$(sed -E 's/ +(#.*)?$//' <<<"$value") ;;
    esac
    say "${value:-${!1:-${2:-}}}"
}

# Compose prefers the shell's variables to .env. Here the file wins, so that every terminal has the same result.
prefer_file() {
    local name text
    [ -e .env ] || return 0
    text=$(cat .env) || fail "this user cannot read $PWD/.env"
    for name in $(compgen -e); do
        if [[ $'\n'${text#$'\xef\xbb\xbf'} =~ $'\n'\ *(export\ +)?$name\ *= ]]; then unset "$name"; fi
    done
}

store() { # <variable> <value>
    local others=''
    if [ -e .env ]; then others=$(sed -E "/^(export +)?$1 *=/d" .env) && cp -p .env .env.new && chmod o= .env.new; fi
    (umask 077 && printf '%s%s=%s\n' "${others:+$others$'\n'}" "$1" "$2" >.env.new)
    mv .env.new .env
    unset "$1"
}

# Keeps a value of .env, or else of the shell.
store_default() { # <variable> <value>
    [ -z "${!1:-$2}" ] || [ -n "$(unset "$1" && variable "$1")" ] || store "$1" "'${!1:-$2}'"
}

# The containers have other user ids, and must read their files after any umask. The folder `site` keeps other users out.
# Elsewhere, a file that the operator has given to another group keeps its mode.
mend_modes() {
    local haproxy
    haproxy=$(variable HAPROXY_CONFIG .)
    # Even a chmod that changes nothing makes the nodes load a certificate again.
    chmod o= site && find site/config \( -type f ! -perm -444 -o -type d ! -perm -555 \) -exec chmod a+rX {} + || true
    find config config/raftmq.toml "$haproxy" "$haproxy/haproxy.cfg" alerts.yml monitoring/http*.yml \
        -prune -group "$(id -g)" -exec chmod a+rX {} + || true
} 2>/dev/null

# Two commands that each take one node away would stop the cluster. The lock ends with its process. macOS has no flock.
lock() {
    exec 9<.
    if command -v flock >/dev/null; then flock -n 9; else perl -MFcntl=:flock -e 'exit !flock(STDIN, LOCK_EX | LOCK_NB)' <&9; fi ||
        fail "another cluster.sh is changing the cluster"
    mend_modes
}

# Every command prints this note until its task is done, also after a lost terminal or a reboot.
remains() { # <task> [note]
    rm -f ".unfinished-$1"
    if [ -n "${2:-}" ]; then (umask 022 && say "The $1 is unfinished. $2" >".unfinished-$1"); fi
}

# The command gets its own process group, which neither Ctrl-C nor a lost terminal reaches. The script then ends after it.
uninterrupted() { # <command>...
    local step is_interrupted=''
    trap 'is_interrupted=yes; say "Finishing the present step. To stop it halfway: kill -- -$!" >&2' HUP INT TERM
    set -m
    (trap '' HUP PIPE && trap 'exit 130' TERM && set +m; "$@") </dev/null &
    step=$!
    set +m
    while kill -0 "$step" 2>/dev/null; do wait "$step" || true; done
    trap 'exit 130' HUP INT TERM
    wait "$step"
    [ -z "$is_interrupted" ] || exit 130
}
