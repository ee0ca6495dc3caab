"""Simulated Vagrant machines."""
