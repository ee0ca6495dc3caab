"""The Kafka broker role: settings, configuration files, starts and rolling restarts."""
