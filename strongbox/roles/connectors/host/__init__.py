"""Code of the connectors role that runs on Connect workers."""
