"""Steps and clients of the long scenarios."""
