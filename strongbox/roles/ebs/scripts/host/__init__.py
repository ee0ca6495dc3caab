"""Probes of the EBS role. They cannot be in ``roles.ebs.host``, a former name of `host_config`."""
