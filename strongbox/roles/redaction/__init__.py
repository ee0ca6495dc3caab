"""Masks secrets in the services' logs with a log4j layout, and checks log retention.

Start with `rules.yaml`, which lists what is masked. `redactor_sources.py` describes how hosts
compile the layout.
"""
