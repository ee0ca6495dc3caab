"""The cluster of a scenario, and steps that several scenarios share."""
