"""A released module path. The trial of a host credential is in `host.credential_trial`."""
