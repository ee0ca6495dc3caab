"""A cluster folder whose preparation the tests of a process share, for several test files."""

from dataclasses import replace

import pyrage

from strongbox.cli import common
from tests.support.pki.tls import FastAge
from tests.support.roles.messages.bundles import Applications

_clusters = {}


class SharedSite(Applications):
    """Validates the same settings only once."""

    def cluster(self, path):
        assert path == "cluster.py"
        if (key := repr(self.hosts)) not in _clusters:
            _clusters[key] = super().cluster(path)
        # A new object, as the product caches values for each cluster.
        return replace(_clusters[key])


def create_site(folder, monkeypatch, settings, *commands):
    """Return a site in the state after `ca init` and further `ca` commands."""
    monkeypatch.chdir(folder)
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    site = SharedSite(folder, {"custody_recipients": ["age1" + "q" * 58]} | settings)
    site.write()
    monkeypatch.setattr(common, "read_cluster", site.cluster)
    site.initialize_cas(repr(site.hosts), *commands)
    return site
