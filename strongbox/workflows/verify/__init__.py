"""Verifies a running cluster against its declaration and writes compliance reports.

Start with `deploy.py`, which collects the facts. `evaluate.py` runs the checks, and `report.py`
writes the report.
"""
