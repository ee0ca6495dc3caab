"""Finds what a cluster lacks for production, and which known gaps apply to it."""
