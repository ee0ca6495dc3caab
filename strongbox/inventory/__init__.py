"""Loads the inventory and its group_data into a typed cluster, validated as a whole."""
