"""Creates the folder of a new cluster, for ``strongbox new``."""
