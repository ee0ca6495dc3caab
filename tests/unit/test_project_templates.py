"""`strongbox new` has its own copies of the examples, which an operator may edit in a clone."""

import runpy
from pathlib import Path

import pytest

from strongbox import project

TEMPLATES = Path(project.__file__).parent
CLONE = Path(__file__).parents[2]


@pytest.mark.parametrize(
    "name",
    ["group_data/brokers.py", "group_data/onprem.py", "inventories/aws.py",
     "inventories/onprem.py"],
)  # fmt: skip
def test_template_is_an_identical_copy_of_the_example_and_not_a_link(name):
    assert not (TEMPLATES / name).samefile(CLONE / name)
    assert (TEMPLATES / name).read_text() == (CLONE / name).read_text(), "change both files"


def test_only_new_folders_get_the_stricter_settings(tmp_path):
    """An existing cluster may use the clone's file, which `git pull` would change."""
    project.write(tmp_path / "payments", "premises")
    new, existing = (folder / "group_data/all.py" for folder in (tmp_path / "payments", CLONE))
    assert new.read_text().startswith(existing.read_text()), "change both files"
    settings, former = (runpy.run_path(str(path)) for path in (new, existing))
    added = {key: settings[key] for key in settings.keys() - former.keys()}
    assert added == {
        "kafka_config_complete": True,
        "metrics_name_per_host": True,
        "volumes_unlock_pcrs": [7],
        "common_refuse_tracked_secrets": True,
        "common_refuse_unknown_bastions": True,
    }


@pytest.mark.parametrize("lacks", ["config.py", "inventories/payments.py"])
def test_completing_an_existing_folder_adds_no_stricter_setting(tmp_path, lacks):
    folder, name = tmp_path / "payments", "group_data/all.py"
    project.write(folder, "premises")
    for path in (name, lacks):
        (folder / path).unlink()
    project.write(folder, "premises")
    assert (folder / name).read_text() == (CLONE / name).read_text()
