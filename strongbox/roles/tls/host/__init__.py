"""Code of the tls role that runs on hosts."""
