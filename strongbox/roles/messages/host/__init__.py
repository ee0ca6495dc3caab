"""Code of the messages role that runs on hosts."""
