"""A new machine in place of a host that has key backups but no pin is refused."""

import pytest

from strongbox.custody.age_identity import create_age_identity
from strongbox.roles.volumes.host.block_device import ObservedVolumes
from tests.fake.conftest import ended
from tests.support.disks.volumes import DEVICE, EMPTY, HOST, MOUNTED, UUID
from tests.support.hosts.call_replies import answer

_REFUSED = "kafka1: it says that it is new, but this folder has key backups"
_PASSED = "the check has passed"
# A recorded host cannot be pinned, so the deploy ends before the steps of the volumes.
_STEP = f"""\
from pyinfra import host
from pyinfra.api.exceptions import OperationError
from strongbox.engine import host_enrollment
from strongbox.custody.protocol import KeyContext
from strongbox.roles.volumes import deploy
from strongbox.runtime.deploy_startup import get_cluster_in_current_phase
from strongbox.wiring import get_host_context

def stop(**_):
    raise OperationError("{_PASSED}")

host_enrollment.can_be_pinned = lambda _: True
deploy.ensure_volumes_mounted = stop
here = get_host_context(get_cluster_in_current_phase(), host.name)
if here.volumes.luks_volumes and HAS_BACKUP:
    context = KeyContext("payments", "{HOST}", "main", "header")
    here.volumes.key_backup_store.save_header_backup(context, "{UUID}", 1, b"header")
deploy.provision_volumes(here.volumes, here.volumes_of_all_hosts)
"""


@pytest.mark.parametrize(
    ("disk", "has_backup", "lines"),
    [
        (EMPTY, True, (_REFUSED, "common_identity_confirm=@fake/kafka1")),
        (EMPTY, False, (_PASSED,)),
        (MOUNTED, True, (_PASSED,)),
    ],
    ids=["replaced", "new", "upgraded"],
)
def test_only_a_known_host_that_claims_to_be_new_is_refused(
    inventory, pyinfra, tmp_path, disk, has_backup, lines
):
    inventory.everywhere(
        common_cluster="payments",
        custody_recipients=[create_age_identity(tmp_path / "own.age")],
        custody_records_dir=str(tmp_path / "custody"),
    )
    inventory.data("kafka1").update(
        common_hostname=HOST,
        volumes_unencrypted=False,
        volumes_layout={"main": {"device": DEVICE, "min_gib": 9, "max_gib": 11}},
        fake_responses={".probe_volumes": answer(ObservedVolumes({"main": disk}))},
    )
    (tmp_path / "step.py").write_text(f"HAS_BACKUP = {has_backup}\n{_STEP}")
    ended(pyinfra(inventory, str(tmp_path / "step.py"), "--dry"), 1, *lines)
