"""What a run removes of former audit settings, on recorded hosts."""

from strongbox.engine.plan import Kind, PathState
from strongbox.roles.audit.files import TRUSTED
from tests.answers import answer
from tests.fake.conftest import ended

REMOVE = """\
from pyinfra import host, state

from strongbox.roles.audit.operations import unused_absent
from strongbox.roles.audit.role import Audit
from strongbox.engine.session import begin
from strongbox.wiring import site

begin()
unused_absent(node=site(state.strongbox_cluster, host.name).part(Audit).host)
"""
KEYS = "/srv/strongbox/kafka/host-audit-tls"


def test_keys_that_no_setting_names_are_removed(inventory, pyinfra, tmp_path):
    for name, kind in (("kafka1", Kind.DIRECTORY), ("kafka2", Kind.ABSENT)):
        said = answer({KEYS: PathState(kind), TRUSTED: PathState(Kind.ABSENT)})
        inventory.data(name).update(fake_responses={"path_states": said})
    deploy = tmp_path / "remove.py"
    deploy.write_text(REMOVE)
    hosts = ("--limit", "@fake/kafka1", "--limit", "@fake/kafka2")
    output = ended(pyinfra(inventory, str(deploy), "-y", "--diff", *hosts), 0)
    assert output.count(f"remove unused {KEYS}\n") == 1
