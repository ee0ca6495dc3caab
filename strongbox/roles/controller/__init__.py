"""The KRaft controller role: settings, configuration files, quorum membership and restarts.

Start with `deploy.py`. `restart_safety.py` decides whether a controller may start or restart.
"""
