"""One package for each concern: a service, a protection, or an operation on the cluster."""
