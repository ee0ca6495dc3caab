"""Code of the ZooKeeper role that runs on hosts, with Python's standard library only."""
