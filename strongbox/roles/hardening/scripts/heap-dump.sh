# heap-dump.sh UNIT ROOT FILE MINUTES JAVA INSTALL REMOVE COPY: writes the Java heap of a running service
# to FILE, whose folder is in ROOT and is removed after so many minutes. INSTALL and REMOVE are commands
# for a debugger, which is removed with the dump if the host had none. COPY is the text of sparse_core.py.
set -eu
umask 077
unit=$1 root=$2 file=$3 minutes=$4 java=$5 install=$6 remove=$7 copy=${8:-}
folder=${file%/*}
remover=/etc/systemd/system/strongbox-heap-dump
die() { printf '%s\n' "$(uname -n): $1" >&2; exit 1; }
# give_up STATUS MESSAGE
give_up() {
    last_output=$(tail -n 1 "$folder/log" 2>/dev/null) || :
    rm -rf "$folder"
    [ "$1" != 124 ] || die "copying the memory of $unit took more than $minutes minutes: raise hardening_heap_dump_minutes"
    die "$2${last_output:+ (last output: $last_output)}"
}

# A host has one timer, which must not forget the dump of another service.
for other in "${root%/*}"/*/"${folder##*/}"; do
    [ "$other" = "$folder" ] || [ ! -e "$other" ] ||
        die "there is a heap dump in $other: wait until it expires, or delete that folder, then run again"
done

"$java" -Xmx32m -XX:-UsePerfData -XX:-UseBASE64Intrinsics --list-modules | grep -q '^jdk\.hotspot\.agent@' ||
    die "$java lacks the module jdk.hotspot.agent, which writes the dump: set common_java to a full JDK, and run \`strongbox run site\`"

# The deletion is scheduled first. The timer runs every minute, so a reboot or a locked volume only
# delays it.
debugger=
# A failed attempt may have installed the debugger, and scheduled its removal.
if ! command -v gcore >/dev/null || grep -qsF "$remove" $remover.service; then
    # This fails while the package manager is locked, and is retried a minute later.
    debugger="$remove || exit; "
fi
until=$(($(date +%s) + 60 * minutes))
# An erasure removes the volume's entry and disables the service: the folder then never returns.
is_erased="! grep -qsF ${root%/*} /etc/fstab && ! systemctl is-enabled --quiet $unit"
cat >$remover.service <<END
[Unit]
Description=Delete the heap dump in $folder once it has expired
[Service]
Type=oneshot
ExecStart=/bin/sh -c '{ test -d $root || { $is_erased; }; } && test \$\$(date +%%s) -ge $until || exit 0; \\
  rm -rf $folder; ${debugger}systemctl disable --now --quiet strongbox-heap-dump.timer; \\
  rm -f $remover.service $remover.timer; systemctl daemon-reload'
END
cat >$remover.timer <<END
[Unit]
Description=Check for an expired heap dump
[Timer]
OnCalendar=minutely
AccuracySec=1s
[Install]
WantedBy=timers.target
END
chmod 644 $remover.service $remover.timer
systemctl daemon-reload
systemctl enable --now --quiet strongbox-heap-dump.timer

[ -z "$debugger" ] || (eval "$install") >/dev/null ||
    die "a debugger cannot be installed: install gdb, then run again"
mkdir "$folder"
pid=$(systemctl show -P MainPID "$unit")
# The service is paused only while its memory is copied; the heap is extracted from the copy. gdb pauses
# it and saves its threads. gdb would also read every page that was never used, so COPY adds the memory.
echo 0 >"/proc/$pid/coredump_filter" || :
# When gdb ends, for whatever reason, the service resumes.
add_memory="shell python3 -I -c \"\$COPY\" $pid $folder/threads $folder/core"
export SHELL=/bin/sh COPY="$copy"
timeout -k 10 "${minutes}m" gdb --nx --batch --pid "$pid" \
    --init-eval-command "set auto-load off" --init-eval-command "set auto-solib-add off" \
    --eval-command="gcore $folder/threads" --eval-command="$add_memory" \
    </dev/null >/dev/null 2>"$folder/log" && [ -s "$folder/core" ] ||
    give_up $? "the memory of $unit cannot be read: check that it is running, and the free space in $root"
# expire_in MINUTES
expire_in() {
    sed -i "s/ -ge [0-9]* / -ge $(($(date +%s) + 60 * $1)) /" $remover.service
    systemctl daemon-reload
}
# Not under nice, where it would starve beside a busy service.
"$java" -m jdk.hotspot.agent/sun.jvm.hotspot.SALauncher jmap --binaryheap \
    --dumpfile "$file.new" --exe "$(readlink -f "/proc/$pid/exe")" --core "$folder/core" \
    >"$folder/log" 2>&1 &
extraction=$! began=$(date +%s) size=0
await="while test -e /proc/$extraction; do sleep 1; done"
# It may take any time while the file grows.
while expire_in $((minutes + 1)); ! timeout "${minutes}m" sh -c "$await"; do
    before=$size
    size=$(stat -c %s "$file.new" 2>/dev/null) || size=0
    [ "$size" -le "$before" ] || continue
    kill -KILL $extraction || :
    stalled="wrote nothing in the last $minutes of $((($(date +%s) - began) / 60)) minutes"
    give_up 1 "the dump of $unit $stalled: raise hardening_heap_dump_minutes"
done
wait $extraction && [ -s "$file.new" ] || give_up $? "no heap found in the core of $unit"
expire_in "$minutes"
rm -f "$folder/core" "$folder/threads" "$folder/log"
mv "$file.new" "$file" || die "the dump expired before it was complete: raise hardening_heap_dump_minutes"
