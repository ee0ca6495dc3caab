"""Three hosts with LUKS volumes, a broker and a controller each, reboot under load."""

from __future__ import annotations

import pytest

from tests.support.cluster.life_cycle_steps import read_service_states
from tests.support.cluster.run_results import nothing_lost
from tests.support.cluster.topologies import lab_beside, provisioned
from tests.support.execution.thorough import takes_long
from tests.support.hosts.patching import PATCH

pytestmark = [pytest.mark.own_kernel, takes_long]


@pytest.fixture(scope="module")
def shared(ready):
    yield from provisioned(lab_beside("p"), ready, "--driver", "uml", "--hosts", "3")


def test_each_host_reboots_once_and_no_record_is_lost(shared, tmp_path):
    def count_boots():
        boots = shared.everywhere("journalctl --quiet --list-boots")
        return {host: len(lines.splitlines()) for host, lines in boots.items()}

    before = count_boots()
    with shared.under_load("patched", tmp_path / "done", 20) as report:
        result = shared.pyinfra("-y", "--data", "patch_reboot=True", deploy=PATCH)
        assert result.returncode == 0, result.stderr[-4000:]
    nothing_lost(report)
    assert count_boots() == {host: count + 1 for host, count in before.items()}
    assert {*read_service_states(shared).values()} == {"running"}
