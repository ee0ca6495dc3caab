"""A mirrored cluster, for several test files."""

import pytest

from lab.load import read_properties
from strongbox.cli import common
from strongbox.workflows.mirror import cluster_folder


@pytest.fixture
def mirrored(site, monkeypatch):
    """Return a function that runs `strongbox mirror` for the clusters payments and standby.

    It returns the MirrorMaker properties that were written, and the command's output.
    """
    shared = dict(site.settings)

    def run(*options, payments=(), standby=()):
        declared = {"payments": dict(payments), "standby": dict(standby)}

        def read(path):
            name = path.removesuffix(".py")
            site.write(**shared | {"common_cluster": name} | declared[name])
            return site.cluster("cluster.py")

        for module in (common, cluster_folder):
            monkeypatch.setattr(module, "read_cluster", read)
        site.run("ca", "init", "-i", "standby.py")
        result = site.run("mirror", "-i", "payments.py", "--to", "standby.py", *options)
        assert result.exit_code == 0, result.output
        return read_properties(site.folder / "mirror/mirror.properties"), result.output

    return run
