"""The former role classes, which take a whole HostContext, still return the same results."""

from strongbox.roles.access.role import AccessRole

from strongbox.compliance.check_types import Check, RoleCheck
from strongbox.engine.host_role import HostRole
from strongbox.roles.audit.role import CHAIN, AuditRole
from strongbox.roles.metrics.role import MetricsRole
from strongbox.wiring import get_host_context
from strongbox.wiring.host_context import HOST_ROLES
from tests.unit.roles.evidence.outcomes_support import declare


def broker(tmp_path):
    return get_host_context(declare(tmp_path), "brokers1")


def test_former_role_classes_declare_the_same_files_and_packages_as_the_current_ones(tmp_path):
    here = broker(tmp_path)
    former = [kind(here) for kind in HOST_ROLES]
    assert [*{item.path: item for role in former for item in role.files}.values()] == [
        *here.managed_files_and_dirs
    ]
    assert {name for role in former for name in role.packages} == {
        *here.host_prerequisites.packages
    }
    assert {path for role in former for path in role.stores} == {*here.certificates.stores}
    added_since = {
        "service.login",
        "service.isolation",
        "service.tasks",
        "host.recordings",
        "reports.valid",
        "stores.revoked",
        "cluster.members",
    }
    assert {it.check for role in former for it in role.claims} == {
        it.check for it in here.role_checks if it.check.id not in added_since
    }
    assert here.get_role(MetricsRole).host.port == here.node.metrics.port
    assert CHAIN in [it.check for it in here.part(AuditRole).role_checks]
    assert here.get_role(AccessRole).desired_state.untouched


def test_custom_host_role_subclass_still_contributes_its_checks(tmp_path):
    class Own(HostRole):
        @property
        def role_checks(self):
            return [RoleCheck(Check("own.check", "It holds", ()), list, self.here.name)]

    here = broker(tmp_path)
    here.parts.append(Own(here))
    (own,) = (it for it in here.role_checks if it.check.id == "own.check")
    assert own.evaluate().seen == here.name
    assert here.get_role(Own) is here.parts[-1]
