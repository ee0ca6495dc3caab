#!/bin/sh
# guard DIR...: exits with 0 only if each directory is on a declared, encrypted volume at its declared
# mount point, and has no other mount below it. Encrypted means dm-crypt with AES-256-XTS and the
# pinned volume key, or an EBS volume that was verified as encrypted.
# Written by strongbox: a change made here is undone.
set -eu
# A child that SIGTERM ends would give 143, which a Java service's unit counts as success.
trap '[ $? = 0 ] || exit 1' EXIT
LC_ALL=C
PATH=$PATH:/usr/sbin:/sbin
declared=/etc/strongbox/volumes
verified=/etc/strongbox/ebs-verified
pins=/etc/strongbox/luks

refuse() { printf '%s\n' "strongbox guard: $1" >&2; exit 1; }

# Whether everything below a block device is dm-crypt.
encrypted() { # SYS
    case $(cat "$1/dm/uuid" 2>/dev/null || :) in CRYPT-*) return 0 ;; esac
    [ -d "$1/slaves" ] || return 1
    below=0
    for slave in "$1/slaves"/*; do
        [ -e "$slave" ] || return 1
        ( encrypted "$slave" ) || return 1
        below=1
    done
    [ "$below" = 1 ]
}

# A unit's device policy also binds its ExecStartPre=+ commands, so these may need their own scope.
with_devices() { # COMMAND...
    "$@" 2>/dev/null || systemd-run --quiet --collect --scope "$@" 2>/dev/null
}

table() { # MAJOR:MINOR
    with_devices dmsetup table -j "${1%:*}" -m "${1#*:}"
}

# O_DIRECT needs an aligned buffer, which POSIX does not promise of dd.
read_block='import mmap, os, sys; block = mmap.mmap(-1, 4096); os.preadv(os.open(sys.argv[1], os.O_DIRECT), [block], int(sys.argv[2]) * 512); print(block[32:48].hex())'

# Prints bytes 32 to 47 from a sector on, in hexadecimal, as the disk has them now.
sample() { # MAJOR:MINOR SECTOR
    node=$(sed -n 's/^DEVNAME=//p' "/sys/dev/block/$1/uevent")
    with_devices python3 -I -S -c "$read_block" "/dev/$node" "$2"
}

# Prints the sample of a mapping's first block as it is stored below dm-crypt.
ciphertext() { # MAJOR:MINOR
    table "$1" | sed -n 1p | while read -r _ _ target first second _ disk offset _; do
        case $target:$second in
            crypt:*) sample "$disk" "$offset" ;;
            linear:0) ciphertext "$first" ;;
        esac
    done
}

# Refuses unless the mapping has the key check value of a volume key that its pin lists.
authenticate() { # MAJOR:MINOR MAPPING
    uuid=$(awk -v m="$2" '$1 == "checked" && $2 == m { print $3 }' "$declared")
    # Verification also runs this script on hosts of earlier releases.
    [ -n "$uuid" ] || return 0
    pair=$(sample "$1" 0)$(ciphertext "$1") || :
    [ "${#pair}" = 64 ] || refuse "$dir: the first block of /dev/mapper/$2 cannot be read with python3: see dmesg"
    measured=$(printf %s "$pair" | sha256sum)
    problem="cannot be authenticated, as $pins has no check value of its volume key: run \`strongbox run unlock\`"
    [ -r "$pins/$uuid.check" ] || refuse "$dir: /dev/mapper/$2 $problem"
    while read -r value key; do
        [ -n "$key" ] && grep -qsF "volume_key\": \"$key\"" "$pins/$uuid.json" || continue
        [ "$value" != "${measured%% *}" ] || return 0
        problem="is open with another volume key than the pinned one: see 'Replace a substituted disk' in strongbox help volume-keys"
    done <"$pins/$uuid.check"
    refuse "$dir: /dev/mapper/$2 $problem"
}

# Whether all that a device maps is encrypted with AES-256-XTS. During a re-encryption, the volume
# maps linearly to a device that has the crypt targets.
strong() { # MAJOR:MINOR
    targets=$(table "$1") && [ -n "$targets" ] || return 1
    printf '%s\n' "$targets" | while read -r _ _ target first key _; do
        case $target:$first in
            # The table has either a kernel keyring reference with the key's length, or a masked key.
            crypt:aes-xts-plain64) case $key in :64:*) ;; *) [ "${#key}" = 128 ] || exit 1 ;; esac ;;
            linear:*) strong "$first" || exit 1 ;;
            *) exit 1 ;;
        esac
    done
}

serial() { # SYS
    for f in "$1/serial" "$1/device/serial" "$1/../serial" "$1/../device/serial"; do
        [ ! -r "$f" ] || { tr -d ' \n' <"$f"; return; }
    done
}

opened() { # MAPPING
    for d in /sys/class/block/dm-*; do
        [ ! -r "$d/dm/name" ] || [ "$(cat "$d/dm/name")" != "$1" ] || return 0
    done
    return 1
}

[ $# -gt 0 ] || refuse "no folder was given: pass the folders to check as arguments"
[ -r "$declared" ] || refuse "$declared does not exist: run \`strongbox run site\`"
checked=
for dir; do
    [ -d "$dir" ] && here=$(readlink -f -- "$dir") || here=$dir
    # The declared mount point above the folder, the longest when there are several.
    wanted=
    while read -r kind mount id; do
        case $kind in luks | ebs) ;; *) continue ;; esac
        case $here/ in "$mount"/*)
            [ "${#mount}" -lt "${#wanted}" ] || { wanted=$mount; how=$kind; what=$id; } ;;
        esac
    done <"$declared"
    [ -n "$wanted" ] || refuse "$dir is not on a declared volume: it would be unencrypted; check volumes_layout"
    mounted=$(awk -v p="$wanted" '$5 == p { print $3 }' /proc/self/mountinfo | tail -n 1)
    if [ -z "$mounted" ]; then
        [ "$how" = luks ] || refuse "$dir: the EBS volume $what is not mounted on $wanted: run \`strongbox run site\`"
        ! opened "$what" ||
            refuse "$dir: /dev/mapper/$what is open but not mounted on $wanted: run \`strongbox run unlock\`"
        refuse "$dir would be unencrypted: $what is closed; run \`strongbox run unlock\`"
    fi
    [ -d "$here" ] || refuse "$dir does not exist: run \`strongbox run site\`"
    # The file system that the folder is really in: nothing may be mounted over it.
    number=$(stat -c %d -- "$here" 2>/dev/null) || refuse "$dir cannot be inspected: stat failed; see dmesg"
    # As major(3) and minor(3). Before coreutils 9, stat has no format for them.
    number=$((number >> 8 & 0xfff)):$((number & 0xff | number >> 12 & 0xfff00))
    [ "$number" = "$mounted" ] || refuse "$dir is on another file system ($number) than $wanted: see findmnt -T $dir, and unmount that"
    # A mount below the directory would also redirect writes to another file system.
    below=$(awk -v p="$here/" 'index($5, p) == 1 { print $5; exit }' /proc/self/mountinfo)
    [ -z "$below" ] || refuse "$dir has another file system mounted below it, on $below: unmount that"
    sys=/sys/dev/block/$mounted
    [ -d "$sys" ] || refuse "$dir: no block device was found for $wanted: see findmnt $wanted"
    sys=$(readlink -f -- "$sys")
    case $how in
        luks)
            encrypted "$sys" || refuse "$dir: the device behind $wanted is not dm-crypt: unmount it, and run \`strongbox run unlock\`"
            [ "$(cat "$sys/dm/name" 2>/dev/null)" = "$what" ] ||
                refuse "$dir: a device other than /dev/mapper/$what is mounted on $wanted: unmount it, and run \`strongbox run unlock\`"
            [ "$mounted" = "$checked" ] || strong "$mounted" ||
                refuse "$dir: /dev/mapper/$what does not encrypt with AES-256-XTS: see dmsetup table $what"
            [ "$mounted" = "$checked" ] || authenticate "$mounted" "$what"
            checked=$mounted ;;
        ebs)
            encrypted "$sys" && strong "$mounted" && continue
            [ "$(serial "$sys")" = "$(printf %s "$what" | tr -d -)" ] ||
                refuse "$dir: the disk behind $wanted is not the EBS volume $what: check ebs_volume in volumes_layout"
            [ "$(stat -c %U "$verified" 2>/dev/null)" = root ] && grep -qs "^$what " "$verified" ||
                refuse "$dir: the EBS volume $what is not verified as encrypted: run \`strongbox run ebs\`" ;;
    esac
done
