"""A cluster folder whose preparation the tests of a process share, for several test files."""

import os
import stat
from dataclasses import replace

import pyrage

from strongbox.cli import common
from tests.support.pki.tls import FastAge
from tests.support.roles.messages.bundles import INVENTORY, Applications

_clusters, _prepared = {}, {}


class SharedSite(Applications):
    """Validates the same settings only once."""

    def cluster(self, path):
        assert path == "cluster.py"
        if (key := repr(self.hosts)) not in _clusters:
            _clusters[key] = super().cluster(path)
        # A new object, as the product caches values for each cluster.
        return replace(_clusters[key])


def create_site(folder, monkeypatch, settings, *commands):
    """Return a site in the state after `ca init` and further `ca` commands.

    They run once for the same settings. Later sites get a copy of the files that they have written.
    """
    monkeypatch.chdir(folder)
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    site = SharedSite(folder, {"custody_recipients": ["age1" + "q" * 58]} | settings)
    site.write()
    monkeypatch.setattr(common, "read_cluster", site.cluster)
    if (key := (repr(site.hosts), commands)) in _prepared:
        write_tree(folder, _prepared[key])
        return site
    for command in ("init", *commands):
        result = site.run("ca", *command.split(), *INVENTORY)
        assert result.exit_code == 0, result.output
    _prepared[key] = {name: it for name, it in read_tree(folder).items() if name.startswith("ca")}
    return site


def read_tree(folder, prefix=""):
    """Return the mode and the content of all that is below a folder, by name, parents first."""
    tree = {}
    for entry in [*os.scandir(folder)]:
        name, mode = prefix + entry.name, entry.stat(follow_symlinks=False).st_mode
        if stat.S_ISREG(mode):
            with open(entry, "rb", buffering=0) as file:  # noqa: PTH123
                tree[name] = mode, file.read()
        else:
            tree[name] = mode, None
        if stat.S_ISDIR(mode):
            tree |= read_tree(entry, f"{name}/")
    return tree


def write_tree(folder, tree):
    """Create the files and folders that `read_tree` has returned."""
    for name, (mode, content) in tree.items():
        path = folder / name
        if stat.S_ISDIR(mode):
            path.mkdir()
        else:
            path.write_bytes(content)
        path.chmod(stat.S_IMODE(mode))


def restore_tree(folder, tree):
    """Make a folder equal to what `read_tree` has returned, by replacing only what differs."""
    present = read_tree(folder)
    for name, (mode, content) in reversed(present.items()):
        if (mode, content) != tree.get(name):
            (os.rmdir if stat.S_ISDIR(mode) else os.unlink)(folder / name)
    write_tree(folder, {name: it for name, it in tree.items() if it != present.get(name)})
