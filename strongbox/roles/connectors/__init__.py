"""Manages Kafka Connect connectors with their plugins and secrets, and MirrorMaker 2 mirrors."""
