"""The migration of a cluster from ZooKeeper to KRaft, and its rollback."""
