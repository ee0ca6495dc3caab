# Mounts the new EBS volume where the old one was.
# Arguments: ROOT (empty, but for tests), MOUNT POINT, SERIAL, FILE SYSTEM, UNITS that must be stopped,
# and optionally the OLD SERIAL, and the UUID by which deploys/site.py recognises the file system.
set -eu
root=$1; target=$2; serial=$3; type=$4; units=$5; old=${6-}; uuid=${7-}
fail() { echo "$target: $*; nothing was mounted: correct that on the host, then run again" >&2; exit 1; }
exec 9>>"$root/run/strongbox-ebs.lock"; flock 9
for unit in $units; do ! systemctl is-active --quiet "$unit" || fail "$unit is running"; done
name=
for disk in "$root"/sys/block/nvme*; do
  [ -e "$disk/device/serial" ] || continue
  [ "$(tr -d '[:space:]' <"$disk/device/serial")" != "$serial" ] || name=${disk##*/}
done
[ -n "$name" ] || fail "no NVMe disk has the serial $serial"
if source=$(findmnt -rno SOURCE --mountpoint "$target"); then
  # systemd may have done it, when the disk came.
  [ "$source" != "/dev/$name" ] || exit 0
  fail "$source is mounted there already"
fi
actual=$(blkid -p -o value -s TYPE "/dev/$name") || fail "/dev/$name has no file system"
[ "$actual" = "$type" ] || fail "/dev/$name has $actual, expected $type"
# A file system that strongbox did not create, as on an unencrypted volume, has another UUID.
if [ -n "$uuid" ] && grep -qsxF "$target" "$root/etc/strongbox/ebs-unmounted.$old" &&
  [ "$(blkid -p -o value -s UUID "/dev/$name")" != "$uuid" ]
then
  fstab=$root/etc/fstab
  if [ -f "$fstab" ]; then  # first, so that the host can boot at any moment
    cp -p "$fstab" "$fstab.strongbox-new"  # for its owner and mode
    awk -v target="$target" -v link="/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_$serial" \
      '$2 == target && $1 ~ /^(UUID=|\/dev\/disk\/by-uuid\/)/ { $1 = link } { print }' \
      "$fstab" >"$fstab.strongbox-new"
    sync -d "$fstab.strongbox-new"
    mv -fT "$fstab.strongbox-new" "$fstab"
    systemctl daemon-reload
  fi
  case $type in
    xfs) xfs_admin -U "$uuid" "/dev/$name" ;;
    # With a stored seed, no checksum has to be rewritten.
    *) if tune2fs -l "/dev/$name" | grep -qw metadata_csum; then
        tune2fs -O metadata_csum_seed "/dev/$name"
      fi && tune2fs -U "$uuid" "/dev/$name" ;;
  esac || fail "the UUID of the file system on /dev/$name could not be changed"
fi
# If systemd does it meanwhile, newer versions of mount would mount it a second time, over itself.
LIBMOUNT_FORCE_MOUNT2=always mount -t "$type" -o noatime,nodev,nosuid,noexec "/dev/$name" "$target"
