# Records the request for a new EBS volume so that it survives a power failure, or removes the record.
# Arguments: ROOT (empty, but for tests), NAME of the volume, RECORD (empty to remove it).
set -eu
folder=$1/etc/strongbox/ebs-requested; name=$2; record=$3
(umask 022; mkdir -p "${folder%/*}")
umask 077
mkdir -p "$folder"
if [ -n "$record" ]; then
  echo "$record" >"$folder/.new"
  sync -d "$folder/.new"
  mv -fT "$folder/.new" "$folder/$name"
else
  rm -f "$folder/$name"
fi
sync -f "$folder"
