"""Removes ACLs that a test's clients were given by hand."""


def remove_prepared_acls(cluster, *topics):
    """Remove those of `lab.load.prepare`, which `access` and `verify` would report."""
    resources = [word for topic in topics for word in ("--topic", topic, "--group", topic)]
    cluster.kafka("acls", "--remove", "--force", *resources)
