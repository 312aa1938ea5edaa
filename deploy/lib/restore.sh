# shellcheck shell=bash disable=SC2154,SC2034 # cluster.sh shares its variables with this file.
# Part of cluster.sh: restore. The old data waits in a hidden folder of each volume until the import has succeeded.

# The folder has this name while it is complete, and the suffix .part while files move in or out.
readonly old_folder=.before-restore
# The logs and reserves of a node, beside the content of a backup.
readonly node_kib=$((256 * 1024))
# A smaller backup fits into memory, so it does not need the tenth of the disk that backlogs leave free.
readonly small_backup_kib=$((32 * 1024))

# Whether an unfinished restore has begun to set the old data aside.
can_undo_restore() { grep -qs -- --undo .unfinished-restore; }

# Writes the accounts, bans and audit log of the old cluster to $scratch/accounts.
save_accounts() { # <node with data>...
    local node
    if can_undo_restore; then
        for node; do
            if export_accounts_of "$node" "$data_dir/$old_folder"; then return; fi
        done
    fi
    if node=$(any_node 2>/dev/null) && ctl_on "$node" export --only-accounts - </dev/null >"$scratch/accounts" 2>"$scratch/errors"; then return; fi
    for node; do
        if export_accounts_of "$node" "$data_dir"; then return; fi
    done
    rm -f "$scratch/accounts"
    return 1
}

export_accounts_of() { # <node> <folder>
    in_new_container "$1" export --data-dir "$2" --only-accounts - >"$scratch/accounts" 2>"$scratch/errors"
}

show_undone() { # <file> <node with data>...
    if save_accounts "${@:2}" && cat "$scratch/accounts" "$1" | compare_accounts 2>"$scratch/errors"; then return; fi
    say "warning: the accounts of the old cluster cannot be read. So the restore can undo changes of accounts and bans without naming them, and the audit log may be lost." >&2
    grep '^raftmq:' "$scratch/errors" >&2 || true
}

compare_accounts() {
    in_image 'present=$(mktemp); head -c "$1" >"$present"; raftmq check-backup --replacing "$present" -' "$(($(wc -c <"$scratch/accounts")))"
}

