# Unmounts an EBS volume, so that its snapshot is complete and it can be detached.
# Arguments: ROOT (empty, but for tests), MOUNT POINT, SERIAL that the disk there must have, UNITS that must be stopped.
set -eu
root=$1; target=$2; serial=$3; units=$4
fail() { echo "$target: $*; nothing was unmounted: correct that on the host, then run again" >&2; exit 1; }
exec 9>>"$root/run/strongbox-ebs.lock"; flock 9
for unit in $units; do ! systemctl is-active --quiet "$unit" || fail "$unit is running"; done
source=$(findmnt -rno SOURCE --mountpoint "$target") || exit 0
name=${source#/dev/}
[ -e "$root/sys/block/$name/device/serial" ] || fail "$source is not an NVMe disk"
actual=$(tr -d '[:space:]' <"$root/sys/block/$name/device/serial")
[ "$actual" = "$serial" ] || fail "$source has the serial $actual, expected $serial"
# For mount.sh: unlike the volume's tags, this proves that its data is this host's.
echo "$target" >"$root/etc/strongbox/ebs-unmounted.$serial"
sync -f "$root/etc/strongbox"
# These use the volumes too, and start with the broker. Stopping it does not wait for them.
systemctl stop 'host-audit*' 'host-metrics*'
sync -f "$target"
umount "$target"
# Elsewhere too, such as a bind mount or a second mount by hand, writing must have ended.
if findmnt -rno TARGET --source "$source" >/dev/null || [ -n "$(ls "$root/sys/block/$name/holders")" ]
then
  echo "$source is still mounted or used elsewhere: see findmnt $source, then run again" >&2
  exit 1
fi
blockdev --flushbufs "$source"
