"""Code that the engine runs on hosts: the probe dispatcher, and probes of files."""
