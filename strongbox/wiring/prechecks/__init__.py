"""Refuses a run, or warns, before anything changes. Start with `all_hosts`."""
