"""Inputs and simulated state of the clustered services."""
