"""A project with message encryption, for several test files."""

import shutil

import pyrage
import pytest
from click.testing import CliRunner
from strongbox_messages import Decryptor, Encryptor, load_properties
from strongbox_messages.custody import age

from strongbox.cli import common, main
from strongbox.compliance.cryptoperiods import today_utc
from tests.support.key_services.custody_site import Site
from tests.support.pki.tls import FastAge

INVENTORY = ("-i", "cluster.py")
# What `ca init` has written, by date, as tests expect CAs that were created today.
_initialized = {}


class Applications(Site):
    """A cluster with CAs that declares the encrypted topic orders."""

    def declare(self, **topics):
        self.write(messages_topics=topics)

    def run(self, *arguments):
        environment = {"STRONGBOX_CA_PASSPHRASE": "correct horse battery staple"}
        return CliRunner().invoke(main, arguments, env=environment)

    def client(self, *arguments, verb="issue"):
        result = self.run("clients", verb, *INVENTORY, *arguments)
        assert result.exit_code == 0, result.output
        return result.output

    def renew(self, *arguments):
        return self.client(*arguments, verb="renew")

    def forget(self, *arguments):
        return self.client(*arguments, verb="forget")

    def replace_settings(self, name):
        """Write the printed settings into the bundle, and return any further instructions."""
        result = self.run("messages", "settings", *INVENTORY, name)
        assert result.exit_code == 0, result.output
        self.bundle(name, "messages.properties").write_text(result.stdout)
        return result.stderr

    def bundle(self, name, file):
        return self.folder / "clients" / name / file

    def writer(self, name):
        return Encryptor(load_properties(self.bundle(name, "messages.properties")))

    def reader(self, name):
        return Decryptor(load_properties(self.bundle(name, "messages.properties")))


ORDERS = {"keys": ["age:orders"], "writers": ["payments"], "readers": ["billing"]}


def _copy_cas(source, target):
    for name in ("ca", "ca-trust"):
        shutil.copytree(source / name, target / name)
    return target


@pytest.fixture
def site(tmp_path, tmp_path_factory, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(pyrage, "passphrase", FastAge)
    recipient = age.create_identity(tmp_path / "reader.age")
    made = Applications(
        tmp_path,
        {
            "custody_recipients": [recipient],
            "messages_age_recipients": {"orders": [recipient]},
            "messages_age_identity_file": str(tmp_path / "reader.age"),
        },
    )
    made.declare(orders=ORDERS)
    monkeypatch.setattr(common, "read_cluster", made.cluster)
    if (today := today_utc()) in _initialized:
        _copy_cas(_initialized[today], tmp_path)
    else:
        assert made.run("ca", "init", *INVENTORY).exit_code == 0
        _initialized[today] = _copy_cas(tmp_path, tmp_path_factory.mktemp("cas"))
    return made
