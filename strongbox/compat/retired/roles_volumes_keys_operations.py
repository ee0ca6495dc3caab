"""A name that deploys of earlier releases import from the key operations."""

from strongbox.compat.retired.roles_volumes_keys_script_runner import make_host_script_runner

__all__ = ["make_host_script_runner"]
