"""The Kafka broker role: settings, configuration files, starts and rolling restarts.

Start with `deploy.py`. `files.py` renders a broker's configuration, and `restart_safety.py` decides
whether a broker may restart.
"""
