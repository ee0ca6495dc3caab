"""The KRaft controller role: settings, configuration files, quorum membership and restarts."""
