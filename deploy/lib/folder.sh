# shellcheck shell=bash
# Part of cluster.sh: the files and the lock of the cluster's folder.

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
