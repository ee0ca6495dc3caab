"""The Kafka Connect worker role: settings, configuration files, REST API access and restarts."""
