"""Keeps the module paths, names and arguments of earlier releases working."""
