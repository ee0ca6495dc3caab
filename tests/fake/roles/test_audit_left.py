"""A run removes the files of audit settings that are no longer in use."""

from strongbox.engine.file_plan import PathKind, PathState
from strongbox.roles.audit.files import ADDITIONAL_RETENTION_UNIT, TRUSTED
from tests.fake.conftest import ended
from tests.support.hosts.call_replies import answer

REMOVE = """\
from pyinfra import host

from strongbox.engine.run_state import get_run_state
from strongbox.roles.audit.operations import remove_unused_tls_files
from strongbox.roles.audit.role import AuditHostRole
from strongbox.engine.run_session import connect_and_lock_hosts
from strongbox.wiring import get_host_context

connect_and_lock_hosts()
here = get_host_context(get_run_state().cluster, host.name)
remove_unused_tls_files(node=here.get_role(AuditHostRole).host)
"""
KEYS = "/srv/strongbox/kafka/host-audit-tls"
OTHERS = (
    TRUSTED, ADDITIONAL_RETENTION_UNIT,
    *(f"/etc/strongbox/host-audit-kafka{name}.json" for name in ("", "-connect", "-controller")),
)  # fmt: skip


def test_unused_audit_key_directory_is_removed(inventory, pyinfra, tmp_path):
    for name, kind in (("kafka1", PathKind.DIRECTORY), ("kafka2", PathKind.ABSENT)):
        reply = answer({KEYS: PathState(kind)} | dict.fromkeys(OTHERS, PathState(PathKind.ABSENT)))
        inventory.data(name).update(fake_responses={"path_probes.probe_paths": reply})
    deploy = tmp_path / "remove.py"
    deploy.write_text(REMOVE)
    hosts = ("--limit", "@fake/kafka1", "--limit", "@fake/kafka2")
    output = ended(pyinfra(inventory, str(deploy), "-y", "--diff", *hosts), 0)
    assert output.count(f"remove unused {KEYS}\n") == 1
