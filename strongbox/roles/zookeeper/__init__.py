"""The ZooKeeper role: settings, configuration files, starts and rolling restarts.

Start with `deploy.py`. `restart_safety.py` decides whether a server may start or restart.
"""
