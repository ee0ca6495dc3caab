"""Verifies a running cluster against its declaration and writes compliance reports."""
