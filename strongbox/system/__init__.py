"""Linux distributions, their package managers, and software archives."""
