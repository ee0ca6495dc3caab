"""The ZooKeeper role: settings, configuration files, starts and rolling restarts."""