need_space_for_both() { # <file> <node with data>...
    local node total_kib free_kib needed_kib copies=1 backup_kib=$(($(wc -c <"$1") / 1024))
    if is_one_machine; then copies=${#nodes[@]} && set -- "$1" "$2"; fi
    for node in "${@:2}"; do
        read -r total_kib free_kib <<<"$(shell_beside "$node" 'df -Pk "$1"' "$data_dir" 2>/dev/null | awk 'NR == 2 { print $2, $4 }')"
        [ -n "$free_kib" ] || fail "the free space of node $node is unknown. Nothing has changed"
        # A message takes somewhat more space in a node than in a backup.
        needed_kib=$((copies * (backup_kib * 5 / 4 + node_kib)))
        if [ "$backup_kib" -gt "$small_backup_kib" ]; then needed_kib=$((needed_kib + total_kib / 10)); fi
        [ "$free_kib" -ge "$needed_kib" ] ||
            fail "the old and the restored data do not both fit: node $node has $((free_kib / 1024)) MiB free, and needs $((needed_kib / 1024)) MiB. Nothing has changed.
Free some space. Or delete the old data before the import, which cannot be undone: ./cluster.sh restore '$1' --delete-first"
    done
}

# The operator may have given up an earlier restore. Its folder must not pass for that of this one.
rename_earlier_data() { # <node>
    quietly shell_beside "$1" 'cd "$1"
        for folder in "$2" "$2.part"; do [ ! -d "$folder" ] || mv "$folder" "$folder-$(date +%Y%m%dT%H%M%S)"; done' "$data_dir" "$old_folder"
}

# This step and the next can be interrupted, and repeated.
set_old_data_aside() { # <node>
    quietly shell_beside "$1" 'cd "$1"
        if [ -d "$2" ]; then '"$data_files"' -exec rm -rf {} +; exit; fi
        mkdir -p "$2.part"; '"$data_files"' -exec mv -t "$2.part" {} +; sync .; mv "$2.part" "$2"; sync .' "$data_dir" "$old_folder"
}

bring_old_data_back() { # <node>
    quietly shell_beside "$1" 'cd "$1"
        if [ -d "$2" ]; then '"$data_files"' -exec rm -rf {} +; mv "$2" "$2.part"; sync .; fi
        if [ -d "$2.part" ]; then find "$2.part" -mindepth 1 -maxdepth 1 -exec mv -t . {} +; rmdir "$2.part"; sync .; fi' "$data_dir" "$old_folder"
}

delete_old_data() { quietly in_node "$1" rm -rf "$data_dir/$old_folder"; }

open_nodes() {
    local node
    for node in "${nodes[@]}"; do RAFTMQ_MQTT_CLOSED='' start_node "$node"; done
    remains restore
}

import_backup() { # <file> <yes, if the old data is set aside> [node with data]...
    local node report note="The nodes stay closed to clients. Run: ./cluster.sh restore '$1'"
    if [ -n "$2" ]; then
        if ! can_undo_restore; then for node in "${@:3}"; do rename_earlier_data "$node"; done; fi
        remains restore "$note"$'\n'"Or return to the old data: ./cluster.sh restore --undo"
        for node in "${nodes[@]}"; do stop_node "$node"; done
        for node in "${nodes[@]}"; do set_old_data_aside "$node"; done
    else
        remains restore "$note"
        for node in "${@:3}"; do delete_data "$node"; done
    fi
    for node in "${nodes[@]}"; do RAFTMQ_MQTT_CLOSED=true start_node "$node"; done
    await_nodes
    if [ -e "$scratch/accounts" ] && ! report=$(ctl_on "$node" import --only-audit - <"$scratch/accounts" 2>&1); then
        say "warning: the audit log is not kept: $report" >&2
    fi
    # A rollback restores with 0.6.0, which needs the option.
    report=$(in_node "$node" env BACKUP_IS_CHECKED=yes raftmq ctl import --restart-expiry - <"$1" 2>&1) || fail "$report"
    say "$report"
    open_nodes
    remains roll-out
    await_service
    if [ -n "$2" ]; then for node in "${nodes[@]}"; do delete_old_data "$node"; done; fi
}

return_to_old_data() {
    local node
    for node in "${nodes[@]}"; do stop_node "$node"; done
    for node in "${nodes[@]}"; do bring_old_data_back "$node"; done
    open_nodes
    say "The nodes have their old data again."
    await_service
}

undo_restore() {
    lock
    need_all_machines
    can_undo_restore || fail "no unfinished restore has kept the old data"
    find_image
    uninterrupted return_to_old_data
}

restore() { # <file> [--yes] [--delete-first], or --undo
    local word node file='' used='' volumes='' keeps=yes when='once the import has succeeded'
    for word; do
        case "$word" in
            --yes) is_confirmed=--yes ;;
            --delete-first) keeps='' ;;
            --undo) [ "$#" = 1 ] || misused; undo_restore; return ;;
            -*) misused ;;
            *) [ -z "$file" ] || misused; file=$(absolute "$word") ;;
        esac
    done
    [ -n "$file" ] || misused
    lock
    need_all_machines
    check_backup "$file" || fail "$file cannot be restored. Nothing has changed"
    for node in "${nodes[@]}"; do
        copy_image "$node"
        if [ -n "$(container "$node" "$(service_of "$node")" --all)" ]; then
            volumes+=" $(volume_of "$node")"
            used+=" $node"
        elif has_volume "$node"; then
            fail "node $node has a volume but no container, so its data may be another folder's. If it is yours: ./cluster.sh compose up --no-start"
        fi
    done
    # The old data may be damaged, so the check gets a folder without any.
    for node in $used; do would_start "$node" --data-dir "$data_dir/.no-data"; done
    # The data of an unfinished restore is not worth keeping.
    if [ -z "$used" ] || { [ -e .unfinished-restore ] && ! can_undo_restore; }; then keeps=''; fi
    # shellcheck disable=SC2086 # Each node is a word.
    if [ -n "$used" ]; then
        # A repeat frees the space of the earlier attempt.
        if [ -z "$keeps" ]; then when='before the import'; elif ! can_undo_restore; then need_space_for_both "$file" $used; fi
        show_undone "$file" $used
        confirm "Delete all data of the cluster $project, in the volumes$volumes, $when?"
    fi
    # shellcheck disable=SC2086 # Each node is a word.
    uninterrupted import_backup "$file" "$keeps" $used
}
