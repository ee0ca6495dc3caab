"""`host.updates` judges the software that runs, not only the installed packages."""

import pytest

from strongbox.roles.patches import evidence
from strongbox.roles.patches.facts import PendingUpdates


@pytest.mark.parametrize(
    "installed", [PendingUpdates(kernel="6.1.0-9"), PendingUpdates(stale=True)]
)
def test_installed_update_stays_pending_until_it_is_running(monkeypatch, installed):
    def find_overdue(found, *before):
        monkeypatch.setattr(evidence, "get_cached_or_query", lambda *_: found)
        check = evidence.OverdueUpdatesCheck("kafka1", "java", "kafka", 30, lambda: before)
        return check.find_overdue_updates()

    assert not find_overdue(installed)
    (finding,) = find_overdue(installed, "missing since 2020-01-01: a")
    assert "deploys/patch_hosts.py" in finding
    assert find_overdue(installed, finding)
    assert not find_overdue(PendingUpdates(), finding)
