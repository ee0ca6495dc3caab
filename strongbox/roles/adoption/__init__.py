"""Adoption: moves a running cluster that strongbox did not install onto new hosts."""
