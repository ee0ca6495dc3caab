"""Lists the certificates of a cluster, and when they expire."""
