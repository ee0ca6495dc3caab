# Fails unless an EBS volume is on this host and unused, so that it is not detached while mounted.
# Unlike findmnt, an exclusive open also notices a lazy unmount, and another namespace's mount.
# Arguments: ROOT (empty, but for tests), SERIAL, SECONDS to wait for its last user to end.
set -eu
root=$1; serial=$2; left=$3
while file=$(grep -lsE "^$serial *\$" "$root"/sys/block/nvme*/device/serial); [ -n "$file" ]; do
  disk=${file%/device/serial}; device=/dev/${disk##*/}
  if error=$(python3 -I -S -c 'import os, sys; os.open(sys.argv[1], os.O_EXCL)' "$device" 2>&1); then
    exit 0
  fi
  left=$((left - 1))
  if [ "$left" -lt 0 ]; then
    echo "$device ($serial) is still in use (${error##*] }), so it was not detached and the broker" \
      "stays stopped: find its users with lsblk $device and grep -lw $device /proc/*/mounts," \
      "stop them, then run again" >&2
    exit 1
  fi
  sleep 1
done
echo "the host has no NVMe disk with the serial $serial, so the volume may be in use elsewhere" \
  "and was not detached: check that ebs_instance is this host's instance, then run again" >&2
exit 1
