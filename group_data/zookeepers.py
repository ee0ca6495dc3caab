"""Settings for all ZooKeeper servers."""

zookeeper_snap_retain_count = 3
zookeeper_purge_interval_hours = 1
