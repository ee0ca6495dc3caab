# Names the new EBS volume wherever the host names the old one: in the start guard's list, and in what
# mounts it at boot, if that is by the disk's serial. Run again, it finds nothing to change.
# Arguments: ROOT (empty, but for tests), MOUNT POINT, NEW SERIAL, OLD SERIAL.
set -eu
root=$1; target=$2; serial=$3; old=$4
# The old serial comes from an EC2 tag, and becomes part of a sed program.
case ${old#vol} in
  "$old" | "" | *[!0123456789abcdef]*)
    echo "$target: the volume's tag strongbox:copy-of is no volume ID: look for CreateTags in" \
      "CloudTrail, correct the tag, then run again" >&2
    exit 1 ;;
esac
link=nvme-Amazon_Elastic_Block_Store_
id() { echo "vol-${1#vol}"; }
for file in "$root/etc/strongbox/volumes" "$root/etc/fstab" "$root"/etc/systemd/system/*.mount; do
  [ -f "$file" ] && grep -qE "$link$old|^ebs $target $(id "$old")\$" "$file" || continue
  cp -p "$file" "$file.strongbox-new"  # for its owner and mode
  sed "s|$link$old|$link$serial|g; s|^ebs $target $(id "$old")\$|ebs $target $(id "$serial")|" \
    "$file" >"$file.strongbox-new"
  sync -d "$file.strongbox-new"
  mv -fT "$file.strongbox-new" "$file"
done
rm -f "$root/etc/strongbox/ebs-unmounted.$old"
systemctl daemon-reload
