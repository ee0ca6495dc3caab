"""Issues, renews and forgets client bundles, for ``strongbox clients``."""
