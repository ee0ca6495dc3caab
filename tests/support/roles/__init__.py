"""Inputs and simulated state of each role."""
