"""Base setup that every host gets, whichever service it runs.

Start with `deploy.py`, which installs packages, accounts, folders and Kafka's archive.
"""
