"""A mirror in the lab's network, with the packages that upgrade one host to Debian 13."""

from __future__ import annotations

import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from socket import AF_INET6
from threading import Thread

from lab import network

#: As in Debian's release notes, and then as in docs/restarts.md.
UPGRADE = """
set -e; export DEBIAN_FRONTEND=noninteractive
get='apt-get -q -y -oDpkg::Options::=--force-confold -oDpkg::Options::=--force-unsafe-io'
$get update; $get upgrade --without-new-pkgs; $get full-upgrade
$get install systemd-cryptsetup openjdk-21-jre-headless openjdk-17-jre-headless-; $get autoremove
"""
# apt on this machine, with the host's list of installed packages.
_DOWNLOAD = """
set -e; mkdir -p lists/partial debs/partial empty mirror
get="apt-get -qq -y -oAPT::Sandbox::User=root -oDir::State=$PWD -oDir::State::status=$PWD/status
  -oDir::Cache=$PWD -oDir::Cache::archives=$PWD/debs -oDir::Etc::SourceList=$PWD/sources.list
  -oDir::Etc::SourceParts=$PWD/empty -oDir::Etc::PreferencesParts=$PWD/empty"
$get update
$get --download-only full-upgrade systemd-cryptsetup openjdk-21-jre-headless
cd debs; for file in *.deb; do ln -f "$file" "../mirror/$(echo "$file" | tr % _)"; done
cd ../mirror
for file in *.deb; do
  dpkg-deb --field "$file"
  printf 'Filename: ./%s\\nSize: %s\\nSHA256: %.64s\\n\\n' \\
    "$file" "$(stat -c %s "$file")" "$(sha256sum "$file")"
done >Packages
"""


class _Ipv6Server(ThreadingHTTPServer):
    address_family = AF_INET6


@contextmanager
def serve_upgrade(cluster, host):
    """Make the mirror the host's only source of packages during the block."""
    folder, address = cluster.lab.folder / "trixie", str(cluster.lab.gateway.ip)
    folder.mkdir(exist_ok=True)
    (folder / "status").write_text(cluster.ssh(host, "cat /var/lib/dpkg/status"))
    (folder / "sources.list").write_text(
        "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] "
        "http://deb.debian.org/debian trixie main\n"
    )
    subprocess.run(["sh", "-c", _DOWNLOAD], cwd=folder, check=True)
    handler = partial(SimpleHTTPRequestHandler, directory=folder / "mirror")
    kind, name = (_Ipv6Server, f"[{address}]") if ":" in address else (ThreadingHTTPServer, address)
    with ThreadPoolExecutor(1, initializer=network.enter, initargs=(cluster.lab,)) as in_lab:
        server = in_lab.submit(kind, (address, 0), handler).result()
    source = f"deb [trusted=yes] http://{name}:{server.server_port}/ ./\n"
    cluster.ssh(host, "rm -f /etc/apt/sources.list.d/*; cat >/etc/apt/sources.list", stdin=source)
    with server:
        Thread(target=server.serve_forever).start()
        try:
            yield
        finally:
            server.shutdown()
