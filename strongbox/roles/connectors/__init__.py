"""Manages Kafka Connect connectors with their plugins and secrets, and MirrorMaker 2 mirrors.

Start with `deploy.py`. `plan.py` decides which connectors are created, changed or deleted.
"""
