"""`strongbox mirror` between two clusters that each have their own folder."""

import pytest

from strongbox.workflows.new import folder_template
from tests.fake.conftest import ended, forked_run
from tests.support.pki.ca_directory import WORDS

MIRROR = "mirror -i inventories/payments.py --to ../standby/inventories/standby.py"


@pytest.fixture
def strongbox(ready, tmp_path):
    """Run a command in one of two new folders, whose settings use the same relative paths."""
    for name, topic in (("payments", "orders"), ("standby", "refunds")):
        folder = tmp_path / name
        folder_template.write(folder, "premises")
        (folder / "passphrase").touch(0o600)
        (folder / "passphrase").write_text(f"{WORDS} {name}")
        (folder / "site_names.py").write_text(f"DOMAIN = '{name}.test'\n")
        inventory = folder / f"inventories/{name}.py"
        inventory.write_text(
            inventory.read_text().replace(
                '_DOMAIN = "kafka.example.com"', "from site_names import DOMAIN as _DOMAIN"
            )
        )
        with (folder / "group_data/all.py").open("a") as settings:
            settings.write(
                f"access_topics = {{'{topic}': {{}}}}\ntls_passphrase_file = 'passphrase'\n"
                "custody_recipients = "
                "['age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p']\n"
            )

    def run(line, folder="payments"):
        return forked_run(ready, tmp_path, ["strongbox", *line.split()], cwd=tmp_path / folder)

    return run


def test_each_inventory_is_resolved_in_its_own_folder(strongbox, tmp_path):
    for name in ("payments", "standby"):
        ended(strongbox(f"ca init -i inventories/{name}.py", name), 0)
    ended(strongbox(MIRROR), 0, f"{tmp_path}/payments/mirror/mirror.properties")
    lines = (tmp_path / "payments/mirror/mirror.properties").read_text().splitlines()
    assert {"payments->standby.topics=orders", "standby->payments.topics=refunds"} <= {*lines}
    for name in ("payments", "standby"):
        servers = f"{name}.bootstrap.servers=kafka1.{name}.test:"
        assert any(line.startswith(servers) for line in lines)
        assert (tmp_path / f"payments/mirror/{name}/mirror/keystore.pem").is_file()
        assert [path.name for path in (tmp_path / name / "ca").iterdir()] == [name]
        assert (tmp_path / f"{name}/ca/{name}/issued/client-mirror.pem").is_file()
    assert not (tmp_path / "standby/mirror").exists()


def test_error_in_the_other_clusters_folder_names_that_folder(strongbox, tmp_path):
    ended(strongbox("ca init -i inventories/payments.py"), 0)
    ended(strongbox(MIRROR), 1, f"in {tmp_path}/standby: no CAs in ca/standby")
    assert not (tmp_path / "payments/mirror").exists()
