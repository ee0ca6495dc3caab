"""A dry or declined run of any deploy leaves the folder as it is, and only reads from the hosts.

Each deploy is given work to do, and must get as far as its plan.
"""

import pytest

from strongbox.engine.call_format import NEW_HOST
from tests.fake.conftest import PROJECT, ended
from tests.support.aws.simulated import SimulatedAws
from tests.support.recorded.connectors import workers
from tests.support.recorded.unapproved import READING_SCRIPTS, Site, select_changing

__all__ = ["workers"]
DEPLOYS = sorted(it.stem for it in (PROJECT / "deploys").glob("*.py"))


@pytest.fixture
def cloud():
    with SimulatedAws().serve(speed=500) as made:
        yield made
        assert made.changes == []


@pytest.mark.parametrize("deploy", DEPLOYS)
def test_dry_and_declined_runs_change_nothing(deploy, inventory, pyinfra, tmp_path, request):
    site = Site(inventory, tmp_path / "folder", request)
    setting = None if deploy == "prove" else getattr(site, deploy)()
    site.reply({"python3 -I": [NEW_HOST]} | READING_SCRIPTS)
    before = site.read_folder()

    def run(*options):
        words = (str(PROJECT / f"deploys/{deploy}.py"), *(["--data", setting] if setting else []))
        return pyinfra(
            inventory, *words, *options, cwd=site.folder, variables=site.variables, answer="no\n"
        )

    if deploy == "prove":  # these two have no plan to decline
        ended(run("--dry"), 1, "has no dry run")
    elif deploy == "verify":
        ended(run("--dry", "--data", f"evidence_dir={tmp_path}/reports"), 1, "report.html")
    else:
        ended(run("--dry"), 0, "would change something")
        ended(run(), 1, "nothing was changed: the answer was 'no'")
    assert site.read_folder() == before
    commands = site.list_commands()
    assert commands or deploy == "prove"
    assert select_changing(commands) == []
