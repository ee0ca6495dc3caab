"""Removes ACLs that a test's clients were given by hand."""

from lab.load import list_acl_removal_arguments


def remove_prepared_acls(cluster, *topics):
    """Remove those of `lab.load.prepare`, which `access` and `verify` would report."""
    cluster.kafka(*list_acl_removal_arguments(*topics))
