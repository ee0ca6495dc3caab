"""The zookeeper CA of a cluster that has migrated to KRaft."""

import pytest

from strongbox.pki.cluster_cas import CaMissingError, load_cluster_cas
from strongbox.roles.tls.crypto_assets import list_ca_inventory_entries
from tests.fake.conftest import ended
from tests.support.recorded.inventory import controllers
from tests.support.recorded.recorded_certificates import Recorded

# Only the first step of deploys/rotate_certs.py, as recorded hosts cannot complete the others.
CREATE_CAS = """\
from strongbox.engine.operations import once_per_run
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.roles.tls.rotation import deploy
from strongbox.wiring.host_context import build_rotation_hosts
from dataclasses import replace
from strongbox.engine.run_state import get_run_state
connect_and_lock_hosts()
hosts = build_rotation_hosts(get_run_state().cluster)
hosts = replace(hosts, needs_restart_to_load_keystores=lambda name: False)
deploy.run_create_cas_step(hosts, deploy.plan_cert_rotation(hosts))
"""


@pytest.fixture
def rotate(inventory, pyinfra, tmp_path):
    (tmp_path / "step.py").write_text(CREATE_CAS)

    def prepare(kraft):
        if kraft:
            controllers(11, 12, 13)(inventory)
            inventory.archive = inventory.archive.rename(tmp_path / "kafka_2.13-4.4.0.tgz")
            inventory.everywhere(kafka_archive=str(inventory.archive))
        recorded = Recorded(inventory, tmp_path / "ca")
        recorded.record()
        variables = recorded.seal_keys()
        return recorded.authorities.folder, lambda *words, **more: pyinfra(
            inventory, str(tmp_path / "step.py"), *words, variables=variables, **more
        )

    return prepare


def zookeeper_certificates(folder):
    return sorted(path.name for path in folder.glob("zookeeper-*.crt"))


@pytest.mark.parametrize(
    "data",
    [(), ("--data", "rotate=ca"), ("--data", "rotate=ca", "--data", "rotate_ca=zookeeper")],
)
def test_unused_zookeeper_ca_is_retired_and_not_replaced(rotate, data):
    folder, run = rotate(kraft=True)
    ended(run("--dry", *data), 0, "the zookeeper CA is retired", "would change something")
    ended(run(*data), 1, "use -y to apply" if data else "need their own approval")
    assert zookeeper_certificates(folder) == ["zookeeper-g1.crt"]
    ended(run("-y", *data, approve=not data), 0, "CA zookeeper g1 was retired", "changed something")
    assert zookeeper_certificates(folder) == ["zookeeper-g1.retired.crt"]
    authorities = load_cluster_cas(folder.parent, folder.name)
    assert "zookeeper" not in str([*list_ca_inventory_entries(authorities)])
    # The retired CA stays listed, so that verify.py asks for its key to be removed.
    assert "zookeeper-g1" in [item.id for item in authorities.all_generations()]
    assert "is retired" not in ended(run("--dry"), 0)


def test_zookeeper_ca_is_kept_while_a_host_uses_it(rotate):
    folder, run = rotate(kraft=False)
    ended(run("-y"), 0)
    assert zookeeper_certificates(folder) == ["zookeeper-g1.crt"]
    (folder / "zookeeper-g1.crt").rename(folder / "zookeeper-g1.retired.crt")
    with pytest.raises(CaMissingError, match="no zookeeper CA"):
        load_cluster_cas(folder.parent, folder.name).generations["zookeeper"]
