"""The Kafka Connect worker role: settings, configuration files, REST API access and restarts.

Start with `deploy.py`. `restart_safety.py` decides whether a worker may restart.
"""
