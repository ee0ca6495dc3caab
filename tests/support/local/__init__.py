"""Real servers, disks and clients on this machine, for tests/machine."""
