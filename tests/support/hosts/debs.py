"""Installs Debian packages on a lab's host, which reaches no mirror."""

import base64

_SCRIPT = """set -e
folder=$(mktemp -d -p /var/tmp); cd "$folder"; base64 -d | tar -x
export DEBIAN_FRONTEND=noninteractive
{installer} ./*.deb
cd /; rm -r "$folder"
"""


def install_debs(cluster, host, archive, installer):
    """Send a tar archive of packages to a host, and append their files to a shell command."""
    script = _SCRIPT.format(installer=installer)
    cluster.ssh(host, script, stdin=base64.b64encode(archive).decode())
