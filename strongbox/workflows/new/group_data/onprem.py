"""Settings for all hosts in inventories/onprem.py."""

common_cluster = "payments"

# The Apache Kafka archive; put its .sha512 file next to it. For ZooKeeper, use Kafka 3.9.2 and set
# `zookeeper_archive` to the same file.
kafka_archive = "dist/kafka_2.13-4.4.0.tgz"

# Key management for the volumes: add the settings that `strongbox custody init` prints.

# The passphrase of the CA keys is read from STRONGBOX_CA_PASSPHRASE, unless you set
# tls_passphrase_file or tls_passphrase_command here.
