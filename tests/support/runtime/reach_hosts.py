"""The inventory data of a host, for several test files."""

HOST = {
    "common_cluster": "a",
    "common_hostname": "kafka1",
    "controller_id": 1,
    "kafka_archive": __file__,  # never unpacked, so any existing file will do
    "kafka_archive_sha512": "0" * 128,
    "volumes_layout": {"main": {"device": "/dev/disk/by-id/a", "min_gib": 1, "max_gib": 2}},
    "volumes_unlock": "boot",
    "custody_kind": "aws-kms",
    "custody_kms_key": "arn:aws:kms:eu-central-1:111122223333:key/0f0e0d0c-1234-4321-8765-a1b2c3",
}
