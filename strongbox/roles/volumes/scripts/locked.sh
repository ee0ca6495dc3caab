#!/bin/sh
# locked check UNIT: fails if the unit needs a locked volume that only an operator can unlock.
# locked watch: keeps a notice for the console and for logins, until no volume is locked.
# Written by strongbox: a change made here is undone.
set -eu
notice=/run/strongbox-locked/notice

# Prints the mount point of each LUKS volume that is not mounted.
list_locked() {
    [ -r /etc/strongbox/volumes ] || return 0
    while read -r kind mount _; do
        [ "$kind" != luks ] || mountpoint -q "$mount" || echo "$mount"
    done </etc/strongbox/volumes
}

opens_at_boot() { # MOUNT
    grep -qs "^/dev/mapper/[^ ]* $1 " /etc/fstab
}

check() { # UNIT
    needed=" $(systemctl show -P RequiresMountsFor "$1.service") "
    for mount in $(list_locked); do
        case $needed in *" $mount "*) ;; *) continue ;; esac
        # The journal shows a line of priority 0 on every terminal.
        if ! opens_at_boot "$mount"; then
            echo "<0>$1 cannot start, as $mount is locked. @FIX@"
            exit 1
        fi
        # Without the notice, the host is still booting.
        [ ! -e "$notice" ] || echo "<0>$1 waits for $mount, which is locked. @FIX@"
    done
}

watch() {
    [ -n "$(list_locked)" ] || return 0
    echo "This host's encrypted volumes are locked, so its services cannot start. @FIX@" >"$notice"
    cat "$notice"
    agetty --reload || :
    while [ -n "$(list_locked)" ]; do sleep 2; done
    rm -f "$notice"
    agetty --reload || :
}

case $1 in
    check) check "$2" ;;
    watch) watch ;;
esac
