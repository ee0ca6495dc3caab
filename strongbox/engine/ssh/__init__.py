"""SSH connections that follow OpenSSH's configuration and ``known_hosts``."""
