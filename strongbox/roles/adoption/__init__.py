"""Adoption: moves a running cluster that strongbox did not install onto new hosts.

Start with `plan.py`, which decides the next phase. The deploy `adopt` takes it with the steps of
the roles kafka and moves.
"""
