"""Code that runs on hosts to inspect a service, the KRaft quorum or ZooKeeper."""
