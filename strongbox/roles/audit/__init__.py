"""The audit log: records events on each host, retains them, and forwards them to a SIEM."""
