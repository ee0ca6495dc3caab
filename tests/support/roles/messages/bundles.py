"""A project with message encryption, for several test files."""

import pyrage
import pytest
from click.testing import CliRunner
from strongbox_messages import Decryptor, Encryptor, load_properties
from strongbox_messages.custody import age

from strongbox.cli import common, main
from strongbox.compliance.cryptoperiods import today_utc
from tests.support.cli.folder_trees import read_tree, write_tree
from tests.support.key_services.custody_site import Site
from tests.support.pki.tls import FastAge

INVENTORY = ("-i", "cluster.py")
_ca_trees = {}


class Applications(Site):
    """A cluster with CAs that declares the encrypted topic orders."""

    def declare(self, **topics):
        self.write(messages_topics=topics)

    def run(self, *arguments):
        environment = {"STRONGBOX_CA_PASSPHRASE": "correct horse battery staple"}
        return CliRunner().invoke(main, arguments, env=environment)

    def initialize_cas(self, settings_key, *commands):
        """Run `ca init` and further `ca` commands, or copy what they wrote for the same key."""
        key = (settings_key, commands, today_utc())  # tests expect CAs that were created today
        if key in _ca_trees:
            write_tree(self.folder, _ca_trees[key])
            return
        for command in ("init", *commands):
            result = self.run("ca", *command.split(), *INVENTORY)
            assert result.exit_code == 0, result.output
        tree = read_tree(self.folder)
        _ca_trees[key] = {name: entry for name, entry in tree.items() if name.startswith("ca")}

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


@pytest.fixture
def site(tmp_path, monkeypatch):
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
    made.initialize_cas("orders")  # the CAs do not depend on the recipient
    return made
